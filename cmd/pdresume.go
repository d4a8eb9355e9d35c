package cmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/pdrecover"
	"ebb/internal/reconcile"
)

type pdResumeOptions struct {
	changeOptions
	wait  time.Duration
	risks []string
	// offline are the IDs of dropped stores to set Offline.
	offline []uint
}

func newPDResumeCommand(env *Env) *cobra.Command {
	opts := pdResumeOptions{changeOptions: changeOptions{keepsTopology: true, skipsInitialRead: true}}

	c := &cobra.Command{
		Use:   "resume [CLUSTER]",
		Short: "Resume scheduling after a restore",
		Long: `After ebb pd restore PD neither moves nor removes anything. This command waits until all
stores send heartbeats and PD knows all Regions, and then sets the limits of scheduling as
they were. Stores that were being scaled in are Up until then, and set Offline again.

PD does not know a store that joined after the backup, and would replace its peers.
Restart that store first: it then registers with PD again.

PD has a store again that was removed after the backup, and would move Regions onto it.
The command refuses while PD has a store that the topology has dropped. Set such stores
Offline with --offline, or keep them with --accept-risk=dropped-stores.` +
			changeExitStatus(),
		Example: `  # Resume scheduling
  ebb pd resume prod

  # Do the same with a topology file, without confirmation
  ebb pd resume -t topology.yaml --yes`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return pdrecover.Resume(ctx, r, pdrecover.ResumeOptions{
					Timeout: opts.wait,
					Risks:   opts.risks,
					Offline: toStoreIDs(opts.offline),
				})
			})
		},
	}

	opts.registerCluster(c)
	opts.registerConfirm(c)
	registerRisks(c, &opts.risks)
	registerVerbose(c, &opts.verbose, verboseUsage)
	c.Flags().DurationVar(&opts.wait, "wait-stores", 3*time.Minute, "wait up to `DURATION` for the stores")
	c.Flags().UintSliceVar(&opts.offline, "offline", nil,
		"set the stores with these `IDS` Offline first (only stores that are no longer in the topology)")

	return c
}
