package placement

import (
	"slices"
	"testing"
	"time"

	"ebb/internal/cluster"
)

// TestJudge: store 1 leaves a cluster of three zones a, b and c with two stores each, where
// a region has peers on 1, 2 and 3. What PD does in each case is in the comparison with
// PD's own checker, playground/e2e/model_test.go.
func TestJudge(t *testing.T) {
	type stores = []cluster.StoreID

	up := func(s *cluster.Snapshot, id cluster.StoreID) *cluster.Store { return s.Store(id) }
	for _, tt := range []struct {
		name   string
		change func(s *cluster.Snapshot, r *cluster.Region)
		want   Reason
		best   stores
	}{
		{name: "the other store of the zone", want: Waiting, best: stores{4}},
		{
			name:   "no location labels",
			change: func(s *cluster.Snapshot, _ *cluster.Region) { s.Rules[0].LocationLabels = nil },
			want:   Waiting,
			best:   stores{4, 5, 6},
		},

		{
			name:   "full: the next best place",
			change: func(s *cluster.Snapshot, _ *cluster.Region) { up(s, 4).Available.Bytes = 10 * gib },
			want:   Waiting,
			best:   stores{5, 6},
		},
		{
			name:   "down",
			change: func(s *cluster.Snapshot, _ *cluster.Region) { up(s, 4).StateName = cluster.StateDown },
			want:   Waiting,
			best:   stores{5, 6},
		},
		{
			name:   "leaves as well",
			change: func(s *cluster.Snapshot, _ *cluster.Region) { up(s, 4).State = cluster.Offline },
			want:   Waiting,
			best:   stores{5, 6},
		},
		{
			name:   "set aside",
			change: func(s *cluster.Snapshot, _ *cluster.Region) { label(up(s, 4), "specialUse", "reserved") },
			want:   Waiting,
			best:   stores{5, 6},
		},
		{
			name:   "busy: PD waits",
			change: func(s *cluster.Snapshot, _ *cluster.Region) { up(s, 4).IsBusy = true },
			want:   TargetBusy,
			best:   stores{4},
		},
		{
			name:   "disconnected: PD waits",
			change: func(s *cluster.Snapshot, _ *cluster.Region) { up(s, 4).StateName = cluster.StateDisconnected },
			want:   TargetBusy,
			best:   stores{4},
		},
		{
			name:   "too many snapshots",
			change: func(s *cluster.Snapshot, _ *cluster.Region) { up(s, 4).ReceivingSnapCount = 65 },
			want:   TargetBusy,
			best:   stores{4},
		},
		{
			name:   "too many pending peers",
			change: func(s *cluster.Snapshot, _ *cluster.Region) { up(s, 4).PendingPeerCount = 65 },
			want:   TargetBusy,
			best:   stores{4},
		},
		{
			name:   "space not known",
			change: func(s *cluster.Snapshot, _ *cluster.Region) { up(s, 4).Capacity.Known = false },
			want:   Waiting,
			best:   stores{4, 5, 6},
		},

		{
			name:   "isolation",
			change: func(s *cluster.Snapshot, _ *cluster.Region) { s.Rules[0].IsolationLevel = "zone" },
			want:   Waiting,
			best:   stores{4},
		},
		{name: "isolation, and the zone is full", change: func(s *cluster.Snapshot, _ *cluster.Region) {
			s.Rules[0].IsolationLevel, up(s, 4).Available.Bytes = "zone", 10*gib
		}, want: NoTarget},
		{
			name:   "a single peer goes to another zone",
			change: single,
			want:   Waiting,
			best:   stores{2, 3, 5, 6},
		},
		{name: "isolation of a single peer", change: func(s *cluster.Snapshot, r *cluster.Region) {
			single(s, r)
			s.Rules[0].IsolationLevel = "zone"
		}, want: Waiting, best: stores{2, 3, 5, 6}},
		{name: "isolation of a single peer that must stay in its zone", change: func(s *cluster.Snapshot, _ *cluster.Region) {
			oneZone(s, cluster.RoleVoter)
			s.Rules[0].IsolationLevel = "zone"
		}, want: NoTarget},
		{name: "isolation of a single peer in an old PD", change: func(s *cluster.Snapshot, r *cluster.Region) {
			single(s, r)
			s.PDVersion, s.Rules[0].IsolationLevel = "v8.1.0", "zone"
		}, want: NoTarget},

		{name: "label constraint", change: func(s *cluster.Snapshot, _ *cluster.Region) {
			s.Rules[0].LabelConstraints = []cluster.LabelConstraint{{Key: "zone", Op: "notIn", Values: []string{"a"}}}
		}, want: Waiting, best: stores{5, 6}},
		{
			name:   "a rule for one zone",
			change: func(s *cluster.Snapshot, _ *cluster.Region) { oneZone(s, cluster.RoleVoter) },
			want:   Waiting,
			best:   stores{4},
		},
		{name: "a rule for one zone, which is full", change: func(s *cluster.Snapshot, _ *cluster.Region) {
			oneZone(s, cluster.RoleVoter)
			up(s, 4).Available.Bytes = 10 * gib
		}, want: NoTarget},

		{
			name:   "the leaders of one zone",
			change: func(s *cluster.Snapshot, _ *cluster.Region) { oneZone(s, cluster.RoleLeader) },
			want:   Waiting,
			best:   stores{4},
		},
		{name: "no other store can lead", change: func(s *cluster.Snapshot, _ *cluster.Region) {
			oneZone(s, cluster.RoleVoter)
			s.Rules[1].Role, s.EvictLeader = cluster.RoleFollower, stores{4}
		}, want: NoNewLeader, best: stores{4}},

		{name: "TiFlash", change: func(s *cluster.Snapshot, r *cluster.Region) {
			tiflash(s, r, 1)

			for _, id := range (stores{1, 6}) {
				label(up(s, id), "engine", "tiflash")
			}
		}, want: Waiting, best: stores{6}},
		{name: "no other TiFlash store", change: func(s *cluster.Snapshot, r *cluster.Region) {
			tiflash(s, r, 1)
			label(up(s, 1), "engine", "tiflash")
		}, want: NoTarget},

		{
			name:   "a peer is missing",
			change: func(_ *cluster.Snapshot, r *cluster.Region) { r.Peers = r.Peers[:2] },
			want:   Waiting,
			best:   stores{3, 4, 6},
		},
		{name: "an extra peer leaves", change: func(_ *cluster.Snapshot, r *cluster.Region) {
			r.Peers = append(r.Peers, cluster.Peer{ID: 4, StoreID: 4})
			r.Peers[0].ID, r.Leader = 9, r.Peers[1]
		}, want: Waiting},
		{name: "an extra peer goes first", change: func(_ *cluster.Snapshot, r *cluster.Region) {
			r.Peers = append(r.Peers, cluster.Peer{ID: 4, StoreID: 4, Role: cluster.Learner})
		}, want: Waiting, best: stores{4}},
		{name: "an extra peer stays while another is pending", change: func(_ *cluster.Snapshot, r *cluster.Region) {
			r.Peers = append(r.Peers, cluster.Peer{ID: 4, StoreID: 4, Role: cluster.Learner})
			r.Pending = r.Peers[1:2]
		}, want: Waiting, best: stores{5, 6}},

		{
			name:   "not leaving",
			change: func(s *cluster.Snapshot, _ *cluster.Region) { up(s, 1).State = cluster.Up },
			want:   Staying,
		},
		{
			name:   "no peer here",
			change: func(_ *cluster.Snapshot, r *cluster.Region) { r.Peers[0].StoreID = 4 },
			want:   NotHere,
		},
		{
			name:   "joint state",
			change: func(_ *cluster.Snapshot, r *cluster.Region) { r.Peers[2].Role = cluster.DemotingVoter },
			want:   JointState,
			best:   stores{4},
		},
		{name: "a rule boundary", change: func(s *cluster.Snapshot, r *cluster.Region) {
			half := s.Rules[0]
			half.ID, half.StartKey = "half", []byte("m")
			s.Rules = append(s.Rules, half)
		}, want: Split},
		{
			name:   "no leader",
			change: func(_ *cluster.Snapshot, r *cluster.Region) { r.Leader = cluster.Peer{} },
			want:   NoLeader,
		},
		{name: "no majority", change: func(s *cluster.Snapshot, _ *cluster.Region) {
			for _, id := range (stores{2, 3}) {
				up(s, id).StateName, up(s, id).LastHeartbeat = cluster.StateDown, s.ReadAt.Add(-time.Hour)
			}
		}, want: NoMajority},
		{
			name:   "the rules could not be read",
			change: func(s *cluster.Snapshot, _ *cluster.Region) { s.Unread[cluster.FieldRules] = errUnread },
			want:   Unknown,
		},

		{name: "rules off", change: rulesOff, want: Waiting, best: stores{4}},
		{name: "rules off, an extra peer leaves", change: func(s *cluster.Snapshot, r *cluster.Region) {
			rulesOff(s, r)
			r.Peers = append(r.Peers, cluster.Peer{ID: 4, StoreID: 4})
		}, want: Waiting},
		{name: "rules off, a learner", change: func(s *cluster.Snapshot, r *cluster.Region) {
			rulesOff(s, r)
			r.Peers = append(r.Peers, cluster.Peer{ID: 4, StoreID: 4, Role: cluster.Learner})
		}, want: OtherPeer},
		{name: "rules off, a peer on an unknown store", change: func(s *cluster.Snapshot, r *cluster.Region) {
			rulesOff(s, r)
			r.Peers = slices.Insert(r.Peers, 0, cluster.Peer{ID: 4, StoreID: 9})
		}, want: UnknownStore},
	} {
		t.Run(tt.name, func(t *testing.T) {
			snap, r := zones("a", "b", "c", "a", "b", "c"), region(1, 2, 3)
			snap.Store(1).State = cluster.Offline
			if tt.change != nil {
				tt.change(snap, r)
			}

			f := New(snap, nil, nil).Judge(r, 1)
			if f.Reason != tt.want {
				t.Fatalf("%s, want %s: %+v", f.Reason, tt.want, f.Place)
			}

			var best stores
			if f.Place != nil {
				best = f.Place.Stores()
			}

			if f.Reason != Staying && !slices.Equal(best, tt.best) {
				t.Errorf("to %v, want %v", best, tt.best)
			}
		})
	}
}

