package limits

import (
	"context"
	"fmt"
	"maps"

	"ebb/pdclient/cluster"
)

// maxRejectedTransfers is how many leader transfers PD may reject for each store before refreshBuckets gives up.
// PD rejects a transfer to a store that may hold no leaders.
const maxRejectedTransfers = 3

// refreshBuckets makes PD apply the current limits of stores whose cordon has been lifted.
//
// Before 8.5.6, PD updates the token bucket of a store only when it creates or ends an operator that involves the
// store (pd#10108; getOrCreateStoreLimit in operator_controller.go), and it selects no store whose bucket is empty.
// A cordon would thus outlast its limit.
// The cheapest operator is a leader transfer, which copies no data and involves two stores.
// A store for which no transfer is possible recovers with its next token; see [Cordon.rate].
func (w Writer) refreshBuckets(ctx context.Context, stale map[cluster.StoreID]bool) error {
	list, readAt, err := w.PD.Stores(ctx)
	if err != nil {
		return fmt.Errorf("read the stores: %w", err)
	}

	stores := cluster.IndexStores(list)
	isLive := func(id cluster.StoreID) bool {
		s := stores[id]
		return s != nil && s.State == cluster.Up && !s.Silent(readAt)
	}

	maps.DeleteFunc(stale, func(id cluster.StoreID, _ bool) bool {
		return !isLive(id) || stores[id].Engine() != cluster.TiKV || stores[id].RegionCount == 0
	})

	if len(stale) == 0 {
		return nil
	}

	attempts := maxRejectedTransfers * len(stale)

	for region, err := range w.Regions(ctx) {
		if err != nil {
			return fmt.Errorf("read the Regions: %w", err)
		}

		to := selectNewLeader(&region, stale, isLive)
		if to == 0 {
			continue
		}

		if w.transferIdleLeader(ctx, region.ID, to) {
			delete(stale, region.Leader.StoreID)
			delete(stale, to)
		} else {
			attempts--
		}

		if len(stale) == 0 || attempts == 0 {
			break
		}
	}

	return nil
}

// transferIdleLeader reports whether PD has accepted a leader transfer. It skips a Region that has an operator,
// because the transfer would replace it.
func (w Writer) transferIdleLeader(ctx context.Context, id cluster.RegionID, to cluster.StoreID) bool {
	if op, _, err := w.PD.Operator(ctx, id); err != nil || op.Status == "RUNNING" {
		return false
	}

	return w.PD.TransferLeader(ctx, id, to) == nil
}

// selectNewLeader returns a follower's store such that the transfer involves a stale store, preferably two.
// It returns 0 if there is none, or if the Region is changing its peers.
func selectNewLeader(r *cluster.Region, stale map[cluster.StoreID]bool, isLive func(cluster.StoreID) bool) (to cluster.StoreID) {
	if !r.HasLeader() || r.InJointState() {
		return 0
	}

	for _, p := range r.Peers {
		isEligible := p.StoreID != r.Leader.StoreID && p.Role == cluster.Voter && !p.IsWitness &&
			!r.IsDown(p.ID) && !r.IsPending(p.ID) && isLive(p.StoreID)

		switch {
		case isEligible && stale[p.StoreID]:
			return p.StoreID
		case isEligible && stale[r.Leader.StoreID]:
			to = p.StoreID
		}
	}

	return to
}
