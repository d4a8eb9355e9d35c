package reconcile_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/state/pdkeys"
	"ebb/pdclient/cluster"
)

func TestJobOnlyNarrows(t *testing.T) {
	runInWorld(t, "an added store and a later target approve nothing", func(w *world) {
		w.wantError(w.apply(func(p *reconcile.Pass) *reconcile.Change {
			w.forgeJob(func(j *job.Job) {
				j.Spec.Stores = []job.StoreSpec{{ID: 4, Target: job.Removed}, {ID: 5, Target: job.Removed}}
			})

			other, later := w.step(change.StepSetOffline, 5), w.step(change.StepStopUnit, 4)
			later.Always = true

			return &reconcile.Change{Plan: newPlan(p, other, later)}
		}), "the approved job does not include it")
		w.wantTrace()
	})

	runInWorld(t, "an earlier target stops the store", func(w *world) {
		w.atMinute(1, func() { w.forgeJob(func(j *job.Job) { j.Spec.Stores[0].Target = job.Tombstone }) })
		w.atMinute(2, w.endScaleIns)
		w.wantError(w.run(w.queueOperation(), 4), "no longer includes the store")
		w.wantTrace("start 4")
	})

	runInWorld(t, "an erased cancellation stays in force", func(w *world) {
		w.atMinute(1, func() { w.cancel(5) })
		w.atMinute(2, func() { w.pd.Delete(state.Prefix + "protection/5/dequeued") })
		w.atMinute(3, w.endScaleIns)
		w.wantKind(w.run(w.queueOperation(), 4, 5), failure.Cancelled)
		w.wantTrace("start 4", "clean 4")
	})

	runInWorld(t, "a deleted job ends the operation", func(w *world) {
		w.atMinute(1, func() { w.deleteJobs(); w.endScaleIns() })
		w.wantError(w.run(w.queueOperation(), 4, 5), "cannot continue without the approved job")
		w.wantTrace("start 4")
	})
}

func TestCancellation(t *testing.T) {
	runInWorld(t, "of a queued store lets the others finish", func(w *world) {
		w.atMinute(1, func() { w.cancel(5); w.endScaleIns() })
		w.atMinute(2, w.endScaleIns)
		w.wantKind(w.run(w.queueOperation(), 4, 5, 6), failure.Cancelled)
		w.wantTrace("start 4", "clean 4", "start 6", "clean 6")
		w.wantMessage("alice@ops cancelled store 5")
	})

	runInWorld(t, "of an Offline store stops the queue", func(w *world) {
		w.atMinute(1, func() { w.cancel(4); w.pd.CancelDelete(4) })
		w.wantKind(w.run(w.queueOperation(), 4, 5), failure.Cancelled)
		w.wantTrace("start 4")
	})

	runInWorld(t, "of a Tombstone store keeps its data", func(w *world) {
		w.atMinute(1, func() { w.endScaleIns(); w.cancel(4) })
		w.wantKind(w.run(w.queueOperation(), 4, 5), failure.Cancelled)
		w.wantTrace("start 4")
	})

	runInWorld(t, "at the prompt holds", func(w *world) {
		w.config.Interactive = true
		w.onConfirm = func() error { w.cancel(4); return nil }
		w.wantKind(w.run(w.queueOperation(), 4), failure.Cancelled)
		w.wantTrace()
	})

	runInWorld(t, "during the wait for the lock holds", func(w *world) {
		w.lockAsOther()
		time.AfterFunc(pollInterval/4, func() { w.cancel(4); w.pd.Delete(state.ClusterLock) })
		w.wantKind(w.run(w.queueOperation(), 4), failure.Cancelled)
		w.wantTrace()
	})

	// cancelled leaves store 4 Up and cancelled, and its job deleted.
	cancelled := func(w *world) {
		w.atMinute(1, func() { w.cancel(4); w.pd.CancelDelete(4) })
		w.wantKind(w.run(w.queueOperation(), 4), failure.Cancelled)
		w.deleteJobs()
		w.atMinute(1, w.endScaleIns)
		w.atMinute(2, w.endScaleIns)
		w.trace = nil
	}

	runInWorld(t, "outlives its job", func(w *world) {
		cancelled(w)
		w.wantError(w.run(w.queueOperation(), 4), "alice@ops cancelled it")
		w.wantTrace()
	})

	runInWorld(t, "holds in a terminal", func(w *world) {
		cancelled(w)
		w.config.Interactive = true
		w.wantKind(w.run(w.queueOperation(), 4), failure.Cancelled)
		w.wantTrace()
	})

	runInWorld(t, "holds against the digest of the earlier plan", func(w *world) {
		cancelled(w)
		w.config.Digest = w.digest
		w.wantKind(w.run(w.queueOperation(), 4), failure.Cancelled)
		w.wantTrace()
	})

	runInWorld(t, "stops other stores until the command omits the store", func(w *world) {
		cancelled(w)
		w.wantKind(w.run(w.queueOperation(), 4, 5), failure.Cancelled)
		w.wantTrace()
		w.must(w.run(w.queueOperation(), 5))
		w.wantTrace("start 5", "clean 5")
	})

	runInWorld(t, "is overridden by its ID", func(w *world) {
		cancelled(w)
		_, jobs := w.load()
		w.config.Overrides = jobs.Protections.IDs()
		w.must(w.run(w.queueOperation(), 4))
		w.wantTrace("start 4", "clean 4")
	})

	runInWorld(t, "holds against a command whose job is among the oldest", func(w *world) {
		nothing := operation(job.Offline, pendingTask(func(context.Context, *reconcile.Pass) error { return nil }))

		w.must(w.run(nothing, 4))
		w.pd.DeleteStore(4)

		for range 22 {
			time.Sleep(time.Second) // jobs are ordered by the second
			w.must(w.run(nothing, 5))
		}

		if _, jobs := w.load(); len(jobs.All) != 22 {
			w.Errorf("%d jobs are stored, want the newest, 20 earlier ones, and that of the leaving store", len(jobs.All))
		}

		w.cancel(4)
		w.pd.CancelDelete(4)
		w.wantKind(w.run(nothing, 4), failure.Cancelled)
	})
}

