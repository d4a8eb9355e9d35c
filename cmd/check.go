package cmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/ui"
	"ebb/topology"
)

type checkOptions struct {
	selection
	outputOptions
	zones []string
	lost  bool
	// pick is the size of the largest set of stores to name.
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
Best is what leaves the cluster best: no warning, the emptiest disks, the fewest Regions
on a store, and then the shortest time. Each set is the one before it and one more store.
Below that, every store that is Up is judged alone; on a small screen, -v lists them all.
Nothing is changed.

With -N or --zone, answer two questions about these stores:

Can they be scaled in? These are the checks of scale-in: a store for every Region,
room for the data, a leader for each Region, and PD free to move them. The answer also
shows how full each zone is afterwards, and what one more failure would do then.

What happens if they die now? ebb checks that every Region with a peer there keeps a
live majority.

The exit code is the answer to the first question. With --lost, only the second one is
answered, and the exit code is that answer.` +
			exitStatus(ExitDone, ExitFailed, ExitNo, ExitUsage, ExitCannotTell, ExitUnreachable, ExitInterrupted),
		Example: `  ebb check prod
  ebb check prod --pick 3
  ebb check prod -N 10.0.1.7:20160,10.0.1.8:20160
  ebb check -t topology.yaml --zone zone=eu-1 --lost
  ebb check -u http://10.0.1.1:2379 -N 4 --jq .leave.outlook.exposed`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			if err := opts.check(c); err != nil {
				return err
			}

			if !opts.names() {
				return runChoice(c.Context(), env, &opts, args)
			}

			return runCheck(c.Context(), env, &opts, args)
		},
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)
	c.Flags().StringArrayVar(&opts.zones, "zone", nil, "all stores with this label, `LABEL=VALUE`")
	c.Flags().BoolVarP(&opts.verbose, "verbose", "v", false, "also list the checks that passed")
	c.Flags().BoolVar(&opts.lost, "lost", false, "only say what happens if these stores die now")
	c.Flags().IntVar(&opts.pick, "pick", 2, "without -N: name the best sets of up to `N` stores")

	return c
}

// names reports whether the command line names stores.
func (o *checkOptions) names() bool { return len(o.nodes)+len(o.zones) > 0 }

func (o *checkOptions) check(c *cobra.Command) error {
	if o.pick < 1 || o.names() && c.Flags().Changed("pick") {
		return &usageError{
			errors.New("--pick needs a number from 1 on, and no named stores"),
			"for instance ebb check prod --pick 3",
		}
	}

	if o.lost && !o.names() {
		return &usageError{
			errors.New("--lost is for stores that are named"),
			fmt.Sprintf("name nodes with -N, or a label with --zone; see %s --help", c.CommandPath()),
		}
	}

	for _, zone := range o.zones {
		if key, value, ok := strings.Cut(zone, "="); !ok || key == "" || value == "" {
			return &usageError{
				fmt.Errorf("--zone %q is not LABEL=VALUE", zone),
				"for instance --zone zone=eu-1; see ebb display --wide",
			}
		}
	}

	return nil
}

func runCheck(ctx context.Context, env *Env, opts *checkOptions, args []string) error {
	t, snap, err := opts.read(ctx, env, args)
	if err != nil {
		return err
	}

	nodes, err := opts.asked(t, snap)
	if err != nil {
		return err
	}

	report, err := checkStores(ctx, env, t, snap, nodes, opts.lost)
	if err != nil {
		return err
	}

	findings := report.Leave.Findings

	text := func(o *ui.Output) error {
		return render.Check(o, report, change.View{Cluster: t.flags, Verbose: opts.verbose})
	}

	if opts.lost {
		findings = report.Loss.Findings
		text = func(o *ui.Output) error { return render.Loss(o, report) }
	}

	if err := opts.show(ctx, env, report, text); err != nil {
		return err
	}

	refused := change.Err(decommission.VerbCheck, findings)
	if env.Streams.Out.IsTerminal() {
		return opts.told(refused)
	}

	return refused
}

