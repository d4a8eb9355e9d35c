package reconcile_test

import (
	"context"
	"testing"
	"time"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/pdclient"
)

func TestRunReturnsNil(t *testing.T) {
	runInWorld(t, "if each store has reached the target", func(w *world) {
		w.atMinute(1, w.endScaleIns)
		w.atMinute(2, w.endScaleIns)
		w.must(w.run(w.queueOperation(), 4, 5))

		if last, _ := w.events[len(w.events)-1].(reconcile.Finished); len(last.Removals) != 2 {
			w.Errorf("the last event is %+v, want Finished with two stores", last)
		}
	})

	runInWorld(t, "not if no task advances a store", func(w *world) {
		w.wantError(w.run(operation(job.Offline), 4), "0 of 1 store finished")
	})

	runInWorld(t, "not if a cancelled store has become Tombstone after all", func(w *world) {
		w.atMinute(1, func() { w.cancel(4) })
		w.atMinute(2, w.endScaleIns)
		w.wantKind(w.run(w.queueOperation(), 4), failure.Cancelled)
		w.wantTrace("start 4")
	})

	runInWorld(t, "not after a timeout or an interrupt, while PD continues", func(w *world) {
		op := w.queueOperation()
		op.Timeout = time.Minute
		w.wantKind(w.run(op, 4), failure.InProgress)

		w.atMinute(1, w.interrupt)
		w.wantKind(w.run(w.queueOperation(), 5), failure.InProgress)
	})
}

func TestRetries(t *testing.T) {
	// failing returns an unattended operation whose task has made a change, and has a result for store 4 until it
	// has run a number of times. Other stores succeed. The trace gets the time of each attempt.
	failing := func(w *world, times int, result reconcile.Result) reconcile.Operation {
		began := time.Now()

		op := operation(job.Offline, reconcile.Task{
			Name: "test",
			Due:  func(stores reconcile.Stores) reconcile.Stores { return stores[:min(1, len(stores))] },
			Run: func(_ context.Context, p *reconcile.Pass) reconcile.Result {
				p.MarkChanged()
				w.addTrace("%d at %s", p.Stores[0].ID, time.Since(began).Round(time.Minute))

				if times--; times >= 0 && p.Stores[0].ID == 4 {
					return result
				}

				p.Advance(job.Offline, p.Stores)

				return reconcile.Done()
			},
		})
		op.Unattended = true

		return op
	}

	runInWorld(t, "do not happen while an operator is present", func(w *world) {
		op := failing(w, 1, reconcile.Retry(errBroken))
		op.Unattended = false

		w.wantError(w.run(op, 4), "broken")
		w.wantTrace("4 at 0s")
	})

	runInWorld(t, "follow the retry delay", func(w *world) {
		w.must(w.run(failing(w, 2, reconcile.Retry(errBroken)), 4))
		w.wantTrace("4 at 0s", "4 at 1m0s", "4 at 2m0s")
	})

	runInWorld(t, "ask for attention once, and end at the progress deadline", func(w *world) {
		w.wantError(w.run(failing(w, 1000, reconcile.Retry(errBroken)), 4), "broken")

		if last := w.trace[len(w.trace)-1]; last != "4 at "+reconcile.ProgressDeadline.String() {
			w.Errorf("the last attempt is %q", last)
		}

		if n := len(eventsOf[reconcile.NeedsAttention](w)); n != 1 {
			w.Errorf("asked for attention %d times, want 1", n)
		}
	})

	runInWorld(t, "skip a store that has failed for good, and the others continue", func(w *world) {
		w.wantError(w.run(failing(w, 1, reconcile.Fail(errBroken)), 4, 5), "1 of 2 stores finished")
		w.wantTrace("4 at 0s", "5 at 0s")
	})

	runInWorld(t, "end if another cluster responds", func(w *world) {
		w.wantKind(w.run(failing(w, 1, reconcile.Retry(pdclient.ErrOtherCluster)), 4, 5), failure.Partial)
		w.wantTrace("4 at 0s")
	})

	runInWorld(t, "have no deadline while a task waits on request", func(w *world) {
		w.must(w.run(failing(w, 2, reconcile.Wait(time.Hour)), 4))
		w.wantTrace("4 at 0s", "4 at 1h0m0s", "4 at 2h0m0s")
	})

	runInWorld(t, "end if PD stays unreachable", func(w *world) {
		w.wantError(w.run(failing(w, 1000, reconcile.NoContact(errBroken).After(time.Minute)), 4), "no response from PD for 30m")
	})
}

func TestBackgroundTask(t *testing.T) {
	// slow returns a queue in which the teardown of store 4 takes 10 minutes.
	slow := func(w *world) reconcile.Operation {
		w.config.DetachAfter = time.Second

		op := w.queueOperation()
		clean := op.Tasks[2].Run

		op.Tasks[2].Run = func(ctx context.Context, p *reconcile.Pass) reconcile.Result {
			if p.Stores[0].ID == 4 && pdclient.Sleep(ctx, 10*time.Minute) != nil {
				w.addTrace("stopped")
				return reconcile.Retry(ctx.Err())
			}

			return clean(ctx, p)
		}

		w.atMinute(1, w.endScaleIns)
		w.atMinute(2, w.endScaleIns)

		return op
	}

	runInWorld(t, "delays no other store, and runs once", func(w *world) {
		w.must(w.run(slow(w), 4, 5))
		w.wantTrace("start 4", "start 5", "clean 5", "clean 4")
	})

	runInWorld(t, "sees a cancellation before its next step", func(w *world) {
		w.atMinute(3, func() { w.cancel(4) })
		w.wantKind(w.run(slow(w), 4), failure.Cancelled)
		w.wantTrace("start 4")
	})

	runInWorld(t, "has ended when an interrupted Run returns", func(w *world) {
		w.atMinute(3, w.interrupt)
		w.wantKind(w.run(slow(w), 4), failure.Partial)
		w.wantTrace("start 4", "stopped")
	})
}
