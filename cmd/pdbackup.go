package cmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/cli/ui"
	"ebb/internal/failure"
	"ebb/internal/pd/backup"
	"ebb/internal/pd/metadata"
	"ebb/internal/session"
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
		Short: "Back up PD's metadata, once or continuously",
		Long: `Back up the contents of PD's etcd, including stores, placement rules, store limits,
schedulers, keyspaces and TiCDC changefeeds. A snapshot typically takes 50 ms. Regions are
not saved, because the stores report them again after a restore.

With --every, ebb runs until it is stopped. It takes a snapshot at that interval, and
appends each change to the snapshot's file within seconds. ebb pd restore can then restore
any moment. An idle cluster causes one small write a minute.

Keep the backups on a host that does not run PD. Each file is sufficient for a restore.
Only the owner can read the files, because they can contain TiCDC and BR passwords.` +
			readExitStatus(ExitRefused, ExitLocked),
		Example: `  # Take one snapshot
  ebb pd backup prod --dir /var/lib/ebb

  # Back up continuously, with a new snapshot every hour
  ebb pd backup prod --dir /var/lib/ebb --every 1h`,
		Args: clusterArg,
		RunE: env.runE(opts.run),
	}

	opts.registerCluster(c)
	opts.outputOptions.register(c)
	registerDir(c, &opts.dir)

	f := c.Flags()
	f.DurationVar(&opts.every, "every", 0,
		"back up continuously, with a new snapshot every `DURATION` (0: only one snapshot)")
	f.DurationVar(&opts.keep, "keep", 7*24*time.Hour,
		"delete backups older than `DURATION`, except the newest one")

	return c
}

func (o *pdBackupOptions) run(ctx context.Context, env *Env, args []string) error {
	if o.every < 0 || o.keep < 0 {
		return failure.InvalidInput.New("--every and --keep must not be negative", "for example: --every 1h --keep 168h")
	}

	show := func(saved metadata.Contents) error {
		return o.show(ctx, env, pdBackupDocument{newEnvelope("pd-backup", saved.ClusterID), saved}, func(out *ui.Output) {
			out.Hang("", "Saved PD's metadata in "+saved.String())
		})
	}

	if o.every > 0 {
		return backup.Record(ctx, backup.RecordOptions{
			Dir: o.dir, Keep: o.keep, Every: o.every, Saved: show, Use: env.lastSession.Store,
			Open: func() (*session.Session, error) { return o.open(env, args) },
		})
	}

	sess, err := o.open(env, args)
	if err != nil {
		return err
	}
	defer sess.PD.Close()

	saved, err := backup.Save(ctx, sess, o.dir, o.keep)
	if err != nil {
		return err
	}

	return show(saved)
}
