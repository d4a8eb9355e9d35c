package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/failure"
	"ebb/internal/placement"
	"ebb/internal/session"
	"ebb/internal/tune"
	"ebb/internal/ui"
)

func newTuneCommand(env *Env) *cobra.Command {
	c := &cobra.Command{
		Use:        "tune",
		Short:      "Speed up a scale-in while queries stay fast",
		SuggestFor: []string{"limit", "limits", "speed", "store-limit"},
		Long: `PD moves 15 Regions a minute to each store by default, whatever the hardware. ebb tune
apply goes faster while all stores answer as usual. ebb scale-in --wait --tune does
the same from the beginning.

It starts at PD's own speed and measures how long writes take on each store. Then it
raises the store limits of the receivers step by step. If a store becomes slower, it
returns to PD's own speed, finds out whether the scale-in was the reason, and goes on.

PD knows only how long a store takes to write. Slower reads and queries that wait for
other reasons are not seen. Watch your application as well.

The limits are raised for 3 minutes at a time. If ebb is killed, PD returns to its own
speed by itself.` + exitStatus(ExitDone, ExitUsage),
		Example: "  ebb tune apply prod\n  ebb tune restore prod",
		Args:    noArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}

	c.AddCommand(newTuneApplyCommand(env), newTuneRestoreCommand(env))

	return c
}

func newTuneApplyCommand(env *Env) *cobra.Command {
	opts := scaleInOptions{changeOptions: changeOptions{keepsTopology: true}, wait: true}
	unlimited := false

	c := &cobra.Command{
		Use:   "apply [CLUSTER]",
		Short: "Speed up a scale-in that is running",
		Long: `Go as fast as the stores can beside their queries, until the scale-in is finished. The
command keeps running: it watches the stores, and prints a line for each new speed.
Ctrl-C returns to PD's own speed, and the scale-in continues.

With --max, the scale-in goes as fast as disks and networks can, whatever the stores
answer meanwhile. That is for a cluster that is not in use.` +
			changingStatus(ExitInProgress, ExitCancelled),
		Example: `  ebb tune apply prod
  ebb tune apply -t topology.yaml --max --timeout 2h --yes`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			opts.verb, opts.tune = "tune apply", tuneAuto
			if unlimited {
				opts.verb, opts.tune = "tune apply --max", tuneMax
			}

			return opts.run(c, env, args, opts.speedUp)
		},
	}

	opts.selection.registerCluster(c)
	opts.registerConfirm(c)
	opts.waitOptions.register(c)
	c.Flags().BoolVar(&unlimited, "max", false, "as fast as disks and networks can: for a cluster that is not in use")

	return c
}

// speedUp is scale-in --wait --tune for the stores that are leaving already.
func (o *scaleInOptions) speedUp(ctx context.Context, l *loop) error {
	l.take(l.target.LeavingNodes())
	if len(l.stores) == 0 {
		return failure.Refused.New(
			"tune apply: no scale-in is running",
			"start with: ebb scale-in "+l.target.Flags+" --wait --tune",
		)
	}

	return o.scaleIn(ctx, l)
}

func newTuneRestoreCommand(env *Env) *cobra.Command {
	opts := changeOptions{keepsTopology: true}
	c := &cobra.Command{
		Use:   "restore [CLUSTER]",
		Short: "Return to PD's own speed",
		Long: `Return a scale-in to PD's own speed at once, whoever has raised it and from which
machine. The command that raised it goes on waiting and leaves the speed alone.` +
			changingStatus(),
		Example: "  ebb tune restore prod\n  ebb tune restore -u http://10.0.1.1:2379 --dry-run",
		Args:    clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return opts.run(c, env, args, func(ctx context.Context, l *loop) error {
				l.take(l.target.LeavingNodes())

				return l.reach(ctx, onlyOne(planRestoring))
			})
		},
	}

	opts.selection.registerCluster(c)
	opts.registerConfirm(c)

	return c
}

