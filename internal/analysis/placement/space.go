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
func (s *Survey) forecastSpace(forecast *Forecast) {
	fitsOnBest, onBest := s.allocateSpace(s.best)
	forecast.EnoughSpace, forecast.SpaceBottleneck = fitsOnBest, onBest.Bottleneck
	forecast.mayOverflow = fitsOnBest != cluster.Yes
	forecast.Zones = s.m.zones(s.balance(onBest, s.best))

	hasTooFewTargets := func(f *flow) bool { return f.to.size() < max(f.competingPeers, 1) }
	if onBest.fullest <= nearlyFull && !slices.ContainsFunc(s.best.list, hasTooFewTargets) {
		return
	}

	fitsAnywhere, anywhere := s.allocateSpace(s.anywhere)
	forecast.EnoughSpace, forecast.SpaceBottleneck = fitsAnywhere, anywhere.Bottleneck

	mayUseWorseLocations := fitsAnywhere == cluster.Yes && fitsOnBest != cluster.Yes
	if !mayUseWorseLocations {
		return
	}

	// Other Regions may fill the only target stores of this flow.
	for _, f := range s.anywhere.list {
		if !f.to.isEmpty() && f.to.isSubsetOf(onBest.full) {
			forecast.EnoughSpace, forecast.SpaceBottleneck = cluster.Inconclusive, onBest.Bottleneck
		}
	}

	if fitsOnBest != cluster.No {
		return
	}

	// The excess puts two replicas into one location.
	forecast.Misplaced, forecast.LowSpaceStores = int64(onBest.Required-onBest.Available), onBest.Stores
	regions := math.Ceil(float64(forecast.Misplaced) / cluster.MiB / max(s.subject.mib, 1) * s.subject.regions)

	for i := range forecast.Exposed {
		if e := &forecast.Exposed[i]; e.DomainKind != "host" {
			e.After.Count = max(e.After.Count, min(e.Now.Count+int(regions), s.regions))
		}
	}
}

// allocateSpace allocates the bytes of the flows and reports whether they fit before the stores are low on
// space. It returns Inconclusive if the margin is small.
func (s *Survey) allocateSpace(all flows) (cluster.Ternary, *allocation) {
	tikvDensity, tiflashDensity := s.m.density(cluster.TiKV), s.m.density(cluster.TiFlash)

	alloc := s.m.allocate(all.list, s.usableSpace, func(f *flow) float64 {
		bytes := max(f.mib*cluster.MiB, 1)
		if f.from.Engine() == cluster.TiKV {
			return bytes * tikvDensity
		}

		return bytes * tiflashDensity
	})

	// The last Region on each store may exceed the threshold and be larger than average. The data may also
	// need less space after the move.
	slackPerStore := 2 * s.total.mib / s.total.regions * cluster.MiB

	switch {
	case alloc.Required <= alloc.Available*nearlyFull:
		return cluster.Yes, alloc
	case alloc.Required/max(1, tikvDensity, tiflashDensity) > alloc.Available+slackPerStore*float64(len(alloc.Stores)):
		return cluster.No, alloc
	}

	return cluster.Inconclusive, alloc
}

// usableSpace returns a lower bound on the bytes a store can receive, since PD rounds its figures. PD's
// filter accepts a store that reports no capacity, and one with few Regions while it has some free space.
func (s *Survey) usableSpace(store *filteredStore) float64 {
	conf := s.m.snap.Schedule
	if store.DiskUsed(0) == 0 || conf == nil {
		return math.MaxInt64
	}

	reserve := float64(store.Capacity.AtMost()) * (1 - conf.LowSpaceRatio)
	if store.RegionCount+int(s.total.regions) < cluster.FewRegions {
		reserve = min(reserve, cluster.FewRegionsSpace)
	}

	return max(0, float64(store.Available.AtLeast())-reserve)
}

// density returns the ratio of disk usage to Region size, which PD reports uncompressed, for an engine.
// Offline stores are only a fallback because they retain files of migrated Regions.
func (m *Model) density(engine cluster.Engine) float64 {
	const (
		reliableStoreSize = 10 << 30 // above this many bytes per store, other files are negligible
		maxDensity        = 1.3      // the highest ratio measured on a real TiKV
	)

	// With little data, other files inflate the ratio, so it is capped at 1.
	smallSampleDensity := 0.0

	// The first pass excludes the Offline stores, and the second includes them.
	for _, excludedState := range []string{cluster.StateOffline, cluster.StateTombstone} {
		var size, used, reliableSize float64

		for _, s := range m.stores {
			if s.Used.Known && !s.Gone() && s.StateName != excludedState && s.Engine() == engine {
				size += float64(s.RegionSizeMiB) * cluster.MiB
				used += float64(s.Used.AtMost())
				reliableSize += reliableStoreSize
			}
		}

		if size == 0 || used == 0 {
			continue
		}

		if size >= reliableSize {
			return max(smallSampleDensity, min(used/size, maxDensity))
		}

		if smallSampleDensity == 0 {
			smallSampleDensity = min(used/size, 1)
		}
	}

	if smallSampleDensity == 0 {
		return 1
	}

	return smallSampleDensity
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

// ZonesWithTargets returns the Zones that result if Regions go to the given target stores wherever
// the placement rules allow that. ok is false if the data does not fit that way.
func (fc *Forecast) ZonesWithTargets(targets []cluster.StoreID) (zones []Zone, ok bool) {
	s := fc.survey
	if s == nil {
		return fc.Zones, true
	}

	var directed flows

	for _, f := range s.best.list {
		key := f.flowKey

		named := s.m.filter(f.to, func(store *filteredStore) bool { return slices.Contains(targets, store.ID) })
		if named.size() >= max(f.competingPeers, 1) {
			key.to = named
		}

		directed.add(key, f.amount)
	}

	fits, alloc := s.allocateSpace(directed)

	return s.m.zones(s.balance(alloc, directed)), fits != cluster.No
}

func (m *Model) zones(alloc *allocation) (zones []Zone) {
	for _, s := range lists.Where(m.stores, func(s *filteredStore) bool { return !s.Gone() }) {
		name, _, _ := strings.Cut(m.snap.Zone(s.Store), "/")

		i := slices.IndexFunc(zones, func(z Zone) bool {
			return z.Name == name && z.Engine == s.Engine() && z.weight() == s.weight()
		})
		if i < 0 {
			i = len(zones)
			zones = append(zones, Zone{Name: name, Engine: s.Engine(), Weight: s.RegionWeight})
		}

		if m.dead.contains(s) {
			continue // its statistics are stale
		}

		z := &zones[i]
		z.Now.add(s, 0, 0)

		if s.stays() {
			z.After.add(s, alloc.regions[s.pos], alloc.load[s.pos])
			z.IsTarget = z.IsTarget || alloc.regions[s.pos] > 0
		}
	}

	slices.SortFunc(zones, func(a, b Zone) int {
		return cmp.Or(cmp.Compare(b.Engine, a.Engine), cmp.Compare(a.Name, b.Name), cmp.Compare(b.weight(), a.weight()))
	})

	return zones
}

// TiFlash counts the live TiFlash stores in zones where TiFlash has replicas.
func (fc *Forecast) TiFlash() (now, after int) {
	for _, z := range fc.Zones {
		if z.Engine == cluster.TiFlash && z.Now.Regions+z.After.Regions > 0 {
			now += z.Now.Stores
			after += z.After.Stores
		}
	}

	return now, after
}
