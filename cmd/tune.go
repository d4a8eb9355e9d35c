package cmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/analysis/advice"
	"ebb/internal/cli/ui"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/window"
	"ebb/internal/operation/scalein"
	"ebb/internal/operation/throttle"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

type tuneOptions struct {
	changeOptions
	waitOptions
	pace  paceFlags
	reset bool
}

// tuneDocument is printed by ebb tune without a change.
type tuneDocument struct {
	envelope
	// Stores is empty if PD runs with store-limit-version v2.
	Stores []limits.StoreLimits `json:"stores"`
	// Speed is omitted unless a process controls the speed.
	Speed *limits.Speed `json:"speed,omitempty"`
	// Limits reports whether each pause, window, rate and cordon is in force.
	Limits []limits.Status `json:"limits,omitempty"`
}

func newTuneCommand(env *Env) *cobra.Command {
	opts := tuneOptions{changeOptions: changeOptions{keepsTopology: true}}

	c := &cobra.Command{
		Use:        "tune [CLUSTER] [-N NODE[,NODE]]",
		Short:      "Speed up or slow down a scale-in, or show the store limits",
		SuggestFor: []string{"limit", "limits", "rate", "rate-limit", "slow", "speed", "store-limit", "throttle", "window"},
		Long: `Change how fast and when a running scale-in migrates Regions. Without flags,
show the store limits that are in force, and who set them.

--speed auto raises the limits in steps while the write latency of the stores
stays normal. ebb cannot detect slower reads, so monitor your application too.
--speed max ignores latency; use it only on an idle cluster. With both, ebb runs
until the stores are Tombstone. Ctrl-C restores the configured speed.

--rate sets a rate limit, and --window a window; "none" removes them. Both yield
to repairs. If no other ebb process applies them, this one keeps running.
A window is "[DAYS] HH:MM-HH:MM [ZONE]"; separate several with semicolons.

--reset ends the speed, the rate limit and the window, and restores the store
limits that a killed process has left. To end a pause, run ebb resume.` +
			changeExitStatus(ExitInProgress, ExitCancelled),
		Example: `  # Speed up the running scale-in
  ebb tune prod --speed auto

  # Migrate at most 5 Regions per minute, and only on weekday nights
  ebb tune prod --rate 5 --window "Mon-Fri 22:00-06:00 Asia/Shanghai"

  # Return to the configured limits
  ebb tune prod --reset`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error { return opts.tune(c, env, args) },
	}

	opts.pace.register(c)
	c.Flags().BoolVar(&opts.reset, "reset", false, "restore the configured store limits")
	opts.changeOptions.register(c)
	opts.waitOptions.register(c)
	opts.registerNotify(c)

	for _, name := range []string{"speed", "rate", "window"} {
		c.MarkFlagsMutuallyExclusive("reset", name)
	}

	return c
}

func (o *tuneOptions) tune(c *cobra.Command, env *Env, args []string) error {
	speed, schedule, err := o.pace.parse(c, o.adviceArgs(env, args))
	if err != nil {
		return err
	}

	if speed != job.DefaultSpeed {
		return o.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
			return scalein.SpeedUp(ctx, r, scalein.Options{Names: o.nodes, Speed: speed, Schedule: schedule, Runtime: o.runtime()})
		})
	}

	opts := throttle.TuneOptions{Names: o.nodes, Schedule: schedule, RestoresSpeed: o.pace.speed != "", Resets: o.reset}

	if schedule.IsRestrictive() {
		return o.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
			return scalein.SlowDown(ctx, r, opts, o.runtime())
		})
	}

	for _, name := range []string{"timeout", "interval", "notify"} {
		if c.Flags().Changed(name) {
			return failure.InvalidInput.New("--"+name+" has no effect, because this command does not wait", "remove --%s", name)
		}
	}

	if o.pace == (paceFlags{}) && !o.reset {
		return o.showLimits(c.Context(), env, args)
	}

	return o.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error { return throttle.Tune(ctx, r, opts) })
}

