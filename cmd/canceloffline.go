package cmd

import (
	"context"

	"ebb/internal/reconcile"
	"ebb/internal/scalein"

	"github.com/spf13/cobra"
)

func newCancelOfflineCommand(env *Env) *cobra.Command {
	opts := changeOptions{picker: cancelPicker, keepsTopology: true}
	c := &cobra.Command{
		Use:        "cancel-offline [CLUSTER] -N NODE[,NODE]",
		Short:      "Cancel a scale-in and set the stores Up again",
		SuggestFor: []string{"cancel-delete", "recommission", "undo"},
		Long: `Set stores that are Offline back to Up. Regions that are still on them stay there. ebb
also restores what the scale-in changed: the store limits, which PD forgets when its
leader changes, the evict-leader scheduler, and the offline mark in the topology. Without
-N, a terminal offers the Offline stores to choose from.

The stores are also taken out of their jobs (see ebb jobs), whether or not a process is
running them. Cancelling a queued store affects only that store. Cancelling a store that
has started also stops the queue of its job.

A store that is Tombstone, or was removed by force, cannot be set Up again. If a job is
still to delete its data, ebb cancels that deletion and exits with 8.` +
			changeExitStatus(),
		Example: `  ebb cancel-offline prod -N 10.0.1.7:20160
  ebb cancel-offline -t topology.yaml -N 4 --dry-run -o json`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				names, err := opts.resolveNodeNames(ctx, env, r.Session())
				if err != nil {
					return err
				}

				return scalein.Cancel(ctx, r, names)
			})
		},
	}

	opts.register(c)

	return c
}
