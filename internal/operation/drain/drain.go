// Package drain has the tasks of every operation that waits while PD migrates the Regions of stores.
package drain

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/host/statusapi"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/progress"
	"ebb/internal/observe/evidence"
	"ebb/internal/observe/sampling"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Monitor follows the stores of one operation until they are Tombstone. Its tasks share its state.
type Monitor struct {
	// Operation is the name of the command that may unblock PD, or empty if it only watches.
	Operation string
	// Interval is the polling interval.
	Interval time.Duration
	// WithoutEbb is [change.View.WithoutEbb].
	WithoutEbb []string

	watch   progress.Watch
	sampler *sampling.Sampler
	// meter is nil unless a tuner needs the latencies that PD lacks.
	meter *statusapi.Meter
	// latest has the stores as they were just read; nil if none is leaving, or PD did not respond.
	latest *cluster.Snapshot

	// live has the stores that sent heartbeats at the last poll, sorted by ID.
	live []cluster.StoreID

	// resumedAt is the end of the last restore that the watch has taken into account.
	resumedAt time.Time

	// raised are the rates of the limits that ebb had raised at the last poll, in any process.
	raised map[limits.Key]float64

	// jobs were read at jobsReadAt, for the queue of a command that only watches.
	jobs       []*job.Job
	jobsReadAt time.Time

	// leaders lists the PD leaders during the current stall, in order. The last one was first seen at
	// electedAt.
	leaders   []string
	electedAt time.Time

	// diagnosed is the snapshot that watch.Report was made from.
	diagnosed     *cluster.Snapshot
	nextDiagnosis time.Time
	// unexplained are the stores that have stalled, until the causes were reported.
	unexplained map[cluster.StoreID]bool
	// remediation is the pending plan that unblocks PD, or nil. remediable is set if the latest diagnosis
	// produced one.
	remediation *change.Plan
	remediable  bool
}

// latestDiagnosis returns the latest diagnosis, and the snapshot that it was made from. Both are nil before the first.
func (m *Monitor) latestDiagnosis() (*diagnose.Report, *cluster.Snapshot) {
	return m.watch.Report, m.diagnosed
}

// WaitForTombstone returns the task that reads and reports the progress of the Offline stores, and advances them
// to Tombstone once none is leaving. It halts the operation if a store is Up again, or is Tombstone while Regions
// still have a peer on it.
func (m *Monitor) WaitForTombstone(target job.Phase) reconcile.Task {
	return reconcile.Task{
		Name: "wait-for-tombstone",
		Mode: reconcile.Monitor,
		Due: func(stores reconcile.Stores) reconcile.Stores {
			return stores.Where(func(s reconcile.Store) bool {
				return s.Phase == job.Offline || s.Phase == job.Pending && s.HasLeft()
			})
		},
		Run: func(ctx context.Context, p *reconcile.Pass) reconcile.Result {
			// Others have taken these stores out. The watch verifies that, or the checks of the teardown do.
			if gone := p.Stores.In(job.Pending); target == job.Removed {
				p.Advance(job.Tombstone, gone)
			} else {
				p.Advance(job.Offline, gone)
			}

			return m.poll(ctx, p)
		},
	}
}

func (m *Monitor) poll(ctx context.Context, p *reconcile.Pass) reconcile.Result {
	m.latest = nil

	if m.addWatches(ctx, p); m.watch.Done() {
		return advanceToTombstone(ctx, p)
	}

	stores, readAt, err := p.Session.PD.Stores(ctx)
	if err != nil {
		return reconcile.NoContact(err).After(m.Interval)
	}

	latest := &cluster.Snapshot{Stores: stores, ReadAt: readAt}

	hasReturned := func(w progress.StoreWatch) bool {
		return latest.Store(w.ID) != nil && latest.Store(w.ID).State == cluster.Up
	}
	if slices.ContainsFunc(m.watch.Leaving(), hasReturned) {
		if awaits, err := p.AwaitsResume(ctx); err != nil {
			return reconcile.NoContact(err).After(m.Interval)
		} else if awaits {
			return reconcile.Wait(m.Interval)
		}
	}

	if err := m.observe(ctx, p, latest); err != nil {
		return reconcile.NoContact(err).After(m.Interval)
	}

	if err := m.checkLeaderIsStable(ctx, p.Session); err != nil {
		return reconcile.NoContact(err).After(m.Interval)
	}

	if m.watch.Done() {
		return advanceToTombstone(ctx, p)
	}

	m.latest = latest

	p.WarnOfTiupRestart(ctx)

	return reconcile.Wait(m.Interval)
}

