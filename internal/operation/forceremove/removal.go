package forceremove

import (
	"context"
	"errors"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/host"
	"ebb/internal/observe/probe"
	"ebb/internal/operation/fence"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// A removal is a run of force-remove without --rebuild.
type removal struct {
	command
	// leaving and targets are the nodes and the Prometheus targets that the plan has shown.
	leaving []topology.Node
	targets scrapeTargets
	// note sets the note in the audit log.
	note func(string)
}

func (o *removal) run(ctx context.Context, r *reconcile.Reconciler) error {
	monitor, waitTasks := o.newMonitor(r)
	monitor.WithoutEbb = append(monitor.WithoutEbb, "no node leaves the topology")
	removeNodes := reconcile.Task{Name: "remove-from-topology", Due: reconcile.InPhase(job.Tombstone), Run: o.removeFromTopology}

	err := r.Run(ctx, reconcile.Operation{
		Name:    change.OpForceRemove,
		Target:  job.Removed,
		Job:     o.request,
		Propose: o.propose,
		Tasks:   append(waitTasks, removeNodes),
		Timeout: o.Timeout,
		Resume:  advice.New("to resume: %v", o.repeatCommand(r)),
	}, o.request.Nodes)

	o.showAlternatives(r)

	if failure.KindOf(err) == failure.InProgress {
		r.Env().Remarkf("without ebb, %s", humanize.JoinAnd(monitor.WithoutEbb))
	}

	if err == nil {
		reportRemoval(ctx, r)
	}

	return err
}

// reportRemoval reports the removed stores, and what remains on their hosts.
func reportRemoval(ctx context.Context, r *reconcile.Reconciler) {
	removed := r.Stores().In(job.Removed)
	if len(removed) == 0 {
		return
	}

	if !r.HasChanged() {
		r.Env().Resultf("%s already removed", removed.WithVerb())
		return
	}

	r.ReportRemoved(removed)
	r.Env().Remarkf("no files were deleted")

	if prune := r.PruneCommand().WithStores(removed.IDs()...); prune.IsAvailable() {
		r.Env().NextStepf("to delete the files later: %v", prune)
	}

	probe.ReportRemainingNodes(ctx, r)
}

// propose checks all Regions and the hosts, and returns the plan of the removal. It edits the topology last, so that an
// interrupted run still finds the nodes.
func (o *removal) propose(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
	sess := p.Session

	if err := p.CheckEditable(p.Stores, true); err != nil {
		return nil, err
	}

	fencer, err := o.newFencer(ctx, p)
	if err != nil {
		return nil, err
	}

	fencer.Cluster.Request.Risks = o.request.Command.Risks

	remaining := p.Stores.Except(reconcile.Store.HasLeft).IDs()
	placementProblems, report := checkPlacement(ctx, sess, sess.Snap, remaining)

	planner := startPlan(ctx, fencer)
	planner.planRemoval(ctx, placementProblems, pdctlCommand(sess), o.request.Command.Intent)

	if err := ctx.Err(); err != nil {
		return nil, err
	}

	if replaced := lists.Where(planner.all, (*fence.Store).IsReplaced); len(replaced) > 0 {
		report = diagnoseWithNewStores(ctx, sess, remaining, replaced)
	}

	o.noteUnfenced(planner.plan.Steps)

	c := o.newConfirmation(ctx, p, planner, report, "permanently remove store %d")
	c.Change.Verify = func(ctx context.Context) error {
		planner.advance(p)
		return planner.saveHostRecords(ctx)
	}

	o.leaving = planner.listLeavingNodes()
	o.targets = listTargets(fencer.Cluster, sess.Topology, o.selectMonitored(sess.Topology))
	o.targets.approve(&c.Spec)

	later := planNodeRemoval(fencer.Cluster, newTargetEditor(p, fencer.Cluster), o.leaving, o.targets)
	c.Plan.Steps = slices.Concat(c.Plan.Steps, later.Steps)

	return c, nil
}

// planRemoval adds the checks of a removal, and the steps that mark the stores as destroyed. placementProblems are the
// reasons for which a scale-in would find no target stores. Recommended commands use pdctl and the intent.
func (p *planner) planRemoval(ctx context.Context, placementProblems []finding.Finding, pdctl string, intent job.Intent) {
	p.checkLosses(p.offerRecovery(pdctl), p.pending != nil)
	p.addFindings(p.fencer.CheckBystanders(ctx)...)

	p.plan.Unfenced = p.fencer.AcceptUnfenced()
	p.addFindings(p.listFenceFindings()...)
	p.addFindings(preflight.AcceptRisks(p.plan.Findings, p.cluster.Request.Risks)...)

	p.checkScheduling()
	p.checkReplacement(placementProblems)
	p.checkUnsafeRecovery()
	p.offerScaleIn(intent)

	p.addForceDeletes(p.cluster.Request.PD.ForceDeleteStore)
}

// checkReplacement warns if PD has no place for the lost peers.
func (p *planner) checkReplacement(placementProblems []finding.Finding) {
	if slices.ContainsFunc(p.all, (*fence.Store).IsReplaced) { // the placement check does not know the new store
		return
	}

	for _, found := range placementProblems {
		if found.Result == finding.Inconclusive {
			p.addFindings(found)
			continue
		}

		warning := warnOfNoReplacement(found.Name, found.Summary, advice.OneOf(p.offerRebuild(), found.Remediation))
		warning.Danger = found.Danger
		p.addFindings(warning)
	}
}

// offerRebuild returns the advice to rebuild the store, or the zero value if that is not possible.
func (p *planner) offerRebuild() advice.Advice {
	one := p.all[0]
	if len(p.all) > 1 || one.Node == "" || one.Unreachable || one.Record.Engine() != cluster.TiKV {
		return advice.Advice{}
	}

	return advice.New("rebuild the store on its host: %v", advice.CheckFirst(one.Command(advice.ForceRemove).With(advice.Rebuild)))
}

// offerScaleIn puts a scale-in first in the advice for each host that cannot be fenced. A scale-in needs nothing from
// the host, and can be cancelled. It is offered only if the other checks show that PD can replace the peers.
func (p *planner) offerScaleIn(intent job.Intent) {
	findings := p.plan.Findings
	others := lists.Without(findings, func(found finding.Finding) bool { return found.Name == "fencing" })
	isStuck := slices.ContainsFunc(others, func(found finding.Finding) bool { return found.Name == "replacement" || found.Accepted })

	if isStuck || finding.Verdict(others) != finding.OK {
		return
	}

	command := intent.FinishWith(change.OpScaleIn, job.CleanupNever).Command(p.cluster.Request.ClusterArgs)

	for _, one := range p.pending {
		if one.Node == "" || one.IsReplaced() { // there is no node to remove
			return
		}

		command = command.WithStores(one.StoreID)
	}

	p.fencer.Fallback = advice.New("scale in without deleting files, which needs no fence and can be cancelled: %v", command)

	for i, found := range findings {
		if found.Result == finding.Problem && !found.Accepted {
			findings[i].Remediation = advice.OneOf(p.fencer.Fallback, found.Remediation)
		}
	}
}

// leavesTopology reports whether a removal deletes the node of a store. The node stays if a new TiKV has its address.
func leavesTopology(one *fence.Store) bool { return one.Node != "" && !one.IsReplaced() }

func (p *planner) listLeavingNodes() (nodes []topology.Node) {
	for i, one := range p.all {
		if leavesTopology(one) {
			nodes = append(nodes, p.fencer.Nodes[i])
		}
	}

	return nodes
}

// saveHostRecords records the location of the stores' data, so that prune can find it when the hosts
// return.
func (p *planner) saveHostRecords(ctx context.Context) error {
	for _, one := range lists.Where(p.all, leavesTopology) {
		if err := one.SaveHostRecord(ctx, state.RemovedHost{}); err != nil {
			return err
		}
	}

	return nil
}

// noteUnfenced makes the steps record in the audit log which stores are removed without a fence.
func (o *removal) noteUnfenced(steps []change.Step) {
	var unfenced []cluster.StoreID

	for i, step := range steps {
		steps[i].Do = func(ctx context.Context) (string, error) {
			note, err := step.Do(ctx)
			if _, isSkipped := errors.AsType[*change.SkipError](err); isSkipped {
				unfenced = append(unfenced, step.StoreID)
				o.note("accepted the risk that store " + cluster.IDList(unfenced) + " may still be running")
			}

			return note, err
		}
	}
}

// removeFromTopology removes the nodes once PD has replaced all peers.
func (o *removal) removeFromTopology(ctx context.Context, p *reconcile.Pass) reconcile.Result {
	if err := p.Halted(); err != nil { // keep the nodes: Regions still need their data
		return reconcile.Fail(err)
	}

	if len(o.leaving) > 0 {
		if err := o.removeNodes(ctx, p); err != nil {
			return reconcile.Retry(err)
		}
	}

	p.Advance(job.Removed, p.Stores)

	return reconcile.Done()
}

// removeNodes plans the steps that follow the wait for PD, and applies them.
func (o *removal) removeNodes(ctx context.Context, p *reconcile.Pass) error {
	if err := p.AwaitTiup(ctx); err != nil {
		return err
	}

	file := p.Session.File
	if err := file.Reload(); err != nil { // a node may have been added to the file during the wait
		return err
	}

	hostCluster, _ := p.HostCluster(ctx) // the nodes are in the topology, so they need no stored hosts

	// The job can have been narrowed, and a new node can need the exporters of a host.
	targets := o.targets.narrow(new(p.Spec()), listTargets(hostCluster, file.Topology, o.selectMonitored(hostCluster.Topology)))
	plan := planNodeRemoval(hostCluster, newTargetEditor(p, hostCluster), o.leaving, targets)

	if err := p.Apply(ctx, &reconcile.Change{Plan: plan}); err != nil {
		return err
	}

	o.remindOfMonitoring(p.Session, targets)

	return nil
}

// planNodeRemoval returns the plan that removes nodes from Prometheus, as far as they have targets, and from the topology.
func planNodeRemoval(hostCluster *host.Cluster, editor targetEditor, nodes []topology.Node, targets scrapeTargets) *change.Plan {
	plan := change.NewPlan(change.OpForceRemove, hostCluster.Snap)
	plan.Topology = hostCluster.Request.Topology

	var deployments []*host.Deployment

	for _, n := range nodes {
		d := hostCluster.DeploymentOf(&n)
		d.Finished = true
		deployments = append(deployments, &d)
		targets.addStep(plan, editor, &d)
	}

	hostCluster.AddTopologyRemoval(plan, "when PD has replaced all peers: ", deployments)

	return plan
}
