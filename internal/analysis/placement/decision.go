package placement

import (
	"slices"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Reason explains why a Region still has a peer on a leaving store.
type Reason string

// Values of Reason. The reasons that take precedence over all others come first.
const (
	// MajorityUnknown means that quorum cannot be evaluated, because this PD leader has no heartbeat from
	// too many voters' stores or the Region is malformed.
	MajorityUnknown Reason = "majority-unknown"
	// NoPeer means that the Region has no peer on the store.
	NoPeer Reason = "no-peer"
	// NoMajority means that too few voters are live for a membership change.
	NoMajority Reason = "no-majority"
	// NoLeader means that the Region has no leader in PD or the leader's store is silent, so no store executes PD's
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

// IsPermanent reports whether the Region stays blocked until someone intervenes.
func (r Reason) IsPermanent() cluster.Ternary {
	switch r {
	case Unknown, Undecided, LeaderUndecided, MajorityUnknown:
		return cluster.Inconclusive
	case NoMajority, NoLeader, UnknownStore, NoTarget, NoNewLeader:
		return cluster.Yes
	}

	return cluster.No
}

// Decision is the predicted scheduling decision for one peer on a leaving store.
type Decision struct {
	Reason Reason
	// Rule is the placement rule that requires the peer. For an extra peer, it is the rule whose missing peer
	// delays the removal. It is nil if there is no such rule, or if Reason was found before the rules were evaluated.
	Rule *cluster.Rule
	// Place holds the target stores of the replacement peer. It is nil if no replacement is needed or the
	// evaluation ended earlier.
	Place *Place
	// Needs is the number of new peers that the Region needs, each on a different store. Missing is the
	// number of those that have no store.
	Needs, Missing int
	// placedBy is the rule for which Place was selected.
	placedBy *cluster.Rule
	// competingPeers is the number of new peers, including this one, that compete for the same stores.
	competingPeers int
	// isDropped is set if no rule wants the peer, so that PD removes it without a replacement.
	isDropped bool
	// surplus are the stores whose extra peers PD removes before it replaces this peer.
	surplus storeSet
	// awaited are the stores whose peers or new peers PD waits for. It applies only if Reason is OtherPeer.
	awaited storeSet
}

// layout is one Region as PD's checkers see it.
type layout struct {
	*Model
	peers []*placedPeer
	// regionRules are the Region's placement rules. It is nil if they are unknown or the Region crosses a
	// rule boundary.
	regionRules []cluster.Rule
}

// peerHealth is the state of a peer, in the order in which PD prefers to keep peers.
type peerHealth int

const (
	peerHealthy peerHealth = iota
	peerPending
	peerDown
)

// placedPeer is a peer together with its store.
type placedPeer struct {
	cluster.Peer
	store    *filteredStore
	isLeader bool
	health   peerHealth
	// isExpired is set if the leader reports the peer as down and its store has been silent for
	// max-store-down-time.
	isExpired bool
	// mustMove is set if PD wants to replace the peer.
	mustMove bool
}

// missingPeer is the sentinel for a peer that a rule requires and the Region lacks.
var missingPeer = &placedPeer{store: unknownStore, mustMove: true}

// maxPeers bounds the search for a fit, which is exponential in the number of peers. Healthy Regions have
// far fewer.
const maxPeers = 16

func (m *Model) layoutOf(r *cluster.Region) *layout {
	l := &layout{Model: m, peers: make([]*placedPeer, 0, len(r.Peers))}
	if m.rules != nil && len(r.Peers) <= maxPeers {
		l.regionRules = m.rules.At(r)
	}

	keepsDownPeers := m.rulesOff && m.snap.Schedule != nil && !m.snap.Schedule.RemoveDownReplica

	for _, peer := range r.Peers {
		p := &placedPeer{Peer: peer, store: m.store(peer.StoreID), isLeader: peer.ID == r.Leader.ID}

		if r.IsDown(p.ID) {
			p.health = peerDown
			p.isExpired = p.store.failsAny(Down) && !keepsDownPeers
		} else if r.IsPending(p.ID) {
			p.health = peerPending
		}

		p.mustMove = p.isExpired || !p.store.stays()
		l.peers = append(l.peers, p)
	}

	return l
}

// Decide predicts PD's decision for the Region's peer on store id.
func (m *Model) Decide(r *cluster.Region, id cluster.StoreID) Decision {
	l := m.layoutOf(r)

	i := slices.IndexFunc(l.peers, func(p *placedPeer) bool {
		return p.StoreID == id
	})
	if i < 0 {
		return Decision{Reason: NoPeer}
	}

	return l.decide(r, l.peers[i])
}

// decide predicts PD's decision for p. If p is missingPeer, it does so for the first peer the Region
// lacks.
func (l *layout) decide(r *cluster.Region, p *placedPeer) Decision {
	quorum := cluster.EvaluateLoss(r, l.records, nil, l.snap.ReadAt)

	// A voter that may be hanging does not keep PD from scheduling a Region whose leader is live.
	isScheduledAnyway := quorum.Reason == cluster.LossMayHang && cluster.LeaderLive(r, l.records, l.snap.ReadAt)

	switch {
	case quorum.Reason == cluster.LossMalformed, quorum.Reason == cluster.LossUnconfirmed:
		return Decision{Reason: MajorityUnknown}
	case quorum.Safe == cluster.No:
		return Decision{Reason: NoMajority}
	case !r.HasLeader() || quorum.Reason == cluster.LossLeaderGone:
		return Decision{Reason: NoLeader}
	case quorum.Safe == cluster.Inconclusive && !isScheduledAnyway:
		return Decision{Reason: MajorityUnknown}
	}

	d := l.findReplacement(p)

	op := l.running[r.ID]
	isMoving := op != nil

	// An unrelated operator must not hide that the peer has no target store.
	if isMoving && d.Reason == NoTarget && p != missingPeer {
		isMoving = l.isUnblockedBy(op, p)
	}

	switch {
	case isMoving:
		d.Reason = Moving
		d.isDropped = d.isDropped && op.OnlyRemovesPeers() // the last steps of a move also leave an extra peer
	case !p.mustMove:
		d.Reason = Staying
	case r.InJointState():
		d.Reason = JointState
	}

	if l.rulesOff {
		d.Rule = nil
	}

	return d
}

// isUnblockedBy reports whether op removes p, which has no target store, or frees a store for it.
// As a side effect, it deletes the peers that op removes from l.peers.
func (l *layout) isUnblockedBy(op *cluster.Operator, p *placedPeer) bool {
	l.peers = lists.Without(l.peers, func(other *placedPeer) bool {
		return op.RemovesPeerFrom(other.StoreID)
	})

	return op.RemovesPeerFrom(p.StoreID) || l.findReplacement(p).Reason != NoTarget
}
