package prune

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/host/monitoring"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Pruner removes Tombstone stores from their hosts, the topology and PD.
type Pruner struct {
	Options Options
	// Request is the request of the running operation.
	Request *reconcile.JobRequest
	// Unattended postpones each store that cannot be torn down now, instead of refusing all. One
	// confirmation then covers all stores.
	Unattended bool

	// hasLeftOutAll is set if the command has selected stores, and may remove none of them.
	hasLeftOutAll bool
	// keptTargets is set once a node was removed without the approval to edit Prometheus.
	keptTargets atomic.Bool
	// staleWaits maps each [teardown.Key] to its *staleWait.
	staleWaits sync.Map
}

// Task returns the task that tears down Tombstone stores in the background, as far as the spec approves.
func (pr *Pruner) Task() reconcile.Task {
	return reconcile.Task{Name: "teardown", Mode: reconcile.Background, Due: dueForTeardown, Run: reconcile.Retrying(pr.tearDown)}
}

// tearDown inspects, plans and executes without a confirmation.
func (pr *Pruner) tearDown(ctx context.Context, p *reconcile.Pass) error {
	if err := p.Session.CheckEditable(p.Stores.Nodes(), true); err != nil {
		p.Fail(&change.PersistentError{Err: err, Remediation: advice.Join(failure.Hints(err), "; ")}, p.Stores)
		return nil
	}

	spec := p.Spec()

	planner, err := pr.selectTeardowns(ctx, p, func(s reconcile.Store) deletionScope { return approvedScope(&spec, s) })
	if err != nil {
		return err
	}

	planner.Approved = true

	planned, err := pr.planChange(ctx, p, planner)
	if err != nil || planned == nil {
		return err
	}

	err = p.Apply(ctx, planned)

	for _, td := range planner.Teardowns {
		if _, needsPerson := errors.AsType[*change.PersistentError](td.run.failure); needsPerson && td.cleanup() == job.CleanupNow {
			p.Fail(td.run.failure, storesOf(td, p.Stores))

			err = nil // the next pass plans again for the other stores
		}
	}

	return err
}

// dueForTeardown selects the Tombstone stores, except those whose host is busy: they can share directories.
func dueForTeardown(stores reconcile.Stores) reconcile.Stores {
	return stores.In(job.Tombstone).Except(func(s reconcile.Store) bool {
		return slices.ContainsFunc(stores, func(other reconcile.Store) bool {
			return other.Busy && cluster.HostOf(other.Node.Address()) == cluster.HostOf(s.Node.Address())
		})
	})
}

// keyOf returns the [teardown.Key] of a store.
func keyOf(s reconcile.Store) string { return session.NodeName(s.Node) }

// storesOf returns the stores that a teardown removes.
func storesOf(td *teardown, stores reconcile.Stores) reconcile.Stores {
	return stores.Where(func(s reconcile.Store) bool { return keyOf(s) == td.Key() })
}

// newPlanner returns a planner that has the state of the cluster, and no teardowns yet.
func newPlanner(ctx context.Context, p *reconcile.Pass) (*planner, error) {
	sess := p.Session
	if sess.Snap.Members == nil {
		return nil, fmt.Errorf("read the PD members: %w", sess.Snap.Unread[cluster.FieldMembers])
	}

	hostCluster, err := p.HostCluster(ctx)
	if err != nil {
		return nil, err
	}

	disks, err := state.ReadDisks(ctx, sess.State)
	if err != nil {
		return nil, err
	}

	return &planner{
		Cluster:      hostCluster,
		Scopes:       make(map[string]deletionScope),
		AwaitsResume: sess.IsAwaitingResume(ctx, sess.Snap),
		Concurrent:   p.AllStores().Where(func(s reconcile.Store) bool { return s.Busy }).IDs(),
		Now:          sess.Env.Now(),
		Disks:        disks,
		Status:       sess.Status.StoreStatusVia,
	}, nil
}

// selectTeardowns returns a planner with the paths and units to delete with each store of a pass.
func (pr *Pruner) selectTeardowns(ctx context.Context, p *reconcile.Pass, scopeOf func(reconcile.Store) deletionScope) (*planner, error) {
	planner, err := newPlanner(ctx, p)
	if err != nil {
		return nil, err
	}

	planner.Intent = pr.Request.Command.Intent
	planner.Intent.KeepMonitoring = planner.Intent.KeepMonitoring && monitoring.IsDeployed(p.Session.Topology)
	planner.IsSweep = len(pr.Options.Names) == 0 && !pr.Unattended
	planner.PostponeAll = pr.Unattended
	planner.Overrides = pr.Request.Command.Overrides
	planner.Confirmed = pr.Options.Confirmed

	for _, s := range p.Stores {
		scope := scopeOf(s)
		scope.RemoveTargets = scope.RemoveTargets && pr.mayRemoveTargets(p.Session.Topology)
		planner.Scopes[keyOf(s)] = scope
	}

	planner.Select(p.Stores.Nodes())
	planner.Monitoring = newTargetEditor(p, planner)

	for _, td := range planner.Teardowns {
		stored, _ := pr.staleWaits.LoadOrStore(td.Key(), td.staleWait)
		td.staleWait, _ = stored.(*staleWait)
	}

	return planner, nil
}

