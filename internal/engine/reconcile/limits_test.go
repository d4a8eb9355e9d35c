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

// wishing returns a queue that has wishes for the store limits.
func (w *world) wishing(edit func(*limits.Run)) reconcile.Operation {
	op := w.queue()
	op.Tasks = slices.Insert(op.Tasks, 0, reconcile.Task{
		Name: "wish", Mode: reconcile.Optional, Due: reconcile.InPhase(job.Offline),
		Run: reconcile.Retrying(func(ctx context.Context, p *reconcile.Pass) error { return p.Wish(ctx, edit) }),
	})

	return op
}

// cordoning returns a queue for the stores 4 and 5 that cordons store 6.
func (w *world) cordoning() reconcile.Operation {
	return w.wishing(func(run *limits.Run) { run.Stores, run.Cordoned = []cluster.StoreID{4, 5}, []cluster.StoreID{6} })
}

// wantAddPeer verifies the limit of store 6.
func (w *world) wantAddPeer(want float64) {
	w.Helper()

	if got := w.pd.EffectiveLimit(6).AddPeer; got != want {
		w.Errorf("the add-peer limit of store 6 is %v, want %v", got, want)
	}
}

func TestLimits(t *testing.T) {
	specify(t, "are restored after an interrupt, also if PD is slow", func(w *world) {
		w.at(1, func() {
			w.wantAddPeer(cordonRate)
			w.pd.Inject(pdtest.Fault{On: "GET /stores/limit", Delay: 4 * time.Second, Times: -1})
			w.pd.Inject(pdtest.Fault{On: "POST /store/6/limit", Delay: 4 * time.Second, Times: -1})
			w.interrupt()
		})

		w.wantKind(w.run(w.cordoning(), 4), failure.InProgress)
		w.wantAddPeer(configuredRate)
	})

	specify(t, "only cause a warning if they cannot be restored", func(w *world) {
		w.at(1, func() {
			w.pd.Inject(pdtest.Fault{On: "POST /store/6/limit", Status: 400, Times: -1})
			w.bury()
		})

		w.must(w.run(w.cordoning(), 4))
		w.wantMessage("limit of store 6")
	})

	specify(t, "yield to a repair while a task waits for the lock", func(w *world) {
		w.pd.EditStore(2, func(s *cluster.Store) { s.RegionCount = 10 })

		w.at(1, func() {
			w.lockAsOther()
			w.bury()
			time.Sleep(2 * pollInterval)
			w.wantAddPeer(cordonRate)

			w.pd.Silence(2, time.Minute)
			time.Sleep(limits.Interval + time.Second)
			w.wantAddPeer(configuredRate)
			w.interrupt()
		})

		_ = w.run(w.cordoning(), 4, 5)
		w.wantTrace("start 4")
		w.wantMessage("to allow repairs")
	})

	specify(t, "are not raised without an approval to tune", func(w *world) {
		w.at(1, func() {
			w.wantAddPeer(configuredRate)
			w.bury()
		})

		speed := &limits.Speed{Until: time.Now().Add(time.Hour), Speed: 2, AddPeer: map[cluster.StoreID]float64{6: 30}}
		w.must(w.run(w.wishing(func(run *limits.Run) { run.Speed = speed }), 4))
	})
}
