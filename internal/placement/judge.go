package placement

import (
	"slices"

	"ebb/internal/cluster"
)

// Fate is what becomes of the peer of one Region on a leaving store.
type Fate struct {
	Reason Reason
	// Rule is the placement rule that asks for the peer, or that keeps an extra peer here since
	// it lacks another. It is nil where there is none, or the judgement ended before.
	Rule *cluster.Rule
	// Place is where its successor can go; nil if it needs none, or the judgement ended before.
	Place *Place
	// Needs is the number of new peers that the Region needs at once. They go to
	// different stores. Missing is how many stores too few there are.
	Needs, Missing int
	// rivals is how many of the new peers can go to the same stores as this one, with itself.
	rivals int
}

// layout is one Region as PD's checkers see it.
type layout struct {
	*Model
	region *cluster.Region
	peers  []*peer
	// applying are its placement rules; nil without rules, or if it crosses a rule boundary.
	applying []cluster.Rule
}

type peer struct {
	*cluster.Peer
	store *store
	// expired: the leader calls it down, and its store has been silent for max-store-down-time.
	expired bool
	// goes: PD wants it elsewhere.
	goes bool
}

func (m *Model) layoutOf(r *cluster.Region) *layout {
	l := &layout{Model: m, region: r, peers: make([]*peer, len(r.Peers))}
	if m.rules != nil {
		l.applying = m.rules.At(r)
	}

	keepsDown := m.replicaChecker != nil && m.snap.Schedule != nil && !m.snap.Schedule.RemoveDownReplica
	for i := range r.Peers {
		p := &peer{Peer: &r.Peers[i], store: m.store(r.Peers[i].StoreID)}
		p.expired = p.store.fails.has(Down) && r.IsDown(p.ID) && !keepsDown
		p.goes = p.expired || p.store.fails.has(Removing) || p.store.fails.has(Removed)
		l.peers[i] = p
	}

	return l
}

// storesOf returns the stores of the peers that PD has a record of.
func storesOf(peers []*peer) storeSet {
	positions := make([]int, 0, maxPeers)
	for _, p := range peers {
		if p.store != unrecorded {
			positions = append(positions, p.store.at)
		}
	}

	return setOf(positions...)
}

// Judge says what becomes of the Region's peer on the store.
func (m *Model) Judge(r *cluster.Region, id cluster.StoreID) Fate {
	at := slices.IndexFunc(r.Peers, func(p cluster.Peer) bool { return p.StoreID == id })
	if at < 0 {
		return Fate{Reason: NotHere}
	}

	if reason := m.unable(r); reason != "" {
		return Fate{Reason: reason}
	}

	l := m.layoutOf(r)
	f := l.successor(l.peers[at])
	switch op := m.running[r.ID]; {
	case op != nil && (op.TakesOff(id) || f.Reason != NoTarget || m.hasEnoughStores(f.Rule)):
		f.Reason = Moving
	case !l.peers[at].goes:
		f.Reason = Staying
	case r.InJointState():
		f.Reason = JointState
	}

	return f
}

// unable returns why the Region cannot change its peers, "" where it can.
func (m *Model) unable(r *cluster.Region) Reason {
	quorum := cluster.JudgeLoss(r, m.byID, nil, m.snap.ReadAt)
	switch {
	case quorum.Reason == cluster.LossMalformed:
		return MajorityUnknown
	case quorum.Answer == cluster.No:
		return NoMajority
	case !r.HasLeader() || quorum.Reason == cluster.LossLeaderGone:
		return NoLeader
	case quorum.Answer == cluster.CannotTell:
		return MajorityUnknown
	}

	return ""
}

// hasEnoughStores reports whether a rule's stores suffice for its peers, wherever these are now.
// If not, a Region that loses another peer to a running operator gains nothing by it.
func (m *Model) hasEnoughStores(r *cluster.Rule) bool {
	if r == nil { // placement rules are off
		r = &cluster.Rule{Count: m.snap.Replication.MaxReplicas}
	}

	c := m.constraintsOf(r)

	var used []int
	for at := range c.accepted.all() {
		collides := func(other int) bool { return c.collide(at, other) }
		if m.stores[at].fails&gone == 0 && !slices.ContainsFunc(used, collides) {
			used = append(used, at)
		}
	}

	return len(used) >= r.Count
}

