package prune

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/host"
	"ebb/internal/host/statusapi"
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Preview adds to the plan of a scale-in the teardowns that follow once the stores of a pass are Tombstone. It runs
// all checks that do not depend on the migration, so that their failures show before the approval.
//
// Preview returns the entries that approve the deletions, and a function to call after the approval, which
// records the identity of the data.
func (pr *Pruner) Preview(
	ctx context.Context, p *reconcile.Pass, plan *change.Plan,
) (approved []job.StoreSpec, recordIdentity func(context.Context) error, err error) {
	for _, s := range p.Stores {
		if s.Node.Instance == nil && !s.HasLeft() && !pr.Request.DecisionFor(s).Entry.LeaveFiles {
			if successor := topology.Successor(p.Session.Snap.Stores, s.Node.Store); successor != nil {
				return nil, nil, failure.InvalidInput.New(fmt.Sprintf("prune store %d: its host now belongs to %s", s.ID, successor),
					"to wait until it is Tombstone: %v", advice.Watch.On(p.Session.ClusterArgs, s.ID))
			}

			return nil, nil, failure.InvalidInput.Wrap(
				fmt.Errorf("%s is not in the topology, so ebb cannot determine which data --prune would delete", s.Node.Name()),
				"scale it in without --prune; then run %v, which searches the host for the data",
				advice.Prune.On(p.Session.ClusterArgs, s.ID))
		}
	}

	if err := p.Session.CheckEditable(p.Stores.Nodes(), true); err != nil {
		hasFailed := func(s reconcile.Store) bool { return s.IsUp() && !p.Session.Snap.Can(s.Node.Store, cluster.Vote) }
		if !pr.Request.Command.RemovesDeadStores && !slices.ContainsFunc(p.Stores, hasFailed) {
			return nil, nil, p.CheckEditable(p.Stores, true)
		}

		plan.Findings = append(plan.Findings, finding.Finding{
			Name: "topology", Result: finding.Warning, Summary: err.Error(), Remediation: advice.Join(failure.Hints(err), "; "),
		})
	}

	planner, err := pr.selectTeardowns(ctx, p, pr.proposedScope)
	if err != nil {
		return nil, nil, err
	}

	isBlocked := func(td *teardown) bool { return len(pr.Request.DecisionFor(storesOf(td, p.Stores)[0]).Blockers) > 0 }
	leavesFiles := func(td *teardown) bool { return td.cleanup() == job.CleanupNever }

	removed := lists.Without(planner.Teardowns, isBlocked)
	planner.Teardowns = lists.Without(removed, leavesFiles)

	if left := lists.Where(removed, leavesFiles); len(left) > 0 {
		plan.SetFollowUp(strings.TrimSpace(fmt.Sprintf("%s After the migration, ebb will remove %s from the topology, and disable each "+
			"service that it can. No files will be deleted there.", plan.View.FollowUp, humanize.Plural(len(left), "node"))))
	}

	if len(planner.Teardowns) == 0 {
		plan.View.LaterTargets = planner.describeTargets(removed)
		return pr.entries(p.Stores, planner, nil), nil, nil
	}

	for _, td := range planner.Teardowns {
		pr.adviseInPreview(p, td)
	}

	plan.Findings = append(plan.Findings, planner.Preview(ctx, pr.mayRefuse(p))...)
	planner.announceTeardowns(plan, "After the migration", planner.Teardowns)
	plan.View.LaterTargets = planner.describeTargets(removed)

	if p.IsDryRun() {
		markUnlisted(p, planner)
	}

	return pr.entries(p.Stores, planner, planner.Teardowns), planner.SaveDisks, ctx.Err()
}

// mayRefuse reports whether a host that cannot be cleaned refuses a scale-in. It neither delays the repair of a dead
// store nor stops a scale-in that has started.
func (pr *Pruner) mayRefuse(p *reconcile.Pass) bool {
	isUrgent := func(s reconcile.Store) bool { return !s.IsUp() || !p.Session.Snap.Can(s.Node.Store, cluster.Vote) }
	return pr.Request.Command.Cleanup == job.CleanupNow && !pr.Request.Decision.IsRepeated && !slices.ContainsFunc(p.Stores, isUrgent)
}

