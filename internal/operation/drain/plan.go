package drain

import (
	"context"
	"fmt"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
)

// planUnblock returns a plan with the remediation for the stalls in a diagnosis.
func planUnblock(operation string, snap *cluster.Snapshot, report *diagnose.Report, pd change.PDClient) *change.Plan {
	p := preflight.NewBuilder(operation, snap, &preflight.Request{PD: pd})
	p.AddRemediation(report.Futile, report.SuggestedMoves)

	return p.Plan
}

// planEvictLeaderRemoval returns a plan that removes Tombstone stores from the evict-leader scheduler. PD
// (4.0 to master) would keep them there forever.
func planEvictLeaderRemoval(snap *cluster.Snapshot, ids []cluster.StoreID, pd change.PDClient) *change.Plan {
	req := preflight.Request{PD: pd}
	for _, id := range ids {
		s := snap.Store(id)
		if s != nil && s.State == cluster.Tombstone && slices.Contains(snap.EvictLeader, id) {
			req.Targets = append(req.Targets, preflight.Target{StoreID: id})
		}
	}

	p := preflight.NewBuilder(change.OpWatch, snap, &req)
	p.Plan.Recheck = nil // a Tombstone store never needs the scheduler again
	for i := range p.Plan.Stores {
		p.AddStopEviction(&p.Plan.Stores[i], state.UndoRecord{}, false)
	}

	for _, id := range ids {
		if snap.Store(id) == nil && slices.Contains(snap.EvictLeader, id) {
			p.Plan.Add(stopEvictingDroppedStore(id, pd))
		}
	}

	return p.Plan
}

// stopEvictingDroppedStore returns the step for a store whose record another tool has removed. If PD rejects
// the request for such a store, that must not keep the store from being pruned.
func stopEvictingDroppedStore(id cluster.StoreID, pd change.PDClient) change.Step {
	return change.Step{
		Kind:    change.StepStopEviction,
		StoreID: id,
		Text:    fmt.Sprintf("remove store %d from the evict-leader scheduler", id),
		Do: func(ctx context.Context) (string, error) {
			if err := pd.RemoveEvictLeader(ctx, id); err != nil {
				return "", &change.SkipError{Reason: advice.New("store %d stays in the evict-leader scheduler: %v", id, err)}
			}

			return "", nil
		},
	}
}
