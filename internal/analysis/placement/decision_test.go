package placement

import (
	"io"
	"slices"
	"testing"
	"time"

	"ebb/pdclient/cluster"
)

const gib = 1 << 30

type ids = []cluster.StoreID

// fixture is a cluster with one Region, which has voters on stores 1, 2 and 3. Store 1 leads it.
type fixture struct {
	*cluster.Snapshot
	region  *cluster.Region
	running []cluster.Operator
}

type edit func(*fixture)

// newFixture has a store for each letter, in the zone of that name. The ids count from 1.
func newFixture(zones string, edits ...edit) *fixture {
	s := &fixture{Snapshot: &cluster.Snapshot{
		ReadAt: time.Now(), PDVersion: "v8.5.0", Limits: cluster.StoreLimits{},
		Schedule: &cluster.ScheduleConfig{
			ReplicaScheduleLimit: 64, MaxSnapshotCount: 64, MaxPendingPeerCount: 64,
			MaxStoreDownTime: time.Hour, LowSpaceRatio: 0.8, ReplaceOfflineReplica: true,
		},
		Replication: &cluster.ReplicationConfig{
			MaxReplicas: 3, LocationLabels: []string{"zone"}, EnablePlacementRules: true,
		},
	}}

	for i, zone := range zones {
		s.Stores = append(s.Stores, cluster.Store{
			ID: cluster.StoreID(i + 1), StateName: cluster.StateUp, LastHeartbeat: s.ReadAt, RegionCount: 1000,
			Labels:    []cluster.Label{{Key: "zone", Value: string(zone)}},
			Capacity:  cluster.Size{Bytes: 100 * gib, Known: true},
			Available: cluster.Size{Bytes: 60 * gib, Known: true},
		})
	}

	s.Rules = []cluster.Rule{s.Replication.DefaultRule()}

	for _, change := range append([]edit{votersOn(1, 2, 3)}, edits...) {
		change(s)
	}

	return s
}

// votersOn gives the Region a voter on each store, of which the first leads.
func votersOn(stores ...cluster.StoreID) edit {
	return func(s *fixture) {
		s.region = &cluster.Region{ID: 1, ApproximateSizeMiB: 96}
		for i, id := range stores {
			s.region.Peers = append(s.region.Peers, cluster.Peer{ID: uint64(i + 1), StoreID: id})
		}

		s.region.Leader = s.region.Peers[0]
	}
}

func learnerOn(id cluster.StoreID) edit {
	return func(s *fixture) {
		s.region.Peers = append(s.region.Peers, cluster.Peer{ID: 9, StoreID: id, Role: cluster.Learner})
	}
}

func storeLabel(id cluster.StoreID, key, value string) edit {
	return func(s *fixture) {
		s.Store(id).Labels = append(s.Store(id).Labels, cluster.Label{Key: key, Value: value})
	}
}

func storeInState(id cluster.StoreID, state string) edit {
	return func(s *fixture) { s.Store(id).StateName = state }
}

func runningOperator(brief string, kinds ...string) edit {
	return func(s *fixture) { s.running = []cluster.Operator{{RegionID: 1, Brief: brief, Kinds: kinds}} }
}

func fullStore4(s *fixture)        { s.Store(4).Available.Bytes = 10 * gib }
func offlineStore4(s *fixture)     { s.Store(4).State = cluster.Offline }
func busyStore4(s *fixture)        { s.Store(4).IsBusy = true }
func zoneIsolation(s *fixture)     { s.Rules[0].IsolationLevel = "zone" }
func singleReplica(s *fixture)     { s.Rules[0].Count, s.region.Peers = 1, s.region.Peers[:1] }
func secondPeerPending(s *fixture) { s.region.Pending = s.region.Peers[1:2] }
func rulesOff(s *fixture)          { s.Replication.EnablePlacementRules, s.Rules = false, nil }

// leaderInA requires the leader in zone a and two followers elsewhere.
func leaderInA(s *fixture) {
	in, others := s.Rules[0], s.Rules[0]
	in.ID, in.Role, in.Count = "in", cluster.RoleLeader, 1
	in.LabelConstraints = []cluster.LabelConstraint{{Key: "zone", Op: "in", Values: []string{"a"}}}
	others.ID, others.Role, others.Count = "others", cluster.RoleFollower, 2
	others.LabelConstraints = []cluster.LabelConstraint{{Key: "zone", Op: "notIn", Values: []string{"a"}}}
	s.Rules = []cluster.Rule{in, others}
}

