// Package placement answers one question: some stores are leaving; for each Region on
// them, which stores would PD move it to, and what is in the way?
//
// Read it in this order:
//
//   - model.go, filter.go, constraints.go: a [Model] is what PD's checkers go by, read once.
//   - judge.go: [Model.Judge] tells the [Fate] of one peer. It assigns the peers to the rules
//     (fit.go), lists the new peers that the Region needs (need.go), and looks for the stores
//     of each (place.go).
//   - survey.go: a [Survey] puts the Regions of the leaving stores into groups.
//   - outlook.go sums the groups up: what holds them, whether there is room (room.go), how long
//     it takes (duration.go), and how the cluster is afterwards (zone.go, exposure.go).
//
// The filters, their order and their arithmetic are those of PD's rule checker and replica
// checker (pkg/schedule/checker and pkg/schedule/filter, PD 5.0 to master). PD's order of work
// is left out: a Region in transition counts as if its running change was done.
package placement

import (
	"cmp"
	"slices"
	"sync"

	"ebb/internal/cluster"
)

// Model is one reading of PD, prepared for questions. Several goroutines may use it.
type Model struct {
	snap    *cluster.Snapshot
	byID    cluster.Stores
	running map[cluster.RegionID]*cluster.Operator

	// stores are all that PD knows, by id. A storeSet names them by their position here.
	stores   []*store
	position map[cluster.StoreID]int
	// dead are the stores that neither vote nor receive Regions.
	dead   storeSet
	levels []level

	// rules is nil where placement rules are off, or could not be read.
	rules       *cluster.RuleIndex
	constraints map[ruleName]constraints
	// replicaChecker is what PD goes by where placement rules are off, and else nil.
	replicaChecker *constraints
	// singleApart is set if PD keeps the successor of a rule's only peer apart from the
	// store that it leaves. Before tikv/pd#7996 it had nothing to keep it apart from.
	singleApart bool

	mu     sync.Mutex
	places map[search]*Place
}

// store is a store with what PD's filters say of it, whatever the Region.
type store struct {
	*cluster.Store
	verdict
	at int // position in the model
	// density is how many bytes on disk a byte of its Regions takes.
	density bounds
}

// unrecorded stands for a store that PD has no record of.
var unrecorded = &store{Store: &cluster.Store{}, verdict: verdict{fails: 1 << Removed}, at: -1}

// New prepares the answers of one reading of PD. The stores of leaving are judged as if they
// were Offline. running are the operators that PD runs now; nil where that does not matter.
func New(snap *cluster.Snapshot, leaving []cluster.StoreID, running []cluster.Operator) *Model {
	m := &Model{
		snap:        snap,
		byID:        cluster.IndexStores(snap.Stores),
		running:     make(map[cluster.RegionID]*cluster.Operator),
		singleApart: !before7996(cluster.ParseRelease(snap.PDVersion)),
		places:      make(map[search]*Place),
	}

	for i := range running {
		if op := &running[i]; !op.MovesLeaderOnly() {
			m.running[op.RegionID] = op
		}
	}

	m.addStores(leaving)
	m.addDensities()
	m.addLevels()
	m.addRules()

	return m
}

// before7996 reports whether a PD is older than the fix tikv/pd#7996.
func before7996(r cluster.Release) bool {
	return r.Known() && !r.Has(
		cluster.Release{Major: 6, Minor: 5, Patch: 10},
		cluster.Release{Major: 7, Minor: 1, Patch: 6},
		cluster.Release{Major: 7, Minor: 5, Patch: 2},
		cluster.Release{Major: 8, Minor: 1, Patch: 1},
		cluster.Release{Major: 8, Minor: 2})
}

func (m *Model) addStores(leaving []cluster.StoreID) {
	for id, s := range m.byID {
		m.stores = append(m.stores, &store{Store: s, verdict: judgeStore(m.snap, s, slices.Contains(leaving, id))})
	}

	slices.SortFunc(m.stores, func(a, b *store) int { return cmp.Compare(a.ID, b.ID) })

	m.position = make(map[cluster.StoreID]int, len(m.stores))
	for at, s := range m.stores {
		s.at, m.position[s.ID] = at, at
	}

	m.dead = m.storesThat(func(s *store) bool { return !m.snap.Can(s.Store, cluster.Vote) })
}

// store returns the store with an id, or unrecorded.
func (m *Model) store(id cluster.StoreID) *store {
	if at, ok := m.position[id]; ok {
		return m.stores[at]
	}

	return unrecorded
}

func (m *Model) storesThat(keep func(*store) bool) storeSet {
	positions := make([]int, 0, 128)
	for at, s := range m.stores {
		if keep(s) {
			positions = append(positions, at)
		}
	}

	return setOf(positions...)
}

func (m *Model) ids(stores storeSet) (ids []cluster.StoreID) {
	for at := range stores.all() {
		ids = append(ids, m.stores[at].ID)
	}

	return ids
}

// Stopped says why PD's checkers move nothing at all; "" when they work, as far as PD told.
func (m *Model) Stopped() string {
	checker := "rule"
	if m.replicaChecker != nil {
		checker = "replica"
	}

	switch conf := m.snap.Schedule; {
	case m.snap.UnsafeRecovery != "":
		return "an unsafe recovery is running: " + m.snap.UnsafeRecovery
	case conf != nil && conf.HaltScheduling:
		return "halt-scheduling is true"
	case slices.Contains(m.snap.PausedCheckers, checker):
		return "the " + checker + " checker is paused"
	case conf == nil:
		return ""
	case conf.ReplicaScheduleLimit == 0:
		return "replica-schedule-limit is 0"
	case checker == "replica" && !conf.ReplaceOfflineReplica:
		return "enable-replace-offline-replica is false, which counts where placement rules are off"
	}

	return ""
}
