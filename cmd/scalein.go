package cmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/operation/prune"
	"ebb/internal/operation/scalein"
	"ebb/internal/operation/throttle"
	"ebb/internal/session"
)

type scaleInOptions struct {
	changeOptions
	waitOptions
	ssh           session.SSHOptions
	prune         bool
	oneByOne      bool
	evictLeader   bool
	wait          bool
	risks         []string
	speed         job.Speed
	to            []string
	pace          paceFlags
	schedule      throttle.Schedule
	teardownFlags teardownFlags
	teardown      prune.Options
}

func newScaleInCommand(env *Env) *cobra.Command {
	opts := scaleInOptions{changeOptions: changeOptions{picker: scaleInPicker, keepsTopology: true}}
	c := &cobra.Command{
		Use:        "scale-in [CLUSTER] -N NODE[,NODE]",
		Short:      "Take TiKV and TiFlash stores offline",
		SuggestFor: []string{"decommission", "delete", "drain", "offline", "remove"},
		Long: `Take stores offline, so that PD migrates their Regions to other stores. ebb
first checks that the stores can be scaled in together, shows the plan, and asks
for confirmation. Without -N, you can select from the Up stores in a terminal.

By default, the processes keep running and no directory is deleted. Until a
store is Tombstone, ebb cancel-offline can set it Up again.

Waiting
  With --wait, ebb reports progress until the stores are Tombstone. Ctrl-C is
  safe: the scale-in continues. Without --wait, exit status 0 only means that
  the scale-in has started.

Unattended runs
  With --prune, ebb waits until a store is Tombstone, and then deletes its
  service and data, as ebb prune does. With --one-by-one, each store starts only
  after the previous store is Tombstone.

  ebb asks for all confirmations at the start, and stores the approval as a job
  in PD (see ebb display). A store with a new warning waits for your approval. ebb
  deletes only the paths that you approved. To delete paths that were added
  later, run ebb prune -N STORE.

  If a host does not respond, the other stores continue. ebb retries the host
  for at least 30 minutes, and then reports the state of each store. If the host
  or its disk is dead, add --cleanup=never.

  After Ctrl-C, --timeout or a crash, only the stores that are already Offline
  continue to migrate. To resume the rest of the job, run ebb resume or the same
  command again. With --yes alone, that command never widens the job or starts a
  cancelled store (see ebb help safety).

Controlling the migration
  --window and --rate limit when and how fast Regions migrate (see
  ebb tune). --to names the stores that replace the leaving stores, so that
  each replica is copied only once.

  These three flags imply --wait, and work by lowering store limits. ebb lifts
  the limits while Regions need repair. If ebb is killed, the limits expire
  within 3 minutes and the migration continues. The stores that --to excluded
  can then stay unused for 25 more minutes, unless you run ebb resume.

Speeding up
  --speed auto raises the speed as long as the write latency stays normal (see
  ebb tune). PD returns to its default speed when the scale-in ends, on Ctrl-C,
  and after a crash. --speed max migrates as fast as the disks and the network
  allow. Use it only on an idle cluster.` +
			changeExitStatus(ExitInProgress, ExitCancelled),
		Example: `  # Scale in a store, and wait until it is Tombstone
  ebb scale-in prod -N 10.0.1.7:20160 --wait

  # Do the same, as fast as the workload allows
  ebb scale-in prod -N 10.0.1.7:20160 --speed auto

  # Scale in the stores of two hosts one by one, and delete their data
  ebb scale-in prod -N 10.0.1.7,10.0.1.8 --one-by-one --prune

  # Remove a store whose host or disk is dead
  ebb scale-in prod -N 10.0.1.7:20160 --prune --cleanup=never

  # Preview a scale-in with leader eviction, using a topology file
  ebb scale-in -t topology.yaml -N 10.0.1.7:20160,10.0.1.8:20160 --evict-leader --dry-run`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			var err error
			if opts.speed, opts.schedule, err = opts.pace.parse(c); err != nil {
				return err
			}

			if opts.schedule != (throttle.Schedule{}) {
				// Repeating --window and --rate would revert a change by ebb tune. They imply --wait.
				env.resumeArgs = replaceFlags(env.Args, []string{"--window=", "--rate=", "--wait"}, "--wait")
			}

			opts.wait = opts.wait || opts.prune || opts.oneByOne || opts.to != nil || opts.speed != job.DefaultSpeed || opts.schedule != throttle.Schedule{}
			if opts.prune {
				opts.prunes = true
			}

			if i := slices.IndexFunc(teardownFlagNames, c.Flags().Changed); i >= 0 && !opts.prune {
				name := "--" + teardownFlagNames[i]
				return failure.InvalidInput.New(name+" has no effect without --prune", "add --prune, or remove "+name)
			}

			if opts.teardown, err = opts.teardownFlags.parse(opts.nodes); err != nil {
				return err
			}

			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return opts.scaleIn(ctx, env, r)
			})
		},
	}

	opts.changeOptions.register(c)
	opts.waitOptions.register(c)
	opts.registerDigest(c)
	opts.registerNotify(c)
	c.Flags().BoolVar(&opts.evictLeader, "evict-leader", false, "also evict the Region leaders from the stores immediately")
	c.Flags().BoolVar(&opts.wait, "wait", false, "wait until the stores are Tombstone")
	c.Flags().BoolVar(&opts.prune, "prune", false, "wait until the stores are Tombstone, then delete their services and data")
	c.Flags().BoolVar(&opts.oneByOne, "one-by-one", false, "start each store after the previous one is Tombstone")
	c.Flags().StringSliceVar(&opts.to, "to", nil, "migrate the Regions to these `NODES` where the placement rules allow it (implies --wait)")
	opts.pace.register(c)
	opts.teardownFlags.register(c)
	registerRisks(c, &opts.risks)
	registerSSHFlags(c, &opts.ssh)

	return c
}

func (o *scaleInOptions) scaleIn(ctx context.Context, env *Env, r *reconcile.Reconciler) error {
	sess := r.Session()

	names, err := o.resolveNodeNames(ctx, env, sess)
	if err != nil {
		return err
	}

	opts := scalein.Options{
		Prune:       o.teardown,
		Names:       names,
		Target:      job.Offline,
		OneByOne:    o.oneByOne,
		EvictLeader: o.evictLeader,
		Speed:       o.speed,
		Schedule:    o.schedule,
		ToNames:     o.to,
		Risks:       o.risks,
		Runtime:     o.runtime(&o.ssh),
	}

	if o.prune {
		opts.Target = job.Removed
	} else if o.wait {
		opts.Target = job.Tombstone
	}

	return scalein.Run(ctx, r, opts)
}
