package placement

import (
	"math"
	"slices"

	"ebb/internal/cluster"
)

// bounds are the least and the most that a number can be.
type bounds struct{ least, most float64 }

// nearlyFull is how much of their room stores can get until it is close: PD does not deal out
// the Regions as well as can be.
const nearlyFull = 0.85

// judgeRoom says whether the data fits. It goes to the stores at the best location until these
// are low on space, and then next to another peer of its Region.
func (s *Survey) judgeRoom(o *Outlook) {
	// Mostly all fits at the best locations, which is much quicker to find out.
	room, _ := s.rooms()
	all := spread(s.demands(s.mostBytes, (*Group).bestStores), room)

	needsOthers := func(g *Group) bool { return g.Place != nil && g.receivers.size() < max(g.rivals, 1) }
	if all.fullest <= nearlyFull && !slices.ContainsFunc(s.groups, needsOthers) {
		o.Room, o.Full = cluster.Yes, s.bottleneck(all)
		return
	}

	best, crowded := s.fits((*Group).bestStores)
	anywhere, full := s.fits((*Group).anyStores)
	o.Room, o.Full = anywhere, s.bottleneck(full)

	if anywhere != cluster.Yes || best == cluster.Yes {
		return
	}

	if best == cluster.No {
		o.Misplaced, o.Crowded = int64(crowded.need-crowded.have), s.m.ids(crowded.tight)
	}

	// Other Regions can fill the only stores that some have.
	confined := func(g *Group) bool { return g.anyStores() != "" && g.anyStores().without(crowded.tight) == "" }
	if slices.ContainsFunc(s.groups, confined) {
		o.Room, o.Full = cluster.CannotTell, s.bottleneck(crowded)
	}
}

// fits says whether the data fits on the stores that it can go to; CannotTell where it is close.
func (s *Survey) fits(to func(*Group) storeSet) (cluster.Answer, distribution) {
	least, most := s.rooms()
	worst := spreadAsked(s.demands(s.mostBytes, to), least)
	if worst.fullest <= nearlyFull {
		return cluster.Yes, worst
	}

	// The last Region of each store may exceed its room, and can be larger than others.
	total := s.total()
	last := 2 * float64(total.MiB) / float64(total.Regions.Count) * cluster.MiB

	best := spreadAsked(s.demands(s.leastBytes, to), most)
	if best.need > best.have+last*float64(best.tight.size()) {
		return cluster.No, best
	}

	return cluster.CannotTell, worst
}

func (s *Survey) leastBytes(g *Group) float64 {
	return float64(g.MiB) * cluster.MiB * s.m.store(g.Store).density.least
}

func (s *Survey) mostBytes(g *Group) float64 {
	return float64(g.MiB) * cluster.MiB * s.m.store(g.Store).density.most
}

// rooms returns how many bytes each store takes until PD calls it low on space, by position.
func (s *Survey) rooms() (least, most []float64) {
	coming := s.total().Regions.Count
	for _, store := range s.m.stores {
		room := roomOf(store.Store, s.m.snap.Schedule, coming)
		least, most = append(least, max(0, room.least)), append(most, max(0, room.most))
	}

	return least, most
}

// roomOf goes by the precision of what the store reported. PD lets a store pass that reported no
// capacity, and one with few Regions as long as there is some space.
func roomOf(s *cluster.Store, conf *cluster.ScheduleConfig, coming int) bounds {
	if !s.Capacity.Known || !s.Available.Known || s.Capacity.Bytes == 0 || conf == nil {
		return bounds{math.MaxInt64, math.MaxInt64}
	}

	share := 1 - conf.LowSpaceRatio
	reserve := bounds{float64(s.Capacity.AtLeast()) * share, float64(s.Capacity.AtMost()) * share}
	if s.RegionCount < cluster.FewRegions {
		reserve.least = min(reserve.least, cluster.FewRegionsSpace)
	}

	if s.RegionCount+coming < cluster.FewRegions {
		reserve.most = min(reserve.most, cluster.FewRegionsSpace)
	}

	return bounds{float64(s.Available.AtLeast()) - reserve.most, float64(s.Available.AtMost()) - reserve.least}
}

const (
	// muchData is from how many bytes on a store its other files no longer matter.
	muchData = 10 << 30
	// maxDensity is the most that real TiKV used for a byte of its Regions.
	maxDensity = 1.3
)

// addDensities finds out how many bytes on disk a byte of a Region takes. PD adds up sizes before
// compression, so it can be less than one.
func (m *Model) addDensities() {
	byEngine := make(map[cluster.Engine][]*store)
	for _, s := range m.stores {
		byEngine[s.Engine()] = append(byEngine[s.Engine()], s)
	}

	for _, stores := range byEngine {
		least := min(1, density(stores, 0, 1))
		most := max(least, min(maxDensity, density(stores, muchData, 0)))
		for _, s := range stores {
			s.density = bounds{least, most}
		}
	}
}

// density returns the bytes that stores use for a byte of their Regions, or otherwise if they hold
// fewer bytes than enough in the mean. Offline stores count only for want of others: they keep
// files of Regions that have left.
func density(stores []*store, enough, otherwise float64) float64 {
	all := those(stores, func(s *store) bool { return !s.Gone() && s.Used.Known })
	staying := those(all, func(s *store) bool { return s.StateName != cluster.StateOffline })

	for _, sample := range [][]*store{staying, all} {
		size, used := 0.0, 0.0
		for _, s := range sample {
			size += float64(s.RegionSizeMiB) * cluster.MiB
			used += float64(s.Used.AtMost())
		}

		if size > 0 && size >= enough*float64(len(sample)) {
			return used / size
		}
	}

	return otherwise
}
