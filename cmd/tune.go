package cmd

import (
	"context"

	"ebb/internal/job"
	"ebb/internal/reconcile"
	"ebb/internal/scalein"

	"github.com/spf13/cobra"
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
	opts := watchOptions{changeOptions: changeOptions{keepsTopology: true}}
	unlimited := false

	c := &cobra.Command{
		Use:   "apply [CLUSTER]",
		Short: "Speed up a scale-in that is running",
		Long: `Go as fast as the stores can beside their queries, until the scale-in is finished. The
command keeps running: it watches the stores, and prints a line for each new speed.
Ctrl-C returns to PD's own speed, and the scale-in continues.

With --max, the scale-in goes as fast as disks and networks can, whatever the stores
answer meanwhile. That is for a cluster that is not in use.` +
			changeExitStatus(ExitInProgress, ExitCancelled),
		Example: `  ebb tune apply prod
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
	c.Flags().BoolVar(&unlimited, "max", false, "as fast as disks and networks can: for a cluster that is not in use")

	return c
}

func newTuneRestoreCommand(env *Env) *cobra.Command {
	opts := changeOptions{keepsTopology: true}
	c := &cobra.Command{
		Use:   "restore [CLUSTER]",
		Short: "Return to PD's own speed",
		Long: `Return a scale-in to PD's own speed at once, whoever has raised it and from which
machine. The command that raised it goes on waiting and leaves the speed alone.` +
			changeExitStatus(),
		Example: "  ebb tune restore prod\n  ebb tune restore -u http://10.0.1.1:2379 --dry-run",
		Args:    clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return opts.run(c, env, args, scalein.RestoreSpeed)
		},
	}

	opts.selection.registerCluster(c)
	opts.registerConfirm(c)

	return c
}
