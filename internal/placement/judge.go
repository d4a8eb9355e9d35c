package placement

import (
	"cmp"
	"math/bits"
	"slices"
	"unicode/utf8"

	"ebb/internal/lists"
	"ebb/pdclient/cluster"
)

// Reason explains why a Region still has a peer on a leaving store.
type Reason string

// Values of Reason. Those that mask all others come first.
const (
	// MajorityUnknown means that quorum cannot be evaluated, because this PD leader has no heartbeat from
	// too many voters' stores or the Region is malformed.
	MajorityUnknown Reason = "majority-unknown"
	// NotHere means that the Region has no peer on the store.
	NotHere Reason = "not-here"
	// NoMajority means that too few voters are live for a membership change.
	NoMajority Reason = "no-majority"
	// NoLeader means that PD knows no leader or the leader's store is silent, so no store executes PD's
	// operators.
	NoLeader Reason = "no-leader"
	// Moving means that an operator is changing the Region's peers.
	Moving Reason = "moving"
	// Staying means that the store is not leaving and PD keeps the peer there.
	Staying Reason = "not-leaving"
	// JointState means that PD must first finish a membership change.
	JointState Reason = "joint-state"
	// Split means that the Region crosses a rule boundary and PD must split it first.
	Split Reason = "split"
	// Unknown means that PD's data is insufficient.
	Unknown Reason = "unknown"
	// Undecided means that the outcome depends on the stores PD selects for other peers first.
	Undecided Reason = "undecided"
	// LeaderUndecided means that no remaining peer may lead, and only some target stores may. PD ignores
	// this when it selects a store.
	LeaderUndecided Reason = "leader-undecided"
	// UnknownStore means that placement rules are off and a peer is on a store unknown to PD. The replica
	// checker skips such a Region (4.0 to master).
	UnknownStore Reason = "orphan"
	// NoTarget means that no store passes PD's permanent filters.
	NoTarget Reason = "no-target"
	// TargetBusy means that all the best stores fail a temporary filter.
	TargetBusy Reason = "target-busy"
	// NoNewLeader means that the peer is the leader and no other peer may take over.
	NoNewLeader Reason = "no-new-leader"
	// OtherPeer means that PD is waiting for another peer, which is down, pending or a learner.
	OtherPeer Reason = "other-peer"
	// Waiting means that nothing blocks the Region, but PD has not scheduled it yet.
	Waiting Reason = "waiting"
)

// Lasts reports whether the Region stays blocked until someone intervenes.
func (r Reason) Lasts() cluster.Answer {
	switch r {
	case Unknown, Undecided, LeaderUndecided, MajorityUnknown:
		return cluster.CannotTell
	case NoMajority, NoLeader, UnknownStore, NoTarget, NoNewLeader:
		return cluster.Yes
	}

	return cluster.No
}

// Fate is the predicted scheduling decision for one peer on a leaving store.
type Fate struct {
	Reason Reason
	// Rule is the placement rule that requires the peer, or that keeps an extra peer because it lacks
	// another. It is nil if there is none or the evaluation ended earlier.
	Rule *cluster.Rule
	// Place holds the target stores of the replacement peer. It is nil if no replacement is needed or the
	// evaluation ended earlier.
	Place *Place
	// Needs is the number of new peers that the Region needs, each on a different store. Missing is the
	// number of those that have no store.
	Needs, Missing int
	// rivals is the number of new peers, including this one, that compete for the same stores.
	rivals int
}

// layout is one Region as PD's checkers see it.
type layout struct {
	*Model
	peers []*placedPeer
	// applying are the Region's placement rules. It is nil if they are unknown or the Region crosses a
	// rule boundary.
	applying []cluster.Rule
}

type placedPeer struct {
	cluster.Peer
	on    *filteredStore
	leads bool
	// lag is 0 for a healthy peer, 1 for a pending one, and 2 for one that is down.
	lag int
	// expired is set if the leader reports the peer as down and its store has been silent for
	// max-store-down-time.
	expired bool
	// mustMove is set if PD wants to replace the peer.
	mustMove bool
}

// missingPeer is the sentinel for a peer that a rule requires and the Region lacks.
var missingPeer = &placedPeer{on: unknownStore, mustMove: true}

