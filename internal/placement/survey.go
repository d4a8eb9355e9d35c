package placement

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"

	"ebb/internal/cluster"
)

// Survey puts the Regions of the leaving stores into groups. Its size grows with the
// ways in which Regions lie, not with their number. Several goroutines may add to it.
type Survey struct {
	m  *Model
	mu sync.Mutex

	groups []*Group
	index  map[lot]*Group
	// exposed has an entry for each level of the model.
	exposed []Exposure
}

// Group is Regions with the same fate on the same store.
type Group struct {
	lot
	Regions cluster.RegionCount
	MiB     int64
	// Cost is how much the Regions count against store limits.
	Cost float64
	// unsized Regions have had no heartbeat since PD started.
	unsized int
	// receivers are the live stores that PD chooses from. PD may wait for a dead one, which
	// receives nothing all the same.
	receivers storeSet
}

// lot is what the Regions of a group have in common.
type lot struct {
	Store cluster.StoreID
	Fate
	// other is set if the store is not asked about, and PD empties it anyway.
	other bool
}

// NewSurvey returns an empty survey.
func (m *Model) NewSurvey() *Survey {
	s := &Survey{m: m, index: make(map[lot]*Group)}
	for _, l := range m.levels {
		s.exposed = append(s.exposed, Exposure{Of: l.of, Places: l.places})
	}

	return s
}

// RegionReader streams the Regions with a peer on a store. An error ends it.
type RegionReader interface {
	RegionsOfStore(ctx context.Context, id cluster.StoreID) iter.Seq2[cluster.Region, error]
}

// Read surveys all Regions of some stores.
func (m *Model) Read(ctx context.Context, pd RegionReader, stores []cluster.StoreID) (*Survey, error) {
	s := m.NewSurvey()
	for _, id := range stores {
		for r, err := range pd.RegionsOfStore(ctx, id) {
			if err != nil {
				return nil, fmt.Errorf("read the Regions of store %d: %w", id, err)
			}

			s.Add(&r, id)
		}
	}

	return s, nil
}

// Add judges a Region that has a peer on the store, and counts it.
func (s *Survey) Add(r *cluster.Region, id cluster.StoreID) {
	g := s.count(r, lot{Store: id, Fate: s.m.Judge(r, id)})
	s.expose(r, id, g.receivers)
}

// AddLacking counts a Region that has fewer peers than its rules ask for, on no store.
func (s *Survey) AddLacking(r *cluster.Region) {
	if f, ok := s.m.Lacking(r); ok {
		s.count(r, lot{Fate: f})
	}
}

// AddOther is Add for a store that PD empties anyway. Its Regions need the same room and the
// same limits. What holds them up counts only if it is new, and the store is Offline: today is
// the model in which the stores of the survey stay.
func (s *Survey) AddOther(r *cluster.Region, id cluster.StoreID, today *Model) {
	f := s.m.Judge(r, id)
	if f.Reason == Staying {
		return
	}

	heldUp := f.Reason != Waiting && f.Reason != Moving
	if heldUp && (s.m.store(id).State == cluster.Up || today.Judge(r, id).Reason == f.Reason) {
		if f.Reason.Lasts() != cluster.No {
			return
		}

		f.Reason = Waiting
	}

	s.count(r, lot{Store: id, Fate: f, other: true})
}

func (s *Survey) count(r *cluster.Region, l lot) *Group {
	if !l.lacksStore() {
		l.Rule = nil // fewer groups
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	g := s.index[l]
	if g == nil {
		g = &Group{lot: l}
		if l.Place != nil {
			g.receivers = l.Place.best.without(s.m.dead)
		}

		s.index[l], s.groups = g, append(s.groups, g)
	}

	g.Regions.Add(r.ID)
	g.MiB += r.ApproximateSizeMiB
	g.Cost += cost(r.ApproximateSizeMiB)
	if r.ApproximateSizeMiB <= 0 {
		g.unsized++
	}

	return g
}

// lacksStore reports whether no store takes the peer now.
func (f *Fate) lacksStore() bool { return f.Reason == NoTarget || f.Reason == TargetBusy }

// Groups returns all groups, those with the most Regions first.
func (s *Survey) Groups() []*Group {
	return slices.SortedFunc(slices.Values(s.groups), func(a, b *Group) int {
		return cmp.Or(cmp.Compare(b.Regions.Count, a.Regions.Count),
			cmp.Compare(a.Regions.Examples[0], b.Regions.Examples[0]))
	})
}

// sum adds up the groups for which keep is true. It returns them as one.
func (s *Survey) sum(keep func(*Group) bool) (total Group) {
	for _, g := range s.groups {
		if keep(g) {
			total.Regions.Count += g.Regions.Count
			total.MiB += g.MiB
			total.Cost += g.Cost
			total.unsized += g.unsized
		}
	}

	return total
}

func (s *Survey) total() Group { return s.sum(func(*Group) bool { return true }) }

// regions counts the Regions of the groups for which keep is true.
func (s *Survey) regions(keep func(*Group) bool) int { return s.sum(keep).Regions.Count }

func (g *Group) moving() bool { return g.Reason == Moving }

func (g *Group) bestStores() storeSet { return g.receivers }

// anyStores returns the receivers, and the live stores to which PD turns when these are full.
func (g *Group) anyStores() storeSet {
	if g.Place == nil {
		return ""
	}

	return g.Place.passing.without(g.Place.m.dead)
}

// demands returns what has to move, by the stores to which it can go.
func (s *Survey) demands(amount func(*Group) float64, to func(*Group) storeSet) (list []demand) {
	index := make(map[demand]int)
	for _, g := range s.groups {
		key, more := demand{stores: to(g), rivals: g.rivals}, amount(g)
		if key.stores == "" || more <= 0 {
			continue
		}

		at, ok := index[key]
		if !ok {
			at = len(list)
			index[key], list = at, append(list, key)
		}

		list[at].amount += more
		list[at].asked = list[at].asked || !g.other
	}

	// Of several demands without any room, spread names the first.
	asked := those(list, func(d demand) bool { return d.asked })

	return append(asked, those(list, func(d demand) bool { return !d.asked })...)
}
