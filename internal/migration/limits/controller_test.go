package limits_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"ebb/internal/migration/limits"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// The profiles with and without TTLs.
const withTTL, withoutTTL = pdtest.V8_5, pdtest.V26_3

func TestRepairsHavePriority(t *testing.T) {
	runInWorld(t, "lowered limits yield, and return", func(w *world) {
		a := w.start("a").runScaleIn(4)
		a.pause(time.Hour)

		w.pd.Silence(2, time.Minute)
		a.reconcile()
		w.wantLeavingRate(unlimited)
		w.wantAddPeer(4, configured)

		w.pd.Revive(2)
		a.reconcile()
		w.wantLeavingRate(limits.Stopped)
		w.wantAddPeer(4, cordoned)
	}, withTTL)

	runInWorld(t, "any process lifts a pause, and watch does not apply it again", func(w *world) {
		w.start("pause").pause(time.Hour)
		watch := w.start("watch", onlyLifts)

		watch.reconcile()
		w.wantLeavingRate(limits.Stopped)

		w.pd.Silence(2, time.Minute)
		watch.reconcile()
		w.pd.Revive(2)
		watch.reconcile()
		w.wantLeavingRate(unlimited)

		w.start("prune").exit()
		w.wantLeavingRate(limits.Stopped)
	}, withTTL)

	runInWorld(t, "a lift needs no etcd", func(w *world) {
		a := w.start("a").runScaleIn()
		a.pause(time.Hour)

		w.failAlways("POST /v3/*")
		w.pd.Silence(2, time.Minute)
		w.run(limits.Interval, a)
		w.wantLeavingRate(unlimited)
	}, withTTL)

	for pattern, wait := range map[string]time.Duration{"POST /v3/*": 30 * time.Second, "GET /config*": limits.Interval} {
		runInWorld(t, "a lift waits at most once for a request that hangs", func(w *world) {
			w.start("b").runScaleIn(3)

			a := w.start("a").runScaleIn()
			a.pause(time.Hour)
			time.Sleep(time.Minute)

			w.pd.Inject(pdtest.Fault{On: pattern, Times: -1, Hang: true})
			w.pd.Silence(2, time.Minute)

			check := time.AfterFunc(wait+time.Second, func() { w.wantLeavingRate(unlimited) })
			_ = a.Reconcile(w.Context())

			if check.Stop() {
				w.wantLeavingRate(unlimited)
			}
		}, withTTL)
	}

	runInWorld(t, "a limit that cannot be lifted does not block the others", func(w *world) {
		a := w.start("a").runScaleIn(3, 4)

		w.failAlways("POST /store/3/limit")
		w.pd.Silence(2, time.Minute)
		w.run(limits.Interval, a)
		w.wantAddPeer(4, configured)

		w.pd.ClearFaults()
		a.reconcile()
		w.wantAddPeer(3, configured)
	}, withTTL)

	runInWorld(t, "limits end if ebb cannot check for repairs", func(w *world) {
		w.start("pause").pause(time.Hour)
		a := w.start("a").runScaleIn(4)

		w.failAlways("GET /regions/check/*")
		w.run(limits.TTL+2*limits.Interval, a)
		w.wantLeavingRate(unlimited)
		w.wantAddPeer(4, configured)
	}, withTTL)

	runInWorld(t, "limits stay if two checks fail a long time apart", func(w *world) {
		a, failOnce := w.start("a").runScaleIn(4), pdtest.Fault{On: "GET /regions/check/*", Status: 400}

		w.failAlways(failOnce.On)
		_ = a.requestLimits(func(run *limits.ProcessWishes) { run.Cordoned = nil })

		w.pd.ClearFaults()
		w.run(2*limits.TTL, a)
		w.start("pause").pause(time.Hour)

		w.pd.Inject(failOnce)
		a.pd.beforeSet = func() { w.Error("the pause was lifted") }
		_ = a.Reconcile(w.Context())
	}, withTTL)

	runInWorld(t, "a new PD leader gets a minute to receive heartbeats", func(w *world) {
		a := w.start("a").runScaleIn()
		a.pause(time.Hour)

		w.isLeaderNew = true
		w.pd.Silence(2, time.Minute)
		w.run(30*time.Second, a)
		w.wantLeavingRate(limits.Stopped)

		w.run(40*time.Second, a)
		w.wantLeavingRate(unlimited)
	}, withTTL)
}

