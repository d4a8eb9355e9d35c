package store

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
)

// This file implements Raft membership changes as TiKV applies them. It depends only on peers and votes,
// so it can be tested exhaustively.

// inOldHalf and inNewHalf report whether a role votes in the outgoing and the incoming half of a joint
// configuration. Outside a joint state, both halves are the plain voters.
func inOldHalf(r metapb.PeerRole) bool {
	return r == metapb.PeerRole_Voter || r == metapb.PeerRole_DemotingVoter
}

func inNewHalf(r metapb.PeerRole) bool {
	return r == metapb.PeerRole_Voter || r == metapb.PeerRole_IncomingVoter
}

func isJoint(peers []peer) bool {
	return slices.ContainsFunc(peers, func(p peer) bool { return inOldHalf(p.role) != inNewHalf(p.role) })
}

// hasMajority reports whether the voters for which votes is true can commit: a
// majority of both halves of the configuration. A half without any voter cannot
// commit, so a configuration of learners alone is dead.
func hasMajority(peers []peer, votes func(peer) bool) bool {
	carries := func(inHalf func(metapb.PeerRole) bool) bool {
		lead := 0 // voters that vote, minus those that do not

		for _, p := range peers {
			switch {
			case !inHalf(p.role):
			case votes(p):
				lead++
			default:
				lead--
			}
		}

		return lead > 0
	}

	return carries(inOldHalf) && carries(inNewHalf)
}

// changePeers applies PD's changes to a configuration. It returns the new configuration, or nil if TiKV
// would reject the changes, and the increase of conf_ver. One change is a simple change, several enter a
// joint state, and none leaves it. leader is the leader's peer ID, or 0 for a forced leader, which skips
// the safety check. The rules follow TiKV's check_conf_change and exec_change_peer_v2
// (components/raftstore/src/store/fsm/apply.rs).
func changePeers(peers []peer, changes []*pdpb.ChangePeer, leader uint64) ([]peer, uint64) {
	if isJoint(peers) != (len(changes) == 0) {
		return nil, 0
	}

	next, n := slices.Clone(peers), uint64(len(changes))
	if n == 0 {
		n = leaveJoint(next)
	}

	for _, c := range changes {
		next = changeOne(next, c, len(changes) > 1)
		if next == nil {
			return nil, 0
		}
	}

	if leader != 0 && !isSafeChange(peers, next, leader) {
		return nil, 0
	}

	return next, n
}

// isSafeChange implements TiKV's check against conf changes that would stall a Region. The leader must keep
// its vote, so PD has to transfer the leadership first. A majority of the new configuration must have the
// log; this checks log progress, not liveness, so a dead peer still counts. A Region with one peer is
// exempt from the majority rule, or it could never grow.
func isSafeChange(before, after []peer, leader uint64) bool {
	at := peerByID(after, leader)
	if at < 0 || after[at].role == metapb.PeerRole_Learner {
		return false
	}

	return len(before) == 1 || hasMajority(after, func(p peer) bool { return !p.pending })
}

// changeOne returns the peers after one change, nil if it is refused.
func changeOne(peers []peer, c *pdpb.ChangePeer, joint bool) []peer {
	at := peerOnStore(peers, c.Peer.StoreId)
	wasLearner := at >= 0 && peers[at].role == metapb.PeerRole_Learner

	if c.ChangeType == eraftpb.ConfChangeType_RemoveNode {
		if at < 0 || joint && !wasLearner { // a joint change demotes a voter first
			return nil
		}

		return slices.Delete(peers, at, at+1)
	}

	votes := c.ChangeType == eraftpb.ConfChangeType_AddNode

	role := metapb.PeerRole_Learner
	switch {
	case votes && joint:
		role = metapb.PeerRole_IncomingVoter
	case votes:
		role = metapb.PeerRole_Voter
	case joint && at >= 0:
		role = metapb.PeerRole_DemotingVoter
	}

	if at < 0 {
		return append(peers, peer{id: c.Peer.Id, store: c.Peer.StoreId, role: role, pending: true})
	}

	if peers[at].id != c.Peer.Id || votes != wasLearner { // the store has such a peer already
		return nil
	}

	peers[at].role = role
	return peers
}

// leaveJoint converts the joint roles to their final roles and returns the number of changed peers.
func leaveJoint(peers []peer) (n uint64) {
	for i, p := range peers {
		switch p.role {
		case metapb.PeerRole_IncomingVoter:
			peers[i].role = metapb.PeerRole_Voter
			n++
		case metapb.PeerRole_DemotingVoter:
			peers[i].role = metapb.PeerRole_Learner
			n++
		}
	}

	return n
}

// peerOnStore and peerByID return the index of a peer, -1 for none.
func peerOnStore(peers []peer, store uint64) int {
	return slices.IndexFunc(peers, func(p peer) bool { return p.store == store })
}

func peerByID(peers []peer, id uint64) int {
	return slices.IndexFunc(peers, func(p peer) bool { return p.id == id })
}