func label(s *cluster.Store, key, value string) {
	s.Labels = append(s.Labels, cluster.Label{Key: key, Value: value})
}

// single leaves the region one peer, as with max-replicas 1.
func single(s *cluster.Snapshot, r *cluster.Region) { s.Rules[0].Count, r.Peers = 1, r.Peers[:1] }

// oneZone asks for one peer of the role in zone a and for two voters elsewhere.
func oneZone(s *cluster.Snapshot, role cluster.RuleRole) {
	in, others := s.Rules[0], s.Rules[0]
	in.ID, in.Role, in.Count = "in", role, 1
	in.LabelConstraints = []cluster.LabelConstraint{{Key: "zone", Op: "in", Values: []string{"a"}}}
	others.ID, others.Count = "others", 2
	others.LabelConstraints = []cluster.LabelConstraint{{Key: "zone", Op: "notIn", Values: []string{"a"}}}
	s.Rules = []cluster.Rule{in, others}
}

// tiflash makes the peer on the store a TiFlash replica, beside three voters on 2, 3, 4.
func tiflash(s *cluster.Snapshot, r *cluster.Region, id cluster.StoreID) {
	s.Rules = append(s.Rules, cluster.Rule{
		GroupID: cluster.TiFlashRuleGroup, ID: "table-1-r", Role: cluster.RoleLearner, Count: 1,
		LabelConstraints: []cluster.LabelConstraint{{Key: "engine", Op: "in", Values: []string{"tiflash"}}},
	})

	*r = *region(2, 3, 4)
	r.Peers = append(r.Peers, cluster.Peer{ID: 4, StoreID: id, Role: cluster.Learner})
}

