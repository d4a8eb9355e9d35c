package cmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/internal/failure"
	"ebb/internal/prune"
	"ebb/internal/reconcile"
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
		"name a tiup cluster, or use -t topology.yaml; without tiup, wait until the store is Tombstone and no Region "+
			"has a peer on it, then disable its service, stop its process and delete its data; "+keepTombstoneRecordHint)
}

func newPruneCommand(env *Env) *cobra.Command {
	opts := pruneOptions{changeOptions: changeOptions{prunes: true}}
	c := &cobra.Command{
		Use:        "prune [CLUSTER] [-N NODE[,NODE]]",
		Short:      "Delete the data and services of Tombstone stores",
		SuggestFor: []string{"clean", "cleanup", "destroy", "remove-tombstone"},
		Long: `Clean up after stores that are Tombstone. For each node, ebb stops and disables the
service, deletes its unit file and its directories, removes the node from the topology,
and removes the store from PD. Without -N, prune takes all Tombstone nodes of the
topology and of PD, and the hosts that an earlier run could not clean. At a terminal they
can be chosen from a list. Until then, the process of a Tombstone store can still run.

Before it deletes anything, ebb checks that PD says Tombstone, that no Region has a peer
on the store, that the store itself reports no Region, and that the unit, processes,
ports and directories belong to the store. The plan lists every directory with its size.
A directory that another instance uses is not deleted.

Each directory needs proof from the host that it belongs to this store of this cluster:
the IDs in the store's log, the db/IDENTITY that ebb recorded earlier, or last_tikv.toml
together with PD's Tombstone record. The plan names the proof. If there is none, ebb
refuses, also with --yes. Verify the directory yourself, and name it with --confirm-dir.
Evidence that a directory belongs to another store or cluster cannot be overridden.

If a host does not answer, the other stores go first, and ebb then tries it again.
--skip-unreachable removes its node from the topology and leaves the host for a later run.
If the machine was destroyed, say so with --destroyed: ebb then asks no more about it.

PD can only remove the records of all Tombstone stores at once. So they stay until all
their hosts were seen clean: without its record, an old TiKV could join the cluster again
with its old data. PD drops a record by itself after 30 days.` +
			changeExitStatus(),
		Example: `  ebb prune prod --dry-run
  ebb prune -t topology.yaml -N 10.0.1.7:20160 --keep-data`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			if opts.destroyed && len(opts.nodes) == 0 {
				return failure.InvalidInput.New(
					"--destroyed needs the nodes whose machines were destroyed",
					"name them with -N",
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
	opts.registerNotify(c)
	registerSSHFlags(c, &opts.SSHOptions)
	registerKeepMonitoring(c, &opts.keepMonitoring)
	c.Flags().BoolVar(&opts.keepData, "keep-data", false, "rename the directories instead of deleting them")

	c.Flags().BoolVar(&opts.skipUnreachable, "skip-unreachable", false,
		"remove nodes with unreachable hosts too, and clean these hosts in a later run")

	c.Flags().BoolVar(&opts.destroyed, "destroyed", false,
		"the machines of -N were destroyed: remove the nodes, and ask no more about their hosts")

	c.Flags().StringArrayVar(&opts.confirmedDirs, "confirm-dir", nil,
		"remove the directory `HOST:PATH` although nothing proves that it is the store's (repeatable)")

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
	c.Flags().BoolVar(keep, "keep-monitoring", false, "do not remove the targets of the stores from Prometheus")
}

// parseConfirmedDirs parses the values of --confirm-dir.
func (o *pruneOptions) parseConfirmedDirs() ([]prune.HostDir, error) {
	var dirs []prune.HostDir

	for _, value := range o.confirmedDirs {
		dir, err := prune.ParseHostDir(value)
		if err != nil {
			return nil, failure.InvalidInput.Wrap(fmt.Errorf("--confirm-dir: %w", err), "write it as in 10.0.1.7:/data/tikv-20160")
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
