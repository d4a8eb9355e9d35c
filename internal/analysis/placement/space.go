package placement

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// nearlyFull is the share of the available space above which a fit is uncertain, because PD does not
// distribute Regions optimally.
const nearlyFull = 0.85

// forecastSpace determines whether the data fits. PD fills the best-isolated stores until they are low on
// space, then uses stores in the same location as another peer.
func (s *Survey) forecastSpace(o *Forecast) {
	best, crowded := s.allocateSpace(s.best)
	o.EnoughSpace, o.SpaceBottleneck, o.mayOverflow = best, crowded.Bottleneck, best != cluster.Yes
	o.Zones = s.m.zones(s.balance(crowded, s.best))

	needsOthers := func(f *flow) bool { return f.dependsOn(storeSet{}) }
	if crowded.fullest <= nearlyFull && !slices.ContainsFunc(s.best.list, needsOthers) {
		return
	}

	room, full := s.allocateSpace(s.anywhere)
	o.EnoughSpace, o.SpaceBottleneck = room, full.Bottleneck

	if room != cluster.Yes || best == cluster.Yes {
		return
	}

	// Other Regions may fill the only target stores of this flow.
	for _, f := range s.anywhere.list {
		if !f.to.isEmpty() && f.to.isSubsetOf(crowded.full) {
			o.EnoughSpace, o.SpaceBottleneck = cluster.Inconclusive, crowded.Bottleneck
		}
	}

	if best != cluster.No {
		return
	}

	// The excess puts two replicas into one location.
	o.Misplaced, o.LowSpaceStores = int64(crowded.Required-crowded.Available), crowded.Stores
	regions := math.Ceil(float64(o.Misplaced) / cluster.MiB / max(s.asked.mib, 1) * s.asked.regions)

	for i := range o.Exposed {
		if e := &o.Exposed[i]; e.DomainKind != "host" {
			e.After.Count = max(e.After.Count, e.Now.Count+int(regions))
		}
	}
}

// allocateSpace allocates the bytes of the flows and reports whether they fit before the stores are low on
// space. It returns Inconclusive if the margin is small.
func (s *Survey) allocateSpace(all flows) (cluster.Ternary, *allocation) {
	tikv, tiflash := s.m.density(cluster.TiKV), s.m.density(cluster.TiFlash)

	alloc := s.m.allocate(all.list, s.usableSpace, func(f *flow) float64 {
		bytes := max(f.mib*cluster.MiB, 1)
		if f.from.Engine() == cluster.TiKV {
			return bytes * tikv
		}

		return bytes * tiflash
	})

	// The last Region on each store may exceed the threshold and be larger than average. The data may also
	// need less space after the move.
	last := 2 * s.total.mib / s.total.regions * cluster.MiB

	switch {
	case alloc.Required <= alloc.Available*nearlyFull:
		return cluster.Yes, alloc
	case alloc.Required/max(1, tikv, tiflash) > alloc.Available+last*float64(len(alloc.Stores)):
		return cluster.No, alloc
	}

	return cluster.Inconclusive, alloc
}

// usableSpace returns a lower bound on the bytes a store can receive, since PD rounds its figures. PD's
// filter accepts a store that reports no capacity, and one with few Regions while it has some free space.
func (s *Survey) usableSpace(one *filteredStore) float64 {
	conf := s.m.snap.Schedule
	if one.DiskUsed(0) == 0 || conf == nil {
		return math.MaxInt64
	}

	reserve := float64(one.Capacity.AtMost()) * (1 - conf.LowSpaceRatio)
	if one.RegionCount+int(s.total.regions) < cluster.FewRegions {
		reserve = min(reserve, cluster.FewRegionsSpace)
	}

	return max(0, float64(one.Available.AtLeast())-reserve)
}

// density returns the ratio of disk usage to Region size, which PD reports uncompressed, for an engine.
// Offline stores are only a fallback because they retain files of migrated Regions.
func (m *Model) density(engine cluster.Engine) float64 {
	const (
		muchData   = 10 << 30 // above this many bytes per store, other files are negligible
		maxDensity = 1.3      // the highest ratio measured on a real TiKV
	)

	most := 0.0

	for _, without := range []string{cluster.StateOffline, cluster.StateTombstone} {
		var size, used, much float64

		for _, s := range m.stores {
			if s.Used.Known && !s.Gone() && s.StateName != without && s.Engine() == engine {
				size += float64(s.RegionSizeMiB) * cluster.MiB
				used += float64(s.Used.AtMost())
				much += muchData
			}
		}

		switch {
		case size == 0 || used == 0:
		case size < much:
			most = cmp.Or(most, min(used/size, 1))
		default:
			return max(most, min(used/size, maxDensity))
		}
	}

	return cmp.Or(most, 1)
}

