package store

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
)

// secondLeader is the store that leads old replicas of r; 0 if none does.
func (w *testModel) secondLeader(r *region) uint64 {
	for id, s := range w.stores {
		for _, led := range s.led {
			if led != r && led.id == r.id {
				return id
			}
		}
	}

	return 0
}

// recoveredRegion simulates an unsafe recovery that removes the peers on the stopped stores 2 and 3. The returned
// Region has its leader on store 1 and a new peer on store 4.
func (w *testModel) recoveredRegion() *region {
	r := w.region(1, 1, 2, 3)
	w.stop(w.stores[2])
	w.stop(w.stores[3])
	w.advanceClock(w.timing.ElectionTimeout)
	w.wantLeader(r, 0)
	w.forceLeader(r, 1)
	w.change(r, remove(r, 2))
	w.change(r, remove(r, 3))
	w.setLeader(r, r.leader) // exit the forced state
	w.change(r, add(r, 4))
	w.advanceClock(time.Second)

	if len(r.peers) != 2 || r.peers[1].pending {
		w.t.Fatalf("the recovered Region has %+v", r.peers)
	}

	return r
}

func (w *testModel) forceLeader(r *region, store uint64) {
	w.setLeader(r, r.peers[peerOnStore(r.peers, store)].id)
	r.forced = true
}

// Two of three stale replicas return and are not notified of their removal, so they form a majority of the
// old configuration.
func TestStaleReplicasElectASecondLeader(t *testing.T) {
	w := newTestModel(t, 4)
	r := w.recoveredRegion()
	w.recordTombstones([]uint64{2, 3})
	w.advanceClock(time.Second)
	w.start(w.stores[2])
	w.advanceClock(w.timing.ElectionTimeout)

	if got := w.secondLeader(r); got != 0 {
		t.Fatalf("one replica of three leads on store %d", got)
	}

	w.start(w.stores[3])
	w.advanceClock(w.timing.ElectionTimeout)

	second := w.secondLeader(r)
	if second != 2 && second != 3 {
		t.Fatalf("store %d leads the old replicas", second)
	}

	w.wantLeader(r, 1)

	if s := w.storeState(w.stores[second]); s.Leaders != 1 || s.Regions != 1 {
		t.Errorf("store %d shows %d leaders, %d Regions", second, s.Leaders, s.Regions)
	}

	reported := w.takeHeartbeats(w.stores[second], 10)
	if len(reported) != 1 || reported[0].confVer != 1 || len(reported[0].peers) != 3 {
		t.Fatalf("store %d tells PD of %+v", second, reported)
	}

	// A restart clears the IDs that a store ignores.
	w.stop(w.stores[1])
	w.start(w.stores[1])
	w.advanceClock(w.timing.ElectionTimeout)

	if got := w.secondLeader(r); got != 0 || len(w.stores[2].stale)+len(w.stores[3].stale) != 0 {
		t.Errorf("store 1 talks to them again, and store %d still leads", got)
	}

	w.wantLeader(r, 1)
}

// If no IDs are ignored, a member of the current group destroys stale replicas immediately.
func TestRemovedReplicaIsDestroyed(t *testing.T) {
	w := newTestModel(t, 4)
	r := w.recoveredRegion()

	if n, _ := w.diskUsage(w.stores[2]); n != 1 {
		t.Fatalf("the stopped store has %d replicas on its disk, want the old one", n)
	}

	w.start(w.stores[2])
	w.start(w.stores[3])
	w.advanceClock(w.timing.ElectionTimeout)

	if got := w.secondLeader(r); got != 0 {
		t.Errorf("store %d leads old replicas", got)
	}

	if n, size := w.diskUsage(w.stores[2]); n != 0 || size != 0 {
		t.Errorf("%d replicas of %d MiB are left", n, size)
	}
}

// A replica that missed changes, and is still a member, catches up.
func TestReplicaCatchesUp(t *testing.T) {
	w := newTestModel(t, 4)
	r := w.region(1, 1, 2, 3)
	w.stop(w.stores[3])
	w.change(r, addLearner(r, 4))
	w.advanceClock(time.Second)

	if old := w.stores[3].stale[1]; old == nil || len(old.peers) != 3 || old.confVer != 1 {
		t.Fatalf("store 3 knows %+v", old)
	}

	// It votes, as its log is older, but cannot lead.
	w.start(w.stores[3])
	w.stop(w.stores[1])
	w.advanceClock(w.timing.ElectionTimeout)
	w.wantLeader(r, 2)

	if len(w.stores[3].stale) != 0 {
		t.Error("it did not catch up with the new leader")
	}

	w.stop(w.stores[2])
	w.start(w.stores[1])
	w.advanceClock(w.timing.ElectionTimeout)

	if r.leader == 0 {
		t.Error("it cannot lead with store 1")
	}
}

