package store

import (
	"bytes"
	"context"
	"slices"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
)

// This file implements the store side of PD's online unsafe recovery. PD sends a plan in a store heartbeat
// response. The store executes it and reports all its replicas, and PD derives the next plan, until every
// Region has a majority. An empty plan only requests the report.

// heartbeat sends a store heartbeat and executes any recovery plans in the responses.
func (p *process) heartbeat(ctx context.Context) error {
	var report *pdpb.StoreReport
	for {
		resp, err := callOnce(ctx, p.fleet.pd, func(ctx context.Context, t leaderConn) (*pdpb.StoreHeartbeatResponse, error) {
			if !p.hasReached(t) {
				return nil, errLeaderNotReached
			}

			return t.StoreHeartbeat(ctx, &pdpb.StoreHeartbeatRequest{Header: t.header, Stats: p.fleet.stats(p.store, p.meta), StoreReport: report})
		})

		plan := resp.GetRecoveryPlan()
		if err != nil || plan == nil {
			return err
		}
		hangs := false
		p.fleet.withSim(func(m *sim) {
			hangs = p.store.diskHangs
			if hangs {
				return // the report waits for the disk
			}
			m.executeRecoveryPlan(p.store, plan)
			report = m.storeReport(p.store, plan.GetStep())
		})
		if hangs {
			return nil
		}
	}
}

// executeRecoveryPlan executes a plan on one store. A plan that forces leaders contains nothing else. Leaders stay
// forced until a plan without ForceLeader arrives.
func (m *sim) executeRecoveryPlan(s *simStore, plan *pdpb.RecoveryPlan) {
	if force := plan.GetForceLeader(); force != nil {
		for _, id := range force.GetEnterForceLeaders() {
			m.forceLeader(s, id)
		}
		return
	}
	for _, region := range plan.GetCreates() {
		m.createEmpty(region)
	}
	for _, id := range plan.GetTombstones() {
		m.destroy(s, id)
	}
	for _, demote := range plan.GetDemotes() {
		m.demoteFailed(s, demote)
	}
	for _, r := range slices.Clone(s.led) {
		if r.forced {
			r.forced = false
			m.elect(r)
		}
	}
}

// forceLeader makes the replica on s the leader without an election. TiKV refuses if the Region has a
// leader or could elect one.
func (m *sim) forceLeader(s *simStore, id uint64) {
	r := m.replicaState(s, id)
	if r == nil || r.leader != 0 || m.canCommit(r) {
		return
	}
	at := peerOnStore(r.peers, s.id)
	if at < 0 || r.peers[at].dead || r.peers[at].pending {
		return
	}
	if m.regions[id] != r {
		m.promoteStale(r)
	}
	r.term++
	m.setLeader(r, r.peers[at].id)
	r.forced = true
}

// promoteStale makes a stale state of a Region the current one, because no newer replica has survived.
func (m *sim) promoteStale(old *region) {
	if newer := m.regions[old.id]; newer != nil {
		m.retire(newer)
	}
	for _, s := range m.stores {
		if s.stale[old.id] == old {
			delete(s.stale, old.id)
		}
	}
	m.addRegion(old)
}

// demoteFailed demotes failed voters, removes failed learners, and promotes the leader if it is a learner.
func (m *sim) demoteFailed(s *simStore, order *pdpb.DemoteFailedVoters) {
	r := m.regions[order.GetRegionId()]
	if r == nil || !r.forced || m.leaderStore(r) != s {
		return
	}
	leave := func() {
		if isJoint(r.peers) {
			m.changePeers(r, nil)
		}
	}
	leave()
	var changes []*pdpb.ChangePeer
	change := func(kind eraftpb.ConfChangeType, p peer) {
		changes = append(changes, &pdpb.ChangePeer{ChangeType: kind, Peer: p.meta()})
	}
	for _, p := range r.peers {
		failed := slices.ContainsFunc(order.GetFailedVoters(), func(f *metapb.Peer) bool { return f.GetId() == p.id })
		switch learner := p.role == metapb.PeerRole_Learner; {
		case failed && learner:
			change(eraftpb.ConfChangeType_RemoveNode, p)
		case failed:
			change(eraftpb.ConfChangeType_AddLearnerNode, p)
		case learner && p.id == r.leader:
			change(eraftpb.ConfChangeType_AddNode, p)
		}
	}
	if len(changes) > 0 {
		m.changePeers(r, changes)
		leave()
	}
}

// destroy removes the replica on s without a conf change.
func (m *sim) destroy(s *simStore, id uint64) {
	if _, isStale := s.stale[id]; isStale {
		m.discardStale(s, id)
		return
	}
	r := m.regions[id]
	if r == nil {
		return
	}
	if at := peerOnStore(r.peers, s.id); at >= 0 {
		r.peers[at].dead, r.peers[at].silentSince = true, m.now()
		m.elect(r)
	}
}

// createEmpty fills a hole in the key space that no surviving replica covers.
func (m *sim) createEmpty(meta *metapb.Region) {
	if m.regions[meta.GetId()] != nil {
		return // the plan came twice
	}
	for _, r := range m.regions {
		if overlaps(r, meta) {
			m.retire(r)
		}
	}
	r := &region{
		id: meta.GetId(), start: meta.GetStartKey(), end: meta.GetEndKey(),
		version: meta.GetRegionEpoch().GetVersion(), confVer: meta.GetRegionEpoch().GetConfVer(), term: 6,
	}
	for _, p := range meta.GetPeers() {
		r.peers = append(r.peers, peer{id: p.GetId(), store: p.GetStoreId(), role: p.GetRole()})
	}
	r.leader = r.peers[0].id
	m.addRegion(r)
}

func overlaps(r *region, other *metapb.Region) bool {
	before := func(end, start []byte) bool { return len(end) > 0 && bytes.Compare(end, start) <= 0 }
	return !before(r.end, other.GetStartKey()) && !before(other.GetEndKey(), r.start)
}

// storeReport lists the replicas on a store for PD. The model has no log, so the sum of the epoch's parts
// serves as the log index.
func (m *sim) storeReport(s *simStore, step uint64) *pdpb.StoreReport {
	report := &pdpb.StoreReport{Step: step}
	add := func(r *region) {
		at := peerOnStore(r.peers, s.id)
		if at < 0 || r.peers[at].dead || r.peers[at].pending {
			return
		}
		index := r.version + r.confVer
		report.PeerReports = append(report.PeerReports, &pdpb.PeerReport{
			RaftState: &raft_serverpb.RaftLocalState{
				HardState: &eraftpb.HardState{Term: r.term, Commit: index}, LastIndex: index,
			},
			RegionState:   &raft_serverpb.RegionLocalState{Region: r.meta()},
			IsForceLeader: r.forced && r.leader == r.peers[at].id,
		})
	}
	for id, r := range m.regions {
		if _, isStale := s.stale[id]; !isStale {
			add(r)
		}
	}
	for _, old := range s.stale {
		if old != nil {
			add(old)
		}
	}
	return report
}
