// Package placement predicts where PD will move the Regions of leaving stores, and what blocks them.
//
// A [Model] holds the input of PD's checkers and finds the [Place] for a new peer (model.go, place.go).
// [Model.Judge] predicts the decision for one peer (decision.go). A [Survey] aggregates the decisions for
// many Regions into an [Outlook] (survey.go). To do so, it allocates the Regions to their target stores
// (allocation.go) and forecasts disk usage (space.go) and duration (duration.go).
//
// The filters, their order and their arithmetic are those of PD's rule checker and replica checker
// (pkg/schedule/checker and pkg/schedule/filter, PD 5.0 to master). PD's scheduling order is not modeled:
// a Region in transition is treated as if its running change had finished.
package placement

import (
	"cmp"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strings"
	"unicode/utf8"

	"ebb/internal/lists"
	"ebb/pdclient/cluster"
)

// Filter is a PD filter that can reject a target store. Each filter is one bit, so a Filter can also be a
// set.
type Filter uint

// The filters in the order PD applies them (ReplicaStrategy.SelectStoreToAdd). Disconnected and later
// filters are temporary. PD applies them last, only to the best locations, and waits for such a store
// rather than select a worse location.
const (
	HasPeer Filter = 1 << iota
	LowSpace
	SpecialUse
	Removed
	Removing
	Down
	Isolation
	LabelConstraint
	// BestLocation is PD's choice among the stores that pass the filters above.
	BestLocation
	Disconnected
	Busy
	Snapshots
	PendingPeers

	permanent = Disconnected - 1
	// gone is the set of filters that indicate a store will lose all its peers.
	gone = Removed | Removing | Down
)

var filterNames = []string{
	"has-peer", "low-space", "special-use", "removed", "removing", "down",
	"isolation", "label-constraint", "best-location",
	"disconnected", "busy", "snapshots", "pending-peers",
}

// String returns the name of the filter.
func (f Filter) String() string {
	return filterNames[bits.TrailingZeros(uint(f))]
}

// MarshalText encodes the filter as its name.
func (f Filter) MarshalText() ([]byte, error) {
	return []byte(f.String()), nil
}

// when returns f if rejects is true, and the empty set otherwise.
func (f Filter) when(rejects bool) Filter {
	if rejects {
		return f
	}

	return 0
}

// list returns the filters of a set.
func (f Filter) list() (list []Filter) {
	for ; f != 0; f &= f - 1 {
		list = append(list, f&-f)
	}

	return list
}

// Model predicts PD's scheduling decisions from one snapshot. It is not safe for concurrent use.
type Model struct {
	snap    *cluster.Snapshot
	records cluster.Stores
	running map[cluster.RegionID]*cluster.Operator

	stores []*filteredStore // sorted by id
	byID   map[cluster.StoreID]*filteredStore
	// all contains every store. barred stores fail a permanent filter, and waiting stores fail any filter.
	// For unsure stores, PD's data does not show whether they are low on space. dead stores neither vote
	// nor receive Regions, even if PD still waits for them.
	all, barred, waiting, unsure, dead storeSet

	// rules is nil if the rules could not be read.
	rules *cluster.RuleIndex
	// rulesOff is set if PD runs the replica checker instead of the rule checker. The replication settings
	// then form the only rule.
	rulesOff bool
	// singleApart is set if PD isolates the replacement of a rule's only peer from the source store.
	// Before tikv/pd#7996, there was no store to compare it with.
	singleApart bool

	// Caches. locations is keyed by a rule's location labels and isolation level.
	scopes    map[*cluster.Rule]ruleScope
	locations map[string]*locations
	places    map[search]*Place
}

// filteredStore is a store and the Region-independent filters that it fails.
type filteredStore struct {
	*cluster.Store
	at    rune // position in the model
	fails Filter
}

// stays reports whether the store is Up and not simulated as leaving.
func (s *filteredStore) stays() bool { return s.fails&(Removing|Removed) == 0 }

// unknownStore is the sentinel for a store that PD has no record of.
var unknownStore = &filteredStore{Store: &cluster.Store{}, at: -1, fails: Removed}

// storeSet is a set of stores, encoded with one rune per position in Model.stores. It is a string because
// sets of any size must be comparable: they are part of the map keys search and flowKey, which are looked
// up for every Region. + adds a disjoint set. Sets compared with == must be in ascending order.
type storeSet string

