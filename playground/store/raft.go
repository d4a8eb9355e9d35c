package store

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
)

// This file is Raft's membership arithmetic as TiKV applies it. It knows peers
// and votes only, so that it can be checked exhaustively.

// inOldHalf and inNewHalf say in which half of a (possibly joint) configuration
// a peer votes. Outside a joint state both halves are the plain voters.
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
		lead := 0 // of those that vote over the others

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

// changePeers applies PD's changes to a configuration. It returns the new one, nil if TiKV
// refuses, and by how much conf_ver grows. One change is a simple change; several enter
// a joint state; none leaves it. leader is the id of the leader's peer, or 0 for
// one that an unsafe recovery forced: nothing is unsafe then. The rules and refusals
// are those of TiKV's check_conf_change and exec_change_peer_v2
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

	if leader != 0 && !safeAfter(peers, next, leader) {
		return nil, 0
	}

	return next, n
}

// safeAfter is TiKV's guard against conf changes that would stall the region. The leader must
// keep its vote: PD has to move the leadership first. And a majority of the new configuration
// must have the log. That is about log progress, not liveness, so a peer that died still counts.
// A region of one peer may always change, or it could never grow.
func safeAfter(before, after []peer, leader uint64) bool {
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

// leaveJoint settles a joint state, and returns how many peers have changed.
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
