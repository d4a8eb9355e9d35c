package cmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/metadata"
	"ebb/internal/pdrecover"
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
			readExitStatus(ExitRefused),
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

func (o *pdBackupOptions) run(ctx context.Context, env *Env, args []string) error {
	for {
		err := o.save(ctx, env, args)
		if o.every == 0 {
			return err
		}

		if err != nil && ctx.Err() == nil {
			env.printMessage(kindWarning, "%v; trying again in %s", err, o.every)
		}

		if env.Sleep(ctx, o.every) != nil {
			return nil //nolint:nilerr // an interrupt is the normal way to stop --every
		}
	}
}

// save makes one backup. It rereads the topology, because the PD members can have changed since the last
// backup.
func (o *pdBackupOptions) save(ctx context.Context, env *Env, args []string) error {
	sess, err := o.open(env, args)
	if err != nil {
		return err
	}
	defer sess.PD.Close()

	saved, err := pdrecover.Backup(ctx, sess, o.dir, o.keep)
	if err != nil {
		return err
	}

	return o.show(ctx, env, pdBackupDocument{newEnvelope("pd-backup"), saved}, func(out *ui.Output) {
		out.Hang("", "Saved PD's metadata in "+saved.String())
	})
}