// planRestoring proposes the change that ends the speed of whichever run has raised it.
func planRestoring(ctx context.Context, l *loop, _ []*storeProgress) (*proposal, error) {
	t := l.target

	raised, err := tune.ReadRaised(ctx, t.State, t.Env.Now())
	t.State.WarnIfLocal()

	if err != nil {
		return nil, failure.Inconclusive.Wrap(err, "")
	}

	if raised == nil {
		l.report.line("nothing to restore: no run of ebb has raised the speed")
		return new(proposal), nil
	}

	s := speedChange(t.Snap, "tune restore", "return to PD's own speed", func(ctx context.Context) error {
		l.env.running.Note = fmt.Sprintf("was %s, set by %s", render.Times(raised.Speed), raised.Actor)

		ctx, end := lastly(ctx)
		defer end()

		now, err := tune.ReadRaised(ctx, t.State, t.Env.Now()) // more can have been raised during the question
		if err != nil {
			return err
		}

		return cmp.Or(now, raised).Replace(ctx, nil, t.State, t.PD, t.Snap)
	})

	s.question = l.env.yesOrNo(s.plan, "Return to PD's own speed?")

	s.question.text = func(o *ui.Output) {
		o.Hang("", fmt.Sprintf("%s has set the speed since %s: %s",
			raised.Actor, raised.Since.Local().Format(time.TimeOnly), render.Times(raised.Speed)))
	}

	s.report = func(o change.Outcome) {
		if l.options.json() {
			l.report.step(o)
		} else if o.Err == nil {
			l.report.line("PD's own speed is back")
		}
	}

	return s, nil
}

// speedChange proposes a change that sets store limits. It takes no lock, and gets no line of its own.
func speedChange(snap *cluster.Snapshot, verb, text string, set func(context.Context) error) *proposal {
	plan := planOn(verb, snap)

	plan.Add(change.Step{
		Kind:  "set-speed",
		Text:  text,
		Aside: true,
		Waits: true, // PD drops by itself what an interrupt leaves
		Do:    func(ctx context.Context) (string, error) { return "", set(ctx) },
	})

	return &proposal{plan: plan, unlocked: true, report: func(change.Outcome) {}}
}

// speedText says in a plan what --tune is going to do. slow are the stores that limit the speed.
func speedText(t *session.Session, unlimited bool, slow []cluster.StoreID) string {
	why := tune.OwnOnly(t.Snap, unlimited)
	byHand := tune.Cannot(t.Snap) != "" || !t.Snap.TellsLatency()
	switch {
	case why != "" && byHand && len(slow) > 0 && t.Snap.LeaderURL() != "":
		own := tune.OwnLimit(t.Snap, slow[0]).AddPeer
		return fmt.Sprintf("not raised: %s. By hand, and back to %.0f at the end: %s store limit %d %.0f add-peer",
			why, own, t.PDCtlCommand(t.Snap.LeaderURL()), slow[0], 2*own)
	case why != "":
		return "not raised: " + why
	case unlimited:
		return "as fast as disks and networks can; queries will be slower"
	}

	return "raised step by step, while write latency stays as usual"
}

// tuner sets the speed of a scale-in while a loop waits for its end. Whatever fails here never ends
// the wait: PD returns to its own speed by itself.
type tuner struct {
	id        string
	unlimited bool

	// scope is nil until the first diagnosis has found the receivers.
	scope *tune.Scope
	pace  tune.Pace
	// since is the reading at which the speed was last changed, and judged when it was last decided on.
	since  *cluster.Snapshot
	judged time.Time

	// raised is what is in force, nil before it is set for the first time.
	raised *tune.Raised
	// why is the reason for the speed, until it was said.
	why string
	// over is set when another command has restored the speed.
	over bool
}

func newTuner(env *Env, unlimited bool) *tuner {
	return &tuner{
		id:        fmt.Sprintf("%s %d %d", env.Actor, env.PID, env.Now().UnixNano()),
		unlimited: unlimited,
	}
}

// join adds the moves of the tuner to a goal.
func (u *tuner) join(g *goal) {
	g.later = append(g.later, move{due: u.due, plan: u.plan, optional: true})
	g.last = u.planEnd
	g.waiting.interval = min(g.waiting.interval, tune.ReadEvery)
}

// due returns the stores that are leaving, once for each report of the stores.
func (u *tuner) due(l *loop) []*storeProgress {
	if u.over || l.latest == nil || l.env.Now().Sub(u.judged) < tune.ReadEvery {
		return nil
	}

	return l.at(offline)
}

