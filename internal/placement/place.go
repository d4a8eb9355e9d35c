package placement

import (
	"math"
	"slices"

	"ebb/internal/cluster"
)

// search is what PD knows when it looks for the store of a new peer.
type search struct {
	constraints
	// apart are the stores of the rule's other peers, taken those of all peers that stay.
	apart, taken storeSet
}

// Place is where PD can put one new peer of a Region.
type Place struct {
	m *Model
	search

	// passing are the stores that fail no permanent filter. PD chooses from the best of them,
	// and turns to the others when these are low on space.
	passing, best storeSet
	// topScore is the highest score of a passing store.
	topScore float64
	// busy: each of the best stores fails a temporary filter.
	busy bool
	// unsure: PD did not show enough to tell whether any of the best stores passes.
	unsure bool
}

// placeFor looks for the store of a new peer as PD does, and remembers the answer.
func (m *Model) placeFor(s search) *Place {
	m.mu.Lock()
	defer m.mu.Unlock()

	if p := m.places[s]; p != nil {
		return p
	}

	p := &Place{m: m, search: s, passing: s.open.without(s.taken).without(s.isolatedOut())}
	p.chooseBest()
	m.places[s] = p

	return p
}

// isolatedOut returns the stores that the isolation level forbids.
func (s *search) isolatedOut() (out storeSet) {
	if !s.isolates() {
		return ""
	}

	for at := range s.apart.all() {
		out = out.with(s.near[at])
	}

	if s.needsCompany() {
		return s.accepted
	}

	return out
}

// needsCompany reports whether PD finds no store at all, because the rule has an isolation
// level and there is nothing to be apart from (filter.isolationFilter, PD 5.0 to master).
func (s *search) needsCompany() bool { return s.isolates() && s.apart == "" }

// scores returns how far each store is from the rule's other peers, by position.
func (p *Place) scores() []float64 {
	scores := make([]float64, len(p.distance))
	for other := range p.apart.all() {
		for at, d := range p.distance[other] {
			scores[at] += d
		}
	}

	return scores
}

// chooseBest keeps the passing stores with the best location. PD waits until one of them passes
// the temporary filters. Where it is not known whether a store passes, the next best count too.
func (p *Place) chooseBest() {
	scores := p.scores()
	sureScore := -1.0 // the highest of a store that surely passes
	for at := range p.passing.all() {
		p.topScore = max(p.topScore, scores[at])
		if scores[at] > sureScore && p.m.stores[at].unknown.permanent() == 0 {
			sureScore = scores[at]
		}
	}

	p.best = p.passing.where(func(at int) bool { return scores[at] >= sureScore })

	allHeldUp, noneHeldUp, oneReady := true, true, false
	for at := range p.best.all() {
		s := p.m.stores[at]
		allHeldUp = allHeldUp && s.fails != 0
		noneHeldUp = noneHeldUp && (s.fails|s.unknown)&temporary == 0
		oneReady = oneReady || s.fails|s.unknown == 0 && sureScore == p.topScore
	}

	p.busy = sureScore >= 0 && allHeldUp
	p.unsure = sureScore < 0 || !allHeldUp && !noneHeldUp && !oneReady
}

// Stores are the stores that PD chooses from, by id.
func (p *Place) Stores() []cluster.StoreID { return p.m.ids(p.best) }

// Fallback are the stores to which PD turns when those of Stores are low on space.
// They are at a worse location: next to another peer of the Region.
func (p *Place) Fallback() []cluster.StoreID { return p.m.ids(p.passing.without(p.best)) }

// movesTwice reports whether PD can move the new peer once more: it keeps apart the peers of
// each rule first, and then finds a better place with a view to those of all rules.
func (p *Place) movesTwice() bool {
	ofOtherRules := p.taken.without(p.apart).where(func(at int) bool {
		return p.accepted.has(at) && p.m.stores[at].fails&gone == 0
	})
	if ofOtherRules == "" {
		return false
	}

	neighbours := ofOtherRules.with(p.apart)

	nearestOfBest, farthest := math.Inf(1), 0.0
	for at := range p.passing.all() {
		away := math.Inf(1)
		for other := range neighbours.all() {
			away = min(away, p.distance[other][at])
		}

		farthest = max(farthest, away)

		if p.best.has(at) {
			nearestOfBest = min(nearestOfBest, away)
		}
	}

	return nearestOfBest < farthest
}

// verdicts applies all filters to each store, by position.
func (p *Place) verdicts() (list []verdict) {
	scores, isolatedOut := p.scores(), p.isolatedOut()
	for at, s := range p.m.stores {
		v := s.verdict
		v.mark(HasPeer, answer(p.taken.has(at)))
		v.mark(LabelConstraint, answer(!p.accepted.has(at)))
		v.mark(Isolation, answer(isolatedOut.has(at) || p.needsCompany()))
		v.mark(BestLocation, answer(p.passing.has(at) && !p.best.has(at)))

		if p.best.has(at) && scores[at] < p.topScore {
			v.unknown.add(BestLocation) // the better ones may pass
		}

		list = append(list, v)
	}

	return list
}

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
	list := []Candidate{}
	for at, v := range p.verdicts() {
		eligible := answer(v.fails == 0)
		if v.fails == 0 && v.unknown != 0 {
			eligible = cluster.CannotTell
		}

		if s := p.m.stores[at]; !s.Gone() {
			list = append(list, Candidate{s.ID, s.Address, eligible, v.fails.list(), v.unknown.list()})
		}
	}

	return list
}

// cures orders the permanent filters by how readily a person can change what they go by.
var cures = []Filter{LowSpace, Down, Removing, SpecialUse, Isolation, LabelConstraint}

// obstacle returns the filter that stands between the peer and a store, with the stores that
// would do without it. There are none where more stores are needed, or where other peers of the
// Region take the best ones.
func (p *Place) obstacle() (Filter, storeSet) {
	if p.busy {
		return p.temporaryObstacle()
	}

	if p.best != "" {
		return HasPeer, ""
	}

	verdicts := p.verdicts()
	for _, f := range cures {
		curable := p.m.storesThat(func(s *store) bool {
			canReturn := f != Removing || s.Live(p.m.snap.ReadAt)
			return verdicts[s.at].fails.permanent() == 1<<f && canReturn && p.acceptsEngine(s.Engine())
		})
		if curable != "" {
			return f, curable
		}
	}

	return HasPeer, ""
}

// temporaryObstacle returns the filter that most of the best stores fail first, with these stores.
func (p *Place) temporaryObstacle() (filter Filter, stores storeSet) {
	for f := Disconnected; f < filterCount; f++ {
		failing := p.best.where(func(at int) bool { return p.m.stores[at].fails.list()[0] == f })
		if failing.size() > stores.size() {
			filter, stores = f, failing
		}
	}

	return filter, stores
}

// acceptsEngine reports whether the rule has stores of an engine. No change of labels makes a
// TiKV store of a TiFlash store.
func (p *Place) acceptsEngine(engine cluster.Engine) bool {
	return slices.ContainsFunc(p.m.stores, func(s *store) bool { return p.accepted.has(s.at) && s.Engine() == engine })
}
