package forceremove

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/host"
	"ebb/internal/observe/probe"
	"ebb/internal/operation/fence"
	"ebb/internal/operation/prune"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// The wait for the new store. systemd restarts a TiKV that PD has rejected after 15 seconds.
const (
	registrationTimeout  = 5 * time.Minute
	registrationInterval = 2 * time.Second
	// inspectionInterval is the time between two inspections of its process. It is less than the time between two starts.
	inspectionInterval = 3 * registrationInterval
	// silentFailureTimeout is how long ebb waits for the error of a process that fails, which can lose its last words.
	silentFailureTimeout = 45 * time.Second
)

// A rebuild is a run of force-remove --rebuild. It records no progress: PD and the host show what is left to do.
//
// PD marks a store as destroyed however few stores remain, and then lets a new store register at its address (8.5,
// cluster.go, RemoveStore and putStoreImpl). The old store stays Offline until its peers are replaced.
type rebuild struct {
	command
	resume advice.Advice
	// successor is nil until the new store has registered.
	successor *cluster.Store
	// result is nil until the unit of the new store has started.
	result *reconcile.Rebuild
	// deletable are the directories of the old copy that the host still had when the rebuild finished.
	deletable []string
}

// selectRebuiltStores makes an address mean the old store again after the new one has registered, so that the same
// command can be repeated. If the new store has failed after the rebuild, the address means that store.
func selectRebuiltStores(snap *cluster.Snapshot, jobs *reconcile.Jobs, names []string, nodes []topology.Node) []topology.Node {
	return lists.Map(nodes, func(n topology.Node) topology.Node {
		if len(n.Former) == 0 || slices.Contains(names, n.Store.ID.String()) {
			return n
		}

		old := &n.Former[len(n.Former)-1]
		wasRebuilt := jobs.Protections.Of(&job.StoreSpec{ID: old.ID}).Find(job.Protection.IsRebuild) != nil
		hasFailedAgain := old.Gone() && n.Store.Silent(snap.ReadAt)

		if !wasRebuilt || hasFailedAgain || n.Store.State != cluster.Up {
			return n
		}

		return topology.Node{Store: old}
	})
}

func (b *rebuild) run(ctx context.Context, r *reconcile.Reconciler) error {
	if err := checkRebuildable(r.Session(), b.request.Nodes); err != nil {
		return err
	}

	// No flag replaces the fence on the host, or the majority.
	risks := lists.Where(b.request.Command.Risks, func(risk string) bool {
		return risk == finding.RiskLowSpace || risk == prune.RiskUnverifiedStart
	})
	b.request.Command.Risks, b.Fence.Hook = risks, fence.Hook{}

	old := b.request.Nodes[0].Store

	repeat := b.repeatCommand(r)
	if len(risks) > 0 {
		repeat = repeat.With(advice.AcceptRisk(risks...))
	}

	b.resume = advice.New("to resume: %v", repeat)
	_, waitTasks := b.newMonitor(r)
	start := reconcile.Task{Name: "start-new-store", Due: b.dueForStart, Run: reconcile.Retrying(b.startNewStore), Refresh: true}
	finish := reconcile.Task{Name: "finish-rebuild", Due: b.dueForFinish, Run: b.finish}

	err := r.Run(ctx, reconcile.Operation{
		Name:    change.OpForceRemove,
		Target:  job.Removed,
		Job:     b.request,
		Propose: b.propose,
		Tasks:   slices.Concat([]reconcile.Task{start}, waitTasks, []reconcile.Task{finish}),
		Timeout: b.Timeout,
		Resume:  b.resume,
	}, b.request.Nodes)
	r.NoteRebuild(old.ID, b.result)
	b.showAlternatives(r)

	if err != nil || len(r.Stores().In(job.Removed)) == 0 {
		return err
	}

	r.Env().Resultf("rebuilt %s as store %d; PD has replaced all of its peers", old, b.successor.ID)

	if dirs := b.deletable; len(dirs) > 0 {
		b.result.DeleteCommand = advice.DeleteCommand(dirs)
		r.Env().NextStepf("%s", advice.DeleteOldCopy(old.ID, b.result.Host, dirs))
	}

	return nil
}

