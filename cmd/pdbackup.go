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

	"ebb/internal/failure"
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
	defer t.PD.Close()

	if o.dir != "" {
		if err := env.linkBackups(o.dir); err != nil && !errors.Is(err, os.ErrExist) {
			env.say(kindWarning, "ebb pd restore will need --dir %s: %v", o.dir, err)
		}
	}

	saved, err := t.BackUpMetadata(ctx, cmp.Or(o.dir, env.MetadataDir()), o.keep)
	if err != nil {
		return err
	}

	return o.show(ctx, env, pdBackupDocument{head("pd-backup"), saved}, func(out *ui.Output) {
		out.Hang("", "Saved PD's metadata in "+saved.String())
	})
}

// linkBackups leaves a link to a directory with backups, so that a restore finds it.
func (e *Env) linkBackups(dir string) error {
	dir, err := filepath.Abs(dir)
	link := filepath.Join(e.MetadataDir(), strings.ReplaceAll(dir, "/", "_"))

	return cmp.Or(err, os.MkdirAll(e.MetadataDir(), 0o700), os.Symlink(dir, link))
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
		return nil, failure.InvalidInput.New("no backup of this cluster in "+dir, choose)

	case metadata.ClusterOf(paths[0]) != metadata.ClusterOf(paths[len(paths)-1]):
		return nil, failure.InvalidInput.New(
			"there are backups of several clusters",
			"choose one with --backup or --cluster-id",
		)
	}

	return paths, nil
}
