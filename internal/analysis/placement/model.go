// Package placement predicts where PD will move the Regions of leaving stores, and what blocks them.
//
// A [Model] holds the input of PD's checkers and finds the [Place] for a new peer (model.go, place.go).
// [Model.Decide] predicts the decision for one peer (decision.go). A [Survey] aggregates the decisions for
// many Regions into a [Forecast] (survey.go). To do so, it allocates the Regions to their target stores
// (allocation.go) and forecasts disk usage (space.go, weight.go) and duration (duration.go).
//
// The filters, their order and their arithmetic are those of PD's rule checker and replica checker
// (pkg/schedule/checker and pkg/schedule/filter, PD 5.0 to master). PD's scheduling order is not modeled:
// a Region in transition is treated as if its running change had finished.
//
// The comments use these terms:
//
//   - The subject stores are the stores whose scale-in a survey predicts. PD may be draining other stores too.
//   - A fit assigns the peers of a Region to its placement rules (fit.go). An extra peer belongs to no rule.
//   - A new peer is a peer that PD has to add, either to replace a peer or because a rule lacks one (replacement.go).
//   - A flow is a group of Regions that have the same source store and the same possible target stores.
//   - The position of a store is its index in the model. Sets and slices of stores use positions instead of IDs.
package placement

import (
	"maps"
	"math/bits"
	"slices"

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

	// permanentFilters is the set of all filters before Disconnected.
	permanentFilters = Disconnected - 1
	// goneFilters is the set of filters that indicate a store will lose all its peers.
	goneFilters = Removed | Removing | Down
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
	for filter := HasPeer; filter <= PendingPeers; filter <<= 1 {
		if f&filter != 0 {
			list = append(list, filter)
		}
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
	// all contains every store.
	all storeSet
	// ineligible are the stores that fail a permanent filter.
	ineligible storeSet
	// unavailable are the stores that fail any filter, permanent or temporary.
	unavailable storeSet
	// unknownSpace are the stores for which PD's data does not show whether they are low on space.
	unknownSpace storeSet
	// dead are the stores that neither vote nor receive Regions, even if PD still waits for them.
	dead storeSet
	// otherEngines are the stores that are not TiKV.
	otherEngines storeSet

	// rules is nil if the rules could not be read.
	rules *cluster.RuleIndex
	// rulesOff is set if PD runs the replica checker instead of the rule checker. The replication settings
	// then form the only rule.
	rulesOff bool
	// isolatesOnlyPeer is set if PD isolates the replacement of a rule's only peer from the source store.
	// Before tikv/pd#7996, PD compared a target only with the rule's other peers, and such a rule has none.
	isolatesOnlyPeer bool

	// The remaining fields are caches. locations is keyed by a rule's location labels and isolation level.
	scopes    map[*cluster.Rule]ruleScope
	unsuited  map[*cluster.Rule]storeSet
	locations map[string]*locations
	places    map[search]*Place
}

// filteredStore is a store and the Region-independent filters that it fails.
type filteredStore struct {
	*cluster.Store
	pos   int // position in the model
	fails Filter
}

// failsAny reports whether at least one of the filters rejects the store.
func (s *filteredStore) failsAny(filters Filter) bool { return s.fails&filters != 0 }

// stays reports whether the store is Up and not simulated as leaving.
func (s *filteredStore) stays() bool { return !s.failsAny(Removing | Removed) }

// unknownStore is the sentinel for a store that PD has no record of.
var unknownStore = &filteredStore{Store: &cluster.Store{}, pos: -1, fails: Removed}

// New returns a model of snap in which the stores in leaving are treated as Offline. running are PD's
// current operators and may be nil.
func New(snap *cluster.Snapshot, leaving []cluster.StoreID, running []cluster.Operator) *Model {
	release := cluster.ParseRelease(snap.PDVersion)

	m := &Model{
		snap:             snap,
		records:          cluster.IndexStores(snap.Stores),
		running:          make(map[cluster.RegionID]*cluster.Operator),
		byID:             make(map[cluster.StoreID]*filteredStore),
		isolatesOnlyPeer: !release.Known() || release.Since("6.5.10", "7.1.6", "7.5.2", "8.1.1", "8.2"),
		scopes:           make(map[*cluster.Rule]ruleScope),
		unsuited:         make(map[*cluster.Rule]storeSet),
		locations:        make(map[string]*locations),
		places:           make(map[search]*Place),
	}

	for _, op := range running {
		if !op.MovesLeaderOnly() {
			m.running[op.RegionID] = &op
		}
	}

	for pos, id := range slices.Sorted(maps.Keys(m.records)) {
		s := newFilteredStore(snap, m.records[id], slices.Contains(leaving, id))
		s.pos = pos

		m.byID[id] = s
		m.stores = append(m.stores, s)
		m.all = m.all.union(setOf(s))
	}

	m.ineligible = m.filter(m.all, func(s *filteredStore) bool {
		return s.failsAny(permanentFilters)
	})

	m.unavailable = m.filter(m.all, func(s *filteredStore) bool { return s.fails != 0 })

	m.dead = m.filter(m.all, func(s *filteredStore) bool {
		return !snap.Can(s.Store, cluster.Vote)
	})

	m.otherEngines = m.filter(m.all, func(s *filteredStore) bool { return s.Engine() != cluster.TiKV })

	m.unknownSpace = m.filter(m.all, func(s *filteredStore) bool {
		return s.LowSpace(snap.Schedule) == cluster.Inconclusive
	})

	m.rules = snap.RuleIndex()
	m.rulesOff = snap.Replication != nil && !snap.Replication.EnablePlacementRules

	return m
}

// newFilteredStore applies the Region-independent filters. It omits the add-peer limit, because PD does not expose
// the remaining tokens and refills them every second.
func newFilteredStore(snap *cluster.Snapshot, s *cluster.Store, leaving bool) *filteredStore {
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
	if s.State != cluster.Up && snap.Schedule != nil {
		age, _ := s.HeartbeatAge(snap.ReadAt)
		fails |= Down.when(age > snap.Schedule.MaxStoreDownTime)
	}

	return &filteredStore{Store: s, fails: fails}
}

// store returns the store with the given ID, or unknownStore.
func (m *Model) store(id cluster.StoreID) *filteredStore {
	if s, ok := m.byID[id]; ok {
		return s
	}

	return unknownStore
}

// filter returns the stores of set for which keep returns true.
func (m *Model) filter(set storeSet, keep func(*filteredStore) bool) storeSet {
	kept := make(setBuilder, 0, usualBitmapSize)
	for pos := range set.positions() {
		if keep(m.stores[pos]) {
			kept = kept.with(pos)
		}
	}

	return kept.build()
}

// ids returns the sorted IDs of the stores in set.
func (m *Model) ids(set storeSet) (ids []cluster.StoreID) {
	for pos := range set.positions() {
		ids = append(ids, m.stores[pos].ID)
	}

	return ids
}