func (o *tuneOptions) showLimits(ctx context.Context, env *Env, args []string) error {
	o.Mutating = false

	sess, err := o.read(ctx, env, args)
	if err != nil {
		return err
	}

	nodes, err := sess.FindStores(o.nodes)
	if err != nil {
		return err
	}

	own := sess.Limits(ctx, sess.Snap)
	if err := throttle.CheckRecord(sess, own); err != nil {
		return err
	}

	temporary, err := sess.PD.TemporaryStoreLimits(ctx)
	if err != nil {
		env.Warnf("could not read the temporary limits of other tools: %v", err)
	}

	all := own.ListStores(sess.Snap, temporary)
	if err := cmp.Or(own.Err, sess.Snap.Unread[cluster.FieldLimits]); err != nil && len(all) > 0 {
		return failure.Inconclusive.Wrap(fmt.Errorf("read the store limits: %w", err), "")
	}

	doc := tuneDocument{envelope: newEnvelope("tune", env.clusterID()), Stores: []limits.StoreLimits{}, Speed: own.Speed(), Limits: own.Statuses()}

	for _, s := range all {
		if len(nodes) == 0 || slices.Contains(session.StoreIDs(nodes), s.ID) {
			doc.Stores = append(doc.Stores, s)
		}
	}

	if err := o.show(ctx, env, doc, func(out *ui.Output) { render.StoreLimits(out, doc.Stores, doc.Speed, own.Now) }); err != nil {
		return err
	}

	throttle.NoteLimits(sess, lists.Where(doc.Limits, func(s limits.Status) bool { return s.Effect != limits.InForce }))

	if own.IsEmpty() && len(all) > 0 && len(sess.LeavingNodes()) > 0 {
		env.Hintf("to speed up the scale-in: %v", advice.Tune.On(sess.ClusterArgs).With(advice.Speed(string(job.AutoSpeed))))
	}

	return nil
}

// paceFlags are --speed, --rate and --window, which scale-in and tune share.
type paceFlags struct{ speed, rate, window string }

// noLimit is the value that removes a window or a rate limit.
const noLimit = "none"

// speeds has the values of --speed.
var speeds = map[string]job.Speed{"default": job.DefaultSpeed, "auto": job.AutoSpeed, "max": job.MaxSpeed}

func registerSpeed(c *cobra.Command, value *string) {
	c.Flags().StringVar(value, "speed", "", "`SPEED`: default, auto or max (slows SQL)")
	completeValues(c, "speed", slices.Sorted(maps.Keys(speeds))...)
}

func parseSpeed(c *cobra.Command, value string) (job.Speed, error) {
	speed, isKnown := speeds[value]
	if !isKnown && c.Flags().Changed("speed") {
		return speed, failure.InvalidInput.Wrap(fmt.Errorf("unknown speed %.40q", value),
			"use --speed auto to speed up while latency stays normal, --speed max to ignore latency, or --speed default")
	}

	return speed, nil
}

func (f *paceFlags) register(c *cobra.Command) {
	registerSpeed(c, &f.speed)
	c.Flags().StringVar(&f.rate, "rate", "", "rate limit: `N` Regions/min from each store")
	c.Flags().StringVar(&f.window, "window", "", "migrate only in `WINDOW`, such as 22:00-06:00")
}

func (f *paceFlags) parse(c *cobra.Command, clusterArgs advice.ClusterArgs) (speed job.Speed, s throttle.Schedule, err error) {
	if speed, err = parseSpeed(c, f.speed); err != nil {
		return speed, s, err
	}

	s.SetWindow = c.Flags().Changed("window")
	s.SetRate = c.Flags().Changed("rate")

	if s.SetWindow && f.window != noLimit {
		if s.Window, err = window.Parse(f.window); err != nil {
			return speed, s, failure.InvalidInput.Wrap(err, `for example: --window "Mon-Fri 22:00-06:00 Asia/Shanghai"`)
		}
	}

	if s.SetRate && f.rate != noLimit {
		rate, err := strconv.ParseUint(f.rate, 10, 20)
		if err != nil || rate < limits.MinRate {
			return speed, s, failure.InvalidInput.Wrap(fmt.Errorf("invalid rate limit %.40q", f.rate),
				"specify a whole number of Regions per minute, at least 1; to stop the migration, use %v",
				advice.Pause.On(clusterArgs))
		}

		s.Rate = float64(rate)
	}

	return speed, s, nil
}
