package placement

import (
	"cmp"
	"math/bits"
	"slices"

	"ebb/internal/cluster"
)

// ruleFit is what one rule got of the peers of a Region: the healthy ones first, then by id.
type ruleFit struct {
	rule       *cluster.Rule
	peers      []*peer
	wrongRoles int
	isolation  float64 // more is better
}

// maxPeers bounds the search for a fit, which is exponential in the number of peers. No
// Region that works has more than a handful.
const maxPeers = 16

// fit assigns the peers to the rules as PD does (placement.fitWorker, 4.0 to master). A peer
// that no rule gets is an extra one.
func (l *layout) fit() []ruleFit {
	if l.replicaChecker != nil {
		return []ruleFit{{rule: &cluster.Rule{Count: l.snap.Replication.MaxReplicas}, peers: l.peers}}
	}

	if len(l.peers) > maxPeers {
		return nil
	}

	peers := slices.Clone(l.peers)

	slices.SortFunc(peers, func(a, b *peer) int {
		return cmp.Or(cmp.Compare(l.health(b), l.health(a)), cmp.Compare(a.ID, b.ID))
	})

	return l.bestFit(l.applying, peers)
}

// bestFit tries every choice of peers for the first rule, and gives the rest to the later rules.
// The earlier rule decides, and among equals what was found first.
func (l *layout) bestFit(rules []cluster.Rule, free []*peer) (best []ruleFit) {
	if len(rules) == 0 {
		return nil
	}

	rule := &rules[0]
	c := l.constraintsOf(rule)
	accepted := those(free, func(p *peer) bool { return c.accepted.has(p.store.at) })
	count := min(len(accepted), rule.Count)

	for pick := uint(1)<<count - 1; pick < 1<<len(accepted); pick++ {
		if bits.OnesCount(pick) != count {
			continue
		}

		chosen := those(accepted, func(p *peer) bool { return pick&(1<<slices.Index(accepted, p)) != 0 })
		fits := []ruleFit{l.rate(rule, c, chosen)}
		if best != nil && compareFits(fits[0], best[0]) < 0 {
			continue
		}

		rest := those(free, func(p *peer) bool { return !slices.Contains(chosen, p) })
		fits = append(fits, l.bestFit(rules[1:], rest)...)
		if slices.CompareFunc(fits, best, compareFits) > 0 {
			best = fits
		}
	}

	return best
}

// compareFits ranks more peers above fewer, then right roles above wrong ones, then better isolation.
func compareFits(a, b ruleFit) int {
	return cmp.Or(
		cmp.Compare(len(a.peers), len(b.peers)),
		cmp.Compare(b.wrongRoles, a.wrongRoles),
		cmp.Compare(a.isolation, b.isolation))
}

func (l *layout) rate(rule *cluster.Rule, c constraints, peers []*peer) ruleFit {
	fit := ruleFit{rule: rule, peers: peers}
	for i, p := range peers {
		for _, other := range peers[:i] {
			fit.isolation += c.distance[other.store.at][p.store.at]
		}

		if !l.hasRole(p, rule) {
			fit.wrongRoles++
		}
	}

	return fit
}

// hasRole reports whether the peer has the role that the rule asks for.
func (l *layout) hasRole(p *peer, rule *cluster.Rule) bool {
	if p.IsWitness && !rule.IsWitness {
		return false
	}

	learner, leader := p.Role == cluster.Learner, p.ID == l.region.Leader.ID
	switch rule.Role {
	case cluster.RoleVoter:
		return !learner
	case cluster.RoleLeader:
		return leader
	case cluster.RoleFollower:
		return !learner && !leader
	}

	return rule.Role == cluster.RoleLearner && learner
}

// healthy is the health of a peer that is neither down nor pending.
const healthy = 2

func (l *layout) health(p *peer) int {
	switch {
	case l.region.IsDown(p.ID):
		return 0
	case l.region.IsPending(p.ID):
		return 1
	}

	return healthy
}

// peersOf returns the peers that a rule asks for.
func peersOf(fits []ruleFit) (peers []*peer) {
	for _, fit := range fits {
		peers = append(peers, fit.peers...)
	}

	return peers
}

// ruleOf returns the rule that asks for a peer, nil for an extra peer.
func ruleOf(p *peer, fits []ruleFit) *cluster.Rule {
	for _, fit := range fits {
		if slices.Contains(fit.peers, p) {
			return fit.rule
		}
	}

	return nil
}
