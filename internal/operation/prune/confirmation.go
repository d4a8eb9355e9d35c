package prune

import (
	"cmp"
	"slices"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
)

// confirmation asks for a typed phrase, because a prune cannot be undone even if it deletes no files.
func (pr *Pruner) confirmation(stores reconcile.Stores, planner *planner, plan *change.Plan) *reconcile.Confirmation {
	approved := lists.Where(planner.Teardowns, isReady)
	shown := lists.Where(approved, (*teardown).IsInspected)

	// The approval also covers the hosts that ebb cannot inspect now, if no later plan will show them.
	later := lists.Where(approved, (*teardown).IsRemovedBeforeCleanup)
	if pr.Unattended {
		approved = planner.Teardowns
		later = lists.Where(approved, func(td *teardown) bool {
			willBeRetried := !isReady(td) && !td.isAbandoned()
			return willBeRetried || td.IsRemovedBeforeCleanup()
		})

		if slices.ContainsFunc(approved, func(td *teardown) bool { return !isReady(td) && td.isAbandoned() }) {
			plan.SetFollowUp("Once a store passes its checks, ebb will remove its node from the topology, and leave its files.")
		}
	}

	if len(later) > 0 {
		planner.announceTeardowns(plan, "Once the host can be cleaned", later)
	}

	confirmation := &reconcile.Confirmation{Plan: plan, Spec: job.Spec{
		Stores:  pr.entries(stores, planner, slices.Concat(shown, later)),
		Cleanup: pr.Request.Command.Cleanup,
	}}

	_, laterDirs := locations(later)
	removesDir := func(s change.Step) bool { return s.Path != "" && s.Unit == "" && !s.Done }
	dirs := len(laterDirs) + len(lists.Where(plan.Steps, removesDir))
	addresses := lists.Map(approved, func(td *teardown) string { return cmp.Or(td.Address, td.Key()) })
	phrase := reconcile.NewNodePhrase("finish the removal without deleting files", addresses...)

	switch {
	case dirs > 0 && keepsAllData(approved):
		phrase.Action = "rename " + humanize.Plural(dirs, "directory")

	case dirs > 0:
		phrase.Action = "delete " + humanize.Plural(dirs, "directory")

	case len(approved) == 0:
		phrase = reconcile.Phrase{Action: "remove them from PD", Text: "Tombstone records"}
	}

	confirmation.Phrases = []reconcile.Phrase{phrase}

	return confirmation
}

func keepsAllData(teardowns []*teardown) bool {
	return len(lists.Where(teardowns, (*teardown).KeepsData)) == len(teardowns)
}

// locations returns the distinct hosts and directories of teardowns.
func locations(teardowns []*teardown) (hosts, dirs []string) {
	for _, td := range teardowns {
		hosts = lists.AppendNew(hosts, td.Instance.Host)
		dirs = lists.AppendNew(dirs, td.DeletedDirs()...)
	}

	return hosts, dirs
}

// announceTeardowns describes in a plan the teardowns that will run later. when is the start of that sentence, such
// as "After the migration".
func (p *planner) announceTeardowns(plan *change.Plan, when string, teardowns []*teardown) {
	plan.HasLaterChanges = true
	plan.View.LaterCondition = when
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
			step := change.Step{Kind: kind, Host: td.SSHAddress, Path: dir, Kept: td.keptIn(dir)}
			if td.facts != nil {
				step.Bytes = td.facts.Dirs[dir].Bytes
			}

			plan.View.LaterSteps = append(plan.View.LaterSteps, step)
		}
	}
}
