package scalein

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/diagnose"
	"ebb/internal/drain"
	"ebb/internal/failure"
	"ebb/internal/job"
	"ebb/internal/limits"
	"ebb/internal/lists"
	"ebb/internal/placement"
	"ebb/internal/reconcile"
	"ebb/internal/session"
	"ebb/internal/tune"
	"ebb/pdclient/cluster"
)

// OpTuneRestore is the command of [RestoreSpeed].
const OpTuneRestore = "tune restore"

// RestorePlan is the plan of [RestoreSpeed].
type RestorePlan struct {
	*change.Plan
	Raised *tune.RaisedLimits `json:"-"`
}

// SpeedUp sets the speed of the running scale-ins until they are finished. It creates no job: the limits
// expire soon after the process ends.
func SpeedUp(ctx context.Context, r *reconcile.Reconciler, speed job.Speed, runtime Runtime) error {
	nodes := r.Session().LeavingNodes()
	if len(nodes) == 0 {
		start := advice.ScaleIn.On(r.Session().Flags).WithNodes("NODE").With(advice.Wait, advice.Tune)
		return failure.Refused.New("tune apply: no scale-in is running", advice.New("to start one: %v", start).Line())
	}

	o := &operation{Options: Options{Target: job.Tombstone, Speed: speed, Runtime: runtime}, name: "tune apply"}
	if speed == job.MaxSpeed {
		o.name += " --max"
	}

	return o.run(ctx, r, nodes)
}

// RestoreSpeed returns to PD's own speed, whichever process has raised it.
func RestoreSpeed(ctx context.Context, r *reconcile.Reconciler) error {
	sess := r.Session()

	raised, err := tune.ReadRaised(ctx, sess.State, sess.Env.Now())
	sess.State.WarnIfLocal()

	if err != nil {
		return failure.Inconclusive.Wrap(err, "")
	}

	if raised == nil {
		r.Reportf("nothing to restore: ebb has not raised the speed")
		return nil
	}

	c := speedChange(sess.Snap, OpTuneRestore, "restore PD's default speed", func(ctx context.Context) error {
		r.Note(fmt.Sprintf("was %s, set by %s", tune.DescribeSpeed(raised.Speed), raised.Actor))

		ctx, end := reconcile.CleanupContext(ctx)
		defer end()

		return tune.Restore(ctx, sess.State, newLimiter(ctx, sess), sess.Snap, sess.Env.Now())
	})
	confirmation := &reconcile.Confirmation{Plan: c.Plan, Change: c, Document: RestorePlan{c.Plan, raised}, Question: "Restore PD's default speed?"}

	if err := r.ApplyOnce(ctx, sess.LeavingNodes(), confirmation); err != nil {
		return err
	}

	r.Reportf("restored PD's default speed")

	return nil
}

// limiter sets the store limits that are not lowered. PD keeps one temporary value for each limit, so raising or
// restoring a lowered limit would end a cordon or a pause.
type limiter struct {
	pd      tune.Limiter
	lowered *limits.Record
}

func newLimiter(ctx context.Context, sess *session.Session) limiter {
	return limiter{sess.PD, sess.Throttles(ctx, sess.Snap)}
}

// SetStoreLimitTTL implements [tune.Limiter].
func (l limiter) SetStoreLimitTTL(ctx context.Context, id cluster.StoreID, t cluster.LimitType, rate float64, ttl time.Duration) error {
	if l.lowered.Find(id, t) != nil {
		return nil
	}

	return l.pd.SetStoreLimitTTL(ctx, id, t, rate, ttl)
}

// speedChange returns a change that sets store limits. It takes no lock, so that nothing can delay it.
func speedChange(snap *cluster.Snapshot, verb, text string, set func(context.Context) error) *reconcile.Change {
	plan := change.NewPlan(verb, snap)
	plan.Add(change.Step{
		Kind:  change.StepSetSpeed,
		Text:  text,
		Waits: true, // the limits expire if an interrupt leaves them
		Do:    func(ctx context.Context) (string, error) { return "", set(ctx) },
	})

	return &reconcile.Change{Plan: plan}
}

// describeSpeed returns the plan text for setting the speed. slow are the stores that limit it.
func describeSpeed(sess *session.Session, unlimited bool, slow []cluster.StoreID) string {
	snap := sess.Snap
	err := tune.CheckTunable(snap, unlimited)
	byHand := tune.CheckSupported(snap) != nil || !snap.HasWriteLatency()

	switch {
	case err != nil && byHand && len(slow) > 0 && snap.LeaderURL() != "":
		own := tune.ConfiguredLimit(snap, slow[0]).AddPeer

		return fmt.Sprintf("not raised: %s. To raise it manually (restore %.0f afterwards): %s store limit %d %.0f add-peer",
			err, own, sess.PDCtlCommand(snap.LeaderURL()), slow[0], 2*own)
	case err != nil:
		return "not raised: " + err.Error()
	case unlimited:
		return "as fast as disks and network allow; queries will be slower"
	}

	return "raised gradually while write latency stays normal"
}

