package cmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"ebb/internal/analysis/advice"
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
	prune         bool
	oneByOne      bool
	evictLeader   bool
	wait          bool
	risks         []string
	speedName     string
	speed         job.Speed
	to            []string
	teardownFlags teardownFlags
	teardown      prune.Options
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
			var err error
			if opts.speed, err = parseSpeed(c, opts.speedName); err != nil {
				return err
			}

			opts.wait = opts.wait || opts.prune || opts.oneByOne || opts.to != nil || opts.speed != job.DefaultSpeed
			if opts.prune {
				opts.prunes = true
			}

			if i := slices.IndexFunc(teardownFlagNames, c.Flags().Changed); i >= 0 && !opts.prune {
				name := "--" + teardownFlagNames[i]
				return failure.InvalidInput.New(name+" has no effect without --prune", "add --prune, or remove %s", name)
			}

			if opts.teardown, err = opts.teardownFlags.parse(opts.nodes); err != nil {
				return err
			}

			opts.ScaleInNames = opts.nodes

			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return opts.scaleIn(ctx, env, r)
			})
		},
	}

	opts.changeOptions.register(c)
	opts.waitOptions.register(c)
	opts.registerDigest(c)
	opts.registerOverride(c)
	opts.registerNotify(c)
	c.Flags().BoolVar(&opts.evictLeader, "evict-leader", false, "also evict the stores' leaders immediately")
	c.Flags().BoolVar(&opts.wait, "wait", false, "wait until the stores are Tombstone")
	c.Flags().BoolVar(&opts.prune, "prune", false, "wait, then delete the stores' services and data")
	c.Flags().BoolVar(&opts.oneByOne, "one-by-one", false, "scale in one store at a time (implies --wait)")
	c.Flags().StringSliceVar(&opts.to, "to", nil, "prefer `NODES` as target stores (implies --wait)")
	registerSpeed(c, &opts.speedName)
	opts.teardownFlags.register(c)
	registerRisks(c, &opts.risks)
	registerSSHFlags(c, &opts.SSH)

	return c
}

func (o *scaleInOptions) scaleIn(ctx context.Context, env *Env, r *reconcile.Reconciler) error {
	names, err := o.resolveNodeNames(ctx, env, r)
	if err != nil {
		return err
	}

	if err := limits.CheckSupported(r.Session().Snap); err != nil && len(o.to) > 0 {
		withoutTo := replaceFlags(withoutDigest(env.Args), []string{"--to="})

		return failure.Refused.Wrap(fmt.Errorf("scale-in: cannot use --to: %w", err),
			"to let PD choose the target stores: %v", advice.Run(env.formatCommand(withoutTo)))
	}

	opts := scalein.Options{
		Prune:       o.teardown,
		Names:       names,
		Target:      job.Offline,
		OneByOne:    o.oneByOne,
		EvictLeader: o.evictLeader,
		Speed:       o.speed,
		ToNames:     o.to,
		Risks:       o.risks,
		Runtime:     o.runtime(),
	}

	if o.prune {
		opts.Target = job.Removed
	} else if o.wait {
		opts.Target = job.Tombstone
	}

	return scalein.Run(ctx, r, opts)
}