// Lacking says what becomes of the first peer that a rule asks for and the Region does not have.
// ok is false where it has all, or where PD did not show enough to tell.
func (m *Model) Lacking(r *cluster.Region) (f Fate, ok bool) {
	l := m.layoutOf(r)
	fits, wanted := l.fit(), 0
	for _, fit := range fits {
		wanted += fit.rule.Count
	}

	if len(r.Peers) >= wanted {
		return f, false // PD replaces a peer, if anything
	}

	needs := those(l.needsOf(fits, peersOf(fits)), (*need).adds)
	first := firstUnmet(needs, needs[0])
	f = Fate{Rule: first.rule, Place: first.place, Needs: len(needs), Missing: storesMissing(needs), rivals: 1}

	switch f.Reason = m.unable(r); {
	case f.Reason != "":
	case m.running[r.ID] != nil:
		f.Reason = Moving
	case r.InJointState():
		f.Reason = JointState
	case !first.met:
		f.Reason = NoTarget
	case first.place.busy:
		f.Reason = TargetBusy
	default:
		f.Reason = Waiting
	}

	return f, true
}

// successor looks for the store that takes the place of a peer.
func (l *layout) successor(p *peer) Fate {
	switch {
	case l.replicaChecker != nil:
		return l.successorWithoutRules(p)
	case l.rules == nil || len(l.peers) > maxPeers:
		return Fate{Reason: Unknown}
	case len(l.applying) == 0:
		return Fate{Reason: Split}
	}

	fits := l.fit()
	fitted, rule := peersOf(fits), ruleOf(p, fits)
	needs := l.needsOf(fits, fitted)
	f := l.outcome(p, rule, needs)
	if len(fitted) == len(l.peers) {
		return f
	}

	// PD drops extra peers only once each rule has its peers, and all of them are well.
	unwell := slices.ContainsFunc(fitted, l.unwell)

	incomplete := slices.ContainsFunc(needs, func(n *need) bool { return n.adds() && (!n.met || n.place.unsure) })
	if unwell || incomplete {
		return l.successorBesideExtras(p, fits, unwell, f.Reason != NoTarget)
	}

	return f
}

// successorBesideExtras is successor while PD keeps the peers that no rule asks for, so that
// their stores are taken. freed is set if there is a store once they have gone.
func (l *layout) successorBesideExtras(p *peer, fits []ruleFit, unwell, freed bool) Fate {
	rule, needs := ruleOf(p, fits), l.needsOf(fits, l.peers)
	f := l.outcome(p, rule, needs)

	extra := rule == nil

	several := len(l.peers)-len(peersOf(fits)) > 1
	switch {
	case f.Reason == Waiting && extra && unwell:
		f.Reason = OtherPeer
	case f.Reason != NoTarget:
	case several && (extra || freed): // PD may drop one of several sooner
		f.Reason = Undecided
	case extra && len(those(needs, (*need).adds)) < len(needs): // a rule that loses a peer may ask for this one
		f.Reason = Undecided
	case unwell && freed:
		f.Reason = OtherPeer
	}

	return f
}

// unwell reports whether a peer is down, pending, or on a silent store.
func (l *layout) unwell(p *peer) bool {
	return l.health(p) < healthy || p.store.fails.has(Disconnected)
}

// successorWithoutRules is successor for clusters with placement rules off.
func (l *layout) successorWithoutRules(p *peer) Fate {
	order := those(l.peers, func(p *peer) bool { return p.expired }) // PD looks at these first
	slices.Reverse(order)
	order = append(order, those(l.peers, func(p *peer) bool { return !p.expired })...)

	var kept []*peer

	extra := len(l.peers) - l.snap.Replication.MaxReplicas
	for i, other := range order {
		switch {
		case other.store == unrecorded && i <= slices.Index(order, p):
			return Fate{Reason: UnknownStore}
		case other.Role == cluster.Learner && !p.expired:
			return Fate{Reason: OtherPeer}
		case other.store == unrecorded:
		case other.goes && extra > 0:
			extra-- // PD drops it
		default:
			kept = append(kept, other)
		}
	}

	fit := ruleFit{rule: &cluster.Rule{Count: len(kept)}, peers: kept}
	f := l.outcome(p, fit.rule, l.needsOf([]ruleFit{fit}, kept))
	f.Rule = nil

	return f
}