// checkRebuildable returns an error unless nodes is one TiKV store of the topology, or one that a new store has replaced.
func checkRebuildable(sess *session.Session, nodes []topology.Node) error {
	switch n := nodes[0]; {
	case len(nodes) > 1:
		return failure.InvalidInput.New("--rebuild takes one store", "rebuild the stores one after the other")

	case n.Store.Engine() != cluster.TiKV:
		return failure.Refused.New(fmt.Sprintf("rebuild %s: it is not a TiKV store", n.Store), "%v", advice.ReplaceTiFlash(sess.ClusterArgs, n.Store.ID))

	case sess.Topology == nil:
		return failure.InvalidInput.New("--rebuild needs the topology", "specify the name of the cluster, or -t FILE")

	case n.Instance == nil && topology.Successor(sess.Snap.Stores, n.Store) == nil:
		return failure.Refused.New(fmt.Sprintf("rebuild %s: its node is not in the topology", n.Store),
			"remove the store without --rebuild, prune it, and add the node with tiup cluster scale-out")
	}

	return nil
}

// propose checks all Regions and the host, and returns the plan of the rebuild.
func (b *rebuild) propose(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
	if err := p.CheckEditable(p.Stores.Where(isMarkedOffline), false); err != nil {
		return nil, err
	}

	fencer, err := b.newFencer(ctx, p)
	if err != nil {
		return nil, err
	}

	planner := startPlan(ctx, fencer)
	report := diagnoseWithNewStores(ctx, p.Session, p.Stores.Except(reconcile.Store.HasLeft).IDs(), planner.all)
	isMarked := planner.pending == nil

	next := planner.offerRecovery(pdctlCommand(p.Session))
	b.alternatives = planner.plan.Alternatives // they help even if the host cannot be inspected

	onHost, inspected, err := b.planOnHost(ctx, p, !isMarked && !planner.all[0].IsReplaced())
	if err := cmp.Or(ctx.Err(), err); err != nil {
		return nil, err
	}

	onHost.Findings = append(onHost.Findings, b.checkStart(ctx, inspected, isMarked)...)

	// The protection is stored immediately before the store is marked as destroyed. Until then the store can still
	// return, and a rebuild that ends earlier must not restrict its later removal.
	protect := func(ctx context.Context) error { return p.ProtectRebuild(ctx, b.request.Entries(p.Stores)[0]) }

	planner.planRebuild(onHost, protect, next)

	mark := &planner.plan.Steps[len(planner.plan.Steps)-1]
	mark.Recheck = func(ctx context.Context) error { // the confirmation and the fence take time
		if err := b.checkFindings(b.checkStart(ctx, inspected, false)); err != nil {
			return err
		}

		return planner.recheckBeforeDelete(ctx)
	}

	c := b.newConfirmation(ctx, p, planner, report, "replace store %d with an empty store")
	c.Plan.Steps = slices.Concat(c.Plan.Steps, onHost.Steps)
	c.Change.Verify = func(context.Context) error {
		planner.advance(p)
		return nil
	}

	if isMarked {
		c.OnApproved = protect
	}

	for _, step := range onHost.Steps {
		if entry := &c.Spec.Stores[0]; step.Kind == change.StepMoveData {
			entry.Host, entry.Deletions = step.Host, append(entry.Deletions, step.Path)
		}
	}

	return c, nil
}

// checkStart checks that the new store can start, unless it is running already. Once the old store is marked as
// destroyed, a refusal would save nothing, so the checks only warn.
func (b *rebuild) checkStart(ctx context.Context, inspected prune.Rebuild, isMarked bool) []finding.Finding {
	if inspected.CheckStart == nil {
		return nil
	}

	findings := inspected.CheckStart(ctx)
	preflight.AcceptRisks(findings, b.request.Command.Risks)

	for i, f := range findings {
		if isMarked && f.Result != finding.OK {
			findings[i].Result, findings[i].Risk = finding.Warning, ""
		}
	}

	return findings
}

