package cmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/ui"
	"ebb/pdclient"
	"ebb/topology"
)

type diagnoseOptions struct {
	selection
	outputOptions
	sshOptions
	between      time.Duration
	bundle, from string
	list, rules  bool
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
			readingStatus(ExitNo, ExitCannotTell),
		Example: `  ebb diagnose prod
  ebb diagnose prod -N 10.0.1.7:20160 --for 30s
  ebb diagnose -u http://10.0.1.2:2379 --bundle night.json
  ebb diagnose --from night.json -o json --jq '.causes[] | .id'`,
		Args: clusterArg,
		RunE: env.runE(opts.run),
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)
	opts.sshOptions.register(c)
	f := c.Flags()
	f.DurationVar(&opts.between, "for", 0,
		"read the stores again after this time, to measure their rate (0: do not)")

	f.StringVar(&opts.bundle, "bundle", "", "keep what was read in a new `FILE`")
	f.StringVar(&opts.from, "from", "",
		"diagnose the bundle in this `FILE` instead of a cluster")

	f.BoolVar(&opts.list, "list", false, "list the causes that are known, and stop")
	f.BoolVar(&opts.rules, "rules", false, "also list the checks that found nothing")

	return c
}

func (o *diagnoseOptions) run(ctx context.Context, env *Env, args []string) error {
	if o.list {
		causes := diagnose.Catalog()

		return o.show(ctx, env, causesDocument{head("diagnose-rules"), causes}, func(out *ui.Output) {
			render.Catalog(out, causes)
		})
	}

	ev, err := o.evidence(ctx, env, args)
	if err == nil && o.bundle != "" {
		err = writeBundle(env, o.bundle, ev)
	}

	if err != nil {
		return err
	}

	report := diagnose.Run(ev)

	err = o.show(ctx, env, diagnosisDocument{head("diagnose"), report}, func(out *ui.Output) {
		render.Diagnose(out, report, o.rules)
	})

	return errors.Join(err, o.answered(report.Result, "diagnose: "+report.Headline, report.Causes))
}

// evidence reads the bundle, or else the cluster.
func (o *diagnoseOptions) evidence(
	ctx context.Context, env *Env, args []string,
) (*diagnose.Evidence, error) {
	if o.from != "" {
		if len(args)+len(o.nodes) > 0 || o.named() || o.bundle != "" || o.between != 0 {
			return nil, ExitUsage.error(
				"--from reads a file",
				"leave out the cluster, -N, --bundle and --for",
			)
		}

		return readBundle(o.from)
	}

	t, err := o.open(env, args)
	if err != nil {
		return nil, err
	}

	t.warn()
	t.ssh = o.sshOptions

	if err := t.settle(ctx); err != nil {
		return nil, err
	}

	for _, m := range t.snap.Health {
		if !m.Healthy {
			env.say(kindNote, "PD member %s is not healthy. Details: ebb pd health %s", m.Name, t.flags)
		}
	}

	question := diagnose.CollectOptions{Stores: diagnose.Leaving(t.snap), For: o.between}

	ev, err := o.ask(ctx, t, question)
	if err == nil {
		t.remember(t.snap)
		ev.Returned = t.returned(ctx)
	}

	return ev, err
}

// ask reads the evidence on the stores of -N, or else on those of the question.
func (s *selection) ask(
	ctx context.Context, t *target, question diagnose.CollectOptions,
) (*diagnose.Evidence, error) {
	if len(s.nodes) > 0 {
		nodes, err := t.stores(s.nodes)
		if err != nil {
			return nil, err
		}

		question.Stores = storeIDs(nodes)
	}

	return t.evidenceOf(ctx, t.snap, question)
}

// evidenceOf returns what PD, the hosts, TiDB and the topology say about some stores.
func (t *target) evidenceOf(
	ctx context.Context, snap *cluster.Snapshot, opts diagnose.CollectOptions,
) (*diagnose.Evidence, error) {
	worked := *snap
	raised := t.raised(ctx, snap)
	worked.Limits = raised.In(snap.Limits)
	opts.Sleep = t.Sleep

	if begun := diagnose.Leaving(snap); len(begun) > 0 {
		opts.Past = t.past(ctx, snap, begun)
	}

	hosts := make(chan map[cluster.StoreID]diagnose.Process, 1)
	go func() { hosts <- t.askHosts(ctx, snap) }()

	ev, err := diagnose.Collect(ctx, t.pd, &worked, opts)
	if err != nil {
		return nil, err
	}

	ev.Hosts = <-hosts
	ev.Tuned = raised.Faster()
	ev.Restored = t.awaitsResume(ctx, snap)
	t.describe(ctx, ev)

	return ev, nil
}

// describe adds to the evidence what the cluster, its stores and its tables are called.
func (t *target) describe(ctx context.Context, ev *diagnose.Evidence) {
	ev.Tool = "ebb " + Version
	ev.Cluster = t.flags
	ev.Certificates = certificateFlags(t.tls)

	if t.topology == nil {
		return
	}

	ev.Tables = t.tables(ctx, diagnose.NamedTables(ev))
	ev.Nodes = []diagnose.Listed{}

	for _, n := range topology.MatchStores(t.topology, ev.Stores).Nodes {
		listed := diagnose.Listed{Address: n.Instance.ID,
			Offline: n.Instance.Offline, Restart: t.restartOf(&n)}
		if n.Store != nil {
			listed.StoreID = n.Store.ID
		}

		if n.Instance.Role.IsStore() {
			ev.Nodes = append(ev.Nodes, listed)
		}

		for _, s := range n.Candidates {
			listed.StoreID = s.ID
			ev.Nodes = append(ev.Nodes, listed)
		}
	}
}