func rulesOff(s *cluster.Snapshot, _ *cluster.Region) {
	s.Replication.EnablePlacementRules, s.Rules = false, nil
}

// TestSeveralLeave: the new peers of a region go to different stores, and where there are
// too few, the fate says how many.
func TestSeveralLeave(t *testing.T) {
	leaving := []cluster.StoreID{1, 2}
	for _, tt := range []struct {
		name     string
		stores   []string
		isolated bool
		want     [2]Reason
		missing  int
	}{
		{"a store for each", []string{"a", "b", "c", "a", "b"}, false, [2]Reason{Waiting, Waiting}, 0},
		{"a store for one", []string{"a", "b", "c", "a"}, false, [2]Reason{Waiting, NoTarget}, 1},
		{"two stores in one zone", []string{"a", "b", "c", "a", "a"}, true, [2]Reason{Waiting, NoTarget}, 1},
		{"no store", []string{"a", "b", "c"}, false, [2]Reason{NoTarget, NoTarget}, 2},
	} {
		snap := zones(tt.stores...)
		if tt.isolated {
			snap.Rules[0].IsolationLevel = "zone"
		}

		m, r := New(snap, leaving, nil), region(3, 1, 2)
		for i, id := range leaving {
			if f := m.Judge(r, id); f.Reason != tt.want[i] || f.Needs != 2 || f.Missing != tt.missing {
				t.Errorf("%s: store %d %s, needs %d, %d missing, want %s and %d missing", tt.name, id, f.Reason,
					f.Needs, f.Missing, tt.want[i], tt.missing)
			}
		}
	}
}

