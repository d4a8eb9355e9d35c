package placement

import (
	"math"
	"slices"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// amount measures a set of Regions by number, size, and cost against the store limits.
type amount struct{ regions, mib, cost float64 }

// amountOf measures one Region, following PD's core.RegionInfo and storelimit (4.0 to master).
func amountOf(r *cluster.Region) amount {
	a := amount{regions: 1, mib: float64(r.ApproximateSizeMiB), cost: 1}
	if a.mib <= cluster.EmptyRegionMiB {
		a.cost = 0
	} else if a.mib <= cluster.SmallRegionMiB {
		a.cost = 0.2
	}

	return a
}

func (a *amount) add(more amount) {
	a.regions += more.regions
	a.mib += more.mib
	a.cost += more.cost
}

// flowKey identifies a flow.
type flowKey struct {
	from *filteredStore
	to   storeSet
	// competingPeers is the number of new peers that each Region needs on the target stores at the same time.
	competingPeers int
	// isSubject is set if from is a subject store.
	isSubject bool
	// isMoving is set if PD has already started the moves and charged them to the store limits.
	isMoving bool
}

// flow is the Regions that have the same source store and the same target stores.
type flow struct {
	flowKey
	amount
}

// dependsOn reports whether the flow has too few target stores without the given ones.
func (f *flow) dependsOn(stores storeSet) bool {
	return f.to.without(stores).size() < max(f.competingPeers, 1)
}

// flows keeps flows in insertion order, which makes the forecast deterministic.
type flows struct {
	list  []*flow
	index map[flowKey]*flow
}

func (f *flows) add(key flowKey, a amount) {
	if f.index == nil {
		f.index = make(map[flowKey]*flow)
	}

	if f.index[key] == nil {
		f.index[key] = &flow{flowKey: key}
		f.list = append(f.list, f.index[key])
	}

	f.index[key].add(a)
}

// Bottleneck describes the stores that limit the amount or the speed of a migration.
type Bottleneck struct {
	Stores []cluster.StoreID `json:"stores"`
	// Required is the load that only these stores can take, and Available is their capacity. For space, both are
	// bytes. For time, Required is in Regions (a small one counts as 0.2) and Available in Regions per minute.
	Required  float64 `json:"required"`
	Available float64 `json:"available"`
	// Regions is the unweighted number of Regions in Required.
	Regions int `json:"regions,omitempty"`
	// Leaving is set if Stores are source stores, whose remove-peer limit is the bottleneck.
	Leaving bool `json:"leaving,omitempty"`
	// Surplus is set if Stores must first drop extra peers of the Regions, and their remove-peer limit is
	// the bottleneck.
	Surplus bool `json:"surplus,omitempty"`
}

// allocation is the load that each store receives if PD always selects the emptiest eligible store. The
// slices are indexed by store position.
type allocation struct {
	capacity, load, regions []float64
	// piece is the maximum load assigned in one step.
	piece float64
	// Bottleneck describes the fullest of the stores that the subject Regions depend on.
	Bottleneck
	// full is the set of the stores in Bottleneck.
	full storeSet
	// fullest is the highest ratio of load to capacity of any store.
	fullest float64
}

// Each round allocates a part of every flow, because PD works on all flows concurrently. With these
// values, the result is within a few percent of the optimum.
const (
	rounds = 100
	pieces = 1000
)

// allocate distributes the flows over their target stores. capacity returns the capacity of a store and
// weigh the load of a flow, in the same unit.
func (m *Model) allocate(list []*flow, capacity func(*filteredStore) float64, weigh func(*flow) float64) *allocation {
	alloc := &allocation{
		capacity: lists.Map(m.stores, capacity),
		load:     make([]float64, len(m.stores)),
		regions:  make([]float64, len(m.stores)),
	}

	list = lists.Where(list, func(f *flow) bool {
		return !f.to.isEmpty() && weigh(f) > 0
	})

	allocated := make([]float64, len(list))
	weights := lists.Map(list, weigh)

	for _, weight := range weights {
		alloc.piece += weight / pieces
	}

	for round := 1.0; round <= rounds; round++ {
		for i, f := range list {
			total := weights[i]
			due := total * (round / rounds)

			for allocated[i] < due {
				targets := alloc.emptiest(f)
				part := min(alloc.piece, total-allocated[i]) / float64(len(targets))

				for _, pos := range targets {
					alloc.load[pos] += part
					alloc.regions[pos] += part / total * f.regions
				}

				allocated[i] += alloc.piece
			}
		}
	}

	alloc.findBottleneck(m, list)

	return alloc
}

// emptiest returns the target stores for the next piece of a flow, one per new peer of a Region.
func (alloc *allocation) emptiest(f *flow) (to []int) {
	for range max(f.competingPeers, 1) {
		best, lowestFill := -1, 0.0
		for pos := range f.to.positions() {
			fill := alloc.nextFill(pos)

			isEmptier := best < 0 || fill < lowestFill
			if isEmptier && !slices.Contains(to, pos) {
				best, lowestFill = pos, fill
			}
		}

		if best >= 0 {
			to = append(to, best)
		}
	}

	return to
}

// fill returns a store's ratio of load to capacity. It is 0 without load, even if the capacity is 0.
func (alloc *allocation) fill(pos int) float64 {
	if alloc.load[pos] == 0 {
		return 0
	}

	return alloc.load[pos] / alloc.capacity[pos]
}

// nextFill returns a store's fill after one more piece.
func (alloc *allocation) nextFill(pos int) float64 {
	return (alloc.load[pos] + alloc.piece) / alloc.capacity[pos]
}

// findBottleneck finds the highest level to which a subject flow has filled all its target stores, and
// records the stores at that level. Fuller stores affect only other flows.
func (alloc *allocation) findBottleneck(m *Model, list []*flow) {
	// The allocation is approximate, so stores within 4% of the level count as being at that level.
	const tolerance = 1.04

	level, regions := 0.0, 0.0

	for _, f := range list {
		if !f.isSubject {
			continue
		}

		// Cap the level at the fullest store. Another piece may far exceed the capacity of a nearly full
		// store, even though its actual load fits.
		reached := 0.0
		for pos := range f.to.positions() {
			reached = max(reached, alloc.fill(pos))
		}

		next := alloc.emptiest(f)
		fullestOfNext := next[len(next)-1]
		level = max(level, min(reached, alloc.nextFill(fullestOfNext)))
	}

	for _, s := range m.stores {
		if alloc.load[s.pos] == 0 {
			continue
		}

		fill := alloc.fill(s.pos)
		alloc.fullest = max(alloc.fullest, fill)

		if fill <= level*tolerance && level <= alloc.nextFill(s.pos)*tolerance {
			alloc.full = alloc.full.union(setOf(s))
			alloc.Required += alloc.load[s.pos]
			alloc.Available += alloc.capacity[s.pos]
			regions += alloc.regions[s.pos]
		}
	}

	alloc.Stores = m.ids(alloc.full)
	alloc.Required = math.Round(alloc.Required*1000) / 1000
	alloc.Regions = int(math.Round(regions))
}
