package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/topology/file"
)

// following is what a loop knows of the stores that PD empties.
type following struct {
	watch   decommission.Watch
	sampler *sampler

	// nextDiagnosis is when to find out again what their Regions wait for.
	nextDiagnosis time.Time
	// cure makes PD go on where it would not by itself for a long time; nil if nothing is in
	// its way.
	cure *change.Plan
	// stalls are not explained yet, as a cure was about to end them.
	stalls map[cluster.StoreID]decommission.Event
}

// The moves of every verb that waits until stores are Tombstone.
var (
	// unblocking cancels operators that wait in vain, and moves a Region where PD has stopped for
	// no reason.
	unblocking = move{due: blockedStores, plan: planUnblocking, optional: true}
	// releasing removes the evict-leader schedulers of the stores, which PD would keep for ever.
	releasing = move{due: emptiedStores, plan: planReleasing}
)

// read reads how far the stores are that PD empties, and once a minute what their Regions wait for.
func (l *loop) read(ctx context.Context) *decommission.Observation {
	if !l.agreed {
		return new(decommission.Observation)
	}

	// That others have taken a store out is verified, by the watch or by the guards of prune.
	if gone := those(l.at(found), (*storeProgress).hasLeft); l.destination == removed {
		l.advance(gone, tombstone)
	} else {
		l.advance(gone, offline)
	}

	l.follow(ctx)

	if len(l.watch.Stores) == 0 {
		return new(decommission.Observation)
	}

	now := l.watch.Observe(ctx, l.target.pd, l.env.Now)
	if now.Err != nil {
		return &now
	}

	// Where others have begun with a store meanwhile, their cancel is seen too.
	stores := cluster.IndexStores(now.Stores)

	l.advance(those(l.at(found), func(s *storeProgress) bool {
		return s.isUp() && stores[s.id] != nil && stores[s.id].Leaving()
	}), offline)

	l.follow(ctx)

	l.sampler.read(now.Stores, now.ReadAt)
	now.Report = l.diagnose(ctx, now.Stores)

	return &now
}

// follow begins to watch the stores that have become Offline.
func (l *loop) follow(ctx context.Context) {
	begun := those(l.at(offline), func(s *storeProgress) bool { return !l.watch.Has(s.id) })
	if len(begun) == 0 {
		return
	}

	if l.sampler == nil {
		l.sampler = newSampler(l.env, l.target, l.snap, l.interval)
		l.stalls = make(map[cluster.StoreID]decommission.Event)
	}

	// Whoever needs the record says why it cannot be read.
	before, _ := l.env.leaving(ctx, l.target, clusterIDOf(l.snap))

	for _, s := range begun {
		w := decommission.StoreWatch{
			ID:             s.id,
			Phase:          decommission.PhaseLeaving,
			InitialRegions: before[s.id].Regions,
		}

		if s.Instance != nil {
			w.Node = s.Instance.ID
		}

		l.watch.Stores = append(l.watch.Stores, w)
	}
}

const (
	// diagnoseEvery is the least time between two diagnoses of a wait.
	diagnoseEvery = time.Minute
	// diagnosePause: the pause is 20 times as long as the last diagnosis took, as PD writes all
	// Regions of the stores for it.
	diagnosePause = 20
)

// diagnose returns what the stores wait for. It is nil until that is due, and when it could not
// be read: the next diagnosis comes soon.
func (l *loop) diagnose(ctx context.Context, stores []cluster.Store) *diagnose.Report {
	leaving := cluster.StoresThat(stores, func(s *cluster.Store) bool {
		return s.Leaving() && l.watch.Has(s.ID)
	})

	begun := l.env.Now()
	if len(leaving) == 0 || begun.Before(l.nextDiagnosis) {
		return nil
	}

	defer func() {
		now := l.env.Now()
		l.nextDiagnosis = now.Add(max(diagnoseEvery, diagnosePause*now.Sub(begun)))
	}()

	t := l.target

	snap, err := l.env.snapshot(ctx, t)
	if err != nil {
		return nil
	}

	if t.file != nil { // this command can have changed it since it was read
		if now, err := file.Load(t.file.Path); err == nil {
			t.topology = now.Topology
		}
	}

	report, err := l.env.lookInto(ctx, t, snap, cluster.StoreIDs(leaving))
	if err != nil {
		return nil
	}

	if cure := decommission.PlanUnblock(l.verb, snap, report, t.pd); l.verb != "" && cure.Changes() > 0 {
		l.cure = cure
	}

	return report
}