// plan proposes the change that sets the speed, if that has to change or would expire.
func (u *tuner) plan(ctx context.Context, l *loop, _ []*storeProgress) (*proposal, error) {
	now := l.env.Now()
	u.judged = now

	if l.diagnosed == nil {
		return nil, errors.New(notSet + ": it is not known yet which stores receive the Regions")
	}

	speed := u.decide(l, l.latest)

	inForce := u.raised != nil && u.raised.Speed == speed && now.Sub(u.raised.Until) < tune.RenewEvery-tune.Life
	if inForce && u.why == "" {
		return new(proposal), nil
	}

	switch set, err := tune.ReadRaised(ctx, l.target.State, now); {
	case err != nil:
		return nil, fmt.Errorf(notSet+": %w", err)

	case set != nil && set.ID != u.id:
		l.report.once(set.Actor + " sets the speed already; this command takes over when that run ends")
		u.raised, u.pace = nil, tune.NewPace(now)

		return new(proposal), nil

	case set == nil && u.raised != nil && u.raised.Until.Round(0).After(now): // by the clock on the wall
		l.report.speed(1, "it was restored by another command")
		u.over = true

		return new(proposal), nil
	}

	raise := func(ctx context.Context) error { return u.raise(ctx, l, speed) }

	return speedChange(l.diagnosed, l.verb, render.Times(speed), raise), nil
}

const notSet = "could not set the speed"

// decide returns the speed for a reading of the stores.
func (u *tuner) decide(l *loop, stores *cluster.Snapshot) float64 {
	// The receivers change. That there are none is news only if Regions are stuck: there are none at
	// the very end either, or when the Regions could not be read.
	outlook := cmp.Or(l.watch.Report.Outlook, new(placement.Outlook))
	if u.scope == nil || len(outlook.Receivers) > 0 || outlook.Stay(0) > 0 {
		u.scope = tune.NewScope(l.diagnosed, outlook)
		if l.watch.Report.Outlook == nil {
			u.scope.Cannot = "the Regions could not be read"
		}
	}

	if u.since == nil {
		var movedUntil time.Time // a speed of before can still be felt
		if len(diagnose.Leaving(l.target.Snap)) > 0 {
			movedUntil = u.judged
		}

		u.since, u.pace = stores, tune.NewPace(movedUntil)
	}

	if u.unlimited && u.scope.Cannot == "" {
		if u.raised == nil || u.raised.Speed != tune.Unlimited {
			u.why, u.pace = "queries will be slower", tune.NewPace(u.judged)
		}

		return tune.Unlimited
	}

	before := u.pace.Speed()
	pace, why := u.pace.Step(u.judged, u.scope.Measure(u.since, stores, before))

	u.pace, u.why = pace, cmp.Or(why, u.why)
	if pace.Speed() != before {
		u.since = stores
	}

	return pace.Speed()
}

// raise sets the store limits of a speed, and says why.
func (u *tuner) raise(ctx context.Context, l *loop, speed float64) error {
	now, keys := u.judged, l.target.State

	before := cmp.Or(u.raised, &tune.Raised{Since: now})
	u.raised = &tune.Raised{
		ID:      u.id,
		Actor:   l.env.Actor,
		Since:   before.Since,
		Until:   now.Add(tune.Life),
		Speed:   speed,
		AddPeer: u.scope.Limits(speed),
	}

	if err := before.Replace(ctx, u.raised, keys, l.target.PD, l.diagnosed); err != nil {
		// The old limits can be in force still, and the next reading tries again.
		maps.Copy(u.raised.AddPeer, before.AddPeer)
		u.raised.Until = now

		return fmt.Errorf(notSet+": %w", err)
	}

	if u.why != "" {
		l.report.speed(speed, u.why)
		u.why = ""
	}

	return nil
}

// planEnd proposes the change that returns to PD's own speed.
func (u *tuner) planEnd(ctx context.Context, l *loop, _ []*storeProgress) (*proposal, error) {
	if u.over || u.raised == nil {
		return new(proposal), nil
	}

	keys := l.target.State

	switch now, err := tune.ReadRaised(ctx, keys, l.env.Now()); {
	case err != nil:
		return nil, fmt.Errorf("PD returns to its own speed within %s: %w", tune.Life, err)
	case now != nil && now.ID != u.id:
		return new(proposal), nil // another run sets the speed since this one was suspended
	}

	return speedChange(l.diagnosed, l.verb, render.Times(1), func(ctx context.Context) error {
		if err := u.raised.Replace(ctx, nil, keys, l.target.PD, l.diagnosed); err != nil {
			return fmt.Errorf("PD returns to its own speed within %s: %w", tune.Life, err)
		}

		if u.raised.Faster() {
			l.report.speed(1, "this command ends")
		}

		return nil
	}), nil
}
