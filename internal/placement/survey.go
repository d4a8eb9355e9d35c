package placement

import (
	"cmp"
	"slices"
	"time"

	"ebb/internal/lists"
	"ebb/pdclient/cluster"
)

// Survey counts the Regions of the leaving stores by their fate. Its size grows with the ways in
// which Regions lie, not with their number. It is for one goroutine at a time.
type Survey struct {
	m       *Model
	batch   []arrival
	holds   []Hold
	exposed []Exposure

	// best has the Regions by the live stores that PD chooses from. anywhere has them by those to
	// which it turns when these are full, too.
	best, anywhere flows

	// asked are the Regions of the stores that are asked about, and total also those of other
	// stores that PD empties anyway.
	asked, total amount
	// These count the Regions that make the time uncertain.
	unsized, twice, moving, stranded int
	// awaited are the dead stores that the stranded Regions wait for.
	awaited storeSet
}

// Outlook is what a survey says about the leaving stores as a whole.
type Outlook struct {
	Regions int   `json:"regions"`
	MiB     int64 `json:"size_mib"`
	// Stopped is why PD moves no Region at all.
	Stopped string `json:"-"`
	// Holds say what the Regions wait for, those that hold most Regions first.
	Holds []Hold `json:"holds"`

	// Room says whether the data fits on the stores that can take it. Full are the stores
	// that limit it: bytes that can go only there, and bytes that they take until PD calls
	// them low on space.
	Room cluster.Answer `json:"room"`
	Full Bottleneck     `json:"full"`
	// Misplaced are the bytes that fit only next to another peer of their Region, since
	// the stores at the best location fill up first. Crowded are these stores.
	Misplaced int64             `json:"misplaced_bytes,omitempty"`
	Crowded   []cluster.StoreID `json:"crowded,omitempty"`

	// Zones say how full the stores are, now and afterwards.
	Zones []Zone `json:"zones,omitempty"`
	// Exposed counts the Regions that depend on one host or one zone.
	Exposed []Exposure `json:"exposed"`

	// AtLeast is the time that the store limits need, and Slowest are the stores that set it.
	AtLeast time.Duration `json:"at_least_ns"`
	Slowest Bottleneck    `json:"slowest"`
	// AtBest is the time with limits as high as TiKV can use.
	AtBest time.Duration `json:"at_best_ns"`
	// Receivers are the stores that the Regions can go to. Fastest is the highest add-peer limit that
	// a TiKV can use, and Cost how much a Region counts against a limit, in the mean.
	Receivers []cluster.StoreID `json:"-"`
	Fastest   float64           `json:"-"`
	Cost      float64           `json:"-"`
	// Untimed is why the time is not known; AtLeast is 0 then.
	Untimed string `json:"time_unknown,omitempty"`
}

// Hold is Regions that wait for the same thing.
type Hold struct {
	Store  cluster.StoreID `json:"store_id"` // the leaving one; 0 for replicas that are missing
	Reason Reason          `json:"reason"`
	// Rule is the placement rule whose peer needs a store; "" where none does.
	Rule string `json:"rule,omitempty"`
	// Filter is what stands between the peer and a store, and Targets the stores that
	// would do without it. Where Targets is empty, stores are missing.
	Filter  string            `json:"filter,omitempty"`
	Targets []cluster.StoreID `json:"targets,omitempty"`
	// Others is set where stores at a worse location do, once PD gives up on the Targets.
	Others bool `json:"others,omitempty"`
	// Missing is how many stores too few there are.
	Missing int                 `json:"missing,omitempty"`
	Regions cluster.RegionCount `json:"regions"`
	MiB     int64               `json:"size_mib"`
}

// Exposure counts the Regions of the leaving stores that one failure takes the majority
// from, as they lie today and once PD has moved them.
type Exposure struct {
	// Of is what fails: "host", or a location label, such as "zone".
	Of string `json:"of"`
	// Places are the hosts or zones of the TiKV stores that stay.
	Places int                 `json:"places"`
	Today  cluster.RegionCount `json:"today"`
	// After also counts the Regions for which it depends on the store that PD chooses.
	After cluster.RegionCount `json:"afterwards"`

	// failures has the sets of stores that each store can fail with.
	failures map[cluster.StoreID][]storeSet
}

