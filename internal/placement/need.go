package placement

import (
	"slices"

	"ebb/internal/cluster"
)

// need is one new peer of a Region.
type need struct {
	rule *cluster.Rule
	// old is the peer that it replaces; nil if the rule lacks one.
	old   *peer
	place *Place
	// met: PD finds a store for it. short: there is none, even if PD got that far.
	met, short bool
}

// adds reports whether the need is for a missing peer, and replaces none.
func (n *need) adds() bool { return n.old == nil }

func (n *need) replacesExpired() bool { return n.old != nil && n.old.expired }

func storesMissing(needs []*need) int {
	return len(those(needs, func(n *need) bool { return n.short }))
}

func firstUnmet(needs []*need, otherwise *need) *need {
	for _, n := range needs {
		if !n.met {
			return n
		}
	}

	return otherwise
}

// needsOf returns the new peers of a Region, in the order in which PD looks for their stores.
// kept are the peers that stay until they are replaced.
func (l *layout) needsOf(fits []ruleFit, kept []*peer) (needs []*need) {
	taken := storesOf(kept)
	for _, fit := range fits {
		// Peers that leave as well count until they have gone.
		s := search{l.constraintsOf(fit.rule), storesOf(fit.peers), taken}
		for range fit.rule.Count - len(fit.peers) {
			needs = append(needs, &need{rule: fit.rule, place: l.placeFor(s)})
		}

		for _, p := range those(fit.peers, func(p *peer) bool { return p.goes }) {
			instead := s
			if len(fit.peers) > 1 || !l.singleApart {
				instead.apart = s.apart.without(storesOf([]*peer{p}))
			}

			needs = append(needs, &need{rule: fit.rule, old: p, place: l.placeFor(instead)})
		}
	}

	if len(needs) == 1 { // as most Regions have; this only saves time
		needs[0].met = needs[0].place.best != ""
		needs[0].short = !needs[0].met
		return needs
	}

	markShort(needs)
	l.meet(needs)

	return needs
}

// markShort marks the needs for which no store is left.
func markShort(needs []*need) {
	var placed []*need
	for _, n := range needs {
		if n.short = assign(append(placed, n)) == nil; !n.short {
			placed = append(placed, n)
		}
	}
}

// meet marks the needs that PD meets, one after the other. Where it finds no store, it goes on
// with the next rule; without rules, with the next kind of peer.
func (l *layout) meet(needs []*need) {
	var met []*need
	var chosen assignment

	var stuck *need

	for _, n := range needs {
		if stuck != nil && stuck.rule == n.rule &&
			(l.replicaChecker == nil || n.replacesExpired() == stuck.replacesExpired()) {
			n.place = stuck.place
			continue
		}

		next := assign(append(met, n))
		if next == nil {
			n.place = l.placeAfter(n, chosen)
			next = assign(append(met, n))
		}

		if next == nil {
			stuck = n
			continue
		}

		n.met, n.short = true, false
		met, chosen = append(met, n), next
	}
}

// placeAfter returns the place for a need once PD has met others.
func (l *layout) placeAfter(n *need, chosen assignment) *Place {
	s := n.place.search
	var old []*peer
	for other, at := range chosen {
		s.taken = s.taken.with(setOf(at))

		if other.rule != n.rule {
			continue
		}

		s.apart = s.apart.with(setOf(at))

		if !other.adds() {
			old = append(old, other.old)
		}
	}

	s.apart = s.apart.without(storesOf(old))

	return l.placeFor(s)
}

// assignment has the position of a store for each need.
type assignment map[*need]int

// assign finds a store for each need: each another one, and no two of one rule in a
// location that its isolation level keeps apart. It returns nil where there are too few.
func assign(needs []*need) assignment {
	fewestFirst := slices.Clone(needs)
	slices.SortStableFunc(fewestFirst, func(a, b *need) int { return a.place.passing.size() - b.place.passing.size() })

	if chosen := make(assignment); chosen.extend(fewestFirst) {
		return chosen
	}

	return nil
}

// extend finds stores for more needs by backtracking, and reports whether there are enough.
func (a assignment) extend(needs []*need) bool {
	if len(needs) == 0 {
		return true
	}

	n := needs[0]

	var failed []int
	for at := range n.place.passing.all() {
		// A store that is like one that led nowhere leads nowhere either.
		if a.forbids(n, at) || slices.ContainsFunc(failed, func(other int) bool { return alike(needs, at, other) }) {
			continue
		}

		a[n] = at
		if a.extend(needs[1:]) {
			return true
		}

		delete(a, n)
		failed = append(failed, at)
	}

	return false
}

func (a assignment) forbids(n *need, at int) bool {
	for other, taken := range a {
		if taken == at || other.rule == n.rule && n.place.collide(at, taken) {
			return true
		}
	}

	return false
}

// alike reports whether it makes no difference to any of the needs which of two stores is taken.
func alike(needs []*need, a, b int) bool {
	return !slices.ContainsFunc(needs, func(n *need) bool {
		p := n.place
		return p.passing.has(a) != p.passing.has(b) || p.isolates() && !p.collide(a, b)
	})
}
