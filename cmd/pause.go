package cmd

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/failure"
	"ebb/internal/reconcile"
	"ebb/internal/scalein"
	"ebb/internal/throttle"
	"ebb/internal/window"
)

// maxPause is the longest pause. A forgotten one must not keep a store Offline for good.
const maxPause = 7 * 24 * time.Hour

type pauseOptions struct {
	changeOptions
	duration time.Duration
	until    string
	risks    []string
}

func newPauseCommand(env *Env) *cobra.Command {
	opts := pauseOptions{changeOptions: changeOptions{keepsTopology: true}}

	c := &cobra.Command{
		Use:        "pause [CLUSTER] [-N NODE[,NODE]]",
		Short:      "Pause a scale-in for some time",
		SuggestFor: []string{"hold", "stop", "suspend"},
		Long: `Stop the migration of Regions until a given time. This works from any machine and for
any scale-in, also one that tiup has started. The Regions that have moved stay where they
are, and queued stores do not start. A few Regions still leave after the command, and
empty Regions are not stopped. Without -N, all scale-ins are paused.

A pause lowers a store limit, which can also delay the repair of a Region. So ebb refuses
to pause while a store is down or a Region lacks a replica. A running ebb scale-in, resume
or watch lifts the pause when that happens. Without such a process, the pause can delay
repairs until it ends.

The pause ends at its time, or with ebb unpause. ebb resume does not end it.` + changeExitStatus(),
		Example: `  ebb pause prod --for 2h --reason "flash sale"
  ebb pause prod -N 10.0.1.7:20160 --until 18:00`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			until, err := opts.endTime(env.Now())
			if err != nil {
				return err
			}

			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return scalein.Pause(ctx, r, scalein.PauseOptions{Names: opts.nodes, Until: until, Reason: opts.reason, Risks: opts.risks})
			})
		},
	}

	opts.register(c)
	registerRisks(c, &opts.risks)
	c.Flags().DurationVar(&opts.duration, "for", time.Hour, "pause for this `DURATION`")
	c.Flags().StringVar(&opts.until, "until", "", "pause until this `TIME`: 18:00, \"2026-03-02 18:00\" or RFC 3339")
	c.MarkFlagsMutuallyExclusive("for", "until")

	return c
}

func (o *pauseOptions) endTime(now time.Time) (time.Time, error) {
	until := now.Add(o.duration)

	if o.until != "" {
		var ok bool
		if until, ok = parseFutureTime(o.until, now); !ok {
			return until, failure.InvalidInput.Wrap(fmt.Errorf("invalid time --until %.40q", o.until),
				`write it as 18:00, "2026-03-02 18:00" or 2026-03-02T18:00:00+08:00`)
		}
	}

	if length := until.Sub(now); length < 10*time.Second || length > maxPause {
		return until, failure.InvalidInput.Wrap(fmt.Errorf("cannot pause until %s", throttle.FormatTime(until, now)),
			"a pause lasts between 10 seconds and 7 days; to end the scale-in, use ebb cancel-offline")
	}

	return until, nil
}

// parseFutureTime parses a time in the zone of now. A time of day means its next occurrence.
func parseFutureTime(text string, now time.Time) (time.Time, bool) {
	if clock, err := time.Parse("15:04", text); err == nil {
		t := time.Date(now.Year(), now.Month(), now.Day(), clock.Hour(), clock.Minute(), 0, 0, now.Location())
		if !t.After(now) {
			t = t.AddDate(0, 0, 1)
		}

		return t, true
	}

	for _, layout := range []string{"2006-01-02 15:04", time.RFC3339} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, true
		}
	}

	return time.Time{}, false
}

func newUnpauseCommand(env *Env) *cobra.Command {
	opts := changeOptions{keepsTopology: true}

	c := &cobra.Command{
		Use:   "unpause [CLUSTER] [-N NODE[,NODE]]",
		Short: "End the pause of a scale-in",
		Long: `End a pause before its time, whoever has started it. A window and a rate cap stay in
force; change them with ebb throttle. Without -N, all pauses end.

On a PD whose store limits do not expire, this also restores the limits that a killed
ebb has left lowered.` + changeExitStatus(),
		Example: "  ebb unpause prod\n  ebb unpause prod -N 10.0.1.7:20160 --yes",
		Args:    clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return scalein.Unpause(ctx, r, opts.nodes)
			})
		},
	}

	opts.register(c)

	return c
}

func newThrottleCommand(env *Env) *cobra.Command {
	var (
		opts  = changeOptions{keepsTopology: true}
		flags scheduleFlags
		risks []string
	)

	c := &cobra.Command{
		Use:        "throttle [CLUSTER] [-N NODE[,NODE]]",
		Short:      "Change the window or the rate cap of a scale-in",
		SuggestFor: []string{"limit", "slow", "window"},
		Long: `Change when and how fast the Regions of a running scale-in move. The ebb scale-in or
ebb resume that runs it applies the change within seconds. The value none removes a
window or a cap. Without -N, all scale-ins are changed.

A window is "[DAYS] HH:MM-HH:MM [ZONE]". A period that runs over midnight belongs to the
day on which it starts. Separate several periods with a semicolon. The zone defaults to
that of this machine.

ebb lifts the limits while a store is down or a Region lacks a replica. If ebb dies, PD
returns to its own speed within 3 minutes, also outside the window.` + changeExitStatus(),
		Example: `  ebb throttle prod --window "Mon-Fri 22:00-06:00 Asia/Shanghai"
  ebb throttle prod --rate 5
  ebb throttle prod --window none --rate none`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			schedule, err := flags.parse()
			if err != nil {
				return err
			}

			if schedule == (scalein.Schedule{}) {
				return failure.InvalidInput.New("nothing to change", "give --window or --rate")
			}

			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return scalein.Throttle(ctx, r, opts.nodes, schedule, risks)
			})
		},
	}

	opts.register(c)
	flags.register(c)
	registerRisks(c, &risks)

	return c
}

// scheduleFlags are --window and --rate.
type scheduleFlags struct{ window, rate string }

// noLimit is the value that removes a window or a rate cap.
const noLimit = "none"

func (f *scheduleFlags) register(c *cobra.Command) {
	c.Flags().StringVar(&f.window, "window", "", "move Regions only in this `WINDOW`, such as \"Mon-Fri 22:00-06:00 Asia/Shanghai\"")
	c.Flags().StringVar(&f.rate, "rate", "", "move at most this `NUMBER` of Regions a minute from each store")
}

func (f *scheduleFlags) parse() (s scalein.Schedule, err error) {
	s.SetWindow, s.SetRate = f.window != "", f.rate != ""

	if s.SetWindow && f.window != noLimit {
		if s.Window, err = window.Parse(f.window); err != nil {
			return s, failure.InvalidInput.Wrap(err, `for example: --window "Mon-Fri 22:00-06:00 Asia/Shanghai"`)
		}
	}

	if s.SetRate && f.rate != noLimit {
		rate, err := strconv.ParseUint(f.rate, 10, 20)
		if err != nil || rate < throttle.MinRate {
			return s, failure.InvalidInput.Wrap(fmt.Errorf("invalid rate %.40q", f.rate),
				"give a whole number of Regions a minute, at least 1; to stop the migration, use ebb pause")
		}

		s.Rate = float64(rate)
	}

	return s, nil
}
