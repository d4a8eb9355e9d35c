package placement

import "ebb/internal/cluster"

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