func TestLimitsEnd(t *testing.T) {
	runInWorld(t, "not while their process runs", func(w *world) {
		a := w.start("a").runScaleIn(4)
		a.pause(time.Hour)

		w.run(2*limits.TTL, a)
		w.wantLeavingRate(limits.Stopped)
		w.wantAddPeer(4, cordoned)

		a.setPause(nil)
		a.exit()
		w.wantRestored()
	}, withTTL)

	runInWorld(t, "by themselves after a crash", func(w *world) {
		a := w.start("a").runScaleIn(4).tune(60)
		a.pause(time.Hour)
		a.kill()

		time.Sleep(limits.TTL)
		w.wantLeavingRate(unlimited)
		w.wantAddPeer(4, configured)
		w.wantAddPeer(5, configured)
	}, withTTL)

	runInWorld(t, "with the next command after a crash", func(w *world) {
		w.start("a").runScaleIn(4).tune(60).kill()
		w.start("prune").exit()
		w.wantRestored()
	}, withTTL)

	runInWorld(t, "except for a pause, which outlasts its process", func(w *world) {
		a := w.start("a").runScaleIn()
		a.pause(time.Hour)
		a.exit()

		time.Sleep(time.Hour - time.Second)
		w.wantLeavingRate(limits.Stopped)

		time.Sleep(time.Second)
		w.wantLeavingRate(unlimited)
	}, withTTL)

	runInWorld(t, "before a store is set Offline", func(w *world) {
		a := w.start("a").runScaleIn(4)

		w.must(w.start("b").PrepareOffline(w.Context(), 4))
		a.reconcile()
		w.pd.DeleteStore(4)
		w.pd.CancelDelete(4)

		if got := w.pd.Limit(4); got.AddPeer != configured || got.RemovePeer != configured {
			w.Errorf("PD has made the limits %+v permanent", got)
		}
	}, withTTL)

	runInWorld(t, "also if the response to their write was lost", func(w *world) {
		a := w.start("a")

		w.pd.Inject(pdtest.Fault{On: "POST /store/4/limit", Times: -1, LoseReply: true})
		_ = a.requestLimits(func(run *limits.ProcessWishes) { run.Cordoned = []cluster.StoreID{4} })
		w.wantAddPeer(4, cordoned)

		w.pd.ClearFaults()
		a.exit()
		w.wantRestored()
	}, withTTL)

	runInWorld(t, "with the rate that was configured meanwhile", func(w *world) {
		a := w.start("a").runScaleIn(4)

		w.configure(4, 40)
		a.exit()
		w.wantAddPeer(4, 40)

		time.Sleep(time.Minute)
		w.wantAddPeer(4, 40)
	}, withTTL)
}

func TestNoLimitWithoutUndoRecord(t *testing.T) {
	runInWorld(t, "if etcd stores nothing", func(w *world) {
		w.failAlways("POST /v3/kv/txn")

		if w.start("a").requestLimits(func(run *limits.ProcessWishes) { run.Cordoned = []cluster.StoreID{4} }) == nil {
			w.Error("Wish returned no error")
		}

		w.wantRestored()
	}, withTTL)
}

func TestProcessesAgree(t *testing.T) {
	runInWorld(t, "without undoing each other's writes", func(w *world) {
		a, b, watch := w.start("a").runScaleIn(3, 4), w.start("b").runScaleIn(4).tune(60), w.start("watch", onlyLifts)
		w.start("pause").pause(time.Hour)
		w.run(limits.Interval, a, b, watch)

		before := w.countLimitWrites()
		w.run(limits.RenewAfter/2, a, b, watch)

		if n := w.countLimitWrites() - before; n > 0 {
			w.Errorf("%d limits were written although nothing has changed", n)
		}

		a.exit()
		w.wantAddPeer(3, configured)
		w.wantAddPeer(4, cordoned)
		w.wantLeavingRate(limits.Stopped)
	}, withTTL)

	runInWorld(t, "if a write overtakes the end of a pause", func(w *world) {
		a := w.start("a").runScaleIn()
		a.pd.beforeSet = func() { w.start("resume").setPause(nil) }

		a.pause(time.Hour)
		w.wantRestored()
	}, withTTL)

	runInWorld(t, "if a new pause follows a lift that is not yet recorded", func(w *world) {
		a := w.start("a").runScaleIn()
		a.pause(time.Hour)
		a.pd.afterSet = func() { w.start("pause").pause(time.Hour) }

		a.setPause(nil)
		w.wantLeavingRate(limits.Stopped)

		a.setPause(nil)
		w.wantRestored()
	}, withTTL)

	runInWorld(t, "if a lift overtakes a new pause", func(w *world) {
		a := w.start("a").runScaleIn()
		a.pause(time.Hour)
		a.pd.beforeSet = func() { w.start("pause").pause(time.Hour) }

		a.setPause(nil)
		w.wantLeavingRate(limits.Stopped)

		a.setPause(nil)
		w.wantRestored()
	}, withTTL)
}

