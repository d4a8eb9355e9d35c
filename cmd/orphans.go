package cmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/analysis/loss"
	"ebb/internal/cli/ui"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/operation/orphans"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/operators"
	"ebb/pdclient/cluster"
)

// orphansOptions are the flags of ebb orphans and its subcommands.
type orphansOptions struct {
	changeOptions
	env         *Env
	stores      []uint
	risks       []string
	includeWait bool
}

// orphansDocument is printed by ebb orphans.
type orphansDocument struct {
	envelope
	orphans.Listing
}

// registerOrphansFlags adds the flags that all orphans commands have.
func registerOrphansFlags(env *Env, c *cobra.Command) *orphansOptions {
	o := &orphansOptions{changeOptions: changeOptions{keepsTopology: true, skipsInitialRead: true}, env: env}
	o.registerCluster(c)
	c.Flags().UintSliceVar(&o.stores, "store", nil, "include only the peers on the stores with these `IDS`")
	c.Args = clusterArg

	return o
}

// registerOrphansReport sets up a command that finds the orphans and prints them with show.
func registerOrphansReport(
	env *Env, c *cobra.Command, show func(*orphansOptions, context.Context, *session.Session, *orphans.Survey) error,
) *orphansOptions {
	o := registerOrphansFlags(env, c)

	c.RunE = func(c *cobra.Command, args []string) error {
		sess, err := o.open(env, args)
		if err != nil && len(args) > 0 && len(c.SuggestionsFor(args[0])) > 0 {
			return argsError(c, args, "%v", err)
		}

		if err != nil {
			return err
		}

		survey, err := orphans.Find(c.Context(), sess, o.options())
		if err != nil {
			return err
		}

		return show(o, c.Context(), sess, survey)
	}

	return o
}

func (o *orphansOptions) options() orphans.Options {
	return orphans.Options{Stores: toStoreIDs(o.stores), SkipNetworkCheck: slices.Contains(o.risks, loss.RiskNetwork)}
}

func newOrphansCommand(env *Env) *cobra.Command {
	c := &cobra.Command{
		Use:        "orphans [CLUSTER]",
		Short:      "Find and remove peers on removed stores",
		SuggestFor: []string{"remove-peer"},
		Long: `List orphan peers. An orphan is a peer on a store that is Tombstone or unknown
to PD. Each orphan gets one of these verdicts:

  SAFE    the other voters form a live majority, so the removal can be committed
  WAIT    safe, but PD has a target store and will repair the Region
          automatically
  HOLD    not safe yet: an operator is running, another peer is unhealthy, or PD
          has just started
  REFUSE  the Region has no majority or no live leader, or is in a joint state,
          or the store's process still responds

Right after an unsafe recovery or a restore, PD does not know all Regions yet.
In that case, ebb waits for up to 90 seconds.

To remove the SAFE orphans, run ebb orphans apply. To generate pd-ctl commands
instead, run ebb orphans script.

The exit status is 0 if there are no orphans, and 3 if there are any.` +
			readExitStatus(ExitRefused, ExitInconclusive),
		Example: `  # List the orphans on stores 97 and 98
  ebb orphans prod --store 97,98

  # List the orphans that ebb refuses to remove
  ebb orphans -t topology.yaml -o json --jq '.orphans[] | select(.verdict == "refuse")'`,
	}

	registerOrphansReport(env, c, (*orphansOptions).list).outputOptions.register(c)

	script := &cobra.Command{
		Use:   "script [CLUSTER]",
		Short: "Print pd-ctl commands that remove the safe orphans",
		Long: `Print a pd-ctl command for each SAFE orphan, for use on a machine without ebb.
The other orphans are listed in comments, with the reason why they are skipped.

Run the commands within minutes. ebb checks the majority of each Region only
when it generates the script, and pd-ctl does not check it again.

The exit status is 3 if there are orphans but none is safe to remove.` +
			readExitStatus(ExitRefused, ExitInconclusive),
		Example: `  # Print the commands for all safe orphans
  ebb orphans script prod

  # Save the commands for store 97 to a file
  ebb orphans script prod --store 97 > remove.sh`,
	}

	registerOrphansReport(env, script, (*orphansOptions).script).Mutating = true // the script changes the cluster

	apply := &cobra.Command{
		Use:        "apply [CLUSTER]",
		SuggestFor: []string{"clean", "delete", "fix", "remove"},
		Short:      "Remove the safe orphans",
		Long: `Show the orphans that are safe to remove, ask for confirmation, and remove them.

Before each removal, ebb reads the Region again and repeats the checks. It then
waits until the peer is gone. A Region can have only one operator at a time, and
ebb never cancels an operator that it did not create.

After Ctrl-C, ebb starts no more removals. To resume, run the same command
again.

The exit status is 8 if some orphans remain, and 3 if none was safe to remove.` +
			changeExitStatus(),
		Example: `  # Preview the removals
  ebb orphans apply prod --dry-run

  # Remove the safe orphans on store 97 from a script
  ebb orphans apply prod --store 97 --yes -o json`,
	}

	opts := registerOrphansFlags(env, apply)
	apply.RunE = opts.apply

	opts.registerConfirm(apply)
	registerRisks(apply, &opts.risks)
	apply.Flags().BoolVar(&opts.includeWait, "include-wait", false,
		"also remove the WAIT peers, which PD would repair automatically")

	c.AddCommand(script, apply)

	return c
}

