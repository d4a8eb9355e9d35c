package limits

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
	// Release is the release of PD, which decides how low the limits can safely be.
	Release cluster.Release
}

// rate returns the limit of a cordoned store, in peers a minute.
//
// PD can keep applying a cordon that has ended until the store gets its next token. If ebb can prevent that with
// [Writer.refreshBuckets], the wait matters only after a crash. The wait and the [TTL] then add up to less than the
// 30 minutes after which PD replaces the peers of a dead store. A leader transfer helps neither with TiFlash nor
// before PD 7.1, so there the wait has to be short.
func (c Cordon) rate(engine cluster.Engine) float64 {
	if engine == cluster.TiKV && c.Release.AtLeast(7, 1) {
		return lowCordonRate
	}

	return highCordonRate
}

// The limits of a cordoned store: one peer in 25 minutes, and one in 2 minutes.
const lowCordonRate, highCordonRate = 0.04, 0.5

// IsCordonRate reports whether a rate is one that a cordon sets.
func IsCordonRate(rate float64) bool { return rate == lowCordonRate || rate == highCordonRate }

// Limits returns the limits of the cordon. groups are those of the Regions that are leaving now.
//
// PD waits for a store with the best isolation, and does not fall back to a worse one when that store is out of
// tokens (SelectStoreToAdd in replica_strategy.go). So a store is opened if some Regions need it; a
// queued store only if no other store can take them.
func (c Cordon) Limits(stores cluster.Stores, groups []placement.TargetGroup) (limits []Limit) {
	for _, id := range c.openNeededStores(c.closedStores(stores), groups) {
		rate := c.rate(stores[id].Engine())
		limits = append(limits, Limit{Store: id, Type: cluster.AddPeer, Rate: rate, Cause: Cordoned})

		// PD would balance Regions from a store that stays to the empty ones, and move others back afterwards.
		if !c.isQueued(id) {
			limits = append(limits, Limit{Store: id, Type: cluster.RemovePeer, Rate: rate, Cause: Cordoned})
		}
	}

	return limits
}

// NeededStores returns the cordoned stores that [Cordon.Limits] opens for the groups, now or later.
func (c Cordon) NeededStores(stores cluster.Stores, groups []placement.TargetGroup) []cluster.StoreID {
	cordoned := c.closedStores(stores)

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

	var deferred []cluster.StoreID
	for _, g := range lists.Where(groups, hasOpenTarget) {
		deferred = append(deferred, g.Stores...)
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
			return slices.Contains(needed, id) && !slices.Contains(deferred, id)
		})
	}

	return closed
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
