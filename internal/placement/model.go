// Package placement answers one question: some stores are leaving; for each Region on
// them, which stores would PD move it to, and what is in the way?
//
// Read it in this order:
//
//   - model.go: a [Model] is what PD's checkers go by. It finds the [Place] for one new peer.
//   - judge.go: [Model.Judge] tells the [Fate] of one peer of a Region.
//   - survey.go: a [Survey] counts the fates of many Regions, and sums them up as an [Outlook].
//   - forecast.go deals the Regions out to the stores that can take them. That tells whether
//     there is room, how long it takes, and how full the zones are afterwards.
//
// The filters, their order and their arithmetic are those of PD's rule checker and replica
// checker (pkg/schedule/checker and pkg/schedule/filter, PD 5.0 to master). PD's order of work
// is left out: a Region in transition counts as if its running change was done.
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

// Filter is one of the tests by which PD keeps a store from getting a peer. Each is one bit, so
// that a Filter also serves as a set of them.
type Filter uint

// The filters in the order in which PD applies them (ReplicaStrategy.SelectStoreToAdd). Those from
// Disconnected on are temporary: PD looks at them last, among the best locations only, and waits
// for such a store instead of taking one at a worse location.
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
	// gone are the filters of a store that keeps none of its peers.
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

// MarshalText writes the filter by name.
func (f Filter) MarshalText() ([]byte, error) {
	return []byte(f.String()), nil
}

// when returns the filter if it rejects a store, and else the empty set.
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

// Model is one reading of PD, prepared for questions. It is for one goroutine at a time.
type Model struct {
	snap    *cluster.Snapshot
	records cluster.Stores
	running map[cluster.RegionID]*cluster.Operator

	stores []*filteredStore // sorted by id
	byID   map[cluster.StoreID]*filteredStore
	// all are their positions. barred ones fail a permanent filter, and waiting ones any. Of unsure
	// ones PD does not show whether they are low on space. Dead ones neither vote nor receive Regions,
	// even if PD waits for them.
	all, barred, waiting, unsure, dead storeSet

	// rules is nil where they could not be read.
	rules *cluster.RuleIndex
	// rulesOff is set where PD's replica checker works in place of its rule checker. The
	// settings that it goes by are then the only rule.
	rulesOff bool
	// singleApart is set if PD keeps the successor of a rule's only peer apart from the
	// store that it leaves. Before tikv/pd#7996 it had nothing to keep it apart from.
	singleApart bool

	// What was worked out once: scopes by rule, and locations by its labels.
	scopes    map[*cluster.Rule]ruleScope
	locations map[string]*locations
	places    map[search]*Place
}

// filteredStore is a store with what PD's filters say of it, whatever the Region.
type filteredStore struct {
	*cluster.Store
	at    rune // position in the model
	fails Filter
}

// stays reports whether the store is Up, and not judged as leaving.
func (s *filteredStore) stays() bool { return s.fails&(Removing|Removed) == 0 }

// unrecorded stands for a store that PD has no record of.
var unrecorded = &filteredStore{Store: &cluster.Store{}, at: -1, fails: Removed}

// storeSet has the position of each of its stores as one rune. As a string it is small, and can be
// a map key. Sets that are compared are in ascending order.
type storeSet string

func (set storeSet) has(s *filteredStore) bool {
	return strings.ContainsRune(string(set), s.at)
}

func (set storeSet) meets(other storeSet) bool {
	return strings.ContainsAny(string(set), string(other))
}

// within reports whether the other set has all stores of this one.
func (set storeSet) within(other storeSet) bool {
	return strings.Trim(string(set), string(other)) == ""
}

func (set storeSet) without(other storeSet) storeSet {
	for _, at := range other {
		before, after, _ := strings.Cut(string(set), string(at))
		set = storeSet(before + after)
	}

	return set
}