// addWatches starts to watch the stores that have become Offline.
func (m *Monitor) addWatches(ctx context.Context, p *reconcile.Pass) {
	started := p.Unfinished().In(job.Offline).Except(func(s reconcile.Store) bool { return m.watch.Has(s.ID) })
	if len(started) == 0 {
		return
	}

	if m.sampler == nil {
		m.sampler = sampling.NewSampler(&p.Session.Env, p.Session.Snap, m.Interval)
		m.unexplained = make(map[cluster.StoreID]bool)
	}

	m.watch.Stores = append(m.watch.Stores, sampling.StoreWatches(ctx, p.Session, started.Nodes())...)
}

// observe updates the watch with a new snapshot and reports the events.
func (m *Monitor) observe(ctx context.Context, p *reconcile.Pass, latest *cluster.Snapshot) error {
	// A queued store that someone else has taken offline is watched too, so that a cancellation is seen.
	p.Advance(job.Offline, p.Unfinished().In(job.Pending).Where(func(s reconcile.Store) bool {
		return s.IsUp() && latest.Store(s.ID) != nil && latest.Store(s.ID).Leaving()
	}))

	if at := p.ResumedAt(); !at.Equal(m.resumedAt) { // the wait for a restored PD is not a stall
		m.resumedAt = at
		m.watch.ResetHistory()
	}

	m.addWatches(ctx, p)
	m.observeLimits(p.Limits(ctx))
	m.observeHeartbeats(latest)
	m.diagnose(ctx, p, latest)

	if m.meter != nil {
		m.meter.Fill(ctx, p.Session.ProbeClient(), latest, p.Session.Env.Now())
	}

	m.sampler.ObserveLatency(latest.Stores, latest.ReadAt)

	m.watch.PDElectedAt = p.Session.PDElectedAt
	events, err := m.watch.Update(ctx, p.Session.PD, latest, p.Session.Env.Now())
	p.Report(reconcile.Progress{
		Watch:      &m.watch,
		Events:     events,
		Queued:     m.listQueued(ctx, p, latest),
		WithoutEbb: m.WithoutEbb,
	})

	for _, e := range events {
		m.sampler.RecordEvent(e)

		switch stores := p.AllStores().WithID(e.Store.ID); e.Store.Phase {
		case progress.PhaseUpAgain:
			p.HaltReturned(ctx, stores)
		case progress.PhaseEarlyTombstone:
			p.Halt(earlyTombstoneError(p.Session, e.Store), stores)
		}

		if e.Type == progress.EventStalled || e.Type == progress.EventMoving || e.Type == progress.EventResumed { // the causes have changed
			m.requestDiagnosis()
			m.unexplained[e.Store.ID] = e.Store.IsStalled()
		}
	}

	return err
}

// observeLimits takes ebb's own store limits into account.
func (m *Monitor) observeLimits(own *limits.State) {
	m.watch.Pauses, m.watch.Limits = own.PauseReasons(), own.Statuses()

	raised := make(map[limits.Key]float64)
	for _, l := range lists.Without(own.InForce(), limits.Limit.IsLowered) {
		raised[l.Key] = l.Rate
	}

	if !maps.Equal(raised, m.raised) { // the remaining time depends on the speed
		m.raised = raised
		m.requestDiagnosis()
	}
}

// observeHeartbeats requests a diagnosis if a store has failed, returned or joined, which changes the live replicas.
func (m *Monitor) observeHeartbeats(latest *cluster.Snapshot) {
	live := cluster.StoreIDs(cluster.FilterStores(latest.Stores, func(s *cluster.Store) bool { return s.Live(latest.ReadAt) }))
	slices.Sort(live)

	if !slices.Equal(live, m.live) {
		m.live = live
		m.requestDiagnosis()
	}
}

func (m *Monitor) isLive(id cluster.StoreID) bool { return slices.Contains(m.live, id) }

// requestDiagnosis makes the next poll refresh the diagnosis.
func (m *Monitor) requestDiagnosis() { m.nextDiagnosis = time.Time{} }

// earlyTombstoneError returns the error for a store that is gone while Regions still have a peer on it.
func earlyTombstoneError(sess *session.Session, w *progress.StoreWatch) error {
	if w.State == "" {
		regions := humanize.PluralWithVerb(w.Regions, "Region", "still has", "still have")
		err := fmt.Errorf("PD has no record of store %d, but %s a peer on it", w.ID, regions)

		return failure.Refused.Wrap(err,
			"keep its data; %v shows what to do with each peer", advice.Orphans.On(sess.ClusterArgs))
	}

	err := errors.New(w.Remaining.Sentence(&cluster.Store{ID: w.ID, Address: w.Address}))

	return failure.Refused.Wrap(err, "%s", w.Remaining.Advice())
}

// maxElections is how many leaders PD may have in a row while the stores stand still.
const maxElections = 3

