package placement

import (
	"cmp"
	"math/bits"
	"slices"
	"unicode/utf8"

	"ebb/internal/lists"
	"ebb/pdclient/cluster"
)

// Reason says why a Region still has a peer on a leaving store.
type Reason string

// The reasons, those that hide all others first.
const (
	// MajorityUnknown: this PD leader has no heartbeat yet from so many of the voters'
	// stores, or describes the Region so oddly, that the majority cannot be judged.
	MajorityUnknown Reason = "majority-unknown"
	// NotHere: the Region has no peer on the store.
	NotHere Reason = "not-here"
	// NoMajority: too few voters are live for any change.
	NoMajority Reason = "no-majority"
	// NoLeader: PD knows no leader, or the leader's store is silent. Then no store
	// carries out what PD decides.
	NoLeader Reason = "no-leader"
	// Moving: an operator of PD changes the Region's peers.
	Moving Reason = "moving"
	// Staying: the store is not leaving, and PD keeps the peer where it is.
	Staying Reason = "not-leaving"
	// JointState: a change of peers is half done; PD finishes it first.
	JointState Reason = "joint-state"
	// Split: the Region crosses a rule boundary; PD has it split first.
	Split Reason = "split"
	// Unknown: PD did not show enough.
	Unknown Reason = "unknown"
	// Undecided: it depends on which stores PD takes first for other peers.
	Undecided Reason = "undecided"
	// LeaderUndecided: no peer that stays may lead, and of the stores to which this one can go
	// only some may. PD does not choose by that.
	LeaderUndecided Reason = "leader-undecided"
	// UnknownStore: placement rules are off, and a peer is on a store that PD has no
	// record of. The replica checker gives up on such a Region (4.0 to master).
	UnknownStore Reason = "orphan"
	// NoTarget: no store passes PD's permanent filters.
	NoTarget Reason = "no-target"
	// TargetBusy: the best stores fail a temporary filter.
	TargetBusy Reason = "target-busy"
	// NoNewLeader: the peer leads, and no other may take over.
	NoNewLeader Reason = "no-new-leader"
	// OtherPeer: PD first waits for another peer of the Region, which is down, pending
	// or a learner.
	OtherPeer Reason = "other-peer"
	// Waiting: nothing is in the way; its turn will come.
	Waiting Reason = "waiting"
)

// Lasts reports whether the Region stays until something is changed.
func (r Reason) Lasts() cluster.Answer {
	switch r {
	case Unknown, Undecided, LeaderUndecided, MajorityUnknown:
		return cluster.CannotTell
	case NoMajority, NoLeader, UnknownStore, NoTarget, NoNewLeader:
		return cluster.Yes
	}

	return cluster.No
}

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
	peers []*placedPeer
	// applying are its placement rules; nil if they are not known, or it crosses a rule boundary.
	applying []cluster.Rule
}

type placedPeer struct {
	cluster.Peer
	on    *filteredStore
	leads bool
	// lag is 0 for a healthy peer, 1 for a pending one, and 2 for one that is down.
	lag int
	// expired: the leader calls it down, and its store has been silent for max-store-down-time.
	expired bool
	// goes: PD wants it elsewhere.
	goes bool
}

// absent stands for a peer that a rule asks for and the Region does not have.
var absent = &placedPeer{on: unrecorded, goes: true}

// maxPeers bounds the search for a fit, which is exponential in the number of peers. No
// Region that works has more than a handful.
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

		p.goes = p.expired || !p.on.stays()
		l.peers = append(l.peers, p)
	}

	return l
}

// Judge says what becomes of the Region's peer on the store.
func (m *Model) Judge(r *cluster.Region, id cluster.StoreID) Fate {
	l := m.layoutOf(r)

	at := slices.IndexFunc(l.peers, func(p *placedPeer) bool {
		return p.StoreID == id
	})
	if at < 0 {
		return Fate{Reason: NotHere}
	}

	return l.judge(r, l.peers[at])
}

// judge says what becomes of a peer. For absent, that is the first one that the Region lacks.
func (l *layout) judge(r *cluster.Region, p *placedPeer) Fate {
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

	f := l.successor(p)

	switch op := l.running[r.ID]; {
	case op != nil && (f.Reason != NoTarget || p == absent || l.helps(op, p)):
		f.Reason = Moving
	case !p.goes:
		f.Reason = Staying
	case r.InJointState():
		f.Reason = JointState
	}

	if l.rulesOff {
		f.Rule = nil
	}

	return f
}

// helps reports whether an operator takes away a peer that finds no store, or frees a store for it.
// Any other operator must not hide why the Region cannot leave.
func (l *layout) helps(op *cluster.Operator, p *placedPeer) bool {
	l.peers = lists.Without(l.peers, func(other *placedPeer) bool {
		return op.TakesOff(other.StoreID)
	})

	return op.TakesOff(p.StoreID) || l.successor(p).Reason != NoTarget
}