// NewSurvey returns an empty survey. It looks at the levels that tell at least two places apart.
func (m *Model) NewSurvey() *Survey {
	s := &Survey{m: m}

	for _, level := range m.snap.Levels() {
		if e := m.exposure(level); e.Places > 1 {
			s.exposed = append(s.exposed, e)
		}
	}

	return s
}

func (m *Model) exposure(level cluster.Level) Exposure {
	members := make(map[string]storeSet)
	staying := make(map[string]bool)

	for _, s := range m.stores {
		for i, place := range level.With[s.ID] {
			members[place] += storeSet(s.at)

			if i == 0 && s.stays() && s.Engine() == cluster.TiKV {
				staying[place] = true
			}
		}
	}

	failures := make(map[cluster.StoreID][]storeSet)

	for id, places := range level.With {
		sets := lists.Map(places, func(place string) storeSet {
			return members[place]
		})

		failures[id] = slices.Compact(sets) // a host can have several names
	}

	return Exposure{Of: level.Of, Places: len(staying), failures: failures}
}

// arrival is a Region with a peer on a store.
type arrival struct {
	cluster.Region
	store cluster.StoreID
}

// Add has a Region judged and counted. It keeps the Region's lists of peers for a while.
//
// Regions are judged in batches: one reading of PD can feed a hundred surveys in turn, and to
// change between their models for each Region takes twice the time.
func (s *Survey) Add(r *cluster.Region, id cluster.StoreID) {
	const batch = 256

	s.batch = append(s.batch, arrival{*r, id})
	if len(s.batch) == batch {
		s.flush()
	}
}

func (s *Survey) flush() {
	for i := range s.batch {
		s.add(&s.batch[i].Region, s.batch[i].store)
	}

	s.batch = s.batch[:0]
}

func (s *Survey) add(r *cluster.Region, id cluster.StoreID) {
	var receivers storeSet

	to := s.count(r, id, s.m.Judge(r, id), true)

	today := make([]*filteredStore, 0, maxPeers)
	after := make([]*filteredStore, 0, maxPeers)

	for _, p := range r.Peers {
		if p.Role == cluster.Learner {
			continue
		}

		voter := s.m.store(p.StoreID)
		today = append(today, voter)

		if p.StoreID == id && to != "" {
			receivers = to
		} else {
			after = append(after, voter)
		}
	}

	// A voter on a receiver is an extra one. PD can drop it, and then choose another store.
	after = slices.DeleteFunc(after, receivers.has)

	for i := range s.exposed {
		e := &s.exposed[i]
		if s.m.stops(e, today, "") {
			e.Today.Add(r.ID)
		}

		if s.m.stops(e, after, receivers) {
			e.After.Add(r.ID)
		}
	}
}

// stops reports whether one failure takes the majority from the voters. If there are receivers,
// one more voter is on the worst of them.
func (m *Model) stops(e *Exposure, voters []*filteredStore, receivers storeSet) bool {
	comes := min(len(receivers), 1)
	need := cluster.Majority(len(voters) + comes)

	survivors := func(failed storeSet) (n int) {
		for _, s := range voters {
			if s != unrecorded && !m.dead.has(s) && !failed.has(s) {
				n++
			}
		}

		return n
	}

	for _, s := range voters {
		for _, failed := range e.failures[s.ID] {
			if n := survivors(failed); n+comes < need || n < need && receivers.meets(failed) {
				return true
			}
		}
	}

	return comes > 0 && survivors("") < need // the receiver fails
}

// AddLacking counts a Region that has fewer peers than its rules ask for, on no store.
func (s *Survey) AddLacking(r *cluster.Region) {
	l, wanted := s.m.layoutOf(r), 0
	for _, rule := range l.applying {
		wanted += rule.Count
	}

	if len(r.Peers) >= wanted {
		return // PD replaces a peer, if anything
	}

	f := l.judge(r, absent)

	switch f.Reason {
	case Undecided:
		f.Reason = NoTarget
	case Unknown, OtherPeer:
		f.Reason = Waiting
	}

	s.count(r, 0, f, true)
}

