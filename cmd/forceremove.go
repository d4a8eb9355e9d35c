package cmd

import (
	"context"

	"github.com/spf13/cobra"

	"ebb/internal/failure"
	"ebb/internal/fence"
	"ebb/internal/reconcile"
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
		Long: `For stores that send no heartbeats and will not come back. Every Region with a peer
on one of them is checked: without all of these stores it must keep a live majority
and its leader. Every dead or disconnected store counts as dead, named or not. One
Region that would lose its majority is enough to refuse; the plan then lists Regions,
tables and keys, and what can be done instead.

Then the stores are fenced (see ebb fence) and marked as physically destroyed in PD,
which cannot be undone. PD replaces their peers, and the nodes are removed from the
topology. A store whose host cannot be reached needs --fence-hook, or
--accept-risk=unfenced. The address of each store has to be typed; scripts pass --yes
and --cluster-id.

Without -N, a terminal offers the stores without heartbeats to choose from.

While PD replaces peers, Ctrl-C only stops the waiting. The same command continues.` +
			changeExitStatus(ExitInProgress),
		Example: `  ebb force-remove prod -N 10.0.1.7:20160 --dry-run
  ebb force-remove -t topology.yaml -N 10.0.1.7:20160,10.0.1.8:20160 --fence-hook ./fence_ipmilan.sh`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			// Require --cluster-id with --yes, so that a script that points at the wrong cluster cannot
			// remove a store.
			if opts.yes && !opts.dryRun && opts.ClusterID == 0 && opts.nodes != nil {
				return failure.InvalidInput.New(
					"--yes is not enough to remove stores by force",
					"also name the cluster with --cluster-id; the first line of --dry-run has the id",
				)
			}

			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler, f fence.Options) error {
				return fence.ForceRemove(ctx, r, fence.RemoveOptions{
					Fence: f, Risks: opts.risks, Timeout: opts.timeout, Interval: opts.interval,
					KeepMonitoring: opts.keepMonitoring,
				})
			})
		},
	}

	opts.fenceOptions.register(c)
	opts.waitOptions.register(c)
	registerKeepMonitoring(c, &opts.keepMonitoring)
	opts.registerNotify(c)
	registerRisks(c, &opts.risks)

	return c
}