// Zone describes the live stores of one engine that share their top-level location label and their Region weight.
type Zone struct {
	// Name is "" for stores without location labels.
	Name   string         `json:"zone"`
	Engine cluster.Engine `json:"engine"`
	// Weight is the Region weight of the stores. It is absent for the default of 1.
	Weight *float64 `json:"region_weight,omitempty"`
	Now    Load     `json:"now"`
	// After is a forecast in which stores receive data in proportion to their free space. If the target stores differ
	// in weight, it is the state after PD has balanced them.
	After Load `json:"after"`
	// IsTarget is set if Regions move to its stores.
	IsTarget bool `json:"is_target"`
}

func (z *Zone) weight() float64 {
	if z.Weight == nil {
		return 1
	}

	return *z.Weight
}

// Load describes the data on the stores of a zone.
type Load struct {
	Stores int `json:"stores"`
	// Regions is the mean number of Regions per store. In the forecast for a zone that receives Regions,
	// it counts only the stores that receive some.
	Regions int `json:"regions_per_store"`
	// Disk is the used fraction of the fullest disk, and Fullest is its store. Both are 0 if unknown.
	Disk    float64         `json:"disk_used"`
	Fullest cluster.StoreID `json:"fullest_store,omitempty"`

	idle, receiving regionTotal
}

// regionTotal is the number of Regions on a number of stores.
type regionTotal struct{ regions, stores float64 }

// add includes a store with the given number of Regions and returns the new mean.
func (t *regionTotal) add(regions float64) int {
	t.regions += regions
	t.stores++

	return int(math.Round(t.regions / t.stores))
}

// add includes a store that receives the given number of additional Regions and bytes.
func (l *Load) add(s *filteredStore, regions, bytes float64) {
	l.Stores++

	if total := float64(s.RegionCount) + regions; regions > 0 {
		l.Regions = l.receiving.add(total)
	} else if l.receiving.stores == 0 {
		l.Regions = l.idle.add(total)
	}

	if disk := s.DiskUsed(bytes); disk > l.Disk {
		l.Disk, l.Fullest = disk, s.ID
	}
}

// Zones returns the current load of each zone, TiKV first.
func Zones(snap *cluster.Snapshot) []Zone {
	return New(snap, nil, nil).NewSurvey().Forecast().Zones
}

// ZonesWithTargets returns the Zones that result if Regions go to other stores than the targets only where
// the placement rules need that. ok is false if the data does not fit that way.
func (o *Forecast) ZonesWithTargets(targets []cluster.StoreID) (zones []Zone, ok bool) {
	s := o.survey
	if s == nil {
		return o.Zones, true
	}

	var directed flows

	for _, f := range s.best.list {
		way := f.flowKey

		named := s.m.filter(f.to, func(one *filteredStore) bool { return slices.Contains(targets, one.ID) })
		if named.size() >= max(f.rivals, 1) {
			way.to = named
		}

		directed.add(way, f.amount)
	}

	room, alloc := s.allocateSpace(directed)

	return s.m.zones(s.balance(alloc, directed)), room != cluster.No
}

func (m *Model) zones(alloc *allocation) (zones []Zone) {
	for _, s := range lists.Where(m.stores, func(s *filteredStore) bool { return !s.Gone() }) {
		name, _, _ := strings.Cut(m.snap.Zone(s.Store), "/")

		i := slices.IndexFunc(zones, func(z Zone) bool {
			return z.Name == name && z.Engine == s.Engine() && z.weight() == s.weight()
		})
		if i < 0 {
			i, zones = len(zones), append(zones, Zone{Name: name, Engine: s.Engine(), Weight: s.RegionWeight})
		}

		if m.dead.contains(s) {
			continue // its statistics are stale
		}

		z := &zones[i]
		z.Now.add(s, 0, 0)

		if s.stays() {
			z.After.add(s, alloc.regions[s.at], alloc.load[s.at])
			z.IsTarget = z.IsTarget || alloc.regions[s.at] > 0
		}
	}

	slices.SortFunc(zones, func(a, b Zone) int {
		return cmp.Or(cmp.Compare(b.Engine, a.Engine), cmp.Compare(a.Name, b.Name), cmp.Compare(b.weight(), a.weight()))
	})

	return zones
}

// TiFlash counts the live TiFlash stores in zones where TiFlash has replicas.
func (o *Forecast) TiFlash() (now, after int) {
	for _, z := range o.Zones {
		if z.Engine == cluster.TiFlash && z.Now.Regions+z.After.Regions > 0 {
			now += z.Now.Stores
			after += z.After.Stores
		}
	}

	return now, after
}
