package job_test

import (
	"slices"
	"testing"
	"time"

	"ebb/internal/engine/job"
	"ebb/pdclient/cluster"
)

// newProtection returns a protection whose ID is its kind.
func newProtection(id cluster.StoreID, kind job.ProtectionKind) job.Protection {
	return job.Protection{ID: string(kind), Kind: kind, Store: job.StoreRef{ID: id}, Actor: "bob@ops"}
}

// protect stores decisions about store 4, and returns all stored protections.
func protect(t *testing.T, storage job.Storage, decisions ...job.ProtectionKind) job.Protections {
	t.Helper()

	for _, kind := range decisions {
		if err := storage.Protect(t.Context(), newProtection(4, kind)); err != nil {
			t.Fatal(err)
		}
	}

	return listProtections(t, storage)
}

func listProtections(t *testing.T, storage job.Storage) job.Protections {
	t.Helper()

	records, err := storage.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	return records.Protections
}

func applyTo(entry job.StoreSpec, protections ...job.Protection) *job.StoreSpec {
	spec := job.Spec{Stores: []job.StoreSpec{entry}}
	job.Protections(protections).Apply(&spec)

	return &spec.Stores[0]
}

func TestOverrideDoesNotCoverLaterDecisions(t *testing.T) {
	type kinds = []job.ProtectionKind

	type effect struct{ isCancelled, stopsQueue, keepsData, leavesFiles bool }

	stopped := effect{isCancelled: true, stopsQueue: true}

	for name, test := range map[string]struct {
		overridden, later kinds
		want              effect
	}{
		"cancelled while queued":  {later: kinds{job.KindDequeued}, want: effect{isCancelled: true}},
		"cancelled while leaving": {later: kinds{job.KindCancelled}, want: stopped},
		"cancelled twice":         {later: kinds{job.KindCancelled, job.KindDequeued}, want: stopped},
		"overridden":              {overridden: kinds{job.KindCancelled, job.KindKeepData, job.KindLeaveFiles}, want: effect{}},
		"cancelled again while queued": {
			overridden: kinds{job.KindCancelled}, later: kinds{job.KindDequeued}, want: effect{isCancelled: true},
		},
		"cancelled again while leaving": {overridden: kinds{job.KindCancelled}, later: kinds{job.KindCancelled}, want: stopped},
		"--keep-data again":             {overridden: kinds{job.KindKeepData}, later: kinds{job.KindKeepData}, want: effect{keepsData: true}},
		"--cleanup=never again": {
			overridden: kinds{job.KindLeaveFiles}, later: kinds{job.KindLeaveFiles}, want: effect{leavesFiles: true},
		},
	} {
		storage := storageWith(map[string]string{})
		entry := job.StoreSpec{ID: 4, Overrides: protect(t, storage, test.overridden...).IDs()}
		s := applyTo(entry, protect(t, storage, test.later...)...)

		if got := (effect{s.IsCancelled(), s.StopsQueue(), s.KeepData, s.LeaveFiles}); got != test.want {
			t.Errorf("%s: got %+v, want %+v", name, got, test.want)
		}
	}
}

func TestProtectionFollowsItsStore(t *testing.T) {
	p := job.Protection{Kind: job.KindCancelled, Store: job.StoreRef{ID: 4, Node: node4, Address: "tikv-4:20160"}}

	for name, test := range map[string]struct {
		entry job.StoreSpec
		want  bool
	}{
		"the store":                   {entry: job.StoreSpec{ID: 4}, want: true},
		"its node without a store":    {entry: job.StoreSpec{Node: node4}, want: true},
		"its address without a store": {entry: job.StoreSpec{Address: "tikv-4:20160"}, want: true},
		"a new store at the node":     {entry: job.StoreSpec{ID: 9, Node: node4}, want: false},
		"another node":                {entry: job.StoreSpec{Node: "10.0.1.5:20160"}, want: false},
	} {
		if got := applyTo(test.entry, p).IsCancelled(); got != test.want {
			t.Errorf("%s: IsCancelled = %t, want %t", name, got, test.want)
		}
	}
}

func TestErasedProtectionStaysInForce(t *testing.T) {
	cancelled := applyTo(job.StoreSpec{ID: 4}, newProtection(4, job.KindDequeued))
	if !applyTo(*cancelled).IsCancelled() {
		t.Error("Apply has removed the cancellation")
	}
}

// A newer ebb can cancel a store after this process has read the records.
func TestUnreadableCancellationStopsQueueDespiteOtherWrites(t *testing.T) {
	for name, record := range map[string]struct{ key, value string }{
		"damaged":       {"4/cancelled", "{"},
		"newer format":  {"4/cancelled", `{"version":2}`},
		"another store": {"4/cancelled", toJSON(newProtection(5, job.KindCancelled))},
		"unknown kind":  {"4/frozen", toJSON(newProtection(4, "frozen"))},
	} {
		for _, kind := range []job.ProtectionKind{job.KindLeaveFiles, job.KindKeepData, job.KindDequeued} {
			j := newJob()
			storage := storageWith(map[string]string{keyOf(j): toJSON(j), "/ebb/protection/" + record.key: record.value})
			protect(t, storage, kind)

			got, _, err := storage.Get(t.Context(), j.ID)
			if err != nil || got.Spec.QueueStopper() == nil {
				t.Fatalf("%s, then %s: Get = %s, %v; want a stopped queue", name, kind, toJSON(got), err)
			}

			// Only a readable cancellation may keep a dead store Up.
			if isCancelled := got.Spec.Stores[0].IsCancelled(); isCancelled != (kind == job.KindDequeued) {
				t.Errorf("%s, then %s: IsCancelled = %t", name, kind, isCancelled)
			}
		}
	}
}

func TestConflictKeepsCancellationThatIsInForce(t *testing.T) {
	earlier, since := newProtection(4, job.KindCancelled), time.Unix(1, 0).UTC()
	plain, overriding := &job.StoreSpec{ID: 4}, &job.StoreSpec{ID: 4, Overrides: []string{earlier.ID}}
	conflict := job.Conflict(overriding, since)

	for name, test := range map[string]struct {
		stored string
		entry  *job.StoreSpec
		want   job.Protection
	}{
		"in force":                 {stored: toJSON(earlier), entry: plain, want: earlier},
		"overridden":               {stored: toJSON(earlier), entry: overriding, want: conflict},
		"saved by another process": {stored: toJSON(conflict), entry: overriding, want: conflict},
		"unreadable":               {stored: `{"version":2}`, entry: overriding, want: conflict},
	} {
		storage := storageWith(map[string]string{"/ebb/protection/4/cancelled": test.stored})

		err := storage.SaveConflict(t.Context(), test.entry, since)
		if got := listProtections(t, storage); err != nil || !slices.Equal(got, job.Protections{test.want}) {
			t.Errorf("%s: SaveConflict stored %s, %v; want %s", name, toJSON(got), err, toJSON(test.want))
		}
	}
}