func TestSpeed(t *testing.T) {
	for name, schedule := range map[string]func(a *process, restore func()){
		"before the read":   func(_ *process, restore func()) { restore() },
		"before the swap":   func(a *process, restore func()) { a.pd.beforeStores = restore },
		"before the limits": func(a *process, restore func()) { a.pd.beforeSet = restore },
	} {
		runInWorld(t, "stays restored if that happens "+name, func(w *world) {
			a := w.start("a").tune(30)
			w.wantAddPeer(5, 30)

			schedule(a, w.start("restore").restoreSpeed)
			a.tune(60)
			w.wantRestored()

			a.tune(90)
			w.wantRestored()

			if !a.IsSpeedRestored() {
				w.Error("the process has not noticed the restore")
			}
		}, withTTL)
	}

	runInWorld(t, "is not raised during a restore", func(w *world) {
		a, restore := w.start("a").tune(30), w.start("restore")
		restore.pd.beforeSet = func() { a.tune(60) }

		restore.restoreSpeed()
		w.wantRestored()
	}, withTTL)

	runInWorld(t, "is left to the first process", func(w *world) {
		w.start("a").tune(30)

		b := w.start("b").tune(60)
		w.wantAddPeer(5, 30)

		b.exit()
		w.wantAddPeer(5, 30)
	}, withTTL)

	runInWorld(t, "has one owner if two processes start at once", func(w *world) {
		a, b := w.start("a"), w.start("b")
		b.pd.beforeStores = func() { a.tune(30) }

		b.tune(60)
		w.run(limits.Interval, a, b)
		w.wantAddPeer(5, 30)
	}, withTTL)

	for name, end := range map[string]func(*process){
		"exits":     (*process).exit,
		"is killed": func(a *process) { a.kill() },
		"hangs":     func(*process) { time.Sleep(limits.TTL) },
	} {
		runInWorld(t, "passes to the second process if the first "+name, func(w *world) {
			a, b := w.start("a").tune(30), w.start("b").tune(45)

			end(a)
			b.tune(60)
			w.wantAddPeer(5, 60)

			b.exit()
			a.exit()
			w.wantRestored()
		}, withTTL)
	}

	runInWorld(t, "is not renewed by another process", func(w *world) {
		w.start("a").tune(30)
		w.run(limits.TTL, w.start("b").runScaleIn())
		w.wantAddPeer(5, configured)
	}, withTTL)

}

func TestNoLimitWithoutTTL(t *testing.T) {
	runInWorld(t, "whatever is requested", func(w *world) {
		a := w.start("a").runScaleIn(4).tune(30)
		a.pause(time.Hour)

		if status, _ := a.State().StatusOf(1); status.Effect != limits.Overridden || status.YieldsTo != limits.Unsupported {
			w.Errorf("the status of the pause is %+v", status)
		}

		a.exit()
		w.pd.ExpectWrites(w)
	}, withoutTTL)

	runInWorld(t, "after an upgrade", func(w *world) {
		a := w.start("a").runScaleIn(4)
		a.pause(time.Hour)

		w.pd.Upgrade(withoutTTL)
		w.run(limits.TTL, a)
		w.wantLeavingRate(unlimited)
		w.wantAddPeer(4, configured)

		a.setPause(nil)
		a.exit()
		w.wantRestored()
	}, withTTL)

	runInWorld(t, "but a beta still lifts the pause of an earlier version", func(w *world) {
		w.start("pause").pause(time.Hour)

		a := w.start("a")
		a.pd.version = "v9.0.0-beta.1"
		a.reconcile()
		w.wantLeavingRate(unlimited)
	}, withTTL)
}

