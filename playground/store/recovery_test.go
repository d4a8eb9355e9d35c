package store

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
)

// forceLeaderPlan is the plan that makes a store lead regions without a vote.
func forceLeaderPlan(ids ...uint64) *pdpb.RecoveryPlan {
	return &pdpb.RecoveryPlan{ForceLeader: &pdpb.ForceLeader{EnterForceLeaders: ids}}
}

// demotePlan returns a plan that demotes all peers of r except the one on the given store.
func demotePlan(r *region, but uint64) *pdpb.RecoveryPlan {
	order := &pdpb.DemoteFailedVoters{RegionId: r.id}
	for _, p := range r.peers {
		if p.store != but {
			order.FailedVoters = append(order.FailedVoters, p.meta())
		}
	}

	return &pdpb.RecoveryPlan{Demotes: []*pdpb.DemoteFailedVoters{order}}
}

// reports returns the replicas that a store reports to PD, by Region ID.
func (w *testModel) reports(store uint64) map[uint64]*pdpb.PeerReport {
	reports := map[uint64]*pdpb.PeerReport{}
	for _, r := range w.storeReport(w.stores[store], 1).GetPeerReports() {
		reports[r.GetRegionState().GetRegion().GetId()] = r
	}

	return reports
}

func TestUnsafeRecovery(t *testing.T) {
	w := newTestModel(t, 4)
	r, well := w.region(1, 1, 2, 3), w.region(2, 1, 2, 4)
	// One voter is being replaced when the hosts die.
	w.change(r, addLearner(r, 4))
	w.advanceClock(time.Second)
	w.change(r, add(r, 4), addLearner(r, 3))
	w.stop(w.stores[1])
	w.stop(w.stores[3])
	w.advanceClock(w.timing.ElectionTimeout)
	w.wantLeader(r, 0)
	w.executeRecoveryPlan(w.stores[2], demotePlan(r, 2))

	if !isJoint(r.peers) {
		t.Fatal("a Region without a forced leader changed its configuration")
	}

	w.executeRecoveryPlan(w.stores[2], forceLeaderPlan(1, 2))
	w.wantLeader(r, 2)

	if got := w.reports(2); !got[1].GetIsForceLeader() || got[2].GetIsForceLeader() || well.forced {
		t.Fatalf("store 2 reports %v", got)
	}

	plan := demotePlan(r, 2)
	plan.Demotes[0].FailedVoters = []*metapb.Peer{r.peers[0].meta(), r.peers[2].meta()}
	w.executeRecoveryPlan(w.stores[2], plan)
	w.advanceClock(time.Second)
	w.wantLeader(r, 2)

	roles := w.roles(r)
	if r.forced || roles[2] != metapb.PeerRole_Voter || roles[4] != metapb.PeerRole_Voter ||
		roles[1] != metapb.PeerRole_Learner {
		t.Errorf("after the recovery: %v, forced %v", roles, r.forced)
	}

	if _, there := roles[3]; there {
		t.Errorf("a learner on a failed store is left: %v", roles)
	}
}

// The last replica is one that missed the latest changes: it is better than none.
func TestRecoveryFromAStaleReplica(t *testing.T) {
	w := newTestModel(t, 4)
	r := w.region(1, 1, 2, 3)
	w.stop(w.stores[3])
	w.change(r, addLearner(r, 4))
	w.change(r, remove(r, 3))

	for _, id := range []uint64{1, 2, 4} {
		w.stop(w.stores[id])
	}

	w.start(w.stores[3])
	w.advanceClock(w.timing.ElectionTimeout)

	if got := w.reports(3)[1].GetRegionState().GetRegion(); len(got.GetPeers()) != 3 ||
		got.GetRegionEpoch().GetConfVer() != 1 {
		t.Fatalf("store 3 reports %v", got)
	}

	w.executeRecoveryPlan(w.stores[3], forceLeaderPlan(1))
	now := w.regions[1]
	w.executeRecoveryPlan(w.stores[3], demotePlan(now, 3))
	w.wantLeader(now, 3)

	if now == r || !w.canCommit(now) || len(w.stores[3].stale) != 0 || w.stores[1].stale[1] != r {
		t.Errorf("the Region is %+v", now)
	}
}

// A range of which no replica is left gets an empty region.
func TestRecoveryFillsAHole(t *testing.T) {
	w := newTestModel(t, 3)
	lost, next := w.region(1, 1, 2), w.region(2, 3)
	lost.end, next.start = []byte("m"), []byte("m")
	w.stop(w.stores[1])
	w.stop(w.stores[2])
	w.advanceClock(w.timing.ElectionTimeout)

	hole := &metapb.Region{
		Id: 7, EndKey: []byte("m"), RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
		Peers: []*metapb.Peer{{Id: 8, StoreId: 3}},
	}

	for range 2 { // PD resends a plan if it receives no report
		w.executeRecoveryPlan(w.stores[3], &pdpb.RecoveryPlan{Creates: []*metapb.Region{hole}})
	}

	if all := w.sortedRegions(); len(all) != 2 || all[0].id != 7 || all[1] != next || len(w.stores[3].led) != 2 {
		t.Fatalf("%d Regions; the first: %+v", len(all), all[0])
	}

	// The lost replicas are unaware of the new Region.
	w.start(w.stores[1])
	w.start(w.stores[2])
	w.advanceClock(w.timing.ElectionTimeout)

	if w.secondLeader(lost) == 0 && lost.leader == 0 {
		t.Error("two of two old replicas elect no leader")
	}

	w.executeRecoveryPlan(w.stores[1], &pdpb.RecoveryPlan{Tombstones: []uint64{1}})

	if got := w.reports(1); len(got) != 0 {
		t.Errorf("destroyed, and still reported: %v", got)
	}
}