// show tells what has happened since the last reading. A store that stands still, or goes on, is
// diagnosed once more for the reason.
func (l *loop) show(ctx context.Context, now *decommission.Observation) {
	if len(l.watch.Stores) == 0 {
		return
	}

	if !l.watch.Done() {
		l.advanced = now.At
	}

	var events []decommission.Event
	l.watch, events = l.watch.Step(*now)

	turned := slices.ContainsFunc(events, func(e decommission.Event) bool {
		return e.Type == decommission.EventStalled || e.Type == decommission.EventMoving
	})
	if turned {
		l.nextDiagnosis = time.Time{}

		if report := l.diagnose(ctx, now.Stores); report != nil {
			l.watch.Report = report
		}
	}

	for _, e := range events {
		l.report.event(l.watch, e, l.awaited())
		l.sampler.event(e)
		l.noteStall(e, now.Report != nil && !turned)
	}

	if why, ok := errors.AsType[*decommission.UnfinishedError](l.watch.Verdict()); ok {
		l.halt(why)
	}

	if l.watch.Done() {
		l.report.waited(l.watch.Stores, nil)
	}
}

// noteStall explains a stall at once. One for which there is a cure is explained only if it lasts until
// the next diagnosis.
func (l *loop) noteStall(e decommission.Event, diagnosed bool) {
	if e.Store == nil {
		return
	}

	stall, unexplained := l.stalls[e.Store.ID]

	switch {
	case e.Type == decommission.EventStalled && l.cure != nil:
		l.stalls[e.Store.ID] = e
	case e.Type == decommission.EventStalled:
		l.explain(e)
	case e.Type == decommission.EventMoving:
		delete(l.stalls, e.Store.ID)
	case unexplained && diagnosed:
		delete(l.stalls, e.Store.ID)
		l.explain(stall)
	}
}

// explain shows what a store that stands still waits for.
func (l *loop) explain(stall decommission.Event) {
	if report := l.watch.Report; report != nil {
		l.sampler.diagnosed(stall.Store.ID, report)
		l.report.diagnosis(stall, report)
	}
}

// awaited says what the loop waits for, below the first line of progress.
func (l *loop) awaited() string {
	leaving := 0

	for i := range l.watch.Stores {
		if !l.watch.Stores[i].Phase.Final() {
			leaving++
		}
	}

	text := fmt.Sprintf("waiting until %s Tombstone. Ctrl-C is safe", cluster.Agree(leaving, "store", "is", "are"))
	if l.verb == "" {
		return text
	}

	return text + "; " + l.env.again(l.resume)
}

// blockedStores are those for which a diagnosis has found a cure.
func blockedStores(l *loop) []*storeProgress {
	if l.cure == nil {
		return nil
	}

	return l.at(offline)
}

func planUnblocking(_ context.Context, l *loop) (*step, error) {
	cure := l.cure
	l.cure = nil // if it fails, the next diagnosis finds it again

	return &step{plan: cure}, nil
}

// emptiedStores are those that were watched, once none of them is leaving any more.
func emptiedStores(l *loop) []*storeProgress {
	if !l.watch.Done() {
		return nil
	}

	return l.ready(l.at(offline))
}

func planReleasing(ctx context.Context, l *loop) (*step, error) {
	stores := emptiedStores(l)

	snap, err := l.target.pd.Snapshot(ctx)
	if err := cmp.Or(ctx.Err(), err); err != nil { // an interrupt leaves gaps in a snapshot
		return nil, err
	}

	plan := decommission.PlanFinish(snap, idsOf(stores), l.target.pd)

	return &step{plan: plan, done: l.advancing(stores, tombstone)}, nil
}

// halt drops the stores that did not leave as they should, and those that have not begun to.
func (l *loop) halt(why *decommission.UnfinishedError) {
	l.halted = why

	for _, s := range l.stores {
		if why.Has(s.id) || s.point == found && s.isUp() {
			s.dropped = true
		}
	}
}
