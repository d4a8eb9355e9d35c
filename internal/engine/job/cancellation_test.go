package job_test

import (
	"testing"
	"time"

	"ebb/internal/engine/job"
)

var (
	whileQueued  = job.Cancellation{Actor: "bob@ops"}
	whileLeaving = job.Cancellation{Actor: "bob@ops", StopsQueue: true}
)

func TestApprovalLiftsOnlyTheCancellationThatItNames(t *testing.T) {
	var none job.CancelledStore

	store := job.StoreSpec{ID: 4, Node: node4}
	stopped := none.Next(store, whileLeaving)
	lifted := job.StoreSpec{ID: 4, Lifts: stopped.ID, LiftsStop: stopped.StopID}

	for name, test := range map[string]struct {
		record job.CancelledStore
		entry  job.StoreSpec
		want   *job.Cancellation
	}{
		"queued":                          {none.Next(store, whileQueued), store, &whileQueued},
		"leaving":                         {stopped, store, &whileLeaving},
		"cancelled twice":                 {stopped.Next(store, whileQueued), store, &whileLeaving},
		"lifted":                          {stopped, lifted, nil},
		"lifted, cancelled while queued":  {stopped.Next(store, whileQueued), lifted, &whileQueued},
		"lifted, cancelled while leaving": {stopped.Next(store, whileLeaving), lifted, &whileLeaving},
		"only the queue approved":         {stopped, job.StoreSpec{ID: 4, LiftsStop: stopped.StopID}, &whileQueued},
		"node without a store":            {stopped, job.StoreSpec{Node: node4}, &whileLeaving},
		"new store at the node":           {stopped, job.StoreSpec{ID: 9, Node: node4}, nil},
		"record erased":                   {none, job.StoreSpec{ID: 4, Cancelled: &whileQueued}, &whileQueued},
	} {
		spec := job.Spec{Stores: []job.StoreSpec{test.entry}}
		job.CancelledStores{"4": test.record}.Apply(&spec)

		if got := toJSON(spec.Stores[0].Cancelled); got != toJSON(test.want) {
			t.Errorf("%s: Cancelled = %s, want %s", name, got, toJSON(test.want))
		}
	}
}

func TestDamagedCancellationStopsQueue(t *testing.T) {
	j := newJob()

	got, _, err := storageWith(map[string]string{keyOf(j): toJSON(j), "/ebb/cancelled/4": "{"}).Get(t.Context(), j.ID)
	if err != nil || got.Spec.QueueStopper() == nil {
		t.Errorf("Get = %s, %v; want a stopped queue", toJSON(got), err)
	}
}

func TestConflictReplacesOnlyLiftedCancellation(t *testing.T) {
	store, since := job.StoreSpec{ID: 4}, time.Unix(1, 0).UTC()
	earlier := job.CancelledStore{}.Next(store, whileQueued)
	lifted := job.StoreSpec{ID: 4, Lifts: earlier.ID}
	values := map[string]string{"/ebb/cancelled/4": toJSON(earlier)}

	for i, step := range []struct {
		entry job.StoreSpec
		want  job.CancelledStore
	}{
		{store, earlier},
		{lifted, job.Conflict(lifted, since)},
		{lifted, job.Conflict(lifted, since)}, // a second process observes the same conflict
	} {
		err := storageWith(values).SaveConflict(t.Context(), step.entry, since)
		if got := values["/ebb/cancelled/4"]; err != nil || got != `{"version":1,`+toJSON(step.want)[1:] {
			t.Errorf("step %d: SaveConflict stored %s, %v; want %s", i, got, err, toJSON(step.want))
		}
	}
}

// A newer ebb can cancel a store after this process has read the records.
func TestUnreadableCancellationSurvivesOtherWrites(t *testing.T) {
	j := newJob()
	store := j.Spec.Stores[0]

	for name, write := range map[string]func(job.Storage) error{
		"hold": func(s job.Storage) error {
			return s.HoldDeletion(t.Context(), store, job.CancelledStore{}, "reason", time.Unix(1, 0))
		},
		"cancel while queued": func(s job.Storage) error { return s.Cancel(t.Context(), store, whileQueued) },
		"conflict":            func(s job.Storage) error { return s.SaveConflict(t.Context(), store, time.Unix(1, 0)) },
	} {
		storage := storageWith(map[string]string{keyOf(j): toJSON(j), "/ebb/cancelled/4": `{"version":2}`})
		if err := write(storage); err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		got, records, err := storage.Get(t.Context(), j.ID)
		if err != nil || got.Spec.QueueStopper() == nil {
			t.Errorf("%s: Get = %s, %v; want a stopped queue", name, toJSON(got), err)
		}

		// Only a decision may keep a dead store Up.
		if isDecision := records.Of(store).InvalidKey == ""; isDecision != (name == "cancel while queued") {
			t.Errorf("%s: the record counts as a decision: %t", name, isDecision)
		}
	}
}