// New prepares the answers of one reading of PD. The stores of leaving are judged as if they
// were Offline. running are the operators that PD runs now; nil where that does not matter.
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

	m.barred = m.those(m.all, func(s *filteredStore) bool {
		return s.fails&permanent != 0
	})

	m.waiting = m.those(m.all, func(s *filteredStore) bool { return s.fails != 0 })

	m.dead = m.those(m.all, func(s *filteredStore) bool {
		return !snap.Can(s.Store, cluster.Vote)
	})

	m.unsure = m.those(m.all, func(s *filteredStore) bool {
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

// newStore applies the filters that are about the store alone, all but the add-peer limit:
// nothing shows how much of it is used up, and it lets more pass every second.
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

	// PD's word Down is only for stores that are Up.
	if age, _ := s.HeartbeatAge(snap.ReadAt); s.State != cluster.Up && snap.Schedule != nil {
		fails |= Down.when(age > snap.Schedule.MaxStoreDownTime)
	}

	return &filteredStore{Store: s, fails: fails}
}

// store returns the store with an id, or unrecorded.
func (m *Model) store(id cluster.StoreID) *filteredStore {
	return cmp.Or(m.byID[id], unrecorded)
}

// those returns the stores of a set for which keep is true.
func (m *Model) those(set storeSet, keep func(*filteredStore) bool) storeSet {
	kept := make([]byte, 0, 128)
	for _, at := range set {
		if keep(m.stores[at]) {
			kept = utf8.AppendRune(kept, at)
		}
	}

	return storeSet(kept)
}

// ids returns the stores of a set in ascending order, each once.
func (m *Model) ids(set storeSet) (ids []cluster.StoreID) {
	for _, at := range m.those(m.all, set.has) {
		ids = append(ids, m.stores[at].ID)
	}

	return ids
}

// ruleScope is what a placement rule says of the stores, whatever the Region. Rules that say the same
// have equal scopes.
type ruleScope struct {
	// accepted have the labels that the rule asks for.
	accepted storeSet
	*locations
}

// locations tell how far apart stores are, by their positions.
type locations struct {
	distance [][]float64
	// cell is the location of each store as far as the isolation level keeps peers apart. It is
	// nil without an isolation level.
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

	// The replica checker knows no label constraints.
	accepted := m.those(m.all, func(s *filteredStore) bool {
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

		// An isolation level that is no location label isolates at the first one. Unlike the
		// distance, it compares exactly (filter.NewIsolationFilter).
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

// search is what PD knows when it looks for the store of a new peer.
type search struct {
	ruleScope
	// apart are the stores of the rule's other peers, and taken those of all peers that stay.
	apart, taken storeSet
}

// Place is where PD can put one new peer of a Region.
type Place struct {
	m *Model
	search

	// passing are the stores that fail no permanent filter. PD chooses from the best of them,
	// and turns to the others when these are low on space.
	passing, best storeSet
	// busy: each of the best stores fails a temporary filter.
	busy bool
	// unsure: PD did not show enough to tell whether any of the best stores takes the peer now.
	unsure bool
	// twice: see movesTwice.
	twice bool

	// obstacle and cure are the results of findObstacle, where the peer finds no store now.
	obstacle Filter
	cure     storeSet
}

// place looks for the stores as PD does, once for all Regions that lie alike. Where it is not
// known whether a store passes, the next best ones count too.
func (m *Model) place(wanted search) *Place {
	if p := m.places[wanted]; p != nil {
		return p
	}

	p := &Place{m: m, search: wanted}
	m.places[wanted] = p

	p.passing = p.accepted.without(m.barred + p.taken)
	if p.cell != nil {
		p.passing = m.those(p.passing, func(s *filteredStore) bool {
			return !p.isolatesOut(s)
		})
	}

	scores := p.scores()
	top := -1.0 // the highest score of a store that surely passes

	for _, at := range p.passing.without(m.unsure) {
		top = max(top, scores[at])
	}

	p.best = m.those(p.passing, func(s *filteredStore) bool {
		return scores[s.at] >= top
	})

	p.busy = top >= 0 && p.best.within(m.waiting)
	p.unsure = top < 0 || p.best.meets(m.waiting) && p.best.meets(m.unsure)
	p.twice = p.movesTwice()

	if p.busy || p.best == "" {
		p.obstacle, p.cure = p.findObstacle()
	}

	return p
}

// scores returns how far each store is from the rule's other peers, by position.
func (p *Place) scores() []float64 {
	scores := make([]float64, len(p.distance))

	for _, other := range p.apart {
		for at, d := range p.distance[other] {
			scores[at] += d
		}
	}

	return scores
}

// isolatesOut reports whether the isolation level forbids a store. It forbids all if there is no
// peer to be apart from (filter.isolationFilter).
func (w *search) isolatesOut(s *filteredStore) bool {
	sameCell := func(other rune) bool {
		return w.cell[other] == w.cell[s.at]
	}

	return w.cell != nil && (w.apart == "" || strings.ContainsFunc(string(w.apart), sameCell))
}

// verdict returns all filters that reject a store.
func (p *Place) verdict(s *filteredStore) Filter {
	return s.fails |
		HasPeer.when(p.taken.has(s)) |
		Isolation.when(p.isolatesOut(s)) |
		LabelConstraint.when(!p.accepted.has(s)) |
		BestLocation.when(p.passing.has(s) && !p.best.has(s))
}

// Stores are the stores that PD chooses from, by id.
func (p *Place) Stores() []cluster.StoreID { return p.m.ids(p.best) }

// Candidate is one store as a place for the peer.
type Candidate struct {
	Store    cluster.StoreID `json:"store_id"`
	Address  string          `json:"address"`
	Eligible cluster.Answer  `json:"eligible"`
	// Fails are the filters of PD that reject the store, and Unknown those that go by
	// something that PD does not show.
	Fails   []Filter `json:"fails,omitempty"`
	Unknown []Filter `json:"unknown,omitempty"`
}

// Candidates judges every store but the Tombstone ones, by id.
func (p *Place) Candidates() []Candidate {
	list, scores := []Candidate{}, p.scores()

	for _, s := range p.m.stores {
		better := p.m.those(p.best, func(other *filteredStore) bool {
			return scores[other.at] > scores[s.at]
		})

		fails := p.verdict(s)
		unknown := LowSpace.when(p.m.unsure.has(s)) | BestLocation.when(p.best.has(s) && better != "")

		c := Candidate{s.ID, s.Address, cluster.Yes, fails.list(), unknown.list()}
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

// findObstacle returns the filter that stands between the peer and a store, with the stores that
// would do without it. There are none where more stores are needed, or where other peers of the
// Region take the best ones.
func (p *Place) findObstacle() (Filter, storeSet) {
	m := p.m
	if p.busy {
		first := m.stores[[]rune(p.best)[0]].fails.list()[0]

		return first, m.those(p.best, func(s *filteredStore) bool {
			return s.fails&first != 0
		})
	}

	// First comes what a person can change most readily. No change of labels makes a TiKV store of
	// a TiFlash store, and a dead store cannot stay.
	for _, f := range []Filter{LowSpace, Down, Removing, SpecialUse, Isolation, LabelConstraint} {
		curable := m.those(m.all, func(s *filteredStore) bool {
			alike := func(other *filteredStore) bool {
				return other.Engine() == s.Engine()
			}

			return p.verdict(s)&permanent == f && (f != Removing || !m.dead.has(s)) &&
				m.those(p.accepted, alike) != ""
		})
		if curable != "" {
			return f, curable
		}
	}

	return HasPeer, ""
}

// movesTwice reports whether PD can move the new peer once more: it keeps apart the peers of
// each rule first, and then finds a better place with a view to those of all rules.
func (p *Place) movesTwice() bool {
	others := p.m.those(p.taken.without(p.apart), func(s *filteredStore) bool {
		return s.fails&gone == 0 && p.accepted.has(s)
	})
	if others == "" {
		return false
	}

	better := p.m.place(search{p.ruleScope, p.apart + others, p.taken}).best

	return better != "" && !p.best.within(better)
}
