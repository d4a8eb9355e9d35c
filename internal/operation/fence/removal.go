package fence

import (
	"context"
	"fmt"
	"slices"

	"ebb/internal/analysis/finding"
	"ebb/internal/plan/change"
	"ebb/pdclient/cluster"
)

// This file has the parts of fencing that only the removal of a store needs.

// RiskUnfenced is the risk that a store on an unreachable machine is running or will restart. It could
// then serve stale reads, and duplicate a store that has taken over its address.
const RiskUnfenced = "unfenced"

// Stores returns one store for each node, after [Fencer.StartPlan]. pending omits the stores that need no fence,
// because they are destroyed or Tombstone in PD.
func (f *Fencer) Stores() (all, pending []*Store) { return f.all, f.pending }

// CheckBystanders checks the majorities if the hook would switch off stores that are not removed.
func (f *Fencer) CheckBystanders(ctx context.Context) []finding.Finding {
	isBystander := func(id cluster.StoreID) bool { return !f.builder.IsTarget[id] }

	if slices.ContainsFunc(f.pending, func(one *Store) bool {
		return one.needsHook && slices.ContainsFunc(one.occupants.Stores, isBystander)
	}) {
		return f.checkMajority(ctx, f.Cluster.Snap, f.pending)
	}

	return nil
}

// AcceptUnfenced applies [RiskUnfenced], if the request accepts it, and returns the stores that have the risk.
// The step of such a store is skipped, instead of failing, if the store is silent and cannot be fenced.
func (f *Fencer) AcceptUnfenced() []cluster.StoreID {
	for _, one := range f.pending {
		if one.Findings != nil && one.Findings[0].Risk != "" && slices.Contains(f.Cluster.Request.Risks, RiskUnfenced) {
			f.unfenced = append(f.unfenced, one.StoreID)
		}
	}

	return f.unfenced
}

// IsServing reports whether the inspection of the host found the process of the store serving.
func (f *Store) IsServing() bool { return f.proc.IsServing() }

// CheckCleared returns an error unless the store may be marked as destroyed: it is fenced or the risk was accepted,
// and it has stayed silent. earlier and later are its records in PD, both read after its step; nil is an error.
func (f *Store) CheckCleared(earlier, later *cluster.Store) error {
	if !f.isCleared() {
		return fmt.Errorf("force-remove store %d: it is not fenced", f.StoreID)
	}

	// A new PD leader can report an older heartbeat, so any difference counts.
	for _, s := range []*cluster.Store{earlier, later} {
		if s == nil || !s.LastHeartbeat.Equal(f.lastHeartbeat) {
			moved := f.String() + " has sent a heartbeat, or the PD leader has changed"
			return &change.ClusterChangedError{
				Command: change.OpForceRemove,
				Changes: []string{moved},
			}
		}

		if !s.StartTime.Equal(f.startTime) && !slices.Contains(f.fencer.unfenced, f.StoreID) {
			return &change.ClusterChangedError{Command: change.OpForceRemove, Changes: []string{f.String() + " was restarted after it was fenced"}}
		}
	}

	return nil
}