// writeBundle makes a new file, and never overwrites one.
func writeBundle(env *Env, path string, ev *diagnose.Evidence) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return ExitUsage.wrap(err, "name a file that does not exist yet")
	} else if err != nil {
		return ExitUsage.wrap(err, "name a file in a directory that you can write to")
	}

	if err := errors.Join(diagnose.Export(f, ev), f.Close()); err != nil {
		return fmt.Errorf("write bundle %s: %w", path, err)
	}

	env.say(kindNote, "wrote %s, without Region keys, hosts and names", path)

	return nil
}

func readBundle(path string) (ev *diagnose.Evidence, err error) {
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()

		ev, err = diagnose.Import(f)
	}

	if err != nil {
		return nil, ExitUsage.wrap(
			fmt.Errorf("read bundle %s: %w", path, err),
			"write one with ebb diagnose --bundle FILE",
		)
	}

	return ev, nil
}

// answered returns the exit code of a diagnosis, with the next command of the cause that decides.
func (o *outputOptions) answered(r finding.Result, text string, causes []finding.Finding) error {
	hint := ""
	if len(causes) > 0 && causes[0].Result == r {
		hint = causes[0].Hint()
	}

	return o.told(resultError(r, text, hint))
}

// resultError gives a result its exit code.
func resultError(r finding.Result, text, hint string) error {
	code := ExitNo

	switch r {
	case finding.OK:
		return nil
	case finding.Unknown:
		code = ExitCannotTell
	}

	return code.error(text, hint)
}

// told keeps only the exit code of an answer that a person has read already.
func (o *outputOptions) told(err error) error {
	if err == nil || o.json() {
		return err
	}

	return exitCodeOf(err).wrap(errTold, "")
}

type explainOptions struct {
	selection
	outputOptions
}

// explainDocument is printed by ebb explain.
type explainDocument struct {
	envelope
	*render.Explanation
}

func newExplainCommand(env *Env) *cobra.Command {
	var opts explainOptions

	c := &cobra.Command{
		Use:   "explain REGION [CLUSTER] [-N NODE]",
		Short: "Explain why a Region is still on a store",
		Long: `Show what keeps one Region on the store that it should leave: its peers and their
stores, what PD does with it now, and which stores PD could move it to, with the
reason against each of the others.

-N asks about another store. One that is Up is judged as if it were scaled in now.` +
			readingStatus(ExitNo, ExitCannotTell),
		Example: `  ebb explain 4711 prod
  ebb explain 4711 -u http://10.0.1.2:2379 -N 5 -o json --jq '.stores[].candidates[]'`,
		Args: cobra.ArbitraryArgs,
		RunE: env.runE(opts.run),
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)

	return c
}

func (o *explainOptions) run(ctx context.Context, env *Env, args []string) error {
	// The cluster may come first, as with the other commands.
	at := slices.IndexFunc(args, regexp.MustCompile(`^[1-9]\d{0,18}$`).MatchString)
	if at < 0 || len(args) > 2 {
		return ExitUsage.error("want the id of one Region", "ebb explain REGION [CLUSTER]")
	}

	id, _ := strconv.ParseUint(args[at], 10, 64) // the pattern has checked it

	t, err := o.read(ctx, env, slices.Delete(args, at, at+1))
	if err != nil {
		return err
	}

	r, err := t.region(ctx, cluster.RegionID(id))
	if err != nil {
		return fmt.Errorf("explain Region %d: %w", id, err)
	}

	leaving := slices.DeleteFunc(diagnose.Leaving(t.snap), func(id cluster.StoreID) bool {
		return r.PeerOn(id) == nil
	})

	ev, err := o.ask(ctx, t, diagnose.CollectOptions{Stores: leaving, Region: r})
	if err != nil {
		return err
	}

	e := render.Explain(ev, r)
	err = o.show(ctx, env, explainDocument{head("explain"), e}, e.Write)

	return errors.Join(err, o.answered(e.Result, "explain: "+e.Headline, e.Causes))
}

// region reads one Region. Some versions of PD panic over one without a leader; their lists are fine.
func (t *target) region(ctx context.Context, id cluster.RegionID) (*cluster.Region, error) {
	r, ok, err := t.pd.Region(ctx, id)

	if errors.Is(err, pdclient.ErrPanicked) {
		for r, err = range t.pd.Regions(ctx, pdclient.RegionScan{}) {
			ok = r.ID == id
			if ok || err != nil {
				break
			}
		}
	}

	switch {
	case err != nil || ok:
	case t.snap.Store(cluster.StoreID(id)) != nil: // PD gives out each id once
		err = ExitUsage.error("that is the id of a store", fmt.Sprintf("ebb diagnose %s -N %d", t.flags, id))
	default:
		err = ExitCannotTell.error("PD does not know it",
			"another Region can have merged with it; after a change of the PD leader, try again in a minute")
	}

	return &r, err
}
