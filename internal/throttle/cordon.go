package throttle

import (
	"slices"

	"ebb/internal/lists"
	"ebb/internal/placement"
	"ebb/pdclient/cluster"
)

// Cordon keeps Regions off the stores from which they would have to move again.
type Cordon struct {
	// Queued are the stores that will leave later.
	Queued []cluster.StoreID
	// To, if not empty, are the only stores of their engine that should receive Regions.
	To []cluster.StoreID
}

// Limits returns the limits of the cordon. groups are those of the Regions that are leaving now.
//
// PD waits for a store with the best isolation, and does not fall back to a worse one when that store is out of
// tokens (SelectStoreToAdd in replica_strategy.go). So a store stays open if some Regions need it; a
// queued store only if no other store can take them.
func (c Cordon) Limits(stores cluster.Stores, groups []placement.TargetGroup) (limits []Limit) {
	closed := c.closedStores(stores)
	isQueued := func(id cluster.StoreID) bool { return slices.Contains(c.Queued, id) }

	for _, g := range groups {
		for _, candidates := range [][]cluster.StoreID{lists.Without(g.Stores, isQueued), g.Stores} {
			open := lists.Without(g.Stores, func(id cluster.StoreID) bool { return slices.Contains(closed, id) })
			if len(open) == 0 {
				closed = lists.Without(closed, func(id cluster.StoreID) bool { return slices.Contains(candidates, id) })
			}
		}
	}

	for _, id := range closed {
		limits = append(limits, Limit{Store: id, Type: cluster.AddPeer, Rate: Stopped, Cause: Cordoned})

		// PD would balance Regions from a store that stays to the empty ones, and move others back afterwards.
		if !isQueued(id) {
			limits = append(limits, Limit{Store: id, Type: cluster.RemovePeer, Rate: Stopped, Cause: Cordoned})
		}
	}

	return limits
}

func (c Cordon) closedStores(stores cluster.Stores) (closed []cluster.StoreID) {
	for id, s := range stores {
		hasReplacement := slices.ContainsFunc(c.To, func(to cluster.StoreID) bool {
			return !stores[to].Gone() && stores[to].Engine() == s.Engine()
		})

		if s.State == cluster.Up && !slices.Contains(c.To, id) && (hasReplacement || slices.Contains(c.Queued, id)) {
			closed = append(closed, id)
		}
	}

	slices.Sort(closed)

	return closed
}
