// Package prune removes Tombstone stores: it tears down their services and data on the hosts, and removes
// them from the topology and from PD.
//
// A prune has three stages, which [Pruner] runs for the reconciler:
//
//  1. Inspect: [Planner.Inspect] reads PD and the hosts, and checks one [Teardown] for each store (inspect.go,
//     drained.go, checks.go, ownership.go, cleanup.go).
//  2. Plan: [Planner.Plan] turns the results into steps, within the approved [Scope] (steps.go, tombstones.go).
//  3. Execute: the reconciler runs the steps. They repeat the checks, because hours can have passed (removal.go).
package prune

import (
	"context"
	"errors"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/observe/probe"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/topology"
)

// Options configure [Run].
type Options struct {
	// Names are the names that selected the stores; nil for all Tombstone stores.
	Names []string
	// KeepData renames the directories instead of deleting them.
	KeepData bool
	// KeepMonitoring leaves the configuration of Prometheus unchanged.
	KeepMonitoring bool
	Cleanup        job.Cleanup
	// Confirmed are the directories to remove although there is no proof. They are never stored in a job.
	Confirmed []HostDir
	SSH       *session.SSHOptions
}

// Run prunes the named stores, or all [Candidates].
func Run(ctx context.Context, r *reconcile.Reconciler, opts Options) error {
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

	request, err := r.NewJobRequest(ctx, jobs, reconcile.Selection{
		Operation: change.OpPrune, Target: job.Removed, Deletes: opts.Cleanup != job.CleanupNever, Names: opts.Names, Nodes: nodes,
	})
	if err != nil || len(request.Nodes) == 0 && len(nodes) > 0 && len(opts.Names) > 0 {
		return err
	}

	pr := &Pruner{Options: opts, Request: request, hasLeftOutAll: len(request.Nodes) == 0 && len(nodes) > 0}

	explainUnjoinedNodes(ctx, r, request.Nodes, opts.SSH)

	err = pr.run(ctx, r)
	if err == nil && len(opts.Names) == 0 {
		reportLeavingNodes(r)
		reportUnknownNodes(ctx, r, nodes, opts.SSH)
	}

	return err
}

// Resume continues a job of prune.
func Resume(ctx context.Context, r *reconcile.Reconciler, request *reconcile.JobRequest, ssh *session.SSHOptions) error {
	spec := &request.Previous.Spec
	opts := Options{Cleanup: spec.Cleanup, SSH: ssh}
	opts.KeepMonitoring = !spec.RemovesTargets()
	pr := &Pruner{Options: opts, Request: request}

	return pr.run(ctx, r)
}

func (pr *Pruner) run(ctx context.Context, r *reconcile.Reconciler) error {
	err := r.Run(ctx, reconcile.Operation{
		Name:    change.OpPrune,
		Target:  job.Removed,
		Job:     pr.Request,
		Propose: pr.Propose,

		// The first plan leaves out the hosts that do not respond. They get a plan and a confirmation of
		// their own. That terminates, because a plan is refused if none of its hosts responds.
		Tasks: []reconcile.Task{reconcile.ProposeAgain("teardown")},
	}, pr.Request.Nodes)

	if r.IsApproved() && r.HasChanged() && (err == nil || len(r.Stores().In(job.Removed)) > 0) {
		pr.RemindOfMonitoring(r)
		probe.ReportRemainingNodes(ctx, r)
	}

	return err
}

// OfferRetained offers to delete the files that the last operation retained because they were not approved
// at its start. It does nothing unless the session is interactive.
func (pr *Pruner) OfferRetained(ctx context.Context, r *reconcile.Reconciler) error {
	retained := r.Stores().Where(func(s reconcile.Store) bool { return s.HasRetainedFiles })
	if len(retained) == 0 || !r.IsInteractive() {
		return nil
	}

	err := r.Reopen(ctx)
	if err == nil {
		err = Run(ctx, r, Options{Names: session.NodeNames(retained.Nodes()), KeepMonitoring: pr.Options.KeepMonitoring, SSH: pr.Options.SSH})
	}

	if err == nil || errors.Is(err, failure.ErrDeclined) {
		return nil
	}

	return failure.Partial.Wrap(err, "")
}

// reportNothingToPrune explains why PD still lists Tombstone stores, and what else a scale-in may have
// left.
func (pr *Pruner) reportNothingToPrune(p *reconcile.Pass, whyListed string) {
	if len(pr.Request.Names) > 0 {
		p.Session.Env.Progressf("nothing to prune for the named stores")
	} else {
		p.Session.Env.Progressf("nothing to prune: no node in the topology is Tombstone")
	}

	if whyListed != "" {
		p.Session.Env.Progressf("%s", whyListed)
	}
}

// reportLeavingNodes names the stores that a prune of all Tombstone stores has left out, because they are still Offline.
func reportLeavingNodes(r *reconcile.Reconciler) {
	sess := r.Session()

	for _, n := range sess.LeavingNodes() {
		sess.Env.Warnf("%s was not pruned: it is still Offline, with %s left", n.Store, humanize.Plural(n.Store.RegionCount, "Region"))
	}

	if len(sess.LeavingNodes()) > 0 {
		sess.Env.Hintf("to wait until the migration has ended: %v", advice.Watch.On(sess.ClusterArgs))
	}
}

// reportUnknownNodes names the nodes that a prune of all Tombstone stores has left out, because PD has no
// record of them.
func reportUnknownNodes(ctx context.Context, r *reconcile.Reconciler, pruned []topology.Node, ssh *session.SSHOptions) {
	sess := r.Session()

	var unmarked []topology.Node

	for _, n := range sess.Match(sess.Snap).Nodes {
		switch {
		case !n.Missing() || slices.ContainsFunc(pruned, func(p topology.Node) bool { return p.Name() == n.Name() }):
		case n.Instance.Offline:
			r.Env().Progressf("%s was scaled in, and PD no longer has a record of it; to prune it: %v",
				n.Instance.ID, advice.Prune.On(sess.ClusterArgs).WithNodes(n.Instance.ID))
		default:
			unmarked = append(unmarked, n)
		}
	}

	if len(unmarked) > 0 {
		r.Env().Progressf("skipped, in the topology but not in PD (to prune, specify with -N): %s",
			humanize.AbbreviateList(session.NodeNames(unmarked)))
		explainUnjoinedNodes(ctx, r, unmarked, ssh)
	}
}

// explainUnjoinedNodes reports the last fatal error of each node that has not joined the cluster. Pruning the node
// deletes its log.
func explainUnjoinedNodes(ctx context.Context, r *reconcile.Reconciler, nodes []topology.Node, ssh *session.SSHOptions) {
	for _, n := range probe.InspectUnjoinedNodes(ctx, r.Session(), nodes, *ssh) {
		if line := n.Process.FatalLine(); line != "" {
			r.Env().Progressf("%s has not joined the cluster; the last fatal line of its log: %s", n.Address, line)
		}
	}
}
