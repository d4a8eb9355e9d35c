package cmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/operation/prune"
	"ebb/internal/session"
)

type pruneOptions struct {
	changeOptions
	session.SSHOptions
	keepMonitoring  bool
	keepData        bool
	skipUnreachable bool
	destroyed       bool
	confirmedDirs   []string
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
deletes the unit file and the directories, removes the node from the topology,
and removes the store from PD. Until it is pruned, the process of a Tombstone
store may still be running.

Without -N, ebb prunes all Tombstone nodes in the topology and in PD, and the
hosts that an earlier run could not clean. In a terminal, you can select them
from a list.

Before it deletes anything, ebb verifies that:
  - the store is Tombstone in PD
  - no Region has a peer on the store, and the store itself reports no Regions
  - the unit, processes, ports and directories belong to the store

The plan lists every directory with its size. ebb does not delete a directory
that another instance uses.

For each directory, ebb requires proof from the host that it belongs to this
store and this cluster. The plan shows which proof was found:
  - the IDs in the store's log
  - the db/IDENTITY that ebb recorded earlier
  - last_tikv.toml, together with PD's Tombstone record

Without proof, ebb refuses, even with --yes. In that case, verify the directory
manually and pass it to --confirm-dir. You cannot override evidence that a
directory belongs to another store or cluster.

If a host does not respond, ebb prunes the other stores first and then retries
the host. --skip-unreachable removes the node from the topology, and leaves the
host to be cleaned by a later run. If the machine no longer exists, pass
--destroyed, and ebb stops trying to reach it.

PD can only remove all Tombstone records together. ebb therefore keeps the
records until it has verified that all of their hosts are clean. Without its
record, an old TiKV could rejoin the cluster with stale data. PD removes a
record automatically after 30 days.

PD crashes if it loses the record of a store that it still lists as slow. ebb
waits up to 30 seconds for PD to update that list, or else keeps the records.` +
			changeExitStatus(ExitCancelled),
		Example: `  # Show what would be deleted
  ebb prune prod --dry-run

  # Prune one store, but rename its directories instead of deleting them
  ebb prune -t topology.yaml -N 10.0.1.7:20160 --keep-data`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			if opts.destroyed && len(opts.nodes) == 0 {
				return failure.InvalidInput.New(
					"--destroyed requires -N",
					"select the nodes whose machines were destroyed with -N",
				)
			}

			confirmed, err := opts.parseConfirmedDirs()
			if err != nil {
				return err
			}

			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return opts.prune(ctx, env, r, confirmed)
			})
		},
	}

	opts.changeOptions.register(c)
	opts.registerDigest(c)
	opts.registerNotify(c)
	registerSSHFlags(c, &opts.SSHOptions)
	registerKeepMonitoring(c, &opts.keepMonitoring)
	c.Flags().BoolVar(&opts.keepData, "keep-data", false, "rename the directories instead of deleting them")

	c.Flags().BoolVar(&opts.skipUnreachable, "skip-unreachable", false,
		"also remove nodes whose hosts are unreachable; a later run cleans those hosts")

	c.Flags().BoolVar(&opts.destroyed, "destroyed", false,
		"remove the -N nodes and stop trying to reach their hosts, which no longer exist")

	c.Flags().StringArrayVar(&opts.confirmedDirs, "confirm-dir", nil,
		"delete the directory `HOST:PATH` without proof that it belongs to the store (repeatable)")

	// Accept --host-gone, the former name of --destroyed, for existing scripts.
	c.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "host-gone" {
			return "destroyed"
		}

		return pflag.NormalizedName(name)
	})

	return c
}

func registerKeepMonitoring(c *cobra.Command, keep *bool) {
	c.Flags().BoolVar(keep, "keep-monitoring", false, "keep the stores in Prometheus's list of targets")
}

// parseConfirmedDirs parses the values of --confirm-dir.
func (o *pruneOptions) parseConfirmedDirs() ([]prune.HostDir, error) {
	var dirs []prune.HostDir

	for _, value := range o.confirmedDirs {
		dir, err := prune.ParseHostDir(value)
		if err != nil {
			return nil, failure.InvalidInput.Wrap(fmt.Errorf("--confirm-dir: %w", err), "use HOST:PATH, such as 10.0.1.7:/data/tikv-20160")
		}

		dirs = append(dirs, dir)
	}

	return dirs, nil
}

func (o *pruneOptions) prune(ctx context.Context, env *Env, r *reconcile.Reconciler, confirmed []prune.HostDir) error {
	opts := prune.Options{
		Names:           o.nodes,
		KeepMonitoring:  o.keepMonitoring,
		KeepData:        o.keepData,
		SkipUnreachable: o.skipUnreachable,
		Destroyed:       o.destroyed,
		Confirmed:       confirmed,
		SSH:             &o.SSHOptions,
	}

	if len(o.nodes) == 0 && !o.dryRun && o.canPickStores(env) {
		candidates, err := prune.Candidates(ctx, r.Session())
		if err != nil {
			return err
		}

		if len(candidates) > 0 {
			if opts.Names, err = pickNodes(ctx, env, r.Session(), "Which nodes do you want to prune?", candidates); err != nil {
				return err
			}
		}
	}

	return prune.Run(ctx, r, opts)
}
