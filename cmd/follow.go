package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/failure"
	"ebb/internal/lists"
	"ebb/internal/session"
)

// waitOptions are the flags of every verb that waits.
type waitOptions struct {
	timeout  time.Duration
	interval time.Duration
}

func (w *waitOptions) register(c *cobra.Command) {
	c.Flags().DurationVar(&w.timeout, "timeout", 0, "stop waiting after this time (0: never); the scale-in continues")
	c.Flags().DurationVar(&w.interval, "interval", 2*time.Second, "time between two readings of PD")
}

// following is what a loop knows of the stores that PD empties.
type following struct {
	watch   decommission.Watch
	sampler *session.Sampler

	// latest has the stores as they were just read; nil if none is leaving, or PD does not answer.
	latest *cluster.Snapshot
	// away is why PD could not be read, nil while it answers. lost is when that first failed.
	away error
	lost time.Time
	// leaders are those that PD had during a standstill, one after the other, and elected is when the
	// last one came.
	leaders []string
	elected time.Time

	// diagnosed is the reading of PD that watch.Report was made from, and nextDiagnosis when
	// to find out again what the Regions wait for.
	diagnosed     *cluster.Snapshot
	nextDiagnosis time.Time
	// cure makes PD go on where it would not by itself for a long time; nil if nothing is in
	// its way. cured is set if the latest diagnosis has found one.
	cure  *change.Plan
	cured bool
}

// The moves of every verb that waits until stores are Tombstone.
var (
	// unblocking cancels operators that wait in vain, and moves a Region where PD has stopped for
	// no reason.
	unblocking = move{due: blockedStores, plan: planUnblocking, optional: true}
	// releasing removes the evict-leader schedulers of the stores, which PD would keep for ever.
	releasing = move{due: emptiedStores, plan: planReleasing}
)

// read reads and shows how far the stores are that PD empties, and once a minute what their Regions
// wait for.
func (l *loop) read(ctx context.Context) {
	l.latest = nil
	if !l.agreed || l.destination < offline {
		return
	}

	// That others have taken a store out is verified, by the watch or by the guards of prune.
	if gone := lists.Where(l.at(found), (*storeProgress).hasLeft); l.destination == removed {
		l.advance(gone, tombstone)
	} else {
		l.advance(gone, offline)
	}

	l.follow(ctx)
	if len(l.watch.Stores) == 0 {
		return
	}

	now := new(cluster.Snapshot)

	var err error
	if now.Stores, now.ReadAt, err = l.target.PD.Stores(ctx); err == nil {
		err = cmp.Or(l.observe(ctx, now), l.steady(ctx))
	}

	if ctx.Err() == nil && (err == nil) != (l.away == nil) {
		l.lost = l.env.Now()
		l.report.contact(err)
	}

	l.away = err
	if err == nil && !l.watch.Done() {
		l.latest = now
	}
}

// steady is an error while the stores stand still and PD's leader keeps changing. Each new leader
// begins anew, and needs ten seconds even to make an empty store Tombstone.
func (l *loop) steady(ctx context.Context) error {
	stands := slices.ContainsFunc(l.watch.Leaving(), func(w decommission.StoreWatch) bool { return w.Stands() })

	if !stands || l.env.Now().Sub(l.elected) > time.Minute {
		l.leaders = nil
	}

	if !stands {
		return nil
	}

	if m, err := l.target.PD.Members(ctx); err == nil {
		if all := slices.Compact(append(l.leaders, m.Leader.Name)); len(all) > len(l.leaders) {
			l.leaders, l.elected = all, l.env.Now()
		}
	}

	if len(l.leaders) <= 3 {
		return nil
	}

	return failure.Unreachable.New("its leader changes again and again", "find out why with: ebb pd health "+l.target.Flags)
}

// follow begins to watch the stores that have become Offline.
func (l *loop) follow(ctx context.Context) {
	begun := lists.Where(l.at(offline), func(s *storeProgress) bool { return !l.watch.Has(s.id) })
	if len(begun) == 0 {
		return
	}

	if l.sampler == nil {
		l.sampler = session.NewSampler(&l.target.Env, l.target.Snap, l.waiting.interval)
	}

	l.watch.Stores = append(l.watch.Stores, l.target.StoreWatches(ctx, nodesOf(begun))...)
}

// observe takes a reading of the stores, and shows what has happened since the last one.
func (l *loop) observe(ctx context.Context, now *cluster.Snapshot) error {
	// Where others have begun with a store meanwhile, their cancel is seen too.
	for _, s := range lists.Where(l.at(found), (*storeProgress).isUp) {
		if store := now.Store(s.id); store != nil && store.Leaving() {
			l.advance([]*storeProgress{s}, offline)
		}
	}

	l.follow(ctx)

	if !l.watch.Done() {
		l.advanced = l.env.Now()
	}

	l.diagnose(ctx, now)
	l.sampler.ObserveLatency(now.Stores, now.ReadAt)

	events, err := l.watch.Update(ctx, l.target.PD, now, l.env.Now())
	l.report.progress(&l.watch, events, l.awaited())

	for _, e := range events {
		l.sampler.RecordEvent(e)
		l.halt(e.Store)

		if e.Type == decommission.EventStalled || e.Type == decommission.EventMoving { // the reason is another one now
			l.nextDiagnosis = time.Time{}
			l.store(e.Store.ID).unexplained = e.Store.Stands()
		}
	}

	return err
}

