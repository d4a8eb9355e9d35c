package placement

import (
	"cmp"
	"math/bits"
	"slices"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// ruleFit holds the peers assigned to one rule.
type ruleFit struct {
	rule *cluster.Rule
	// missing is the number of peers that the rule still needs.
	missing    int
	peers      []*placedPeer
	wrongRoles int
	isolation  float64 // more is better
}

// bestFit assigns peers to rules as PD does (placement.fitWorker, 4.0 to master). It tries every selection
// for the first rule and assigns the rest recursively. Earlier rules take priority, and the first fit wins
// a tie. A peer assigned to no rule is an extra peer.
func (l *layout) bestFit(rules []cluster.Rule, unassigned []*placedPeer) (best []ruleFit) {
	if len(rules) == 0 {
		return nil
	}

	rule := &rules[0]
	scope := l.scopeOf(rule)

	accepted := lists.Where(unassigned, func(p *placedPeer) bool {
		return scope.accepted.contains(p.store)
	})
	missing := max(rule.Count-len(accepted), 0)

	// Bit i of selection is set if the rule gets accepted[i].
	for selection := range uint(1) << len(accepted) {
		if bits.OnesCount(selection)+missing != rule.Count {
			continue
		}

		fit := ruleFit{rule: rule, missing: missing, peers: make([]*placedPeer, 0, len(accepted))}
		for i, p := range accepted {
			if selection&(1<<i) != 0 {
				fit.add(p, scope)
			}
		}

		rest := lists.Without(unassigned, func(p *placedPeer) bool {
			return slices.Contains(fit.peers, p)
		})

		fits := append([]ruleFit{fit}, l.bestFit(rules[1:], rest)...)
		if slices.CompareFunc(fits, best, compareFits) > 0 {
			best = fits
		}
	}

	return best
}

func (fit *ruleFit) add(p *placedPeer, scope ruleScope) {
	for _, other := range fit.peers {
		fit.isolation += scope.distance[other.store.pos][p.store.pos]
	}

	fit.peers = append(fit.peers, p)

	if !p.matchesRole(fit.rule) {
		fit.wrongRoles++
	}
}

// matchesRole reports whether the peer already has the role that a rule requires.
func (p *placedPeer) matchesRole(rule *cluster.Rule) bool {
	if p.IsWitness && !rule.IsWitness {
		return false
	}

	isLearner := p.Role == cluster.Learner

	switch rule.Role {
	case cluster.RoleLearner:
		return isLearner
	case cluster.RoleLeader:
		return !isLearner && p.isLeader
	case cluster.RoleFollower:
		return !isLearner && !p.isLeader
	}

	return !isLearner
}

// compareFits ranks more peers above fewer, then right roles above wrong ones, then better isolation.
func compareFits(a, b ruleFit) int {
	return cmp.Or(
		b.missing-a.missing,
		b.wrongRoles-a.wrongRoles,
		cmp.Compare(a.isolation, b.isolation),
	)
}
