package cmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/failure"
	"ebb/internal/fence"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/orphans"
	"ebb/internal/reconcile"
	"ebb/internal/session"
	"ebb/internal/ui"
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
	orphans.Report
}

// registerOrphansFlags adds the flags that all orphans commands have.
func registerOrphansFlags(env *Env, c *cobra.Command) *orphansOptions {
	o := &orphansOptions{changeOptions: changeOptions{keepsTopology: true, skipsInitialRead: true}, env: env}
	o.registerCluster(c)
	c.Flags().UintSliceVar(&o.stores, "store", nil, "only the peers on these store `ID`s")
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
	return orphans.Options{Stores: toStoreIDs(o.stores), SkipNetworkCheck: slices.Contains(o.risks, fence.RiskNetwork)}
}

func newOrphansCommand(env *Env) *cobra.Command {
	c := &cobra.Command{
		Use:        "orphans [CLUSTER]",
		Short:      "Find and remove peers on removed stores",
		SuggestFor: []string{"remove-peer"},
		Long: `A Region can still have a peer on a store that PD has no record of, or that is
Tombstone. ebb calls such a peer an orphan, and judges each one:

  SAFE    the other voters are a live majority, so PD can commit the removal
  WAIT    safe, but PD has a place for another peer and repairs the Region itself
  HOLD    not now: an operator runs, another peer is not healthy, or PD has just started
  REFUSE  no majority, no live leader, a joint state, or the store's process answers

Right after an unsafe recovery or a restore, PD does not know all Regions yet: ebb then waits
for up to 90 seconds. Exit status 0 means that there are no orphans, 3 that there are some.

ebb orphans script writes the safe removals as commands, with a line for each other orphan.
ebb orphans apply removes the safe orphans.` +
			readExitStatus(ExitRefused, ExitInconclusive),
		Example: `  ebb orphans prod --store 97,98
  ebb orphans -t topology.yaml -o json --jq '.orphans[] | select(.verdict == "refuse")'`,
	}

	registerOrphansReport(env, c, (*orphansOptions).list).outputOptions.register(c)

	script := &cobra.Command{
		Use:   "script [CLUSTER]",
		Short: "Write the safe removals as commands of pd-ctl",
		Long: `Write a pd-ctl command for each SAFE orphan, for a machine without ebb. The majority was
checked when the command was written, and pd-ctl does not check it again: run the commands
within minutes. Orphans that are left alone are comments with their reasons.

Exit status 3 means that there are orphans, but none that is safe to remove.` +
			readExitStatus(ExitRefused, ExitInconclusive),
		Example: `  ebb orphans script prod
  ebb orphans script prod --store 97 > remove.sh`,
	}

	registerOrphansReport(env, script, (*orphansOptions).script).Mutating = true // the script changes the cluster

	apply := &cobra.Command{
		Use:   "apply [CLUSTER]",
		Short: "Remove the orphans that are safe to remove",
		Long: `Show which orphans will be removed, ask, and remove them. Before each removal, ebb reads the
Region again and repeats the checks; then it waits until the peer is gone. A Region has one
operator at a time. Operators of others are never cancelled.

Ctrl-C starts no more removals. The same command continues. Exit status 8 means that some
orphans remain, 3 that none was safe.` +
			changeExitStatus(),
		Example: `  ebb orphans apply prod --dry-run
  ebb orphans apply prod --store 97 --yes -o json`,
	}

	opts := registerOrphansFlags(env, apply)
	apply.RunE = opts.apply

	opts.registerConfirm(apply)
	registerRisks(apply, &opts.risks)
	apply.Flags().BoolVar(&opts.includeWait, "include-wait", false,
		"also remove the WAIT peers, which PD would repair by itself")

	c.AddCommand(script, apply)

	return c
}

func (o *orphansOptions) list(ctx context.Context, _ *session.Session, survey *orphans.Survey) error {
	report := survey.Report
	peers := humanize.CountWithNoun(len(report.Orphans), "orphan peer")

	err := o.show(ctx, o.env, orphansDocument{newEnvelope("orphans"), report}, func(out *ui.Output) {
		if len(report.Orphans) == 0 {
			all := humanize.CountWithNoun(report.Regions, "Region")
			out.Line(ui.Green, "No orphan peers: none of "+all+" has a peer on a removed store.")

			return
		}

		ids := lists.Map(report.Stores, func(g operators.RemovedStore) cluster.StoreID { return g.ID })
		render.Orphans(out, peers+" on "+cluster.StoresText(ids), report.Orphans)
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

	text := fmt.Appendf(nil, `# Orphan peers of cluster %d that were safe to remove at %s.
# Run these commands within minutes: pd-ctl checks no majority. Each has to print Success!,
# for pd-ctl ends with 0 also when PD refuses.
`, survey.Report.ClusterID, survey.Report.ReadAt.UTC().Format(time.RFC3339))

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
				"# LATER: %s: the removal above changes the Region; then run ebb again\n", peer)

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
	if slices.ContainsFunc(o.risks, func(risk string) bool { return risk != fence.RiskNetwork }) {
		return failure.InvalidInput.New("unknown --accept-risk", "the only risk that can be accepted is network")
	}

	return o.run(c, o.env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
		return orphans.Remove(ctx, r, orphans.RemoveOptions{
			Options:     o.options(),
			IncludeWait: o.includeWait,
			ShowEmptyPlan: func(plan orphans.Plan) error {
				return o.reporter.showPlan(plan, func(out *ui.Output) { printOrphansPlan(out, plan) })
			},
		})
	})
}
