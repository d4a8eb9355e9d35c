package prune

import (
	"slices"
	"strings"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
)

// confirmation asks for the name of the node, or for a yes if nothing is deleted.
func (pr *Pruner) confirmation(stores reconcile.Stores, planner *Planner, plan *change.Plan) *reconcile.Confirmation {
	now := lists.Where(planner.Teardowns, isReady)
	shown := lists.Where(now, (*Teardown).IsInspected)

	// The approval also covers the hosts that ebb cannot inspect now, if no later plan will show them.
	later := lists.Where(now, (*Teardown).IsDeferred)
	if pr.Unattended {
		now = planner.Teardowns
		later = lists.Where(now, func(td *Teardown) bool { return td.IsDeferred() || !isReady(td) && !td.isAbandoned })
	}

	if len(later) > 0 {
		planner.announceTeardowns(plan, "Once the host can be cleaned", later)
	}

	confirmation := &reconcile.Confirmation{Plan: plan, Spec: job.Spec{
		Stores:  entries(stores, planner, slices.Concat(shown, later)),
		Cleanup: pr.Options.Cleanup,
	}}

	_, laterDirs := locations(later)
	dirs := len(laterDirs) + len(lists.Where(plan.Steps, func(s change.Step) bool { return s.Path != "" && s.Unit == "" && !s.Done }))
	nodes := humanize.Plural(len(now), "node")

	switch {
	case dirs > 0:
		phrase := reconcile.Phrase{Action: "delete " + humanize.Plural(dirs, "directory"), Text: "prune " + nodes}
		if keepsAllData(now) {
			phrase.Action = "rename " + humanize.Plural(dirs, "directory")
		}

		if len(now) == 1 {
			phrase.Text = now[0].Address
		}

		confirmation.Phrases = []reconcile.Phrase{phrase}

	case len(now) == 0:
		confirmation.Question = "Remove the Tombstone records from PD?"

	case !slices.ContainsFunc(now, (*Teardown).isInTopology):
		confirmation.Question = "Finish the removal of " + nodes + "? No files will be deleted."

	default:
		confirmation.Question = "Remove " + nodes + " from the topology? No files will be deleted."
	}

	return confirmation
}

func keepsAllData(teardowns []*Teardown) bool {
	return !slices.ContainsFunc(teardowns, func(td *Teardown) bool { return !td.KeepsData() })
}

// locations returns the distinct hosts and directories of teardowns.
func locations(teardowns []*Teardown) (hosts, dirs []string) {
	for _, td := range teardowns {
		hosts, dirs = lists.AppendNew(hosts, td.Instance.Host), lists.AppendNew(dirs, td.DeletedDirs()...)
	}

	return hosts, dirs
}

// announceTeardowns adds the teardowns that follow its steps to a plan. when starts a sentence.
func (p *Planner) announceTeardowns(plan *change.Plan, when string, teardowns []*Teardown) {
	plan.SetFollowUp(strings.TrimSpace(plan.View.FollowUp + " " + when + ", " + describeDeletions(teardowns)))
	plan.View.LaterTargets = p.describeTargets(teardowns)

	for _, td := range teardowns {
		for _, unit := range append([]string{td.Instance.Unit}, td.deletionPlan.ExporterUnits...) {
			plan.View.LaterSteps = append(plan.View.LaterSteps, change.Step{Kind: change.StepStopUnit, Host: td.SSHAddress, Unit: unit})
		}

		kind := change.StepDeleteDir
		if td.KeepsData() {
			kind = change.StepRename
		}

		for _, dir := range td.DeletedDirs() {
			plan.View.LaterSteps = append(plan.View.LaterSteps, change.Step{Kind: kind, Host: td.SSHAddress, Path: dir})
		}
	}
}

// describeDeletions ends a sentence about a later teardown.
func describeDeletions(teardowns []*Teardown) string {
	if _, dirs := locations(teardowns); len(dirs) == 0 {
		return "no directory will be deleted."
	}

	return "ebb will prune " + humanize.Plural(len(teardowns), "node") + "."
}
