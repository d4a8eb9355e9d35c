package cmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/failure"
	"ebb/internal/session"
)

type forceRemoveOptions struct {
	fenceOptions
	waitOptions
	risks []string
	// judged is nil before the stores were judged.
	judged *decommission.ForceRemovePlan
}

func newForceRemoveCommand(env *Env) *cobra.Command {
	var opts forceRemoveOptions
	opts.offer = chooseSilent("remove")

	c := &cobra.Command{
		Use:        "force-remove [CLUSTER] -N NODE[,NODE]",
		Short:      "Remove stores whose hosts are permanently lost",
		SuggestFor: []string{"force", "unsafe", "unsafe-recovery"},
		Long: `For stores that send no heartbeats and will not come back. Every Region with a peer
on one of them is checked: without all of these stores it must keep a live majority
and its leader. Every dead or disconnected store counts as dead, named or not. One
Region that would lose its majority is enough to refuse; the plan then lists Regions,
tables and keys, and what can be done instead.

Then the stores are fenced (see ebb fence) and marked as physically destroyed in PD,
which cannot be undone. PD replaces their peers, and the nodes are removed from the
topology. A store whose host cannot be reached needs --fence-hook, or
--accept-risk=unfenced. The address of each store has to be typed; scripts pass --yes
and --cluster-id.

Without -N, a terminal offers the stores without heartbeats to choose from.

While PD replaces peers, Ctrl-C only stops the waiting. The same command continues.` +
			changingStatus(ExitInProgress),
		Example: `  ebb force-remove prod -N 10.0.1.7:20160 --dry-run
  ebb force-remove -t topology.yaml -N 10.0.1.7:20160,10.0.1.8:20160 --fence-hook ./fence_ipmilan.sh`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			// --yes alone must not remove a store of whatever cluster a script happens to point at.
			if opts.yes && !opts.dryRun && opts.ClusterID == 0 && opts.nodes != nil {
				return failure.InvalidInput.New(
					"--yes is not enough to remove stores by force",
					"also name the cluster with --cluster-id; the first line of --dry-run has the id",
				)
			}

			return opts.run(c, env, args, opts.reach)
		},
	}

	opts.fenceOptions.register(c)
	opts.waitOptions.register(c)
	registerRisks(c, &opts.risks)

	return c
}

func (o *forceRemoveOptions) reach(ctx context.Context, l *loop) error {
	err := l.reach(ctx, goal{
		verb:        decommission.VerbForceRemove,
		destination: removed,
		waiting:     o.waitOptions,
		first:       o.planWriteOff,
		later:       []move{unblocking, releasing, {due: uncleanedStores, plan: o.planForgetting}},
		resume: fmt.Sprintf("to go on: ebb force-remove %s -N %s",
			l.target.Flags, cluster.Join(idsOf(l.stores), ",")),
	})

	if !l.agreed && o.judged != nil && !o.json() { // in JSON the plan has them
		render.Alternatives(l.env.Streams.Out, o.judged.Instead)
	}

	return err
}

// knowsVoters refuses while PD lacks a store that the topology has and Regions need, as after a
// restore from an old backup: its replicas look lost, and can be the newest ones.
func knowsVoters(ctx context.Context, t *session.Session) error {
	awaited := t.UnregisteredNodes(t.Snap)
	if len(awaited) == 0 {
		return nil
	}

	node := &awaited[0]
	lacks := "force-remove: PD does not know " + node.Name()
	hint := fmt.Sprintf("restart it first, so that it registers with PD again: %s; "+
		"if it is lost: tiup cluster scale-in %s -N %s --force",
		t.RestartAdvice(node), cmp.Or(t.Topology.ClusterName, "<cluster-name>"), node.Name())

	stats, err := t.PD.RegionStats(ctx)
	if err != nil {
		return cannotTell(fmt.Errorf("%s, and cannot count the peers of its Regions: %w", lacks, err), hint)
	}

	for id, peers := range stats.PeerCount {
		if peers > 0 && t.Snap.Store(id) == nil {
			return refused(fmt.Errorf("%s, and Regions have peers on a store that PD does not know", lacks), hint)
		}
	}

	return nil
}

// planWriteOff judges all Regions and the machines, and proposes the change that fences the stores
// and marks them as destroyed in PD.
func (o *forceRemoveOptions) planWriteOff(
	ctx context.Context, l *loop, stores []*storeProgress,
) (*proposal, error) {
	t := l.target

	if err := cmp.Or(l.env.unchanged(t.CheckEditable(nodesOf(stores), true)), knowsVoters(ctx, t)); err != nil {
		return nil, err
	}

	pdctl := "pd-ctl"
	if url := t.Snap.LeaderURL(); url != "" {
		pdctl = t.PDCtlCommand(url)
	}

	f := o.fencing(ctx, l, stores)
	f.Risks = o.risks

	plan, err := f.PlanForceRemove(ctx, pdctl)
	if err != nil {
		return nil, err
	}

	o.judged = plan

	return &proposal{
		question: &question{plan: plan.Plan, document: plan, ask: l.typeAddresses},
		plan:     &plan.WriteOff,
		report:   l.noteAccepted(),

		done: func(ctx context.Context) error {
			ctx, end := lastly(ctx)
			defer end()

			l.advance(stores, offline)

			return f.NoteHosts(ctx)
		},
	}, nil
}

// planForgetting proposes the change that takes the nodes out of the topology.
func (o *forceRemoveOptions) planForgetting(
	_ context.Context, l *loop, stores []*storeProgress,
) (*proposal, error) {
	s := &proposal{plan: &o.judged.Forget, done: l.advancing(stores, removed)}

	// While the loop is halted, the topology says where the data is that Regions still need.
	if l.halted != nil || s.plan.Changes() == 0 {
		return s, l.halted
	}

	return s, l.target.File.Reload() // on a small cluster, PD has waited for a new node
}

// noteAccepted reports steps, and keeps in the record of this command which stores were removed
// although they were not fenced.
func (l *loop) noteAccepted() func(change.Outcome) {
	var accepted []cluster.StoreID

	return func(o change.Outcome) {
		if o.Result == change.Skipped {
			accepted = append(accepted, o.Step.StoreID)
			l.env.running.Note = "accepted that store " + cluster.IDList(accepted) + " can still run"
		}

		l.report.step(o)
	}
}

// typeAddresses asks for the address of every store, one after the other.
func (l *loop) typeAddresses(ctx context.Context) (bool, error) {
	for _, s := range l.stores {
		// A store that is destroyed already may have no valid address.
		word := cmp.Or(s.Address(), s.id.String())

		ok, err := l.env.Prompter.TypedConfirm(ctx, "remove store "+s.id.String()+" for good", word)
		if !ok || err != nil {
			return false, err
		}
	}

	return true, nil
}
