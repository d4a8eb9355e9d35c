package placement

import (
	"maps"
	"math"
	"slices"
	"strings"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// StoreWeights are the weights of a store. The default of each is 1.
type StoreWeights struct {
	Store  cluster.StoreID `json:"store_id"`
	Engine cluster.Engine  `json:"engine"`
	Leader float64         `json:"leader_weight"`
	Region float64         `json:"region_weight"`
}

func (m *Model) unusualWeights() (list []StoreWeights) {
	for _, s := range m.stores {
		leader, region := s.Weights()

		isDefault := leader == 1 && region == 1
		if s.stays() && !isDefault {
			list = append(list, StoreWeights{Store: s.ID, Engine: s.Engine(), Leader: leader, Region: region})
		}
	}

	return list
}

// weight returns the Region weight of the store.
func (s *filteredStore) weight() float64 {
	_, region := s.Weights()

	return region
}

// balance returns the allocation after PD has balanced the target stores that differ in weight. The load of a store
// is negative if it loses Regions.
//
// Weights change neither whether the data fits nor the duration. They are not a filter: PD selects even a store of
// weight 0 while the others are full or out of tokens, and moves those Regions again later.
func (s *Survey) balance(alloc *allocation, all flows) *allocation {
	if !slices.ContainsFunc(s.m.stores, func(store *filteredStore) bool { return store.weight() != 1 }) {
		return alloc
	}

	balanced := &allocation{load: slices.Clone(alloc.load), regions: slices.Clone(alloc.regions)}

	for _, pool := range findPools(all.list) {
		stores := lists.Map(slices.Collect(pool.positions()), func(pos int) *filteredStore { return s.m.stores[pos] })
		if slices.ContainsFunc(stores, func(store *filteredStore) bool { return store.weight() != stores[0].weight() }) {
			s.balancePool(balanced, stores)
		}
	}

	return balanced
}

// findPools returns the disjoint sets of target stores among which PD can balance Regions. Two stores are in the same
// set if both can replace the same store.
func findPools(list []*flow) (pools []storeSet) {
	targets := make(map[int]storeSet)
	for _, f := range list {
		targets[f.from.pos] = targets[f.from.pos].union(f.to)
	}

	for _, from := range slices.Sorted(maps.Keys(targets)) {
		merged := targets[from]
		for _, pool := range lists.Where(pools, merged.intersects) {
			merged = merged.union(pool)
		}

		pools = append(lists.Without(pools, merged.intersects), merged)
	}

	return pools
}

// balancePool distributes all Regions of the stores again, piece by piece, to the store with the lowest score. It
// leaves alloc unchanged if they do not fit.
func (s *Survey) balancePool(alloc *allocation, stores []*filteredStore) {
	var total, added, addedBytes float64

	zoneOf, inZone := make([]string, len(stores)), make(map[string]float64)

	for i, store := range stores {
		total += float64(store.RegionCount) + alloc.regions[store.pos]
		added += alloc.regions[store.pos]
		addedBytes += alloc.load[store.pos]

		zoneOf[i], _, _ = strings.Cut(s.m.snap.Zone(store.Store), "/")
		inZone[zoneOf[i]] = 0
	}

	if added == 0 {
		return
	}

	// A store has at most one peer of each Region, and balancing does not put more peers into one zone than needed.
	maxPerStore := max(s.m.regionCount(), 1)
	maxPerZone := maxPerStore * math.Ceil(math.Round(total)/maxPerStore/float64(len(inZone)))

	piece := max(1, total/(pieces*4))
	regionMiB, regionBytes := max(s.total.mib/s.total.regions, 1), addedBytes/added
	counts := make([]float64, len(stores))

	// nextScore returns the score of a store with one more piece, or infinity if the store cannot take it.
	nextScore := func(i int) float64 {
		store, n := stores[i], counts[i]+piece

		receivedBytes := (counts[i] - float64(store.RegionCount)) * regionBytes
		if counts[i] >= maxPerStore || receivedBytes > s.usableSpace(store) {
			return math.Inf(1)
		}

		return s.m.regionScore(store, n*regionMiB, receivedBytes+piece*regionBytes)
	}

	scores := make([]float64, len(stores))
	for i := range stores {
		scores[i] = nextScore(i)
	}

	for left := math.Round(total); left > 0; {
		i := slices.Index(scores, slices.Min(scores))
		if math.IsInf(scores[i], 1) {
			return
		}

		part := min(piece, left, maxPerStore-counts[i], maxPerZone-inZone[zoneOf[i]])
		if part <= 0 {
			scores[i] = math.Inf(1)
			continue
		}

		counts[i] += part
		inZone[zoneOf[i]] += part
		left = math.Round((left-part)*1000) / 1000
		scores[i] = nextScore(i)
	}

	for i, store := range stores {
		alloc.regions[store.pos] = counts[i] - float64(store.RegionCount)
		alloc.load[store.pos] = alloc.regions[store.pos] * regionBytes
	}
}

// regionCount estimates the number of Regions in the cluster from the counts of the stores.
func (m *Model) regionCount() float64 {
	leaders, maxPeersOnStore := 0, 0

	for _, s := range m.stores {
		if !s.Gone() {
			leaders, maxPeersOnStore = leaders+s.LeaderCount, max(maxPeersOnStore, s.RegionCount)
		}
	}

	return float64(max(leaders, maxPeersOnStore))
}

// regionScore returns PD's score of a store that has mib MiB of Regions after it has grown by receivedBytes. PD prefers
// the store with the lowest score. The formula is that of region-score-formula-version v2, the default since 5.0
// (pkg/core/store.go, PD 8.5.7).
func (m *Model) regionScore(s *filteredStore, mib, receivedBytes float64) float64 {
	const (
		bytesPerGiB = 1 << 30
		minWeight   = 1e-6
		// spaceFactor scales the influence of free space. Below reserveGiB, free space outweighs the Region size.
		spaceFactor, reserveGiB, lowSpaceScore = 256, 50, 1e10
	)

	capacity := float64(s.Capacity.Bytes) / bytesPerGiB
	free := min(capacity, (float64(s.Available.Bytes)-receivedBytes)/bytesPerGiB)

	reserve := float64(reserveGiB)
	if conf := m.snap.Schedule; conf != nil {
		reserve = max(reserve, capacity*(1-conf.LowSpaceRatio))
	}

	var score float64

	switch {
	case capacity < 1:
		score = mib
	case free > reserve:
		spare := free - reserve + 1
		score = mib * (1 + spaceFactor*math.Log(capacity/spare)/(capacity-spare))
	default:
		score = mib*(1+spaceFactor*math.Log(capacity)/capacity) + lowSpaceScore*(1-free/reserve)
	}

	return score / max(s.weight(), minWeight)
}