func TestForgedRecordChangesNoConfiguredLimit(t *testing.T) {
	const (
		speed   = `{"processes":[{"id":%q,"speed":{"id":"x","until":"2100-01-01T00:00:00Z","speed":9,"add_peer":{"5":900}}}]}`
		written = `{"written":[{"store_id":5,"type":"add-peer","rate":15,"cause":%q,"until":"2100-01-01T00:00:00Z","unconfirmed":true}]}`
	)

	for name, record := range map[string]string{
		"the speed of another process": fmt.Sprintf(speed, "b"),
		"the speed of this process":    fmt.Sprintf(speed, "a"),
		"an undo record of a cordon":   fmt.Sprintf(written, "cordon"),
		"an undo record of a speed":    fmt.Sprintf(written, "speed"),
	} {
		runInWorld(t, name, func(w *world) {
			w.start("b")
			a := w.start("a").runScaleIn()

			w.pd.Put(recordKey, []byte(record))
			a.reconcile()

			if got := w.pd.EffectiveLimit(5); got.AddPeer != configured || got.RemovePeer != configured {
				w.Errorf("the limits of store 5 are %+v, want %v", got, configured)
			}
		}, withTTL, withoutTTL)
	}
}

// refreshes counts the requests that can refresh a token bucket.
type refreshes struct{ permanentWrites, leaderTransfers int }

func (w *world) wantRefresh(want refreshes) {
	w.Helper()

	got := refreshes{leaderTransfers: w.pd.CountCalls("POST /operators")}

	for _, write := range w.pd.Writes() {
		if strings.HasSuffix(write, "/limit") {
			got.permanentWrites++
		}
	}

	if got != want {
		w.Errorf("refreshes = %+v, want %+v; writes = %q", got, want, w.pd.Writes())
	}
}

func TestLiftRefreshesBuckets(t *testing.T) {
	runInWorld(t, "with the configured limit, also of an empty store", func(w *world) {
		w.start("a").runScaleIn(4, 6).exit()
		w.wantRefresh(refreshes{permanentWrites: 4})
		w.wantWarning("")

		time.Sleep(time.Minute)
		w.wantRestored()
	}, pdtest.V8_5)

	runInWorld(t, "with the limit that is configured just before", func(w *world) {
		a := w.start("a").runScaleIn(4)
		a.pd.beforeSet = func() { w.configure(4, 40) }
		a.exit()

		time.Sleep(time.Minute)
		w.wantAddPeer(4, 40)
	}, pdtest.V8_5)

	runInWorld(t, "also of a cordon that has expired after a crash", func(w *world) {
		w.start("a").runScaleIn(4).kill()
		time.Sleep(2 * limits.TTL)

		w.start("prune").exit()
		w.wantRefresh(refreshes{permanentWrites: 2})
		w.wantRestored()
	}, pdtest.V8_5)

	runInWorld(t, "again after a failure", func(w *world) {
		a := w.start("a").runScaleIn(4)

		w.failAlways("GET /regions*")
		_ = a.Release(w.Context())

		w.pd.ClearFaults()
		a.reconcile()
		w.wantRefresh(refreshes{leaderTransfers: 1})
		w.wantRestored()
	}, pdtest.V7_1)

	runInWorld(t, "with a leader transfer", func(w *world) {
		w.hasSchedulingService = true
		w.start("a").runScaleIn(4).exit()
		w.wantRefresh(refreshes{leaderTransfers: 1})
		w.wantWarning("")
	}, pdtest.V7_1, pdtest.V8_5)

	runInWorld(t, "or warns if PD rejects the transfers", func(w *world) {
		w.failAlways("POST /operators")
		w.start("a").runScaleIn(4).exit()
		w.wantWarning("limit of store 4 for up to 25 min")
	}, pdtest.V7_1)

	runInWorld(t, "or warns of an empty store", func(w *world) {
		w.start("a").runScaleIn(4, 6).exit()
		w.wantWarning("limit of store 6 for up to 25 min")
	}, pdtest.V7_1)

	runInWorld(t, "or warns of a PD that cannot", func(w *world) {
		w.start("a").runScaleIn(4).exit()
		w.wantRefresh(refreshes{})
		w.wantWarning("limit of store 4 for up to 2 min")
	}, pdtest.V6_1)

	runInWorld(t, "not after a pause or a speed", func(w *world) {
		a := w.start("a").tune(60)
		a.pause(time.Hour)
		a.setPause(nil)
		a.exit()
		w.wantRefresh(refreshes{})
	}, pdtest.V7_1, pdtest.V8_5)
}

