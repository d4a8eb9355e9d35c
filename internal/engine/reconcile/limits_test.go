package reconcile_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// The add-peer limit of a store without and with a cordon.
const configuredRate, cordonRate = 15, 0.04

// queueWithLimits returns a queue that has wishes for the store limits.
func (w *world) queueWithLimits(edit func(*limits.ProcessWishes)) reconcile.Operation {
	op := w.queueOperation()
	op.Tasks = slices.Insert(op.Tasks, 0, reconcile.Task{
		Name: "wish", Mode: reconcile.Optional, Due: reconcile.InPhase(job.Offline),
		Run: reconcile.Retrying(func(ctx context.Context, p *reconcile.Pass) error { return p.Wish(ctx, edit) }),
	})

	return op
}

// queueWithCordon returns a queue for the stores 4 and 5 that cordons store 6.
func (w *world) queueWithCordon() reconcile.Operation {
	return w.queueWithLimits(func(run *limits.ProcessWishes) {
		run.Stores, run.Cordoned = []cluster.StoreID{4, 5}, []cluster.StoreID{6}
	})
}

// wantAddPeer verifies the limit of store 6.
func (w *world) wantAddPeer(want float64) {
	w.Helper()

	if got := w.pd.EffectiveLimit(6).AddPeer; got != want {
		w.Errorf("the add-peer limit of store 6 is %v, want %v", got, want)
	}
}

func TestLimits(t *testing.T) {
	runInWorld(t, "are restored after an interrupt, also if PD is slow", func(w *world) {
		w.atMinute(1, func() {
			w.wantAddPeer(cordonRate)
			w.pd.Inject(pdtest.Fault{On: "GET /stores/limit", Delay: 4 * time.Second, Times: -1})
			w.pd.Inject(pdtest.Fault{On: "POST /store/6/limit", Delay: 4 * time.Second, Times: -1})
			w.interrupt()
		})

		w.wantKind(w.run(w.queueWithCordon(), 4), failure.InProgress)
		w.wantAddPeer(configuredRate)
	})

	runInWorld(t, "only cause a warning if they cannot be restored", func(w *world) {
		w.atMinute(1, func() {
			w.pd.Inject(pdtest.Fault{On: "POST /store/6/limit", Status: 400, Times: -1})
			w.endScaleIns()
		})

		w.must(w.run(w.queueWithCordon(), 4))
		w.wantMessage("limit of store 6")
	})

	runInWorld(t, "yield to a repair while a task waits for the lock", func(w *world) {
		w.pd.EditStore(2, func(s *cluster.Store) { s.RegionCount = 10 })

		w.atMinute(1, func() {
			w.lockAsOther()
			w.endScaleIns()
			time.Sleep(2 * pollInterval)
			w.wantAddPeer(cordonRate)

			w.pd.Silence(2, time.Minute)
			time.Sleep(limits.Interval + time.Second)
			w.wantAddPeer(configuredRate)
			w.interrupt()
		})

		_ = w.run(w.queueWithCordon(), 4, 5)
		w.wantTrace("start 4")
		w.wantMessage("to allow repairs")
	})

	runInWorld(t, "are not raised without an approval to tune", func(w *world) {
		w.atMinute(1, func() {
			w.wantAddPeer(configuredRate)
			w.endScaleIns()
		})

		speed := &limits.Speed{Until: time.Now().Add(time.Hour), Speed: 2, AddPeer: map[cluster.StoreID]float64{6: 30}}
		w.must(w.run(w.queueWithLimits(func(run *limits.ProcessWishes) { run.Speed = speed }), 4))
	})
}
