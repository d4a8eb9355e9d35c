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
	// RemovesDeadStores is set if the subject stores have failed. Otherwise each of them counts as live before its own
	// scale-in, because a silent store may only be restarting. Set it before the first Region is added.
	RemovesDeadStores bool

	// subjects are the stores that are passed to Add. regions counts their Regions, each once.
	subjects []cluster.StoreID
	regions  int

	m       *Model
	batch   []queuedRegion
	groups  []BlockedRegions
	exposed []Exposure
	// unpredictable counts the Regions that exposed leaves out.
	unpredictable int

	// best groups the Regions by their live best target stores. anywhere also includes the stores that PD
	// uses when those are full.
	best, anywhere flows

	// subject measures the Regions of the subject stores. total also includes other stores that PD is
	// draining.
	subject, total amount
	// dropped counts the peers of the subject stores that need no replacement.
	dropped int

	// The following Regions make the duration uncertain.
	unsized    int // PD does not know their size
	movedTwice int // PD may move their new peer again
	moving     int // they have an operator
	stranded   int // all their best target stores are dead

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
	// Regions counts a Region once, even if it has peers on several stores. MiB is the size of all those peers.
	Regions int   `json:"regions"`
	MiB     int64 `json:"region_size_mib"`
	// DroppedPeers is the number of peers that no placement rule wants, such as those of a table whose TiFlash replicas
	// were set to 0. PD removes them without a replacement.
	DroppedPeers int `json:"dropped_peers,omitempty"`
	// DropsAllPeers is set if there are such peers, and no others.
	DropsAllPeers bool `json:"-"`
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
	// ExposureUnknown counts the Regions that Exposed leaves out: in a removal of dead stores, those with more
	// voters than their rules want.
	ExposureUnknown int `json:"exposure_unknown,omitempty"`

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
	// Repeated is the number of these Regions that the group of another store has too, for the same reason.
	Repeated int `json:"repeated_regions,omitempty"`
}