// tuner sets the speed while a monitor follows a scale-in. Its failures never end the operation, because
// PD returns to its own speed by itself.
type tuner struct {
	// id identifies this process in the stored limits.
	id        string
	operation string
	speed     job.Speed
	env       *session.Env
	monitor   *drain.Monitor
	// isCordoned reports whether a store is to receive no Regions, so that its limits must not be raised.
	isCordoned func(cluster.StoreID) bool

	// scope is nil until a diagnosis has found the target stores.
	scope *tune.Scope
	pace  tune.Pace
	// baseline is the snapshot from the last change of speed. decidedAt is the time of the last decision.
	baseline  *cluster.Snapshot
	decidedAt time.Time

	// raised holds the limits in force, or nil before the first change.
	raised *tune.RaisedLimits
	// why is the reason for the speed, until it was reported.
	why string
	// stopped is set once another command has restored the speed, or the job no longer approves it.
	stopped bool
}

func newTuner(env *session.Env, monitor *drain.Monitor, operation string, speed job.Speed) *tuner {
	return &tuner{
		id:        fmt.Sprintf("%s %d %d", env.Actor, env.PID, env.Now().UnixNano()),
		operation: operation,
		speed:     speed,
		env:       env,
		monitor:   monitor,
		stopped:   speed == job.DefaultSpeed,
	}
}

// task returns the task that adjusts the speed, once for each report of the stores to PD.
func (t *tuner) task() reconcile.Task {
	return reconcile.Task{
		Name: "control-speed",
		Mode: reconcile.Optional,
		Due: func(stores reconcile.Stores) reconcile.Stores {
			if t.stopped || t.monitor.Latest() == nil || t.env.Now().Sub(t.decidedAt) < tune.ObserveInterval {
				return nil
			}

			return stores.In(job.Offline)
		},
		Run: reconcile.Retrying(func(ctx context.Context, p *reconcile.Pass) error {
			err := t.adjust(ctx, p)
			if partial, ok := errors.AsType[*change.PartialError](err); ok {
				err = partial.Err
			}

			if err != nil {
				return fmt.Errorf("could not set the speed: %w", err)
			}

			return nil
		}),
	}
}

// restoreTask returns the task that restores PD's own speed once all stores are Tombstone. Nothing watches
// the raised limits during the teardown that follows.
func (t *tuner) restoreTask() reconcile.Task {
	return reconcile.Task{
		Name: "restore-speed",
		Mode: reconcile.Optional,
		Due: func(stores reconcile.Stores) reconcile.Stores {
			if t.stopped || t.raised == nil || len(stores.In(job.Tombstone)) < len(stores) {
				return nil
			}

			return stores
		},
		Run: reconcile.Retrying(func(ctx context.Context, p *reconcile.Pass) error {
			return t.release(ctx, p, "all Regions have migrated")
		}),
	}
}

// adjust sets the speed, if it has to change or would expire.
func (t *tuner) adjust(ctx context.Context, p *reconcile.Pass) error {
	now := t.env.Now()
	t.decidedAt = now

	if t.speed = p.Spec().Speed; t.speed == job.DefaultSpeed {
		return t.restore(ctx, p)
	}

	_, diagnosed := t.monitor.Diagnosis()
	if diagnosed == nil {
		return errors.New("the target stores are not known yet")
	}

	speed := t.decide(p.Session.Snap)

	isInForce := t.raised != nil && t.raised.Speed == speed && now.Sub(t.raised.Until) < tune.RenewInterval-tune.LimitTTL
	if isInForce && t.why == "" {
		return nil
	}

	stored, err := tune.ReadRaised(ctx, p.Session.State, now)

	switch {
	case err != nil:
		return err

	case t.raised != nil && t.raised.Until.Round(0).After(now) && (stored == nil || stored.Restoring): // by the wall clock
		p.Report(reconcile.SpeedChanged{Times: 1, Why: "restored by another command"})
		t.stopped = true

		return nil

	case stored != nil && (stored.ID != t.id || stored.Restoring):
		p.ReportOnce(stored.Actor + " is already controlling the speed; this command will take over when that run ends")
		t.raised, t.pace = nil, tune.NewPace(now)

		return nil
	}

	return p.Apply(ctx, speedChange(diagnosed, t.operation, tune.DescribeSpeed(speed), func(ctx context.Context) error {
		return t.raise(ctx, p, stored != nil, speed)
	}))
}

