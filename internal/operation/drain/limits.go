package drain

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/placement"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/progress"
	"ebb/pdclient/cluster"
)

// idleRefreshDelay is how long no Region leaves before the stores that the remaining ones need are determined again.
const idleRefreshDelay = 15 * time.Second

// Throttler decides when the queued stores of a scale-in may start, and which stores it wants cordoned.
type Throttler struct {
	monitor  *Monitor
	isRepair bool

	// record is the latest one that was read, at readAt on PD's clock; nil before the first.
	record *limits.Record
	readAt time.Time
	// remaining is the number of Regions on the leaving stores. If it stays the same, a diagnosis is due at refreshAt.
	remaining int
	refreshAt time.Time
	// uncordoned are the stores during whose migration the cordon was given up, because they stalled.
	uncordoned []cluster.StoreID
}

// NewThrottler returns the schedule of the stores that a monitor follows. A repair waits for no window and no pause.
func NewThrottler(monitor *Monitor, isRepair bool) *Throttler {
	return &Throttler{monitor: monitor, isRepair: isRepair}
}

// MayStart reports whether a queued store may start to leave. It may not before its settings were read.
func (s *Throttler) MayStart(store reconcile.Store) bool {
	return s.isRepair || s.record != nil && !s.record.Settings[store.ID].IsHeld(s.readAt)
}

// Task returns the task that states the wishes of the scale-in. It must precede the one that starts stores.
func (s *Throttler) Task() reconcile.Task {
	return reconcile.Task{
		Name: "schedule",
		Mode: reconcile.Optional,
		Due:  func(stores reconcile.Stores) reconcile.Stores { return stores },
		Run:  s.run,
	}
}

func (s *Throttler) run(ctx context.Context, p *reconcile.Pass) reconcile.Result {
	if now := p.Session.Now(); now.Sub(s.readAt).Abs() >= limits.Interval {
		if record, err := limits.ReadRecord(ctx, p.Session.State, now); err == nil {
			s.record, s.readAt = record, now
		}
	}

	stores := p.Stores.Where(func(store reconcile.Store) bool { return !store.Phase.HasReached(job.Tombstone) }).IDs()
	cordoned := s.selectCordoned(p)

	_ = p.Wish(ctx, func(run *limits.ProcessWishes) { run.Stores, run.Cordoned = stores, cordoned }) // it warns, and retries
	p.Limits(ctx)

	held := p.Stores.In(job.Pending).Where(reconcile.Store.IsUp).Except(s.MayStart)

	switch {
	case s.record == nil:
		return reconcile.Wait(limits.Interval)
	case len(held) > 0:
		p.Session.Env.ProgressOnce(fmt.Sprintf("%s is queued, and %s", held[0], s.record.Settings[held[0].ID].DescribePause(s.readAt)))
		return reconcile.Wait(limits.Interval)
	case len(s.record.Settings) > 0, len(cordoned) > 0:
		return reconcile.Done().After(limits.Interval)
	}

	return reconcile.Done()
}

// selectCordoned returns the stores to keep Regions off now.
func (s *Throttler) selectCordoned(p *reconcile.Pass) []cluster.StoreID {
	spec, all, snap := p.Spec(), p.AllStores(), p.Session.Snap
	queued, leaving := p.Stores.In(job.Pending).Where(reconcile.Store.IsUp), p.Stores.In(job.Offline)

	if !s.needsCordon(spec, snap, all, p.Stores) || s.hasStalled(p) {
		return nil
	}

	if _, diagnosed := s.monitor.Diagnosis(); diagnosed != nil && diagnosed.ReadAt.After(snap.ReadAt) {
		snap = diagnosed // it has the stores that were added meanwhile
	}

	cordon := limits.Cordon{Leaving: p.Stores.Except(reconcile.Store.IsUp).IDs(), Queued: queued.IDs(), To: spec.To}
	groups := s.targetGroups(leaving)
	cordoned, needed := cordon.Stores(snap, groups), cordon.NeededStores(snap, groups)

	hasWaitingRegions := slices.ContainsFunc(cordoned, func(id cluster.StoreID) bool { return slices.Contains(needed, id) })
	s.refreshWhenIdle(hasWaitingRegions, p.Session.Env.Now())

	return cordoned
}

// needsCordon reports whether a cordon is both useful and allowed. unfinished is a subset of all.
func (s *Throttler) needsCordon(spec job.Spec, snap *cluster.Snapshot, all, unfinished reconcile.Stores) bool {
	queued := unfinished.In(job.Pending).Where(reconcile.Store.IsUp)

	wantsCordon := len(queued) > 0 || len(spec.To) > 0
	isDrained := len(unfinished.In(job.Pending)) == 0 && len(unfinished.In(job.Offline)) == 0
	hasStarted := len(all.In(job.Pending).Where(reconcile.Store.IsUp)) < len(all)
	// With target stores, the cordon has to be in force before the first Region leaves.
	startsWithTargets := len(spec.To) > 0 && slices.ContainsFunc(queued, s.MayStart)

	switch {
	case !wantsCordon, isDrained:
		return false
	case !limits.CanLower(snap, slices.Contains(spec.AcceptedRisks, limits.RiskPermanent)):
		return false
	}

	return hasStarted || startsWithTargets
}

// hasStalled reports whether a store that is leaving has ever stalled. The forecast can be wrong about the stores
// that a Region may use, and the scale-in must not hang.
func (s *Throttler) hasStalled(p *reconcile.Pass) bool {
	leaving := s.monitor.watch.Leaving()

	for _, w := range leaving {
		if w.IsStalled() && !slices.Contains(s.uncordoned, w.ID) {
			s.uncordoned = append(s.uncordoned, w.ID)
			p.Session.Env.Progressf("store %d has stalled, so any store may now receive its Regions", w.ID)
		}
	}

	return slices.ContainsFunc(leaving, func(w progress.StoreWatch) bool { return slices.Contains(s.uncordoned, w.ID) })
}

// targetGroups returns the stores that the leaving Regions can go to. It is empty until the diagnosis covers a
// store that is leaving now: the last Regions of the previous store must not open stores for the next one.
func (s *Throttler) targetGroups(leaving reconcile.Stores) []placement.TargetGroup {
	report, snap := s.monitor.Diagnosis()
	if report == nil || report.Forecast == nil {
		return nil
	}

	if !slices.ContainsFunc(cluster.LeavingStores(snap), func(id cluster.StoreID) bool { return len(leaving.WithID(id)) > 0 }) {
		s.monitor.requestDiagnosis()
		return nil
	}

	return report.Forecast.TargetGroups
}

// refreshWhenIdle requests one diagnosis when no Region has left for a while, and some wait for a cordoned store.
// They may be the last ones, and the regular diagnosis can come so late that the wait is reported as a stall.
func (s *Throttler) refreshWhenIdle(hasWaitingRegions bool, now time.Time) {
	remaining := 0
	for _, w := range s.monitor.watch.Leaving() {
		remaining += w.Regions
	}

	switch {
	case remaining != s.remaining:
		s.remaining, s.refreshAt = remaining, now.Add(idleRefreshDelay)
	case hasWaitingRegions && !s.refreshAt.IsZero() && !now.Before(s.refreshAt):
		s.refreshAt = time.Time{}
		s.monitor.requestDiagnosis()
	}
}
