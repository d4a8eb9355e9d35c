package drain

import (
	"testing"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/migration/limits"
	"ebb/internal/testing/clustertest"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

func TestNeedsCordon(t *testing.T) {
	type stores = reconcile.Stores

	const withTTL, withoutTTL = "v8.5.7", "v26.3.0"

	up := topology.Node{Store: &cluster.Store{State: cluster.Up}}
	queued := reconcile.Store{ID: 1, Phase: job.Pending, Node: up}
	paused := reconcile.Store{ID: 2, Phase: job.Pending, Node: up}
	leaving := reconcile.Store{ID: 3, Phase: job.Offline}
	drained := reconcile.Store{ID: 4, Phase: job.Tombstone}

	targets := job.Spec{To: ids{9}}
	s := Throttler{record: &limits.Record{Pauses: map[cluster.StoreID]*limits.Pause{2: {}}}}

	for _, test := range []struct {
		name      string
		spec      job.Spec
		stores    stores
		pdVersion string
		want      bool
	}{
		{"no queue", job.Spec{}, stores{leaving}, withTTL, false},
		{"no store has started", job.Spec{}, stores{queued}, withTTL, false},
		{"behind a leaving store", job.Spec{}, stores{leaving, queued}, withTTL, true},
		{"between two stores", job.Spec{}, stores{drained, queued}, withTTL, true},
		{"target stores before the start", targets, stores{queued}, withTTL, true},
		{"target stores while the start is paused", targets, stores{paused}, withTTL, false},
		{"target stores during the migration", targets, stores{leaving}, withTTL, true},
		{"target stores after the migration", targets, stores{drained}, withTTL, false},
		{"the limit would not expire", job.Spec{}, stores{leaving, queued}, withoutTTL, false},
	} {
		snap := clustertest.Snapshot()
		snap.PDVersion = test.pdVersion

		if got := s.needsCordon(test.spec, snap, test.stores, test.stores); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
