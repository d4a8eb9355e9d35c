package drain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"ebb/internal/change"
	"ebb/internal/diagnose"
	"ebb/internal/job"
	"ebb/internal/limits"
	"ebb/internal/lists"
	"ebb/internal/placement"
	"ebb/internal/progress"
	"ebb/internal/reconcile"
	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// ThrottleInterval is the longest time for which a lowered limit stays once PD reports the need for a repair.
const ThrottleInterval = 5 * time.Second

// maxHeartbeatWait is the longest time for which PD elections can explain why stores appear silent.
const maxHeartbeatWait = time.Minute

// idleRefreshDelay is how long no Region leaves before the stores that the remaining ones need are determined again.
const idleRefreshDelay = 15 * time.Second

// Throttler applies the pauses, windows, rate caps and cordons of the stores that a monitor follows.
// For a monitor that only watches, it lowers nothing, but still lifts limits for a repair.
type Throttler struct {
	monitor *Monitor
	// owner identifies the job in the record, so that its next run takes over the limits; without a job, the process.
	owner string

	// record is the latest one that was read, at readAt and for the stores in progress; nil before the first.
	record   *limits.Record
	readAt   time.Time
	progress string
	// isActive is set if there was a setting, a cordon or a lowered limit in the latest pass.
	isActive bool
	// repair is the last reason for lifting the limits that was reported.
	repair string
	// silentSince is when stores began to appear silent; zero if none does.
	silentSince time.Time
	// blindSince is when the check for repairs began to fail; zero if it works.
	blindSince time.Time
	// failingSince is when updating the limits began to fail; zero if it works. hasEscalated is set once that
	// has been reported as needing attention.
	failingSince time.Time
	hasEscalated bool
	// remaining is the number of Regions on the leaving stores. If it stays the same, a diagnosis is due at refreshAt.
	remaining int
	refreshAt time.Time
	// uncordoned are the stores during whose migration the cordon was given up, because they stalled.
	uncordoned []cluster.StoreID
}

// NewThrottler returns the throttler of a monitor.
func NewThrottler(env *session.Env, monitor *Monitor) *Throttler {
	return &Throttler{monitor: monitor, owner: fmt.Sprintf("%s %d %d", env.Actor, env.PID, env.Now().UnixNano())}
}

// MayStart reports whether a queued store may start to leave. It may not before the settings were read.
func (t *Throttler) MayStart(s reconcile.Store) bool {
	return t.record != nil && t.record.Settings[s.ID].DescribeHold(t.readAt) == ""
}

// IsCordoned reports whether a store's add-peer limit is lowered, by any process.
func (t *Throttler) IsCordoned(id cluster.StoreID) bool {
	return t.record != nil && t.record.Find(id, cluster.AddPeer) != nil
}

// Task returns the task that keeps the limits in step with the settings. It must precede the one that
// starts stores.
func (t *Throttler) Task() reconcile.Task {
	return reconcile.Task{
		Name:   "throttle",
		Mode:   reconcile.Optional,
		Urgent: true,
		Due:    func(stores reconcile.Stores) reconcile.Stores { return stores },
		Run:    t.run,
	}
}

// LiftForRepair returns a task that lowers nothing, and lifts the limits of all scale-ins while a repair is needed.
func LiftForRepair(env *session.Env) reconcile.Task {
	task := NewThrottler(env, new(Monitor)).Task()
	task.Due = reconcile.InPhase(job.Offline)

	return task
}

func (t *Throttler) run(ctx context.Context, p *reconcile.Pass) reconcile.Result {
	now := p.Session.Env.Now()
	t.owner = cmp.Or(p.JobID(), t.owner)

	if progress := fmt.Sprint(p.Stores.In(job.Pending).IDs(), p.Stores.In(job.Offline).IDs()); progress != t.progress ||
		now.Sub(t.readAt) >= ThrottleInterval {
		err := t.sync(ctx, p, now)
		if partial, ok := errors.AsType[*change.PartialError](err); ok {
			err = partial.Err
		}

		if t.progress, t.readAt = progress, now; err != nil {
			t.warn(ctx, p, err)
		} else {
			t.failingSince, t.hasEscalated = time.Time{}, false
		}
	}

	if t.record == nil {
		return reconcile.Wait(ThrottleInterval)
	}

	if held := p.Stores.In(job.Pending).Where(reconcile.Store.IsUp).Except(t.MayStart); len(held) > 0 {
		p.ReportOnce(fmt.Sprintf("%s is queued, and %s", held[0], t.record.Settings[held[0].ID].DescribeHold(t.readAt)))
		return reconcile.Wait(ThrottleInterval)
	}

	if len(t.record.Settings)+len(t.record.Lowered) > 0 {
		return reconcile.Done().After(ThrottleInterval)
	}

	return reconcile.Done()
}

