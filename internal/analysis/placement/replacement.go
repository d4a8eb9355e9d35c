package placement

import (
	"cmp"
	"slices"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// findReplacement determines the target stores for the peer that replaces p.
func (l *layout) findReplacement(p *placedPeer) Decision {
	switch {
	case l.rules == nil || len(l.peers) > maxPeers:
		return Decision{Reason: Unknown}
	case len(l.applying) == 0:
		return Decision{Reason: Split}
	case l.rulesOff && p != missingPeer:
		return l.findReplacementWithoutRules(p)
	}

	slices.SortFunc(l.peers, func(a, b *placedPeer) int {
		return cmp.Or(a.lag-b.lag, cmp.Compare(a.ID, b.ID))
	})

	fitted := make([]*placedPeer, 0, maxPeers)

	fits := l.bestFit(l.applying, l.peers)
	for _, fit := range fits {
		fitted = append(fitted, fit.peers...)
	}

	needs := l.planNewPeers(fits, fitted)
	f := l.decisionFor(p, needs)

	// PD removes extra peers only when every rule is satisfied by healthy peers.
	extras := len(l.peers) - len(fitted)
	unwell := lists.Where(fitted, func(p *placedPeer) bool {
		return p.lag > 0 || p.on.fails&Disconnected != 0
	})
	incomplete := slices.ContainsFunc(needs, func(n *newPeer) bool {
		return n.old == missingPeer && (!n.met || n.place.unsure)
	})

	if extras == 0 {
		return f
	}

	if len(unwell) == 0 && !incomplete {
		if slices.Contains(fitted, p) {
			f.surplus = storesOf(l.peers).without(storesOf(fitted))
		}

		return f
	}

	// Until then, the stores of the extra peers are not available as targets.
	extra := !slices.Contains(fitted, p)
	freed := f.Reason != NoTarget
	f = l.decisionFor(p, l.planNewPeers(fits, l.peers))

	switch {
	case f.Reason == Waiting && extra && len(unwell) > 0:
		f.Reason, f.awaited = OtherPeer, storesOf(unwell)
	case f.Reason != NoTarget:
	case extras > 1 && (extra || freed): // PD may remove one of several extra peers earlier
		f.Reason = Undecided
	case extra && f.Needs < len(needs): // a rule that loses a peer may adopt this one
		f.Reason = Undecided
	case len(unwell) > 0 && freed:
		f.Reason, f.awaited = OtherPeer, storesOf(unwell)
	case freed:
		f.Rule = cmp.Or(l.findUnmatchedRule(), f.Rule)
	}

	return f
}

// findUnmatchedRule returns a rule of the Region that matches no store, or nil. It ignores TiFlash rules,
// which depend on the number of stores and not on their labels.
func (l *layout) findUnmatchedRule() *cluster.Rule {
	exists := func(s *filteredStore) bool { return !s.Gone() }

	for i := range l.applying {
		r := &l.applying[i]
		if r.GroupID != cluster.TiFlashRuleGroup && l.filter(l.scopeOf(r).accepted, exists).isEmpty() {
			return r
		}
	}

	return nil
}

// findReplacementWithoutRules is findReplacement for clusters with placement rules off. The replica
// checker replaces peers before it adds missing ones.
func (l *layout) findReplacementWithoutRules(p *placedPeer) Decision {
	// PD looks at expired peers first.
	order := lists.Where(l.peers, func(p *placedPeer) bool { return p.expired })
	slices.Reverse(order)
	order = lists.AppendNew(order, l.peers...)

	fit := ruleFit{rule: &l.applying[0]}
	extra := len(order) - fit.rule.Count

	for i, other := range order {
		switch {
		case other.on == unknownStore && i <= slices.Index(order, p):
			return Decision{Reason: UnknownStore}
		case other.Role == cluster.Learner && !p.expired:
			return Decision{Reason: OtherPeer, awaited: storesOf([]*placedPeer{other})}
		case other.on == unknownStore:
		case other.mustMove && extra > 0:
			extra-- // PD drops it
		default:
			fit.peers = append(fit.peers, other)
		}
	}

	return l.decisionFor(p, l.planNewPeers([]ruleFit{fit}, fit.peers))
}

// newPeer is a peer that PD has to add to a Region.
type newPeer struct {
	rule *cluster.Rule
	// old is the peer being replaced, or missingPeer.
	old   *placedPeer
	place *Place
	// met is set if the peer gets a store after the preceding new peers got theirs. short is set if no
	// store would be available even if PD reached this peer.
	met, short bool
}

// storesOf returns the stores of the peers, omitting those unknown to PD.
func storesOf(peers []*placedPeer) storeSet {
	b := make(setBuilder, 0, usualBitmapSize)
	for _, p := range peers {
		b = b.with(p.on.at)
	}

	return b.build()
}

// planNewPeers finds a store for each new peer of a Region, in PD's order. kept are the peers that stay
// until they are replaced.
func (l *layout) planNewPeers(fits []ruleFit, kept []*placedPeer) (needs []*newPeer) {
	now := search{taken: storesOf(kept)}
	then := now // the state after PD has added the preceding peers

	for _, fit := range fits {
		var stuck *newPeer

		now.ruleScope, now.apart = l.scopeOf(fit.rule), storesOf(fit.peers)
		then.ruleScope, then.apart = now.ruleScope, now.apart

		going := lists.Where(fit.peers, func(p *placedPeer) bool {
			return p.mustMove
		})

		for _, old := range append(slices.Repeat([]*placedPeer{missingPeer}, fit.lacks), going...) {
			later := l.placeReplacement(then, old)

			n := &newPeer{rule: fit.rule, old: old, place: later, short: later.passing.isEmpty()}
			needs = append(needs, n)

			switch {
			case stuck != nil && (!l.rulesOff || stuck.old.expired == old.expired):
				// PD skips to the next rule or, without rules, to the next kind of peer.
				n.place = stuck.place

			case n.short:
				stuck = n

			default:
				n.met = true
				to := l.leastWanted(later.passing)

				// PD may also start with this peer, which gives it more stores to choose from.
				if first := l.placeReplacement(now, old); to.isSubsetOf(first.passing) {
					n.place = first
				}

				then.apart = then.apart.without(setOf(old.on)).union(to)
				then.taken = then.taken.union(to)
			}
		}
	}

	return needs
}

// placeReplacement returns the target stores for the peer that replaces old.
func (l *layout) placeReplacement(w search, old *placedPeer) *Place {
	if others := w.apart.without(setOf(old.on)); !others.isEmpty() || !l.singleApart {
		w.apart = others
	}

	return l.place(w)
}

// leastWanted returns one store of the set, preferring one that later rules do not accept.
func (l *layout) leastWanted(set storeSet) storeSet {
	for i := len(l.applying) - 1; i > 0; i-- {
		set = cmp.Or(set.without(l.scopeOf(&l.applying[i]).accepted), set)
	}

	return setOf(l.stores[set.first()])
}

// decisionFor derives the decision for p from the Region's new peers. An extra peer is not replaced; PD
// removes it once no peer is missing.
func (l *layout) decisionFor(p *placedPeer, needs []*newPeer) Decision {
	f := l.checkLeaderTransfer(p, needs)

	awaited := lists.Where(needs, func(n *newPeer) bool {
		return n.old == missingPeer
	})

	at := max(0, slices.IndexFunc(awaited, func(n *newPeer) bool {
		return !n.met
	}))

	for _, own := range needs {
		if own.old == p && p != missingPeer {
			f.Rule = own.rule

			awaited = lists.Where(needs, func(n *newPeer) bool {
				return n.rule == own.rule
			})

			at = slices.Index(awaited, own)
		}
	}

	if awaited == nil {
		return f
	}

	own := awaited[at]

	f.Place, f.placedBy, f.Needs = own.place, own.rule, len(awaited)

	f.Missing = len(lists.Where(awaited, func(n *newPeer) bool {
		return n.short
	}))

	f.rivals = len(lists.Where(needs, func(n *newPeer) bool {
		best := own.place.best

		return n.place.best == best || n.rule == own.rule && n.place.best.intersects(best)
	}))

	busy := lists.Where(awaited[:at], func(n *newPeer) bool { return n.place.busy })

	switch {
	case !own.met:
		f.Rule, f.Reason = own.rule, l.noTargetReason(own, needs, awaited)
	case f.Reason == NoNewLeader || f.Reason == LeaderUndecided:
	case own.place.busy:
		f.Rule, f.Reason = own.rule, TargetBusy
	case own.place.unsure:
		f.Reason = Unknown
	case len(busy) > 0:
		f.Reason, f.awaited = OtherPeer, busy[0].place.best
	}

	return f
}

// noTargetReason returns Undecided if a store may pass the isolation filter after other peers of the
// Region have moved, and NoTarget otherwise.
func (l *layout) noTargetReason(own *newPeer, needs, awaited []*newPeer) Reason {
	companyComes := len(needs) > 1 || l.rulesOff && l.applying[0].Count > 1
	othersMove := slices.ContainsFunc(needs, func(n *newPeer) bool {
		return n.met && !slices.Contains(awaited, n)
	})

	if own.place.cell != nil && (own.place.apart.isEmpty() && companyComes || othersMove) {
		return Undecided
	}

	return NoTarget
}

// checkLeaderTransfer decides on Waiting if p is not the leader or another peer can take over. Otherwise it
// names the reason that blocks the transfer.
func (l *layout) checkLeaderTransfer(p *placedPeer, needs []*newPeer) Decision {
	if !p.leads {
		return Decision{Reason: Waiting}
	}

	silentHeirs, doubt := storeSet{}, false

	for _, heir := range l.peers {
		switch connected := heir.on.fails&Disconnected == 0; {
		case heir == p || heir.IsWitness || heir.mustMove || !l.canLead(heir.on):
		case heir.Role == cluster.Learner:
			doubt = doubt || connected // a voter rule may promote it
		case connected:
			return Decision{Reason: Waiting}
		default:
			silentHeirs = silentHeirs.union(setOf(heir.on))
		}
	}

	// A peer added before p is removed can also lead, but PD ignores this when it selects the store.
	own := slices.IndexFunc(needs, func(n *newPeer) bool { return n.old == p })
	for i, n := range needs {
		later := i > own && (l.rulesOff || own >= 0 && n.rule == needs[own].rule)
		if later || !n.met || n.rule.Role == cluster.RoleLearner || n.rule.IsWitness {
			continue
		}

		leaders := l.filter(n.place.passing, l.canLead)
		if leaders == n.place.passing {
			return Decision{Reason: Waiting}
		}

		doubt = doubt || !leaders.isEmpty()
	}

	switch {
	case !silentHeirs.isEmpty():
		return Decision{Reason: OtherPeer, awaited: silentHeirs}
	case doubt:
		return Decision{Reason: LeaderUndecided}
	}

	return Decision{Reason: NoNewLeader}
}

// canLead reports whether PD allows leaders on the store and a leader or voter rule accepts it. It ignores
// temporary states (RuleChecker.allowLeader, PD 5.0 to master).
func (l *layout) canLead(s *filteredStore) bool {
	if s.fails&gone != 0 || l.snap.Has(s.Store, cluster.Evicted) {
		return false
	}

	for i := range l.applying {
		r := &l.applying[i]
		leads := r.Role == cluster.RoleLeader || r.Role == cluster.RoleVoter
		if leads && l.scopeOf(r).accepted.contains(s) {
			return true
		}
	}

	return false
}
