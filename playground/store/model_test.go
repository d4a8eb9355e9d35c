package store

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
)

// testModel is a model with a fake clock.
type testModel struct {
	*sim
	t     *testing.T
	clock time.Time
}

// newTestModel has stores 1..n and the default timing.
func newTestModel(t *testing.T, stores int) *testModel {
	w := &testModel{t: t, clock: time.Unix(1_700_000_000, 0)}
	w.sim = newSim(TimingAt(1), func() time.Time { return w.clock })
	for id := 1; id <= stores; id++ {
		w.start(w.addStore(uint64(id), Spec{Engine: TiKV}))
	}

	return w
}

// advanceClock advances the clock by d and runs each timer at its scheduled time.
func (w *testModel) advanceClock(d time.Duration) {
	end := w.clock.Add(d)
	for {
		wait := w.advance()
		if w.clock.Add(wait).After(end) {
			break
		}

		w.clock = w.clock.Add(wait)
	}

	w.clock = end
	w.advance()
}

// region adds a region of 100 MiB with voters on the given stores; the first
// leads. Peer ids are 10 times the region's plus the store's.
func (w *testModel) region(id uint64, stores ...uint64) *region {
	r := &region{id: id, version: 1, confVer: 1, term: 6, size: 100}
	for _, s := range stores {
		r.peers = append(r.peers, peer{id: id*10 + s, store: s})
	}

	r.leader = r.peers[0].id
	w.addRegion(r)

	return r
}

// sendStep sends an operator step to the leader and advances the clock until it is applied.
func (w *testModel) sendStep(r *region, resp *pdpb.RegionHeartbeatResponse) {
	resp.RegionId = r.id
	resp.RegionEpoch = &metapb.RegionEpoch{ConfVer: r.confVer, Version: r.version}
	resp.TargetPeer = r.leaderPeer().meta()
	w.executeStep(w.leaderStore(r), resp)
	w.advanceClock(w.timing.OperatorDelay)
}

func (w *testModel) change(r *region, changes ...*pdpb.ChangePeer) {
	w.sendStep(r, &pdpb.RegionHeartbeatResponse{ChangePeerV2: &pdpb.ChangePeerV2{Changes: changes}})
}

func changeOf(kind eraftpb.ConfChangeType, r *region, store uint64) *pdpb.ChangePeer {
	id := r.id*10 + store
	if at := peerOnStore(r.peers, store); at >= 0 {
		id = r.peers[at].id
	}

	return &pdpb.ChangePeer{ChangeType: kind, Peer: &metapb.Peer{Id: id, StoreId: store}}
}

func add(r *region, s uint64) *pdpb.ChangePeer {
	return changeOf(eraftpb.ConfChangeType_AddNode, r, s)
}

func addLearner(r *region, s uint64) *pdpb.ChangePeer {
	return changeOf(eraftpb.ConfChangeType_AddLearnerNode, r, s)
}

func remove(r *region, s uint64) *pdpb.ChangePeer {
	return changeOf(eraftpb.ConfChangeType_RemoveNode, r, s)
}

func (w *testModel) roles(r *region) map[uint64]metapb.PeerRole {
	roles := map[uint64]metapb.PeerRole{}
	for _, p := range r.peers {
		roles[p.store] = p.role
	}

	return roles
}

// wantLeader checks the leader's store; 0 is no leader.
func (w *testModel) wantLeader(r *region, store uint64) {
	w.t.Helper()

	got := uint64(0)
	if p := r.leaderPeer(); p != nil {
		got = p.store
	}

	if got != store {
		w.t.Errorf("Region %d is led by store %d, want %d", r.id, got, store)
	}
}

// awaitSnapshot advances the clock until the peer on store is no longer pending, and returns the elapsed time.
func (w *testModel) awaitSnapshot(r *region, store uint64) time.Duration {
	began := w.clock
	for range 1000 {
		if !r.peers[peerOnStore(r.peers, store)].pending {
			return w.clock.Sub(began)
		}

		w.advanceClock(50 * time.Millisecond)
	}

	w.t.Fatalf("the snapshot of Region %d never arrived", r.id)

	return 0
}

// splitNow makes splits complete immediately, with IDs from 100.
func (w *testModel) splitNow() {
	next := uint64(100)
	w.requestSplitIDs = func(o splitRequest) {
		var ids []*pdpb.SplitID
		for range o.keys {
			id := &pdpb.SplitID{NewRegionId: next}
			for i := range o.region.Peers {
				id.NewPeerIds = append(id.NewPeerIds, next+uint64(i)+1)
			}

			ids = append(ids, id)
			next += 10
		}

		w.finishSplit(o, ids)
	}
}