// warn reports a failure. It must not become the result of the task, which indicates whether stores are held.
// Once the failure has lasted for a TTL, the settings are no longer in force, and a person has to know.
func (t *Throttler) warn(ctx context.Context, p *reconcile.Pass, err error) {
	if ctx.Err() != nil || t.record != nil && !t.isActive {
		return
	}

	first, _, _ := strings.Cut(err.Error(), "\n")
	reason := "could not update the lowered store limits: " + first
	p.WarnOnce(reason + "; retrying")

	t.failingSince = cmp.Or(t.failingSince, t.readAt)
	if t.record == nil || t.hasEscalated || t.readAt.Sub(t.failingSince) < limits.TTL {
		return
	}

	t.hasEscalated = true

	for _, s := range p.Stores.In(job.Offline) {
		if _, isLimited := t.record.Settings[s.ID].Limit(s.ID, t.readAt); isLimited {
			p.Report(reconcile.NeedsAttention{Text: s.String() + " is not following its schedule: " + reason})
		}
	}
}

// sync reads the settings, lowers the limits that they require, and lifts the others.
func (t *Throttler) sync(ctx context.Context, p *reconcile.Pass, now time.Time) error {
	record, err := limits.Read(ctx, p.Session.State, now)
	if err != nil {
		return errors.Join(err, t.liftLastKnown(ctx, p))
	}

	t.setRecord(record, now)

	cordon := t.cordon(p)
	if t.isActive = len(record.Settings)+len(record.Lowered)+len(cordon.Queued)+len(cordon.To) > 0; !t.isActive {
		return nil
	}

	repair, err := limits.FindRepair(ctx, p.Session.PD)
	if err != nil {
		return errors.Join(err, t.expirePermanentLimits(ctx, p, now))
	}

	t.blindSince = time.Time{}

	if t.isAwaitingHeartbeats(ctx, p.Session, repair, now) {
		return nil
	}

	want := t.wantedLimits(p, cordon, repair.Stores, now)
	if t.reportRepair(p, repair.Reason, len(want)+len(record.Lowered) > 0); repair.Reason != "" {
		return t.liftForRepair(ctx, p)
	}

	if t.monitor.Operation == "" { // on a PD without TTLs, a pause does not end by itself
		return t.write(ctx, p, lists.Where(record.Lowered, func(l limits.Limit) bool {
			return l.Cause == limits.Paused && l.Owner == "" && record.Settings[l.Store].Pause == nil
		}), nil)
	}

	lift := lists.Where(record.Lowered, func(l limits.Limit) bool {
		isWanted := slices.ContainsFunc(want, func(w limits.Limit) bool { return w.Store == l.Store && w.Type == l.Type })
		return !isWanted && (l.Owner == t.owner || len(p.AllStores().WithID(l.Store)) > 0 && l.Cause != limits.Cordoned)
	})

	if slices.ContainsFunc(want, func(l limits.Limit) bool {
		have := record.Find(l.Store, l.Type)
		return l.Cause == limits.RateCapped && (have == nil || have.Rate != l.Rate)
	}) {
		t.monitor.nextDiagnosis = time.Time{} // the remaining time depends on the cap
	}

	return t.write(ctx, p, lift, lists.Where(want, func(l limits.Limit) bool { return record.NeedsWrite(l, now) }))
}

// expirePermanentLimits lifts the limits that have no TTL, once the check for repairs has failed for as long as
// a TTL lasts. The other limits are not renewed meanwhile, and expire by themselves.
func (t *Throttler) expirePermanentLimits(ctx context.Context, p *reconcile.Pass, now time.Time) error {
	if t.blindSince.IsZero() {
		t.blindSince = now
	}

	permanent := lists.Where(t.record.Lowered, limits.Limit.IsPermanent)
	if len(permanent) == 0 || now.Sub(t.blindSince) < limits.TTL {
		return nil
	}

	p.WarnOnce("ebb could not check whether Regions need repair, so it is restoring the store limits that it lowered")

	return NewWriter(p.Session).Lift(ctx, permanent)
}

// liftLastKnown lifts the limits of the last record that could be read, if a repair is needed.
func (t *Throttler) liftLastKnown(ctx context.Context, p *reconcile.Pass) error {
	if t.record == nil || len(t.record.Lowered) == 0 {
		return nil
	}

	repair, err := limits.FindRepair(ctx, p.Session.PD)
	if err != nil || repair.Reason == "" {
		return err
	}

	t.reportRepair(p, repair.Reason, true)
	t.monitor.watch.Schedules = nil

	return NewWriter(p.Session).Lift(ctx, t.record.Lowered)
}