func (o *orphansOptions) list(ctx context.Context, _ *session.Session, survey *orphans.Survey) error {
	report := survey.Report
	peers := humanize.CountWithNoun(len(report.Orphans), "orphan peer")

	err := o.show(ctx, o.env, orphansDocument{newEnvelope("orphans", report.ClusterID), report}, func(out *ui.Output) {
		if len(report.Orphans) == 0 {
			all := humanize.CountWithNoun(report.Regions, "Region")
			out.Line(ui.Green, "No orphan peers"+cmp.Or(report.DescribeFilter(), ": none of "+all+" has a peer on a removed store")+".")

			return
		}

		ids := lists.Map(report.Stores, func(g operators.RemovedStore) cluster.StoreID { return g.ID })
		render.Orphans(out, peers+" on "+cluster.StoresText(ids), report.Orphans, survey.Advise)
	})

	survey.WarnMissingReplicas(ctx)

	if err != nil {
		return err
	}

	n := report.Summary

	return survey.CheckEmpty(fmt.Sprintf("%s: %d safe to remove, %d wait, %d hold, %d refuse",
		peers, n[operators.Safe], n[operators.Wait], n[operators.Hold], n[operators.Refuse]))
}

// script prints a pd-ctl command for the first safe orphan of each Region, and a comment for the others.
func (o *orphansOptions) script(ctx context.Context, sess *session.Session, survey *orphans.Survey) error {
	leader, err := sess.PD.Leader(ctx)
	if err != nil {
		return err
	}

	text := fmt.Appendf(nil, `# Orphan peers%s of cluster %d that were safe to remove at
# %s. Run these commands within minutes: pd-ctl does not check
# majorities. Each command must print "Success!". pd-ctl exits with status 0
# even if PD rejects the command.
`, survey.Report.DescribeFilter(), survey.Report.ClusterID, survey.Report.ReadAt.UTC().Format(time.RFC3339))

	if len(survey.Report.Orphans) == 0 {
		text = []byte("# No orphan peers were found" + survey.Report.DescribeFilter() + ".\n")
	}

	var changed cluster.RegionID

	for _, orphan := range survey.Report.Orphans {
		peer := fmt.Sprintf("Region %d, store %d", orphan.RegionID, orphan.StoreID)

		switch {
		case orphan.Verdict != operators.Safe:
			// The texts can quote PD. A line break in them would end the comment.
			text = fmt.Appendf(text, "# %s: %s: %s; %s\n",
				strings.ToUpper(orphan.Verdict), peer, ui.Clean(orphan.Text), ui.Clean(orphan.Remediation))

		case orphan.RegionID == changed:
			text = fmt.Appendf(text,
				"# LATER: %s: the removal above changes the Region; run ebb again afterwards\n", peer)

		default:
			// pd-ctl prefers the PD of its environment, and reads more arguments from its standard input.
			text = fmt.Appendf(text,
				"PD_ADDR= %s operator add remove-peer %d %d </dev/null  # %d of %d voters are live\n",
				sess.PDCtlCommand(leader), orphan.RegionID, orphan.StoreID, orphan.Votes.Live, orphan.Votes.Voters)
			changed = orphan.RegionID
		}
	}

	if _, err := o.env.Streams.Out.Write(text); err != nil || changed != 0 {
		return err
	}

	return survey.NoneSafeError()
}

func (o *orphansOptions) apply(c *cobra.Command, args []string) error {
	return o.run(c, o.env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
		isAdviceShown := false

		err := orphans.Remove(ctx, r, orphans.RemoveOptions{
			Options:     o.options(),
			IncludeWait: o.includeWait,
			ShowEmptyPlan: func(plan orphans.Plan) error {
				isAdviceShown = o.env.Streams.IsMerged() && !o.isJSON()
				return o.reporter.showPlan(plan, func(out *ui.Output) { printOrphansPlan(out, plan) })
			},
		})
		if isAdviceShown && failure.KindOf(err) == failure.Refused {
			return failure.Refused.New(err.Error(), "")
		}

		return err
	})
}