// planRebuild adds the checks of a rebuild, including those of onHost, and the step that calls protect and marks the
// store as destroyed. next is the advice for Regions without a majority.
func (p *planner) planRebuild(onHost *change.Plan, protect func(context.Context) error, next advice.Advice) {
	p.plan.View.IsRebuild = true

	if p.pending == nil { // the store cannot start again
		next = advice.Text("start the other dead stores, and keep the old data of this one")
	}

	mayMoveData := p.all[0].Node != "" // the node passes to the new store when that registers
	p.checkLosses(next, p.pending != nil || mayMoveData)

	isHostRefused := onHost.Err() != nil // its refusal has better advice than a fence hook
	p.addFindings(lists.Without(p.listFenceFindings(), func(f finding.Finding) bool { return isHostRefused && f.Risk == fence.RiskUnfenced })...)

	p.checkScheduling()
	p.checkUnsafeRecovery()
	p.plan.Findings = append(withoutRisks(p.plan.Findings), onHost.Findings...)

	p.addForceDeletes(func(ctx context.Context, id cluster.StoreID) error {
		if err := protect(ctx); err != nil {
			return err
		}

		return p.cluster.Request.PD.ForceDeleteStore(ctx, id)
	})
}

func isMarkedOffline(s reconcile.Store) bool {
	return s.Node.Instance != nil && s.Node.Instance.Offline
}

// withoutRisks returns the findings as refusals that --accept-risk cannot override.
func withoutRisks(findings []finding.Finding) []finding.Finding {
	return lists.Map(findings, func(f finding.Finding) finding.Finding {
		f.Risk = ""
		return f
	})
}

// planOnHost returns what remains to be done once the store is marked as destroyed, and what the host has contributed
// to it. It does not log in to the host if PD has a newer store there.
func (b *rebuild) planOnHost(ctx context.Context, p *reconcile.Pass, willFence bool) (*change.Plan, prune.Rebuild, error) {
	sess, old := p.Session, p.Stores[0].Node.Store
	if err := checkRebuildable(sess, p.Stores.Nodes()); err != nil {
		return nil, prune.Rebuild{}, err
	}

	plan := change.NewPlan(change.OpForceRemove, sess.Snap)
	plan.Steps = planUnmark(sess, old)

	if topology.Successor(sess.Snap.Stores, old) != nil {
		return plan, prune.Rebuild{}, nil
	}

	onHost, err := prune.PlanRebuild(ctx, p, b.request.Command.Overrides, willFence)
	if err != nil {
		return nil, prune.Rebuild{}, err
	}

	preflight.AcceptRisks(onHost.Findings, b.request.Command.Risks)

	plan.Findings, plan.Steps = onHost.Findings, append(plan.Steps, onHost.Steps...)
	plan.Recheck = func(ctx context.Context) (*change.Plan, error) { return nil, b.checkUnneeded(ctx, p) }

	return plan, onHost, nil
}

// planUnmark returns the step that removes the offline mark of an earlier scale-in. With the mark, tiup cluster prune
// could destroy the node. The mark stays if the new store is leaving, too.
func planUnmark(sess *session.Session, old *cluster.Store) (steps []change.Step) {
	for _, n := range sess.Match(sess.Snap).Nodes {
		if !n.Instance.Offline || n.Store == nil || !topology.SameAddress(n.Store.Address, old.Address) {
			continue
		}

		if n.Store.ID == old.ID || n.Store.State == cluster.Up {
			steps = append(steps, change.Step{
				Kind:    change.StepKeepNode,
				StoreID: old.ID,
				Text:    "remove the offline mark of " + n.Instance.ID + " from the topology",
				Do: func(context.Context) (string, error) {
					return sess.BaseRequest().Editor.MarkOffline([]string{n.Instance.ID}, false)
				},
			})
		}
	}

	return steps
}

