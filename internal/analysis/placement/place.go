package placement

import (
	"fmt"
	"slices"
	"strings"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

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
	// isolationKey is each store's location down to the isolation level. It is nil without an isolation level.
	isolationKey []string
}

// scopeOf returns the scope of a rule, and caches it.
func (m *Model) scopeOf(r *cluster.Rule) ruleScope {
	if scope, ok := m.scopes[r]; ok {
		return scope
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

// locate computes the locations of all stores under the location labels of a rule.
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
			l.isolationKey = append(l.isolationKey, strings.Join(a[:depth], "\n"))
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
	// siblings are the stores of the rule's other peers, from which PD isolates the new peer.
	siblings storeSet
	// occupied are the stores of all peers that the Region keeps.
	occupied storeSet
}

// Place holds the possible target stores for one new peer of a Region.
type Place struct {
	m *Model
	search

	// passing are the stores that pass all permanent filters. best are the best isolated of them. PD
	// selects from best, and uses the others when those are low on space.
	passing, best storeSet
	// isBusy is set if every best store fails a temporary filter.
	isBusy bool
	// isUncertain is set if PD's data does not show whether a best store can take the peer now.
	isUncertain bool
	// mayMoveTwice caches the result of movesTwice.
	mayMoveTwice bool

	// obstacle and rejected cache the results of findObstacle if the peer has no target store now.
	obstacle Filter
	rejected storeSet
}

// place selects target stores as PD does, and caches the result. If it is unknown whether a store passes,
// the next best stores are included too.
func (m *Model) place(query search) *Place {
	if p := m.places[query]; p != nil {
		return p
	}

	p := &Place{m: m, search: query}
	m.places[query] = p

	p.passing = p.accepted.without(m.ineligible.union(p.occupied))
	if p.isolationKey != nil {
		p.passing = m.filter(p.passing, func(s *filteredStore) bool {
			return !p.violatesIsolation(s)
		})
	}

	scores := p.scores()
	topScore := -1.0 // the highest score of a store that is known to pass

	for pos := range p.passing.without(m.unknownSpace).positions() {
		topScore = max(topScore, scores[pos])
	}

	p.best = m.filter(p.passing, func(s *filteredStore) bool {
		return scores[s.pos] >= topScore
	})

	hasKnownTarget := topScore >= 0
	mayBeBusy := p.best.intersects(m.unavailable) && p.best.intersects(m.unknownSpace)

	p.isBusy = hasKnownTarget && p.best.isSubsetOf(m.unavailable)
	p.isUncertain = !hasKnownTarget || mayBeBusy
	p.mayMoveTwice = p.movesTwice()

	if p.isBusy || p.best.isEmpty() {
		p.obstacle, p.rejected = p.findObstacle()
	}

	return p
}

// scores returns each store's total distance from the rule's other peers, indexed by position.
func (p *Place) scores() []float64 {
	scores := make([]float64, len(p.distance))

	for other := range p.siblings.positions() {
		for pos, d := range p.distance[other] {
			scores[pos] += d
		}
	}

	return scores
}

// violatesIsolation reports whether the isolation level rejects a store. It rejects every store if there
// is no other peer to compare with (filter.isolationFilter).
func (q *search) violatesIsolation(s *filteredStore) bool {
	if q.isolationKey == nil {
		return false
	}

	for sibling := range q.siblings.positions() {
		if q.isolationKey[sibling] == q.isolationKey[s.pos] {
			return true
		}
	}

	return q.siblings.isEmpty()
}

// failedFilters returns all filters that reject a store.
func (p *Place) failedFilters(s *filteredStore) Filter {
	return s.fails |
		HasPeer.when(p.occupied.contains(s)) |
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
	Eligible cluster.Ternary `json:"eligible"`
	// RejectedBy lists the filters that reject the store. Unknown lists those that PD's data cannot decide.
	RejectedBy []Filter `json:"rejected_by,omitempty"`
	Unknown    []Filter `json:"unknown,omitempty"`
}

// Candidates evaluates every store that is not Tombstone, sorted by ID.
func (p *Place) Candidates() []Candidate {
	list, scores := []Candidate{}, p.scores()

	for _, s := range p.m.stores {
		better := p.m.filter(p.best, func(other *filteredStore) bool {
			return scores[other.pos] > scores[s.pos]
		})

		fails := p.failedFilters(s)
		unknown := LowSpace.when(p.m.unknownSpace.contains(s)) | BestLocation.when(p.best.contains(s) && !better.isEmpty())

		c := Candidate{
			Store:      s.ID,
			Address:    s.Address,
			Eligible:   cluster.Yes,
			RejectedBy: fails.list(),
			Unknown:    unknown.list(),
		}
		if fails != 0 {
			c.Eligible = cluster.No
		} else if unknown != 0 {
			c.Eligible = cluster.Inconclusive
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
	if p.isBusy {
		first := m.stores[p.best.first()].fails.list()[0]

		return first, m.filter(p.best, func(s *filteredStore) bool {
			return s.failsAny(first)
		})
	}

	failed := lists.Map(m.stores, func(s *filteredStore) Filter { return p.failedFilters(s) & permanentFilters })

	// Try the filters that are easiest to fix first. Skip impossible fixes: labels cannot turn a TiFlash
	// store into a TiKV store, and a dead store cannot be kept.
	for _, f := range []Filter{LowSpace, Down, Removing, SpecialUse, Isolation, LabelConstraint} {
		fixable := m.filter(m.all, func(s *filteredStore) bool {
			if failed[s.pos] != f {
				return false
			}

			if f == Removing && m.dead.contains(s) {
				return false
			}

			sameEngine := m.filter(p.accepted, func(other *filteredStore) bool { return other.Engine() == s.Engine() })

			return !sameEngine.isEmpty()
		})
		if !fixable.isEmpty() {
			return f, fixable
		}
	}

	return HasPeer, storeSet{}
}

// movesTwice reports whether PD may move the new peer again. PD first isolates the peers within each rule,
// then looks for a better location considering the peers of all rules.
func (p *Place) movesTwice() bool {
	others := p.m.filter(p.occupied.without(p.siblings), func(s *filteredStore) bool {
		return !s.failsAny(goneFilters) && p.accepted.contains(s)
	})
	if others.isEmpty() {
		return false
	}

	better := p.m.place(search{ruleScope: p.ruleScope, siblings: p.siblings.union(others), occupied: p.occupied}).best

	return !better.isEmpty() && !p.best.isSubsetOf(better)
}
