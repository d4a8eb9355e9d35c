package prune

import (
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
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
	"ebb/sshexec"
)

// Preview adds to the plan of a scale-in the deletions that follow once the stores of a pass are Tombstone.
// It logs in to their hosts, so that a refused login is found now. It returns the entries that approve the
// deletions, and a function to call after the approval, which records the identity of the data.
func (pr *Pruner) Preview(
	ctx context.Context, p *reconcile.Pass, plan *change.Plan,
) (approved []job.StoreSpec, recordIdentity func(context.Context) error, err error) {
	for _, s := range p.Stores {
		if s.Node.Instance == nil && !s.HasLeft() {
			return nil, nil, failure.InvalidInput.Wrap(
				fmt.Errorf("%s is not in the topology, so ebb cannot determine which data --prune would delete", s.Node.Name()),
				"scale it in without --prune; then run ebb prune, which searches the host for the data")
		}
	}

	planner, err := pr.newPlanner(ctx, p, pr.proposedScope)
	if err != nil {
		return nil, nil, err
	}

	unreachable, err := planner.Preview(ctx, plan, pr.Options.SSH.ConnectTimeout)
	if err != nil {
		ways := append(failure.Hints(err), "you can still scale in the store without --prune")
		return nil, nil, failure.WithHint(err, strings.Join(ways, "; "))
	}

	if unreachable != nil {
		plan.View.FollowUp += " " + humanize.AbbreviateList(unreachable) + " cannot be reached now; ebb will retry later."
	}

	planner.announceTeardowns(plan, "After the migration", planner.Teardowns)

	return entries(p.Stores, planner, planner.Teardowns), planner.SaveDisks, ctx.Err()
}

// Preview adds warnings about files that will remain to the plan of a scale-in. It logs in to every host,
// so that a rejected login is an error now instead of hours later. Unreachable hosts may recover by then,
// and are returned in silent.
//
// Preview also collects ownership evidence while the stores are still running; see [Planner.SaveDisks].
func (p *Planner) Preview(
	ctx context.Context, plan *change.Plan, timeout time.Duration,
) (silent []string, err error) {
	host.ForEach(p.Teardowns, func(td *Teardown) {
		h, err := td.Connect(ctx)
		if err == nil {
			_, err = h.Run(ctx, sshexec.Cmd{Argv: []string{"true"}, Timeout: timeout, ReadOnly: true})
		}

		td.Postponed = err
		if err == nil && td.inspectOwnership(ctx, h, p.Site.SnapshotStores()) == nil { // prune inspects the host again
			td.previewOwnership()
		}
	})

	for _, td := range p.Teardowns {
		switch err := td.Postponed; {
		case host.IsUnreachable(err):
			silent = append(silent, td.Instance.Host)

		case err != nil:
			return nil, fmt.Errorf("%s cannot be pruned after the scale-in: %w", td.Address, err)
		}

		td.warnKept()
		td.checkDeletable()
		plan.Findings = append(plan.Findings, td.Findings...)
	}

	return slices.Compact(silent), nil
}

// previewOwnership warns now if the directories could not be removed later.
func (td *Teardown) previewOwnership() {
	for _, err := range td.proveDeletions() {
		td.AddFinding(finding.Warning, CheckOwnership,
			fmt.Sprintf("%s cannot be pruned automatically: on %s, %v", td.name(), td.Instance.ManageHost, err),
			advice.Text("check the directories of the node in the topology"))
	}
}

// checkDeletable refuses a new approval of a teardown that would leave all directories of the store.
func (td *Teardown) checkDeletable() {
	if td.OwnDirs == nil && td.deletionPlan.Refused != nil && td.scope().IsUnlimited {
		td.AddFinding(finding.Problem, "paths", "ebb cannot delete any directory of "+td.name(),
			advice.Text("correct its directories in the topology, or scale in the store without --prune"))
	}
}
