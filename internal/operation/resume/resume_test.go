package resume

import (
	"slices"
	"testing"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/testing/clustertest"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

type ids = []cluster.StoreID

// Stores 1 and 2 are Up, 3 is Offline and 4 is Tombstone.
var stores = []cluster.Store{
	clustertest.TiKV(1), clustertest.TiKV(2),
	clustertest.TiKV(3, clustertest.Offline), clustertest.TiKV(4, clustertest.Tombstone),
}

func newJob(id cluster.StoreID) *job.Job {
	return &job.Job{ID: "a", Spec: job.Spec{Stores: []job.StoreSpec{{ID: id, Target: job.Removed}}}}
}

func newSelection(named ids, jobs ...*job.Job) *selection {
	s := &selection{named: named, jobs: new(reconcile.Jobs), own: new(limits.State)}
	s.jobs.All = jobs
	s.jobs.Stores = cluster.IndexStores(stores)

	return s
}

func TestSelectPauses(t *testing.T) {
	for _, test := range []struct {
		name                 string
		jobID                string
		named, expired, want ids
	}{
		{name: "all but the Tombstone store", want: ids{2, 3}},
		{name: "named store", named: ids{2}, want: ids{2}},
		{name: "named store without a pause", named: ids{1}},
		{name: "limit of an expired pause", expired: ids{1}, want: ids{1, 2, 3}},
		{name: "one job", jobID: "a", want: ids{3}},
		{name: "named store outside the job", jobID: "a", named: ids{2}},
	} {
		s := newSelection(test.named, newJob(3))
		s.own.Pauses = map[cluster.StoreID]*limits.Pause{2: {}, 3: {}, 4: {}}
		s.selectPauses(stores, test.expired, s.jobs.All, Options{JobID: test.jobID, Names: lists.Map(test.named, cluster.StoreID.String)})

		if got := s.paused; !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestOnlyJobWithoutProcessIsResumed(t *testing.T) {
	type counts struct{ idle, running int }

	running := state.Operation{Job: "a", Result: state.Running}

	failing := newJob(3)
	failing.Status.Stores = map[string]job.StoreStatus{"3": {Error: "a check failed"}}

	for _, test := range []struct {
		name    string
		jobs    []*job.Job
		process state.Operation
		want    counts
	}{
		{"its process has ended", []*job.Job{newJob(3)}, state.Operation{Job: "a"}, counts{idle: 1}},
		{"another job runs", []*job.Job{newJob(3)}, state.Operation{Job: "b", Result: state.Running}, counts{idle: 1}},
		{"running", []*job.Job{newJob(3)}, running, counts{running: 1}},
		{"running with a failing store", []*job.Job{failing}, running, counts{running: 1}},
		{"two jobs with the same work", []*job.Job{newJob(3), newJob(3)}, state.Operation{}, counts{idle: 1}},
		{"two jobs with different work", []*job.Job{newJob(2), newJob(3)}, state.Operation{}, counts{idle: 2}},
	} {
		s := newSelection(nil, test.jobs...)
		s.classifyJobs(s.jobs.All, []state.Operation{test.process})

		if got := (counts{len(s.idle), len(s.running)}); got != test.want {
			t.Errorf("%s: got %+v, want %+v", test.name, got, test.want)
		}
	}
}

func TestCancelledStoreIsNoSuccess(t *testing.T) {
	for _, test := range []struct {
		name      string
		selection *selection
		want      failure.Kind
	}{
		{"cancelled", newSelection(ids{1}), failure.Cancelled},
		{"not named", newSelection(nil), failure.None},
		{"never cancelled", newSelection(ids{2}), failure.None},
		{"queued again", newSelection(ids{1}, newJob(1)), failure.None},
		{"Offline again", newSelection(ids{3}), failure.None},
	} {
		test.selection.jobs.Protections = job.Protections{
			{Kind: job.KindCancelled, Store: job.StoreRef{ID: 1}},
			{Kind: job.KindCancelled, Store: job.StoreRef{ID: 3}},
		}

		if got := failure.KindOf(test.selection.checkNotCancelled(&session.Session{Conn: new(session.Conn)})); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
