package jobview

import (
	"reflect"
	"strings"
	"testing"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/migration/limits"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
)

type specs = []job.StoreSpec

var (
	queued    = job.StoreSpec{ID: 1, Target: job.Removed}
	offline   = job.StoreSpec{ID: 2, Target: job.Removed}
	tombstone = job.StoreSpec{ID: 3, Target: job.Removed}
	protected = job.StoreSpec{ID: 3, Target: job.Removed, Protections: job.Protections{{Kind: job.KindInvalidJob, InvalidKey: "/ebb/job/b"}}}
	reached   = job.StoreSpec{ID: 3, Target: job.Tombstone}
	stopper   = job.StoreSpec{ID: 4, Target: job.Removed, Protections: job.Protections{{Kind: job.KindCancelled}}}
)

// viewOf returns the view of job "a", which removes one store at a time. A process is running the job runningID.
func viewOf(stores specs, runningID string) JobView {
	jobs := new(reconcile.Jobs)
	jobs.Stores = cluster.IndexStores([]cluster.Store{
		{ID: 1}, {ID: 2, State: cluster.Offline}, {ID: 3, State: cluster.Tombstone}, {ID: 4},
	})
	commands := []state.Operation{{Job: "a"}, {Job: runningID, Result: state.Running}}

	return newView(jobs, &job.Job{ID: "a", Spec: job.Spec{Stores: stores, OneByOne: true}}, commands, new(limits.State))
}

func TestStateOfJob(t *testing.T) {
	for _, test := range []struct {
		name            string
		stores          specs
		runningID, want string
	}{
		{"with a process", specs{offline}, "a", Running},
		{"only another job runs", specs{offline}, "b", Interrupted},
		{"stopped queue", specs{stopper, queued}, "b", Stopped},
		{"stopped queue with a process", specs{tombstone, stopper, queued}, "a", Running},
		{"protected deletion", specs{protected}, "b", Interrupted},
		{"each store is done or cancelled", specs{reached, stopper}, "a", Finished},
	} {
		if got := viewOf(test.stores, test.runningID).State; got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestWhatTheLastStoreWaitsFor(t *testing.T) {
	for _, test := range []struct {
		name            string
		stores          specs
		runningID, want string
	}{
		{"Offline needs no process", specs{offline}, "b", "PD to migrate"},
		{"rebuild", specs{{ID: 2, Address: "kv2:20160", Target: job.Removed, Rebuild: true}}, "b", "its new store"},
		{"behind a leaving store", specs{offline, queued}, "a", "store 2"},
		{"behind a Tombstone store", specs{tombstone, queued}, "a", "preflight checks"},
		{"behind a cancellation", specs{stopper, queued}, "a", "a command without store 4"},
		{"protected deletion", specs{protected}, "a", "an override"},
		{"teardown", specs{tombstone}, "a", "cleanup"},
		{"teardown without a process", specs{tombstone}, "b", "ebb resume"},
	} {
		got := viewOf(test.stores, test.runningID).Stores[len(test.stores)-1].WaitingFor
		if !strings.Contains(got, test.want) {
			t.Errorf("%s: got %q, want it to contain %q", test.name, got, test.want)
		}
	}
}

func TestWorkOfStore(t *testing.T) {
	cancelled := job.StoreSpec{ID: 3, Target: job.Removed, Protections: job.Protections{{Kind: job.KindDequeued}}}
	rebuilt := job.StoreSpec{ID: 2, Target: job.Removed, Rebuild: true}
	snap := &cluster.Snapshot{Stores: []cluster.Store{
		{ID: 2, Address: "kv2:20160", State: cluster.Offline, PhysicallyDestroyed: true},
		{ID: 3, Address: "kv3:20160", State: cluster.Tombstone},
		{ID: 9, Address: "kv2:20160"},
	}}

	for _, test := range []struct {
		name      string
		store     job.StoreSpec
		runningID string
		want      advice.Work
	}{
		{"approved", tombstone, "a", advice.Work{Job: "a", RunBy: "alice", Prunes: true}},
		{"interrupted", tombstone, "b", advice.Work{Job: "a", Prunes: true}},
		{"rebuild", rebuilt, "b", advice.Work{Job: "a", Rebuilds: true, NewStoreID: 9}},
		{"without --prune", reached, "a", advice.Work{}},
		{"protected deletion", protected, "a", advice.Work{}},
		{"cancelled", cancelled, "a", advice.Work{}},
	} {
		jobs := new(reconcile.Jobs)
		jobs.Stores = cluster.IndexStores(snap.Stores)
		jobs.All = []*job.Job{{ID: "a", Spec: job.Spec{Stores: specs{test.store}}}}
		commands := []state.Operation{{Job: test.runningID, Result: state.Running, Actor: "alice"}}

		if got := newWorks(jobs, commands, snap)[test.store.ID]; !reflect.DeepEqual(got, test.want) {
			t.Errorf("%s: got %+v, want %+v", test.name, got, test.want)
		}
	}
}