// checkUnneeded returns an error unless PD has given up the store, and every Region has a majority without it.
func (b *rebuild) checkUnneeded(ctx context.Context, p *reconcile.Pass) error {
	snap, err := p.Session.PD.Snapshot(ctx)
	if err != nil {
		return err
	}

	if old := snap.Store(p.Stores[0].ID); !old.Gone() && !old.PhysicallyDestroyed {
		return &change.ClusterChangedError{Command: change.OpForceRemove, Changes: []string{old.String() + " is not marked as destroyed"}}
	}

	fencer := b.Fence.NewFencer(ctx, p, change.OpForceRemove)
	if snap, err = fencer.ProbeWrites(ctx, snap); err != nil {
		return err
	}

	losses := fencer.Losses(ctx, snap, p.Stores.IDs(), cluster.EvaluateLoss)

	return b.checkFindings(losses.Findings(advice.Text("start the other dead stores")))
}

// checkFindings returns an error with the reason and the remediation of the findings, which no plan has shown.
func (b *rebuild) checkFindings(findings []finding.Finding) error {
	i := slices.IndexFunc(findings, func(f finding.Finding) bool { return f.Blocks() || f.Risk != "" && !f.Accepted })
	if i < 0 {
		return nil
	}

	return failure.AddHint(failure.Refused.New("the rebuild has stopped: "+findings[i].Summary, "%v", findings[i].Remediation), "%v", b.resume)
}

func (b *rebuild) dueForStart(stores reconcile.Stores) reconcile.Stores {
	return stores.Where(func(s reconcile.Store) bool { return b.successor == nil && s.Phase.HasReached(job.Offline) })
}

// startNewStore inspects the fenced host again, applies the steps, and waits until PD has the new store.
func (b *rebuild) startNewStore(ctx context.Context, p *reconcile.Pass) error {
	plan, _, err := b.planOnHost(ctx, p, false)
	if err != nil {
		return err
	}

	if err := b.checkFindings(plan.Findings); err != nil {
		return err
	}

	if err := p.Apply(ctx, &reconcile.Change{Plan: plan}); err != nil {
		return err
	}

	old := p.Stores[0].Node.Store

	if b.result, err = reportOldCopy(ctx, p.Session, old); err != nil {
		return err
	}

	if b.successor, err = b.awaitSuccessor(ctx, p.Session, old); err != nil {
		return err
	}

	b.result.NewStoreID = b.successor.ID
	p.Session.Env.Progressf("store %d has registered in place of store %d", b.successor.ID, old.ID)

	hostCluster, err := p.HostCluster(ctx)
	if err != nil || hostCluster.Removed.Of(p.Stores[0].ID).Abandoned {
		return err
	}

	// With this record, every job of the old store ends when it is Tombstone. The host is not clean, so PD keeps that state.
	deployment := hostCluster.DeploymentOf(&p.Stores[0].Node)

	return deployment.SaveHostRecord(ctx, state.RemovedHost{Abandoned: true})
}

// reportOldCopy prints and returns where the data of the old store is.
func reportOldCopy(ctx context.Context, sess *session.Session, old *cluster.Store) (*reconcile.Rebuild, error) {
	disks, err := state.ReadDisks(ctx, sess.State)
	if err != nil {
		return nil, err
	}

	dirs := disks.OldCopyOf(sess.Snap.ClusterID(), old.ID)
	result := &reconcile.Rebuild{Host: cluster.HostOf(old.Address), OldCopy: dirs}

	for _, in := range sess.Topology.Instances {
		if topology.SameAddress(in.StoreAddress, old.Address) {
			result.Host = in.ManageHost
		}
	}

	if len(dirs) > 0 {
		sess.Env.Remarkf("the old data of store %d was moved to %s", old.ID, strings.Join(dirs, ", "))
	}

	return result, nil
}