// CountRegions returns the Regions of the groups. A Region that waits for the same reason on several stores counts once.
func CountRegions(groups []BlockedRegions) (all cluster.RegionCount) {
	repeated, mostOnOneStore := 0, 0
	byStore := make(map[cluster.StoreID]int)

	for _, g := range groups {
		all = all.Plus(g.Regions)
		repeated += g.Repeated
		byStore[g.Store] += g.Regions.Count
		mostOnOneStore = max(mostOnOneStore, byStore[g.Store])
	}

	all.Count = max(all.Count-repeated, mostOnOneStore) // the groups may lack the store that counts a repeated Region

	return all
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

// NewSurvey returns an empty survey of the subject stores. It computes exposure for each level that has at least two
// failure domains.
func (m *Model) NewSurvey(subjects ...cluster.StoreID) *Survey {
	s := &Survey{m: m, subjects: subjects}

	for _, level := range m.snap.Levels() {
		if e := m.exposure(level); e.Domains > 1 {
			s.exposed = append(s.exposed, e)
		}
	}

	return s
}

// exposure returns the failure domains of one level, with no Regions counted yet.
func (m *Model) exposure(level cluster.Level) Exposure {
	members := make(map[string]storeSet)
	staying := make(map[string]bool)

	for _, s := range m.stores {
		for i, place := range level.With[s.ID] {
			members[place] = members[place].union(setOf(s))

			// A host can have several names. Count it under the first one only.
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

// peerDecision is the decision for the peer of a Region on one store.
type peerDecision struct {
	Decision
	store cluster.StoreID
}

// decideEarlierPeers returns the decisions for the peers of a Region that the survey counts before its peer on store id.
// The subject stores come first, and then the other Offline stores. Comparing with these decisions counts a Region once,
// without a record of the Regions that were seen.
func (s *Survey) decideEarlierPeers(r *cluster.Region, id cluster.StoreID) (earlier []peerDecision) {
	isSubject := slices.Contains(s.subjects, id)

	for _, p := range r.Peers {
		isEarlier := !isSubject && p.StoreID < id && s.m.store(p.StoreID).Leaving()
		if slices.Contains(s.subjects, p.StoreID) {
			isEarlier = !isSubject || p.StoreID < id
		}

		if isEarlier {
			earlier = append(earlier, peerDecision{s.m.Decide(r, p.StoreID), p.StoreID})
		}
	}

	return earlier
}

// add counts a Region of a subject store, and its exposure before and after its peer on store id has moved.
func (s *Survey) add(r *cluster.Region, id cluster.StoreID) {
	d, earlier := s.m.Decide(r, id), s.decideEarlierPeers(r, id)
	s.count(r, id, d, earlier, true)

	// PD drops the surplus voters, which lowers the majority. Counting them would report an outage that cannot happen.
	isUnpredictable := s.RemovesDeadStores && s.m.hasSurplusVoters(r)

	if earlier == nil {
		s.regions++

		if isUnpredictable {
			s.unpredictable++
		}
	}

	if isUnpredictable {
		return
	}

	now, after := s.evaluateExposure(r, peerDecision{d, id})

	for _, other := range earlier {
		countedNow, countedAfter := s.evaluateExposure(r, other)
		now, after = now&^countedNow, after&^countedAfter
	}

	for i := range s.exposed {
		if now&(1<<i) != 0 {
			s.exposed[i].Now.Add(r.ID)
		}

		if after&(1<<i) != 0 {
			s.exposed[i].After.Add(r.ID)
		}
	}
}

// evaluateExposure returns the levels at which one failure costs a Region its quorum, before and after the peer of d has
// moved. Bit i stands for s.exposed[i].
func (s *Survey) evaluateExposure(r *cluster.Region, d peerDecision) (levelsNow, levelsAfter uint64) {
	var targets, to storeSet
	if d.Place != nil {
		to = d.Place.best.without(s.m.dead)
	}

	before := make([]*filteredStore, 0, maxPeers)
	after := make([]*filteredStore, 0, maxPeers)

	for _, p := range r.Peers {
		if p.Role == cluster.Learner {
			continue
		}

		voter := s.m.store(p.StoreID)
		before = append(before, voter)

		if p.StoreID == d.store && !to.isEmpty() {
			targets = to
		} else {
			after = append(after, voter)
		}
	}

	// A voter on a target store is an extra peer. PD may remove it and then select another store.
	after = slices.DeleteFunc(after, targets.contains)

	deadBefore := s.m.dead
	if source := s.m.store(d.store); !s.RemovesDeadStores && source != unknownStore {
		deadBefore = deadBefore.without(setOf(source))
	}

	for i := range s.exposed {
		e := &s.exposed[i]
		if e.losesQuorum(before, deadBefore, storeSet{}) {
			levelsNow |= 1 << i
		}

		if e.losesQuorum(after, s.m.dead, targets) {
			levelsAfter |= 1 << i
		}
	}

	return levelsNow, levelsAfter
}

// hasSurplusVoters reports whether a Region has more voters than its rules want. It is false if they are unknown.
func (m *Model) hasSurplusVoters(r *cluster.Region) bool {
	voters := len(lists.Without(r.Peers, func(p cluster.Peer) bool { return p.Role == cluster.Learner }))
	wanted := cluster.CountVoters(m.layoutOf(r).regionRules)

	return wanted > 0 && voters > wanted
}

// losesQuorum reports whether the failure of one domain costs the voters their quorum. If targets is not
// empty, one more voter is assumed on the worst of those stores.
func (e *Exposure) losesQuorum(voters []*filteredStore, dead, targets storeSet) bool {
	newVoters := min(targets.size(), 1)
	majority := cluster.Majority(len(voters) + newVoters)

	survivors := func(failed storeSet) (n int) {
		for _, s := range voters {
			if s != unknownStore && !dead.contains(s) && !failed.contains(s) {
				n++
			}
		}

		return n
	}

	for _, s := range voters {
		for _, failed := range e.failures[s.ID] {
			remaining := survivors(failed)
			if !targets.intersects(failed) {
				remaining += newVoters
			}

			if remaining < majority {
				return true
			}
		}
	}

	// The remaining case is that only the domain of the new voter fails.
	return newVoters > 0 && survivors(storeSet{}) < majority
}

// AddLacking counts an under-replicated Region under store ID 0. It ignores Regions with enough peers.
func (s *Survey) AddLacking(r *cluster.Region) {
	l, wanted := s.m.layoutOf(r), 0
	for _, rule := range l.regionRules {
		wanted += rule.Count
	}

	if len(r.Peers) >= wanted {
		return
	}

	d := l.decide(r, missingPeer)

	switch d.Reason {
	case Undecided:
		d.Reason = NoTarget
	case Unknown, OtherPeer:
		d.Reason = Waiting
	}

	s.regions++
	s.count(r, 0, d, nil, true)
}

// AddOther is like Add for a store that PD is draining regardless of this scale-in. Its Regions compete for space and
// store limits. baseline is the model without this scale-in.
//
// The Region is reported as blocked only if its store is Offline, and this scale-in changes the reason. Otherwise it
// counts as waiting if it will move eventually, and is ignored if it may never move.
func (s *Survey) AddOther(r *cluster.Region, id cluster.StoreID, baseline *Model) {
	d := s.m.Decide(r, id)
	if d.Reason == Staying {
		return
	}

	isBlocked := d.Reason != Waiting && d.Reason != Moving
	isBlockedByScaleIn := isBlocked && s.m.store(id).State != cluster.Up && baseline.Decide(r, id).Reason != d.Reason

	if isBlocked && !isBlockedByScaleIn {
		if d.Reason.IsPermanent() != cluster.No {
			return
		}

		d.Reason = Waiting
	}

	s.count(r, id, d, s.decideEarlierPeers(r, id), false)
}

// count adds the peer of a Region on store id to the totals. earlier is the result of decideEarlierPeers.
func (s *Survey) count(r *cluster.Region, id cluster.StoreID, d Decision, earlier []peerDecision, isSubject bool) {
	s.addToGroup(r, id, d, earlier)

	size := amountOf(r)
	s.total.add(size)

	if isSubject {
		s.subject.add(size)
	}

	if isSubject && d.isDropped {
		s.dropped++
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

	if d.Reason == Moving {
		s.moving++
	}

	p := d.Place
	if p == nil {
		return
	}

	isMisdirected := func(d peerDecision) bool { return d.Place != nil && d.Place.passing.intersects(s.m.otherEngines) }
	isCounted := func(other peerDecision) bool { return other.Rule == d.Rule && isMisdirected(other) }

	if isSubject && isMisdirected(peerDecision{d, id}) && !slices.ContainsFunc(earlier, isCounted) {
		s.addMisdirected(r, d)
	}

	if p.mayMoveTwice {
		s.movedTwice++
	}

	if !d.surplus.isEmpty() && isSubject && d.Reason == Waiting {
		s.addSurplus(d, size)
	}

	key := flowKey{
		from:           s.m.store(id),
		to:             p.passing.without(s.m.dead),
		competingPeers: d.competingPeers,
		isSubject:      isSubject,
		isMoving:       d.Reason == Moving,
	}
	s.anywhere.add(key, size)

	key.to = p.best.without(s.m.dead)
	s.best.add(key, size)

	if key.to.isEmpty() && !p.best.isEmpty() {
		s.stranded++
		s.awaited = s.awaited.union(p.best)
	}
}

// addSurplus counts the extra peers of a Region. A Region is added once for each of its leaving peers, so
// each call counts only a share.
func (s *Survey) addSurplus(d Decision, size amount) {
	if s.surplus == nil {
		s.surplus = make([]amount, len(s.m.stores))
	}

	n := float64(max(d.Needs, 1))
	for pos := range d.surplus.positions() {
		s.surplus[pos].add(amount{regions: size.regions / n, mib: size.mib / n, cost: size.cost / n})
	}
}

// newGroup returns the empty group for the peers on store id with this decision.
func (s *Survey) newGroup(id cluster.StoreID, d Decision) BlockedRegions {
	g := BlockedRegions{Store: id, Reason: d.Reason}

	if d.Reason == NoTarget || d.Reason == TargetBusy {
		g.Filter = d.Place.obstacle.String()
		g.Targets = s.m.ids(d.Place.rejected)
		g.Missing = d.Missing
		g.HasFallback = d.Reason == TargetBusy && d.Place.best != d.Place.passing

		if d.Rule != nil {
			g.Rule = d.Rule.Name()
		}
	}

	return g
}

// hasSameReason reports whether the Regions of two groups wait for the same reason.
func (g *BlockedRegions) hasSameReason(other BlockedRegions) bool {
	return g.Reason == other.Reason && g.Rule == other.Rule && g.Filter == other.Filter
}

// addToGroup adds a Region to the group that is waiting for the same reason.
func (s *Survey) addToGroup(r *cluster.Region, id cluster.StoreID, d Decision, earlier []peerDecision) {
	key := s.newGroup(id, d)

	i := slices.IndexFunc(s.groups, func(g BlockedRegions) bool {
		return g.Store == key.Store && key.hasSameReason(g) && g.Missing == key.Missing && g.HasFallback == key.HasFallback
	})
	if i < 0 {
		i = len(s.groups)
		s.groups = append(s.groups, key)
	}

	group := &s.groups[i]
	group.Regions.Add(r.ID)
	group.MiB += r.ApproximateSizeMiB

	if slices.ContainsFunc(earlier, func(e peerDecision) bool { return key.hasSameReason(s.newGroup(e.store, e.Decision)) }) {
		group.Repeated++
	}

	group.Targets = lists.AppendNew(group.Targets, key.Targets...)
	slices.Sort(group.Targets)

	if d.Reason == OtherPeer {
		disconnected := s.m.filter(d.awaited, func(s *filteredStore) bool { return s.failsAny(Disconnected) })
		group.Awaited = lists.AppendNew(group.Awaited, s.m.ids(disconnected)...)
		slices.Sort(group.Awaited)
	}
}

// CountUnlimited returns the number of Regions on a store that are too small for store limits to apply.
// The forecast can be nil.
func (fc *Forecast) CountUnlimited(id cluster.StoreID) int {
	if fc == nil || fc.survey == nil {
		return 0
	}

	return fc.survey.unlimited[id]
}

// Forecast returns the forecast for the Regions added so far.
func (s *Survey) Forecast() Forecast {
	s.flush()

	forecast := Forecast{
		Regions: s.regions,
		MiB:     int64(s.subject.mib),
		Stopped: s.m.snap.SchedulingStopReason(),
		Blocked: slices.Clone(s.groups),
		Exposed: slices.Clone(s.exposed),
		Weights: s.m.unusualWeights(),
		survey:  s,

		ExposureUnknown: s.unpredictable,
		DroppedPeers:    s.dropped,
		DropsAllPeers:   s.dropped > 0 && s.dropped == int(s.subject.regions),
	}

	slices.SortStableFunc(forecast.Blocked, func(a, b BlockedRegions) int {
		return cmp.Or(b.Regions.Count-a.Regions.Count, cmp.Compare(a.Store, b.Store))
	})

	s.forecastSpace(&forecast)
	s.forecastTime(&forecast)
	s.forecastMisdirected(&forecast)

	return forecast
}

// CountBlocked returns the number of Regions that are blocked until someone intervenes, on store id or, if id is
// 0, on all stores.
func (fc *Forecast) CountBlocked(id cluster.StoreID) int {
	stuck := lists.Where(fc.Blocked, func(group BlockedRegions) bool {
		isSelected := id == 0 || group.Store == id
		return isSelected && (fc.Stopped != "" || group.Reason.IsPermanent() == cluster.Yes)
	})

	return min(CountRegions(stuck).Count, fc.Regions)
}
