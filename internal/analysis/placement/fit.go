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
	// lacks is the number of peers that the rule still needs.
	lacks      int
	peers      []*placedPeer
	wrongRoles int
	isolation  float64 // more is better
}

// bestFit assigns peers to rules as PD does (placement.fitWorker, 4.0 to master). It tries every selection
// for the first rule and assigns the rest recursively. Earlier rules take priority, and the first fit wins
// a tie. A peer assigned to no rule is an extra peer.
func (l *layout) bestFit(rules []cluster.Rule, free []*placedPeer) (best []ruleFit) {
	if len(rules) == 0 {
		return nil
	}

	rule := &rules[0]
	sc := l.scopeOf(rule)

	accepted := lists.Where(free, func(p *placedPeer) bool {
		return sc.accepted.contains(p.on)
	})
	lacks := max(rule.Count-len(accepted), 0)

	for pick := range uint(1) << len(accepted) {
		if bits.OnesCount(pick)+lacks != rule.Count {
			continue
		}

		fit := ruleFit{rule: rule, lacks: lacks, peers: make([]*placedPeer, 0, len(accepted))}
		for i, p := range accepted {
			if pick>>i&1 == 1 {
				fit.add(p, sc)
			}
		}

		rest := lists.Without(free, func(p *placedPeer) bool {
			return slices.Contains(fit.peers, p)
		})

		fits := append([]ruleFit{fit}, l.bestFit(rules[1:], rest)...)
		if slices.CompareFunc(fits, best, compareFits) > 0 {
			best = fits
		}
	}

	return best
}

func (fit *ruleFit) add(p *placedPeer, sc ruleScope) {
	for _, other := range fit.peers {
		fit.isolation += sc.distance[other.on.at][p.on.at]
	}

	fit.peers = append(fit.peers, p)

	role := fit.rule.Role
	if (role == cluster.RoleLearner) != (p.Role == cluster.Learner) ||
		role == cluster.RoleLeader && !p.leads ||
		role == cluster.RoleFollower && p.leads ||
		p.IsWitness && !fit.rule.IsWitness {
		fit.wrongRoles++
	}
}

// compareFits ranks more peers above fewer, then right roles above wrong ones, then better isolation.
func compareFits(a, b ruleFit) int {
	return cmp.Or(
		b.lacks-a.lacks,
		b.wrongRoles-a.wrongRoles,
		cmp.Compare(a.isolation, b.isolation),
	)
}
