package cmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/ui"
	"ebb/topology"
)

type diagnoseOptions struct {
	selection
	outputOptions
	sshOptions
	between time.Duration
	bundle  string
	from    string
	list    bool
	rules   bool
}

// diagnosisDocument is printed by ebb diagnose.
type diagnosisDocument struct {
	envelope
	*diagnose.Report
}

// causesDocument is printed by ebb diagnose --list.
type causesDocument struct {
	envelope
	Rules []diagnose.Cause `json:"rules"`
}

func newDiagnoseCommand(env *Env) *cobra.Command {
	var opts diagnoseOptions
	c := &cobra.Command{
		Use:        "diagnose [CLUSTER] [-N NODE[,NODE]]",
		Short:      "Explain why a scale-in is stuck or slow",
		SuggestFor: []string{"doctor", "why"},
		Long: `Explain what keeps Regions on the stores that are being scaled in, or what limits the
speed. The first line is the answer. The causes follow, each with what to do. The worst
cause comes first.

-N asks about other stores: one that is Up is judged as if it were scaled in now.

--bundle saves what ebb read to a file, without Region keys, hosts, names and label
values. --from diagnoses such a file on any machine.

--list names all causes. docs/causes (installed in share/doc/ebb) describes them.` +
			exitStatus(ExitDone, ExitFailed, ExitNo, ExitUsage, ExitCannotTell, ExitUnreachable, ExitInterrupted),
		Example: `  ebb diagnose prod
  ebb diagnose prod -N 10.0.1.7:20160 --for 30s
  ebb diagnose -u http://10.0.1.2:2379 --bundle night.json
  ebb diagnose --from night.json -o json --jq '.causes[] | .id'`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error { return runDiagnose(c.Context(), env, &opts, args) },
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)
	opts.sshOptions.register(c)
	f := c.Flags()
	f.DurationVar(&opts.between, "for", 0, "read the stores again after this time, to measure their rate (0: do not)")
	f.StringVar(&opts.bundle, "bundle", "", "keep what was read in a new `FILE`")
	f.StringVar(&opts.from, "from", "", "diagnose the bundle in this `FILE` instead of a cluster")
	f.BoolVar(&opts.list, "list", false, "list the causes that are known, and stop")
	f.BoolVar(&opts.rules, "rules", false, "also list the checks that found nothing")

	return c
}

func runDiagnose(ctx context.Context, env *Env, opts *diagnoseOptions, args []string) error {
	if opts.from != "" &&
		(len(args) > 0 || opts.named() || len(opts.nodes) > 0 || opts.bundle != "" || opts.between != 0) {
		return &usageError{
			errors.New("--from reads a file: leave out the cluster, -N, --bundle and --for"),
			"leave them out",
		}
	}

	if opts.list {
		return opts.showRules(ctx, env)
	}

	ev, err := opts.evidence(ctx, env, args)
	if err != nil {
		return err
	}

	if opts.bundle != "" {
		if err := writeBundle(env, opts, ev); err != nil {
			return err
		}
	}

	report := diagnose.Run(ev)

	err = opts.show(ctx, env, diagnosisDocument{head("diagnose"), report}, func(o *ui.Output) error {
		return render.Diagnose(o, report, opts.rules)
	})

	hint := ""
	if c := report.Causes; len(c) > 0 && (c[0].Result == finding.Problem || c[0].Result == finding.Unknown) {
		hint = c[0].Hint()
	}

	return errors.Join(err, opts.told(resultError(report.Result, "diagnose: "+report.Headline, hint)))
}

func (o *diagnoseOptions) evidence(ctx context.Context, env *Env, args []string) (*diagnose.Evidence, error) {
	if o.from != "" {
		return readBundle(o.from)
	}

	t, err := o.open(env, args)
	if err != nil {
		return nil, err
	}

	t.warn(env)
	t.ssh = o.sshOptions

	return collectEvidence(ctx, env, t, o)
}

// resultError gives a result its exit code.
func resultError(r finding.Result, text, hint string) error {
	code := ExitNo
	switch r {
	case finding.Unknown:
		code = ExitCannotTell
	case finding.OK:
		return nil
	}

	return &codedError{&hintedError{errors.New(text), hint}, code}
}

// told keeps only the exit code of an answer that a person has read already.
func (o *outputOptions) told(err error) error {
	if err == nil || o.json() {
		return err
	}

	return &codedError{errTold, exitCodeOf(err)}
}

