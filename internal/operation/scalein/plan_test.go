package scalein

import (
	"errors"
	"slices"
	"testing"

	"ebb/internal/analysis/finding"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/testing/clustertest"
	"ebb/pdclient/cluster"
)

func scaleInPlan(pd *fakePD, topo *fakeTopology, ids ...cluster.StoreID) *change.Plan {
	req := request(ids...)
	req.PD, req.EvictLeader, req.Topology, req.Editor = pd, true, "topology.yaml", topo
	for i := range req.Targets {
		req.Targets[i].Node = pd.snap.Store(req.Targets[i].StoreID).Address
	}

	return buildOfflinePlan(pd.snap, passed(), req)
}

func TestApplyInOrder(t *testing.T) {
	snap := clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(2), clustertest.TiKV(3), clustertest.TiKV(4), clustertest.TiKV(5))
	pd := newFakePD(t, snap, "delete 4", "delete 5", "evict 4", "evict 5")
	j, m := new(fakeRecord), new(fakeTopology)
	outcomes, err := scaleInPlan(pd, m, 4, 5).Run(t.Context(), j.Begin, nil)
	if err != nil || len(outcomes) != 5 {
		t.Fatalf("Run() = %d outcomes, %v", len(outcomes), err)
	}

	want := []string{"delete-store/4", "delete-store/5", "evict-leader/4", "evict-leader/5", "mark-offline"}
	if !slices.Equal(j.steps, want) {
		t.Errorf("record:\n got %q\nwant %q", j.steps, want)
	}

	if !slices.Equal(m.marked, []string{"[10.0.0.4:20160 10.0.0.5:20160] true"}) {
		t.Errorf("topology edits: %q", m.marked)
	}
}

// The store becomes Tombstone between the plan and its first step.
func TestApplyToAStoreThatHasLeft(t *testing.T) {
	pd := newFakePD(t, clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(2), clustertest.TiKV(3), clustertest.TiKV(4, clustertest.Offline)))
	plan := scaleInPlan(pd, new(fakeTopology), 4)
	pd.snap = clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(2), clustertest.TiKV(3), clustertest.TiKV(4, func(s *cluster.Store) { s.State = cluster.Tombstone }))

	outcomes, err := plan.Run(t.Context(), new(fakeRecord).Begin, nil)
	if err != nil || outcomes[1].Result != change.Skipped || outcomes[2].Result != change.Done {
		t.Errorf("Run() = %+v, %v", outcomes, err)
	}
}

func TestApplyRefusesStalePlan(t *testing.T) {
	tests := map[string]func(*cluster.Snapshot){
		"state":                    func(s *cluster.Snapshot) { clustertest.Offline(&s.Stores[3]) },
		"another store leaves too": func(s *cluster.Snapshot) { clustertest.Offline(&s.Stores[0]) },
		"a receiver is gone":       func(s *cluster.Snapshot) { s.Stores = s.Stores[1:] },
		"restarted":                func(s *cluster.Snapshot) { s.Stores[3].StartTime = clustertest.Now },
		"address":                  func(s *cluster.Snapshot) { s.Stores[3].Address = "10.9.9.9:20160" },
		"gone":                     func(s *cluster.Snapshot) { s.Stores = s.Stores[:3] },
		"cluster":                  func(s *cluster.Snapshot) { s.Members.ClusterID = 8 },
	}

	for name, edit := range tests {
		t.Run(name, func(t *testing.T) {
			pd, j := newFakePD(t, fourStores()), new(fakeRecord)
			plan := scaleInPlan(pd, new(fakeTopology), 4)
			pd.snap = fourStores()
			edit(pd.snap)
			_, err := plan.Run(t.Context(), j.Begin, nil)

			var moved *change.ClusterChangedError
			if !errors.As(err, &moved) || len(j.steps) != 0 {
				t.Errorf("Run() = %v, record %q", err, j.steps)
			}
		})
	}
}

// Without the member list, the cluster ID cannot be verified.
func TestApplyIsInconclusiveWithoutMembers(t *testing.T) {
	pd := newFakePD(t, fourStores())
	plan := scaleInPlan(pd, new(fakeTopology), 4)
	pd.snap = fourStores()
	pd.snap.Members, pd.snap.Unread = nil, cluster.Unread{cluster.FieldMembers: clustertest.ErrLost}

	_, err := plan.Run(t.Context(), new(fakeRecord).Begin, nil)
	if refused, ok := errors.AsType[*change.RefusedError](err); !ok || !refused.IsInconclusive() {
		t.Errorf("Run() = %v", err)
	}
}