// AddOther is Add for a store that PD empties anyway. Its Regions need the same room and the
// same limits. What holds them up counts only if it is new, and the store is Offline: today is
// the model in which the stores of the survey stay.
func (s *Survey) AddOther(r *cluster.Region, id cluster.StoreID, today *Model) {
	f := s.m.Judge(r, id)

	switch {
	case f.Reason == Staying:
		return
	case f.Reason == Waiting || f.Reason == Moving:
	case s.m.store(id).State != cluster.Up && today.Judge(r, id).Reason != f.Reason:
	case f.Reason.Lasts() != cluster.No:
		return
	default:
		f.Reason = Waiting
	}

	s.count(r, id, f, false)
}

// count adds a Region to the sums, and returns the live stores that PD chooses from for it.
func (s *Survey) count(r *cluster.Region, id cluster.StoreID, f Fate, asked bool) storeSet {
	s.hold(r, id, f)

	size := amountOf(r)
	s.total.add(size)

	if asked {
		s.asked.add(size)
	}

	if size.mib <= 0 {
		s.unsized++ // it has had no heartbeat since PD started
	}

	if f.Reason == Moving {
		s.moving++
	}

	p := f.Place
	if p == nil {
		return ""
	}

	if p.twice {
		s.twice++
	}

	way := flowKey{s.m.store(id), p.passing.without(s.m.dead), f.rivals, asked, f.Reason == Moving}
	s.anywhere.add(way, size)

	way.to = p.best.without(s.m.dead)
	s.best.add(way, size)

	if way.to == "" && p.best != "" {
		s.stranded++
		s.awaited += p.best.without(s.awaited)
	}

	return way.to
}

// hold counts a Region with those that wait for the same thing.
func (s *Survey) hold(r *cluster.Region, id cluster.StoreID, f Fate) {
	h := Hold{Store: id, Reason: f.Reason}

	if f.Reason == NoTarget || f.Reason == TargetBusy {
		h.Filter, h.Targets, h.Missing = f.Place.obstacle.String(), s.m.ids(f.Place.cure), f.Missing
		h.Others = f.Reason == TargetBusy && f.Place.best != f.Place.passing

		if f.Rule != nil {
			h.Rule = f.Rule.Name()
		}
	}

	at := slices.IndexFunc(s.holds, func(o Hold) bool {
		return o.Store == h.Store && o.Reason == h.Reason && o.Rule == h.Rule &&
			o.Filter == h.Filter && o.Missing == h.Missing && o.Others == h.Others
	})
	if at < 0 {
		at, s.holds = len(s.holds), append(s.holds, h)
	}

	same := &s.holds[at]
	same.Regions.Add(r.ID)
	same.MiB += r.ApproximateSizeMiB

	same.Targets = lists.AppendNew(same.Targets, h.Targets...)
	slices.Sort(same.Targets)
}

// Outlook sums up the survey.
func (s *Survey) Outlook() Outlook {
	s.flush()

	o := Outlook{
		Regions: int(s.asked.regions),
		MiB:     int64(s.asked.mib),
		Stopped: s.m.snap.Stopped(),
		Holds:   slices.Clone(s.holds),
		Exposed: slices.Clone(s.exposed),
	}

	slices.SortStableFunc(o.Holds, func(a, b Hold) int {
		return cmp.Or(b.Regions.Count-a.Regions.Count, cmp.Compare(a.Store, b.Store))
	})

	s.judgeRoom(&o)
	s.judgeTime(&o)

	return o
}

// Stay is how many Regions stay until something is changed, on one store or, with 0, on all.
func (o *Outlook) Stay(id cluster.StoreID) (n int) {
	for _, h := range o.Holds {
		if (id == 0 || h.Store == id) && (o.Stopped != "" || h.Reason.Lasts() == cluster.Yes) {
			n += h.Regions.Count
		}
	}

	return min(n, o.Regions)
}
