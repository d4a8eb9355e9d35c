package cmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/pd/defrag"
)

// pdDefragOptions are the flags of ebb pd defrag.
type pdDefragOptions struct {
	changeOptions
	minPercent uint
	minSizeMiB uint32
	compact    bool
	risks      []string
}

func newPDDefragCommand(env *Env) *cobra.Command {
	opts := pdDefragOptions{changeOptions: changeOptions{keepsTopology: true, skipsInitialRead: true, limits: reconcile.LeavesLimits}}

	c := &cobra.Command{
		Use:   "defrag [CLUSTER]",
		Short: "Shrink PD's database, or recover PD when it is full",
		Long: `Defragment the database of PD's etcd, one member at a time. The followers go first. The
leader transfers its leadership and goes last. A member pauses for about 2 s for each
100 MiB in use, so the command refuses if PD would lose its quorum without that member.

If the database has reached its quota, PD has no leader and TiDB stops. In that case,
the command compacts etcd, defragments the members, and clears the NOSPACE alarm.

Compaction discards the history that watchers such as TiCDC resume from. ebb compacts only
if half of the quota is in use, or with --compact.

With --min-fragmentation or --min-size-mib, members below a threshold are skipped, so the
command can run from a timer. The thresholds do not apply from 80% of the quota.` +
			changeExitStatus(),
		Example: `  # Preview the defragmentation
  ebb pd defrag prod --dry-run

  # Defragment the PD members
  ebb pd defrag prod

  # Skip members that are small or not fragmented enough
  ebb pd defrag prod --min-fragmentation 50 --min-size-mib 100 --yes`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			if opts.minPercent > 100 {
				return failure.InvalidInput.New(
					fmt.Sprintf("invalid --min-fragmentation %d", opts.minPercent), "use a percentage from 0 to 100")
			}

			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return defrag.Run(ctx, r, defrag.Options{
					MinFragmentation: float64(opts.minPercent) / 100,
					MinSize:          int64(opts.minSizeMiB) << 20,
					Compact:          opts.compact,
					Risks:            opts.risks,
					ShowResult:       opts.reporter.showDefragResult,
				})
			})
		},
	}

	opts.registerCluster(c)
	opts.registerConfirm(c)
	opts.registerReason(c)
	registerRisks(c, &opts.risks)

	f := c.Flags()
	registerVerbose(c, &opts.verbose, verboseUsage)
	f.UintVar(&opts.minPercent, "min-fragmentation", 0, "skip a member if less than `PERCENT` of its database is free (0: skip none)")
	f.Uint32Var(&opts.minSizeMiB, "min-size-mib", 0, "skip a member if its database is smaller than `N` MiB (0: skip none)")
	f.BoolVar(&opts.compact, "compact", false, "discard old history even if the space is not needed")

	return c
}