func TestCancel(t *testing.T) {
	unlimited := cluster.StoreLimit{AddPeer: 15, RemovePeer: cluster.LimitUnlimited}
	leaving := func() *cluster.Snapshot {
		snap := clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(2), clustertest.TiKV(3), clustertest.TiKV(4, clustertest.Offline))
		snap.Limits[4] = unlimited
		return snap
	}

	recorded := func(evict bool) state.UndoRecords {
		return state.UndoRecords{4: {StoreID: 4, Limit: &cluster.StoreLimit{AddPeer: 20, RemovePeer: 25}, EvictLeader: evict}}
	}

	none := state.UndoRecords{}

	tests := []struct {
		name    string
		snap    *cluster.Snapshot
		history state.UndoRecords
		writes  []string
	}{
		{
			"limits as recorded",
			leaving(),
			recorded(false),
			[]string{"up 4", "limit 4 add-peer 20", "limit 4 remove-peer 25"},
		},
		{
			"no record: only what PD left unlimited, as the others have",
			leaving(),
			none,
			[]string{"up 4", "limit 4 remove-peer 15"},
		},
		{"no record: a limit of its own that PD kept stays", func() *cluster.Snapshot {
			s := leaving()
			s.Limits[4] = cluster.StoreLimit{AddPeer: 40, RemovePeer: cluster.LimitUnlimited}
			return s
		}(), none, []string{"up 4", "limit 4 remove-peer 15"}},
		{"no record, and no store like it: PD's default", func() *cluster.Snapshot {
			s := leaving()
			s.Stores[3].Labels = []cluster.Label{{Key: cluster.EngineLabel, Value: "tiflash"}}
			return s
		}(), none, []string{"up 4", "limit 4 remove-peer 30"}},
		{"evict-leader goes", func() *cluster.Snapshot {
			s := leaving()
			s.EvictLeader = []cluster.StoreID{4}
			return s
		}(), none, []string{"up 4", "limit 4 remove-peer 15", "unevict 4"}},
		{"evict-leader of before stays", func() *cluster.Snapshot {
			s := leaving()
			s.EvictLeader = []cluster.StoreID{4}
			return s
		}(), recorded(true), []string{"up 4", "limit 4 add-peer 20", "limit 4 remove-peer 25"}},
		{"a cancel that was cut short goes on", func() *cluster.Snapshot {
			s := fourStores()
			s.Limits[4] = unlimited
			return s
		}(), recorded(false), []string{"limit 4 add-peer 20", "limit 4 remove-peer 25"}},
		{"nothing left to do", fourStores(), none, nil},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			req := request(4)
			req.PD = newFakePD(t, tt.snap, tt.writes...)
			plan := buildCancelPlan(tt.snap, nil, req, tt.history)
			if err := plan.Err(); err != nil {
				t.Fatal(err)
			}

			if _, err := plan.Run(t.Context(), new(fakeRecord).Begin, nil); err != nil {
				t.Error(err)
			}
		})
	}
}

// PD reports healthy members as unhealthy for some seconds after a leader change. That must not block a
// cancellation.
func TestCancelInSpiteOfUnhealthyMembers(t *testing.T) {
	snap := clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(4, clustertest.Offline))
	snap.Health = []cluster.MemberHealth{
		{Name: "pd-1", ID: 1, Healthy: true}, {Name: "pd-2", ID: 2}, {Name: "pd-3", ID: 3},
	}

	none := state.UndoRecords{}
	if err := buildCancelPlan(snap, nil, request(4), none).Err(); err != nil {
		t.Errorf("with a leader: %v", err)
	}

	clustertest.ExpectFinding(t, buildCancelPlan(snap, nil, request(4), none).Findings, finding.Warning, "1 of 3 PD members")

	snap.Members.Leader = cluster.Member{}
	if err := buildCancelPlan(snap, nil, request(4), none).Err(); err == nil {
		t.Error("without a leader: no refusal")
	}
}

func TestCancelRefuses(t *testing.T) {
	destroyed := func(s *cluster.Store) { clustertest.Offline(s); s.PhysicallyDestroyed = true }
	none := state.UndoRecords{}
	for name, edit := range map[string]func(*cluster.Store){"Tombstone": clustertest.Tombstone, "physically destroyed": destroyed} {
		t.Run(name, func(t *testing.T) {
			plan := buildCancelPlan(clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(4, edit)), nil, request(4), none)
			var refused *change.RefusedError
			if err := plan.Err(); !errors.As(err, &refused) || refused.Hint() == "" {
				t.Errorf("Err() = %v", err)
			}
		})
	}
}

func TestCancelWarnsOfUnreadEvictLeader(t *testing.T) {
	snap := clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(4, clustertest.Offline))
	snap.Unread[cluster.FieldEvictLeader] = clustertest.ErrLost

	clustertest.ExpectFinding(t, buildCancelPlan(snap, nil, request(4), nil).Findings, finding.Warning, "the evict-leader scheduler")
}

func TestCancelReportsEarlyTombstone(t *testing.T) {
	plan := buildCancelPlan(clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(4, clustertest.Tombstone)), map[cluster.StoreID]cluster.EarlyTombstone{4: {Regions: 3}}, request(4), nil)

	clustertest.ExpectFinding(t, plan.Findings, finding.Problem, "3 Regions")
}
