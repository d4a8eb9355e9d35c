package cmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/failure"
	"ebb/internal/humanize"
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
live majority.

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
	c.Flags().BoolVarP(&opts.verbose, "verbose", "v", false, "also list the checks that passed; without -N, judge every store")
	c.Flags().BoolVar(&opts.lost, "lost", false, "only say what happens if these stores die now")
	c.Flags().IntVar(&opts.pick, "pick", 2, "without -N: name the best sets of up to `N` stores")

	return c
}

// checkNamed reports whether the named stores can be scaled in, and whether the cluster survives their
// loss.
func (o *checkOptions) checkNamed(ctx context.Context, env *Env, sess *session.Session) error {
	nodes, err := o.selectNodes(sess)
	if err != nil {
		return err
	}

	report, err := scalein.EvaluateStores(ctx, sess, nodes, scalein.EvaluateOptions{CheckNetwork: o.lost})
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

// selectNodes returns the nodes of -N and --zone, without duplicates.
func (o *checkOptions) selectNodes(sess *session.Session) ([]topology.Node, error) {
	names := o.nodes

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