// tiflashPeerOnStore1 makes the peer on store 1 a TiFlash replica, beside three voters.
func tiflashPeerOnStore1(s *fixture) {
	s.Rules = append(s.Rules, cluster.Rule{
		GroupID: cluster.TiFlashRuleGroup, ID: "table-1-r", Role: cluster.RoleLearner, Count: 1,
		LabelConstraints: []cluster.LabelConstraint{{Key: "engine", Op: "in", Values: []string{"tiflash"}}},
	})

	votersOn(2, 3, 4)(s)
	learnerOn(1)(s)
	storeLabel(1, "engine", "tiflash")(s)
}

// Store 1 leaves a cluster of three zones with two stores each. playground/e2e/model_test.go compares many
// more cases with PD's own checker.
func TestDecide(t *testing.T) {
	for _, tt := range []struct {
		name        string
		edits       []edit
		want        Reason
		wantTargets ids
	}{
		{name: "the other store of the zone", want: Waiting, wantTargets: ids{4}},
		{
			name:        "no location labels",
			edits:       []edit{func(s *fixture) { s.Rules[0].LocationLabels = nil }},
			want:        Waiting,
			wantTargets: ids{4, 5, 6},
		},
		{name: "the best store is full", edits: []edit{fullStore4}, want: Waiting, wantTargets: ids{5, 6}},
		{
			name:        "the best store is down",
			edits:       []edit{storeInState(4, cluster.StateDown)},
			want:        Waiting,
			wantTargets: ids{5, 6},
		},
		{
			name:        "the best store is reserved",
			edits:       []edit{storeLabel(4, "SPECIALUSE", "reserved")},
			want:        Waiting,
			wantTargets: ids{5, 6},
		},
		{name: "busy: PD waits", edits: []edit{busyStore4}, want: TargetBusy, wantTargets: ids{4}},
		{
			name:        "disconnected",
			edits:       []edit{storeInState(4, cluster.StateDisconnected)},
			want:        TargetBusy,
			wantTargets: ids{4},
		},
		{
			name:        "snapshots",
			edits:       []edit{func(s *fixture) { s.Store(4).ReceivingSnapCount = 65 }},
			want:        TargetBusy,
			wantTargets: ids{4},
		},
		{
			name:        "pending peers",
			edits:       []edit{func(s *fixture) { s.Store(4).PendingPeerCount = 65 }},
			want:        TargetBusy,
			wantTargets: ids{4},
		},
		{
			name:        "space not known",
			edits:       []edit{func(s *fixture) { s.Store(4).Capacity.Known = false }},
			want:        Waiting,
			wantTargets: ids{4, 5, 6},
		},

		{name: "isolation, and the zone is full", edits: []edit{zoneIsolation, fullStore4}, want: NoTarget},
		{
			name:        "a single peer goes to another zone",
			edits:       []edit{singleReplica, zoneIsolation},
			want:        Waiting,
			wantTargets: ids{2, 3, 5, 6},
		},
		{
			name:  "an old PD cannot isolate a single peer",
			edits: []edit{singleReplica, zoneIsolation, func(s *fixture) { s.PDVersion = "v8.1.0" }},
			want:  NoTarget,
		},
		{name: "a rule for one zone", edits: []edit{leaderInA}, want: Waiting, wantTargets: ids{4}},
		{name: "the only zone of a rule is full", edits: []edit{leaderInA, fullStore4}, want: NoTarget},
		{
			name:        "no other store may lead",
			edits:       []edit{leaderInA, func(s *fixture) { s.EvictLeader = ids{4} }},
			want:        NoNewLeader,
			wantTargets: ids{4},
		},
		{
			name:        "TiFlash",
			edits:       []edit{tiflashPeerOnStore1, storeLabel(6, "engine", "tiflash")},
			want:        Waiting,
			wantTargets: ids{6},
		},
		{name: "no other TiFlash store", edits: []edit{tiflashPeerOnStore1}, want: NoTarget},

		{name: "a peer is missing", edits: []edit{votersOn(1, 2)}, want: Waiting, wantTargets: ids{3, 4, 6}},
		{name: "an extra peer leaves", edits: []edit{votersOn(4, 2, 3, 1)}, want: Waiting},
		{name: "an extra peer goes first", edits: []edit{learnerOn(4)}, want: Waiting, wantTargets: ids{4}},
		{
			name:        "an extra peer stays while another is pending",
			edits:       []edit{learnerOn(4), secondPeerPending},
			want:        Waiting,
			wantTargets: ids{5, 6},
		},

		{name: "no peer here", edits: []edit{votersOn(4, 2, 3)}, want: NoPeer},
		{
			name:  "joint state",
			edits: []edit{func(s *fixture) { s.region.Peers[2].Role = cluster.DemotingVoter }},
			want:  JointState,
		},
		{name: "a rule boundary", edits: []edit{func(s *fixture) { s.Rules[0].EndKey = []byte("m") }}, want: Split},
		{name: "no leader", edits: []edit{func(s *fixture) { s.region.Leader = cluster.Peer{} }}, want: NoLeader},
		{
			name:  "no majority",
			edits: []edit{storeInState(2, cluster.StateDown), storeInState(3, cluster.StateDown)},
			want:  NoMajority,
		},
		{
			name:  "rules not read",
			edits: []edit{func(s *fixture) { s.Unread = cluster.Unread{cluster.FieldRules: io.EOF} }},
			want:  Unknown,
		},

		{name: "rules off", edits: []edit{rulesOff}, want: Waiting, wantTargets: ids{4}},
		{name: "rules off, an extra peer leaves", edits: []edit{rulesOff, votersOn(1, 2, 3, 4)}, want: Waiting},
		{name: "rules off, a learner", edits: []edit{rulesOff, learnerOn(4)}, want: OtherPeer},
		{name: "rules off, an unknown store", edits: []edit{rulesOff, votersOn(2, 9, 1, 3)}, want: UnknownStore},

		// An operator masks the blocking reason only if it can resolve it.
		{name: "an operator", edits: []edit{runningOperator("")}, want: Moving},
		{name: "a leader transfer", edits: []edit{runningOperator("transfer leader: store 1 to 2", "leader")}, want: Waiting},
		{
			name:  "an operator moves the peer",
			edits: []edit{zoneIsolation, offlineStore4, runningOperator("mv peer: store [1] to [9]", "leader", "region")},
			want:  Moving,
		},
		{
			name:  "an operator frees a target store",
			edits: []edit{learnerOn(4), secondPeerPending, runningOperator("mv peer: store [2] to [4]", "region"), func(s *fixture) { s.Stores = s.Stores[:4] }},
			want:  Moving,
		},
		{
			name:  "an operator moves another peer",
			edits: []edit{zoneIsolation, offlineStore4, runningOperator("mv peer: store [2] to [5]", "region")},
			want:  NoTarget,
		},
	} {
		s := newFixture("abcabc", tt.edits...)

		d := New(s.Snapshot, ids{1}, s.running).Decide(s.region, 1)
		if d.Reason != tt.want {
			t.Errorf("%s: reason = %s, want %s", tt.name, d.Reason, tt.want)
			continue
		}

		if tt.wantTargets != nil && !slices.Equal(d.Place.Stores(), tt.wantTargets) {
			t.Errorf("%s: target stores = %v, want %v", tt.name, d.Place.Stores(), tt.wantTargets)
		}
	}
}