func (set storeSet) contains(s *filteredStore) bool {
	return strings.ContainsRune(string(set), s.at)
}

func (set storeSet) intersects(other storeSet) bool {
	return strings.ContainsAny(string(set), string(other))
}

// isSubsetOf reports whether other contains every store of set.
func (set storeSet) isSubsetOf(other storeSet) bool {
	return strings.Trim(string(set), string(other)) == ""
}

func (set storeSet) without(other storeSet) storeSet {
	for _, at := range other {
		before, after, _ := strings.Cut(string(set), string(at))
		set = storeSet(before + after)
	}

	return set
}

// New returns a model of snap in which the stores in leaving are treated as Offline. running are PD's
// current operators and may be nil.
func New(snap *cluster.Snapshot, leaving []cluster.StoreID, running []cluster.Operator) *Model {
	release := cluster.ParseRelease(snap.PDVersion)

	m := &Model{
		snap:        snap,
		records:     cluster.IndexStores(snap.Stores),
		running:     make(map[cluster.RegionID]*cluster.Operator),
		byID:        make(map[cluster.StoreID]*filteredStore),
		singleApart: !release.Known() || release.Since("6.5.10", "7.1.6", "7.5.2", "8.1.1", "8.2"),
		scopes:      make(map[*cluster.Rule]ruleScope),
		locations:   make(map[string]*locations),
		places:      make(map[search]*Place),
	}

	for _, op := range running {
		if !op.MovesLeaderOnly() {
			m.running[op.RegionID] = &op
		}
	}

	for at, id := range slices.Sorted(maps.Keys(m.records)) {
		s := newStore(snap, m.records[id], slices.Contains(leaving, id))
		s.at = rune(at)

		m.byID[id] = s
		m.stores = append(m.stores, s)
		m.all += storeSet(s.at)
	}

	m.barred = m.filter(m.all, func(s *filteredStore) bool {
		return s.fails&permanent != 0
	})

	m.waiting = m.filter(m.all, func(s *filteredStore) bool { return s.fails != 0 })

	m.dead = m.filter(m.all, func(s *filteredStore) bool {
		return !snap.Can(s.Store, cluster.Vote)
	})

	m.unsure = m.filter(m.all, func(s *filteredStore) bool {
		return s.LowSpace(snap.Schedule) == cluster.CannotTell
	})

	switch {
	case snap.Replication == nil:
	case !snap.Replication.EnablePlacementRules:
		m.rulesOff = true
		m.rules = cluster.NewRuleIndex([]cluster.Rule{snap.Replication.DefaultRule()}, nil)
	case snap.Unread[cluster.FieldRules] == nil && snap.Unread[cluster.FieldRuleGroups] == nil:
		m.rules = cluster.NewRuleIndex(snap.Rules, snap.RuleGroups)
	}

	return m
}

// newStore applies the Region-independent filters. It omits the add-peer limit, because PD does not expose
// the remaining tokens and refills them every second.
func newStore(snap *cluster.Snapshot, s *cluster.Store, leaving bool) *filteredStore {
	fails := Removed.when(s.Gone()) |
		Removing.when(leaving || s.Leaving()) |
		SpecialUse.when(s.SpecialUse()) |
		LowSpace.when(s.LowSpace(snap.Schedule) == cluster.Yes) |
		Down.when(s.Unheard() || s.StateName == cluster.StateDown) |
		Disconnected.when(s.Unheard() || s.Silent(snap.ReadAt)) |
		Busy.when(s.IsBusy) |
		Snapshots.when(snap.Schedule.TooManySnapshots(s)) |
		PendingPeers.when(snap.Schedule.TooManyPendingPeers(s))

	// PD reports the state Down only for stores that are Up.
	if age, _ := s.HeartbeatAge(snap.ReadAt); s.State != cluster.Up && snap.Schedule != nil {
		fails |= Down.when(age > snap.Schedule.MaxStoreDownTime)
	}

	return &filteredStore{Store: s, fails: fails}
}

// store returns the store with the given ID, or unknownStore.
func (m *Model) store(id cluster.StoreID) *filteredStore {
	return cmp.Or(m.byID[id], unknownStore)
}

// filter returns the stores of set for which keep returns true.
func (m *Model) filter(set storeSet, keep func(*filteredStore) bool) storeSet {
	kept := make([]byte, 0, 128)
	for _, at := range set {
		if keep(m.stores[at]) {
			kept = utf8.AppendRune(kept, at)
		}
	}

	return storeSet(kept)
}

