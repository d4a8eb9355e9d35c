package preflight

import (
	"context"
	"io"
	"slices"
	"testing"

	"ebb/internal/analysis/finding"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/testing/clustertest"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// snapshotPD responds only to Snapshot.
type snapshotPD struct {
	change.PDClient
	snap *cluster.Snapshot
}

func (pd snapshotPD) Snapshot(context.Context) (*cluster.Snapshot, error) { return pd.snap, nil }

func TestCheckPD(t *testing.T) {
	healthy := func(n, total int) func(*cluster.Snapshot) {
		return func(s *cluster.Snapshot) {
			s.Health = make([]cluster.MemberHealth, total)
			for i := range n {
				s.Health[i].Healthy = true
			}
		}
	}

	for _, test := range []struct {
		name string
		edit func(*cluster.Snapshot)
		want finding.Result
	}{
		{"3 of 3", healthy(3, 3), finding.OK},
		{"2 of 3", healthy(2, 3), finding.Warning},
		{"1 of 3", healthy(1, 3), finding.Problem},
		{"2 of 4", healthy(2, 4), finding.Problem},
		{"empty list", healthy(0, 0), finding.Problem},
		{"no leader", func(s *cluster.Snapshot) { s.Members.Leader = cluster.Member{} }, finding.Problem},
		{"unread members", func(s *cluster.Snapshot) { s.Members = nil }, finding.Inconclusive},
		{"unread health", func(s *cluster.Snapshot) { s.Unread[cluster.FieldHealth] = io.EOF }, finding.Inconclusive},
	} {
		p := Builder{Snap: clustertest.Snapshot()}
		test.edit(p.Snap)

		if got := p.CheckPD().Result; got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

// Store 1 is the target, and the plan needs store 2.
func TestRevalidate(t *testing.T) {
	newSnapshot := func() *cluster.Snapshot {
		return clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(2), clustertest.TiKV(3))
	}

	for _, test := range []struct {
		name string
		edit func(*cluster.Snapshot)
		want bool // the plan is still valid
	}{
		{"new PD leader", func(s *cluster.Snapshot) { s.Members.Leader.Name = "pd-2" }, true},
		{"an unrelated store leaves", func(s *cluster.Snapshot) { clustertest.Offline(s.Store(3)) }, true},
		{"another cluster", func(s *cluster.Snapshot) { s.Members.ClusterID++ }, false},
		{"unknown cluster", func(s *cluster.Snapshot) { s.Members = nil }, false},
		{"the target has moved", func(s *cluster.Snapshot) { s.Store(1).Address = "other:20160" }, false},
		{"a needed store leaves", func(s *cluster.Snapshot) { clustertest.Offline(s.Store(2)) }, false},
		{"a needed store is gone", func(s *cluster.Snapshot) { s.Stores = s.Stores[:1] }, false},
	} {
		pd := snapshotPD{snap: newSnapshot()}
		test.edit(pd.snap)

		p := NewBuilder(change.OpScaleIn, newSnapshot(), &Request{PD: pd, Targets: []Target{{StoreID: 1}}})
		p.Plan.RemainingStores = []cluster.StoreID{2}

		if got := p.Revalidate(t.Context()) == nil; got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestAcceptRisks(t *testing.T) {
	for _, test := range []struct {
		name       string
		risks      []string
		want       []bool
		wantUnused int
	}{
		{"none", nil, []bool{false, false, false, false}, 0},
		{"each finding with the risk", []string{"a"}, []bool{true, true, false, false}, 0},
		{"a risk that no check reports", []string{"b", "c"}, []bool{false, false, true, false}, 1},
		{"an empty name accepts nothing", []string{""}, []bool{false, false, false, false}, 1},
	} {
		findings := []finding.Finding{{Risk: "a"}, {Risk: "a"}, {Risk: "b"}, {}}
		if unused := AcceptRisks(findings, test.risks); len(unused) != test.wantUnused {
			t.Errorf("%s: got %d unused risks, want %d", test.name, len(unused), test.wantUnused)
		}

		got := lists.Map(findings, func(f finding.Finding) bool { return f.Accepted })
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestLastComputeNodeIsRefused(t *testing.T) {
	compute := func(s *cluster.Store) {
		s.Labels = []cluster.Label{{Key: cluster.EngineLabel, Value: string(cluster.TiFlashCompute)}}
	}

	for _, test := range []struct {
		name  string
		other cluster.Store
		want  bool
	}{
		{"another is live", clustertest.TiKV(2, compute), false},
		{"the other is dead", clustertest.TiKV(2, compute, clustertest.Dead), true},
		{"the other leaves", clustertest.TiKV(2, compute, clustertest.Offline), true},
		{"the other is no compute node", clustertest.TiFlash(2), true},
	} {
		snap := clustertest.Snapshot(clustertest.TiKV(1, compute), test.other)
		p := NewBuilder(change.OpScaleIn, snap, &Request{Targets: []Target{{StoreID: 1}}})

		if got := finding.Verdict(p.CheckComputeNodes()) == finding.Problem; got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestEvictionByOthersIsKept(t *testing.T) {
	up := change.PlannedStore{State: cluster.Up, EvictLeader: true}
	offline := change.PlannedStore{State: cluster.Offline, EvictLeader: true}

	for _, test := range []struct {
		name                   string
		store                  change.PlannedStore
		isRecorded, wasEvicted bool
		want                   int // steps
	}{
		{name: "added by ebb", store: up, isRecorded: true, want: 1},
		{name: "added before the scale-in", store: offline, isRecorded: true, wasEvicted: true},
		{name: "Up without an undo record", store: up},
		{name: "Offline without an undo record", store: offline, want: 1},
		{name: "not in the scheduler", isRecorded: true},
	} {
		p := NewBuilder(change.OpCancelOffline, clustertest.Snapshot(), &Request{PD: snapshotPD{}})
		p.AddStopEviction(&test.store, state.UndoRecord{EvictLeader: test.wasEvicted}, test.isRecorded)

		if got := len(p.Plan.Steps); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
