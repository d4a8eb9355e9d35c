package cmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/operation/prune"
)

type pruneOptions struct {
	changeOptions
	intentFlags
	confirmedDirs []string
}

// keepTombstoneRecordHint explains why the last step of a manual cleanup is not remove-tombstone.
const keepTombstoneRecordHint = "leave the Tombstone record in PD: it keeps the old store out of the cluster, and expires after 30 days"

// newPruneTopologyError returns the error for a prune without a topology. Its hint covers clusters that tiup
// does not manage.
func newPruneTopologyError() error {
	return failure.InvalidInput.New("prune needs the topology: PD does not know where a store keeps its data",
		"specify a tiup cluster, or use -t topology.yaml; without tiup, wait until the store is Tombstone and no Region "+
			"has a peer on it, then disable its service, stop its process and delete its data; "+keepTombstoneRecordHint)
}

func newPruneCommand(env *Env) *cobra.Command {
	opts := pruneOptions{changeOptions: changeOptions{prunes: true}}
	c := &cobra.Command{
		Use:        "prune [CLUSTER] [-N NODE[,NODE]]",
		Short:      "Delete the data and services of Tombstone stores",
		SuggestFor: []string{"clean", "cleanup", "destroy", "remove-tombstone"},
		Long: `Clean up Tombstone stores. For each node, ebb stops and disables the service,
deletes the unit file and the store's files, removes the node from the topology,
and removes the store from PD. Until it is pruned, the process of a Tombstone
store may still be running.

Without -N, ebb prunes all Tombstone nodes in the topology and in PD, and the
hosts that an earlier run could not clean. In a terminal, you can select them
from a list.

ebb deletes files only if the store has no Regions, and the host proves that
they belong to the store. The plan lists every directory, and the other files
in it, which stay. PD keeps its Tombstone records until all their hosts are
clean, for at most 30 days. For details, see ebb help deletion.

A node can also leave the topology while its files stay, for example if its
host or its disk is dead. ebb then stops and disables the service if it can.
  --cleanup=later  cleans the hosts that ebb can clean now, and leaves the
                   others to a later ebb prune
  --cleanup=never  deletes nothing, and protects the files from all jobs` +
			changeExitStatus(ExitCancelled),
		Example: `  # Show what would be deleted
  ebb prune prod --dry-run

  # Prune one store, but move its files aside instead of deleting them
  ebb prune -t topology.yaml -N 10.0.1.7:20160 --keep-data

  # Remove the node of a Tombstone store whose host or disk is dead
  ebb prune prod -N 10.0.1.7:20160 --cleanup=never`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			intent, err := opts.parse(c, opts.nodes)
			if err != nil {
				return err
			}

			confirmed, err := parseConfirmedDirs(opts.confirmedDirs)
			if err != nil {
				return err
			}

			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				names, err := opts.selectNodes(ctx, env, r)
				if err != nil {
					return err
				}

				return prune.Run(ctx, r, intent, prune.Options{Names: names, Confirmed: confirmed})
			})
		},
	}

	opts.changeOptions.register(c)
	opts.registerDigest(c)
	opts.registerOverride(c)
	opts.registerNotify(c)
	registerSSHFlags(c, &opts.SSH)
	opts.intentFlags.register(c)
	registerConfirmDir(c, &opts.confirmedDirs)

	return c
}

func registerConfirmDir(c *cobra.Command, values *[]string) {
	c.Flags().StringArrayVar(values, "confirm-dir", nil, "delete the store's files in `HOST:PATH` without proof of ownership (repeatable)")
}

func parseConfirmedDirs(values []string) (dirs []prune.HostDir, err error) {
	for _, value := range values {
		dir, err := prune.ParseHostDir(value)
		if err != nil {
			return nil, failure.InvalidInput.Wrap(fmt.Errorf("--confirm-dir: %w", err), "use HOST:PATH, such as 10.0.1.7:/data/tikv-20160")
		}

		dirs = append(dirs, dir)
	}

	return dirs, nil
}

// selectNodes returns the values of -N, or the nodes that the user picks. It returns nil to prune all candidates.
func (o *pruneOptions) selectNodes(ctx context.Context, env *Env, r *reconcile.Reconciler) ([]string, error) {
	if len(o.nodes) > 0 || o.dryRun || !o.canPickStores(env) {
		return o.nodes, nil
	}

	candidates, err := prune.Candidates(ctx, r.Session())
	if err != nil || len(candidates) == 0 {
		return nil, err
	}

	return pickNodes(ctx, env, r, "Which nodes do you want to prune?", candidates)
}
