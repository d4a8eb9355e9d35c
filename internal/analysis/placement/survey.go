package placement

import (
	"cmp"
	"slices"
	"time"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Survey aggregates the decisions for the Regions of leaving stores. Its memory grows with the number of
// distinct peer layouts, not of Regions. It is not safe for concurrent use.
type Survey struct {
	m       *Model
	batch   []queuedRegion
	groups  []BlockedRegions
	exposed []Exposure

	// best groups the Regions by their live best target stores. anywhere also includes the stores that PD
	// uses when those are full.
	best, anywhere flows

	// asked measures the Regions of the subject stores. total also includes other stores that PD is
	// draining.
	asked, total amount
	// These count the Regions that make the duration uncertain.
	unsized, twice, moving, stranded int
	// awaited are the dead stores that the stranded Regions are waiting for.
	awaited storeSet
	// surplus measures the extra peers that each store must drop before the subject Regions can move. It
	// is indexed by store position, and is nil if there are none.
	surplus []amount
	// misdirected groups the Regions for which a store of the wrong engine passes PD's filters.
	misdirected []misdirectedGroup

	// unlimited counts the Regions of each store that cost nothing against a store limit.
	unlimited map[cluster.StoreID]int
}

// Forecast is the forecast for draining the stores of a [Survey].
type Forecast struct {
	Regions int   `json:"regions"`
	MiB     int64 `json:"region_size_mib"`
	// Stopped is the reason PD moves no Regions at all, or "" if scheduling is running.
	Stopped string `json:"-"`
	// Blocked groups the Regions by the reason for their wait, largest group first.
	Blocked []BlockedRegions `json:"blocked"`
	// Misdirected groups the Regions that PD can move to a store whose engine cannot hold them.
	Misdirected []MisdirectedRegions `json:"misdirected,omitempty"`

	// EnoughSpace reports whether the data fits on the target stores. SpaceBottleneck describes the limiting stores: the
	// bytes only they can take, and the bytes available until they are low on space.
	EnoughSpace     cluster.Ternary `json:"enough_space"`
	SpaceBottleneck Bottleneck      `json:"space_bottleneck"`
	// Misplaced is the number of bytes that will share a location with another peer of their Region
	// because the best stores fill up first. LowSpaceStores lists those stores.
	Misplaced      int64             `json:"misplaced_bytes,omitempty"`
	LowSpaceStores []cluster.StoreID `json:"low_space_stores,omitempty"`

	// Zones holds the load of each zone, now and after the scale-in.
	Zones []Zone `json:"zones,omitempty"`
	// Weights lists the remaining stores whose weights are not the default.
	Weights []StoreWeights `json:"weights,omitempty"`
	// Exposed counts the Regions that depend on one host or one zone.
	Exposed []Exposure `json:"exposed"`

	// MinDuration is the minimum duration under the store limits. LimitBottleneck describes the limiting stores.
	MinDuration     time.Duration `json:"min_duration_ns"`
	LimitBottleneck Bottleneck    `json:"limit_bottleneck"`
	// MaxSpeedDuration is the duration under the highest limits that TiKV can use.
	MaxSpeedDuration time.Duration `json:"max_speed_duration_ns"`
	// TargetGroups lists each set of stores that some Regions can go to.
	TargetGroups []TargetGroup `json:"-"`
	// TargetStores are the target stores. Fastest is the highest add-peer limit that a TiKV can use. Cost is
	// the mean cost of a Region against a limit.
	TargetStores []cluster.StoreID `json:"-"`
	Fastest      float64           `json:"-"`
	Cost         float64           `json:"-"`
	// UnknownTimeReason, if not empty, explains why the duration is unknown. MinDuration is then 0.
	UnknownTimeReason string `json:"time_unknown,omitempty"`

	// mayOverflow is set unless the data is known to fit on the best isolated stores.
	mayOverflow bool

	survey *Survey // nil unless the forecast comes from [Survey.Forecast]
}

// BlockedRegions is a group of Regions on one store that are waiting for the same reason.
type BlockedRegions struct {
	Store  cluster.StoreID `json:"store_id"` // the source store; 0 for missing replicas
	Reason Reason          `json:"reason"`
	// Rule is the name of the placement rule whose peer has no target store, or "".
	Rule string `json:"rule,omitempty"`
	// Filter is the filter that blocks the peer, and Targets are the stores that only this filter rejects.
	// If Targets is empty, more stores are needed.
	Filter  string            `json:"filter,omitempty"`
	Targets []cluster.StoreID `json:"targets,omitempty"`
	// HasFallback is set if stores in a worse location become eligible once PD stops waiting for Targets.
	HasFallback bool `json:"has_fallback,omitempty"`
	// Awaited are the disconnected stores that the Regions wait for, if Reason is OtherPeer. It is empty if they
	// wait only for peers on connected stores.
	Awaited []cluster.StoreID `json:"awaited,omitempty"`
	// Missing is the number of additional stores needed.
	Missing int                 `json:"missing,omitempty"`
	Regions cluster.RegionCount `json:"regions"`
	MiB     int64               `json:"region_size_mib"`
}

// TargetGroup is the stores that PD selects from for some Regions.
type TargetGroup struct {
	Stores []cluster.StoreID
}

// Exposure counts the Regions of the leaving stores that lose quorum if one failure domain fails, now and
// after the scale-in.
type Exposure struct {
	// DomainKind is the kind of failure domain: "host" or a location label such as "zone".
	DomainKind string `json:"domain_kind"`
	// Domains is the number of such domains among the remaining TiKV stores.
	Domains int                 `json:"domains"`
	Now     cluster.RegionCount `json:"now"`
	// After includes Regions for which the outcome depends on the store PD selects.
	After cluster.RegionCount `json:"after"`

	// failures maps each store to the failure domains it belongs to.
	failures map[cluster.StoreID][]storeSet
}

// NewSurvey returns an empty survey. It computes exposure for each level that has at least two failure
// domains.
func (m *Model) NewSurvey() *Survey {
	s := &Survey{m: m}

	for _, level := range m.snap.Levels() {
		if e := m.exposure(level); e.Domains > 1 {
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
			members[place] = members[place].union(setOf(s))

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

	return Exposure{DomainKind: level.Of, Domains: len(staying), failures: failures}
}

// queuedRegion is a Region awaiting evaluation of its peer on store.
type queuedRegion struct {
	cluster.Region
	store cluster.StoreID
}

// Add counts the Region's peer on store id. It retains the Region's slices until the next flush, so the
// caller must not modify them.
//
// Regions are evaluated in batches. One scan can feed a hundred surveys, and switching models for every
// Region doubles the run time.
func (s *Survey) Add(r *cluster.Region, id cluster.StoreID) {
	const batch = 256

	s.batch = append(s.batch, queuedRegion{*r, id})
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
	var targets storeSet

	to := s.count(r, id, s.m.Decide(r, id), true)

	today := make([]*filteredStore, 0, maxPeers)
	after := make([]*filteredStore, 0, maxPeers)

	for _, p := range r.Peers {
		if p.Role == cluster.Learner {
			continue
		}

		voter := s.m.store(p.StoreID)
		today = append(today, voter)

		if p.StoreID == id && !to.isEmpty() {
			targets = to
		} else {
			after = append(after, voter)
		}
	}

	// A voter on a target store is an extra peer. PD may remove it and then select another store.
	after = slices.DeleteFunc(after, targets.contains)

	for i := range s.exposed {
		e := &s.exposed[i]
		if s.m.losesQuorum(e, today, storeSet{}) {
			e.Now.Add(r.ID)
		}

		if s.m.losesQuorum(e, after, targets) {
			e.After.Add(r.ID)
		}
	}
}

// losesQuorum reports whether the failure of one domain costs the voters their quorum. If targets is not
// empty, one more voter is assumed on the worst of those stores.
func (m *Model) losesQuorum(e *Exposure, voters []*filteredStore, targets storeSet) bool {
	comes := min(targets.size(), 1)
	need := cluster.Majority(len(voters) + comes)

	survivors := func(failed storeSet) (n int) {
		for _, s := range voters {
			if s != unknownStore && !m.dead.contains(s) && !failed.contains(s) {
				n++
			}
		}

		return n
	}

	for _, s := range voters {
		for _, failed := range e.failures[s.ID] {
			if n := survivors(failed); n+comes < need || n < need && targets.intersects(failed) {
				return true
			}
		}
	}

	return comes > 0 && survivors(storeSet{}) < need // the target store fails
}

// AddLacking counts an under-replicated Region under store ID 0. It ignores Regions with enough peers.
func (s *Survey) AddLacking(r *cluster.Region) {
	l, wanted := s.m.layoutOf(r), 0
	for _, rule := range l.applying {
		wanted += rule.Count
	}

	if len(r.Peers) >= wanted {
		return // PD replaces a peer, if anything
	}

	f := l.decide(r, missingPeer)

	switch f.Reason {
	case Undecided:
		f.Reason = NoTarget
	case Unknown, OtherPeer:
		f.Reason = Waiting
	}

	s.count(r, 0, f, true)
}

// AddOther is like Add for a store that PD is draining regardless of this scale-in, whose Regions compete
// for space and store limits. A blocked Region is reported only if the store is Offline and the reason
// differs in today, the model without this scale-in.
func (s *Survey) AddOther(r *cluster.Region, id cluster.StoreID, today *Model) {
	f := s.m.Decide(r, id)

	switch {
	case f.Reason == Staying:
		return
	case f.Reason == Waiting || f.Reason == Moving:
	case s.m.store(id).State != cluster.Up && today.Decide(r, id).Reason != f.Reason:
	case f.Reason.IsPermanent() != cluster.No:
		return
	default:
		f.Reason = Waiting
	}

	s.count(r, id, f, false)
}

// count adds a Region to the totals and returns its live best target stores.
func (s *Survey) count(r *cluster.Region, id cluster.StoreID, f Decision, asked bool) storeSet {
	s.addToGroup(r, id, f)

	size := amountOf(r)
	s.total.add(size)

	if asked {
		s.asked.add(size)
	}

	if size.cost == 0 {
		if s.unlimited == nil {
			s.unlimited = make(map[cluster.StoreID]int)
		}

		s.unlimited[id]++
	}

	if size.mib <= 0 {
		s.unsized++ // no Region heartbeat since PD started
	}

	if f.Reason == Moving {
		s.moving++
	}

	p := f.Place
	if p == nil {
		return storeSet{}
	}

	if asked && p.passing.intersects(s.m.otherEngines) {
		s.addMisdirected(r, f)
	}

	if p.twice {
		s.twice++
	}

	if !f.surplus.isEmpty() && asked && f.Reason == Waiting {
		s.addSurplus(f, size)
	}

	way := flowKey{
		from:   s.m.store(id),
		to:     p.passing.without(s.m.dead),
		rivals: f.rivals,
		asked:  asked,
		moving: f.Reason == Moving,
	}
	s.anywhere.add(way, size)

	way.to = p.best.without(s.m.dead)
	s.best.add(way, size)

	if way.to.isEmpty() && !p.best.isEmpty() {
		s.stranded++
		s.awaited = s.awaited.union(p.best)
	}

	return way.to
}

// addSurplus counts the extra peers of a Region. A Region is added once for each of its leaving peers, so
// each call counts only a share.
func (s *Survey) addSurplus(f Decision, size amount) {
	if s.surplus == nil {
		s.surplus = make([]amount, len(s.m.stores))
	}

	n := float64(max(f.Needs, 1))
	for at := range f.surplus.positions() {
		s.surplus[at].add(amount{size.regions / n, size.mib / n, size.cost / n})
	}
}

// addToGroup adds a Region to the group that is waiting for the same reason.
func (s *Survey) addToGroup(r *cluster.Region, id cluster.StoreID, f Decision) {
	h := BlockedRegions{Store: id, Reason: f.Reason}

	if f.Reason == NoTarget || f.Reason == TargetBusy {
		h.Filter, h.Targets, h.Missing = f.Place.obstacle.String(), s.m.ids(f.Place.rejected), f.Missing
		h.HasFallback = f.Reason == TargetBusy && f.Place.best != f.Place.passing

		if f.Rule != nil {
			h.Rule = f.Rule.Name()
		}
	}

	at := slices.IndexFunc(s.groups, func(o BlockedRegions) bool {
		return o.Store == h.Store && o.Reason == h.Reason && o.Rule == h.Rule &&
			o.Filter == h.Filter && o.Missing == h.Missing && o.HasFallback == h.HasFallback
	})
	if at < 0 {
		at, s.groups = len(s.groups), append(s.groups, h)
	}

	same := &s.groups[at]
	same.Regions.Add(r.ID)
	same.MiB += r.ApproximateSizeMiB

	same.Targets = lists.AppendNew(same.Targets, h.Targets...)
	slices.Sort(same.Targets)

	if f.Reason == OtherPeer {
		disconnected := s.m.filter(f.awaited, func(s *filteredStore) bool { return s.fails&Disconnected != 0 })
		same.Awaited = lists.AppendNew(same.Awaited, s.m.ids(disconnected)...)
		slices.Sort(same.Awaited)
	}
}

// CountUnlimited returns the number of Regions on a store that are too small for store limits to apply. o can be nil.
func (o *Forecast) CountUnlimited(id cluster.StoreID) int {
	if o == nil || o.survey == nil {
		return 0
	}

	return o.survey.unlimited[id]
}

// Forecast returns the forecast for the Regions added so far.
func (s *Survey) Forecast() Forecast {
	s.flush()

	o := Forecast{
		Regions: int(s.asked.regions),
		MiB:     int64(s.asked.mib),
		Stopped: s.m.snap.SchedulingStopReason(),
		Blocked: slices.Clone(s.groups),
		Exposed: slices.Clone(s.exposed),
		Weights: s.m.unusualWeights(),
		survey:  s,
	}

	slices.SortStableFunc(o.Blocked, func(a, b BlockedRegions) int {
		return cmp.Or(b.Regions.Count-a.Regions.Count, cmp.Compare(a.Store, b.Store))
	})

	s.forecastSpace(&o)
	s.forecastTime(&o)
	s.forecastMisdirected(&o)

	return o
}

// CountBlocked returns the number of Regions that are blocked until someone intervenes, on store id or, if id is
// 0, on all stores.
func (o *Forecast) CountBlocked(id cluster.StoreID) (n int) {
	for _, h := range o.Blocked {
		if (id == 0 || h.Store == id) && (o.Stopped != "" || h.Reason.IsPermanent() == cluster.Yes) {
			n += h.Regions.Count
		}
	}

	return min(n, o.Regions)
}
