// Package placement answers one question: some stores are leaving; for each region on
// them, which stores would PD move it to, and what is in the way?
//
// A [Model] is what PD's checkers go by, read once. [Model.Judge] says it of one region;
// a [Survey] puts the regions of the leaving stores into groups, and tells from these
// whether there is room and how long it takes. The filters, their order and their
// arithmetic are those of PD's rule checker and replica checker (pkg/schedule/checker
// and pkg/schedule/filter, PD 5.0 to master). PD's order of work is left out: a region
// that is in transition counts as if its running change was done.
package placement

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"ebb/internal/cluster"
)

// Model does not change once it is made and may be used from several goroutines.
type Model struct {
	snap     *cluster.Snapshot
	now      time.Time
	known    cluster.Stores
	stores   []*cluster.Store // all that PD knows, by id
	position map[cluster.StoreID]int
	verdicts []verdict         // of the stores whatever the region
	leaving  []cluster.StoreID // to be judged as if they were
	running  map[cluster.RegionID]*cluster.Operator
	live     []bool // by position: its replicas count
	levels   []level

	// index is nil where placement rules are off, or could not be read.
	index *cluster.RuleIndex
	rules map[ruleName]*labels
	// replica is what the replica checker goes by; nil where placement rules are on.
	replica *labels
	// singleApart: PD keeps the successor of a rule's only peer apart from the store that it
	// leaves. Before tikv/pd#7996 it knew of nothing to be apart from.
	singleApart bool

	// locations and labels are what the rules share.
	locations map[string]*locations
	labels    map[string]*labels

	mu sync.Mutex
	// places has what was searched for.
	places map[string]*Place
}

type ruleName struct{ group, id string }

// New prepares the answers of one reading of PD. leaving are stores to be judged as if
// they were leaving, beside those that do. running are the operators that PD runs now;
// nil where that does not matter.
func New(snap *cluster.Snapshot, leaving []cluster.StoreID, running []cluster.Operator) *Model {
	m := &Model{
		snap: snap, now: snap.ReadAt, known: cluster.IndexStores(snap.Stores),
		position: make(map[cluster.StoreID]int, len(snap.Stores)),
		leaving:  leaving, running: make(map[cluster.RegionID]*cluster.Operator),
		rules: make(map[ruleName]*labels), locations: make(map[string]*locations), labels: make(map[string]*labels), places: make(map[string]*Place),
		singleApart: !before7996(cluster.ParseRelease(snap.PDVersion)),
	}
	for i := range running {
		if op := &running[i]; !op.MovesLeaderOnly() {
			m.running[op.RegionID] = op
		}
	}
	for i := range snap.Stores {
		m.stores = append(m.stores, &snap.Stores[i])
	}
	slices.SortFunc(m.stores, func(a, b *cluster.Store) int { return int(a.ID) - int(b.ID) })
	for i, s := range m.stores {
		m.position[s.ID] = i
		m.verdicts = append(m.verdicts, judgeStore(snap, s, slices.Contains(leaving, s.ID)))
		m.live = append(m.live, snap.Can(s, cluster.Vote))
	}
	m.levels = m.findLevels()
	m.indexRules()
	return m
}

// before7996: it came in 6.5.10, 7.1.6, 7.5.2, 8.1.1, and 8.2.
func before7996(r cluster.Release) bool {
	return r.Known() && !r.Has(
		cluster.Release{Major: 6, Minor: 5, Patch: 10}, cluster.Release{Major: 7, Minor: 1, Patch: 6}, cluster.Release{Major: 7, Minor: 5, Patch: 2},
		cluster.Release{Major: 8, Minor: 1, Patch: 1}, cluster.Release{Major: 8, Minor: 2})
}

// indexRules works out once which stores each rule accepts.
func (m *Model) indexRules() {
	conf := m.snap.Replication
	switch {
	case conf == nil || conf.EnablePlacementRules && (m.snap.Unread[cluster.FieldRules] != nil || m.snap.Unread[cluster.FieldRuleGroups] != nil):
		return
	case !conf.EnablePlacementRules:
		rule := conf.DefaultRule()
		m.replica = m.addLabels(&rule)
		return
	}
	m.index = cluster.NewRuleIndex(m.snap.Rules, m.snap.RuleGroups)
	for i := range m.snap.Rules {
		r := &m.snap.Rules[i]
		m.rules[ruleName{r.GroupID, r.ID}] = m.addLabels(r)
	}
}

// addLabels looks at the stores with the eyes of one rule. The replica checker, which
// works where placement rules are off, knows no label constraints.
func (m *Model) addLabels(r *cluster.Rule) *labels {
	l := labels{kind: len(m.labels)}
	if r.IsolationLevel != "" && len(r.LocationLabels) > 0 {
		// An isolation level that is no location label isolates at the first one.
		l.isolated = max(slices.Index(r.LocationLabels, r.IsolationLevel), 0) + 1
	}
	for i, s := range m.stores {
		l.accepts = append(l.accepts, !m.snap.Replication.EnablePlacementRules || r.Accepts(s))
		if l.accepts[i] && m.verdicts[i].fails.permanent() == 0 {
			l.open = append(l.open, i)
		}
	}
	where := fmt.Sprintf("%q", r.LocationLabels)
	if m.locations[where] == nil {
		m.locations[where] = newLocations(r.LocationLabels, m.stores)
	}
	l.locations = m.locations[where]
	like := fmt.Sprint(where, l.isolated, l.accepts)
	if m.labels[like] == nil {
		m.labels[like] = &l
	}
	return m.labels[like]
}

func (m *Model) labelsOf(r *cluster.Rule) *labels { return m.rules[ruleName{r.GroupID, r.ID}] }

// Stopped says why PD's checkers move nothing at all; "" when they work, as far as PD
// told.
func (m *Model) Stopped() string {
	checker := "rule"
	if m.replica != nil {
		checker = "replica"
	}
	switch conf := m.snap.Schedule; {
	case m.snap.UnsafeRecovery != "":
		return "an unsafe recovery is running: " + m.snap.UnsafeRecovery
	case conf != nil && conf.HaltScheduling:
		return "halt-scheduling is true"
	case slices.Contains(m.snap.PausedCheckers, checker):
		return "the " + checker + " checker is paused"
	case conf != nil && conf.ReplicaScheduleLimit == 0:
		return "replica-schedule-limit is 0"
	case conf != nil && checker == "replica" && !conf.ReplaceOfflineReplica:
		return "enable-replace-offline-replica is false, which counts where placement rules are off"
	}
	return ""
}

func (m *Model) ids(stores positions) []cluster.StoreID {
	var ids []cluster.StoreID
	for _, i := range stores {
		ids = append(ids, m.stores[i].ID)
	}
	return ids
}
