package cmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"ebb/internal/failure"
	"ebb/internal/job"
	"ebb/internal/reconcile"
	"ebb/internal/scalein"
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
	tune          string
	to            []string
	scheduleFlags scheduleFlags
	schedule      scalein.Schedule

	keepMonitoring bool
}

func newScaleInCommand(env *Env) *cobra.Command {
	opts := scaleInOptions{changeOptions: changeOptions{picker: scaleInPicker}}
	c := &cobra.Command{
		Use:        "scale-in [CLUSTER] -N NODE[,NODE]",
		Short:      "Take TiKV and TiFlash stores offline",
		SuggestFor: []string{"decommission", "delete", "drain", "offline", "remove"},
		Long: `Check whether the stores can be scaled in together, show the plan, ask, and take them
offline. PD then moves their Regions to other stores. The processes and their data stay:
until a store is Tombstone, ebb cancel-offline sets it Up again. Without -N, a terminal
offers the Up stores to choose from.

With --wait, the command reports progress until the stores are Tombstone. Ctrl-C is safe:
the scale-in continues. Without --wait, exit status 0 only means that it has begun.

With --prune, ebb waits until a store is Tombstone, and then deletes its service and its
data, as ebb prune does. With --one-by-one, the next store begins when the one before is
Tombstone. ebb asks all questions at the beginning, and stores the approval as a job in PD
(see ebb jobs). It deletes only the paths that you approved. To delete paths that were
added later, run ebb prune -N STORE. A store with a new warning waits for your approval.

If a host does not respond, the other stores continue. ebb retries the host for at least
30 minutes, and then reports how far each store came. After Ctrl-C, --timeout or a crash,
only the stores that are leaving continue; ebb resume or the same command does the rest.

--window and --rate limit when and how fast Regions move; see ebb throttle. --to names the
stores that replace the leaving ones, so that each replica is copied once. All three imply
--wait, and lower store limits. ebb lifts these limits while Regions need a repair. If ebb
dies, they expire within 3 minutes, and the migration continues.

With --tune, the scale-in goes as fast as the stores can beside their queries; see ebb
tune. At the end, on Ctrl-C and after a crash, PD's own speed is back. --tune=max goes as
fast as disks and networks can: for a cluster that is not in use.` +
			changeExitStatus(ExitInProgress, ExitCancelled),
		Example: `  ebb scale-in prod -N 10.0.1.7:20160 --wait
  ebb scale-in prod -N 10.0.1.7:20160 --wait --tune
  ebb scale-in prod -N 10.0.1.7,10.0.1.8 --one-by-one --prune
  ebb scale-in -t topology.yaml -N 10.0.1.7:20160,10.0.1.8:20160 --evict-leader --dry-run`,
		Args: func(c *cobra.Command, args []string) error {
			if opts.tune != "" && slices.Contains(args, tuneMax) { // an optional flag value requires "="
				return failure.InvalidInput.Wrap(
					fmt.Errorf("--tune %s: the value needs an equals sign", tuneMax),
					"write --tune="+tuneMax,
				)
			}

			return clusterArg(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			var err error
			if opts.schedule, err = opts.scheduleFlags.parse(); err != nil {
				return err
			}

			opts.wait = opts.wait || opts.prune || opts.oneByOne || opts.to != nil || opts.schedule != scalein.Schedule{}
			if opts.prune {
				opts.prunes = true
			}

			if opts.keepMonitoring && !opts.prune {
				return failure.InvalidInput.New("--keep-monitoring has no effect without --prune", "add --prune, or leave the flag out")
			}

			if err := opts.checkTune(); err != nil {
				return err
			}

			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return opts.scaleIn(ctx, env, r)
			})
		},
	}

	opts.changeOptions.register(c)
	opts.waitOptions.register(c)
	opts.registerNotify(c)
	c.Flags().BoolVar(&opts.evictLeader, "evict-leader", false, "also move the leaders away at once")
	c.Flags().BoolVar(&opts.wait, "wait", false, "wait until the stores are Tombstone")
	c.Flags().StringVar(&opts.tune, "tune", "", "with --wait: as fast as queries allow; =max: as fast as disks allow")
	c.Flags().Lookup("tune").NoOptDefVal = tuneAuto
	completeValues(c, "tune", tuneAuto, tuneMax)
	c.Flags().BoolVar(&opts.prune, "prune", false, "wait, and then delete the services and the data of the stores")
	c.Flags().BoolVar(&opts.oneByOne, "one-by-one", false, "wait for each store before the next one begins")
	c.Flags().StringSliceVar(&opts.to, "to", nil, "wait, and send the Regions to these `NODES` where the placement rules allow")
	opts.scheduleFlags.register(c)
	registerKeepMonitoring(c, &opts.keepMonitoring)
	registerRisks(c, &opts.risks)
	registerSSHFlags(c, &opts.ssh)

	return c
}

// The values of --tune.
const (
	tuneAuto = "auto"
	tuneMax  = "max"
)

func (o *scaleInOptions) checkTune() error {
	switch {
	case o.tune != "" && o.tune != tuneAuto && o.tune != tuneMax:
		return failure.InvalidInput.Wrap(
			fmt.Errorf("unknown speed --tune=%s", o.tune),
			"--tune goes as fast as queries allow, --tune=max as fast as disks allow",
		)
	case o.tune != "" && !o.wait && !o.dryRun:
		return failure.InvalidInput.New(
			"--tune needs --wait: the speed has to be watched",
			"add --wait, or run ebb tune apply after ebb scale-in",
		)
	}

	return nil
}

func (o *scaleInOptions) scaleIn(ctx context.Context, env *Env, r *reconcile.Reconciler) error {
	sess := r.Session()

	names, err := o.resolveNodeNames(ctx, env, sess)
	if err != nil {
		return err
	}

	opts := scalein.Options{
		KeepMonitoring: o.keepMonitoring,

		Names:       names,
		Target:      job.Offline,
		OneByOne:    o.oneByOne,
		EvictLeader: o.evictLeader,
		Speed:       job.Speed(o.tune),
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