// maxPeers bounds the search for a fit, which is exponential in the number of peers. Healthy Regions have
// far fewer.
const maxPeers = 16

func (m *Model) layoutOf(r *cluster.Region) *layout {
	l := &layout{Model: m, peers: make([]*placedPeer, 0, len(r.Peers))}
	if m.rules != nil && len(r.Peers) <= maxPeers {
		l.applying = m.rules.At(r)
	}

	keepsDown := m.rulesOff && m.snap.Schedule != nil && !m.snap.Schedule.RemoveDownReplica

	for _, one := range r.Peers {
		p := &placedPeer{Peer: one, on: m.store(one.StoreID), leads: one.ID == r.Leader.ID}

		if r.IsDown(p.ID) {
			p.lag = 2
			p.expired = p.on.fails&Down != 0 && !keepsDown
		} else if r.IsPending(p.ID) {
			p.lag = 1
		}

		p.mustMove = p.expired || !p.on.stays()
		l.peers = append(l.peers, p)
	}

	return l
}

// Judge predicts PD's decision for the Region's peer on store id.
func (m *Model) Judge(r *cluster.Region, id cluster.StoreID) Fate {
	l := m.layoutOf(r)

	at := slices.IndexFunc(l.peers, func(p *placedPeer) bool {
		return p.StoreID == id
	})
	if at < 0 {
		return Fate{Reason: NotHere}
	}

	return l.decide(r, l.peers[at])
}

// decide predicts PD's decision for p. If p is missingPeer, it does so for the first peer the Region
// lacks.
func (l *layout) decide(r *cluster.Region, p *placedPeer) Fate {
	switch quorum := cluster.JudgeLoss(r, l.records, nil, l.snap.ReadAt); {
	case quorum.Reason == cluster.LossMalformed:
		return Fate{Reason: MajorityUnknown}
	case quorum.Answer == cluster.No:
		return Fate{Reason: NoMajority}
	case !r.HasLeader() || quorum.Reason == cluster.LossLeaderGone:
		return Fate{Reason: NoLeader}
	case quorum.Answer == cluster.CannotTell:
		return Fate{Reason: MajorityUnknown}
	}

	f := l.findReplacement(p)

	switch op := l.running[r.ID]; {
	case op != nil && (f.Reason != NoTarget || p == missingPeer || l.isUnblockedBy(op, p)):
		f.Reason = Moving
	case !p.mustMove:
		f.Reason = Staying
	case r.InJointState():
		f.Reason = JointState
	}

	if l.rulesOff {
		f.Rule = nil
	}

	return f
}

// isUnblockedBy reports whether op removes p, which has no target store, or frees a store for it. Other
// operators must not mask why the Region is blocked. It deletes the peers that op removes from l.peers.
func (l *layout) isUnblockedBy(op *cluster.Operator, p *placedPeer) bool {
	l.peers = lists.Without(l.peers, func(other *placedPeer) bool {
		return op.TakesOff(other.StoreID)
	})

	return op.TakesOff(p.StoreID) || l.findReplacement(p).Reason != NoTarget
}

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

