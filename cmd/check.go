package cmd

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/failure"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/scalein"
	"ebb/internal/session"
	"ebb/internal/ui"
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
		Long: `Without -N, name the best store to scale in, and the best two (or more, with --pick).
Best is what leaves the cluster best: a dead store before a live one, no zone that has lost a
store, no warning, the emptiest disks, the fewest Regions on a store, and then the shortest
time. Each set is the one before it and one more store. Below that, each store is judged alone.
Of more than 12 stores, only the smallest is judged of those that are alike in zone, disk and
health; -v and -o json judge them all. Nothing is changed.

With -N or --zone, answer two questions about these stores:

Can they be scaled in? These are the checks of scale-in: a store for every Region,
room for the data, a leader for each Region, and PD free to move them. The answer also
shows how full each zone is afterwards, and what one more failure would do then.

What happens if they die now? ebb checks that every Region with a peer there keeps a
live majority. If -N names a host, or --zone has all stores of a host, the whole machine
is lost: PD must keep its quorum, and a TiDB server must remain. With --lost, the host
need not have a store.

The exit code is the answer to the first question. With --lost, only the second one is
answered, and the exit code is that answer.` +
			readExitStatus(ExitRefused, ExitInconclusive),
		Example: `  ebb check prod
  ebb check prod --pick 3
  ebb check prod -N 10.0.1.7:20160,10.0.1.8:20160
  ebb check -t topology.yaml --zone zone=eu-1 --lost
  ebb check -u http://10.0.1.1:2379 -N 4 --jq .leave.outlook.exposed`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			named := len(opts.nodes)+len(opts.zones) > 0

			switch {
			case opts.pick < 1 || named && c.Flags().Changed("pick"):
				return failure.InvalidInput.New(
					"--pick needs a number from 1 on, and no named stores",
					"for instance ebb check prod --pick 3",
				)
			case opts.lost && !named:
				return failure.InvalidInput.New("--lost is for stores that are named", "name them with -N or --zone")
			}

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
	c.Flags().StringArrayVar(&opts.zones, "zone", nil, "all stores with this label, `LABEL=VALUE`")
	registerVerbose(c, &opts.verbose, "also list the checks that passed; without -N, judge every store")
	c.Flags().BoolVar(&opts.lost, "lost", false, "only say what happens if these stores die now")
	c.Flags().IntVar(&opts.pick, "pick", 2, "without -N: name the best sets of up to `N` stores")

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
		return failure.InvalidInput.New("-N names no node", "give a store ID, host:port or a host")
	}

	report, err := scalein.EvaluateStores(ctx, sess, nodes, scalein.EvaluateOptions{CheckNetwork: o.lost, Hosts: hosts})
	if err != nil {
		return err
	}

	findings := report.Leave.Findings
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
	return change.View{Cluster: sess.Flags, Verbose: o.verbose}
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

		m := sess.FindMachines(ctx, name)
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
		if !slices.Contains(hosts, host) && !slices.ContainsFunc(sess.FindMachines(ctx, host).Stores, isOther) {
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
				"give LABEL=VALUE, for instance --zone zone=eu-1; see ebb display --wide",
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
		return scaleInPicker.emptyError(env)
	}

	choice, err := scalein.RankStores(ctx, sess, nodes, scalein.RankOptions{MaxSetSize: o.pick, All: o.verbose || o.isJSON()})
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
