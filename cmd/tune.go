package cmd

import (
	"context"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/operation/scalein"

	"github.com/spf13/cobra"

	"ebb/internal/operation/throttle"
)

func newTuneCommand(env *Env) *cobra.Command {
	c := &cobra.Command{
		Use:        "tune",
		Short:      "Speed up a scale-in while monitoring latency",
		SuggestFor: []string{"limit", "limits", "speed", "store-limit"},
		Long: `Speed up a scale-in as long as the write latency of the stores stays normal. By
default, PD migrates 15 Regions per minute to each store, regardless of the
hardware. For a running scale-in, use ebb tune apply. For a new one, use
ebb scale-in --wait --tune.

ebb starts at PD's default speed and measures the write latency of each store.
It then raises the store limits of the target stores in steps. If a store slows
down, ebb returns to the default speed, determines whether the scale-in was the
cause, and continues.

PD reports only write latency. ebb cannot detect slower reads, or queries that
are delayed for other reasons, so monitor your application as well.

Each raised limit expires after 3 minutes unless ebb renews it. If ebb is
killed, PD returns to its default speed automatically.` + exitStatus(ExitDone, ExitUsage),
		Example: `  # Speed up the running scale-in
  ebb tune apply prod

  # Return to PD's default speed
  ebb tune restore prod`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}

	c.AddCommand(newTuneApplyCommand(env), newTuneRestoreCommand(env))

	return c
}

func newTuneApplyCommand(env *Env) *cobra.Command {
	opts := watchOptions{changeOptions: changeOptions{keepsTopology: true}}
	unlimited := false

	c := &cobra.Command{
		Use:   "apply [CLUSTER]",
		Short: "Speed up a running scale-in",
		Long: `Raise the speed of a running scale-in as long as the write latency stays normal.
The command runs until the scale-in is finished. It monitors the stores, and
prints a line each time it changes the speed.

Ctrl-C is safe: the scale-in continues at PD's default speed.

With --max, Regions migrate as fast as the disks and the network allow,
regardless of latency. Use it only on an idle cluster.` +
			changeExitStatus(ExitInProgress, ExitCancelled),
		Example: `  # Speed up the running scale-in
  ebb tune apply prod

  # Use the maximum speed for up to two hours, without confirmation
  ebb tune apply -t topology.yaml --max --timeout 2h --yes`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			speed := job.AutoSpeed
			if unlimited {
				speed = job.MaxSpeed
			}

			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return scalein.SpeedUp(ctx, r, speed, opts.runtime(nil))
			})
		},
	}

	opts.selection.registerCluster(c)
	opts.registerConfirm(c)
	opts.waitOptions.register(c)
	opts.registerNotify(c)
	c.Flags().BoolVar(&unlimited, "max", false, "ignore latency and use the maximum speed (for idle clusters only)")

	return c
}

func newTuneRestoreCommand(env *Env) *cobra.Command {
	opts := changeOptions{keepsTopology: true}
	c := &cobra.Command{
		Use:   "restore [CLUSTER]",
		Short: "Restore PD's default speed",
		Long: `Immediately return a scale-in to PD's default speed, no matter who raised the
speed or from which machine. The command that raised it keeps waiting, but no
longer changes the speed.` +
			changeExitStatus(),
		Example: `  # Restore PD's default speed
  ebb tune restore prod

  # Preview the change, using a PD address
  ebb tune restore -u http://10.0.1.1:2379 --dry-run`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return opts.run(c, env, args, throttle.RestoreSpeed)
		},
	}

	opts.selection.registerCluster(c)
	opts.registerConfirm(c)

	return c
}
