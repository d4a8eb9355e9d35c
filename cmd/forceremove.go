package cmd

import (
	"context"

	"github.com/spf13/cobra"

	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/operation/fence"
	"ebb/internal/operation/forceremove"
)

type forceRemoveOptions struct {
	fenceOptions
	waitOptions
	risks          []string
	keepMonitoring bool
}

func newForceRemoveCommand(env *Env) *cobra.Command {
	var opts forceRemoveOptions
	opts.picker = newSilentStorePicker("remove")

	c := &cobra.Command{
		Use:        "force-remove [CLUSTER] -N NODE[,NODE]",
		Short:      "Remove stores whose hosts are permanently lost",
		SuggestFor: []string{"force", "unsafe", "unsafe-recovery"},
		Long: `Remove stores that send no heartbeats and will never come back. This cannot be
undone. Without -N, you can select from these stores in a terminal.

For a dead host or disk, prefer ebb scale-in --prune --cleanup=never, which you
can cancel. Use force-remove if a new store needs the address immediately.

ebb first checks every Region that has a peer on these stores. Without the
stores, each Region must keep a live majority and its leader. All dead or
disconnected stores count as lost, including those that you did not select. If
even one Region would lose its majority, ebb refuses. The plan then lists the
affected Regions, tables and keys, and the alternatives.

Next, ebb fences the stores (see ebb fence) and marks them as physically
destroyed in PD. PD replaces their peers, and ebb removes the nodes from the
topology. If ebb cannot reach a host, you must pass --fence-hook or
--accept-risk=unfenced.

To confirm, type the address of each store. In a script, pass both --yes and
--cluster-id.

While PD replaces the peers, Ctrl-C is safe. To resume, repeat the command.` +
			changeExitStatus(ExitInProgress, ExitCancelled),
		Example: `  # Check whether a lost store can be removed
  ebb force-remove prod -N 10.0.1.7:20160 --dry-run

  # Remove two stores, and power off their hosts if they do not respond
  ebb force-remove -t topology.yaml -N 10.0.1.7:20160,10.0.1.8:20160 --fence-hook ./fence_ipmilan.sh`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			// Require --cluster-id with --yes, so that a script that points at the wrong cluster cannot
			// remove a store.
			if opts.yes && !opts.dryRun && opts.ClusterID == 0 && opts.nodes != nil {
				return failure.InvalidInput.New(
					"force-remove --yes requires --cluster-id",
					"add --cluster-id ID; the first line of the --dry-run output shows the ID",
				)
			}

			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler, f fence.Options) error {
				return forceremove.Run(ctx, r, forceremove.Options{
					Fence: f, Reporter: opts.reporter, Risks: opts.risks, Timeout: opts.timeout, Interval: opts.interval,
					KeepMonitoring: opts.keepMonitoring,
				})
			})
		},
	}

	opts.fenceOptions.register(c)
	opts.waitOptions.register(c)
	registerKeepMonitoring(c, &opts.keepMonitoring)
	opts.registerDigest(c)
	opts.registerOverride(c)
	opts.registerNotify(c)
	registerRisks(c, &opts.risks)

	return c
}
