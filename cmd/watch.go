package cmd

import (
	"context"

	"ebb/internal/engine/reconcile"

	"github.com/spf13/cobra"

	"ebb/internal/operation/watch"
)

type watchOptions struct {
	changeOptions
	waitOptions
}

func newWatchCommand(env *Env) *cobra.Command {
	opts := watchOptions{changeOptions: changeOptions{keepsTopology: true, yes: true, limits: reconcile.LiftsLimits}} // watch never prompts
	c := &cobra.Command{
		Use:        "watch [CLUSTER]",
		Short:      "Follow a scale-in until it is finished",
		SuggestFor: []string{"monitor", "progress", "wait"},
		Long: `Show the progress of a scale-in until it is finished. A store is finished when
it is Tombstone in PD and no Region has a peer on it. ebb then removes the
store's evict-leader scheduler.

You can run this command from any machine. Without -N, ebb follows all stores
that are being scaled in or rebuilt, and waits for those that a running job has
queued. It exits with 7 if no process runs that job.

While a store has failed, the first line counts the Regions that lack live
replicas. Without -N, ebb checks the Regions once nothing is left to follow. It
exits with 3 if they have lacked live replicas for a minute, have no majority,
or have peers on a removed store, and with 5 if it cannot tell.

If Regions need repair, this command lifts the store limits that ebb has
lowered, such as a pause. It does not lower them again.

After Ctrl-C, PD continues the migration, and a pause stays in force. This
command then no longer lifts store limits or removes the scheduler.` +
			readExitStatus(ExitRefused, ExitInconclusive, ExitInProgress, ExitPartial, ExitLocked, ExitCancelled),
		Example: `  # Follow all running scale-ins
  ebb watch prod

  # Follow one store for up to two hours, with JSON output
  ebb watch -t topology.yaml -N 10.0.1.7:20160 --timeout 2h -o json`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return watch.Run(ctx, r, opts.nodes, watch.Options{Timeout: opts.timeout, Interval: opts.interval, Reporter: opts.reporter})
			})
		},
	}

	opts.selection.register(c)
	opts.waitOptions.register(c)
	opts.registerNotify(c)
	opts.outputOptions.register(c)

	return c
}
