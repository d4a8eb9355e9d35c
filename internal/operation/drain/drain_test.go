package drain

import (
	"slices"
	"testing"
	"time"

	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/placement"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/progress"
	"ebb/internal/plan/change"
	"ebb/internal/testing/clustertest"
	"ebb/internal/testing/plantest"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

type ids = []cluster.StoreID

func TestMayStart(t *testing.T) {
	paused := func(id cluster.StoreID) *limits.Record {
		return &limits.Record{Pauses: map[cluster.StoreID]*limits.Pause{id: {}}}
	}

	for _, test := range []struct {
		name      string
		throttler Throttler
		want      bool
	}{
		{"the pauses were not read", Throttler{}, false},
		{"no pause", Throttler{record: new(limits.Record)}, true},
		{"paused", Throttler{record: paused(5)}, false},
		{"another store is paused", Throttler{record: paused(6)}, true},
		{"a removal of dead stores needs no record", Throttler{removesDeadStores: true}, true},
		{"a removal of dead stores ignores a pause", Throttler{removesDeadStores: true, record: paused(5)}, true},
	} {
		if got := test.throttler.MayStart(reconcile.Store{ID: 5}); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestTargetGroupsBelongToLeavingStore(t *testing.T) {
	diagnosed := clustertest.Snapshot(clustertest.TiKV(5, clustertest.Offline), clustertest.TiKV(6))
	report := &diagnose.Report{Forecast: &placement.Forecast{TargetGroups: make([]placement.TargetGroup, 1)}}

	for _, test := range []struct {
		name    string
		report  *diagnose.Report
		leaving cluster.StoreID
		want    int
	}{
		{"no diagnosis", nil, 5, 0},
		{"no forecast", new(diagnose.Report), 5, 0},
		{"diagnosis of this store", report, 5, 1},
		{"diagnosis of the previous store", report, 6, 0},
	} {
		s := NewThrottler(&Monitor{watch: progress.Watch{Report: test.report}, diagnosed: diagnosed}, false)
		if got := len(s.targetGroups(reconcile.Stores{{ID: test.leaving}})); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

// The rows are consecutive polls.
func TestIdleCordonRequestsOneDiagnosis(t *testing.T) {
	m := new(Monitor)
	s := NewThrottler(m, false)
	now := clustertest.Now

	for _, test := range []struct {
		name            string
		after           time.Duration
		regions         int
		isWaiting, want bool
	}{
		{"first poll", 0, 9, true, false},
		{"before the delay", idleRefreshDelay - time.Second, 9, true, false},
		{"at the delay", time.Second, 9, true, true},
		{"still idle", time.Hour, 9, true, false},
		{"a Region has left", time.Hour, 8, true, false},
		{"no Region waits for a cordon", time.Hour, 8, false, false},
		{"a Region waits again", 0, 8, true, true},
	} {
		now = now.Add(test.after)
		m.nextDiagnosis = now.Add(time.Minute)
		m.watch.Stores = []progress.StoreWatch{{Phase: progress.PhaseLeaving, Regions: test.regions}}

		s.refreshWhenIdle(test.isWaiting, now)

		if got := m.nextDiagnosis.IsZero(); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestEvictionEndsOnlyForOwnRemovedStores(t *testing.T) {
	snap := clustertest.Snapshot(
		clustertest.TiKV(1), clustertest.TiKV(2, clustertest.Offline), clustertest.TiKV(3, clustertest.Tombstone))

	for _, test := range []struct {
		name                   string
		drained, evicted, want ids
	}{
		{"Up", ids{1}, ids{1}, nil},
		{"Offline", ids{2}, ids{2}, nil},
		{"Tombstone", ids{3}, ids{3}, ids{3}},
		{"not in PD", ids{4}, ids{4}, ids{4}},
		{"not in the scheduler", ids{3, 4}, nil, nil},
		{"stores of another operation", nil, ids{3, 4}, nil},
	} {
		snap.EvictLeader = test.evicted

		plan := planEvictLeaderRemoval(snap, test.drained, new(plantest.PD))

		got := lists.Map(plan.Steps, func(s change.Step) cluster.StoreID { return s.StoreID })
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestQueueHasOnlyStoresThatWillStart(t *testing.T) {
	type stores = []job.StoreSpec

	latest := clustertest.Snapshot(clustertest.TiKV(5, clustertest.Offline), clustertest.TiKV(6))

	for _, test := range []struct {
		name string
		job  stores
		want []string
	}{
		{"behind the watched store", stores{{ID: 5}, {ID: 6}}, []string{latest.Store(6).String()}},
		{"in an unrelated job", stores{{ID: 6}}, nil},
		{"cancelled", stores{{ID: 5}, {ID: 6, Protections: job.Protections{{Kind: job.KindDequeued}}}}, nil},
		{"stopped queue", stores{{ID: 4, Protections: job.Protections{{Kind: job.KindCancelled}}}, {ID: 5}, {ID: 6}}, nil},
		{"not in PD", stores{{ID: 5}, {ID: 7}}, nil},
	} {
		m := Monitor{jobs: []*job.Job{{Spec: job.Spec{Stores: test.job}}}}
		m.watch.Stores = []progress.StoreWatch{{ID: 5}}

		if got := m.listQueuedInJobs(latest); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