// ids returns the sorted, distinct IDs of the stores in set.
func (m *Model) ids(set storeSet) (ids []cluster.StoreID) {
	for _, at := range m.filter(m.all, set.contains) {
		ids = append(ids, m.stores[at].ID)
	}

	return ids
}

// ruleScope is the Region-independent effect of a placement rule on the stores. Equivalent rules have
// equal scopes.
type ruleScope struct {
	// accepted are the stores that match the rule's label constraints.
	accepted storeSet
	*locations
}

// locations holds the distances between stores, indexed by position.
type locations struct {
	distance [][]float64
	// cell is each store's location down to the isolation level. It is nil without an isolation level.
	cell []string
}

func (m *Model) scopeOf(r *cluster.Rule) ruleScope {
	if sc, ok := m.scopes[r]; ok {
		return sc
	}

	labels := fmt.Sprint(r.LocationLabels, r.IsolationLevel)
	if m.locations[labels] == nil {
		m.locations[labels] = m.locate(r)
	}

	// The replica checker ignores label constraints.
	accepted := m.filter(m.all, func(s *filteredStore) bool {
		return m.rulesOff || r.Accepts(s.Store)
	})
	m.scopes[r] = ruleScope{accepted, m.locations[labels]}

	return m.scopes[r]
}

func (m *Model) locate(r *cluster.Rule) *locations {
	values := lists.Map(m.stores, func(s *filteredStore) []string {
		return lists.Map(r.LocationLabels, s.Label)
	})

	l := new(locations)

	for _, a := range values {
		l.distance = append(l.distance, lists.Map(values, func(b []string) float64 {
			return distance(a, b)
		}))

		// An isolation level that is not a location label isolates at the first label. Unlike distance,
		// the comparison is exact (filter.NewIsolationFilter).
		if r.IsolationLevel != "" && a != nil {
			depth := max(slices.Index(r.LocationLabels, r.IsolationLevel), 0) + 1
			l.cell = append(l.cell, strings.Join(a[:depth], "\n"))
		}
	}

	return l
}

// distance scores how far apart two locations are: 0 for the same, 1 if only the last label
// differs, and a hundred times more for each label before it. It ignores case, and takes a
// missing label as equal to every value (StoreInfo.CompareLocation, replicaBaseScore).
func distance(a, b []string) (score float64) {
	for i := range a {
		score *= 100
		if score == 0 && a[i] != "" && b[i] != "" && !strings.EqualFold(a[i], b[i]) {
			score = 1
		}
	}

	return score
}

// search is the input of PD's selection of a store for a new peer.
type search struct {
	ruleScope
	// apart are the stores of the rule's other peers. taken are the stores of all remaining peers.
	apart, taken storeSet
}

// Place holds the possible target stores for one new peer of a Region.
type Place struct {
	m *Model
	search

	// passing are the stores that pass all permanent filters. best are the best isolated of them. PD
	// selects from best, and uses the others when those are low on space.
	passing, best storeSet
	// busy is set if every best store fails a temporary filter.
	busy bool
	// unsure is set if PD's data does not show whether a best store can take the peer now.
	unsure bool
	// twice caches the result of movesTwice.
	twice bool

	// obstacle and rejected cache the results of findObstacle if the peer has no target store now.
	obstacle Filter
	rejected storeSet
}

// place selects target stores as PD does, and caches the result. If it is unknown whether a store passes,
// the next best stores are included too.
func (m *Model) place(wanted search) *Place {
	if p := m.places[wanted]; p != nil {
		return p
	}

	p := &Place{m: m, search: wanted}
	m.places[wanted] = p

	p.passing = p.accepted.without(m.barred + p.taken)
	if p.cell != nil {
		p.passing = m.filter(p.passing, func(s *filteredStore) bool {
			return !p.violatesIsolation(s)
		})
	}

	scores := p.scores()
	top := -1.0 // the highest score of a store that is known to pass

	for _, at := range p.passing.without(m.unsure) {
		top = max(top, scores[at])
	}

	p.best = m.filter(p.passing, func(s *filteredStore) bool {
		return scores[s.at] >= top
	})

	p.busy = top >= 0 && p.best.isSubsetOf(m.waiting)
	p.unsure = top < 0 || p.best.intersects(m.waiting) && p.best.intersects(m.unsure)
	p.twice = p.movesTwice()

	if p.busy || p.best == "" {
		p.obstacle, p.rejected = p.findObstacle()
	}

	return p
}