func (o *diagnoseOptions) showRules(ctx context.Context, env *Env) error {
	rules := diagnose.Catalog()
	if o.json() {
		return o.print(ctx, env, causesDocument{head("diagnose-rules"), rules})
	}

	t := ui.NewTable(ui.Column{Name: "ID"}, ui.Column{Name: "Name"}, ui.Column{Name: "Title", Min: 30, Wrap: true})
	for i := range rules {
		t.Row(ui.Text(rules[i].ID), ui.Text(rules[i].Name), ui.Text(rules[i].Title))
	}

	return t.Write(env.Streams.Out)
}

// collectEvidence reads PD, and what the topology leads to: TiDB for the names of
// tables, and the hosts if they were asked for.
func collectEvidence(ctx context.Context, env *Env, t *target, opts *diagnoseOptions) (*diagnose.Evidence, error) {
	snap, err := settledSnapshot(ctx, env, t)
	if err != nil {
		return nil, err
	}

	stores := diagnose.Leaving(snap)

	if len(opts.nodes) > 0 {
		nodes, err := t.stores(snap, opts.nodes)
		if err != nil {
			return nil, err
		}

		stores = storeIDs(nodes)
	}

	ev, err := evidenceOf(ctx, env, t, snap, diagnose.CollectOptions{Stores: stores, For: opts.between})
	if err != nil {
		return nil, err
	}

	env.remember(t, snap)
	ev.Returned = env.returned(ctx, t, snap)

	return ev, nil
}

// evidenceOf is what PD, TiDB and the topology say about some stores.
func evidenceOf(
	ctx context.Context, env *Env, t *target, snap *cluster.Snapshot, opts diagnose.CollectOptions,
) (*diagnose.Evidence, error) {
	worked, raised := *snap, env.raised(ctx, t, snap)
	worked.Limits, opts.Sleep = raised.In(snap.Limits), env.Sleep

	begun := slices.DeleteFunc(slices.Clone(opts.Stores), func(id cluster.StoreID) bool {
		return !snap.Store(id).Leaving()
	})
	if len(begun) > 0 {
		opts.Past = env.past(ctx, t, snap, begun)
	}

	hosts := make(chan map[cluster.StoreID]diagnose.Host, 1)
	go func() { hosts <- env.askHosts(ctx, t, snap) }()

	ev, err := diagnose.Collect(ctx, t.pd, &worked, opts)
	if err != nil {
		return nil, err
	}

	ev.Hosts, ev.Tool, ev.Cluster, ev.Tuned = <-hosts, "ebb "+Version, t.flags, raised.Faster()
	ev.Restored = t.awaitsResume(ctx, snap)
	ev.Certificates = certificateFlags(t.tls)
	addNodes(ev, t, snap)
	ev.Tables = t.tables(ctx, diagnose.NamedTables(ev))

	return ev, nil
}

// addNodes adds the stores as the topology has them.
func addNodes(ev *diagnose.Evidence, t *target, snap *cluster.Snapshot) {
	if t.topology == nil {
		return
	}

	ev.Nodes = []diagnose.Node{}

	match := topology.MatchStores(t.topology, snap.Stores)
	for _, n := range match.Nodes {
		if !n.Instance.Role.IsStore() {
			continue
		}

		node := diagnose.Node{ID: n.Instance.ID, Offline: n.Instance.Offline, Restart: restartOf(&n)}
		if n.Store != nil {
			node.StoreID = n.Store.ID
		}

		ev.Nodes = append(ev.Nodes, node)
		for i := range n.Candidates {
			ev.Nodes = append(ev.Nodes, diagnose.Node{
				ID:      n.Instance.ID,
				Offline: n.Instance.Offline,
				StoreID: n.Candidates[i].ID,
			})
		}
	}
}

// writeBundle makes a new file, and never overwrites one.
func writeBundle(env *Env, opts *diagnoseOptions, ev *diagnose.Evidence) error {
	f, err := os.OpenFile(opts.bundle, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return &usageError{err, "name a file that does not exist yet"}
	}

	if err != nil {
		return fmt.Errorf("write bundle: %w", err)
	}

	err = diagnose.Export(f, ev)
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write bundle %s: %w", opts.bundle, err)
	}

	env.say(kindNote, "wrote %s, without Region keys, hosts and names", opts.bundle)

	return nil
}

func readBundle(path string) (*diagnose.Evidence, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, &usageError{err, "write one with ebb diagnose --bundle FILE"}
	}
	defer f.Close()

	ev, err := diagnose.Import(f)
	if err != nil {
		err = fmt.Errorf("%s: %w", path, err)
	}

	if errors.Is(err, diagnose.ErrFormat) {
		err = &usageError{err, "give a file that ebb diagnose --bundle wrote"}
	}

	return ev, err
}
