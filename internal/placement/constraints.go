package placement

import (
	"fmt"
	"slices"
	"strings"

	"ebb/internal/cluster"
)

// constraints are what a placement rule says of the stores, whatever the Region. Those of rules
// that say the same are equal.
type constraints struct {
	// accepted have the labels that the rule asks for.
	accepted storeSet
	// open are those of them that fail no permanent filter.
	open storeSet
	*locations
}

// locations tell how far apart stores are, by the location labels of a rule.
type locations struct {
	// distance scores two stores by position: see distance.
	distance [][]float64
	// near are the stores that the isolation level forbids beside each store, by position.
	// It is nil without an isolation level.
	near []storeSet
}

type ruleName struct{ group, id string }

// addRules works out once which stores each rule accepts.
func (m *Model) addRules() {
	conf, unread := m.snap.Replication, m.snap.Unread
	shared := make(map[string]*locations)

	switch {
	case conf == nil:
	case !conf.EnablePlacementRules:
		rule := conf.DefaultRule()
		m.replicaChecker = new(m.newConstraints(&rule, shared))
	case unread[cluster.FieldRules] == nil && unread[cluster.FieldRuleGroups] == nil:
		m.rules = cluster.NewRuleIndex(m.snap.Rules, m.snap.RuleGroups)
		m.constraints = make(map[ruleName]constraints)
		for i := range m.snap.Rules {
			r := &m.snap.Rules[i]
			m.constraints[ruleName{r.GroupID, r.ID}] = m.newConstraints(r, shared)
		}
	}
}

// constraintsOf returns those of a rule. Where placement rules are off, any rule will do.
func (m *Model) constraintsOf(r *cluster.Rule) constraints {
	if m.replicaChecker != nil {
		return *m.replicaChecker
	}

	return m.constraints[ruleName{r.GroupID, r.ID}]
}

func (m *Model) newConstraints(r *cluster.Rule, shared map[string]*locations) constraints {
	key := fmt.Sprintf("%q %q", r.LocationLabels, r.IsolationLevel)
	if shared[key] == nil {
		shared[key] = m.newLocations(r)
	}

	// The replica checker knows no label constraints.
	accepted := m.storesThat(func(s *store) bool {
		return !m.snap.Replication.EnablePlacementRules || r.Accepts(s.Store)
	})

	open := accepted.where(func(at int) bool { return m.stores[at].fails.permanent() == 0 })

	return constraints{accepted, open, shared[key]}
}

func (m *Model) newLocations(r *cluster.Rule) *locations {
	values := make([][]string, len(m.stores))
	for at, s := range m.stores {
		for _, key := range r.LocationLabels {
			values[at] = append(values[at], s.Label(key))
		}
	}

	l := new(locations)
	for _, a := range values {
		row := make([]float64, len(values))
		for at, b := range values {
			row[at] = distance(a, b)
		}

		l.distance = append(l.distance, row)
	}

	if r.IsolationLevel == "" || len(r.LocationLabels) == 0 {
		return l
	}

	// An isolation level that is no location label isolates at the first one. Unlike the
	// distance, it compares exactly (filter.NewIsolationFilter).
	depth := max(slices.Index(r.LocationLabels, r.IsolationLevel), 0) + 1
	for _, a := range values {
		l.near = append(l.near, m.storesThat(func(s *store) bool {
			return slices.Equal(a[:depth], values[s.at][:depth])
		}))
	}

	return l
}

// distance scores how far apart two locations are: 0 for the same, 1 if only the last label
// differs, and a hundred times more for each label before it. It ignores case, and takes a
// missing label as equal to every value (StoreInfo.CompareLocation, replicaBaseScore).
func distance(a, b []string) (score float64) {
	for i := range a {
		switch {
		case score > 0:
			score *= 100
		case a[i] != "" && b[i] != "" && !strings.EqualFold(a[i], b[i]):
			score = 1
		}
	}

	return score
}

func (l *locations) isolates() bool { return l.near != nil }

// collide reports whether the isolation level forbids peers of one rule on both stores.
func (l *locations) collide(a, b int) bool { return l.isolates() && l.near[a].has(b) }
