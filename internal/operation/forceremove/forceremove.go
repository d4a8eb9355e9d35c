// Package forceremove removes dead stores without a migration. [Run] lists the order of work. Package fence proves
// that the stores cannot run, and package loss that every Region keeps its majority.
package forceremove

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/host"
	"ebb/internal/observe/evidence"
	"ebb/internal/observe/probe"
	"ebb/internal/operation/drain"
	"ebb/internal/operation/fence"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Options configure [Run].
type Options struct {
	Fence fence.Options
	// Reporter must be set.
	Reporter Reporter
	// Risks name the refusals to override.
	Risks []string
	// KeepMonitoring leaves the configuration of Prometheus unchanged.
	KeepMonitoring bool
	// Rebuild replaces the store with an empty one on the same host, instead of removing its node.
	Rebuild bool
	// Speed is how far to raise the store limits while PD replaces the peers.
	Speed job.Speed
	// Timeout limits the wait for PD; 0 means no limit. Interval is the polling interval.
	Timeout, Interval time.Duration
}

// Reporter shows the results that are not part of fencing.
type Reporter interface {
	// ShowAlternatives lists the recovery options after a removal that was not approved.
	ShowAlternatives([]Alternative)
}

// removal is one run of force-remove.
type removal struct {
	Options
	// planner and plan are nil before the stores were checked.
	planner *planner
	plan    *Plan
	request *reconcile.JobRequest
	// leaving and targets are the nodes and the Prometheus targets that the plan has shown.
	leaving []topology.Node
	targets scrapeTargets
	// note sets the note in the audit log.
	note func(string)
}

// Run fences the named stores, marks them as destroyed in PD, waits until PD has replaced their
// peers, and removes them from the topology.
func Run(ctx context.Context, r *reconcile.Reconciler, opts Options) error {
	jobs, err := r.LoadJobs(ctx)
	if err != nil {
		return err
	}

	nodes, err := r.FindUnremovedStores(ctx, jobs, opts.Fence.Names)
	if err != nil {
		return err
	}

	if opts.Rebuild {
		nodes = selectRebuiltStores(r.Session().Snap, jobs, opts.Fence.Names, nodes)
	}

	for _, n := range nodes {
		if r.Session().Snap.Store(n.Store.ID) == nil {
			return failure.Refused.Wrap(fmt.Errorf("force-remove %s: PD no longer has a record of it", n.Store),
				advice.New("to clean up: %v", advice.Prune.On(r.Session().ClusterArgs, n.Store.ID)).Line())
		}
	}

	request, err := r.NewJobRequest(ctx, jobs, reconcile.Selection{
		Operation: change.OpForceRemove, Target: job.Removed, Names: opts.Fence.Names, Nodes: nodes, Rebuild: opts.Rebuild,
	})
	if err != nil || len(request.Nodes) == 0 {
		return err
	}

	return (&removal{Options: opts, request: request}).run(ctx, r)
}

// Resume continues a job of force-remove. The risks are those of the job.
func Resume(ctx context.Context, r *reconcile.Reconciler, request *reconcile.JobRequest, opts Options) error {
	if _, err := r.Session().FindStores(session.NodeNames(request.Nodes)); err != nil {
		return err
	}

	opts.Risks = request.Resumed.Spec.AcceptedRisks
	opts.KeepMonitoring = !request.Resumed.Spec.RemovesTargets()
	opts.Rebuild = request.Resumed.Spec.HasRebuild()
	opts.Speed = request.Resumed.Spec.Speed

	return (&removal{Options: opts, request: request}).run(ctx, r)
}

func (o *removal) run(ctx context.Context, r *reconcile.Reconciler) error {
	if o.Rebuild {
		return (&rebuild{removal: o}).run(ctx, r)
	}

	nodes := o.request.Nodes
	resume := advice.New("to resume: %v", o.repeatCommand(r))
	monitor, waitTasks := o.newMonitor(r)
	monitor.WithoutEbb = append(monitor.WithoutEbb, "no node leaves the topology")
	removeNodes := reconcile.Task{Name: "remove-from-topology", Due: reconcile.InPhase(job.Tombstone), Run: o.removeFromTopology}

	o.note = r.Note

	err := r.Run(ctx, reconcile.Operation{
		Name:    change.OpForceRemove,
		Target:  job.Removed,
		Job:     o.request,
		Propose: o.propose,
		Tasks:   append(waitTasks, removeNodes),
		Timeout: o.Timeout,
		Resume:  resume,
	}, nodes)

	if o.plan != nil && !r.IsApproved() {
		o.Reporter.ShowAlternatives(o.plan.Alternatives)
	}

	if failure.KindOf(err) == failure.InProgress {
		r.Env().Remarkf("without ebb, %s", humanize.JoinAnd(monitor.WithoutEbb))
	}

	if err == nil {
		reportRemoval(ctx, r)
	}

	return err
}

// repeatCommand returns the command that continues the removal, without the flags that only a rebuild has.
func (o *removal) repeatCommand(r *reconcile.Reconciler) advice.Command {
	command := r.WithOwnFlags(advice.ForceRemove.On(r.Session().ClusterArgs, session.StoreIDs(o.request.Nodes)...))
	if o.Speed == job.DefaultSpeed {
		return command
	}

	return command.With(advice.Speed(string(o.Speed)))
}

