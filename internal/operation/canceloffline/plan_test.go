package canceloffline

import (
	"errors"
	"testing"

	"ebb/internal/analysis/finding"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/testing/clustertest"
	"ebb/internal/testing/plantest"
	"ebb/pdclient/cluster"
)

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
		name        string
		snap        *cluster.Snapshot
		undoRecords state.UndoRecords
		writes      []string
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
			s := plantest.FourStores()
			s.Limits[4] = unlimited
			return s
		}(), recorded(false), []string{"limit 4 add-peer 20", "limit 4 remove-peer 25"}},
		{"nothing left to do", plantest.FourStores(), none, nil},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			req := plantest.Request(4)
			req.PD = plantest.NewPD(t, tt.snap, tt.writes...)
			plan := buildPlan(tt.snap, nil, req, tt.undoRecords)
			if err := plan.Err(); err != nil {
				t.Fatal(err)
			}

			if _, err := plan.Run(t.Context(), func(*change.Step) error { return nil }, nil); err != nil {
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
	if err := buildPlan(snap, nil, plantest.Request(4), none).Err(); err != nil {
		t.Errorf("with a leader: %v", err)
	}

	clustertest.ExpectFinding(t, buildPlan(snap, nil, plantest.Request(4), none).Findings, finding.Warning, "1 of 3 PD members")

	snap.Members.Leader = cluster.Member{}
	if err := buildPlan(snap, nil, plantest.Request(4), none).Err(); err == nil {
		t.Error("without a leader: no refusal")
	}
}

func TestCancelRefuses(t *testing.T) {
	destroyed := func(s *cluster.Store) { clustertest.Offline(s); s.PhysicallyDestroyed = true }
	none := state.UndoRecords{}
	for name, edit := range map[string]func(*cluster.Store){"Tombstone": clustertest.Tombstone, "physically destroyed": destroyed} {
		t.Run(name, func(t *testing.T) {
			plan := buildPlan(clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(4, edit)), nil, plantest.Request(4), none)
			var refused *change.RefusedError
			if err := plan.Err(); !errors.As(err, &refused) || refused.Hint().IsZero() {
				t.Errorf("Err() = %v", err)
			}
		})
	}
}

func TestCancelWarnsOfUnreadEvictLeader(t *testing.T) {
	snap := clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(4, clustertest.Offline))
	snap.Unread[cluster.FieldEvictLeader] = clustertest.ErrLost

	clustertest.ExpectFinding(t, buildPlan(snap, nil, plantest.Request(4), nil).Findings, finding.Warning, "the evict-leader scheduler")
}

func TestCancelReportsEarlyTombstone(t *testing.T) {
	plan := buildPlan(clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(4, clustertest.Tombstone)), map[cluster.StoreID]cluster.EarlyTombstone{4: {Regions: 3}}, plantest.Request(4), nil)

	clustertest.ExpectFinding(t, plan.Findings, finding.Problem, "3 Regions")
}
