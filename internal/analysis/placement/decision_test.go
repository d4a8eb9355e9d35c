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
func TestJudge(t *testing.T) {
	given := func(name string, want Reason, best ids, edits ...edit) {
		s := newFixture("abcabc", edits...)

		f := New(s.Snapshot, ids{1}, s.running).Decide(s.region, 1)
		if f.Reason != want || best != nil && !slices.Equal(f.Place.Stores(), best) {
			t.Errorf("%s: %s, %+v, want %s, %v", name, f.Reason, f.Place, want, best)
		}
	}

	given("the other store of the zone", Waiting, ids{4})
	given("no location labels", Waiting, ids{4, 5, 6}, func(s *fixture) { s.Rules[0].LocationLabels = nil })
	given("full: the next best place", Waiting, ids{5, 6}, fullStore4)
	given("down", Waiting, ids{5, 6}, storeInState(4, cluster.StateDown))
	given("set aside", Waiting, ids{5, 6}, storeLabel(4, "SPECIALUSE", "reserved"))
	given("busy: PD waits", TargetBusy, ids{4}, busyStore4)
	given("disconnected", TargetBusy, ids{4}, storeInState(4, cluster.StateDisconnected))
	given("snapshots", TargetBusy, ids{4}, func(s *fixture) { s.Store(4).ReceivingSnapCount = 65 })
	given("pending peers", TargetBusy, ids{4}, func(s *fixture) { s.Store(4).PendingPeerCount = 65 })
	given("space not known", Waiting, ids{4, 5, 6}, func(s *fixture) { s.Store(4).Capacity.Known = false })

	given("isolation, and the zone is full", NoTarget, nil, zoneIsolation, fullStore4)
	given("a single peer goes to another zone", Waiting, ids{2, 3, 5, 6}, singleReplica, zoneIsolation)
	given("not so in an old PD", NoTarget, nil, singleReplica, zoneIsolation, func(s *fixture) { s.PDVersion = "v8.1.0" })
	given("a rule for one zone", Waiting, ids{4}, leaderInA)
	given("that zone is full", NoTarget, nil, leaderInA, fullStore4)
	given("no other store may lead", NoNewLeader, ids{4}, leaderInA, func(s *fixture) { s.EvictLeader = ids{4} })
	given("TiFlash", Waiting, ids{6}, tiflashPeerOnStore1, storeLabel(6, "engine", "tiflash"))
	given("no other TiFlash store", NoTarget, nil, tiflashPeerOnStore1)

	given("a peer is missing", Waiting, ids{3, 4, 6}, votersOn(1, 2))
	given("an extra peer leaves", Waiting, nil, votersOn(4, 2, 3, 1))
	given("an extra peer goes first", Waiting, ids{4}, learnerOn(4))
	given("an extra peer stays while another is pending", Waiting, ids{5, 6}, learnerOn(4), secondPeerPending)

	given("no peer here", NoPeer, nil, votersOn(4, 2, 3))
	given("joint state", JointState, nil, func(s *fixture) { s.region.Peers[2].Role = cluster.DemotingVoter })
	given("a rule boundary", Split, nil, func(s *fixture) { s.Rules[0].EndKey = []byte("m") })
	given("no leader", NoLeader, nil, func(s *fixture) { s.region.Leader = cluster.Peer{} })
	given("no majority", NoMajority, nil, storeInState(2, cluster.StateDown), storeInState(3, cluster.StateDown))
	given("rules not read", Unknown, nil, func(s *fixture) { s.Unread = cluster.Unread{cluster.FieldRules: io.EOF} })

	given("rules off", Waiting, ids{4}, rulesOff)
	given("rules off, an extra peer leaves", Waiting, nil, rulesOff, votersOn(1, 2, 3, 4))
	given("rules off, a learner", OtherPeer, nil, rulesOff, learnerOn(4))
	given("rules off, an unknown store", UnknownStore, nil, rulesOff, votersOn(2, 9, 1, 3))

	// An operator masks the blocking reason only if it can resolve it.
	noZoneA := func(s *fixture) { s.Store(4).State = cluster.Offline }

	given("an operator", Moving, nil, runningOperator(""))
	given("one for the leader", Waiting, nil, runningOperator("transfer leader: store 1 to 2", "leader"))
	given("one off the store", Moving, nil, zoneIsolation, noZoneA, runningOperator("mv peer: store [1] to [9]", "leader", "region"))
	given("one that frees a store", Moving, nil, learnerOn(4), secondPeerPending, runningOperator("mv peer: store [2] to [4]", "region"),
		func(s *fixture) { s.Stores = s.Stores[:4] })
	given("one off another store", NoTarget, nil, zoneIsolation, noZoneA, runningOperator("mv peer: store [2] to [5]", "region"))
}

// The new peers of a Region need distinct stores. The decision reports how many stores are missing.
func TestSeveralLeave(t *testing.T) {
	given := func(zones string, first, second Reason, missing int, edits ...edit) {
		s := newFixture(zones, edits...)
		m := New(s.Snapshot, ids{1, 2}, nil)

		for id, want := range map[cluster.StoreID]Reason{1: first, 2: second} {
			if f := m.Decide(s.region, id); f.Reason != want || f.Missing != missing {
				t.Errorf("%s: store %d %s, %d missing, want %s and %d", zones, id, f.Reason, f.Missing, want, missing)
			}
		}
	}

	given("abcab", Waiting, Waiting, 0)
	given("abca", Waiting, NoTarget, 1)
	given("abcaa", Waiting, NoTarget, 1, zoneIsolation)
	given("abc", NoTarget, NoTarget, 2)

	// The first rule could take the only store of the second.
	given("abcbc", Waiting, Waiting, 0, func(s *fixture) {
		inB := s.Rules[0]
		inB.ID, inB.Count, s.Rules[0].Count = "in-b", 1, 2
		inB.LabelConstraints = []cluster.LabelConstraint{{Key: "zone", Op: "in", Values: []string{"b"}}}
		s.Rules = append(s.Rules, inB)
	})
}
