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
	intentFlags
	risks []string
}

func newForceRemoveCommand(env *Env) *cobra.Command {
	var opts forceRemoveOptions
	opts.picker = newSilentStorePicker("remove")

	c := &cobra.Command{
		Use:        "force-remove [CLUSTER] -N NODE[,NODE]",
		Short:      "Remove permanently lost stores, or rebuild a damaged store",
		SuggestFor: []string{"force", "unsafe", "unsafe-recovery"},
		Long: `Remove stores that send no heartbeats and will never come back. This cannot be
undone. Without -N, you can select from these stores in a terminal.

For a dead host or disk, prefer ebb scale-in --prune --cleanup=never, which you
can cancel. Use force-remove if a new store needs the address immediately.

ebb refuses unless every Region keeps a live majority and its leader without
these stores and all other dead or disconnected stores. It then fences the
stores (see ebb fence) and marks them as physically destroyed in PD. PD replaces
their peers, and ebb removes the nodes from the topology. If ebb cannot reach a
host, you must pass --fence-hook or --accept-risk=unfenced.

With --rebuild, the node stays: ebb moves the data of one TiKV store aside, and
starts an empty store on its host. It deletes nothing.

Confirm by typing each address, or with --yes and --cluster-id. After Ctrl-C, PD
still replaces the peers, but the other steps wait until you repeat the command.` +
			changeExitStatus(ExitInProgress, ExitCancelled),
		Example: `  # Rebuild a store whose files are damaged, as fast as write latency allows
  ebb force-remove prod -N 10.0.1.7:20160 --rebuild --speed auto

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

			intent, err := opts.parse(c, opts.nodes)
			if err != nil {
				return err
			}

			if intent.Rebuild && opts.hook != "" {
				return failure.InvalidInput.New("--rebuild needs the host, and never powers it off", "omit --fence-hook")
			}

			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler, f fence.Options) error {
				return forceremove.Run(ctx, r, intent, opts.risks, forceremove.Options{
					Fence: f, Reporter: opts.reporter, Timeout: opts.timeout, Interval: opts.interval,
				})
			})
		},
	}

	opts.fenceOptions.register(c)
	opts.waitOptions.register(c)
	opts.intentFlags.register(c)
	opts.registerDigest(c)
	opts.registerOverride(c)
	opts.registerNotify(c)
	registerRisks(c, &opts.risks)

	setFlagGroup(c.Flags(), fencingFlags, "fence-hook", "fence-hook-timeout", "observe")
	setFlagGroup(c.Flags(), approvalFlags, "yes", "digest", "accept-risk", "override", "reason")
	setFlagGroup(c.Flags(), waitingFlags, "timeout", "interval", "notify")

	return c
}