const (
	// diagnoseEvery is the least time between two diagnoses of a wait.
	diagnoseEvery = time.Minute
	// diagnosePause: the pause is 20 times as long as the last diagnosis took, as PD writes all
	// Regions of the stores for it.
	diagnosePause = 20
)

// diagnose finds out what the leaving stores wait for, if that is due. What cannot be read is left
// to the next diagnosis.
func (l *loop) diagnose(ctx context.Context, now *cluster.Snapshot) {
	leaving := slices.DeleteFunc(diagnose.Leaving(now), func(id cluster.StoreID) bool { return !l.watch.Has(id) })

	t, begun := l.target, l.env.Now()
	if len(leaving) == 0 || begun.Before(l.nextDiagnosis) {
		return
	}

	defer func() {
		now := l.env.Now()
		l.nextDiagnosis = now.Add(max(diagnoseEvery, diagnosePause*now.Sub(begun)))
	}()

	t.ReloadTopology() // this command can have changed the file

	snap, err := t.Snapshot(ctx)
	if err != nil {
		return
	}

	report, err := t.DiagnoseLeaving(ctx, snap, leaving)
	if err != nil {
		return
	}

	l.watch.Report, l.diagnosed = report, snap

	// A stall that a cure is about to end is explained only if it lasts until the next diagnosis.
	cure, tried := decommission.PlanUnblock(l.verb, snap, report, t.PD), l.cured
	l.cured = l.verb != "" && cure.Changes() > 0
	if l.cured {
		l.cure = cure
	}

	for _, w := range l.watch.Leaving() {
		if s := l.store(w.ID); s.unexplained && (tried || !l.cured) {
			s.unexplained = false
			l.sampler.ObserveDiagnosis(w.ID, report)
			l.report.diagnosis(&w, report)
		}
	}
}

// awaited says what the loop waits for, below the first line of progress.
func (l *loop) awaited() string {
	stores := cluster.Agree(len(l.watch.Leaving()), "store", "is", "are")

	text := "waiting until " + stores + " Tombstone. Ctrl-C is safe"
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

func planUnblocking(_ context.Context, l *loop, _ []*storeProgress) (*proposal, error) {
	cure := l.cure
	l.cure = nil // if it fails, the next diagnosis finds it again

	return &proposal{plan: cure}, nil
}

// emptiedStores are those that were watched, once none of them is leaving any more.
func emptiedStores(l *loop) []*storeProgress {
	if !l.watch.Done() {
		return nil
	}

	return l.ready(l.at(offline))
}

func planReleasing(ctx context.Context, l *loop, stores []*storeProgress) (*proposal, error) {
	snap, err := l.target.PD.Snapshot(ctx)
	if err := cmp.Or(ctx.Err(), err); err != nil { // an interrupt leaves gaps in a snapshot
		return nil, err
	}

	plan := decommission.PlanFinish(snap, idsOf(stores), l.target.PD)

	return &proposal{plan: plan, done: l.advancing(stores, tombstone)}, nil
}

// halt drops a store that has not left as it should, and those that have not begun to.
func (l *loop) halt(w *decommission.StoreWatch) {
	name := cluster.StoreName(w.ID, w.Address)

	switch {
	case w.Phase == decommission.PhaseCameBack:
		err := fmt.Errorf("%s is %s again: its scale-in was cancelled", name, w.State)
		l.halted = cmp.Or[error](l.halted, failure.Cancelled.Wrap(err, "ebb audit says who cancelled it"))
	case w.Phase != decommission.PhaseEarlyTombstone:
		return
	case w.State == "":
		regions := cluster.Agree(w.Regions, "Region", "still has", "still have")
		err := fmt.Errorf("PD has no record of store %d, but %s a peer on it", w.ID, regions)
		l.halted = failure.Refused.Wrap(err, "keep its data; ebb orphans says what to do with each peer")
	default:
		err := errors.New(w.Remaining.Sentence(&cluster.Store{ID: w.ID, Address: w.Address}))
		l.halted = failure.Refused.Wrap(err, w.Remaining.Advice())
	}

	for _, s := range l.stores {
		s.dropped = s.dropped || s.id == w.ID || s.point == found && s.isUp()
	}
}

// store returns the progress of a store of the loop.
func (l *loop) store(id cluster.StoreID) *storeProgress {
	return l.stores[slices.Index(idsOf(l.stores), id)]
}

// watchCommand is the command that follows the stores of the loop.
func (l *loop) watchCommand() string {
	return fmt.Sprintf("ebb watch %s -N %s", l.target.Flags, strings.Join(session.NodeNames(nodesOf(l.stores)), ","))
}
