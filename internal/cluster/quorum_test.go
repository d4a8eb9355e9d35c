package cluster

import (
	"testing"
	"time"
)

var testNow = time.Unix(1_790_000_000, 0)

func liveStores(ids ...StoreID) Stores {
	m := make(Stores)
	for _, id := range ids {
		m[id] = &Store{ID: id, LastHeartbeat: testNow}
	}

	return m
}

func TestStoreLive(t *testing.T) {
	ago := func(d time.Duration) time.Time { return testNow.Add(-d) }
	tests := []struct {
		name  string
		store *Store
		want  bool
	}{
		{"unknown to PD", nil, false},
		{"fresh", &Store{LastHeartbeat: ago(time.Second)}, true},
		{"at the edge", &Store{LastHeartbeat: ago(20 * time.Second)}, true},
		{"disconnected", &Store{LastHeartbeat: ago(21 * time.Second)}, false},
		{"PD knows better", &Store{StateName: StateDisconnected, LastHeartbeat: ago(20 * time.Second)}, false},
		{"PD says down", &Store{StateName: StateDown, LastHeartbeat: ago(20 * time.Second)}, false},
		{"never sent a heartbeat", &Store{}, false},
		{"offline still serves", &Store{State: Offline, LastHeartbeat: testNow}, true},
		{"offline and dead", &Store{State: Offline, StateName: StateOffline, LastHeartbeat: ago(time.Hour)}, false},
		{"tombstone", &Store{State: Tombstone, LastHeartbeat: testNow}, false},
		{"physically destroyed", &Store{State: Offline, PhysicallyDestroyed: true, LastHeartbeat: testNow}, false},
		{"PD's clock has whole seconds", &Store{LastHeartbeat: testNow.Add(900 * time.Millisecond)}, true},
		{"a heartbeat from the future is no evidence", &Store{LastHeartbeat: testNow.Add(time.Minute)}, false},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := tt.store.Live(testNow); got != tt.want {
				t.Errorf("Live() = %v, want %v", got, tt.want)
			}
		})
	}
}

// cut breaks the network between pairs of stores, as the first one of each reports it.
func cut(stores Stores, pairs ...[2]StoreID) Stores {
	for _, p := range pairs {
		s := stores[p[0]]
		if s.NetworkSlowScore == nil {
			s.NetworkSlowScore = make(map[StoreID]int)
		}

		s.NetworkSlowScore[p[1]] = 100
	}

	return stores
}

// The proofs know no networks; all else about majorities is theirs.
func TestElectAcrossABrokenNetwork(t *testing.T) {
	region := func(roles ...PeerRole) *Region {
		r := &Region{ID: 1}
		for i, role := range roles {
			r.Peers = append(r.Peers, Peer{ID: uint64(i + 11), StoreID: StoreID(i + 1), Role: role})
		}

		return r
	}

	witness := region(Voter, Voter, Voter)
	witness.Peers[1].IsWitness, witness.Peers[2].IsWitness = true, true

	tests := []struct {
		name   string
		region *Region
		live   Stores
		lost   StoreID
		want   bool
	}{
		{
			"one is cut off",
			region(Voter, Voter, Voter),
			cut(liveStores(1, 2, 3), [2]StoreID{1, 3}, [2]StoreID{2, 3}),
			0,
			true,
		},
		{
			"one is cut off and blames all others",
			region(Voter, Voter, Voter),
			cut(liveStores(1, 2, 3), [2]StoreID{3, 1}, [2]StoreID{3, 2}),
			0,
			true,
		},
		{
			"one is cut off, another is lost",
			region(Voter, Voter, Voter),
			cut(liveStores(1, 2, 3), [2]StoreID{1, 3}, [2]StoreID{2, 3}),
			2,
			false,
		},
		{
			"two meet only at the lost one",
			region(Voter, Voter, Voter),
			cut(liveStores(1, 2, 3), [2]StoreID{1, 3}),
			2,
			false,
		},
		{
			"two do not meet, a third reaches both",
			region(Voter, Voter, Voter),
			cut(liveStores(1, 2, 3), [2]StoreID{1, 3}),
			0,
			true,
		},
		{
			"five in two parts",
			region(Voter, Voter, Voter, Voter, Voter),
			cut(liveStores(1, 2, 3, 4, 5), [2]StoreID{1, 4}, [2]StoreID{1, 5}, [2]StoreID{2, 4}, [2]StoreID{2, 5},
				[2]StoreID{3, 4}, [2]StoreID{3, 5}),
			0,
			true,
		},
		{
			"four in two parts",
			region(Voter, Voter, Voter, Voter),
			cut(liveStores(1, 2, 3, 4), [2]StoreID{1, 3}, [2]StoreID{1, 4}, [2]StoreID{2, 3}, [2]StoreID{2, 4}),
			0,
			false,
		},
		{"data only beyond the cut", witness, cut(liveStores(1, 2, 3), [2]StoreID{1, 2}, [2]StoreID{1, 3}), 0, false},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			answers := func(p *Peer) bool { return p.StoreID != tt.lost && PeerLive(tt.region, p, tt.live, testNow) }
			if lead, before, after := elect(tt.region, tt.live, answers); (lead != nil) != tt.want {
				t.Errorf("elect() = %v with %+v and %+v, want a leader: %v", lead, before, after, tt.want)
			}
		})
	}
}

// Store 3 sends heartbeats to PD, but no other store reaches it.
func TestVerdictsCountOnlyStoresThatReachEachOther(t *testing.T) {
	stores := cut(liveStores(1, 2, 3), [2]StoreID{1, 3}, [2]StoreID{2, 3}, [2]StoreID{3, 1}, [2]StoreID{3, 2})
	r := &Region{ID: 1, Peers: []Peer{{ID: 11, StoreID: 1}, {ID: 12, StoreID: 2}, {ID: 13, StoreID: 3}}}
	r.Leader = r.Peers[0]

	lose := func(id StoreID) map[StoreID]bool { return map[StoreID]bool{id: true} }
	if v := JudgeLoss(r, stores, lose(3), testNow); v.Answer != Yes {
		t.Errorf("without store 3: %+v", v)
	}

	for _, id := range []StoreID{1, 2} {
		if v := JudgeSuddenLoss(r, stores, lose(id), testNow); v.Answer != No || v.Old.Live != 1 {
			t.Errorf("without store %d: %+v", id, v)
		}
	}

	r.Peers = append(r.Peers, Peer{ID: 19, StoreID: 99})
	if v := JudgeRemoval(r, 99, stores, testNow); v.Answer != No || v.Reason != RemovalNoMajority ||
		v.Votes.Live != 2 {
		t.Errorf("removal of the orphan: %+v", v)
	}

	r.Leader = r.Peers[2] // from before the cut
	if v := JudgeLoss(r, stores, nil, testNow); v.Answer != No {
		t.Errorf("four voters, two reach each other: %+v", v)
	}

	r.Peers = r.Peers[:3]
	if v := JudgeLoss(r, stores, nil, testNow); v.Reason != LossLeaderGone {
		t.Errorf("led from beyond the cut: %+v", v)
	}
}
