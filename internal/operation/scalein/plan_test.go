package scalein

import (
	"errors"
	"slices"
	"testing"

	"ebb/internal/plan/change"
	"ebb/internal/testing/clustertest"
	"ebb/internal/testing/plantest"
	"ebb/pdclient/cluster"
)

func scaleInPlan(pd *plantest.PD, topo *fakeTopology, ids ...cluster.StoreID) *change.Plan {
	req := plantest.Request(ids...)
	req.PD, req.EvictLeader, req.Topology, req.Editor = pd, true, "topology.yaml", topo
	for i := range req.Targets {
		req.Targets[i].Node = pd.Snap.Store(req.Targets[i].StoreID).Address
	}

	return buildOfflinePlan(pd.Snap, plantest.PassedDiagnosis(), req).Plan
}

func TestApplyInOrder(t *testing.T) {
	snap := clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(2), clustertest.TiKV(3), clustertest.TiKV(4), clustertest.TiKV(5))
	pd := plantest.NewPD(t, snap, "delete 4", "delete 5", "evict 4", "evict 5")
	j, m := new(fakeRecord), new(fakeTopology)
	outcomes, err := scaleInPlan(pd, m, 4, 5).Run(t.Context(), j.Begin, nil)
	if err != nil || len(outcomes) != 5 {
		t.Fatalf("Run() = %d outcomes, %v", len(outcomes), err)
	}

	want := []string{"set-offline/4", "set-offline/5", "evict-leader/4", "evict-leader/5", "mark-offline"}
	if !slices.Equal(j.steps, want) {
		t.Errorf("record:\n got %q\nwant %q", j.steps, want)
	}

	if !slices.Equal(m.marked, []string{"[10.0.0.4:20160 10.0.0.5:20160] true"}) {
		t.Errorf("topology edits: %q", m.marked)
	}
}

// The store becomes Tombstone between the plan and its first step.
func TestApplyToAStoreThatHasLeft(t *testing.T) {
	pd := plantest.NewPD(t, clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(2), clustertest.TiKV(3), clustertest.TiKV(4, clustertest.Offline)))
	plan := scaleInPlan(pd, new(fakeTopology), 4)
	pd.Snap = clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(2), clustertest.TiKV(3), clustertest.TiKV(4, func(s *cluster.Store) { s.State = cluster.Tombstone }))

	outcomes, err := plan.Run(t.Context(), new(fakeRecord).Begin, nil)
	if err != nil || outcomes[1].Result != change.Skipped || outcomes[2].Result != change.Done {
		t.Errorf("Run() = %+v, %v", outcomes, err)
	}
}

func TestApplyRefusesStalePlan(t *testing.T) {
	tests := map[string]func(*cluster.Snapshot){
		"another store leaves too": func(s *cluster.Snapshot) { clustertest.Offline(&s.Stores[0]) },
		"a receiver is gone":       func(s *cluster.Snapshot) { s.Stores = s.Stores[1:] },
		"address":                  func(s *cluster.Snapshot) { s.Stores[3].Address = "10.9.9.9:20160" },
		"gone":                     func(s *cluster.Snapshot) { s.Stores = s.Stores[:3] },
		"cluster":                  func(s *cluster.Snapshot) { s.Members.ClusterID = 8 },
	}

	for name, edit := range tests {
		t.Run(name, func(t *testing.T) {
			pd, j := plantest.NewPD(t, plantest.FourStores()), new(fakeRecord)
			plan := scaleInPlan(pd, new(fakeTopology), 4)
			pd.Snap = plantest.FourStores()
			edit(pd.Snap)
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
	pd := plantest.NewPD(t, plantest.FourStores())
	plan := scaleInPlan(pd, new(fakeTopology), 4)
	pd.Snap = plantest.FourStores()
	pd.Snap.Members, pd.Snap.Unread = nil, cluster.Unread{cluster.FieldMembers: clustertest.ErrLost}

	_, err := plan.Run(t.Context(), new(fakeRecord).Begin, nil)
	if refused, ok := errors.AsType[*change.RefusedError](err); !ok || !refused.IsInconclusive() {
		t.Errorf("Run() = %v", err)
	}
}
