package cmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/operation/throttle"
)

// maxPause is the longest pause. A forgotten one must not keep a store Offline for good.
const maxPause = 7 * 24 * time.Hour

type pauseOptions struct {
	changeOptions
	duration time.Duration
	until    string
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

To end the pause early, run ebb resume.` + changeExitStatus(),
		Example: `  # Pause all scale-ins for two hours
  ebb pause prod --for 2h --reason "flash sale"

  # Pause the scale-in of one store until 18:00
  ebb pause prod -N 10.0.1.7:20160 --until 18:00`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			until, err := opts.endTime(opts.adviceArgs(env, args), env.Now())
			if err != nil {
				return err
			}

			pause := throttle.PauseOptions{For: opts.duration, Reason: opts.reason}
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
	c.Flags().DurationVar(&opts.duration, "for", time.Hour, "pause for `DURATION`")
	c.Flags().StringVar(&opts.until, "until", "", "pause until `TIME`: 18:00, \"2026-03-02 18:00\" or RFC 3339")
	c.MarkFlagsMutuallyExclusive("for", "until")

	return c
}

func (o *pauseOptions) endTime(clusterArgs advice.ClusterArgs, now time.Time) (time.Time, error) {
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
			"a pause must last between 10 seconds and 7 days; to cancel the scale-in, use %v",
			advice.CancelOffline.On(clusterArgs).WithNodes(o.nodes...))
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
