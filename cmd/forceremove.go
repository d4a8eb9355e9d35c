package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/ui"
	"ebb/operators"
	"ebb/topology"
)

type forceRemoveOptions struct {
	changeOptions
	waitOptions
	sshOptions
	fenceOptions
	risks []string
}

func newForceRemoveCommand(env *Env) *cobra.Command {
	opts := forceRemoveOptions{changeOptions: changeOptions{choice: chooseDead}}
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
			exitStatus(ExitDone, ExitFailed, ExitNo, ExitUsage, ExitCannotTell, ExitDeclined, ExitInProgress,
				ExitPartly, ExitUnreachable, ExitLocked, ExitInterrupted),
		Example: `  ebb force-remove prod -N 10.0.1.7:20160 --dry-run
  ebb force-remove -t topology.yaml -N 10.0.1.7:20160,10.0.1.8:20160 --fence-hook ./fence_ipmilan.sh`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			if err := errors.Join(opts.check(env, c), opts.fenceOptions.check()); err != nil {
				return err
			}

			r := newReporter(env, &opts.outputOptions)

			return r.end(runForceRemove(c.Context(), env, &opts, r, args))
		},
	}

	opts.changeOptions.register(c)
	opts.waitOptions.register(c)
	opts.sshOptions.register(c)
	opts.fenceOptions.register(c)
	registerRisks(c, &opts.risks)

	return c
}

// check is changeOptions.check with one more condition: --yes alone must not
// remove a store of whatever cluster a script happens to point at.
func (o *forceRemoveOptions) check(env *Env, c *cobra.Command) error {
	if err := o.changeOptions.check(env, c); err != nil {
		return err
	}

	if o.yes && !o.dryRun && o.clusterID == 0 {
		return &usageError{
			errors.New("--yes is not enough to remove stores by force"),
			"also name the cluster with --cluster-id; the first line of --dry-run has the id",
		}
	}

	return nil
}

// knowsVoters refuses while PD lacks a store that the topology has and Regions need, as after a
// restore from an old backup: its replicas look lost, and can be the newest ones.
func (t *target) knowsVoters(ctx context.Context, snap *cluster.Snapshot) error {
	awaited := t.awaitedNodes(snap)
	if len(awaited) == 0 {
		return nil
	}

	stats, err := t.pd.RegionStats(ctx)
	if err != nil {
		return nil //nolint:nilerr // the plan reads the Regions themselves, and says what it cannot read
	}

	for _, g := range operators.GoneStores(stats, snap.Stores) {
		if g.State == operators.StateUnknown {
			n := &awaited[0]
			return refused(fmt.Errorf("force-remove: PD does not know %s, and Regions have peers on a store that PD does not know",
				n.Name()),
				"restart it first, so that it registers with PD again: "+restartOf(n))
		}
	}

	return nil
}

// forceRemoval is one run of force-remove.
type forceRemoval struct {
	*forceRemoveOptions
	// plan is nil before the stores were judged.
	plan *decommission.ForceRemovePlan
}

func runForceRemove(ctx context.Context, env *Env, opts *forceRemoveOptions, r *reporter, args []string) error {
	t, snap, nodes, err := opts.readStores(ctx, env, args)
	if err != nil {
		return err
	}

	l := opts.newLoop(r, args, t, snap, nodes)

	f := &forceRemoval{forceRemoveOptions: opts}

	err = l.reach(ctx, goal{
		verb:        decommission.VerbForceRemove,
		destination: removed,
		waiting:     opts.waitOptions,
		first:       f.planWriteOff,
		later:       []move{unblocking, releasing, {due: uncleanedStores, plan: f.planForgetting}},
		resume:      fmt.Sprintf("to go on: ebb force-remove %s -N %s", t.flags, cluster.Join(storeIDs(nodes), ",")),
	})

	if !l.agreed && f.plan != nil && !r.out.json() { // in JSON the plan has them
		_ = render.Alternatives(env.Streams.Out, f.plan.Instead) // a terminal that is gone
	}

	return err
}