// newMonitor returns the monitor of the stores, and the tasks that run while PD replaces their peers.
func (o *removal) newMonitor(r *reconcile.Reconciler) (*drain.Monitor, []reconcile.Task) {
	monitor := &drain.Monitor{Operation: change.OpForceRemove, Interval: o.Interval}
	if o.Speed != job.DefaultSpeed {
		monitor.WithoutEbb = []string{drain.WithoutTuner}
	}

	tuner := drain.NewTuner(&r.Session().Env, monitor, o.Speed)

	return monitor, []reconcile.Task{monitor.WaitForTombstone(job.Removed), monitor.Unblock(), tuner.Task(), tuner.RestoreTask()}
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

	if prune := advice.Prune.On(r.Session().ClusterArgs, removed.IDs()...); prune.IsAvailable() {
		r.Env().NextStepf("to delete the files later: %v", r.WithOwnFlags(prune))
	}

	probe.ReportRemainingNodes(ctx, r)
}

// propose checks all Regions and the hosts, and returns the plan that fences the stores and marks them as
// destroyed in PD.
func (o *removal) propose(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
	if err := p.CheckEditable(p.Stores, true); err != nil {
		return nil, err
	}

	c, err := o.proposeWriteOff(ctx, p)
	if err != nil {
		return nil, err
	}

	hostCluster := o.planner.cluster

	o.leaving = o.planner.listLeavingNodes()
	o.targets = listTargets(hostCluster, hostCluster.Topology, o.selectMonitored(hostCluster.Topology))
	o.targets.approve(&c.Spec)

	// The topology is edited last, so that an interrupted run still finds the nodes.
	later := planNodeRemoval(hostCluster, newTargetEditor(p, hostCluster), o.leaving, o.targets)
	c.Plan.Steps = slices.Concat(c.Plan.Steps, later.Steps)

	return c, nil
}

// proposeWriteOff returns the part of the plan that a removal and a rebuild share.
func (o *removal) proposeWriteOff(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
	sess := p.Session

	if err := checkVotersKnown(ctx, sess); err != nil {
		return nil, err
	}

	pdctl := "pd-ctl"
	if url := sess.Snap.LeaderURL(); url != "" {
		pdctl = sess.PDCtlCommand(url)
	}

	f := o.Fence.NewFencer(ctx, p, change.OpForceRemove)
	f.Cluster.Request.Risks = o.Risks
	f.Cluster.Request.Works = evidence.NewRequest(ctx, sess, f.Nodes).Works

	planner := newPlanner(f, o.KeepMonitoring)
	planner.isRebuild = o.Rebuild
	o.planner = planner

	var report *diagnose.Report

	leaving := p.Stores.Except(reconcile.Store.HasLeft).IDs()
	if !o.Rebuild {
		planner.placementProblems, report = checkPlacement(ctx, sess, sess.Snap, leaving)
	}

	plan, err := planner.buildPlan(ctx, pdctl)
	if err != nil {
		return nil, err
	}

	if replaced := planner.listReplaced(); len(replaced) > 0 {
		report = diagnoseWithNewStores(ctx, sess, leaving, replaced)
	}

	report = cmp.Or(report, new(diagnose.Report))
	plan.Replicas = report.Replicas
	drain.PlanSpeed(sess, plan.Plan, report.Forecast, o.Speed, true)

	o.plan = plan
	o.noteUnfenced(plan.Steps)

	c := o.confirmation(p.Stores)
	c.HasStarted = plan.PendingSteps() == 0

	c.Change = &reconcile.Change{Plan: new(*plan.Plan), Verify: func(ctx context.Context) error {
		p.Advance(job.Offline, p.Stores)
		return planner.saveHostRecords(ctx)
	}}

	return c, nil
}

// confirmation asks for the address of every store.
func (o *removal) confirmation(stores reconcile.Stores) *reconcile.Confirmation {
	c := &reconcile.Confirmation{
		Plan:     o.plan.Plan,
		Document: o.plan,
		Spec:     job.Spec{Stores: o.request.Entries(stores), AcceptedRisks: o.Risks, Speed: o.Speed},
	}

	for _, s := range stores {
		c.Phrases = append(c.Phrases, reconcile.Phrase{
			Action: fmt.Sprintf("permanently remove store %d", s.ID),
			Text:   cmp.Or(s.Node.Address(), s.ID.String()), // a destroyed store may have no valid address
		})
	}

	return c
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

// checkVotersKnown refuses while PD lacks a store that the topology has and Regions need, as after a
// restore from an old backup: its replicas look lost, and can be the newest ones.
func checkVotersKnown(ctx context.Context, sess *session.Session) error {
	unregistered := sess.UnregisteredNodes(sess.Snap)
	if len(unregistered) == 0 {
		return nil
	}

	node := &unregistered[0]
	unknown := "force-remove: PD has no record of " + node.Name()
	hint := sess.AdviseOnUnregistered(node)

	stats, err := sess.PD.RegionStats(ctx)
	if err != nil {
		return failure.Inconclusive.Wrap(
			fmt.Errorf("%s, and ebb could not count the peers of all Regions: %w; nothing was changed", unknown, err), hint)
	}

	for id, peers := range stats.PeerCount {
		if peers > 0 && sess.Snap.Store(id) == nil {
			return failure.Refused.New(unknown+", and Regions have peers on a store that is unknown to PD; nothing was changed", hint)
		}
	}

	return nil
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

	hostCluster, _ := p.HostCluster(ctx, o.Fence.SSH) // the nodes are in the topology, so they need no stored hosts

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