// isAwaitingHeartbeats reports whether the limits should stay as they are, because stores may appear silent only
// to a new PD leader. Otherwise every election would end a pause for some seconds, at PD's full speed.
func (t *Throttler) isAwaitingHeartbeats(ctx context.Context, sess *session.Session, repair limits.Repair, now time.Time) bool {
	if !repair.IsSilence {
		t.silentSince = time.Time{}
		return false
	}

	if t.silentSince.IsZero() {
		t.silentSince = now
	}

	return now.Sub(t.silentSince) < maxHeartbeatWait && sess.IsPDLeaderNew(ctx, sess.Snap.ClusterID(), repair.ReadAt)
}

func (t *Throttler) setRecord(record *limits.Record, now time.Time) {
	t.record, t.readAt = record, now
	t.monitor.watch.Schedules = record.Schedules(now)
}

// cordon returns the stores to keep Regions off. It is empty if there are none, or if PD lacks the means.
func (t *Throttler) cordon(p *reconcile.Pass) limits.Cordon {
	spec, all := p.Spec(), p.AllStores()
	queued := p.Stores.In(job.Pending).Where(reconcile.Store.IsUp)
	hasStarted := len(all.In(job.Pending)) < len(all)

	if len(queued)+len(p.Stores.In(job.Offline)) == 0 || !canLower(p.Session.Snap, slices.Contains(spec.AcceptedRisks, limits.RiskPermanent)) ||
		!hasStarted && (len(spec.To) == 0 || len(queued.Where(t.MayStart)) == 0) {
		return limits.Cordon{}
	}

	// The forecast can be wrong about the stores that a Region may use, and the drain must not hang.
	for _, w := range t.monitor.watch.Leaving() {
		if w.IsStalled() && len(queued)+len(spec.To) > 0 && !slices.Contains(t.uncordoned, w.ID) {
			t.uncordoned = append(t.uncordoned, w.ID)
			p.Reportf("store %d has stalled, so any store may now receive its Regions", w.ID)
		}
	}

	if slices.ContainsFunc(t.monitor.watch.Leaving(), func(w progress.StoreWatch) bool { return slices.Contains(t.uncordoned, w.ID) }) {
		return limits.Cordon{}
	}

	return limits.Cordon{Queued: queued.IDs(), To: spec.To, Release: cluster.ParseRelease(p.Session.Snap.PDVersion)}
}

func canLower(snap *cluster.Snapshot, acceptsPermanent bool) bool {
	err := limits.CheckSupported(snap)
	return err == nil || errors.Is(err, limits.ErrNoTTL) && acceptsPermanent
}

func (t *Throttler) wantedLimits(p *reconcile.Pass, cordon limits.Cordon, stores cluster.Stores, now time.Time) []limits.Limit {
	var groups []placement.TargetGroup
	if len(cordon.Queued)+len(cordon.To) > 0 {
		groups = t.targetGroups(stores)
	}

	want := cordon.Limits(stores, groups)

	needed := cordon.NeededStores(stores, groups)
	t.refreshWhenIdle(slices.ContainsFunc(want, func(l limits.Limit) bool { return slices.Contains(needed, l.Store) }), now)

	for _, s := range p.Stores {
		settings := t.record.Settings[s.ID]
		isLeaving := !stores[s.ID].Gone() && stores[s.ID].Leaving()

		if l, ok := settings.Limit(s.ID, now); ok && isLeaving && canLower(p.Session.Snap, settings.AcceptsPermanent) {
			want = append(want, l)
		}
	}

	for i := range want {
		want[i].Owner, want[i].Until = t.owner, now.Add(limits.TTL)
	}

	return want
}

// targetGroups returns the stores that the leaving Regions can go to. It is empty until the diagnosis covers a
// store that is leaving now: the last Regions of the previous store must not open stores for the next one.
func (t *Throttler) targetGroups(stores cluster.Stores) []placement.TargetGroup {
	report, snap := t.monitor.Diagnosis()
	if report == nil || report.Forecast == nil {
		return nil
	}

	isLeaving := func(id cluster.StoreID) bool { return !stores[id].Gone() && stores[id].Leaving() }
	if !slices.ContainsFunc(diagnose.LeavingStores(snap), isLeaving) {
		t.monitor.nextDiagnosis = time.Time{}
		return nil
	}

	return report.Forecast.TargetGroups
}

// refreshWhenIdle requests one diagnosis when no Region has left for a while, and some wait for a cordoned store.
// They may be the last ones, and the regular diagnosis can come so late that the wait is reported as a stall.
func (t *Throttler) refreshWhenIdle(hasWaitingRegions bool, now time.Time) {
	remaining := 0
	for _, w := range t.monitor.watch.Leaving() {
		remaining += w.Regions
	}

	switch {
	case remaining != t.remaining:
		t.remaining, t.refreshAt = remaining, now.Add(idleRefreshDelay)
	case hasWaitingRegions && !t.refreshAt.IsZero() && !now.Before(t.refreshAt):
		t.monitor.nextDiagnosis, t.refreshAt = time.Time{}, time.Time{}
	}
}

