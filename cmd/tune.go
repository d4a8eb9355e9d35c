package cmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/analysis/advice"
	"ebb/internal/cli/ui"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/operation/throttle"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

type tuneOptions struct {
	changeOptions
	waitOptions
	speed string
	reset bool
}

// tuneDocument is printed by ebb tune without a change.
type tuneDocument struct {
	envelope
	// Stores is empty if PD runs with store-limit-version v2.
	Stores []limits.StoreLimits `json:"stores"`
	// Speed is omitted unless a process controls the speed.
	Speed *limits.Speed `json:"speed,omitempty"`
	// Limits reports whether each pause and cordon is in force.
	Limits []limits.Status `json:"limits,omitempty"`
}

func newTuneCommand(env *Env) *cobra.Command {
	opts := tuneOptions{changeOptions: changeOptions{keepsTopology: true}}

	c := &cobra.Command{
		Use:        "tune [CLUSTER] [-N NODE[,NODE]]",
		Short:      "Speed up a scale-in, or show the store limits",
		SuggestFor: []string{"limit", "limits", "rate", "rate-limit", "slow", "speed", "store-limit", "throttle"},
		Long: `Change how fast a running scale-in migrates Regions. Without flags, show the
store limits that are in force, and who set them.

--speed auto raises the limits in steps while the write latency of the stores
stays normal. ebb cannot detect slower reads, so monitor your application too.
--speed max ignores latency; use it only on an idle cluster. With both, ebb runs
until the stores are Tombstone. Ctrl-C restores the configured speed.

--speed default returns to the configured speed. --reset also restores the store
limits that a killed process has left. To end a pause, run ebb resume. To slow a
scale-in down, see ebb help migration.` +
			changeExitStatus(ExitInProgress, ExitCancelled),
		Example: `  # Speed up the running scale-in
  ebb tune prod --speed auto

  # Return to the configured limits
  ebb tune prod --reset`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error { return opts.tune(c, env, args) },
	}

	registerSpeed(c, &opts.speed)
	c.Flags().BoolVar(&opts.reset, "reset", false, "restore the configured store limits")
	opts.changeOptions.register(c)
	opts.waitOptions.register(c)
	opts.registerNotify(c)
	c.MarkFlagsMutuallyExclusive("reset", "speed")

	return c
}

func (o *tuneOptions) tune(c *cobra.Command, env *Env, args []string) error {
	speed, err := parseSpeed(c, o.speed)
	if err != nil {
		return err
	}

	if speed != job.DefaultSpeed {
		return o.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
			return throttle.SpeedUp(ctx, r, throttle.SpeedOptions{Names: o.nodes, Speed: speed, Timeout: o.timeout, Interval: o.interval})
		})
	}

	for _, name := range []string{"timeout", "interval", "notify"} {
		if c.Flags().Changed(name) {
			return failure.InvalidInput.New("--"+name+" has no effect, because this command does not wait", "remove --%s", name)
		}
	}

	if o.speed == "" && !o.reset {
		return o.showLimits(c.Context(), env, args)
	}

	return o.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
		return throttle.Tune(ctx, r, throttle.TuneOptions{Names: o.nodes, Resets: o.reset})
	})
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

// speeds has the values of --speed.
var speeds = map[string]job.Speed{"default": job.DefaultSpeed, "auto": job.AutoSpeed, "max": job.MaxSpeed}

func registerSpeed(c *cobra.Command, value *string) {
	c.Flags().StringVar(value, "speed", "",
		"migrate at this `SPEED`: default (PD's limits), auto (faster while write latency stays normal) or max (slows SQL)")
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
