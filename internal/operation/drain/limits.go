package drain

import (
	"context"
	"slices"
	"time"

	"ebb/internal/analysis/placement"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/progress"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// idleRefreshDelay is how long a migration may be idle before the target stores are computed again.
const idleRefreshDelay = 15 * time.Second

// Throttler decides when the queued stores of a scale-in may start, and which stores it wants cordoned.
type Throttler struct {
	monitor           *Monitor
	removesDeadStores bool

	// record is nil until it has been read. readAt is the time of the last read, on PD's clock.
	record *limits.Record
	readAt time.Time
	// remaining is the number of Regions on the leaving stores. If it stays the same, a diagnosis is due at refreshAt.
	remaining int
	refreshAt time.Time
	// stalled are the stores whose migration has stalled. No store is cordoned while one of them is leaving.
	stalled []cluster.StoreID
	// live are the stores that were live at the last pass with a cordon. It is nil if the last pass had none.
	live []cluster.StoreID
}

// NewThrottler returns a throttler for the stores that a monitor follows.
// A removal of dead stores waits for no pause.
func NewThrottler(monitor *Monitor, removesDeadStores bool) *Throttler {
	return &Throttler{monitor: monitor, removesDeadStores: removesDeadStores}
}

// MayStart reports whether a queued store may be set Offline.
// Only a removal of dead stores may start before the pauses have been read.
func (t *Throttler) MayStart(store reconcile.Store) bool {
	if t.removesDeadStores {
		return true
	}

	return t.record != nil && t.record.Pauses[store.ID] == nil
}

// queuedStores returns the stores that are Up and waiting to start.
func queuedStores(stores reconcile.Stores) reconcile.Stores {
	return stores.In(job.Pending).Where(reconcile.Store.IsUp)
}

// Task returns the task that requests the limits of the scale-in. It must precede the task that starts stores.
func (t *Throttler) Task() reconcile.Task {
	return reconcile.Task{
		Name: "request-limits",
		Mode: reconcile.Optional,
		Due:  func(stores reconcile.Stores) reconcile.Stores { return stores },
		Run:  t.run,
	}
}

func (t *Throttler) run(ctx context.Context, p *reconcile.Pass) reconcile.Result {
	if now := p.Session.Now(); now.Sub(t.readAt).Abs() >= limits.Interval {
		if record, err := limits.ReadRecord(ctx, p.Session.State, now); err == nil {
			t.record, t.readAt = record, now
		}
	}

	stores := p.Stores.Where(func(store reconcile.Store) bool { return !store.Phase.HasReached(job.Tombstone) }).IDs()
	cordoned := t.selectCordoned(p)

	// A failure can end the cordon, because the Regions need other stores. It yields to the repair first, which says why.
	if len(lists.Without(t.live, t.monitor.isLive)) > 0 {
		p.RefreshLimits()
		p.Limits(ctx)
	}

	t.live = nil
	if len(cordoned) > 0 {
		t.live = t.monitor.live
	}

	// After an error, the reconciler prints a warning and retries.
	_ = p.Wish(ctx, func(wishes *limits.ProcessWishes) { wishes.Stores, wishes.Cordoned = stores, cordoned })
	p.Limits(ctx)

	paused := queuedStores(p.Stores).Except(t.MayStart)

	switch {
	case t.record == nil:
		return reconcile.Wait(limits.Interval)
	case len(paused) > 0:
		p.Session.Env.ProgressOnce("%s is queued, and %s", paused[0], t.record.Pauses[paused[0].ID].Describe(t.readAt))
		return reconcile.Wait(limits.Interval)
	case len(t.record.Pauses) > 0, len(cordoned) > 0:
		return reconcile.Done().After(limits.Interval)
	}

	return reconcile.Done()
}

// selectCordoned returns the stores that should receive no Regions now.
func (t *Throttler) selectCordoned(p *reconcile.Pass) []cluster.StoreID {
	spec, all, snap := p.Spec(), p.AllStores(), p.Session.Snap
	queued, leaving := queuedStores(p.Stores), p.Stores.In(job.Offline)

	if !t.needsCordon(spec, snap, all, p.Stores) || t.hasStalled(p) {
		return nil
	}

	if _, diagnosed := t.monitor.latestDiagnosis(); diagnosed != nil && diagnosed.ReadAt.After(snap.ReadAt) {
		snap = diagnosed // it has the stores that were added meanwhile
	}

	cordon := limits.Cordon{Leaving: p.Stores.Except(reconcile.Store.IsUp).IDs(), Queued: queued.IDs(), To: spec.To}
	groups := t.targetGroups(leaving)
	cordoned, needed := cordon.Stores(snap, groups), cordon.NeededStores(snap, groups)

	hasWaitingRegions := slices.ContainsFunc(cordoned, func(id cluster.StoreID) bool { return slices.Contains(needed, id) })
	t.refreshWhenIdle(hasWaitingRegions, p.Session.Env.Now())

	return cordoned
}

// needsCordon reports whether a cordon is both useful and allowed. unfinished is a subset of all.
func (t *Throttler) needsCordon(spec job.Spec, snap *cluster.Snapshot, all, unfinished reconcile.Stores) bool {
	queued := queuedStores(unfinished)

	wantsCordon := len(queued) > 0 || len(spec.To) > 0
	isDrained := len(unfinished.In(job.Pending)) == 0 && len(unfinished.In(job.Offline)) == 0
	hasStarted := len(queuedStores(all)) < len(all)
	// With target stores, the cordon has to be in force before the first Region leaves.
	startsWithTargets := len(spec.To) > 0 && slices.ContainsFunc(queued, t.MayStart)

	if !wantsCordon || isDrained || limits.CheckSupported(snap) != nil {
		return false
	}

	return hasStarted || startsWithTargets
}

// hasStalled reports whether a store that is leaving has ever stalled. The forecast can be wrong about the stores
// that a Region may use, and the scale-in must not hang.
func (t *Throttler) hasStalled(p *reconcile.Pass) bool {
	leaving := t.monitor.watch.Leaving()

	for _, w := range leaving {
		if w.IsStalled() && !slices.Contains(t.stalled, w.ID) {
			t.stalled = append(t.stalled, w.ID)
			p.Session.Env.Progressf("store %d has stalled, so any store may now receive its Regions", w.ID)
		}
	}

	return slices.ContainsFunc(leaving, func(w progress.StoreWatch) bool { return slices.Contains(t.stalled, w.ID) })
}

// targetGroups returns the stores that the leaving Regions can go to. It is empty until the diagnosis covers a
// store that is leaving now: the last Regions of the previous store must not open stores for the next one.
func (t *Throttler) targetGroups(leaving reconcile.Stores) []placement.TargetGroup {
	report, snap := t.monitor.latestDiagnosis()
	if report == nil || report.Forecast == nil {
		return nil
	}

	isLeavingNow := func(id cluster.StoreID) bool { return len(leaving.WithID(id)) > 0 }
	if !slices.ContainsFunc(cluster.LeavingStores(snap), isLeavingNow) {
		t.monitor.requestDiagnosis()
		return nil
	}

	return report.Forecast.TargetGroups
}

// refreshWhenIdle requests one diagnosis when no Region has left for a while, and some Regions wait for a cordoned store.
// If only those Regions remain, the diagnosis opens the store. The next regular diagnosis could come so late that the wait
// would be reported as a stall.
func (t *Throttler) refreshWhenIdle(hasWaitingRegions bool, now time.Time) {
	remaining := 0
	for _, w := range t.monitor.watch.Leaving() {
		remaining += w.Regions
	}

	if remaining != t.remaining {
		t.remaining, t.refreshAt = remaining, now.Add(idleRefreshDelay)
		return
	}

	isDue := !t.refreshAt.IsZero() && !now.Before(t.refreshAt)
	if isDue && hasWaitingRegions {
		t.refreshAt = time.Time{}
		t.monitor.requestDiagnosis()
	}
}
