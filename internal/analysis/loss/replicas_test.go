package loss

import (
	"slices"
	"testing"
	"time"

	"ebb/pdclient/cluster"
)

// newCluster returns TiKV stores 1 to 5 and TiFlash stores 6 and 7, with 10 Regions each. The rules want three voters
// and one TiFlash replica. The dead stores have been silent for an hour.
func newCluster(dead ...cluster.StoreID) *cluster.Snapshot {
	snap := &cluster.Snapshot{
		ReadAt:      time.Unix(1e9, 0),
		Replication: &cluster.ReplicationConfig{EnablePlacementRules: true},
		Rules: []cluster.Rule{
			{GroupID: "pd", ID: "default", Role: cluster.RoleVoter, Count: 3},
			{GroupID: "tiflash", ID: "all", Role: cluster.RoleLearner, Count: 1, LabelConstraints: []cluster.LabelConstraint{
				{Key: cluster.EngineLabel, Op: "in", Values: []string{"tiflash"}},
			}},
		},
	}

	for id := cluster.StoreID(1); id <= 7; id++ {
		s := cluster.Store{ID: id, RegionCount: 10, LastHeartbeat: snap.ReadAt}
		if id > 5 {
			s.Labels = []cluster.Label{{Key: cluster.EngineLabel, Value: "tiflash"}}
		}

		if slices.Contains(dead, id) {
			s.LastHeartbeat = snap.ReadAt.Add(-time.Hour)
		}

		snap.Stores = append(snap.Stores, s)
	}

	return snap
}

// count counts Regions, given by their stores with the leader first, from each list that PD would have them in.
func count(snap *cluster.Snapshot, regions ...[]cluster.StoreID) *Replicas {
	counter := NewReplicaCounter(snap, 100)

	for _, stores := range regions {
		var r cluster.Region

		for _, id := range stores {
			peer := cluster.Peer{ID: uint64(id), StoreID: id}
			if id > 5 {
				peer.Role = cluster.Learner
			}

			r.Peers = append(r.Peers, peer)
		}

		r.Leader = r.Peers[0]

		for _, s := range FailedStores(snap) {
			if r.PeerOn(s.ID) != nil {
				counter.Add(&r, s.ID)
			}
		}

		if len(stores) < 4 { // the list of Regions that miss peers
			counter.Add(&r, 0)
		}
	}

	return counter.Result()
}

func TestDescribeReplicas(t *testing.T) {
	type regions = [][]cluster.StoreID

	restarting := newCluster()
	restarting.Stores[2].LastHeartbeat = restarting.ReadAt.Add(-25 * time.Second)

	destroyed := newCluster()
	destroyed.Stores[2] = restarting.Stores[2]
	destroyed.Stores[2].PhysicallyDestroyed = true

	unconfirmed := newCluster(3)
	unconfirmed.Stores[2].Doubt = cluster.DoubtResponds

	withoutRules := newCluster(3)
	withoutRules.Replication = nil

	for _, test := range []struct {
		name    string
		snap    *cluster.Snapshot
		regions regions
		want    []string
	}{
		{
			"one dead store", newCluster(3), regions{{1, 2, 3}, {2, 3, 4, 6}},
			[]string{"2 of 100 Regions have 2 of 3 live replicas"},
		},
		{
			"a Region on two dead stores counts once", newCluster(2, 3), regions{{1, 2, 3}, {1, 3, 4}, {1, 2, 4}},
			[]string{"3 of 100 Regions lack live replicas (2 have 2 of 3, 1 has 1 of 3); 1 has no majority"},
		},
		{
			"the leader is dead", newCluster(3), regions{{3, 1, 2}},
			[]string{"1 of 100 Regions has 2 of 3 live replicas; 1 may have no majority"},
		},
		{
			"PD has already removed the dead peer", newCluster(3), regions{{1, 2}},
			[]string{"1 of 100 Regions has 2 of 3 live replicas"},
		},
		{"more voters than the rules want", newCluster(4, 5), regions{{1, 2, 3, 4, 5}}, nil},
		{
			"without rules, the voters count", withoutRules, regions{{1, 2, 3, 4, 5}},
			[]string{"1 of 100 Regions has 4 of 5 live replicas"},
		},
		{
			"TiFlash counts separately", newCluster(6), regions{{1, 2, 3, 6}, {1, 2, 3, 6, 7}},
			[]string{"1 of 100 Regions lacks a live TiFlash replica"},
		},
		{
			"a restart", restarting, regions{{1, 2, 3}},
			[]string{"1 of 100 Regions has 2 of 3 live replicas", "store 3 has been silent for only 25s"},
		},
		{
			"a destroyed store cannot be restarting", destroyed, regions{{1, 2, 3}},
			[]string{"1 of 100 Regions has 2 of 3 live replicas"},
		},
		{
			"a store that may be serving", unconfirmed, regions{{1, 2, 3}},
			[]string{"1 of 100 Regions may have 2 of 3 live replicas"},
		},
	} {
		if got := count(test.snap, test.regions...).Describe(); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

func TestEstimateIsRangeForSeveralStores(t *testing.T) {
	for _, test := range []struct {
		dead                 []cluster.StoreID
		regions, least, most int
	}{
		{[]cluster.StoreID{1}, 100, 10, 10},
		{[]cluster.StoreID{1, 2}, 100, 10, 20},
		{[]cluster.StoreID{1, 2}, 15, 10, 15},
	} {
		got := EstimateReplicas(newCluster(test.dead...), test.regions)
		if !got.IsEstimate || got.NoMajority != nil || got.Lacking != test.least || got.LackingAtMost != test.most {
			t.Errorf("stores %v of %d Regions: got %+v, want %d to %d", test.dead, test.regions, got, test.least, test.most)
		}
	}
}

func TestCountFallsBetweenDiagnoses(t *testing.T) {
	snap := newCluster(2, 3)
	counted := count(snap, slices.Concat(slices.Repeat([][]cluster.StoreID{{1, 3, 4}}, 8), [][]cluster.StoreID{{1, 2, 3}})...)

	if same := counted.At(snap); same.IsEstimate || same.Lacking != 9 {
		t.Errorf("without a change: got %+v, want exactly 9 Regions", same)
	}

	snap.Store(3).RegionCount = 0

	if later := counted.At(snap); !later.IsEstimate || later.Lacking != 5 || *later.NoMajority != 1 {
		t.Errorf("after half of the peers have left: got %+v, want about 5 Regions, of which 1 has no majority", later)
	}
}