func TestCutOffStore(t *testing.T) {
	w := newTestModel(t, 4)
	led, followed := w.region(1, 1, 2, 3), w.region(2, 2, 1, 3)
	w.setPartitioned(w.stores[1], true)
	w.takeHeartbeats(w.stores[2], 10)
	w.advanceClock(w.timing.ElectionTimeout)

	if lead := led.leaderPeer(); lead == nil || lead.store == 1 {
		t.Fatalf("Region 1 is led by %+v", lead)
	}

	w.wantLeader(followed, 2)
	// PD sees no down peer until DownPeerAfter has passed.
	w.advanceClock(w.timing.DownPeerAfter - w.timing.ElectionTimeout - time.Second)

	if hb := w.heartbeat(followed, 1); len(hb.DownPeers)+len(hb.PendingPeers) != 0 {
		t.Fatalf("reported too early: %v", hb)
	}

	w.advanceClock(time.Second)

	if hb := w.heartbeat(followed, 1); len(hb.DownPeers) != 1 || hb.DownPeers[0].Peer.StoreId != 1 {
		t.Fatalf("down peers are %v", hb.DownPeers)
	}

	// Its vote is missing when the next store goes.
	w.stop(w.stores[3])
	w.advanceClock(w.timing.ElectionTimeout)
	w.wantLeader(followed, 0)
	w.setPartitioned(w.stores[1], false)
	w.advanceClock(w.timing.ElectionTimeout)

	if led.leader == 0 || followed.leader == 0 {
		t.Error("two of three talk to each other again and have no leader")
	}
}

// A new peer on a store that the others ignore never gets its snapshot.
func TestIgnoredStoreStaysPending(t *testing.T) {
	w := newTestModel(t, 4)
	r := w.region(1, 1, 2, 3)
	w.recordTombstones([]uint64{4})
	w.start(w.stores[4])

	if w.isIgnoring(w.stores[1], 4) {
		t.Fatal("a Tombstone store that runs on keeps its connections")
	}

	w.stop(w.stores[4])
	w.advanceClock(time.Second)
	w.recordTombstones([]uint64{4})
	w.start(w.stores[4])
	w.change(r, addLearner(r, 4))
	w.advanceClock(time.Minute)

	if hb := w.heartbeat(r, 1); len(hb.PendingPeers) != 1 || len(hb.DownPeers) != 0 {
		t.Fatalf("after a minute: %v", hb)
	}

	w.stop(w.stores[1])
	w.start(w.stores[1]) // it stays leader, and no longer ignores store 4
	w.advanceClock(time.Second)

	if r.peers[3].pending {
		t.Error("a store that started again sends no snapshot")
	}
}

// Old replicas of different ages: the newest one leads, with the votes of the others.
func TestNewestStaleReplicaLeads(t *testing.T) {
	w := newTestModel(t, 5)
	r := w.region(1, 1, 2, 3)
	w.stop(w.stores[3])
	w.change(r, addLearner(r, 4))
	w.advanceClock(time.Second)
	w.stop(w.stores[2])
	w.advanceClock(w.timing.ElectionTimeout)
	w.forceLeader(r, 1)
	w.change(r, remove(r, 2))
	w.change(r, remove(r, 3))
	w.recordTombstones([]uint64{2, 3})
	w.advanceClock(time.Second)
	w.start(w.stores[2])
	w.start(w.stores[3])
	w.advanceClock(w.timing.ElectionTimeout)

	if led, older := len(w.stores[2].led), len(w.stores[3].led); led != 1 || older != 0 {
		t.Errorf("store 2 leads %d Regions, store 3 with the older replica %d", led, older)
	}
}

// A split that a store missed leaves it one old replica, not two.
func TestSplitLeavesOneStaleReplica(t *testing.T) {
	w := newTestModel(t, 3)
	w.splitNow()
	r := w.region(1, 1, 2, 3)
	w.stop(w.stores[3])
	w.beginSplit(r, &pdpb.SplitRegion{})

	if len(w.regions) != 2 {
		t.Fatal("no split")
	}

	for _, part := range w.sortedRegions() {
		w.change(part, remove(part, 3))
	}

	if n, size := w.diskUsage(w.stores[3]); n != 1 || size != 100 {
		t.Errorf("%d replicas of %d MiB are left, want that of the whole Region", n, size)
	}
}
