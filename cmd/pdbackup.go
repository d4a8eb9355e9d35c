package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/metadata"
	"ebb/internal/ui"
)

type pdBackupOptions struct {
	selection
	outputOptions
	dir         string
	every, keep time.Duration
}

// pdBackupDocument is printed by ebb pd backup for each backup.
type pdBackupDocument struct {
	envelope
	metadata.Contents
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
			readingStatus(ExitNo),
		Example: `  ebb pd backup prod --dir /var/lib/ebb
  ebb pd backup prod --dir /var/lib/ebb --every 1m`,
		Args: clusterArg,
		RunE: env.runE(opts.run),
	}

	opts.registerCluster(c)
	opts.outputOptions.register(c)
	registerDir(c, &opts.dir)

	f := c.Flags()
	f.DurationVar(&opts.every, "every", 0,
		"go on until stopped, with this time between two backups (0: make one)")
	f.DurationVar(&opts.keep, "keep", 7*24*time.Hour,
		"delete files that are older; the newest one stays")

	return c
}

func registerDir(c *cobra.Command, dir *string) {
	c.Flags().StringVar(dir, "dir", "",
		"`DIRECTORY` of the backups (default ~/.local/state/ebb/metadata)")
	_ = c.MarkFlagDirname("dir") // the flag exists
}

func (o *pdBackupOptions) run(ctx context.Context, env *Env, args []string) error {
	for {
		err := o.save(ctx, env, args)
		if o.every == 0 {
			return err
		}

		if err != nil && ctx.Err() == nil {
			env.say(kindWarning, "%v; trying again in %s", err, o.every)
		}

		if env.Sleep(ctx, o.every) != nil {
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

	if o.dir != "" {
		if err := env.linkBackups(o.dir); err != nil && !errors.Is(err, os.ErrExist) {
			env.say(kindWarning, "ebb pd restore will need --dir %s: %v", o.dir, err)
		}
	}

	saved, err := t.saveMetadata(ctx, cmp.Or(o.dir, env.metadataDir()), o.keep)
	if err != nil {
		return err
	}

	return o.show(ctx, env, pdBackupDocument{head("pd-backup"), saved}, func(out *ui.Output) {
		out.Hang("", "Saved PD's metadata in "+saved.String())
	})
}

// saveMetadata saves the keys of PD's etcd. It deletes the old backups first, for the disk can be full.
func (t *target) saveMetadata(
	ctx context.Context, dir string, keep time.Duration,
) (saved metadata.Contents, err error) {
	b, err := metadata.Take(ctx, t.pd, t.Now)
	if err != nil {
		return saved, err
	}

	if err := metadata.Expire(dir, b.ClusterID, b.Time.Add(-keep)); err != nil {
		t.say(kindWarning, "delete old backups: %v", err)
	}

	path, err := b.Write(dir)

	return b.Contents(path), err
}

const saveTimeout = 30 * time.Second

// saveBefore saves the metadata before steps that cannot be undone. Without a backup the change
// goes on: it was decided on other grounds.
func (t *target) saveBefore(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()

	if _, err := t.saveMetadata(ctx, t.metadataDir(), 90*24*time.Hour); err != nil {
		t.say(kindWarning, "PD's metadata was not saved before this change: %v", err)
	}
}

// metadataDir is where backups are unless --dir says otherwise.
func (e *Env) metadataDir() string { return filepath.Join(e.stateDir(), "metadata") }

// linkBackups leaves a link to a directory with backups, so that a restore finds it.
func (e *Env) linkBackups(dir string) error {
	dir, err := filepath.Abs(dir)
	link := filepath.Join(e.metadataDir(), strings.ReplaceAll(dir, "/", "_"))

	return cmp.Or(err, os.MkdirAll(e.metadataDir(), 0o700), os.Symlink(dir, link))
}

// findBackups returns the backups in a directory and behind the links of linkBackups, the newest
// first. With the id 0 they have to be of one cluster.
func findBackups(dir string, clusterID uint64) ([]string, error) {
	paths, err := metadata.List(dir, clusterID)
	links, _ := filepath.Glob(filepath.Join(dir, "_*")) // the pattern is well formed

	for _, link := range links {
		other, _ := os.Readlink(link)
		if all, _ := metadata.List(link, 0); len(all) == 0 && other != "" {
			err = fmt.Errorf("ebb pd backup has saved to %s, and there is no backup now", other)
		}

		more, _ := metadata.List(other, clusterID)
		paths = append(paths, more...)
	}

	slices.SortFunc(paths, func(a, b string) int {
		return cmp.Compare(filepath.Base(b), filepath.Base(a))
	})

	const choose = "name the backup with --backup, or its directory with --dir"

	switch {
	case err != nil:
		return nil, cannotTell(err, "is it mounted? Otherwise "+choose)

	case len(paths) == 0:
		return nil, ExitUsage.error("no backup of this cluster in "+dir, choose)

	case metadata.ClusterOf(paths[0]) != metadata.ClusterOf(paths[len(paths)-1]):
		return nil, ExitUsage.error(
			"there are backups of several clusters",
			"choose one with --backup or --cluster-id",
		)
	}

	return paths, nil
}