// ruleFit is what one rule got of the peers of a Region.
type ruleFit struct {
	rule *cluster.Rule
	// lacks is how many peers it did not get.
	lacks      int
	peers      []*placedPeer
	wrongRoles int
	isolation  float64 // more is better
}

// bestFit assigns peers to rules as PD does (placement.fitWorker, 4.0 to master). It tries every
// choice for the first rule, and gives the rest to the later rules. The earlier rule decides, and
// among equals what was found first. A peer that no rule gets is an extra one.
func (l *layout) bestFit(rules []cluster.Rule, free []*placedPeer) (best []ruleFit) {
	if len(rules) == 0 {
		return nil
	}

	rule := &rules[0]
	sc := l.scopeOf(rule)

	accepted := lists.Where(free, func(p *placedPeer) bool {
		return sc.accepted.has(p.on)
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

// successor looks for the store that takes the place of a peer.
func (l *layout) successor(p *placedPeer) Fate {
	switch {
	case l.rules == nil || len(l.peers) > maxPeers:
		return Fate{Reason: Unknown}
	case len(l.applying) == 0:
		return Fate{Reason: Split}
	case l.rulesOff && p != absent:
		return l.successorWithoutRules(p)
	}

	slices.SortFunc(l.peers, func(a, b *placedPeer) int {
		return cmp.Or(a.lag-b.lag, cmp.Compare(a.ID, b.ID))
	})

	fitted := make([]*placedPeer, 0, maxPeers)

	fits := l.bestFit(l.applying, l.peers)
	for _, fit := range fits {
		fitted = append(fitted, fit.peers...)
	}

	needs := l.needsOf(fits, fitted)
	f := l.outcome(p, needs)

	// PD drops extra peers only once each rule has its peers, and all of them are well.
	extras := len(l.peers) - len(fitted)
	unwell := slices.ContainsFunc(fitted, func(p *placedPeer) bool {
		return p.lag > 0 || p.on.fails&Disconnected != 0
	})
	incomplete := slices.ContainsFunc(needs, func(n *need) bool {
		return n.old == absent && (!n.met || n.place.unsure)
	})

	if extras == 0 || !unwell && !incomplete {
		return f
	}

	// Until then, their stores are taken.
	extra := !slices.Contains(fitted, p)
	freed := f.Reason != NoTarget
	f = l.outcome(p, l.needsOf(fits, l.peers))

	switch {
	case f.Reason == Waiting && extra && unwell:
		f.Reason = OtherPeer
	case f.Reason != NoTarget:
	case extras > 1 && (extra || freed): // PD may drop one of several sooner
		f.Reason = Undecided
	case extra && f.Needs < len(needs): // a rule that loses a peer may ask for this one
		f.Reason = Undecided
	case unwell && freed:
		f.Reason = OtherPeer
	}

	return f
}

// successorWithoutRules is successor for clusters with placement rules off. The replica checker
// replaces peers before it adds missing ones.
func (l *layout) successorWithoutRules(p *placedPeer) Fate {
	// PD looks at expired peers first.
	order := lists.Where(l.peers, func(p *placedPeer) bool { return p.expired })
	slices.Reverse(order)
	order = lists.AppendNew(order, l.peers...)

	fit := ruleFit{rule: &l.applying[0]}
	extra := len(order) - fit.rule.Count

	for i, other := range order {
		switch {
		case other.on == unrecorded && i <= slices.Index(order, p):
			return Fate{Reason: UnknownStore}
		case other.Role == cluster.Learner && !p.expired:
			return Fate{Reason: OtherPeer}
		case other.on == unrecorded:
		case other.goes && extra > 0:
			extra-- // PD drops it
		default:
			fit.peers = append(fit.peers, other)
		}
	}

	return l.outcome(p, l.needsOf([]ruleFit{fit}, fit.peers))
}

// need is one new peer of a Region.
type need struct {
	rule *cluster.Rule
	// old is the peer that it replaces, or absent.
	old   *placedPeer
	place *Place
	// met is set if it gets a store, beside those of the needs before it. short is set if there is
	// no store, even if PD got that far.
	met, short bool
}

// storesOf returns the stores of some peers, as far as PD has a record of them.
func storesOf(peers []*placedPeer) storeSet {
	positions := make([]rune, 0, maxPeers)

	for _, p := range peers {
		if p.on != unrecorded {
			positions = append(positions, p.on.at)
		}
	}

	slices.Sort(positions)

	return storeSet(positions)
}

// needsOf finds a store for one new peer of a Region after the other, in PD's order. kept are the
// peers that stay until they are replaced.
func (l *layout) needsOf(fits []ruleFit, kept []*placedPeer) (needs []*need) {
	now := search{taken: storesOf(kept)}
	then := now // once PD has met the needs before

	for _, fit := range fits {
		var stuck *need

		now.ruleScope, now.apart = l.scopeOf(fit.rule), storesOf(fit.peers)
		then.ruleScope, then.apart = now.ruleScope, now.apart

		going := lists.Where(fit.peers, func(p *placedPeer) bool {
			return p.goes
		})

		for _, old := range append(slices.Repeat([]*placedPeer{absent}, fit.lacks), going...) {
			later := l.placeAfter(then, old)

			n := &need{rule: fit.rule, old: old, place: later, short: later.passing == ""}
			needs = append(needs, n)

			switch {
			case stuck != nil && (!l.rulesOff || stuck.old.expired == old.expired):
				// PD goes on with the next rule; without rules, with the next kind of peer.
				n.place = stuck.place

			case n.short:
				stuck = n

			default:
				n.met = true
				to := l.leastWanted(later.passing)

				// PD can also begin with this one, and then has more stores to choose from.
				if first := l.placeAfter(now, old); to.within(first.passing) {
					n.place = first
				}

				then.apart = then.apart.without(storeSet(old.on.at)) + to
				then.taken += to
			}
		}
	}

	return needs
}

// placeAfter returns the place for the successor of a peer.
func (l *layout) placeAfter(w search, old *placedPeer) *Place {
	if others := w.apart.without(storeSet(old.on.at)); others != "" || !l.singleApart {
		w.apart = others
	}

	return l.place(w)
}

// leastWanted returns one store of a set. If it can, it leaves those that later rules accept.
func (l *layout) leastWanted(set storeSet) storeSet {
	for i := len(l.applying) - 1; i > 0; i-- {
		set = cmp.Or(set.without(l.scopeOf(&l.applying[i]).accepted), set)
	}

	first, _ := utf8.DecodeRuneInString(string(set))

	return storeSet(first)
}

// outcome tells the fate of a peer from the needs of its Region. An extra peer has no successor: it
// goes when no peer is missing.
func (l *layout) outcome(p *placedPeer, needs []*need) Fate {
	f := Fate{Reason: l.handover(p, needs)}

	awaited := lists.Where(needs, func(n *need) bool {
		return n.old == absent
	})

	at := max(0, slices.IndexFunc(awaited, func(n *need) bool {
		return !n.met
	}))

	for _, own := range needs {
		if own.old == p && p != absent {
			f.Rule = own.rule

			awaited = lists.Where(needs, func(n *need) bool {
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

	f.Missing = len(lists.Where(awaited, func(n *need) bool {
		return n.short
	}))

	f.rivals = len(lists.Where(needs, func(n *need) bool {
		best := own.place.best

		return n.place.best == best || n.rule == own.rule && n.place.best.meets(best)
	}))

	switch {
	case !own.met:
		f.Rule, f.Reason = own.rule, l.withoutStore(own, needs, awaited)
	case f.Reason == NoNewLeader || f.Reason == LeaderUndecided:
	case own.place.busy:
		f.Rule, f.Reason = own.rule, TargetBusy
	case own.place.unsure:
		f.Reason = Unknown
	case slices.ContainsFunc(awaited[:at], func(n *need) bool { return n.place.busy }):
		f.Reason = OtherPeer
	}

	return f
}

// withoutStore returns NoTarget, unless the isolation level can let a store pass after other peers
// of the Region have moved.
func (l *layout) withoutStore(own *need, needs, awaited []*need) Reason {
	companyComes := len(needs) > 1 || l.rulesOff && l.applying[0].Count > 1
	othersMove := slices.ContainsFunc(needs, func(n *need) bool {
		return n.met && !slices.Contains(awaited, n)
	})

	if own.place.cell != nil && (own.place.apart == "" && companyComes || othersMove) {
		return Undecided
	}

	return NoTarget
}

// handover says whether another peer can lead once this one has gone: Waiting if it can, or
// need not.
func (l *layout) handover(p *placedPeer, needs []*need) Reason {
	if !p.leads {
		return Waiting
	}

	silentHeir, doubt := false, false

	for _, heir := range l.peers {
		switch connected := heir.on.fails&Disconnected == 0; {
		case heir == p || heir.IsWitness || heir.goes || !l.mayLead(heir.on):
		case heir.Role == cluster.Learner:
			doubt = doubt || connected // a rule for voters may ask for it
		case connected:
			return Waiting
		default:
			silentHeir = true
		}
	}

	// A peer that is added before p goes can lead too. PD does not choose its store by that.
	own := slices.IndexFunc(needs, func(n *need) bool { return n.old == p })
	for i, n := range needs {
		later := i > own && (l.rulesOff || own >= 0 && n.rule == needs[own].rule)
		if later || !n.met || n.rule.Role == cluster.RoleLearner || n.rule.IsWitness {
			continue
		}

		leaders := l.those(n.place.passing, l.mayLead)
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

// mayLead goes by what lasts: whether PD lets the store lead at all, and a rule for
// leaders or voters accepts it (RuleChecker.allowLeader, PD 5.0 to master).
func (l *layout) mayLead(s *filteredStore) bool {
	if s.fails&gone != 0 || l.snap.Has(s.Store, cluster.Evicted) {
		return false
	}

	for i := range l.applying {
		r := &l.applying[i]
		leads := r.Role == cluster.RoleLeader || r.Role == cluster.RoleVoter
		if leads && l.scopeOf(r).accepted.has(s) {
			return true
		}
	}

	return false
}