// planWriteOff judges all Regions and the machines, and returns the step that fences the stores
// and marks them as destroyed in PD.
func (f *forceRemoval) planWriteOff(ctx context.Context, l *loop) (*step, error) {
	env, t, nodes := l.env, l.target, nodesOf(l.stores)

	if err := env.editable(t, nodes, true); err != nil {
		return nil, err
	}

	if err := t.knowsVoters(ctx, l.snap); err != nil {
		return nil, err
	}

	removal := env.removal(t, l.fencing(ctx, &f.sshOptions, &f.fenceOptions))
	removal.Risks = f.risks

	if t.file != nil {
		removal.Topology, removal.Editor = t.file.Path, &topologyEditor{t.file, env.Now}
	}

	for i := range nodes {
		if nodes[i].Instance != nil {
			removal.InTopology = append(removal.InTopology, nodes[i].Instance.ID)
		}
	}

	plan, err := decommission.PlanForceRemove(ctx, l.snap, removal)
	if err != nil {
		return nil, err
	}

	f.plan = plan
	now, _ := plan.Parts()
	ask := func(ctx context.Context) (bool, error) { return typeAddresses(ctx, env, plan) }

	return &step{
		question: &question{plan: plan.Plan, document: plan, ask: ask},
		plan:     now,
		report:   env.noteAccepted(l.report),
		done:     func(ctx context.Context) error { return f.writtenOff(ctx, l) },
	}, nil
}

// writtenOff notes that PD replaces the peers of the stores, and that their hosts are not clean.
func (f *forceRemoval) writtenOff(ctx context.Context, l *loop) error {
	ctx, end := lastly(ctx)
	defer end()

	l.advance(l.stores, offline)

	for _, address := range f.plan.Awaited() {
		l.report.line("%s is free: the new TiKV there joins at its next start, within 15 s", address)
	}

	return l.env.noteUnclean(ctx, l.target, l.snap, nodesOf(l.stores), f.plan.Awaited())
}

// planForgetting returns the step that takes the nodes out of the topology.
func (f *forceRemoval) planForgetting(_ context.Context, l *loop) (*step, error) {
	_, then := f.plan.Parts()
	s := &step{plan: then, done: l.advancing(l.at(tombstone), removed)}

	switch {
	case l.halted != nil: // the topology says where the data is that Regions still need
		return nil, l.halted
	case then.Changes() == 0:
		return s, nil
	}

	return s, l.target.file.Reload() // on a small cluster, PD has waited for a new node
}

// noteUnclean records where the data of removed stores is, so that prune finds it when the hosts
// are back. At the awaited addresses there are new stores.
func (e *Env) noteUnclean(
	ctx context.Context, t *target, snap *cluster.Snapshot, nodes []topology.Node, awaited []string,
) error {
	note := e.noteHost(e.record(t, clusterIDOf(snap)))
	for i := range nodes {
		n := &nodes[i]
		if n.Instance == nil || slices.Contains(awaited, n.Store.Address) {
			continue
		}

		if err := note(ctx,
			&decommission.PruneTarget{
				Place: decommission.Place{StoreID: n.Store.ID, Address: n.Store.Address}, Instance: n.Instance,
			},
			false); err != nil {
			return err
		}
	}

	return nil
}

// noteAccepted reports steps, and keeps in the record of this command which stores were removed
// although they were not fenced.
func (e *Env) noteAccepted(r *reporter) func(change.Outcome) {
	var accepted []cluster.StoreID
	return func(o change.Outcome) {
		if o.Step.Kind == decommission.StepFence && o.Result == change.Skipped {
			accepted = append(accepted, o.Step.StoreID)
			e.running.Note = "accepted that store " + cluster.IDList(accepted) + " can still run"
		}

		r.step(o)
	}
}

// typeAddresses asks for the address of every store, one after the other.
func typeAddresses(ctx context.Context, env *Env, plan *decommission.ForceRemovePlan) (bool, error) {
	for i := range plan.Targets {
		t := &plan.Targets[i]
		name := cmp.Or(t.Address, t.StoreID.String()) // a store that is destroyed already may have no valid address
		ok, err := env.Prompter.TypedConfirm(ctx, fmt.Sprintf("remove store %d for good", t.StoreID), name)
		if err != nil || !ok {
			return false, err
		}
	}

	return true, nil
}

// fence shows how the fencing of a store ended.
func (r *reporter) fence(report *decommission.FenceReport) {
	r.show(render.Event{Type: "fence", Fence: report}, func(o *ui.Output) error { return render.Fence(o, report) })
}
