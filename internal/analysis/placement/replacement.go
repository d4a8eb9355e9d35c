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
	case len(l.regionRules) == 0:
		return Decision{Reason: Split}
	case l.rulesOff && p != missingPeer:
		return l.findReplacementWithoutRules(p)
	}

	// PD assigns healthy peers to the rules first.
	slices.SortFunc(l.peers, func(a, b *placedPeer) int {
		return cmp.Or(cmp.Compare(a.health, b.health), cmp.Compare(a.ID, b.ID))
	})

	fitted := make([]*placedPeer, 0, maxPeers)

	fits := l.bestFit(l.regionRules, l.peers)
	for _, fit := range fits {
		fitted = append(fitted, fit.peers...)
	}

	newPeers := l.planNewPeers(fits, fitted)
	d := l.decisionFor(p, newPeers)

	if len(fitted) == len(l.peers) {
		return d
	}

	d = l.adjustForExtraPeers(p, d, fits, fitted, newPeers)
	d.isDropped = p != missingPeer && !slices.Contains(fitted, p)

	return d
}

// adjustForExtraPeers returns the decision for p in a Region that has extra peers. fitted are the peers of fits.
// ideal and newPeers are the decision and the new peers that result if PD removes the extra peers first.
func (l *layout) adjustForExtraPeers(p *placedPeer, ideal Decision, fits []ruleFit, fitted []*placedPeer, newPeers []*newPeer) Decision {
	isExtra := !slices.Contains(fitted, p)
	unhealthy := lists.Where(fitted, func(p *placedPeer) bool {
		return p.health != peerHealthy || p.store.failsAny(Disconnected)
	})

	// PD removes extra peers only when every rule is satisfied by healthy peers.
	if len(unhealthy) == 0 && !slices.ContainsFunc(newPeers, (*newPeer).mayStayMissing) {
		if !isExtra {
			ideal.surplus = storesOf(l.peers).without(storesOf(fitted))
		}

		return ideal
	}

	// Until then, the stores of the extra peers are not available as targets.
	d := l.decisionFor(p, l.planNewPeers(fits, l.peers))

	if d.Reason == Waiting && isExtra && len(unhealthy) > 0 {
		d.Reason, d.awaited = OtherPeer, storesOf(unhealthy)
	}

	if d.Reason != NoTarget {
		return d
	}

	isBlockedByExtras := ideal.Reason != NoTarget
	dependsOnExtras := isExtra || isBlockedByExtras
	hasSeveralExtras := len(l.peers)-len(fitted) > 1

	switch {
	case dependsOnExtras && hasSeveralExtras:
		// PD may remove one of several extra peers earlier.
		d.Reason = Undecided
	case isExtra && d.Needs < len(newPeers):
		// A rule that loses a peer may take this peer instead.
		d.Reason = Undecided
	case isBlockedByExtras && len(unhealthy) > 0:
		d.Reason, d.awaited = OtherPeer, storesOf(unhealthy)
	case isBlockedByExtras:
		// The root cause is a rule that cannot be satisfied, because it keeps the extra peers in place.
		if rule := l.findUnmatchedRule(); rule != nil {
			d.Rule = rule
		}
	}

	return d
}