// The new peers of a Region need distinct stores. The decision reports how many stores are missing.
func TestDecideWithTwoLeavingStores(t *testing.T) {
	for _, tt := range []struct {
		zones       string
		edits       []edit
		wantStore1  Reason
		wantStore2  Reason
		wantMissing int
	}{
		{zones: "abcab", wantStore1: Waiting, wantStore2: Waiting, wantMissing: 0},
		{zones: "abca", wantStore1: Waiting, wantStore2: NoTarget, wantMissing: 1},
		{zones: "abcaa", edits: []edit{zoneIsolation}, wantStore1: Waiting, wantStore2: NoTarget, wantMissing: 1},
		{zones: "abc", wantStore1: NoTarget, wantStore2: NoTarget, wantMissing: 2},

		// The first rule could take the only store of the second.
		{
			zones: "abcbc",
			edits: []edit{func(s *fixture) {
				inB := s.Rules[0]
				inB.ID, inB.Count, s.Rules[0].Count = "in-b", 1, 2
				inB.LabelConstraints = []cluster.LabelConstraint{{Key: "zone", Op: "in", Values: []string{"b"}}}
				s.Rules = append(s.Rules, inB)
			}},
			wantStore1:  Waiting,
			wantStore2:  Waiting,
			wantMissing: 0,
		},
	} {
		s := newFixture(tt.zones, tt.edits...)
		m := New(s.Snapshot, ids{1, 2}, nil)

		for id, want := range map[cluster.StoreID]Reason{1: tt.wantStore1, 2: tt.wantStore2} {
			if d := m.Decide(s.region, id); d.Reason != want || d.Missing != tt.wantMissing {
				t.Errorf("%s: store %d %s, %d missing, want %s and %d", tt.zones, id, d.Reason, d.Missing, want, tt.wantMissing)
			}
		}
	}
}
