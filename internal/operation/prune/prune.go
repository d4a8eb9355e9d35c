// Package prune removes Tombstone stores: it tears down their services and data on the hosts, and removes
// them from the topology and from PD.
//
// [Pruner.Propose] has the order of a prune, and hands the last two stages to the reconciler:
//
//  1. Select: selectTeardowns chooses the paths and units of each store, within its scope (scope.go, teardown.go).
//  2. Inspect: planChange reads PD and the hosts, and runs the checks (inspect.go, drained.go, checks.go,
//     ownership.go).
//  3. Decide: a pure function turns the results for each host into a hostPlan (decide.go), from which the steps
//     follow (planner.go, steps.go, tombstones.go).
//  4. Print: the reconciler shows the plan, and asks for the phrase (confirmation.go).
//  5. Run: the reconciler runs the steps. They repeat the checks, because hours can have passed (run.go,
//     removal.go).
//
// A scale-in gets the approval before the migration, with [Pruner.Preview]. [Pruner.Task] later runs the same stages
// without the fourth.
//
// There is one [Pruner] for a command, one planner for each of its plans, and one teardown for each store of a plan.
package prune

import (
	"context"
	"slices"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/observe/probe"
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
)

// Options configure [Run]. They are not stored in a job.
type Options struct {
	// Names are the names that selected the stores; nil for all Tombstone stores.
	Names []string
	// Confirmed are the directories to remove although there is no proof.
	Confirmed []HostDir
}

// Run prunes the named stores, or all [Candidates].
func Run(ctx context.Context, r *reconcile.Reconciler, intent job.Intent, opts Options) error {
	if err := r.AwaitTiup(ctx); err != nil {
		return err
	}

	jobs, err := r.LoadJobs(ctx)
	if err != nil {
		return err
	}

	nodes, err := find(ctx, r, jobs, opts.Names)
	if err != nil {
		return err
	}

	request, err := r.NewJobRequest(ctx, jobs, reconcile.Selection{Intent: intent, Names: opts.Names, Nodes: nodes})
	if err != nil {
		return err
	}

	hasLeftOutAll := len(request.Nodes) == 0 && len(nodes) > 0
	if hasLeftOutAll && len(opts.Names) > 0 {
		return nil // Reconciler.Execute reports the refusals
	}

	pr := &Pruner{Options: opts, Request: request, hasLeftOutAll: hasLeftOutAll}

	explainUnjoinedNodes(ctx, r, request.Nodes)

	err = pr.run(ctx, r)
	if err == nil && len(opts.Names) == 0 {
		reportLeavingNodes(r)
		reportUnknownNodes(ctx, r, nodes)
	}

	return err
}

// Resume continues a job of prune.
func Resume(ctx context.Context, r *reconcile.Reconciler, request *reconcile.JobRequest) error {
	return (&Pruner{Request: request}).run(ctx, r)
}

func (pr *Pruner) run(ctx context.Context, r *reconcile.Reconciler) error {
	err := r.Run(ctx, reconcile.Operation{
		Name:    change.OpPrune,
		Target:  job.Removed,
		Job:     pr.Request,
		Propose: pr.Propose,
	}, pr.Request.Nodes)

	pr.Conclude(ctx, r, err)

	if err == nil && r.HasChanged() && len(r.Stores()) == 0 {
		r.Env().Resultf("finished the cleanup after earlier removals")
	}

	return err
}

// Conclude reports the stores that an operation has removed, and what remains on their machines. err is the
// error of the operation.
func (pr *Pruner) Conclude(ctx context.Context, r *reconcile.Reconciler, err error) {
	removed := r.Stores().In(job.Removed)
	if !r.IsApproved() || !r.HasChanged() || len(removed) == 0 {
		return
	}

	if err == nil { // an error has a line for each store
		r.ReportRemoved(removed)
	}

	pr.remindOfMonitoring(r)

	if ctx.Err() == nil { // the probes take time
		probe.ReportRemainingNodes(ctx, r)
	}
}

// Propose inspects and plans, and returns nil if there is nothing to do. The reconciler shows the plan, and
// executes it after the approval.
func (pr *Pruner) Propose(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
	if err := p.CheckEditable(p.Stores, true); err != nil {
		return nil, err
	}

	planner, err := pr.selectTeardowns(ctx, p, pr.proposedScope)
	if err != nil {
		return nil, err
	}

	stores := p.Stores // planChange removes the postponed stores from p.Stores

	planned, err := pr.planChange(ctx, p, planner)
	if err != nil {
		return nil, err
	}

	if planned == nil {
		return pr.proposeRetries(ctx, p, planner), nil
	}

	planned.Plan.Steps = append(planned.Plan.Steps, pr.retrySteps(ctx, planner)...)

	if !slices.ContainsFunc(planner.Teardowns, (*teardown).isDestroyed) {
		planned.Plan.Findings = append(planned.Plan.Findings, probe.NoteMachineNeeds(ctx, p.Session, stores.Nodes())...)
	}

	if !pr.Unattended { // nothing is approved for the stores that are left out
		stores = p.Stores
	}

	if p.IsDryRun() {
		markUnlisted(p, planner)
	}

	confirmation := pr.confirmation(stores, planner, planned.Plan)
	confirmation.Change = planned

	return confirmation, nil
}

// planChange inspects PD and the hosts, and returns the change that runs the teardowns and records the phase that each
// store has reached. If nothing is left to do, it advances the stores instead, and returns nil.
func (pr *Pruner) planChange(ctx context.Context, p *reconcile.Pass, planner *planner) (*reconcile.Change, error) {
	if !pr.hasWork(p, planner) {
		pr.finish(p, planner)
		return nil, nil
	}

	if hosts, _ := locations(planner.Teardowns); hosts != nil { // the inspection can be slow
		p.Session.Env.Notifier.Activity("inspecting " + humanize.AbbreviateList(hosts))
	}

	if err := planner.Inspect(ctx); err != nil {
		return nil, err
	}

	planner.Decide()
	planner.Monitoring = newTargetEditor(p, planner) // the decisions have shown which machines are abandoned and unreachable
	plan := planner.Plan()

	pr.requeuePostponed(p, planner)

	if ready := lists.Where(planner.Teardowns, isReady); len(ready) > 0 {
		plan.View.Activity = "cleaning up " + humanize.Plural(len(ready), "node")
	}

	return &reconcile.Change{Plan: plan, Verify: func(context.Context) error {
		pr.finish(p, planner)
		return nil
	}}, nil
}