// findUnmatchedRule returns a rule of the Region that matches no store, or nil. It ignores TiFlash rules,
// which depend on the number of stores and not on their labels.
func (l *layout) findUnmatchedRule() *cluster.Rule {
	exists := func(s *filteredStore) bool { return !s.Gone() }

	for i := range l.regionRules {
		r := &l.regionRules[i]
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
	order := lists.Where(l.peers, func(p *placedPeer) bool { return p.isExpired })
	slices.Reverse(order)
	order = lists.AppendNew(order, l.peers...)

	fit := ruleFit{rule: &l.regionRules[0]}
	extra := len(order) - fit.rule.Count

	for i, other := range order {
		switch {
		case other.store == unknownStore && i <= slices.Index(order, p):
			return Decision{Reason: UnknownStore}
		case other.Role == cluster.Learner && !p.isExpired:
			return Decision{Reason: OtherPeer, awaited: storesOf([]*placedPeer{other})}
		case other.store == unknownStore:
			continue // PD reaches p before this peer
		case other.mustMove && extra > 0:
			extra-- // PD removes the peer without a replacement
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
	// isPlaced is set if the peer gets a store after the preceding new peers have got theirs.
	isPlaced bool
	// lacksStore is set if no store is available for the peer. If neither field is set, a store is available, but PD
	// does not reach this peer because it is stuck on an earlier one.
	lacksStore bool
}

// mayStayMissing reports whether a rule lacks this peer, and PD may be unable to add it.
func (n *newPeer) mayStayMissing() bool {
	if n.old != missingPeer {
		return false
	}

	return !n.isPlaced || n.place.isUncertain
}

// storesOf returns the stores of the peers, omitting those unknown to PD.
func storesOf(peers []*placedPeer) storeSet {
	b := make(setBuilder, 0, usualBitmapSize)
	for _, p := range peers {
		b = b.with(p.store.pos)
	}

	return b.build()
}

// planNewPeers finds a store for each new peer of a Region, in PD's order. kept are the peers that stay
// until they are replaced.
func (l *layout) planNewPeers(fits []ruleFit, kept []*placedPeer) (newPeers []*newPeer) {
	current := search{occupied: storesOf(kept)}
	planned := current // the state after PD has added the preceding peers

	for _, fit := range fits {
		var stuck *newPeer

		current.ruleScope, current.siblings = l.scopeOf(fit.rule), storesOf(fit.peers)
		planned.ruleScope, planned.siblings = current.ruleScope, current.siblings

		replaced := lists.Where(fit.peers, func(p *placedPeer) bool {
			return p.mustMove
		})

		// PD adds the missing peers of a rule before it replaces any peer.
		missing := slices.Repeat([]*placedPeer{missingPeer}, fit.missing)

		for _, old := range append(missing, replaced...) {
			place := l.placeReplacement(planned, old)

			n := &newPeer{rule: fit.rule, old: old, place: place, lacksStore: place.passing.isEmpty()}
			newPeers = append(newPeers, n)

			switch {
			case stuck != nil && l.isBlockedBehind(n, stuck):
				n.place = stuck.place

			case n.lacksStore:
				stuck = n

			default:
				n.isPlaced = true
				target := l.selectLeastContested(place.passing)

				// PD may also start with this peer, which gives it more stores to choose from.
				if first := l.placeReplacement(current, old); target.isSubsetOf(first.passing) {
					n.place = first
				}

				planned.siblings = planned.siblings.without(setOf(old.store)).union(target)
				planned.occupied = planned.occupied.union(target)
			}
		}
	}

	return newPeers
}

// isBlockedBehind reports whether PD never reaches n while an earlier new peer of the same rule has no store. The rule
// checker then skips the rest of the rule. The replica checker handles down and offline peers separately.
func (l *layout) isBlockedBehind(n, stuck *newPeer) bool {
	return !l.rulesOff || stuck.old.isExpired == n.old.isExpired
}

// placeReplacement returns the target stores for the peer that replaces old.
func (l *layout) placeReplacement(query search, old *placedPeer) *Place {
	others := query.siblings.without(setOf(old.store))

	isIsolatedFromOld := others.isEmpty() && l.isolatesOnlyPeer
	if !isIsolatedFromOld {
		query.siblings = others
	}

	return l.place(query)
}

// selectLeastContested returns one store of the set, preferring one that later rules do not accept.
func (l *layout) selectLeastContested(set storeSet) storeSet {
	for i := len(l.regionRules) - 1; i > 0; i-- {
		uncontested := set.without(l.scopeOf(&l.regionRules[i]).accepted)
		if !uncontested.isEmpty() {
			set = uncontested
		}
	}

	return setOf(l.stores[set.first()])
}

// decisionFor derives the decision for p from the Region's new peers.
func (l *layout) decisionFor(p *placedPeer, newPeers []*newPeer) Decision {
	d := l.checkLeaderTransfer(p, newPeers)

	own, group := findDecidingPeer(p, newPeers)
	if own == nil {
		return d
	}

	if own.old != missingPeer {
		d.Rule = own.rule
	}

	d.Place, d.placedBy = own.place, own.rule
	d.Needs = len(group)
	d.Missing = len(lists.Where(group, func(n *newPeer) bool { return n.lacksStore }))
	d.competingPeers = len(lists.Where(newPeers, own.competesWith))

	if !own.isPlaced {
		d.Rule, d.Reason = own.rule, l.noTargetReason(own, newPeers, group)
		return d
	}

	if d.Reason == NoNewLeader || d.Reason == LeaderUndecided {
		return d
	}

	earlier := group[:slices.Index(group, own)]
	delayed := lists.Where(earlier, func(n *newPeer) bool { return n.place.isBusy })

	switch {
	case own.place.isBusy:
		d.Rule, d.Reason = own.rule, TargetBusy
	case own.place.isUncertain:
		d.Reason = Unknown
	case len(delayed) > 0:
		d.Reason, d.awaited = OtherPeer, delayed[0].place.best
	}

	return d
}

// findDecidingPeer returns the new peer that p waits for, and the group of new peers that contains it. It returns nil if
// p waits for no new peer.
//
// If PD replaces p, these are its replacement and all new peers of its rule. Otherwise the group consists of the missing
// peers of the Region, because PD removes an extra peer once no peer is missing.
func findDecidingPeer(p *placedPeer, newPeers []*newPeer) (own *newPeer, group []*newPeer) {
	for _, n := range newPeers {
		if n.old == p && p != missingPeer {
			return n, lists.Where(newPeers, func(other *newPeer) bool { return other.rule == n.rule })
		}
	}

	missing := lists.Where(newPeers, func(n *newPeer) bool { return n.old == missingPeer })
	if len(missing) == 0 {
		return nil, nil
	}

	for _, n := range missing {
		if !n.isPlaced {
			return n, missing
		}
	}

	return missing[0], missing
}

// competesWith reports whether two new peers need the same stores. A peer competes with itself.
func (n *newPeer) competesWith(other *newPeer) bool {
	if n.place.best == other.place.best {
		return true
	}

	return n.rule == other.rule && n.place.best.intersects(other.place.best)
}

// noTargetReason returns Undecided if a store may pass the isolation filter after other peers of the
// Region have moved, and NoTarget otherwise. own and group are the results of findDecidingPeer.
func (l *layout) noTargetReason(own *newPeer, newPeers, group []*newPeer) Reason {
	hasIsolationLevel := own.place.isolationKey != nil
	if !hasIsolationLevel {
		return NoTarget
	}

	// Without placement rules, newPeers does not include the missing replicas.
	mayAddReplicas := l.rulesOff && l.regionRules[0].Count > 1
	addsOtherPeers := len(newPeers) > 1 || mayAddReplicas

	// The filter rejects every store only for as long as there is no other peer to compare with.
	if own.place.siblings.isEmpty() && addsOtherPeers {
		return Undecided
	}

	movesOtherPeers := slices.ContainsFunc(newPeers, func(n *newPeer) bool {
		return n.isPlaced && !slices.Contains(group, n)
	})
	if movesOtherPeers {
		return Undecided
	}

	return NoTarget
}

// checkLeaderTransfer returns Waiting if p is not the leader or another peer can take over. Otherwise it
// returns the reason that blocks the transfer.
func (l *layout) checkLeaderTransfer(p *placedPeer, newPeers []*newPeer) Decision {
	if !p.isLeader {
		return Decision{Reason: Waiting}
	}

	var disconnectedCandidates storeSet

	mayGetLeader := false

	for _, candidate := range l.peers {
		if candidate == p || candidate.IsWitness || candidate.mustMove || !l.canLead(candidate.store) {
			continue
		}

		isConnected := !candidate.store.failsAny(Disconnected)

		switch {
		case candidate.Role == cluster.Learner:
			mayGetLeader = mayGetLeader || isConnected // a voter rule may promote the learner
		case isConnected:
			return Decision{Reason: Waiting}
		default:
			disconnectedCandidates = disconnectedCandidates.union(setOf(candidate.store))
		}
	}

	// A peer added before p is removed can also lead, but PD ignores this when it selects the store.
	own := slices.IndexFunc(newPeers, func(n *newPeer) bool { return n.old == p })
	for i, n := range newPeers {
		hasSameRule := own >= 0 && n.rule == newPeers[own].rule
		isOrdered := hasSameRule || l.rulesOff
		isAddedLater := isOrdered && i > own

		if isAddedLater || !n.isPlaced || n.rule.Role == cluster.RoleLearner || n.rule.IsWitness {
			continue
		}

		leaders := l.filter(n.place.passing, l.canLead)
		if leaders == n.place.passing {
			return Decision{Reason: Waiting}
		}

		mayGetLeader = mayGetLeader || !leaders.isEmpty()
	}

	switch {
	case !disconnectedCandidates.isEmpty():
		return Decision{Reason: OtherPeer, awaited: disconnectedCandidates}
	case mayGetLeader:
		return Decision{Reason: LeaderUndecided}
	}

	return Decision{Reason: NoNewLeader}
}

// canLead reports whether PD allows leaders on the store and a leader or voter rule accepts it. It ignores
// temporary states (RuleChecker.allowLeader, PD 5.0 to master).
func (l *layout) canLead(s *filteredStore) bool {
	if s.failsAny(goneFilters) || l.snap.Has(s.Store, cluster.Evicted) {
		return false
	}

	for i := range l.regionRules {
		r := &l.regionRules[i]
		allowsLeader := r.Role == cluster.RoleLeader || r.Role == cluster.RoleVoter
		if allowsLeader && l.scopeOf(r).accepted.contains(s) {
			return true
		}
	}

	return false
}
