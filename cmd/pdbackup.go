package cmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/metadata"
	"ebb/internal/ui"
)

type pdBackupOptions struct {
	selection
	outputOptions
	dir         string
	every, keep time.Duration
}

func newPDBackupCommand(env *Env) *cobra.Command {
	var opts pdBackupOptions
	c := &cobra.Command{
		Use:   "backup [CLUSTER]",
		Short: "Save PD's metadata, once or all the time",
		Long: `Save what PD keeps in its etcd: stores, placement rules, limits, schedulers, keyspaces,
the changefeeds of TiCDC and more. It costs PD 50 ms. Regions are not saved: the stores
report them.

Run it on a machine that is not lost together with PD. The files are readable for their
owner only: they can hold passwords of TiCDC and BR. ebb pd restore needs one file.` +
			exitStatus(ExitDone, ExitFailed, ExitNo, ExitUsage, ExitUnreachable, ExitInterrupted),
		Example: `  ebb pd backup prod --dir /var/lib/ebb
  ebb pd backup prod --dir /var/lib/ebb --every 1m`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error { return runPDBackup(c.Context(), env, &opts, args) },
	}

	opts.registerCluster(c)
	opts.outputOptions.register(c)
	registerDir(c, &opts.dir)

	c.Flags().DurationVar(&opts.every, "every", 0,
		"go on until stopped, with this time between two backups (0: make one)")

	c.Flags().DurationVar(&opts.keep, "keep", 7*24*time.Hour, "delete files that are older; the newest one stays")

	return c
}

// registerDir is for the verbs that work with backups.
func registerDir(c *cobra.Command, dir *string) {
	c.Flags().StringVar(dir, "dir", "", "`DIRECTORY` of the backups (default ~/.local/state/ebb/metadata)")
	_ = c.MarkFlagDirname("dir") // the flag exists
}

// pdBackupDocument is printed by ebb pd backup for each backup.
type pdBackupDocument struct {
	envelope
	render.Backup
}

func runPDBackup(ctx context.Context, env *Env, opts *pdBackupOptions, args []string) error {
	for {
		err := opts.save(ctx, env, args)
		if opts.every == 0 {
			return err
		}

		if err != nil && ctx.Err() == nil {
			env.say(kindWarning, "%v; trying again in %s", err, opts.every)
		}

		if env.Sleep(ctx, opts.every) != nil {
			return nil //nolint:nilerr // an interrupt is how this command ends
		}
	}
}

// save reads the topology anew: PD may have moved since the last backup.
func (o *pdBackupOptions) save(ctx context.Context, env *Env, args []string) error {
	t, err := o.open(env, args)
	if err != nil {
		return err
	}
	defer t.pd.Close()

	dir := o.dir
	if dir == "" {
		dir = env.metadataDir()
	} else if err := env.linkBackups(dir); err != nil {
		env.say(kindWarning, "ebb pd restore will need --dir %s: %v", dir, err)
	}

	saved, err := env.saveMetadata(ctx, t, dir, o.keep)
	if err != nil {
		return err
	}

	return o.show(ctx, env, pdBackupDocument{head("pd-backup"), saved}, func(out *ui.Output) error {
		return render.BackupSaved(out, saved)
	})
}

// metadataDir is where backups are unless --dir says otherwise.
func (e *Env) metadataDir() string { return filepath.Join(e.stateDir(), "metadata") }

// linkBackups leaves a link to a directory with backups, so that a restore finds it.
func (e *Env) linkBackups(dir string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}

	link := filepath.Join(e.metadataDir(), strings.ReplaceAll(dir, "/", "_"))

	if err := os.MkdirAll(e.metadataDir(), 0o700); err != nil {
		return err
	}

	if err := os.Symlink(dir, link); !errors.Is(err, os.ErrExist) {
		return err
	}

	return nil
}

// saveMetadata saves all keys of PD's etcd, and deletes what was saved long ago.
func (e *Env) saveMetadata(ctx context.Context, t *target, dir string, keep time.Duration) (render.Backup, error) {
	found, revision, err := t.pd.AllKeys(ctx)
	if err != nil {
		return render.Backup{}, err
	}

	keys := make([]metadata.Key, len(found))
	for i, kv := range found {
		keys[i] = metadata.Key{Key: kv.Key, Value: kv.Value, Leased: kv.Lease != 0}
	}

	b, err := metadata.New(keys, revision, e.Now())
	if err != nil {
		return render.Backup{}, err
	}

	if err := metadata.Expire(dir, b.ClusterID, e.Now().Add(-keep)); err != nil {
		e.say(kindWarning, "delete old backups: %v", err)
	}

	path, err := b.Write(dir)
	if err != nil {
		return render.Backup{}, fmt.Errorf("save the metadata: %w", err)
	}

	return render.NewBackup(path, b), nil
}

// saveBefore saves the metadata before steps that cannot be undone. Without a backup the change
// goes on: it was decided on other grounds.
func (e *Env) saveBefore(ctx context.Context, t *target) {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()

	if _, err := e.saveMetadata(ctx, t, e.metadataDir(), 90*24*time.Hour); err != nil {
		e.say(kindWarning, "PD's metadata was not saved before this change: %v", err)
	}
}

const saveTimeout = 30 * time.Second
