package prune

import (
	"slices"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
)

// This file decides which paths and units may be deleted with a store. The proof that a directory is the store's is a
// separate matter: see package ownership.

// approvedScope returns the scope of a teardown without a confirmation: exactly the deletions in the spec.
func approvedScope(spec *job.Spec, s reconcile.Store) deletionScope {
	entry := s.In(spec)
	if entry == nil {
		return deletionScope{}
	}

	return deletionScope{
		Host:          entry.Host,
		Deletions:     entry.Deletions,
		KeepData:      entry.KeepData,
		LeaveFiles:    entry.LeaveFiles,
		RemoveTargets: entry.RemoveTargets,
	}
}

// proposedScope returns the scope of a plan that is still to be confirmed.
func (pr *Pruner) proposedScope(s reconcile.Store) deletionScope {
	decision := pr.Request.DecisionFor(s)
	scope := deletionScope{RemoveTargets: true, Overrides: pr.Request.Command.Overrides}

	switch {
	case pr.Request.Resumed != nil:
		scope = approvedScope(&pr.Request.Resumed.Spec, s)
	case decision.Listed != nil:
		scope.Host, scope.Deletions = decision.Listed.Host, decision.Listed.Deletions
	default:
		scope.IsUnlimited = true
	}

	scope.KeepData, scope.LeaveFiles = decision.Entry.KeepData, decision.Entry.LeaveFiles

	return scope
}

// entries returns the entries of a job that approve the plan of a prune. shown are the stores whose directories the
// plan lists. No deletion is approved for the others.
func (pr *Pruner) entries(stores reconcile.Stores, p *planner, shown []*teardown) []job.StoreSpec {
	specs := pr.Request.Entries(stores)

	for i, s := range stores {
		specs[i].RemoveTargets = p.Scopes[keyOf(s)].RemoveTargets

		if at := slices.IndexFunc(shown, func(td *teardown) bool { return td.Key() == keyOf(s) }); at >= 0 {
			specs[i].Host = shown[at].SSHAddress
			specs[i].Deletions = deletionsOn(specs[i].Host, shown)
		}
	}

	return specs
}

// deletionsOn returns the directories and exporter units of all teardowns on a host. Each store there is approved for
// all of them, because a shared directory is removed with whichever store is last.
func deletionsOn(sshAddress string, teardowns []*teardown) (deletions []string) {
	for _, td := range teardowns {
		if td.SSHAddress == sshAddress {
			deletions = slices.Concat(deletions, td.DeletedDirs(), td.deletionPlan.ExporterUnits)
		}
	}

	return deletions
}
