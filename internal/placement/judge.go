package placement

import (
	"cmp"
	"math/bits"
	"slices"

	"ebb/internal/cluster"
	"ebb/internal/lists"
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
	peers []*peer
	// applying are its placement rules; nil if they are not known, or it crosses a rule boundary.
	applying []cluster.Rule
}

type peer struct {
	*cluster.Peer
	on    *store
	leads bool
	// lag is 0 for a healthy peer, 1 for a pending one, and 2 for one that is down.
	lag int
	// expired: the leader calls it down, and its store has been silent for max-store-down-time.
	expired bool
	// goes: PD wants it elsewhere.
	goes bool
}

// maxPeers bounds the search for a fit, which is exponential in the number of peers. No
// Region that works has more than a handful.
const maxPeers = 16

func (m *Model) layoutOf(r *cluster.Region) *layout {
	l := &layout{Model: m, peers: make([]*peer, len(r.Peers))}
	if m.rules != nil && len(r.Peers) <= maxPeers {
		l.applying = m.rules.At(r)
	}

	keepsDown := m.rulesOff && m.snap.Schedule != nil && !m.snap.Schedule.RemoveDownReplica

	peers := make([]peer, len(r.Peers))
	for i := range peers {
		p := &peers[i]
		p.Peer = &r.Peers[i]
		p.on = m.store(r.Peers[i].StoreID)

		if r.IsDown(p.ID) {
			p.lag = 2
			p.expired = p.on.fails&Down != 0 && !keepsDown
		} else if r.IsPending(p.ID) {
			p.lag = 1
		}

		p.leads = p.ID == r.Leader.ID
		p.goes = p.expired || p.on.fails&(Removing|Removed) != 0
		l.peers[i] = p
	}

	return l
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
	p := l.peers[at]
	f := l.successor(p)

	switch op := m.running[r.ID]; {
	case op != nil && (op.TakesOff(id) || f.Reason != NoTarget || l.hasEnoughStores(f.Rule)):
		f.Reason = Moving
	case !p.goes:
		f.Reason = Staying
	case r.InJointState():
		f.Reason = JointState
	}

	if m.rulesOff {
		f.Rule = nil
	}

	return f
}

// lacking says what becomes of the first peer that a rule asks for and the Region does not have.
// ok is false where it has all, or where PD did not show enough to tell.
func (m *Model) lacking(r *cluster.Region) (f Fate, ok bool) {
	l := m.layoutOf(r)

	fits, wanted := l.fit(), 0
	for _, fit := range fits {
		wanted += fit.rule.Count
	}

	if len(r.Peers) >= wanted {
		return f, false // PD replaces a peer, if anything
	}

	f = l.outcome(new(peer), nil, l.needsOf(fits, peersOf(fits)))

	switch reason := m.unable(r); {
	case reason != "":
		f.Reason = reason
	case m.running[r.ID] != nil:
		f.Reason = Moving
	case r.InJointState():
		f.Reason = JointState
	case f.Reason == Undecided:
		f.Reason = NoTarget
	case f.Reason == Unknown:
		f.Reason = Waiting
	}

	return f, true
}

