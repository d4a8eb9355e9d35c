package store

import (
	"bytes"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
)

// executeStep executes an operator step from a Region heartbeat response. Like TiKV, it sends no reply: PD sees
// the result in the next heartbeat and retries the step if nothing changed.
func (m *sim) executeStep(s *simStore, resp *pdpb.RegionHeartbeatResponse) {
	r := m.regions[resp.GetRegionId()]
	if r == nil || s.ignoresOperators || s.diskHangs || r.proposing || m.leaderStore(r) != s || r.leader != resp.GetTargetPeer().GetId() {
		return
	}
	// TiKV compares the epoch when it proposes, and again when it applies.
	if !r.hasEpoch(resp.GetRegionEpoch()) {
		return
	}

	r.proposing = true
	leader, term := r.leader, r.term

	m.after(m.timing.OperatorDelay, func() {
		r.proposing = false

		same := m.regions[r.id] == r && r.leader == leader && r.term == term
		if same && r.hasEpoch(resp.GetRegionEpoch()) && m.hasQuorum(r, *r.leaderPeer()) {
			m.applyStep(r, resp)
		}
	})
}

func (r *region) hasEpoch(epoch *metapb.RegionEpoch) bool {
	return epoch.GetConfVer() == r.confVer && epoch.GetVersion() == r.version
}

// applyStep applies an operator step that a majority has accepted.
func (m *sim) applyStep(r *region, order *pdpb.RegionHeartbeatResponse) {
	switch {
	case order.ChangePeer != nil:
		m.changePeers(r, []*pdpb.ChangePeer{order.ChangePeer})
	case order.ChangePeerV2 != nil:
		m.changePeers(r, order.ChangePeerV2.Changes)
	case order.TransferLeader != nil:
		m.transferLeader(r, order.TransferLeader)
	case order.Merge != nil:
		m.merge(r, order.Merge.Target)
	case order.SplitRegion != nil:
		m.beginSplit(r, order.SplitRegion)
	}
}

// changePeers commits a conf change and starts the snapshots of new peers.
func (m *sim) changePeers(r *region, changes []*pdpb.ChangePeer) {
	if len(changes) == 0 && r.jointStuck {
		return
	}
	leader := r.leader
	if r.forced {
		leader = 0 // a forced leader may be demoted; recovery promotes it again
	}
	next, n := changePeers(r.peers, changes, leader)
	if next == nil {
		m.queueHeartbeat(r) // PD's view may be stale
		return
	}
	before := r.peers
	m.setPeers(r, next)
	r.confVer += n
	m.queueHeartbeat(r)
	for i, p := range next {
		if p.pending && peerByID(before, p.id) < 0 {
			next[i].silentSince = m.now()
			m.sendSnapshot(r, p.id)
		}
	}
}

// transferLeader moves the leadership to PD's preferred peer, or else to another candidate. TiKV rejects
// learners and pending peers, and an unreachable peer never takes over.
func (m *sim) transferLeader(r *region, order *pdpb.TransferLeader) {
	for _, want := range append([]*metapb.Peer{order.GetPeer()}, order.GetPeers()...) {
		at := peerByID(r.peers, want.GetId())
		if at >= 0 && r.peers[at].id != r.leader && m.canExchange(m.leaderStore(r), r.peers[at].store) && m.canLead(r, r.peers[at]) {
			r.term++
			m.setLeader(r, r.peers[at].id)
			m.startSnapshots()
			return
		}
	}
}

// merge merges the source r into its neighbor. TiKV requires adjacent ranges and peers on the same stores,
// none of them pending. PrepareMerge increments both parts of the source's epoch, and CommitMerge gives
// the target a version above both.
func (m *sim) merge(r *region, want *metapb.Region) {
	target := m.regions[want.GetId()]
	if target == nil || target == r || target.proposing || target.leader == 0 || !m.hasQuorum(target, *target.leaderPeer()) {
		return
	}
	if !target.hasEpoch(want.GetRegionEpoch()) {
		return
	}
	before := bytes.Equal(r.end, target.start) && len(r.end) > 0
	behind := bytes.Equal(target.end, r.start) && len(target.end) > 0
	if !before && !behind || !hasSameStores(r.peers, target.peers) || isJoint(r.peers) || isJoint(target.peers) {
		return
	}
	m.saveStaleReplicas(r)
	m.saveStaleReplicas(target)
	if before {
		target.start = r.start
	} else {
		target.end = r.end
	}
	target.version = max(target.version, r.version+1) + 1
	m.dropRegion(r)
	m.resize(target, target.size+r.size)
	m.queueHeartbeat(target)
}

func hasSameStores(a, b []peer) bool {
	for _, p := range a {
		at := peerOnStore(b, p.store)
		if at < 0 || b[at].role != p.role || p.pending || b[at].pending {
			return false
		}
	}
	return len(a) == len(b)
}