// TestLackingWithoutRules: two replicas are missing, and there is no store for either.
func TestLackingWithoutRules(t *testing.T) {
	snap, r := zones("a"), region(1)
	rulesOff(snap, r)

	if f, ok := New(snap, nil, nil).lacking(r); !ok || f.Reason != NoTarget || f.Missing != 2 {
		t.Errorf("%s, %d missing, want %s and 2", f.Reason, f.Missing, NoTarget)
	}
}

// TestRunningOperator: what PD does to a region hides why it cannot leave only while
// that can change it.
func TestRunningOperator(t *testing.T) {
	move := func(brief string, kinds ...string) cluster.Operator {
		return cluster.Operator{RegionID: 1, Brief: brief, Kinds: kinds}
	}

	for _, tt := range []struct {
		name   string
		stores []string
		op     cluster.Operator
		want   Reason
	}{
		{"no word of what it does", []string{"a", "b", "c", "a"}, move(""), Moving},
		{"off the store", []string{"a", "b", "c"}, move("mv peer: store [1] to [9]", "replica", "region"), Moving},
		{
			"off another store, which frees it",
			[]string{"a", "b", "c", "a"},
			move("mv peer: store [2] to [4]", "region"),
			Moving,
		},
		{
			"off another store, and one is too few",
			[]string{"a", "b", "c"},
			move("mv peer: store [2] to [11]", "region"),
			NoTarget,
		},
		{
			"the leader, to a Region that waits",
			[]string{"a", "b", "c", "a"},
			move("transfer leader: store 1 to 2", "leader"),
			Waiting,
		},
		{
			"the leader, to a Region without a place",
			[]string{"a", "b", "c"},
			move("transfer leader: store 1 to 2", "leader"),
			NoTarget,
		},
		{
			"the leader and then the peer",
			[]string{"a", "b", "c"},
			move("mv peer: store [1] to [4]", "leader", "region"),
			Moving,
		},
	} {
		if f := New(zones(tt.stores...), []cluster.StoreID{1}, []cluster.Operator{tt.op}).Judge(region(1, 2, 3), 1); f.Reason != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, f.Reason, tt.want)
		}
	}

	// An isolation level makes one zone of two stores.
	snap := zones("a", "b", "c", "c")
	snap.Rules[0].IsolationLevel = "zone"

	if f := New(snap, []cluster.StoreID{1}, []cluster.Operator{move("mv peer: store [3] to [4]", "region")}).Judge(region(1,
		2, 3),
		1); f.Reason != NoTarget {
		t.Errorf("two zones for three peers: %s, want %s", f.Reason, NoTarget)
	}
}

// TestManyLeave: one of 90 stores' zones leaves, which a rule asks for, and with it each
// store of a region. Trying all stores for all peers would take minutes.
func TestManyLeave(t *testing.T) {
	names := slices.Repeat([]string{"a", "b", "c"}, 30)
	snap, leaving := zones(names...), []cluster.StoreID{2, 5, 8, 11}
	for i, zone := range names {
		if zone == "a" {
			leaving = append(leaving, cluster.StoreID(i+1))
		}
	}

	oneZone(snap, cluster.RoleVoter)
	slices.Reverse(snap.Rules) // PD looks at the rules by name
	snap.Rules[0].ID, snap.Rules[0].Count = "first", 4
	f := New(snap, leaving, nil).Judge(region(1, 2, 5, 8, 11), 1)
	if f.Reason != NoTarget || f.Needs != 1 || f.Missing != 1 {
		t.Errorf("%s, needs %d, %d missing, want %s", f.Reason, f.Needs, f.Missing, NoTarget)
	}
}