// checkStores answers both questions from one reading of the stores' Regions. With network, it
// also asks the other stores whether they reach each other.
func checkStores(
	ctx context.Context, env *Env, t *target, snap *cluster.Snapshot, nodes []topology.Node, network bool,
) (*decommission.CheckReport, error) {
	ids := storeIDs(nodes)
	losses, add := decommission.NewLosses(snap, ids, cluster.JudgeSuddenLoss)
	ev, err := evidenceOf(ctx, env, t, snap, diagnose.CollectOptions{Stores: ids, Before: true, Each: add})
	if err != nil {
		return nil, err
	}

	if text, failed := ev.Unread[diagnose.FieldRegions]; failed {
		losses.Err = errors.New(text)
	} else if text, failed := ev.Unread[diagnose.FieldRegionGaps]; failed && losses.Lost == 0 {
		losses.Err = &hintedError{
			errors.New(text),
			"run the command again in a minute: stores report their Regions to a new PD leader",
		}
	}

	losses.Settle(ctx, snap, t.pd.ReportedEmpty)

	if network {
		losses.Unreached = env.unreached(ctx, t, snap, losses.CountsOn())
	}

	tables := t.tables(ctx, losses.Tables())

	return decommission.NewCheckReport(snap, diagnose.Run(ev), losses, tables, env.requestOf(t, nodes)), nil
}

// runChoice answers which stores are best to scale in.
func runChoice(ctx context.Context, env *Env, opts *checkOptions, args []string) error {
	t, snap, err := opts.read(ctx, env, args)
	if err != nil {
		return err
	}

	match := topology.MatchStores(t.topology, snap.Stores)

	nodes := slices.DeleteFunc(match.All(), func(n topology.Node) bool {
		return n.Store == nil || n.Store.State != cluster.Up
	})
	if len(nodes) == 0 {
		return chooseLeaving.nothing(env)
	}

	choice, err := bestStores(ctx, env, t, snap, nodes, opts.pick)
	if err != nil {
		return err
	}

	view := change.View{Cluster: t.flags, Verbose: opts.verbose}
	err = opts.show(ctx, env, choice, func(o *ui.Output) error { return render.Choice(o, choice, opts.pick, view) })
	if err != nil || len(choice.Best) > 0 {
		return err
	}

	return opts.told(change.Err(decommission.VerbCheck, choice.Stores[0].Findings))
}

// bestStores judges each node alone, from one reading of all Regions, and then sets of up to size.
func bestStores(
	ctx context.Context, env *Env, t *target, snap *cluster.Snapshot, nodes []topology.Node, size int,
) (*decommission.Choice, error) {
	worked := *snap
	worked.Limits = env.raised(ctx, t, snap).In(snap.Limits)
	restored := t.awaitsResume(ctx, snap)

	judge := func(ev *diagnose.Evidence) *diagnose.Report {
		ev.Restored = restored
		t.describe(ctx, ev)

		return diagnose.Run(ev)
	}

	each, err := diagnose.CollectEach(ctx, t.pd, env.allRegions(ctx, t), &worked,
		diagnose.CollectOptions{Stores: storeIDs(nodes)})
	if err != nil {
		return nil, err
	}

	reports := make(map[cluster.StoreID]*diagnose.Report)
	for _, ev := range each {
		reports[ev.Asked[0]] = judge(ev)
	}

	choice := decommission.NewChoice(snap, reports, env.requestOf(t, nodes))

	return choice, choice.Extend(size, func(ids []cluster.StoreID) (*diagnose.Report, error) {
		ev, err := diagnose.Collect(ctx, t.pd, &worked, diagnose.CollectOptions{Stores: ids, Before: true})
		if err != nil {
			return nil, err
		}

		return judge(ev), nil
	})
}

// asked are the nodes of -N and those of --zone, each once.
func (o *checkOptions) asked(t *target, snap *cluster.Snapshot) ([]topology.Node, error) {
	var nodes []topology.Node
	if len(o.nodes) > 0 {
		var err error
		if nodes, err = t.stores(snap, o.nodes); err != nil {
			return nil, err
		}
	}

	match := topology.MatchStores(t.topology, snap.Stores)
	for _, zone := range o.zones {
		key, value, _ := strings.Cut(zone, "=")
		inZone := slices.DeleteFunc(match.All(), func(n topology.Node) bool {
			return n.Store.Gone() || n.Store.Label(key) != value
		})
		if len(inZone) == 0 {
			return nil, &usageError{fmt.Errorf("no store has the label %s", zone), "see ebb display --wide"}
		}

		named := storeIDs(nodes)

		nodes = append(nodes, slices.DeleteFunc(inZone, func(n topology.Node) bool {
			return slices.Contains(named, n.Store.ID)
		})...)
	}

	return nodes, nil
}