// adviseInPreview sets the command that finishes the removal of a store. A refused command is repeated with more
// options. If a command continues with several stores, the store gets a command of its own.
func (pr *Pruner) adviseInPreview(p *reconcile.Pass, td *teardown) {
	isNewJobForOneStore := len(p.Stores) == 1 && !pr.Request.Decision.IsRepeated
	if pr.mayRefuse(p) || isNewJobForOneStore {
		td.finishWith = func(cleanup job.Cleanup, options ...advice.Option) advice.Advice {
			return p.SameCommand(append(options, cleanup.Option())...)
		}
		td.finishesOthers = len(p.Stores) > 1

		return
	}

	isQueued := pr.Request.Decision.OneByOne && slices.ContainsFunc(p.Stores, func(s reconcile.Store) bool {
		return keyOf(s) == td.Key() && s.IsUp() && p.Session.Snap.Can(s.Node.Store, cluster.Vote)
	})

	td.finishWith = func(cleanup job.Cleanup, options ...advice.Option) advice.Advice {
		if isQueued { // a scale-in of this store alone would jump the queue
			return advice.New("wait until the store is Tombstone, then run %v", td.pruneCommand(cleanup, options...))
		}

		return td.command(change.OpScaleIn, cleanup, options...)
	}
}

// Preview inspects the hosts of stores that have not left yet, and returns the findings that need attention. A failed
// check is only a warning if the failure is transient, or if mayRefuse is false.
func (p *planner) Preview(ctx context.Context, mayRefuse bool) (findings []finding.Finding) {
	p.Approved = true // the later teardowns run without a confirmation, and the checks must predict their results
	p.counts = &peerCounts{StoreList: p.Cluster.SnapshotStores()}

	host.ForEach(p.Teardowns, func(td *teardown) { td.preview(ctx, mayRefuse) })

	for _, td := range p.Teardowns {
		findings = append(findings, lists.Without(td.Findings, func(f finding.Finding) bool { return f.Result == finding.OK })...)
	}

	return findings
}

func (td *teardown) preview(ctx context.Context, mayRefuse bool) {
	runner, err := td.inspect(ctx)

	// If the files do not prove the ownership, the data directory that the running store reports is further evidence.
	if err == nil && td.proveDeletions() != nil && td.facts.Unit.IsActive() && td.facts.Ports != nil {
		if status, _ := td.planner.Status(ctx, runner, td.Instance.StatusAddress); status != nil {
			td.runningOn = status.DataDir
			_, err = td.inspect(ctx)
		}
	}

	td.checkHost(err)
	td.oldCopies = td.findOldCopies(ctx)
	td.Findings = append(td.Findings, td.warnOfOldCopies()...)

	if err != nil { // checkHost has skipped this check, which also works without the host
		td.checkRemainingDirs()
	}

	if isListening(td.facts) && !td.isForeign {
		// The teardown waits for a port that is only slow.
		if _, err := td.planner.Status(ctx, runner, td.Instance.StatusAddress); err != nil && !errors.Is(err, statusapi.ErrSlow) {
			td.AddFinding(finding.Warning, statusCheck,
				"the status port of "+td.name()+" gives no valid response; ebb needs it to prune a store that is running",
				advice.Text("allow this machine to reach "+td.Instance.StatusAddress))
		}
	}

	if td.OwnDirs == nil && td.deletionPlan.Refused != nil && td.scope().IsUnlimited {
		td.AddFinding(finding.Problem, "paths", "ebb cannot delete any directory of "+td.name(),
			advice.Text("correct its directories in the topology"))
	}

	if td.cleanup() == job.CleanupNow {
		td.offerToLeaveFiles()
	}

	for i, f := range td.Findings {
		if !isObstacle(f) {
			continue
		}

		if !mayRefuse || isTransient(err) {
			td.Findings[i].Result = finding.Warning
		} else {
			td.Findings[i].Summary, td.Findings[i].Detail = "--prune would fail on "+td.name()+": "+f.WithoutNode(), ""
		}
	}
}
