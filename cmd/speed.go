package cmd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"ebb/cmd/render"
	"ebb/internal/cluster"
	"ebb/internal/record"
	"ebb/internal/tune"
	"ebb/internal/ui"
)

// tuner sets the speed of a scale-in while a command waits for its end. Whatever fails
// here never ends the wait: PD returns to its own speed by itself.
type tuner struct {
	env       *Env
	target    *target
	report    *reporter
	unlimited bool

	id       string
	pace     tune.Pace
	progress tune.Progress
	// plan and snap are read again after a while: the receivers change.
	plan    *tune.Plan
	snap    *cluster.Snapshot
	planned time.Time
	// raised is what is in force, nil before it is set for the first time.
	raised   *tune.Raised
	adjusted time.Time
	why      string // of the speed, until it was said
	// over is set when someone else has restored the speed.
	over bool
}

// replanAfter is how long the receivers of a plan are taken for granted.
const replanAfter = 5 * time.Minute

func newTuner(env *Env, t *target, r *reporter, snap *cluster.Snapshot, unlimited bool) *tuner {
	return &tuner{
		env:       env,
		target:    t,
		report:    r,
		unlimited: unlimited,
		id:        fmt.Sprintf("%s %d %d", env.Actor, env.PID, env.Now().UnixNano()),
		snap:      snap,
	}
}

// set sets the speed for a reading of the stores. A nil tuner leaves it to PD.
func (u *tuner) set(ctx context.Context, stores []cluster.Store, at time.Time) {
	if u == nil {
		return
	}

	now := u.env.Now()

	first := u.report.frame == nil && !u.report.out.json() // the wait has to say first what it is about
	if u.over || first || now.Sub(u.adjusted) < tune.LookEvery {
		return
	}

	u.adjusted = now
	if err := u.adjust(ctx, now, stores, at); err != nil && ctx.Err() == nil {
		u.report.once(fmt.Sprintf("could not set the speed, trying again: %v", err))
	}
}

// adjust sets the speed if it has to change, or would expire.
func (u *tuner) adjust(ctx context.Context, now time.Time, stores []cluster.Store, at time.Time) error {
	if u.plan == nil || now.Sub(u.planned) > replanAfter {
		if err := u.replan(ctx, now); err != nil {
			return err
		}
	}

	speed := u.decide(now, stores, at)

	inForce := u.raised != nil && u.raised.Speed == speed && now.Sub(u.raised.Until) < tune.RenewEvery-tune.Life
	if inForce && u.why == "" {
		return nil
	}

	if ours, err := u.ours(ctx, now); err != nil || !ours {
		return err
	}

	if err := u.raise(ctx, now, speed); err != nil {
		return err
	}

	if u.why != "" {
		u.report.speed(speed, u.why)
		u.why = ""
	}

	return nil
}

// raise sets the store limits of a speed.
func (u *tuner) raise(ctx context.Context, now time.Time, speed float64) error {
	before := u.raised
	u.raised = &tune.Raised{
		ID:      u.id,
		Actor:   u.env.Actor,
		Since:   now,
		Until:   now.Add(tune.Life),
		Speed:   speed,
		AddPeer: u.plan.Limits(speed),
	}

	if before != nil {
		u.raised.Since = before.Since
	}

	err := u.raised.Raise(ctx, u.keys(), u.target.pd, u.snap, before)
	if err == nil {
		return nil
	}

	u.raised.Until = now // to try again

	for id, rate := range cmp.Or(before, u.raised).AddPeer {
		if _, listed := u.raised.AddPeer[id]; !listed {
			u.raised.AddPeer[id] = rate // it can be in force still
		}
	}

	return err
}

// decide returns the speed for a reading of the stores.
func (u *tuner) decide(now time.Time, stores []cluster.Store, at time.Time) float64 {
	if u.unlimited && u.plan.Cannot == "" {
		if u.raised == nil {
			u.why = "queries will be slower"
		}

		return tune.Unlimited
	}

	before := u.pace.Speed()
	reading := u.plan.Read(at, stores, &u.progress, before)
	reading.Unknown = cmp.Or(u.plan.Cannot, reading.Unknown)
	next, why := u.pace.Step(now, reading)
	u.pace, u.why = next, cmp.Or(why, u.why)
	if next.Speed() != before {
		u.progress.Begin(at, stores)
	}

	return next.Speed()
}

func (u *tuner) keys() record.Keys { return u.env.record(u.target, clusterIDOf(u.snap)) }

func (u *tuner) replan(ctx context.Context, now time.Time) error {
	snap, err := u.env.snapshot(ctx, u.target)
	if err != nil {
		return err
	}

	plan, err := u.env.planSpeed(ctx, u.target, snap)
	if err != nil {
		return err
	}

	if u.plan == nil {
		since := now
		if len(cluster.StoresThat(u.snap.Stores, (*cluster.Store).Leaving)) == 0 {
			since = time.Time{} // nothing moved before
		}

		u.pace = tune.NewPace(since, plan.Most)
		u.progress.Begin(snap.ReadAt, snap.Stores)
	}

	u.snap, u.plan, u.planned = snap, plan, now

	return nil
}

// ours reports whether this run may set the speed. Another one may do so already, or have
// restored what this one has set.
func (u *tuner) ours(ctx context.Context, now time.Time) (bool, error) {
	raised, err := tune.ReadRaised(ctx, u.keys(), now)
	switch {
	case err != nil:
		return false, err
	case raised != nil && raised.ID != u.id:
		u.report.once(fmt.Sprintf("%s sets the speed already; this command takes over when that run ends",
			raised.Actor))
		u.raised, u.pace = nil, tune.NewPace(now, u.plan.Most)
		return false, nil
	case raised == nil && u.raised != nil && u.raised.Until.Round(0).After(now): // by the clock on the wall, as the record
		u.over = true
		u.report.line("%s  PD's own speed from now on: it was restored by another command", now.Format(time.TimeOnly))
		return false, nil
	}

	return true, nil
}

// end returns to PD's own speed, also after an interrupt.
func (u *tuner) end(ctx context.Context) {
	if u == nil || u.over || u.raised == nil {
		return
	}

	ctx, end := lastly(ctx)
	defer end()

	if now, err := tune.ReadRaised(ctx, u.keys(), u.env.Now()); err == nil && now != nil && now.ID != u.id {
		return // another run sets the speed since this one was suspended
	}

	if err := u.raised.Restore(ctx, u.keys(), u.target.pd, u.snap); err != nil {
		u.report.line("PD returns to its own speed within %s: %v", tune.Life, err)
	}
}

// speed reports a new speed and its reason.
func (r *reporter) speed(times float64, why string) {
	r.show(render.Event{Type: "speed", Speed: &render.SpeedEvent{Times: times, Why: why}}, func(o *ui.Output) error {
		return o.Hang("",
			ui.Clean(fmt.Sprintf("%s  %s: %s", r.env.Now().Format(time.TimeOnly), render.Times(times), why)))
	})
}
