package prune

import (
	"fmt"
	"slices"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
)

// This file decides which paths and units may be deleted with a store. The proof that a directory is the store's is a
// separate matter: see package ownership.

// approvedScope returns the scope of a teardown without a confirmation: exactly the deletions in the spec.
func approvedScope(spec *job.Spec, s reconcile.Store) deletionScope {
	entry := s.In(spec)
	if entry == nil {
		return deletionScope{}
	}

	return deletionScope{Host: entry.Host, Deletions: entry.Deletions, KeepData: entry.KeepData, RemoveTargets: entry.RemoveTargets}
}

// proposedScope returns the scope of a plan that is still to be confirmed. Earlier jobs narrow it: the
// choice to keep the data always holds, and their lists hold unless the command may widen them.
func (pr *Pruner) proposedScope(s reconcile.Store) (deletionScope, error) {
	if pr.Request.Preapproved {
		return approvedScope(pr.Request.Approved, s), nil
	}

	jobs, scope := pr.Request.Jobs, deletionScope{KeepData: pr.Options.KeepData, RemoveTargets: true, IsUnlimited: true}

	for _, j := range jobs.All {
		if entry := s.In(&j.Spec); entry != nil && entry.KeepData {
			scope.KeepData = true
		}
	}

	// The first prune of a named store is a first plan, whatever a scale-in has listed.
	isFirstPrune := len(pr.Options.Names) > 0 && len(jobs.Find(change.OpPrune, s.Node)) == 0
	isNarrowed := !pr.Request.IsDecision && !isFirstPrune

	// An invalid job could have a shorter list, or the choice to keep the data.
	deletesUnconfirmed := !pr.Request.IsDecision && !scope.KeepData
	if len(jobs.Invalid) > 0 && pr.Request.Deletes && (isNarrowed || deletesUnconfirmed) {
		return scope, failure.Inconclusive.Wrap(
			fmt.Errorf("the invalid key %s may restrict which data of %s can be deleted", jobs.Invalid[0], s),
			"confirm the plan in a terminal, or with the digest that --dry-run prints; or delete the key")
	}

	if !isNarrowed {
		return scope, nil
	}

	for _, j := range jobs.Containing(s.Node) {
		if entry := reconcile.EntryOf(&j.Spec, s.Node); entry.Host != "" {
			scope.IsUnlimited, scope.Host, scope.Deletions = false, entry.Host, entry.Deletions
			scope.RemoveTargets = entry.RemoveTargets
		}
	}

	return scope, nil
}

// entries returns the entries of a job that approve the plan of a prune. shown are the stores whose
// directories the plan lists; the others keep the scope that they had.
func entries(stores reconcile.Stores, p *planner, shown []*teardown) []job.StoreSpec {
	specs := stores.Specs(job.Removed)

	for i, s := range stores {
		scope := p.Scopes[keyOf(s)]
		specs[i].RemoveTargets = scope.RemoveTargets

		if at := slices.IndexFunc(shown, func(td *teardown) bool { return td.Key() == keyOf(s) }); at >= 0 {
			scope = shown[at].ShownScope(shown)
		}

		specs[i].Host, specs[i].Deletions, specs[i].KeepData = scope.Host, scope.Deletions, scope.KeepData
	}

	return specs
}