// decide returns the speed for the latest snapshot of the stores. first is the snapshot of the session.
func (t *tuner) decide(first *cluster.Snapshot) float64 {
	report, diagnosed := t.monitor.Diagnosis()

	// Refresh the target stores. An empty set matters only if Regions are blocked: it is also empty at the
	// very end, and when the Regions could not be read.
	forecast := cmp.Or(report.Forecast, new(placement.Forecast))
	if t.scope == nil || len(forecast.TargetStores) > 0 || forecast.CountBlocked(0) > 0 {
		open := *forecast
		open.TargetStores = lists.Without(forecast.TargetStores, t.isCordoned)

		t.scope = tune.NewScope(diagnosed, &open)
		if report.Forecast == nil {
			t.scope.Err = errors.New("could not read the Regions")
		}
	}

	latest := t.monitor.Latest()

	if t.baseline == nil {
		var movedUntil time.Time // an earlier speed can still affect the latency
		if len(diagnose.LeavingStores(first)) > 0 {
			movedUntil = t.decidedAt
		}

		t.baseline, t.pace = latest, tune.NewPace(movedUntil)
	}

	if t.speed == job.MaxSpeed && t.scope.Err == nil {
		if t.raised == nil || t.raised.Speed != tune.Unlimited {
			t.why, t.pace = "queries will be slower", tune.NewPace(t.decidedAt)
		}

		return tune.Unlimited
	}

	before := t.pace.Speed()
	pace, why := t.pace.Step(t.decidedAt, t.scope.Measure(t.baseline, latest, before))

	t.pace, t.why = pace, cmp.Or(why, t.why)
	if pace.Speed() != before {
		t.baseline = latest
	}

	return pace.Speed()
}

// raise sets the store limits of a speed, and reports why. isOwner is set if the stored limits were this
// tuner's a moment ago.
func (t *tuner) raise(ctx context.Context, p *reconcile.Pass, isOwner bool, speed float64) error {
	now, sess := t.decidedAt, p.Session
	_, diagnosed := t.monitor.Diagnosis()

	before := cmp.Or(t.raised, &tune.RaisedLimits{Since: now})
	t.raised = &tune.RaisedLimits{
		ID:      t.id,
		Actor:   t.env.Actor,
		Since:   before.Since,
		Until:   now.Add(tune.LimitTTL),
		Speed:   speed,
		AddPeer: t.scope.Limits(speed),
	}

	switch err := before.Replace(ctx, t.raised, isOwner, sess.State, newLimiter(ctx, sess), diagnosed); {
	case errors.Is(err, tune.ErrRestored):
		p.Report(reconcile.SpeedChanged{Times: 1, Why: "restored by another command"})
		t.stopped = true

	case errors.Is(err, tune.ErrTaken): // the next pass reports who has taken over
		t.raised = nil

	case err != nil: // the old limits can still be in force, and the next pass retries
		maps.Copy(t.raised.AddPeer, before.AddPeer)
		t.raised.Until = now

		return err

	case t.why != "":
		p.Report(reconcile.SpeedChanged{Times: speed, Why: t.why})
		t.why = ""
	}

	return nil
}

// restore calls release at the end of the command.
func (t *tuner) restore(ctx context.Context, p *reconcile.Pass) error {
	return t.release(ctx, p, "this command is exiting")
}

// release returns to PD's own speed and reports why, unless another process sets the speed by now.
func (t *tuner) release(ctx context.Context, p *reconcile.Pass, why string) error {
	if t.stopped || t.raised == nil {
		return nil
	}

	t.stopped = true
	sess := p.Session
	_, diagnosed := t.monitor.Diagnosis()

	return p.Apply(ctx, speedChange(diagnosed, t.operation, tune.DescribeSpeed(1), func(ctx context.Context) error {
		ctx, end := reconcile.CleanupContext(ctx) // there is no second attempt after an interrupt
		defer end()

		switch err := t.raised.Release(ctx, sess.State, newLimiter(ctx, sess), diagnosed, t.env.Now()); {
		case errors.Is(err, tune.ErrTaken):
		case err != nil:
			return fmt.Errorf("PD will return to its default speed within %s: %w", tune.LimitTTL, err)
		case t.raised.IsAboveDefault():
			p.Report(reconcile.SpeedChanged{Times: 1, Why: why})
		}

		return nil
	}))
}