// awaitSuccessor waits for the first heartbeat of the new store. It returns the error of the store's process if that fails.
func (b *rebuild) awaitSuccessor(ctx context.Context, sess *session.Session, old *cluster.Store) (*cluster.Store, error) {
	started := sess.Env.Now()

	for waited := time.Duration(0); waited < registrationTimeout; waited += registrationInterval {
		stores, _, err := sess.PD.Stores(ctx)
		if err != nil {
			return nil, err
		}

		// Before its first heartbeat, the new store would be reported as the reason why no Region migrates.
		if successor := topology.Successor(stores, old); successor != nil && !successor.Unheard() {
			return successor, nil
		}

		if waited > 0 && waited%inspectionInterval == 0 {
			if err := b.checkNewProcess(ctx, sess, old, started); err != nil {
				return nil, err
			}
		}

		sess.Env.Notifier.Activity("waiting for the new store at " + old.Address + " to register with PD")

		if err := sess.Env.Sleep(ctx, registrationInterval); err != nil {
			return nil, err
		}
	}

	err := failure.Partial.New(fmt.Sprintf("no new store has registered at %s and sent a heartbeat within %v", old.Address, registrationTimeout),
		"to find the cause: %v", advice.Diagnose.On(sess.ClusterArgs))

	return nil, failure.AddHint(err, "%v", b.resume)
}

// checkNewProcess returns an error if the process of the new store has failed since the wait has started. An earlier
// failure does not count, because the operator may have fixed its cause.
func (b *rebuild) checkNewProcess(ctx context.Context, sess *session.Session, old *cluster.Store, started time.Time) error {
	process := probe.InspectAddress(ctx, sess, old.Address)
	if !process.IsFailing() || process.Running || process.IsReplaced(old.ID) {
		return nil
	}

	hasReason := process.LastError != "" && !process.IsErrorEarlier || process.Signal != 0
	if !(hasReason && process.Since.After(started)) && sess.Env.Now().Sub(started) < silentFailureTimeout {
		return nil
	}

	explained := process.Explain(fmt.Sprintf("the new store in place of store %d", old.ID), sess.ClusterArgs)
	for _, line := range explained.Evidence {
		sess.Env.Remarkf("%s", line)
	}

	return failure.AddHint(failure.Partial.New(explained.Summary, "%v", explained.Hint()), "after the fix, %v", b.resume)
}

func (b *rebuild) dueForFinish(stores reconcile.Stores) reconcile.Stores {
	return stores.Where(func(s reconcile.Store) bool { return b.successor != nil && s.Phase == job.Tombstone })
}

// finish counts the old store as removed: its node now belongs to the new one.
func (b *rebuild) finish(ctx context.Context, p *reconcile.Pass) reconcile.Result {
	b.deletable = b.findOldCopy(ctx, p)
	p.Advance(job.Removed, p.Stores)

	return reconcile.Done()
}

// findOldCopy returns the directories of the old copy that still exist, or nil if the host cannot be inspected.
func (b *rebuild) findOldCopy(ctx context.Context, p *reconcile.Pass) []string {
	nodes, err := p.Session.FindNodes([]string{b.successor.Address})
	if err != nil || nodes[0].Instance == nil {
		return nil
	}

	hostCluster, _ := p.HostCluster(ctx) // the node is in the topology, so it needs no stored hosts
	deployment := hostCluster.DeploymentOf(&nodes[0])

	runner, err := deployment.Connect(ctx)
	if err != nil {
		return nil
	}

	dirs := lists.Map(b.result.OldCopy, func(dir string) string { return "=" + dir })

	facts, err := deployment.Inspect(ctx, runner, host.InspectFiles, dirs...)
	if err != nil {
		return nil
	}

	return lists.Where(b.result.OldCopy, func(dir string) bool { return facts.Dirs[dir].Exists })
}
