package cmd

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/analysis/advice"
	"ebb/internal/cli/ui"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/observe/probe"
	"ebb/internal/operation/check"
	"ebb/internal/operation/throttle"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

type checkOptions struct {
	selection
	outputOptions
	zones []string
	lost  bool
	// pick is the size of the largest set of stores to recommend.
	pick int
	// verbose also lists the checks that passed.
	verbose bool
}

func newCheckCommand(env *Env) *cobra.Command {
	var opts checkOptions
	c := &cobra.Command{
		Use:   "check [CLUSTER] [-N NODE[,NODE]]",
		Short: "Check which stores can be scaled in safely",
		Long: `Check which stores can be scaled in safely. This command changes nothing.

Without -N, ebb recommends the best store to scale in, and the best set of two
stores (or more, with --pick). Each set adds one store to the previous set. The
criteria are, in order:
  - dead stores come before live stores
  - no zone that has already lost a store is affected
  - the checks report no warning
  - the target stores end up with the lowest disk usage
  - the target stores end up with the fewest Regions
  - the migration is the shortest

ebb then checks each store separately. In a cluster of more than 12 stores, it
groups the stores by zone, disk and health, and checks only the smallest store
of each group. Use -v or -o json to check all stores.

With -N or --zone, ebb answers two questions about the selected stores:

Can they be scaled in?
  ebb runs the preflight checks of scale-in. Every Region needs a target store
  and a leader, the data must fit, and PD must be able to schedule. The result
  also shows the disk usage of each zone afterwards, and the effect of one more
  failure.

What happens if they fail now?
  Every Region with a peer on these stores must keep a live majority. If -N
  names a host, or --zone covers all stores of a host, ebb assumes that the
  whole machine is lost. PD must then keep its quorum, and the machine must not
  have the last TiDB server, TSO server or TiFlash compute node, or the last
  scheduling server if PD has no fallback. With --lost, you can also name a host
  that has no store.

The exit status reflects the first question. With --lost, ebb answers only the
second question, and the exit status reflects that one. --lost considers
neither DR auto-sync nor PD's maintenance lock.` +
			readExitStatus(ExitRefused, ExitInconclusive),
		Example: `  # Find the best stores to scale in
  ebb check prod
  ebb check prod --pick 3

  # Check whether two stores can be scaled in together
  ebb check prod -N 10.0.1.7:20160,10.0.1.8:20160

  # Check whether the cluster would survive the loss of a zone
  ebb check -t topology.yaml --zone zone=eu-1 --lost

  # Print one field of the JSON result
  ebb check -u http://10.0.1.1:2379 -N 4 --jq .scale_in.forecast.exposed`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			named := len(opts.nodes)+len(opts.zones) > 0

			switch {
			case opts.pick < 1 || named && c.Flags().Changed("pick"):
				return failure.InvalidInput.New(
					"--pick must be at least 1, and cannot be used with -N or --zone",
					"for example: %v", advice.Check.On(opts.adviceArgs(env, args)).With(advice.Pick(3)),
				)
			case opts.lost && !named:
				return failure.InvalidInput.New("--lost requires -N or --zone", "select the stores whose loss you want to check")
			}

			opts.ShowsDiagnosis = !opts.lost

			sess, err := opts.read(c.Context(), env, args)
			if err != nil {
				return err
			}

			if named {
				return opts.checkNamed(c.Context(), env, sess)
			}

			return opts.rankStores(c.Context(), env, sess)
		},
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)
	c.Flags().StringArrayVar(&opts.zones, "zone", nil, "select all stores that have this `LABEL=VALUE`")
	registerVerbose(c, &opts.verbose, "also list the checks that passed; without -N, check every store")
	c.Flags().BoolVar(&opts.lost, "lost", false, "only check what happens if the stores fail now")
	c.Flags().IntVar(&opts.pick, "pick", 2, "without -N, recommend the best sets of up to `N` stores")

	return c
}

