package scalein

import (
	"context"
	"slices"

	"ebb/internal/engine/reconcile"
	"ebb/internal/migration/limits"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/pdclient/cluster"
)

// recheck is the [change.Plan.Recheck] of a scale-in. It verifies, in this order:
//
//  1. The plan is not stale: the cluster and the stores are the same, and the remaining stores are still Up.
//  2. No pause delays the stores, unless the scale-in is a removal of dead stores.
//  3. The preflight checks, on a new snapshot. The returned plan has their findings.
//
// If the plan starts no store, only the first check applies, and the returned plan is nil.
//
// As for every operation, [reconcile.Pass.Apply] checks the topology and the job before the call. Afterwards it
// evaluates the findings.
func (o *operation) recheck(
	ctx context.Context, p *reconcile.Pass, planned *preflight.Builder, startsStore bool,
) (*change.Plan, error) {
	if err := planned.Revalidate(ctx); err != nil || !startsStore {
		return nil, err
	}

	if err := p.Refresh(ctx); err != nil {
		return nil, err
	}

	if err := o.checkMayStart(ctx, p); err != nil {
		return nil, err
	}

	fresh, err := o.plan(ctx, p, *planned.Request)
	if err != nil {
		return nil, err
	}

	return planned.Plan.WithFindings(fresh.Plan.Findings), nil
}

// checkMayStart returns [reconcile.ErrPaused] if a pause delays a store of the pass. A removal of dead
// stores is exempt while its stores are dead.
func (o *operation) checkMayStart(ctx context.Context, p *reconcile.Pass) error {
	record, err := limits.ReadRecord(ctx, p.Session.State, p.Session.Now())
	if err != nil {
		return err
	}

	starting := p.Stores.Where(reconcile.Store.IsUp)
	isPaused := slices.ContainsFunc(starting, func(s reconcile.Store) bool { return record.Pauses[s.ID] != nil })

	switch {
	case o.removesDeadStores() && p.Session.Snap.AreDead(starting.IDs()):
	case o.removesDeadStores(): // the store has lost its exemption
		revived := cluster.StoresText(starting.IDs()) + " can no longer be treated as dead"
		return &change.ClusterChangedError{Command: change.OpScaleIn, Changes: []string{revived}}
	case isPaused:
		return reconcile.ErrPaused
	}

	return nil
}
