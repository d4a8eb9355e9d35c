package cmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/tune"
	"ebb/topology"
)

type scaleInOptions struct {
	changeOptions
	waitOptions
	ssh         sshOptions
	prune       bool
	oneByOne    bool
	evictLeader bool
	wait        bool
	risks       []string
	tune        string
	// begun is set once the question was answered.
	begun bool
}

func newScaleInCommand(env *Env) *cobra.Command {
	opts := scaleInOptions{changeOptions: changeOptions{choice: chooseLeaving}}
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
Tombstone. ebb asks all questions at the beginning, and keeps in PD what may be deleted. What
has come to that list later stays, until ebb prune -N names the store.

If a host does not answer, the other stores go on. ebb tries again for half an hour after
them, and then says how far each store came. After Ctrl-C, --timeout or a crash, only the
stores that are leaving go on; the same command does the rest.

With --tune, the scale-in goes as fast as the stores can beside their queries; see ebb
tune. At the end, on Ctrl-C and after a crash, PD's own speed is back. --tune=max goes as
fast as disks and networks can: for a cluster that is not in use.` + exitStatus(ExitDone, ExitFailed, ExitNo, ExitUsage, ExitCannotTell, ExitDeclined, ExitInProgress, ExitPartly, ExitUnreachable, ExitLocked, ExitInterrupted),
		Example: `  ebb scale-in prod -N 10.0.1.7:20160 --wait
  ebb scale-in prod -N 10.0.1.7:20160 --wait --tune
  ebb scale-in prod -N 10.0.1.7,10.0.1.8 --one-by-one --prune
  ebb scale-in -t topology.yaml -N 10.0.1.7:20160,10.0.1.8:20160 --evict-leader --dry-run`,
		Args: func(c *cobra.Command, args []string) error {
			if opts.tune != "" && slices.Contains(args, tuneMax) { // cobra takes the value only with "="
				return &usageError{fmt.Errorf("--tune %s: the value needs an equals sign", tuneMax), "write --tune=" + tuneMax}
			}
			return clusterArg(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			opts.wait = opts.wait || opts.prune || opts.oneByOne
			if opts.prune {
				opts.needsTopology = needsDirectories
			}
			if err := errors.Join(opts.check(env, c), opts.checkTune()); err != nil {
				return err
			}
			r := newReporter(env, &opts.outputOptions)
			defer opts.recordGoal(env)
			return r.end(runScaleIn(c.Context(), env, &opts, r, args))
		},
	}
	opts.changeOptions.register(c)
	opts.waitOptions.register(c)
	c.Flags().BoolVar(&opts.evictLeader, "evict-leader", false, "also move the leaders away at once")
	c.Flags().BoolVar(&opts.wait, "wait", false, "wait until the stores are Tombstone")
	c.Flags().StringVar(&opts.tune, "tune", "", "with --wait: as fast as queries allow; =max: as fast as disks allow")
	c.Flags().Lookup("tune").NoOptDefVal = tuneAuto
	completeValues(c, "tune", tuneAuto, tuneMax)
	c.Flags().BoolVar(&opts.prune, "prune", false, "wait, and then delete the services and the data of the stores")
	c.Flags().BoolVar(&opts.oneByOne, "one-by-one", false, "wait for each store before the next one begins")
	registerRisks(c, &opts.risks)
	opts.ssh.register(c)
	return c
}

// recordGoal notes for ebb audit how far the command takes its stores.
func (o *scaleInOptions) recordGoal(env *Env) {
	switch {
	case env.running == nil:
	case o.prune:
		env.running.Goal = historyRemoved
	case o.wait:
		env.running.Goal = cluster.StateTombstone
	default:
		env.running.Goal = "begun"
	}
}

// The values of --tune.
const (
	tuneAuto = "auto"
	tuneMax  = "max"
)

func (o *scaleInOptions) checkTune() error {
	switch {
	case o.tune != "" && o.tune != tuneAuto && o.tune != tuneMax:
		return &usageError{fmt.Errorf("unknown speed --tune=%s", o.tune), "--tune goes as fast as queries allow, --tune=max as fast as disks allow"}
	case o.tune != "" && !o.wait && !o.dryRun:
		return &usageError{errors.New("--tune needs --wait: the speed has to be watched"), "add --wait, or run ebb tune apply after ebb scale-in"}
	}
	return nil
}

func runScaleIn(ctx context.Context, env *Env, opts *scaleInOptions, r *reporter, args []string) error {
	l := &loop{scaleInOptions: opts, env: env, r: r, args: args, verb: decommission.VerbScaleIn}
	snap, nodes, err := l.find(ctx)
	if err != nil {
		return err
	}
	if len(nodes) == 0 {
		r.line("nothing is left to do")
		return nil
	}
	l.prepare(snap, nodes)
	if goOn, err := l.begin(ctx, snap, nodes); err != nil || !goOn {
		return err
	}
	if !opts.wait {
		_, err := l.takeOffline(ctx)
		if err == nil {
			r.line("the scale-in has begun; follow it with: ebb watch %s -N %s", l.t.flags, strings.Join(namesOf(nodes), ","))
		}
		return err
	}
	return l.end(ctx, l.run(ctx))
}

// begin shows what will become of the stores, and asks. It reports whether to go on.
func (l *loop) begin(ctx context.Context, snap *cluster.Snapshot, nodes []topology.Node) (bool, error) {
	l.resume = fmt.Sprintf("resume with: ebb watch %s -N %s", l.t.flags, strings.Join(namesOf(nodes), ","))
	if l.prune || l.oneByOne || l.tune != "" {
		l.resume = runAgain
	}
	if l.tune != "" {
		l.speed = newTuner(l.env, l.t, l.r, snap, l.tune == tuneMax)
	}
	left := notTombstone(nodes)
	l.begun = len(left) < max(len(nodes), len(l.nodes))
	switch {
	case len(left) == 0 && l.prune:
		return true, nil // the first step asks
	case len(left) == 0 && l.wait:
		l.r.line("%s already", cluster.Agree(len(nodes), "store", "is Tombstone", "are Tombstone"))
		l.follow(ctx, l.stores)
		return !l.dryRun, nil
	case len(left) == 0:
		left = nodes // which the plan refuses
	}
	if err := l.env.editable(l.t, left, false); err != nil {
		return false, err
	}
	plan, err := l.plan(ctx, l.env, l.t, snap, left)
	if err != nil {
		return false, err
	}
	if err := l.agree(ctx, snap, plan, nodes, left); err != nil || l.dryRun {
		return false, err
	}
	l.r.agreed, l.begun = true, true
	if !l.oneByOne || len(left) == 1 {
		l.agreed = plan
	}
	return true, nil
}

// plan judges the stores together.
func (o *scaleInOptions) plan(ctx context.Context, env *Env, t *target, snap *cluster.Snapshot, nodes []topology.Node) (*change.Plan, error) {
	req := env.requestOf(t, nodes)
	req.EvictLeader, req.Risks, req.Begun = o.evictLeader, o.risks, o.begun
	ev, err := evidenceOf(ctx, env, t, snap, diagnose.CollectOptions{Stores: storeIDs(nodes), Before: true})
	if err != nil {
		return nil, err
	}
	plan := decommission.PlanScaleIn(snap, diagnose.Run(ev), req)
	if outlook := plan.Outlook; outlook != nil {
		if tune.OwnOnly(snap, o.tune == tuneMax) != "" {
			outlook.AtBest = outlook.AtLeast
		}
		if o.tune != "" {
			plan.View.Speed = t.speedText(snap, o.tune == tuneMax, outlook.Slowest.Stores)
		}
	}
	return plan, nil
}

// namesOf are names for -N. An id is never ambiguous.
func namesOf(nodes []topology.Node) (names []string) {
	for i := range nodes {
		names = append(names, nameOf(&nodes[i]))
	}
	return names
}

func nameOf(n *topology.Node) string {
	if n.Store != nil {
		return n.Store.ID.String()
	}
	return n.Name()
}

// notTombstone are the nodes that still have to leave.
func notTombstone(nodes []topology.Node) []topology.Node {
	return slices.DeleteFunc(slices.Clone(nodes), hasLeft)
}

func hasLeft(n topology.Node) bool { return n.Store == nil || n.Store.State == cluster.Tombstone }
