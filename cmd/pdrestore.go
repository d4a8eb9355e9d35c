package cmd

import (
	"context"

	"github.com/spf13/cobra"

	"ebb/internal/pd/recovery"
)

// pdRestoreOptions are the flags of ebb pd restore.
type pdRestoreOptions struct {
	changeOptions
	dir, file  string
	until      string
	portOffset int
	risks      []string
}

func newPDRestoreCommand(env *Env) *cobra.Command {
	var opts pdRestoreOptions

	c := &cobra.Command{
		Use:   "restore [CLUSTER]",
		Short: "Restore PD's metadata after all PD members are lost",
		Long: `Write a backup of PD's metadata into new, empty PDs. TiKV keeps running and keeps its
data. ebb selects the latest backup, shows the plan, and runs it on the PD hosts over SSH.
--dry-run also prints the shell commands, which you can run manually if ebb cannot log in.
With -u, ebb only writes the backup into the new PDs at that address.

By default, all saved changes are restored. --until selects an earlier moment, and lists
what changed after it; with --dry-run, that also works while PD is running.

The new PDs start on a temporary port (12379 instead of 2379), because a running TiKV
panics if it connects to a PD with a different cluster ID. New IDs and timestamps are higher
than all earlier ones. Scheduling stays halted until you run ebb pd resume.

To resume an interrupted restore, run the same command again.` +
			changeExitStatus(),
		Example: `  # Preview the restore
  ebb pd restore prod --dry-run

  # Restore the latest backup in a directory
  ebb pd restore prod --dir /var/lib/ebb

  # Preview a restore to the state of one hour ago
  ebb pd restore prod --until "1h ago" --dry-run`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			opts.reporter = newReporter(env, &opts.changeOptions)

			err := opts.restore(c.Context(), env, args)

			return opts.reporter.finish(err, err == nil && !opts.dryRun)
		},
	}

	opts.registerCluster(c)
	opts.registerConfirm(c)
	registerSSHFlags(c, &opts.SSH)
	registerDir(c, &opts.dir)
	registerRisks(c, &opts.risks)
	registerVerbose(c, &opts.verbose, "also list the checks that passed, and all later changes")
	c.Flags().StringVar(&opts.file, "backup", "", "restore the backup in `FILE` (default: the latest backup)")
	c.Flags().StringVar(&opts.until, "until", "",
		"restore the state as of `TIME`: RFC 3339, \"2026-12-21 14:05:00\" (local), \"10m ago\" or latest")
	c.Flags().IntVar(&opts.portOffset, "port-offset", recovery.DefaultPortOffset,
		"start the new PD members on temporary ports: their configured ports plus `N`")

	return c
}

func (o *pdRestoreOptions) restore(ctx context.Context, env *Env, args []string) error {
	if err := o.checkConfirmable(env); err != nil {
		return err
	}

	o.SkipClusterCheck = true

	sess, err := o.open(env, args)
	if err != nil {
		return err
	}

	err = recovery.Restore(ctx, sess, o.reporter, recovery.RestoreOptions{
		File:       o.file,
		Dir:        o.dir,
		Until:      o.until,
		Verbose:    o.verbose,
		PortOffset: o.portOffset,
		Risks:      o.risks,
		DryRun:     o.dryRun,

		ShowManualSteps: o.reporter.showManualSteps,
	})

	// The operator must not paste commands that were printed only in part.
	if writeErr := env.Streams.Out.TakeWriteError(); writeErr != nil && (err == nil || o.dryRun) {
		return writeErr
	}

	return err
}