// outcome tells the fate of a peer from the needs of its Region. rule is nil for an extra peer.
func (l *layout) outcome(p *peer, rule *cluster.Rule, needs []*need) Fate {
	awaited := those(needs, func(n *need) bool { return n.rule == rule || rule == nil && n.adds() })
	f := Fate{Rule: rule, Needs: len(awaited), Missing: storesMissing(awaited)}

	own, earlier := ownNeed(p, rule, awaited)
	if own == nil {
		f.Reason = l.delay(p, needs, earlier, new(Place))
		return f
	}

	f.Place = own.place

	f.rivals = len(those(needs, func(n *need) bool {
		return n.place == own.place || n.rule == rule && n.place.best.meets(own.place.best)
	}))

	if own.met {
		f.Reason = l.delay(p, needs, earlier, own.place)
		return f
	}

	f.Rule, f.Reason = own.rule, NoTarget
	if l.mayGetStore(own, needs, awaited) {
		f.Reason = Undecided
	}

	return f
}

// ownNeed returns the need that decides about a peer, if any, and those that PD meets before it.
// An extra peer has no successor: it goes when no peer is missing.
func ownNeed(p *peer, rule *cluster.Rule, awaited []*need) (own *need, earlier []*need) {
	if rule == nil && len(awaited) > 0 {
		return firstUnmet(awaited, awaited[len(awaited)-1]), nil
	}

	for i, n := range awaited {
		if n.old == p {
			return n, awaited[:i]
		}
	}

	return nil, awaited
}

// mayGetStore reports whether a need that only the isolation level denies a store can get one
// after the other peers of the Region have moved.
func (l *layout) mayGetStore(own *need, needs, awaited []*need) bool {
	companyComes := len(needs) > 1 || l.replicaChecker != nil && l.snap.Replication.MaxReplicas > 1
	othersMove := slices.ContainsFunc(needs, func(n *need) bool { return n.met && !slices.Contains(awaited, n) })
	return own.place.needsCompany() && companyComes || own.place.isolates() && othersMove
}

// delay returns what still holds up a peer that has a place, or needs none.
func (l *layout) delay(p *peer, needs, earlier []*need, place *Place) Reason {
	reason := l.handover(p, needs)
	switch {
	case reason == NoNewLeader || reason == LeaderUndecided:
		return reason
	case place.busy:
		return TargetBusy
	case place.unsure:
		return Unknown
	case slices.ContainsFunc(earlier, func(n *need) bool { return n.place.busy }):
		return OtherPeer
	}

	return reason
}

// handover says whether another peer can lead once this one has gone: Waiting if it can, or
// need not.
func (l *layout) handover(p *peer, needs []*need) Reason {
	if p.ID != l.region.Leader.ID {
		return Waiting
	}

	heirs := those(l.peers, func(h *peer) bool { return h != p && !h.IsWitness && !h.goes && l.mayLead(h.store) })
	voters := those(heirs, func(h *peer) bool { return h.Role != cluster.Learner })

	connected := func(h *peer) bool { return !h.store.fails.has(Disconnected) }
	if slices.ContainsFunc(voters, connected) {
		return Waiting
	}

	switch successor := l.newPeerLeads(p, needs); {
	case successor == cluster.Yes:
		return Waiting
	case len(voters) > 0: // once its store is heard again
		return OtherPeer
	case successor == cluster.CannotTell, slices.ContainsFunc(heirs, connected): // a rule for voters may ask for a learner
		return LeaderUndecided
	}

	return NoNewLeader
}

// newPeerLeads says whether a peer that is added before p goes may lead. PD does not choose the
// new store by that, so the answer is CannotTell where only some of the stores may.
func (l *layout) newPeerLeads(p *peer, needs []*need) cluster.Answer {
	own := slices.IndexFunc(needs, func(n *need) bool { return n.old == p })

	answer := cluster.No
	for i, n := range needs {
		later := i > own && (l.replicaChecker != nil || own >= 0 && n.rule == needs[own].rule)
		if later || !n.met || n.rule.Role == cluster.RoleLearner || n.rule.IsWitness {
			continue
		}

		leaders := n.place.passing.where(func(at int) bool { return l.mayLead(l.stores[at]) })
		if leaders == n.place.passing {
			return cluster.Yes
		}

		if leaders != "" {
			answer = cluster.CannotTell
		}
	}

	return answer
}

// mayLead goes by what lasts: whether PD lets the store lead at all, and a rule for
// leaders or voters accepts it (RuleChecker.allowLeader, PD 5.0 to master).
func (l *layout) mayLead(s *store) bool {
	if s.fails&gone != 0 || l.snap.Has(s.Store, cluster.Evicted) {
		return false
	}

	for i := range l.applying {
		r := &l.applying[i]
		if (r.Role == cluster.RoleLeader || r.Role == cluster.RoleVoter) && l.constraintsOf(r).accepted.has(s.at) {
			return true
		}
	}

	return l.replicaChecker != nil
}
