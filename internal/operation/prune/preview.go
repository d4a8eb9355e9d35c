package prune

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/host"
	"ebb/internal/plan/change"
	"ebb/sshexec"
)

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
