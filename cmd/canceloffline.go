package cmd

import (
	"context"

	"github.com/spf13/cobra"

	"ebb/internal/engine/reconcile"
	"ebb/internal/operation/canceloffline"
)

func newCancelOfflineCommand(env *Env) *cobra.Command {
	opts := changeOptions{picker: cancelPicker, keepsTopology: true}
	c := &cobra.Command{
		Use:        "cancel-offline [CLUSTER] -N NODE[,NODE]",
		Short:      "Cancel a scale-in and set the stores Up again",
		SuggestFor: []string{"abort", "cancel-delete", "online", "recommission", "rollback", "undo"},
		Long: `Set Offline stores back to Up. The Regions that have not migrated yet stay on
them. Without -N, you can select the stores from a list in a terminal.

ebb also reverts the other changes of the scale-in. It restores the store
limits, which PD loses when its leader changes. It removes the evict-leader
scheduler and the offline mark in the topology.

The stores are removed from their jobs (see ebb display), whether or not a process
is running those jobs. Cancelling a queued store affects only that store.
Cancelling a store that has started also stops the queue of its job. To scale in
a cancelled store, add the --override that ebb scale-in prints.

A store that is Tombstone or was force-removed cannot be set Up again. If a job
is waiting to delete its data, ebb cancels the deletion and exits with status 8.
The other named stores are still cancelled.` +
			changeExitStatus(),
		Example: `  # Cancel the scale-in of a store
  ebb cancel-offline prod -N 10.0.1.7:20160

  # Preview the cancellation for store 4, as JSON
  ebb cancel-offline -t topology.yaml -N 4 --dry-run -o json`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				names, err := opts.resolveNodeNames(ctx, env, r)
				if err != nil {
					return err
				}

				return canceloffline.Run(ctx, r, names)
			})
		},
	}

	opts.register(c)

	return c
}
