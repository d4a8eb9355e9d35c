package limits

import (
	"slices"

	"ebb/internal/analysis/placement"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Cordon keeps Regions off the stores from which they would have to move again.
type Cordon struct {
	// Leaving are the stores that are leaving, and Queued those that will leave later.
	Leaving, Queued []cluster.StoreID
	// To, if not empty, are the only stores of their engine that should receive Regions.
	To []cluster.StoreID
}

// cordonRate returns the limit of a cordoned store, in peers a minute.
//
// PD can keep applying a cordon that has ended until the store gets its next token. If ebb can prevent that with
// [Controller.refreshBuckets], the wait matters only after a crash. The wait and the [TTL] then add up to less than
// the 30 minutes after which PD replaces the peers of a dead store. Otherwise the wait has to be short.
func cordonRate(snap *cluster.Snapshot, s *cluster.Store) float64 {
	if s.Engine() == cluster.TiKV && cluster.ParseRelease(snap.PDVersion).AtLeast(7, 1) {
		return lowCordonRate
	}

	return highCordonRate
}

// The limits of a cordoned store: one peer in 25 minutes, and one in 2 minutes.
const lowCordonRate, highCordonRate = 0.04, 0.5

// IsCordonRate reports whether a rate is one that a cordon sets.
func IsCordonRate(rate float64) bool { return rate == lowCordonRate || rate == highCordonRate }

// Stores returns the stores to cordon. groups are the possible target stores of the Regions that are leaving now.
//
// PD waits for a store with the best isolation, and does not fall back to a worse one when that store is out of
// tokens (SelectStoreToAdd in replica_strategy.go). A store is therefore opened, which means not cordoned, if some
// Regions need it. A queued store is opened only if no other store can take those Regions.
func (c Cordon) Stores(snap *cluster.Snapshot, groups []placement.TargetGroup) []cluster.StoreID {
	return c.openNeededStores(c.closedStores(snap), groups)
}

// NeededStores returns the cordoned stores that [Cordon.Stores] opens for the groups, now or later.
func (c Cordon) NeededStores(snap *cluster.Snapshot, groups []placement.TargetGroup) []cluster.StoreID {
	cordoned := c.closedStores(snap)

	closed := cordoned
	for _, g := range groups {
		closed = c.openNeededStores(closed, []placement.TargetGroup{g})
	}

	return lists.Without(cordoned, func(id cluster.StoreID) bool { return slices.Contains(closed, id) })
}

func (c Cordon) isQueued(id cluster.StoreID) bool { return slices.Contains(c.Queued, id) }

// openNeededStores returns closed without the stores that are needed by Regions which have no open target.
//
// A store limit applies to all Regions. So a store stays closed while it would also attract Regions that do have an
// open target, and the Regions that need it move last. Otherwise one Region that already has a peer on the only
// new store would open every old one.
func (c Cordon) openNeededStores(closed []cluster.StoreID, groups []placement.TargetGroup) []cluster.StoreID {
	hasOpenTarget := func(g placement.TargetGroup) bool {
		return slices.ContainsFunc(g.Stores, func(id cluster.StoreID) bool { return !slices.Contains(closed, id) })
	}

	var openedLater []cluster.StoreID
	for _, g := range lists.Where(groups, hasOpenTarget) {
		openedLater = append(openedLater, g.Stores...)
	}

	for _, g := range groups {
		if hasOpenTarget(g) {
			continue
		}

		needed := lists.Without(g.Stores, c.isQueued)
		if len(needed) == 0 {
			needed = g.Stores
		}

		closed = lists.Without(closed, func(id cluster.StoreID) bool {
			return slices.Contains(needed, id) && !slices.Contains(openedLater, id)
		})
	}

	return closed
}

// closedStores returns the queued stores, and the stores that would compete with the targets. The stores of other
// domains keep balancing.
func (c Cordon) closedStores(snap *cluster.Snapshot) []cluster.StoreID {
	domains := NewDomains(snap, c.Queued)
	isInvolved, hasTarget := make(map[Domain]bool), make(map[cluster.Engine]bool)

	for _, id := range slices.Concat(c.Leaving, c.Queued, c.To) {
		if s := snap.Store(id); !s.Gone() {
			isInvolved[domains.Of(s)] = true
			hasTarget[s.Engine()] = hasTarget[s.Engine()] || slices.Contains(c.To, id)
		}
	}

	closed := cluster.StoreIDs(cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool {
		if s.State != cluster.Up || slices.Contains(c.To, s.ID) {
			return false
		}

		competes := hasTarget[s.Engine()] && isInvolved[domains.Of(s)]

		return competes || c.isQueued(s.ID)
	}))
	slices.Sort(closed)

	return closed
}
