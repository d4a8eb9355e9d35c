package operators

import (
	"errors"
	"strings"
	"testing"
	"time"

	"ebb/internal/cluster"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// reading is a cluster with the stores 1 to 4, the Tombstone 8, and peers on store 9, which PD
// does not know. PD repairs nothing by itself.
func reading() Reading {
	snap := &cluster.Snapshot{
		ReadAt: noon, PDVersion: "v8.5.0", Members: &cluster.Members{ClusterID: 7}, Unread: cluster.Unread{},
		Schedule:    &cluster.ScheduleConfig{HaltScheduling: true, ReplicaScheduleLimit: 64, LowSpaceRatio: 0.8},
		Replication: &cluster.ReplicationConfig{MaxReplicas: 3, EnablePlacementRules: true},
		Rules:       []cluster.Rule{{GroupID: "pd", ID: "default", Role: cluster.RoleVoter, Count: 3}},
	}

	room := cluster.Size{Bytes: 100 << 30, Known: true}
	for id := range cluster.StoreID(4) {
		snap.Stores = append(snap.Stores,
			cluster.Store{ID: id + 1, StateName: cluster.StateUp, LastHeartbeat: noon, Capacity: room, Available: room})
	}

	snap.Stores = append(snap.Stores, cluster.Store{ID: 8, State: cluster.Tombstone, StateName: cluster.StateTombstone})

	return Reading{
		Snapshot: snap,
		Gone:     []GoneStore{{ID: 8, State: cluster.StateTombstone}, {ID: 9, State: StateUnknown}},
	}
}

// region has voters on some stores, and is led by the first.
func region(id cluster.RegionID, stores ...cluster.StoreID) cluster.Region {
	r := cluster.Region{ID: id, Epoch: cluster.RegionEpoch{ConfVer: 5, Version: 3}}
	for _, store := range stores {
		r.Peers = append(r.Peers, cluster.Peer{ID: uint64(id)*10 + uint64(store), StoreID: store})
	}

	r.Leader = r.Peers[0]

	return r
}

// The last peer of each Region is the orphan.
func TestJudge(t *testing.T) {
	for _, tt := range []struct {
		name   string
		region cluster.Region
		edit   func(*Reading, *cluster.Region)
		want   string
	}{
		{"a majority is left", region(1, 1, 2, 9), nil, "safe keeps-majority"},
		{"of a Tombstone store", region(1, 1, 2, 8), nil, "safe keeps-majority"},
		{"the vote of the orphan does not count", region(1, 1, 9), nil, "refuse no-majority"},
		{"of four, with two left", region(1, 1, 2, 8, 9), nil, "refuse no-majority"},
		{
			"PD repairs it",
			region(1, 1, 2, 9),
			func(in *Reading, _ *cluster.Region) { in.Snapshot.Schedule.HaltScheduling = false },
			"wait pd-repairs-it",
		},
		{"PD has no store to repair it with", region(1, 1, 2, 9), func(in *Reading, _ *cluster.Region) {
			in.Snapshot.Schedule.HaltScheduling, in.Snapshot.Rules[0].Count = false, 5
		}, "safe keeps-majority"},
		{
			"an unsafe recovery",
			region(1, 1, 2, 9),
			func(in *Reading, _ *cluster.Region) { in.Snapshot.UnsafeRecovery = "runs" },
			"hold unsafe-recovery-runs",
		},
		{
			"PD has just started",
			region(1, 1, 2, 9),
			func(in *Reading, r *cluster.Region) { in.Starting, r.Leader = true, cluster.Peer{} },
			"hold pd-leader-fresh",
		},
		{
			"PD has just started, and votes are missing",
			region(1, 1, 8, 9),
			func(in *Reading, _ *cluster.Region) { in.Starting = true },
			"refuse no-majority",
		},
		{
			"no leader",
			region(1, 1, 2, 9),
			func(_ *Reading, r *cluster.Region) { r.Leader = cluster.Peer{} },
			"refuse no-leader",
		},
		{
			"an operator runs",
			region(1, 1, 2, 9),
			func(in *Reading, _ *cluster.Region) { in.Operators = []cluster.Operator{{RegionID: 1}} },
			"hold operator-runs",
		},
		{
			"another operator runs",
			region(1, 1, 2, 9),
			func(in *Reading, _ *cluster.Region) { in.Operators = []cluster.Operator{{RegionID: 2}} },
			"safe keeps-majority",
		},
		{
			"another peer is pending",
			region(1, 1, 2, 3, 4, 9),
			func(_ *Reading, r *cluster.Region) { r.Pending = r.Peers[1:2] },
			"hold other-peers-down-or-pending",
		},
		{
			"the orphan is pending",
			region(1, 1, 2, 9),
			func(_ *Reading, r *cluster.Region) { r.Pending = r.Peers[2:] },
			"safe keeps-majority",
		},
		{
			"a voter may be cut off",
			region(1, 1, 2, 9),
			func(in *Reading, _ *cluster.Region) { in.Unreached = []cluster.StoreID{2} },
			"hold network",
		},
		{
			"its process answers",
			region(1, 1, 2, 9),
			func(in *Reading, _ *cluster.Region) { in.Gone[1].Answers = "a:1" },
			"refuse process-answers",
		},
		{"the process of a learner answers", region(1, 1, 2, 9), func(in *Reading, r *cluster.Region) {
			in.Gone[1].Answers, r.Peers[2].Role = "a:1", cluster.Learner
		}, "refuse learner-answers"},
		{
			"the topology has its store",
			region(1, 1, 2, 9),
			func(in *Reading, _ *cluster.Region) { in.Gone[1].Awaited = true },
			"refuse store-in-topology",
		},
		{
			"Tombstone too early",
			region(1, 1, 2, 8),
			func(in *Reading, _ *cluster.Region) { in.Gone[0].Answers = "a:1" },
			"refuse tombstone-too-early",
		},
		{
			"Tombstone and needed",
			region(1, 1, 8),
			func(in *Reading, _ *cluster.Region) { in.Gone[0].Answers = "a:1" },
			"refuse tombstone-needed",
		},
		{"Tombstone by an unsafe recovery", region(1, 1, 2, 8), func(in *Reading, _ *cluster.Region) {
			in.Gone[0].Answers, in.Snapshot.Recovered = "a:1", []cluster.StoreID{8}
		}, "refuse removed-by-unsafe-recovery"},
	} {
		in, r := reading(), tt.region
		if tt.edit != nil {
			tt.edit(&in, &r)
		}

		j, err := NewJudge(in)
		if err != nil {
			t.Fatal(err)
		}

		orphans := j.Orphans([]cluster.Region{r})
		o := orphans[len(orphans)-1]
		if got := string(o.Verdict) + " " + string(o.Reason); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}

// One Region that needs the process of a Tombstone store decides about all of its peers.
func TestTombstoneThatIsNeeded(t *testing.T) {
	in := reading()
	in.Gone[0].Answers = "a:1"
	j, err := NewJudge(in)
	if err != nil {
		t.Fatal(err)
	}

	for _, o := range j.Orphans([]cluster.Region{region(1, 1, 2, 8), region(2, 1, 9, 8)}) {
		if o.StoreID == 8 && o.Reason != ReasonTombstoneNeeded {
			t.Errorf("Region %d: %s", o.RegionID, o.Reason)
		}
	}
}

// What PD did not tell is never taken for a yes.
func TestNewJudgeWithoutEvidence(t *testing.T) {
	in := reading()
	in.Snapshot.Unread[cluster.FieldUnsafeRecovery] = errors.New("timeout")
	if _, err := NewJudge(in); err == nil || !strings.Contains(err.Error(), "timeout") {
		t.Errorf("error %v", err)
	}
}

// Each reason has a verdict and a text, and advice if the orphan stays.
func TestRulings(t *testing.T) {
	for _, r := range []cluster.RemovalReason{
		cluster.RemovalKeepsMajority, cluster.RemovalNoPeer, cluster.RemovalStoreKnown, cluster.RemovalJoint,
		cluster.RemovalIsLeader,
		cluster.RemovalNoLeader, cluster.RemovalLeaderDead, cluster.RemovalNoMajority, cluster.RemovalNotHeard,
		cluster.RemovalMalformed,
	} {
		if _, ok := rulings[Reason(r)]; !ok {
			t.Errorf("%s has no ruling", r)
		}
	}

	for reason, r := range rulings {
		safe := reason == Reason(cluster.RemovalKeepsMajority)
		if r.text == "" || (r.verdict == Safe) != safe ||
			r.instead == "" && !safe && reason != Reason(cluster.RemovalNoPeer) {
			t.Errorf("%s: %+v", reason, r)
		}
	}
}