// hasWork reports whether there is a host to clean, or a Tombstone record to remove.
func (pr *Pruner) hasWork(p *reconcile.Pass, planner *planner) bool {
	if len(p.Stores) == 0 && len(pr.Options.Names) > 0 { // the named stores were removed earlier
		return false
	}

	if len(planner.Teardowns) > 0 {
		return true
	}

	canRemove, _ := planner.CanRemoveTombstones()

	return canRemove
}

// requeuePostponed takes the stores that the plan has postponed out of the pass.
func (pr *Pruner) requeuePostponed(p *reconcile.Pass, planner *planner) {
	for _, td := range planner.Teardowns {
		switch waiting := storesOf(td, p.Stores); {
		case td.Postponed == nil:
		case planner.Approved && (td.plan.Disposition == hostRefused || td.staleWait.hasFailed):
			p.Fail(td.Postponed, waiting)
		case pr.Unattended && td.isWaiting:
			if planner.Approved { // otherwise the plan reports it
				p.Session.Env.ProgressOnce("waiting until TiKV has dropped the stale peers of %s", td)
			}

			p.Advance(job.Tombstone, waiting)
			p.RequeueUntil(td.staleWait.end, td.Postponed, waiting)
		case planner.Approved:
			p.Requeue(td.Postponed, waiting)
		case pr.Unattended:
			p.Advance(job.Tombstone, waiting)
			p.RequeueSilently(td.Postponed, waiting)
		default:
			p.FailSilently(td.Postponed, waiting)
		}
	}
}

func isReady(td *teardown) bool { return td.Postponed == nil }

// finish advances the stores of a pass whose steps have succeeded.
func (pr *Pruner) finish(p *reconcile.Pass, planner *planner) {
	for _, td := range lists.Where(planner.Teardowns, isReady) {
		reportLeftovers(&p.Session.Env, td)
	}

	pr.noteKeptTargets(p, planner)

	for _, s := range p.Stores {
		if leftover := planner.Leftover(s.Node); leftover != "" {
			p.DeferTeardown(leftover, reconcile.Stores{s})
		} else {
			p.Advance(job.Removed, reconcile.Stores{s})
		}
	}

	markUnlisted(p, planner)
}

// markUnlisted reports the directories that stay because no job lists them.
func markUnlisted(p *reconcile.Pass, planner *planner) {
	for _, td := range lists.Where(planner.Teardowns, isReady) {
		p.MarkUnlisted(lists.Map(td.Retained, td.protectionOf), storesOf(td, p.Stores))
	}
}

// reportLeftovers adds to the result of the command what stays on a host, and what to do about it.
func reportLeftovers(env *session.Env, td *teardown) {
	files := "files"

	if text := td.describeEarlierDeletion(); text != "" {
		env.Remarkf("%s", text)

		files = "remaining files"
	}

	switch leftover := td.leftover(); {
	case td.isAbandoned():
		env.Remarkf("the %s of %s stay on its host", files, td)

		if td.successor == nil && !td.hasForeignDeployment() { // otherwise another store can be using the disk
			env.NextStepf("erase the old data of %s before its disk is used again", td)
		}

	case leftover != "":
		if leftover == td.plan.Reason {
			leftover = td.plan.Detail
		}

		env.Remarkf("%s still needs cleanup: %s", td.name(), leftover)

		if len(td.Retained) == 0 { // otherwise the error has the command, with its overrides
			env.NextStepf("to clean up later: %v", td.pruneCommand(job.CleanupNow))
		}
	}

	for _, f := range td.warnOfOldCopies() {
		env.Remarkf("%s", f.Summary)
		env.NextStepf("%v", f.Remediation)
	}

	for _, f := range td.Findings {
		if f.Name == masterKeyCheck {
			env.Remarkf("%s", f.Summary)
		}
	}

	// A plan that was shown has already warned of a unit that stays.
	isUnitFinding := func(f finding.Finding) bool { return f.Name == "unit" }
	keepsUnit := td.planner.Approved && td.plan.DeletesNothing && slices.ContainsFunc(td.Findings, isUnitFinding)
	hasFailedOnUnit := td.run.failure != nil && td.facts.Unit.Exists() && !td.run.isUnitRemoved

	if keepsUnit || hasFailedOnUnit {
		env.Remarkf("%s", td.describeEnabledUnit())
	}
}
