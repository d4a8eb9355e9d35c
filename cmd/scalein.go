package cmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/operation/prune"
	"ebb/internal/operation/scalein"
)

type scaleInOptions struct {
	changeOptions
	waitOptions
	intentFlags
	risks         []string
	confirmedDirs []string
}

func newScaleInCommand(env *Env) *cobra.Command {
	opts := scaleInOptions{changeOptions: changeOptions{picker: scaleInPicker, keepsTopology: true}}
	c := &cobra.Command{
		Use:        "scale-in [CLUSTER] -N NODE[,NODE]",
		Short:      "Take TiKV and TiFlash stores offline",
		SuggestFor: []string{"decommission", "delete", "drain", "offline", "remove", "retire", "rm", "scale-down", "shrink"},
		Long: `Take stores offline: PD migrates their Regions to other stores, and then sets
them Tombstone. Until then, ebb cancel-offline sets them Up again. ebb first
runs its checks, shows the plan, and asks for confirmation. Without -N, you can
select from the Up stores in a terminal.

By default, ebb returns once the stores are Offline, and deletes nothing. Ctrl-C
is safe; to resume, run the same command again. See also ebb help unattended
(waiting and scripts), ebb help migration (speed) and ebb help deletion.` +
			changeExitStatus(ExitInProgress, ExitCancelled),
		Example: `  # Scale in a store, wait until it is Tombstone, and delete its data
  ebb scale-in prod -N 10.0.1.7:20160 --prune

  # Remove a store whose host or disk is dead
  ebb scale-in prod -N 10.0.1.7:20160 --prune --cleanup=never

  # Scale in the stores of two hosts one by one, as fast as the workload allows
  ebb scale-in prod -N 10.0.1.7,10.0.1.8 --one-by-one --speed auto`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			intent, err := opts.parse(c, opts.nodes)
			if err != nil {
				return err
			}

			confirmed, err := parseConfirmedDirs(opts.confirmedDirs)
			if err != nil {
				return err
			}

			opts.prunes = opts.prune
			opts.ScaleInNames = opts.nodes

			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return opts.scaleIn(ctx, env, r, intent, confirmed)
			})
		},
	}

	opts.changeOptions.register(c)
	opts.waitOptions.register(c)
	opts.registerDigest(c)
	opts.registerOverride(c)
	opts.registerNotify(c)
	opts.intentFlags.register(c)
	registerConfirmDir(c, &opts.confirmedDirs)
	registerRisks(c, &opts.risks)
	registerSSHFlags(c, &opts.SSH)

	setFlagGroup(c.Flags(), migrationFlags, "one-by-one", "speed", "to", "evict-leader")
	setFlagGroup(c.Flags(), teardownFlags, teardownFlagNames...)
	setFlagGroup(c.Flags(), approvalFlags, "yes", "digest", "accept-risk", "override", "reason")
	setFlagGroup(c.Flags(), waitingFlags, "timeout", "interval", "notify")

	return c
}

func (o *scaleInOptions) scaleIn(ctx context.Context, env *Env, r *reconcile.Reconciler, intent job.Intent, confirmed []prune.HostDir) error {
	names, err := o.resolveNodeNames(ctx, env, r)
	if err != nil {
		return err
	}

	if err := limits.CheckSupported(r.Session().Snap); err != nil && len(o.to) > 0 {
		return failure.Refused.Wrap(fmt.Errorf("scale-in: cannot use --to: %w", err), "omit --to; PD then chooses the target stores")
	}

	runtime := scalein.Runtime{Timeout: o.timeout, Interval: o.interval, Confirmed: confirmed}

	return scalein.Run(ctx, r, intent, scalein.Options{Names: names, ToNames: o.to, Risks: o.risks, Runtime: runtime})
}