// scores returns each store's total distance from the rule's other peers, indexed by position.
func (p *Place) scores() []float64 {
	scores := make([]float64, len(p.distance))

	for _, other := range p.apart {
		for at, d := range p.distance[other] {
			scores[at] += d
		}
	}

	return scores
}

// violatesIsolation reports whether the isolation level rejects a store. It rejects every store if there
// is no other peer to compare with (filter.isolationFilter).
func (w *search) violatesIsolation(s *filteredStore) bool {
	sameCell := func(other rune) bool {
		return w.cell[other] == w.cell[s.at]
	}

	return w.cell != nil && (w.apart == "" || strings.ContainsFunc(string(w.apart), sameCell))
}

// failedFilters returns all filters that reject a store.
func (p *Place) failedFilters(s *filteredStore) Filter {
	return s.fails |
		HasPeer.when(p.taken.contains(s)) |
		Isolation.when(p.violatesIsolation(s)) |
		LabelConstraint.when(!p.accepted.contains(s)) |
		BestLocation.when(p.passing.contains(s) && !p.best.contains(s))
}

// Stores returns the sorted IDs of the stores that PD selects from.
func (p *Place) Stores() []cluster.StoreID { return p.m.ids(p.best) }

// Candidate is the evaluation of one store as a target.
type Candidate struct {
	Store    cluster.StoreID `json:"store_id"`
	Address  string          `json:"address"`
	Eligible cluster.Answer  `json:"eligible"`
	// Fails lists the filters that reject the store. Unknown lists those that PD's data cannot decide.
	Fails   []Filter `json:"fails,omitempty"`
	Unknown []Filter `json:"unknown,omitempty"`
}

// Candidates evaluates every store that is not Tombstone, sorted by ID.
func (p *Place) Candidates() []Candidate {
	list, scores := []Candidate{}, p.scores()

	for _, s := range p.m.stores {
		better := p.m.filter(p.best, func(other *filteredStore) bool {
			return scores[other.at] > scores[s.at]
		})

		fails := p.failedFilters(s)
		unknown := LowSpace.when(p.m.unsure.contains(s)) | BestLocation.when(p.best.contains(s) && better != "")

		c := Candidate{
			Store:    s.ID,
			Address:  s.Address,
			Eligible: cluster.Yes,
			Fails:    fails.list(),
			Unknown:  unknown.list(),
		}
		if fails != 0 {
			c.Eligible = cluster.No
		} else if unknown != 0 {
			c.Eligible = cluster.CannotTell
		}

		if !s.Gone() {
			list = append(list, c)
		}
	}

	return list
}

// findObstacle returns the filter that blocks the peer, and the stores that only this filter rejects. The
// set is empty if more stores are needed or other peers of the Region occupy the best ones.
func (p *Place) findObstacle() (Filter, storeSet) {
	m := p.m
	if p.busy {
		first := m.stores[[]rune(p.best)[0]].fails.list()[0]

		return first, m.filter(p.best, func(s *filteredStore) bool {
			return s.fails&first != 0
		})
	}

	// Try the filters that are easiest to fix first. Skip impossible fixes: labels cannot turn a TiFlash
	// store into a TiKV store, and a dead store cannot be kept.
	for _, f := range []Filter{LowSpace, Down, Removing, SpecialUse, Isolation, LabelConstraint} {
		curable := m.filter(m.all, func(s *filteredStore) bool {
			alike := func(other *filteredStore) bool {
				return other.Engine() == s.Engine()
			}

			return p.failedFilters(s)&permanent == f && (f != Removing || !m.dead.contains(s)) &&
				m.filter(p.accepted, alike) != ""
		})
		if curable != "" {
			return f, curable
		}
	}

	return HasPeer, ""
}

// movesTwice reports whether PD may move the new peer again. PD first isolates the peers within each rule,
// then looks for a better location considering the peers of all rules.
func (p *Place) movesTwice() bool {
	others := p.m.filter(p.taken.without(p.apart), func(s *filteredStore) bool {
		return s.fails&gone == 0 && p.accepted.contains(s)
	})
	if others == "" {
		return false
	}

	better := p.m.place(search{p.ruleScope, p.apart + others, p.taken}).best

	return better != "" && !p.best.isSubsetOf(better)
}
