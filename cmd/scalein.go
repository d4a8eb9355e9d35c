package cmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/failure"
	"ebb/internal/finding"
	"ebb/internal/lists"
	"ebb/internal/placement"
	"ebb/internal/report"
	"ebb/internal/session"
	"ebb/internal/tune"
)

type scaleInOptions struct {
	changeOptions
	waitOptions
	ssh         session.SSHOptions
	prune       bool
	oneByOne    bool
	evictLeader bool
	wait        bool
	risks       []string
	tune        string
	// lessSafe is set if the plan that was agreed to has warned of a lost safety.
	lessSafe bool
	// verb is set for ebb tune apply, which goes on with the scale-ins that are running.
	verb string
}

func newScaleInCommand(env *Env) *cobra.Command {
	opts := scaleInOptions{changeOptions: changeOptions{offer: chooseLeaving}}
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
fast as disks and networks can: for a cluster that is not in use.` +
			changingStatus(ExitInProgress, ExitCancelled),
		Example: `  ebb scale-in prod -N 10.0.1.7:20160 --wait
  ebb scale-in prod -N 10.0.1.7:20160 --wait --tune
  ebb scale-in prod -N 10.0.1.7,10.0.1.8 --one-by-one --prune
  ebb scale-in -t topology.yaml -N 10.0.1.7:20160,10.0.1.8:20160 --evict-leader --dry-run`,
		Args: func(c *cobra.Command, args []string) error {
			if opts.tune != "" && slices.Contains(args, tuneMax) { // cobra takes the value only with "="
				return failure.InvalidInput.Wrap(
					fmt.Errorf("--tune %s: the value needs an equals sign", tuneMax),
					"write --tune="+tuneMax,
				)
			}

			return clusterArg(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			opts.wait = opts.wait || opts.prune || opts.oneByOne
			if opts.prune {
				opts.needsTopology = needsDirectories
			}

			if err := opts.checkTune(); err != nil {
				return err
			}

			return opts.run(c, env, args, func(ctx context.Context, l *loop) error {
				if err := opts.find(ctx, l); err != nil {
					return err
				}

				return opts.scaleIn(ctx, l)
			})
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

// find gives the loop the stores of -N, or those that are chosen at a terminal. A night leaves out
// those that an earlier run or a colleague has removed.
func (o *scaleInOptions) find(ctx context.Context, l *loop) error {
	if len(o.nodes) == 0 || !o.prune && !o.oneByOne {
		return l.takeNamed(ctx)
	}

	nodes, err := notRemoved(ctx, l.target, o.nodes)

	switch {
	case err != nil:
	case !o.prune:
		nodes, err = l.target.FindStores(session.NodeNames(nodes))
	case o.yes:
		nodes, err = o.onlyAgreed(ctx, l.target, nodes)
	}

	l.take(nodes)

	return err
}

// scaleIn takes the stores to the goal, and says what is left to do then.
func (o *scaleInOptions) scaleIn(ctx context.Context, l *loop) error {
	if len(l.stores) == 0 {
		l.report.line("nothing is left to do")
		return nil
	}

	if err := l.reach(ctx, o.goal(l)); err != nil {
		return err
	}

	switch l.destination {
	case offline:
		state := "is running"
		if slices.ContainsFunc(l.stores, (*storeProgress).isUp) {
			state = "has begun"
		}

		l.env.SampleStores(report.ScalingIn, l.target.Snap, session.StoreIDs(nodesOf(l.stores)))
		l.report.line("the scale-in %s; follow it with: %s", state, l.watchCommand())
	case tombstone:
		l.sayRest()
	default:
		l.report.removed(l.target)
		return o.askRest(ctx, l)
	}

	return nil
}

// worthReporting is how long a wait has to be for a report to tell more than its last line.
const worthReporting = time.Minute

// sayRest says what is left to do for stores that have become Tombstone.
func (l *loop) sayRest() {
	if l.env.Now().Sub(l.began) >= worthReporting {
		l.report.line("details: ebb report %s --html report.html", l.target.Flags)
	}

	l.report.line("%s", toPrune(l.target, idsOf(l.stores)))
}

// toPrune says why Tombstone stores should not stay for long.
func toPrune(t *session.Session, ids []cluster.StoreID) string {
	command := ": ebb prune " + t.Flags
	if t.File == nil {
		command = " on the machine that has its topology: ebb prune CLUSTER"
	}

	return "Before the cluster is restarted, run" + command + " -N " + cluster.Join(ids, ",")
}

// goal is the point that the flags ask for: Offline, with --wait Tombstone, with --prune removed.
func (o *scaleInOptions) goal(l *loop) goal {
	g := goal{
		verb:        cmp.Or(o.verb, decommission.VerbScaleIn),
		destination: offline,
		first:       o.propose,
		later:       []move{unblocking, releasing},
		waiting:     o.waitOptions,
		patient:     o.prune || o.oneByOne,
		resume:      "resume with: " + l.watchCommand(),
	}

	if o.wait {
		g.destination = tombstone
	}

	if o.prune {
		g.destination = removed
		g.later = append(g.later, move{due: uncleanedStores, plan: o.pruning().plan, afresh: true})
	}

	// Hours can have passed since the question, so each store is judged again when its turn comes.
	g.later = append(g.later, move{due: o.nextToLeave, plan: o.planOffline, afresh: true})

	if o.tune != "" {
		newTuner(l.env, o.tune == tuneMax).join(&g)
	}

	if g.patient || o.tune != "" {
		g.resume = runAgain
	}

	return g
}

// propose shows what will become of all stores, and asks the one question. Unless the stores
// leave one by one, its step takes them offline.
func (o *scaleInOptions) propose(ctx context.Context, l *loop, stores []*storeProgress) (*proposal, error) {
	leaving := lists.Without(stores, (*storeProgress).hasLeft)

	switch {
	case len(leaving) > 0:
	case o.prune:
		return o.pruning().plan(ctx, l, stores)
	case o.wait:
		l.report.line("%s already", cluster.Agree(len(stores), "store", "is Tombstone", "are Tombstone"))

		if o.dryRun {
			return nil, errDryRun
		}

		return new(proposal), nil
	default:
		leaving = stores // which the plan refuses
	}

	s, err := o.planOffline(ctx, l, leaving)
	if err != nil {
		return nil, err
	}

	plan := s.plan

	text := "Take " + cluster.StoresText(session.StoreIDs(nodesOf(leaving))) + " offline"

	if !slices.ContainsFunc(leaving, (*storeProgress).isUp) {
		text = "Go on with the scale-in"

		if o.tune != "" {
			plan.View.Then = "ebb sets the speed until the scale-in is finished."
		} else if o.wait {
			plan.View.Then = "ebb waits, and steps in if PD stops moving Regions for no reason."
		}
	}

	if o.oneByOne && len(leaving) > 1 {
		s = new(proposal)
		plan.View.Then, plan.View.Turns = "One store leaves after the other.", len(leaving)
		text += ", one by one"
	}

	s.question = l.env.yesOrNo(plan, text+"?")
	if o.prune {
		s.question, err = o.askToDelete(ctx, l, plan)
	}

	return s, err
}

// nextToLeave returns the stores whose turn it is to go offline. With --one-by-one a store waits
// for those before it, and for those that an earlier run has begun with.
func (o *scaleInOptions) nextToLeave(l *loop) []*storeProgress {
	waiting := lists.Without(l.at(found), (*storeProgress).hasLeft)
	begun := lists.Without(waiting, (*storeProgress).isUp)

	switch {
	case !o.oneByOne || len(waiting) == 0:
		return l.ready(waiting)
	case len(begun) > 0:
		return l.ready(begun)
	case len(l.at(offline)) == 0:
		return l.ready(waiting[:1])
	}

	return nil
}

// planOffline judges stores together, and proposes the change that takes them offline.
func (o *scaleInOptions) planOffline(ctx context.Context, l *loop, stores []*storeProgress) (*proposal, error) {
	t, snap, nodes := l.target, l.target.Snap, nodesOf(stores)

	req := t.NewRequest(nodes)

	if o.keepsTopology {
		req.Topology = ""
	} else if err := l.env.unchanged(t.CheckEditable(nodes, false)); err != nil {
		return nil, err
	}

	req.EvictLeader, req.Risks, req.Watched = o.evictLeader, o.risks, o.wait
	req.Begun = l.agreed || len(stores) < max(len(l.stores), len(o.nodes))

	ev, err := t.CollectEvidence(ctx, snap, diagnose.CollectOptions{Stores: session.StoreIDs(nodes), Before: true})
	if err != nil {
		return nil, err
	}

	plan := decommission.PlanScaleIn(snap, diagnose.Run(ev), req)
	o.planSpeed(l, plan)
	o.keepSafety(l, plan)

	return &proposal{plan: plan, done: l.advancing(stores, offline)}, nil
}

// keepSafety lets a store wait whose scale-in would cost a safety now, if the plan that was agreed to
// cost none: hours later, the other store of its zone can be dead or gone.
func (o *scaleInOptions) keepSafety(l *loop, plan *change.Plan) {
	i := slices.IndexFunc(plan.Findings, func(f finding.Finding) bool {
		return f.Name == decommission.LostSafety && f.Result == finding.Warning
	})

	switch {
	case !l.agreed:
		o.lessSafe = i >= 0

	case i >= 0 && !o.lessSafe && plan.Changes() > 0:
		plan.Findings[i].Result = finding.Problem
	}
}

// planSpeed adds to a plan what --tune does, or could do.
func (o *scaleInOptions) planSpeed(l *loop, plan *change.Plan) {
	outlook, unlimited := cmp.Or(plan.Outlook, new(placement.Outlook)), o.tune == tuneMax

	if tune.OwnOnly(l.target.Snap, unlimited) != "" {
		outlook.AtBest = outlook.AtLeast
	}

	if o.tune == "" {
		return
	}

	plan.View.Speed = speedText(l.target, unlimited, outlook.Slowest.Stores)

	// A warning needs no one's attention if this very command cures it.
	plan.Findings = slices.DeleteFunc(plan.Findings, func(f finding.Finding) bool {
		return f.Result == finding.Warning && f.Next.Recommends(advice.TuneApply)
	})
}

// uncleanedStores are those that have left, and whose hosts are to be cleaned now.
func uncleanedStores(l *loop) []*storeProgress {
	return l.ready(l.at(tombstone))
}

// pruning returns the flags that --prune has in common with ebb prune.
func (o *scaleInOptions) pruning() *pruneOptions {
	return &pruneOptions{changeOptions: o.changeOptions, SSHOptions: o.ssh}
}