// checkLeaderIsStable returns an error if the stores are stalled and the PD leader keeps changing. Each
// new leader starts over, and needs ten seconds even to mark an empty store Tombstone.
func (m *Monitor) checkLeaderIsStable(ctx context.Context, sess *session.Session) error {
	stalled := slices.ContainsFunc(m.watch.Leaving(), func(w progress.StoreWatch) bool { return w.IsStalled() })

	if !stalled || sess.Env.Now().Sub(m.electedAt) > time.Minute {
		m.leaders = nil
	}

	if !stalled {
		return nil
	}

	if members, err := sess.PD.Members(ctx); err == nil {
		if all := slices.Compact(append(m.leaders, members.Leader.Name)); len(all) > len(m.leaders) {
			m.leaders, m.electedAt = all, sess.Env.Now()
		}
	}

	if len(m.leaders) <= maxElections {
		return nil
	}

	return failure.Unreachable.New("the PD leader keeps changing",
		"to find the cause: %v", advice.PDHealth.On(sess.ClusterArgs))
}

const (
	// minDiagnosisInterval is the least time between two diagnoses.
	minDiagnosisInterval = time.Minute
	// diagnosisDelayFactor extends that interval to 20 times the duration of the last diagnosis, because
	// PD has to serialize all Regions of the stores for it.
	diagnosisDelayFactor = 20
)

// diagnose refreshes the diagnosis of the leaving stores if it is due. Errors are retried with the next
// diagnosis.
func (m *Monitor) diagnose(ctx context.Context, p *reconcile.Pass, latest *cluster.Snapshot) {
	env := &p.Session.Env
	leaving := slices.DeleteFunc(cluster.LeavingStores(latest), func(id cluster.StoreID) bool { return !m.watch.Has(id) })

	started := env.Now()
	if len(leaving) == 0 || started.Before(m.nextDiagnosis) {
		return
	}

	defer func() {
		now := env.Now()
		m.nextDiagnosis = now.Add(max(minDiagnosisInterval, diagnosisDelayFactor*now.Sub(started)))
	}()

	sess, err := p.Session.WithCurrentTopology().ReadOnce(ctx) // this command can have edited the topology
	if err != nil {
		return
	}

	snap := sess.Snap

	report, err := evidence.Diagnose(ctx, sess, snap, diagnose.CollectOptions{Stores: leaving})
	if err != nil {
		return
	}

	if spec := p.Spec(); spec.HasRebuild() { // it reports its own progress
		report.Rebuilds = lists.Without(report.Rebuilds, func(r advice.RebuildStatus) bool { return m.watch.Has(r.StoreID) })
	}

	m.watch.Report, m.diagnosed = report, snap

	wasRemediable := m.remediable
	plan := planUnblock(m.Operation, snap, report, sess.PD)

	m.remediable = m.Operation != "" && plan.PendingSteps() > 0
	if m.remediable {
		m.remediation = plan
	}

	// A stall that a remediation is about to end is explained only if it lasts until the next diagnosis.
	if m.remediable && !wasRemediable {
		return
	}

	for _, w := range m.watch.Leaving() {
		if m.unexplained[w.ID] {
			delete(m.unexplained, w.ID)
			m.sampler.ObserveDiagnosis(w.ID, diagnose.TopBlockingCauses(report))
			p.Report(reconcile.Stalled{Store: &w, Report: report})
		}
	}
}

// Unblock returns the task that cancels operators which cannot finish, and moves a Region where PD has
// stopped without a reason.
func (m *Monitor) Unblock() reconcile.Task {
	return reconcile.Task{
		Name: "unblock",
		Mode: reconcile.Optional,
		Due: func(stores reconcile.Stores) reconcile.Stores {
			if m.remediation == nil {
				return nil
			}

			return stores.In(job.Offline)
		},
		Run: reconcile.Retrying(func(ctx context.Context, p *reconcile.Pass) error {
			plan := m.remediation
			m.remediation = nil // if it fails, the next diagnosis finds it again

			return p.Apply(ctx, &reconcile.Change{Plan: plan})
		}),
	}
}

// advanceToTombstone ends the wait for the drained stores. It first removes them from the evict-leader scheduler,
// where PD would keep them forever.
func advanceToTombstone(ctx context.Context, p *reconcile.Pass) reconcile.Result {
	if p.Stores = p.Unfinished().In(job.Offline); len(p.Stores) == 0 {
		return reconcile.Done()
	}

	snap, err := p.Session.PD.Snapshot(ctx)
	if ctx.Err() != nil { // an interrupt leaves gaps in a snapshot
		return reconcile.Retry(ctx.Err())
	}

	if err != nil {
		return reconcile.Retry(err)
	}

	plan := planEvictLeaderRemoval(snap, p.Stores.IDs(), p.Session.PD)
	if err := p.Apply(ctx, &reconcile.Change{Plan: plan}); err != nil {
		return reconcile.Retry(err)
	}

	p.Advance(job.Tombstone, p.Stores)

	return reconcile.Done()
}