func TestUndoRecordKeepsConfiguredRate(t *testing.T) {
	runInWorld(t, "if another process lowers the limit between two reads", func(w *world) {
		a, b := w.start("a"), w.start("b")
		a.pd.beforeStores = func() { b.runScaleIn(4) }

		a.runScaleIn(4).exit()
		b.exit()
		w.wantRestored()
	}, withTTL)

	runInWorld(t, "if a store starts between the read and the write", func(w *world) {
		a := w.start("a").runScaleIn(3)
		a.pd.beforeStores = func() { w.must(w.start("b").PrepareOffline(w.Context(), 4)) }

		a.runScaleIn(3, 4)

		if n := w.pd.CountCalls("POST /store/4/limit"); n > 0 {
			w.Errorf("%d limits were written that PD could make permanent", n)
		}
	}, withTTL)
}

func TestUnreadableLimits(t *testing.T) {
	runInWorld(t, "lose no undo record", func(w *world) {
		a := w.start("a")
		a.pd.beforeSet = func() { w.failAlways("GET /stores/limit") }

		_ = a.requestLimits(func(run *limits.ProcessWishes) { run.Cordoned = []cluster.StoreID{4} })
		_ = a.Release(w.Context())

		w.pd.ClearFaults()
		w.start("resume").exit()
		w.wantRestored()
	}, withTTL)

	runInWorld(t, "delay no lift of a limit with a TTL", func(w *world) {
		a := w.start("a").runScaleIn()
		a.pause(time.Hour)

		w.failAlways("GET /stores/limit")
		w.run(2*time.Minute, a)
		w.pd.Silence(2, time.Minute)
		w.run(limits.Interval, a)
		w.wantLeavingRate(unlimited)
	}, withTTL)

	runInWorld(t, "are not implied by unreadable stores", func(w *world) {
		a := w.start("a").runScaleIn(4)

		w.failAlways("GET /stores")
		w.run(limits.TTL+2*limits.Interval, a)
		w.wantAddPeer(4, configured)
	}, withTTL)
}

func TestPauseEndsOnTime(t *testing.T) {
	runInWorld(t, "after a short extension", func(w *world) {
		w.start("pause").pause(30 * time.Second)
		w.start("again").pause(80 * time.Second)

		time.Sleep(time.Minute)
		w.wantLeavingRate(limits.Stopped)
	}, withTTL)

	runInWorld(t, "if its process exits shortly before", func(w *world) {
		a := w.start("a").runScaleIn()
		a.pause(limits.TTL - 30*time.Second)
		a.exit()

		time.Sleep(limits.TTL - 30*time.Second)
		w.wantLeavingRate(unlimited)
	}, withTTL)
}

func TestLiftOnBetaTransfersLeader(t *testing.T) {
	runInWorld(t, "because 9.0 refreshes no bucket for a permanent limit", func(w *world) {
		w.start("before the upgrade").runScaleIn(4).kill()

		a := w.start("a")
		a.pd.version = "v9.0.0-beta.1"
		a.exit()
		w.wantRefresh(refreshes{leaderTransfers: 1})
	}, pdtest.V8_5)
}

func TestStoreLimitV2(t *testing.T) {
	runInWorld(t, "is no error for a process that would tune", func(w *world) {
		w.pd.SetConfig("schedule.store-limit-version", "v2")

		a := w.start("a").runScaleIn(4).tune(30)
		a.reconcile()
		a.exit()
		w.pd.ExpectWrites(w)
		w.wantRestored()
	}, withTTL)
}

func TestStatusNamesTheLimitThatPDHas(t *testing.T) {
	runInWorld(t, "a cordon that a pause has not replaced", func(w *world) {
		a := w.start("a").runScaleIn(4)

		w.failAlways("POST /store/4/limit")
		w.pd.DeleteStore(4)
		w.pd.Silence(2, time.Minute)

		_ = a.Edit(w.Context(), func(r *limits.Record) {
			r.SetPause([]cluster.StoreID{4}, &limits.Pause{Actor: "bob", Until: time.Now().Add(time.Hour)})
		})

		if got, ok := a.State().StatusOf(4); ok {
			w.Errorf("PD has no pause, but its status is %q", got)
		}
	}, withTTL)
}