// checkNamed reports whether the named stores can be scaled in, and whether the cluster survives their
// loss.
func (o *checkOptions) checkNamed(ctx context.Context, env *Env, sess *session.Session) error {
	hosts, names := o.selectHosts(ctx, sess)

	nodes, err := o.selectNodes(sess, names)
	if err != nil {
		return err
	}

	if len(o.zones) > 0 {
		hosts = appendCoveredHosts(ctx, sess, hosts, nodes)
	}

	if len(nodes)+len(hosts) == 0 {
		return failure.InvalidInput.New("-N is empty", "specify a store ID, host:port or host")
	}

	report, err := check.EvaluateStores(ctx, sess, nodes, check.EvaluateOptions{CheckNetwork: o.lost, Hosts: hosts})
	if err != nil {
		return err
	}

	findings := report.ScaleIn.Findings
	if !o.lost { // an unwanted limit is among the findings
		throttle.NoteLimits(sess, lists.Without(sess.Limits(ctx, sess.Snap).Statuses(), limits.Status.IsUnwanted))
	}

	text := func(out *ui.Output) { render.Check(out, report, o.view(sess)) }

	if o.lost {
		findings, text = report.Loss.Findings, func(out *ui.Output) { render.Loss(out, report) }
	}

	if err := o.show(ctx, env, report, text); err != nil {
		return err
	}

	refused := change.CheckFindings(change.OpCheck, findings)
	if env.Streams.Out.IsTerminal() {
		refused = o.silenceError(refused)
	}

	return refused
}

func (o *checkOptions) view(sess *session.Session) change.View {
	return change.View{ClusterArgs: sess.ClusterArgs, FlagOwner: advice.ScaleIn, Verbose: o.verbose}
}

// selectHosts returns the values of -N that name a machine of the cluster, and the names of the stores to
// check. With --lost, a machine stands for the stores that it has under any of its names, if any.
func (o *checkOptions) selectHosts(ctx context.Context, sess *session.Session) (hosts, names []string) {
	for _, name := range o.nodes {
		name = strings.TrimSpace(name)
		if !isHostName(name) {
			names = append(names, name)
			continue
		}

		m := probe.FindMachines(ctx, sess, name)
		hasServices := len(m.Members)+len(m.Services) > 0

		if hasServices || len(m.Stores) > 0 {
			hosts = lists.AppendNew(hosts, name)
		}

		if o.lost && (hasServices || len(m.Stores) > 0) {
			names = append(names, lists.Map(m.Stores, cluster.StoreID.String)...)
		}

		// If the name selects nodes, selectNodes must see it, to reject a node that PD does not know.
		if _, err := sess.FindNodes([]string{name}); err == nil || !o.lost || !slices.Contains(hosts, name) {
			names = append(names, name)
		}
	}

	return hosts, names
}

// isHostName reports whether a value of -N is neither a store ID nor host:port.
func isHostName(name string) bool {
	_, _, err := net.SplitHostPort(name)
	return err != nil && strings.Trim(name, "0123456789") != ""
}

// appendCoveredHosts appends the machines of which every store is among the nodes.
func appendCoveredHosts(ctx context.Context, sess *session.Session, hosts []string, nodes []topology.Node) []string {
	ids := session.StoreIDs(nodes)
	isOther := func(id cluster.StoreID) bool { return !slices.Contains(ids, id) }

	for i := range nodes {
		host := session.MachineNames(&nodes[i])[0]
		if !slices.Contains(hosts, host) && !slices.ContainsFunc(probe.FindMachines(ctx, sess, host).Stores, isOther) {
			hosts = append(hosts, host)
		}
	}

	return hosts
}

// selectNodes returns the nodes of names and --zone, without duplicates.
func (o *checkOptions) selectNodes(sess *session.Session, names []string) ([]topology.Node, error) {
	for _, zone := range o.zones {
		key, value, _ := strings.Cut(zone, "=")

		inZone := cluster.FilterStores(sess.Snap.Stores, func(s *cluster.Store) bool {
			return !s.Gone() && s.Label(key) == value
		})
		if value == "" || len(inZone) == 0 {
			return nil, failure.InvalidInput.Wrap(
				fmt.Errorf("no store has the label %s", zone),
				"use LABEL=VALUE, such as --zone zone=eu-1; to list the labels: %v",
				advice.Display.On(sess.ClusterArgs).With(advice.Wide),
			)
		}

		names = append(names, humanize.Join(slices.Sorted(slices.Values(cluster.StoreIDs(inZone))), ","))
	}

	return sess.FindStores(names)
}

// rankStores prints the stores and the sets of stores that are best to scale in.
func (o *checkOptions) rankStores(ctx context.Context, env *Env, sess *session.Session) error {
	nodes := sess.FilterNodes(scaleInPicker.isEligible)
	if len(nodes) == 0 {
		return scaleInPicker.emptyError(env, sess)
	}

	choice, err := check.RankStores(ctx, sess, nodes, check.RankOptions{MaxSetSize: o.pick, All: o.verbose || o.isJSON()})
	if err != nil {
		return err
	}

	err = o.show(ctx, env, choice, func(out *ui.Output) {
		render.Choice(out, choice, o.pick, o.view(sess))
	})
	if err != nil {
		return err
	}

	return o.silenceError(change.CheckFindings(change.OpCheck, choice.Stores[0].Findings))
}
