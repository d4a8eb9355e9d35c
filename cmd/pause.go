package cmd

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/window"
	"ebb/internal/operation/throttle"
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
		Short:      "Pause a scale-in for a limited time",
		SuggestFor: []string{"hold", "stop", "suspend"},
		Long: `Pause the migration of Regions until a given time. You can pause any scale-in
from any machine, including one started by tiup. Without -N, ebb pauses all
scale-ins.

Regions that have already migrated stay where they are, and queued stores do not
start. A few more Regions migrate after the command returns. The pause does not
apply to Regions of at most 1 MiB; the plan shows how many there are.

A pause lowers a store limit, which can also delay the repair of Regions. For
this reason, ebb refuses to pause while a store is down or a Region is missing a
replica. If that happens during the pause, any running job, ebb watch, or the
next command that changes a store lifts the pause. A job applies it again after
the repair. If ebb is not running, repairs can be delayed until the pause ends.

To end the pause early, run ebb unpause. ebb resume does not end a pause.` + changeExitStatus(),
		Example: `  # Pause all scale-ins for two hours
  ebb pause prod --for 2h --reason "flash sale"

  # Pause the scale-in of one store until 18:00
  ebb pause prod -N 10.0.1.7:20160 --until 18:00`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			until, err := opts.endTime(env.Now())
			if err != nil {
				return err
			}

			pause := throttle.PauseOptions{For: opts.duration, Reason: opts.reason, Risks: opts.risks}
			if opts.until != "" {
				pause.Until = until
			}

			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				pause.Names = opts.nodes
				return throttle.Pause(ctx, r, pause)
			})
		},
	}

	opts.register(c)
	registerRisks(c, &opts.risks)
	c.Flags().DurationVar(&opts.duration, "for", time.Hour, "pause for `DURATION`")
	c.Flags().StringVar(&opts.until, "until", "", "pause until `TIME`: 18:00, \"2026-03-02 18:00\" or RFC 3339")
	c.MarkFlagsMutuallyExclusive("for", "until")

	return c
}

func (o *pauseOptions) endTime(now time.Time) (time.Time, error) {
	until := now.Add(o.duration)

	if o.until != "" {
		var ok bool
		if until, ok = parseFutureTime(o.until, now); !ok {
			return until, failure.InvalidInput.Wrap(fmt.Errorf("invalid --until time %.40q", o.until),
				`use a time such as 18:00, "2026-03-02 18:00" or 2026-03-02T18:00:00+08:00`)
		}
	}

	if length := until.Sub(now); length < 10*time.Second || length > maxPause {
		return until, failure.InvalidInput.Wrap(fmt.Errorf("cannot pause until %s", limits.FormatTime(until, now)),
			"a pause must last between 10 seconds and 7 days; to cancel the scale-in, use ebb cancel-offline")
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
		Long: `End a pause early, no matter who started it. Without -N, ebb ends all pauses.
Any window or rate cap stays in effect; to change those, run ebb throttle.

This command also restores the limits that a killed ebb process left lowered.` + changeExitStatus(),
		Example: `  # End all pauses
  ebb unpause prod

  # End the pause of one store, without confirmation
  ebb unpause prod -N 10.0.1.7:20160 --yes`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return throttle.Unpause(ctx, r, opts.nodes)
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
		Long: `Change when and how fast a running scale-in migrates Regions. The ebb scale-in
or ebb resume process that runs it applies the change within seconds. Without
-N, the change applies to all scale-ins. To remove a window or a rate cap, use
the value "none".

The format of a window is "[DAYS] HH:MM-HH:MM [ZONE]". Separate multiple periods
with semicolons. A period that crosses midnight belongs to the day on which it
starts. The default time zone is the local one.

ebb lifts the limits while a store is down or a Region is missing a replica. If
ebb is killed, PD returns to its default speed within 3 minutes, even outside
the window.` + changeExitStatus(),
		Example: `  # Migrate Regions only on weekday nights
  ebb throttle prod --window "Mon-Fri 22:00-06:00 Asia/Shanghai"

  # Migrate at most 5 Regions per minute from each store
  ebb throttle prod --rate 5

  # Remove the window and the rate cap
  ebb throttle prod --window none --rate none`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			schedule, err := flags.parse()
			if err != nil {
				return err
			}

			if schedule == (throttle.Schedule{}) {
				return failure.InvalidInput.New("nothing to change", "specify --window or --rate")
			}

			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return throttle.SetSchedule(ctx, r, opts.nodes, schedule, risks)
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
	c.Flags().StringVar(&f.window, "window", "", "migrate Regions only during `WINDOW`, such as \"Mon-Fri 22:00-06:00 Asia/Shanghai\"")
	c.Flags().StringVar(&f.rate, "rate", "", "migrate at most `N` Regions per minute from each store; more if they are 20 MiB or smaller")
}

func (f *scheduleFlags) parse() (s throttle.Schedule, err error) {
	s.SetWindow, s.SetRate = f.window != "", f.rate != ""

	if s.SetWindow && f.window != noLimit {
		if s.Window, err = window.Parse(f.window); err != nil {
			return s, failure.InvalidInput.Wrap(err, `for example: --window "Mon-Fri 22:00-06:00 Asia/Shanghai"`)
		}
	}

	if s.SetRate && f.rate != noLimit {
		rate, err := strconv.ParseUint(f.rate, 10, 20)
		if err != nil || rate < limits.MinRate {
			return s, failure.InvalidInput.Wrap(fmt.Errorf("invalid rate %.40q", f.rate),
				"specify a whole number of Regions per minute, at least 1; to stop the migration, use ebb pause")
		}

		s.Rate = float64(rate)
	}

	return s, nil
}