// unable returns why the Region cannot change its peers, "" where it can.
func (m *Model) unable(r *cluster.Region) Reason {
	switch quorum := cluster.JudgeLoss(r, m.records, nil, m.snap.ReadAt); {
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
func (l *layout) hasEnoughStores(r *cluster.Rule) bool {
	if l.rulesOff {
		r = &l.applying[0]
	}

	used := search{scope: l.scopeOf(r)}
	for _, at := range used.accepted {
		if s := l.stores[at]; s.fails&gone == 0 && (used.apart == "" || !used.isolatesOut(s)) {
			used.apart += storeSet(at)
		}
	}

	return len([]rune(used.apart)) >= r.Count
}

// ruleFit is what one rule got of the peers of a Region: the healthy ones first, then by id.
type ruleFit struct {
	rule       *cluster.Rule
	peers      []*peer
	wrongRoles int
	isolation  float64 // more is better
}

// fit assigns the peers to the rules as PD does (placement.fitWorker, 4.0 to master). A peer
// that no rule gets is an extra one.
func (l *layout) fit() []ruleFit {
	slices.SortFunc(l.peers, func(a, b *peer) int {
		return cmp.Or(a.lag-b.lag, cmp.Compare(a.ID, b.ID))
	})

	return l.bestFit(l.applying, l.peers)
}

// bestFit tries every choice of peers for the first rule, and gives the rest to the later rules.
// The earlier rule decides, and among equals what was found first.
func (l *layout) bestFit(rules []cluster.Rule, free []*peer) (best []ruleFit) {
	if len(rules) == 0 {
		return nil
	}

	sc := l.scopeOf(&rules[0])
	accepted := lists.Where(free, func(p *peer) bool { return sc.accepted.has(p.on) })

	for pick := range uint(1) << len(accepted) {
		if bits.OnesCount(pick) != min(len(accepted), rules[0].Count) {
			continue
		}

		fit := ruleFit{rule: &rules[0], peers: make([]*peer, 0, len(accepted))}
		for i, p := range accepted {
			if pick>>i&1 == 1 {
				fit.add(p, sc)
			}
		}

		rest := lists.Where(free, func(p *peer) bool { return !slices.Contains(fit.peers, p) })

		fits := append([]ruleFit{fit}, l.bestFit(rules[1:], rest)...)
		if slices.CompareFunc(fits, best, compareFits) > 0 {
			best = fits
		}
	}

	return best
}

func (fit *ruleFit) add(p *peer, sc scope) {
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
		len(a.peers)-len(b.peers),
		b.wrongRoles-a.wrongRoles,
		cmp.Compare(a.isolation, b.isolation),
	)
}

// peersOf returns the peers that a rule asks for.
func peersOf(fits []ruleFit) (peers []*peer) {
	for _, fit := range fits {
		peers = append(peers, fit.peers...)
	}

	return peers
}

// successor looks for the store that takes the place of a peer.
func (l *layout) successor(p *peer) Fate {
	switch {
	case l.rules == nil || len(l.peers) > maxPeers:
		return Fate{Reason: Unknown}
	case len(l.applying) == 0:
		return Fate{Reason: Split}
	case l.rulesOff:
		return l.successorWithoutRules(p)
	}

	var rule *cluster.Rule // nil for an extra peer

	fits := l.fit()
	for _, fit := range fits {
		if slices.Contains(fit.peers, p) {
			rule = fit.rule
		}
	}

	fitted := peersOf(fits)
	needs := l.needsOf(fits, fitted)
	f := l.outcome(p, rule, needs)

	// PD drops extra peers only once each rule has its peers, and all of them are well.
	extras := len(l.peers) - len(fitted)
	unwell := slices.ContainsFunc(fitted, func(p *peer) bool {
		return p.lag > 0 || p.on.fails&Disconnected != 0
	})
	incomplete := slices.ContainsFunc(needs, func(n *need) bool {
		return n.adds() && (!n.met() || n.place.unsure)
	})

	if extras == 0 || !unwell && !incomplete {
		return f
	}

	// Until then, their stores are taken.
	freed := f.Reason != NoTarget
	needs = l.needsOf(fits, l.peers)
	f = l.outcome(p, rule, needs)

	switch {
	case f.Reason == Waiting && rule == nil && unwell:
		f.Reason = OtherPeer
	case f.Reason != NoTarget:
	case extras > 1 && (rule == nil || freed): // PD may drop one of several sooner
		f.Reason = Undecided
	case rule == nil && f.Needs < len(needs): // a rule that loses a peer may ask for this one
		f.Reason = Undecided
	case unwell && freed:
		f.Reason = OtherPeer
	}

	return f
}

// successorWithoutRules is successor for clusters with placement rules off.
func (l *layout) successorWithoutRules(p *peer) Fate {
	order := lists.Where(l.peers, func(p *peer) bool { return p.expired }) // PD looks at these first
	slices.Reverse(order)
	order = append(order, lists.Where(l.peers, func(p *peer) bool { return !p.expired })...)

	fit := ruleFit{rule: new(l.applying[0])}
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

	fit.rule.Count = len(fit.peers) // the replica checker replaces peers before it adds missing ones

	return l.outcome(p, fit.rule, l.needsOf([]ruleFit{fit}, fit.peers))
}

// need is one new peer of a Region.
type need struct {
	*ruleFit
	// old is the peer that it replaces; nil if the rule lacks one.
	old   *peer
	place *Place
	// to is a store that it can get, beside those of the needs before it; nil if PD finds none.
	to *store
	// short is set if there is no store, even if PD got that far.
	short bool
}

// noNeed is that of a peer that goes without a successor.
var noNeed = &need{place: new(Place), to: unrecorded}

func (n *need) adds() bool    { return n.old == nil }
func (n *need) met() bool     { return n.to != nil }
func (n *need) expired() bool { return n.old != nil && n.old.expired }

// needsOf returns the new peers of a Region, in the order in which PD looks for their stores.
// kept are the peers that stay until they are replaced.
func (l *layout) needsOf(fits []ruleFit, kept []*peer) (needs []*need) {
	for i := range fits {
		fit := &fits[i]
		for range fit.rule.Count - len(fit.peers) {
			needs = append(needs, &need{ruleFit: fit})
		}

		for _, p := range fit.peers {
			if p.goes {
				needs = append(needs, &need{ruleFit: fit, old: p})
			}
		}
	}

	for _, n := range needs {
		n.place = l.placeFor(n, kept, nil)
	}

	l.meet(needs, kept)

	return needs
}

// meet finds a store for one need after the other.
func (l *layout) meet(needs []*need, kept []*peer) {
	var stuck *need

	for i, n := range needs {
		then := n.place
		if i > 0 {
			then = l.placeFor(n, kept, lists.Where(needs, (*need).met))
		}

		n.short = then.passing == ""

		switch {
		case stuck != nil && stuck.rule == n.rule && (!l.rulesOff || stuck.expired() == n.expired()):
			n.place = stuck.place // PD goes on with the next rule; without rules, with the next kind of peer
		case n.short:
			n.place, stuck = then, n
		default:
			n.to = l.leastWanted(then.passing, needs[i+1:])
			if !n.place.passing.has(n.to) {
				n.place = then
			}
		}
	}
}

// placeFor returns the place for a need once PD has met others. Peers that leave as well count
// until they have gone.
func (l *layout) placeFor(n *need, kept []*peer, met []*need) *Place {
	apart := make([]rune, 0, maxPeers)
	taken := make([]rune, 0, maxPeers)
	for _, other := range kept {
		if other.on != unrecorded {
			taken = append(taken, other.on.at)
		}
	}

	for _, other := range n.peers {
		replaced := slices.ContainsFunc(met, func(done *need) bool { return done.old == other })
		if !replaced && (other != n.old || len(n.peers) == 1 && l.singleApart) {
			apart = append(apart, other.on.at)
		}
	}

	for _, done := range met {
		taken = append(taken, done.to.at)
		if done.rule == n.rule {
			apart = append(apart, done.to.at)
		}
	}

	return l.place(search{l.scopeOf(n.rule), setOf(apart), setOf(taken)})
}

// leastWanted returns the store of a set that the fewest later needs could take.
func (l *layout) leastWanted(set storeSet, later []*need) (best *store) {
	fewest := len(later) + 1
	for _, at := range set {
		s := l.stores[at]
		wanted := len(lists.Where(later, func(n *need) bool { return n.place.passing.has(s) }))

		if wanted < fewest {
			best, fewest = s, wanted
		}

		if fewest == 0 {
			break
		}
	}

	return best
}

// outcome tells the fate of a peer from the needs of its Region. rule is nil for an extra peer,
// which has no successor: it goes when no peer is missing.
func (l *layout) outcome(p *peer, rule *cluster.Rule, needs []*need) Fate {
	awaited := lists.Where(needs, func(n *need) bool {
		return n.rule == rule || rule == nil && n.adds()
	})
	f := Fate{
		Reason:  l.handover(p, needs),
		Rule:    rule,
		Needs:   len(awaited),
		Missing: len(lists.Where(awaited, func(n *need) bool { return n.short })),
	}

	own, earlier := noNeed, awaited

	for i, n := range awaited {
		if n.old == p || rule == nil && (i == 0 || own.met()) {
			own, earlier, f.Place = n, awaited[:i], n.place
		}
	}

	f.rivals = len(lists.Where(needs, func(n *need) bool {
		return n.place.best == own.place.best || n.rule == rule && n.place.best.meets(own.place.best)
	}))

	switch {
	case !own.met():
		f.Rule, f.Reason = own.rule, l.withoutStore(own, needs, awaited)
	case f.Reason == NoNewLeader || f.Reason == LeaderUndecided:
	case own.place.busy:
		f.Rule, f.Reason = own.rule, TargetBusy
	case own.place.unsure:
		f.Reason = Unknown
	case rule != nil && slices.ContainsFunc(earlier, func(n *need) bool { return n.place.busy }):
		f.Reason = OtherPeer
	}

	return f
}

// withoutStore returns NoTarget, unless the isolation level can let a store pass after other peers
// of the Region have moved.
func (l *layout) withoutStore(own *need, needs, awaited []*need) Reason {
	companyComes := len(needs) > 1 || l.rulesOff && l.applying[0].Count > 1
	othersMove := slices.ContainsFunc(needs, func(n *need) bool {
		return n.met() && !slices.Contains(awaited, n)
	})

	if own.place.cell != nil && (own.place.apart == "" && companyComes || othersMove) {
		return Undecided
	}

	return NoTarget
}

// handover says whether another peer can lead once this one has gone: Waiting if it can, or
// need not.
func (l *layout) handover(p *peer, needs []*need) Reason {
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
		if later || !n.met() || n.rule.Role == cluster.RoleLearner || n.rule.IsWitness {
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
func (l *layout) mayLead(s *store) bool {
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