func TestConflict(t *testing.T) {
	runInWorld(t, "stops the queue, and withdraws the approval of the store", func(w *world) {
		w.atMinute(1, func() { w.pd.CancelDelete(4) })
		w.wantKind(w.run(w.queueOperation(), 4, 5), failure.Cancelled)

		w.deleteJobs()
		w.atMinute(1, w.endScaleIns)
		w.wantKind(w.run(w.queueOperation(), 4, 5), failure.Cancelled)
		w.wantError(w.run(w.queueOperation(), 4), "another tool cancelled it")
		w.wantTrace("start 4")
		w.must(w.run(w.queueOperation(), 5))
		w.wantTrace("start 4", "start 5", "clean 5")
	})

	runInWorld(t, "is found although no process was running", func(w *world) {
		op := w.queueOperation()
		op.Timeout = time.Minute

		w.wantKind(w.run(op, 4), failure.InProgress)
		w.pd.CancelDelete(4)
		w.wantKind(w.run(op, 4), failure.Cancelled)
		w.wantTrace("start 4")
	})
}

func TestRestore(t *testing.T) {
	restore := func(w *world) {
		w.pd.Put(pdkeys.SchedulingKey, []byte("{}"))
		w.pd.Put(pdkeys.RestoredKey, []byte("1"))
		w.pd.EditStore(4, func(s *cluster.Store) { s.State = cluster.Up })
	}
	wantNoCancellation := func(w *world) {
		if _, jobs := w.load(); len(jobs.Protections) > 0 {
			w.Errorf("got the cancellations %v, want none", jobs.Protections)
		}
	}

	runInWorld(t, "delays a job beyond the progress deadline", func(w *world) {
		w.atMinute(1, func() { restore(w) })
		w.atMinute(35, func() { w.addTrace("resume"); w.pd.DeleteStore(4); w.pd.Delete(pdkeys.SchedulingKey) })
		w.atMinute(36, w.endScaleIns)
		w.must(w.run(w.queueOperation(), 4))
		w.wantTrace("start 4", "resume", "clean 4")
		w.wantMessage("PD was restored from a backup")
		wantNoCancellation(w)
	})

	runInWorld(t, "leaves a job in progress at its timeout", func(w *world) {
		op := w.queueOperation()
		op.Timeout = 2 * time.Minute

		w.atMinute(1, func() { restore(w) })
		w.wantError(w.run(op, 4, 5), "waiting for ebb pd resume")
		w.wantTrace("start 4")
		wantNoCancellation(w)
	})

	runInWorld(t, "of a backup in which the store was Up is no cancellation", func(w *world) {
		w.atMinute(1, func() { restore(w) })
		w.atMinute(2, func() { w.pd.Delete(pdkeys.SchedulingKey) })
		w.wantError(w.run(w.queueOperation(), 4, 5), "is Up since PD was restored")
		w.wantTrace("start 4")
	})

	runInWorld(t, "of a backup in which the only store was Up is no missed deadline", func(w *world) {
		op := w.queueOperation()
		op.Unattended = false // a summary then follows only a deadline

		w.atMinute(1, func() { restore(w) })
		w.atMinute(2, func() { w.pd.Delete(pdkeys.SchedulingKey) })

		err := w.run(op, 4)
		if w.wantError(err, "is Up since PD was restored"); strings.Contains(fmt.Sprint(err), "finished") {
			w.Errorf("error = %v, want only the halt", err)
		}
	})
}
