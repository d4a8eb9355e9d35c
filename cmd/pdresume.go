package cmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/engine/reconcile"
	"ebb/internal/pd/recovery"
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
		Long: `ebb pd restore leaves scheduling halted. This command waits until all stores and Regions
have reported to PD, and then restores the scheduling limits. Stores that were being scaled
in stay Up until then, and are set Offline again.

If a store joined after the backup, PD has no record of it and would replace its peers.
Restart that store first, so that it registers with PD again, and then run ebb diagnose.

If a store was removed after the backup, PD has its record again and would move Regions
onto it. The command refuses while PD has a store that is no longer in the topology. Set
such stores Offline with --offline, or keep them with --accept-risk=dropped-stores.` +
			changeExitStatus(),
		Example: `  # Resume scheduling
  ebb pd resume prod

  # Do the same with a topology file, without confirmation
  ebb pd resume -t topology.yaml --yes`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return recovery.Resume(ctx, r, recovery.ResumeOptions{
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