// findReplacement determines the target stores for the peer that replaces p.
func (l *layout) findReplacement(p *placedPeer) Fate {
	switch {
	case l.rules == nil || len(l.peers) > maxPeers:
		return Fate{Reason: Unknown}
	case len(l.applying) == 0:
		return Fate{Reason: Split}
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
	unwell := slices.ContainsFunc(fitted, func(p *placedPeer) bool {
		return p.lag > 0 || p.on.fails&Disconnected != 0
	})
	incomplete := slices.ContainsFunc(needs, func(n *newPeer) bool {
		return n.old == missingPeer && (!n.met || n.place.unsure)
	})

	if extras == 0 || !unwell && !incomplete {
		return f
	}

	// Until then, the stores of the extra peers are not available as targets.
	extra := !slices.Contains(fitted, p)
	freed := f.Reason != NoTarget
	f = l.decisionFor(p, l.planNewPeers(fits, l.peers))

	switch {
	case f.Reason == Waiting && extra && unwell:
		f.Reason = OtherPeer
	case f.Reason != NoTarget:
	case extras > 1 && (extra || freed): // PD may remove one of several extra peers earlier
		f.Reason = Undecided
	case extra && f.Needs < len(needs): // a rule that loses a peer may adopt this one
		f.Reason = Undecided
	case unwell && freed:
		f.Reason = OtherPeer
	}

	return f
}

// findReplacementWithoutRules is findReplacement for clusters with placement rules off. The replica
// checker replaces peers before it adds missing ones.
func (l *layout) findReplacementWithoutRules(p *placedPeer) Fate {
	// PD looks at expired peers first.
	order := lists.Where(l.peers, func(p *placedPeer) bool { return p.expired })
	slices.Reverse(order)
	order = lists.AppendNew(order, l.peers...)

	fit := ruleFit{rule: &l.applying[0]}
	extra := len(order) - fit.rule.Count

	for i, other := range order {
		switch {
		case other.on == unknownStore && i <= slices.Index(order, p):
			return Fate{Reason: UnknownStore}
		case other.Role == cluster.Learner && !p.expired:
			return Fate{Reason: OtherPeer}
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
	positions := make([]rune, 0, maxPeers)

	for _, p := range peers {
		if p.on != unknownStore {
			positions = append(positions, p.on.at)
		}
	}

	slices.Sort(positions)

	return storeSet(positions)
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

			n := &newPeer{rule: fit.rule, old: old, place: later, short: later.passing == ""}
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

				then.apart = then.apart.without(storeSet(old.on.at)) + to
				then.taken += to
			}
		}
	}

	return needs
}

// placeReplacement returns the target stores for the peer that replaces old.
func (l *layout) placeReplacement(w search, old *placedPeer) *Place {
	if others := w.apart.without(storeSet(old.on.at)); others != "" || !l.singleApart {
		w.apart = others
	}

	return l.place(w)
}

// leastWanted returns one store of the set, preferring one that later rules do not accept.
func (l *layout) leastWanted(set storeSet) storeSet {
	for i := len(l.applying) - 1; i > 0; i-- {
		set = cmp.Or(set.without(l.scopeOf(&l.applying[i]).accepted), set)
	}

	first, _ := utf8.DecodeRuneInString(string(set))

	return storeSet(first)
}

// decisionFor derives the decision for p from the Region's new peers. An extra peer is not replaced; PD
// removes it once no peer is missing.
func (l *layout) decisionFor(p *placedPeer, needs []*newPeer) Fate {
	f := Fate{Reason: l.checkLeaderTransfer(p, needs)}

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

	f.Place, f.Needs = own.place, len(awaited)

	f.Missing = len(lists.Where(awaited, func(n *newPeer) bool {
		return n.short
	}))

	f.rivals = len(lists.Where(needs, func(n *newPeer) bool {
		best := own.place.best

		return n.place.best == best || n.rule == own.rule && n.place.best.intersects(best)
	}))

	switch {
	case !own.met:
		f.Rule, f.Reason = own.rule, l.noTargetReason(own, needs, awaited)
	case f.Reason == NoNewLeader || f.Reason == LeaderUndecided:
	case own.place.busy:
		f.Rule, f.Reason = own.rule, TargetBusy
	case own.place.unsure:
		f.Reason = Unknown
	case slices.ContainsFunc(awaited[:at], func(n *newPeer) bool { return n.place.busy }):
		f.Reason = OtherPeer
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

	if own.place.cell != nil && (own.place.apart == "" && companyComes || othersMove) {
		return Undecided
	}

	return NoTarget
}

// checkLeaderTransfer returns Waiting if p is not the leader or another peer can take over. Otherwise it
// returns the reason that blocks the transfer.
func (l *layout) checkLeaderTransfer(p *placedPeer, needs []*newPeer) Reason {
	if !p.leads {
		return Waiting
	}

	silentHeir, doubt := false, false

	for _, heir := range l.peers {
		switch connected := heir.on.fails&Disconnected == 0; {
		case heir == p || heir.IsWitness || heir.mustMove || !l.canLead(heir.on):
		case heir.Role == cluster.Learner:
			doubt = doubt || connected // a voter rule may promote it
		case connected:
			return Waiting
		default:
			silentHeir = true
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
			return Waiting
		}

		doubt = doubt || leaders != ""
	}

	switch {
	case silentHeir:
		return OtherPeer
	case doubt:
		return LeaderUndecided
	}

	return NoNewLeader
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
