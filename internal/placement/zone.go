package placement

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"ebb/internal/cluster"
)

// Zone is the stores of one engine that share their widest location label. Only live ones count.
type Zone struct {
	// Name is "" for stores without location labels.
	Name   string         `json:"zone"`
	Engine cluster.Engine `json:"engine"`
	Now    Load           `json:"now"`
	// After is a forecast: the more room a store has, the more it receives.
	After Load `json:"afterwards"`
	// Receives is set if Regions move to its stores.
	Receives bool `json:"receives"`
}

// Load is how much the stores of a zone hold.
type Load struct {
	Stores int `json:"stores"`
	// Regions is the mean number on a store.
	Regions int `json:"regions_per_store"`
	// Disk is the used share of the fullest disk, and Fullest its store; 0 if PD does not tell.
	Disk    float64         `json:"disk_used"`
	Fullest cluster.StoreID `json:"fullest_store,omitempty"`

	regions float64 // on all stores
}

func (l *Load) add(id cluster.StoreID, regions, disk float64) {
	l.Stores++
	l.regions += regions
	l.Regions = int(math.Round(l.regions / float64(l.Stores)))
	if disk > l.Disk {
		l.Disk, l.Fullest = disk, id
	}
}

// ZoneName returns the widest part of a location: "z1" of "z1/rack2".
func ZoneName(location string) string {
	name, _, _ := strings.Cut(location, "/")
	return name
}

// TiFlash counts the live TiFlash stores in zones where TiFlash has replicas.
func (o *Outlook) TiFlash() (now, after int) {
	for _, z := range o.Zones {
		if z.Engine == cluster.TiFlash && z.Now.Regions+z.After.Regions > 0 {
			now += z.Now.Stores
			after += z.After.Stores
		}
	}

	return now, after
}

// Zones returns the zones as they are, TiKV first.
func Zones(snap *cluster.Snapshot) []Zone { return New(snap, nil, nil).NewSurvey().zones() }

func (s *Survey) zones() (zones []Zone) {
	bytes := s.received(s.mostBytes)
	regions := s.received(func(g *Group) float64 { return float64(g.Regions.Count) })

	for at, store := range s.m.stores {
		if store.Gone() {
			continue
		}

		name, engine := ZoneName(s.m.snap.Zone(store.Store)), store.Engine()
		i := slices.IndexFunc(zones, func(z Zone) bool { return z.Name == name && z.Engine == engine })
		if i < 0 {
			i, zones = len(zones), append(zones, Zone{Name: name, Engine: engine})
		}

		if s.m.dead.has(at) {
			continue // its figures are old
		}

		z, has := &zones[i], float64(store.RegionCount)
		z.Now.add(store.ID, has, store.DiskUsed(0))

		if store.stays() {
			z.After.add(store.ID, has+regions[at], store.DiskUsed(bytes[at]))
			z.Receives = z.Receives || regions[at] > 0
		}
	}

	slices.SortFunc(zones, func(a, b Zone) int {
		return cmp.Or(cmp.Compare(b.Engine, a.Engine), cmp.Compare(a.Name, b.Name))
	})

	return zones
}

// received returns how much each store receives, by position, if the best stores take all.
func (s *Survey) received(amount func(*Group) float64) []float64 {
	room, _ := s.rooms()
	for at := range room {
		room[at]++ // also a full one, so that the forecast shows what it would need
	}

	return spread(s.demands(amount, (*Group).bestStores), room).received
}
