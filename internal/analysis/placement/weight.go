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
		if leader, region := s.Weights(); s.stays() && (leader != 1 || region != 1) {
			list = append(list, StoreWeights{s.ID, s.Engine(), leader, region})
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
// Weights change neither whether the data fits nor the duration. They are no filter: PD selects even a store of
// weight 0 while the others are full or out of tokens, and moves those Regions again later.
func (s *Survey) balance(alloc *allocation, all flows) *allocation {
	if !slices.ContainsFunc(s.m.stores, func(one *filteredStore) bool { return one.weight() != 1 }) {
		return alloc
	}

	balanced := &allocation{load: slices.Clone(alloc.load), regions: slices.Clone(alloc.regions)}

	for _, pool := range findPools(all.list) {
		stores := lists.Map(slices.Collect(pool.positions()), func(at int) *filteredStore { return s.m.stores[at] })
		if slices.ContainsFunc(stores, func(one *filteredStore) bool { return one.weight() != stores[0].weight() }) {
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
		targets[f.from.at] = targets[f.from.at].union(f.to)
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

	for i, one := range stores {
		total += float64(one.RegionCount) + alloc.regions[one.at]
		added += alloc.regions[one.at]
		addedBytes += alloc.load[one.at]

		zoneOf[i], _, _ = strings.Cut(s.m.snap.Zone(one.Store), "/")
		inZone[zoneOf[i]] = 0
	}

	if added == 0 {
		return
	}

	// A store has at most one peer of each Region, and balancing does not put more peers into one zone than needed.
	perStore := max(s.m.regionCount(), 1)
	perZone := perStore * math.Ceil(math.Round(total)/perStore/float64(len(inZone)))

	piece := max(1, total/(pieces*4))
	mib, bytes := max(s.total.mib/s.total.regions, 1), addedBytes/added
	counts := make([]float64, len(stores))

	// nextScore returns the score of a store with one more piece, or infinity if the store cannot take it.
	nextScore := func(i int) float64 {
		one, n := stores[i], counts[i]+piece

		more := (counts[i] - float64(one.RegionCount)) * bytes
		if counts[i] >= perStore || more > s.usableSpace(one) {
			return math.Inf(1)
		}

		return s.m.regionScore(one, n*mib, more+piece*bytes)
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

		part := min(piece, left, perStore-counts[i], perZone-inZone[zoneOf[i]])
		if part <= 0 {
			scores[i] = math.Inf(1)
			continue
		}

		counts[i] += part
		inZone[zoneOf[i]] += part
		left = math.Round((left-part)*1000) / 1000
		scores[i] = nextScore(i)
	}

	for i, one := range stores {
		alloc.regions[one.at] = counts[i] - float64(one.RegionCount)
		alloc.load[one.at] = alloc.regions[one.at] * bytes
	}
}

// regionCount estimates the number of Regions in the cluster from the counts of the stores.
func (m *Model) regionCount() float64 {
	leaders, most := 0, 0

	for _, s := range m.stores {
		if !s.Gone() {
			leaders, most = leaders+s.LeaderCount, max(most, s.RegionCount)
		}
	}

	return float64(max(leaders, most))
}

// regionScore returns PD's score of a store that has mib MiB of Regions after it has received more bytes. PD prefers
// the store with the lowest score. The formula is that of region-score-formula-version v2, the default since 5.0
// (pkg/core/store.go, PD 8.5.7).
func (m *Model) regionScore(s *filteredStore, mib, more float64) float64 {
	const (
		bytesPerGiB = 1 << 30
		minWeight   = 1e-6
		// spaceFactor scales the influence of free space. Below reserveGiB, free space outweighs the Region size.
		spaceFactor, reserveGiB, lowSpaceScore = 256, 50, 1e10
	)

	capacity := float64(s.Capacity.Bytes) / bytesPerGiB
	free := min(capacity, (float64(s.Available.Bytes)-more)/bytesPerGiB)

	reserve := float64(reserveGiB)
	if conf := m.snap.Schedule; conf != nil {
		reserve = max(reserve, capacity*(1-conf.LowSpaceRatio))
	}

	score := mib

	switch spare := free - reserve + 1; {
	case capacity < 1:
	case free > reserve:
		score *= 1 + spaceFactor*math.Log(capacity/spare)/(capacity-spare)
	default:
		score = mib*(1+spaceFactor*math.Log(capacity)/capacity) + lowSpaceScore*(1-free/reserve)
	}

	return score / max(s.weight(), minWeight)
}