func (t *Throttler) reportRepair(p *reconcile.Pass, repair string, hasLimits bool) {
	switch {
	case repair != "" && t.repair == "" && hasLimits:
		t.repair = repair
		p.Session.Env.Warnf("%s, so ebb is restoring all lowered store limits to allow repairs", repair)
	case repair == "" && t.repair != "":
		t.repair = ""
		p.Reportf("no Region needs repair anymore")
	}
}

// liftForRepair lifts all lowered limits. It bypasses Pass.Apply, whose audit entry would make the repair wait
// for etcd.
func (t *Throttler) liftForRepair(ctx context.Context, p *reconcile.Pass) error {
	w := NewWriter(p.Session)
	if err := w.Lift(ctx, t.record.Lowered); err != nil {
		return err
	}

	t.setRecord(&limits.Record{Settings: t.record.Settings}, t.readAt)

	return nil
}

func (t *Throttler) write(ctx context.Context, p *reconcile.Pass, lift, lower []limits.Limit) error {
	if len(lift)+len(lower) == 0 {
		return nil
	}

	w := NewWriter(p.Session)
	plan := change.NewPlan(cmp.Or(t.monitor.Operation, change.OpWatch), p.Session.Snap)

	plan.Add(change.Step{
		Kind: change.StepThrottle,
		Text: fmt.Sprintf("lower %d store limits and restore %d", len(lower), len(lift)),
		Do: func(ctx context.Context) (string, error) {
			err := errors.Join(w.Lift(ctx, lift), w.Lower(ctx, lower))

			if record, readErr := limits.Read(ctx, w.Keys, w.Now); readErr == nil {
				t.setRecord(record, w.Now)
			}

			return "", err
		},
	})

	// Nothing may delay a repair, so this takes no lock.
	return p.Apply(ctx, &reconcile.Change{Plan: plan})
}

// NewWriter returns a writer of limits for a session that has a snapshot.
func NewWriter(sess *session.Session) limits.Writer {
	return limits.Writer{
		PD:   sess.PD,
		Keys: sess.State,
		Regions: func(ctx context.Context) iter.Seq2[cluster.Region, error] {
			return sess.PD.Regions(ctx, pdclient.RegionScan{})
		},
		Permanent: errors.Is(limits.CheckSupported(sess.Snap), limits.ErrNoTTL),
		Now:       sess.Env.Now(),
	}
}

// Release lifts the limits of this process at the end of an operation, and deletes the settings of the stores
// that have left. A pause outlasts the process, so its limit is extended to the end of the pause.
func (t *Throttler) Release(ctx context.Context, p *reconcile.Pass) error {
	if t.record == nil || len(t.record.Settings)+len(t.record.Lowered) == 0 {
		return nil
	}

	w := NewWriter(p.Session)
	left := p.AllStores().Where(func(s reconcile.Store) bool { return s.Phase >= job.Tombstone }).IDs()

	isOwn := func(l limits.Limit) bool { return l.Owner == t.owner }

	var lift, extend []limits.Limit

	err := limits.Update(ctx, w.Keys, w.Now, func(r *limits.Record) {
		r.Edit(left, func(s *limits.Settings) { *s = limits.Settings{} })
		lift, extend = nil, nil

		for _, l := range lists.Where(r.Lowered, isOwn) {
			if pause := r.Settings[l.Store].Pause; pause != nil && l.Cause == limits.Paused {
				l.Owner, l.Until = "", pause.Until
				extend = append(extend, l)
			} else {
				lift = append(lift, l)
			}
		}
	})
	if err != nil { // PD can still restore its limits
		return errors.Join(fmt.Errorf("update the record of the lowered store limits: %w", err), w.Lift(ctx, lists.Where(t.record.Lowered, isOwn)))
	}

	if len(extend) > 0 {
		until := limits.FormatTime(extend[0].Until, w.Now)
		if w.Permanent {
			until = "you run ebb unpause"
		}

		p.Session.Env.Warnf("the pause continues without ebb, and can delay repairs until %s", until)
	}

	if slices.ContainsFunc(lift, func(l limits.Limit) bool { return l.Cause != limits.Cordoned && !slices.Contains(left, l.Store) }) {
		p.Session.Env.Warnf("without ebb, PD will migrate the Regions at its default speed, even outside the window")
	}

	return errors.Join(w.Lift(ctx, lift), w.Lower(ctx, extend))
}
