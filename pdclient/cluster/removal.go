package cluster

import (
	"slices"
	"time"
)

// RemovalReason is the reason for a RemovalVerdict.
type RemovalReason string

// Reasons of a RemovalVerdict.
const (
	// RemovalKeepsMajority: the other voters are a live majority, so they commit the
	// removal and continue without the peer.
	RemovalKeepsMajority RemovalReason = "keeps-majority"

	// RemovalNoPeer: the Region has no peer on the store.
	RemovalNoPeer RemovalReason = "no-peer"
	// RemovalStoreKnown: PD has the store, and it is not Tombstone. Its peers can be in
	// use. If the store is Offline, PD moves them by itself.
	RemovalStoreKnown RemovalReason = "store-known"
	// RemovalJoint: another change of peers is unfinished. PD refuses a second one (5.0 to
	// master).
	RemovalJoint RemovalReason = "joint-state"
	// RemovalIsLeader: to PD the peer is the leader. Either this is outdated, or the
	// process is running and has the newest data.
	RemovalIsLeader RemovalReason = "leader-is-orphan"
	RemovalNoLeader RemovalReason = "no-leader"
	// RemovalLeaderDead: the store of the leader is silent, or the leader is down,
	// pending, a learner or a witness. No operator reaches the Region.
	RemovalLeaderDead RemovalReason = "leader-not-live"
	// RemovalNoMajority: there are too few live voters to commit the removal.
	RemovalNoMajority RemovalReason = "no-majority"
	// RemovalMayHang: it depends on slow stores whose writes could not be observed.
	RemovalMayHang RemovalReason = "may-hang"
	// RemovalNoHeartbeat: it depends on stores that have not sent a heartbeat to this PD
	// leader yet.
	RemovalNoHeartbeat RemovalReason = "no-heartbeat"
	// RemovalMalformed: the record of the Region in PD is invalid.
	RemovalMalformed RemovalReason = "malformed"
)

// RemovalVerdict reports whether a peer can be safely removed from a Region.
type RemovalVerdict struct {
	Safe   Ternary       `json:"safe"`
	Reason RemovalReason `json:"reason"`
	// Votes counts the voters of the Region. The peer to be removed is counted in Voters,
	// but never in Live.
	Votes QuorumReport `json:"votes"`
}

// EvaluateRemoval evaluates whether a Region's peer on a removed store can be removed such that the change is
// certain to commit and the Region stays available.
//
// The result is Yes only if the store is unknown to PD or Tombstone, the Region is not in a joint state,
// its leader is another peer that is a live voter with data, and the live voters without the peer are a
// majority of all voters including the peer. PD checks none of this (4.0 to master). TiKV checks log
// progress, not liveness.
//
// The peer's own vote never counts, even if its process may be running. Consider one live voter, one dead
// voter and such an orphan: the live voter and the orphan could commit the removal, which would leave one
// live and one dead voter. A majority of the old size is also a majority of the new size, so under this
// rule the Region stays writable.
func EvaluateRemoval(r *Region, store StoreID, stores Stores, now time.Time) RemovalVerdict {
	p := r.PeerOn(store)
	lead, votes, _ := elect(r, stores, func(other *Peer) bool {
		return other.StoreID != store && PeerLive(r, other, stores, now)
	})

	v := RemovalVerdict{Votes: votes}
	switch {
	case isMalformed(r):
		v.Reason = RemovalMalformed
	case p == nil:
		v.Safe, v.Reason = No, RemovalNoPeer
	case !stores[store].Gone():
		v.Safe, v.Reason = No, RemovalStoreKnown
	case r.InJointState():
		v.Safe, v.Reason = No, RemovalJoint
	case !r.HasLeader():
		v.Safe, v.Reason = No, RemovalNoLeader
	case r.Leader.StoreID == store:
		v.Safe, v.Reason = No, RemovalIsLeader
	case isLeader(r, lead):
		v.Safe, v.Reason = Yes, RemovalKeepsMajority
	default:
		v.Safe, v.Reason = explainRemovalRefusal(r, store, stores, now, v.Votes)
	}

	return v
}

// explainRemovalRefusal returns no, or Inconclusive if stores that have not sent a heartbeat to this
// PD leader yet, or that are [MayHang], can turn out to be live.
func explainRemovalRefusal(r *Region, store StoreID, stores Stores, now time.Time, sure QuorumReport) (Ternary, RemovalReason) {
	lead, _, _ := elect(r, stores, func(p *Peer) bool { return p.StoreID != store && peerMayLive(r, p, stores, now) })
	switch {
	case isLeader(r, lead) && slices.ContainsFunc(r.Peers, func(p Peer) bool { return stores[p.StoreID].mayHang(now) }):
		return Inconclusive, RemovalMayHang
	case isLeader(r, lead):
		return Inconclusive, RemovalNoHeartbeat
	case !sure.OK():
		return No, RemovalNoMajority
	}

	return No, RemovalLeaderDead
}
