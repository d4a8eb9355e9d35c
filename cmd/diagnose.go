package cmd

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/machine"
	"ebb/internal/cli/ui"
	"ebb/internal/failure"
	"ebb/internal/observe/evidence"
	"ebb/internal/observe/probe"
	"ebb/internal/observe/sampling"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

type diagnoseOptions struct {
	selection
	outputOptions
	region         uint64
	sampleInterval time.Duration
	bundle, from   string
	redact         bool
	failOnWarning  bool
	list, rules    bool
}

// diagnosisDocument is printed by ebb diagnose.
type diagnosisDocument struct {
	envelope
	*diagnose.Report
}

// causesDocument is printed by ebb diagnose --list.
type causesDocument struct {
	envelope
	Causes []diagnose.Cause `json:"causes"`
}

func newDiagnoseCommand(env *Env) *cobra.Command {
	var opts diagnoseOptions
	c := &cobra.Command{
		Use:        "diagnose [CLUSTER] [-N NODE[,NODE]]",
		Short:      "Explain a stuck or slow scale-in, or a failed store",
		SuggestFor: []string{"doctor", "explain", "why"},
		Long: `Explain why a scale-in is stuck or slow, or why a store has failed. The first
line is the conclusion. The causes follow, most severe first, each with a
recommended fix. One line summarizes PD's operators; ebb operator lists them.

If an outage delays the report, ebb prints an early result to stderr. It
lists the failed PD members and stores, followed by the status of each host.
Only the complete report recommends changes.

Use -N to diagnose specific stores. A store that is Up is evaluated as if its
scale-in started now.

--region explains why one Region has not left its store. It shows the peers,
PD's current operator, the possible target stores, and why PD cannot use the
other stores.

The result is ok, warning, unknown or problem. A warning, such as a store that
has just stopped, exits with 0. For a health gate, pass --fail-on-warning. A
warning that concerns only the speed of a scale-in leaves the result ok. A failed
store is a problem once Regions have lacked live replicas for a minute, unless
the store is being removed or rebuilt.

--bundle saves the collected data to a file, without Region keys, hosts, names
or label values. --redact=false keeps them, for use within your own team.
--from diagnoses a saved bundle on any machine.

--list lists all causes that ebb can detect. ebb help CAUSE describes each one.` +
			readExitStatus(ExitRefused, ExitInconclusive),
		Example: `  # Diagnose the cluster and all running scale-ins
  ebb diagnose prod

  # Diagnose one store, and measure its migration rate for 30 seconds
  ebb diagnose prod -N 10.0.1.7:20160 --for 30s

  # Explain why Region 4711 has not migrated
  ebb diagnose prod --region 4711

  # Save a bundle
  ebb diagnose -u http://10.0.1.2:2379 --bundle bundle.json

  # List the causes found in a bundle
  ebb diagnose --from bundle.json -o json --jq '.causes[] | .name'`,
		Args: cobra.MatchAll(clusterArg, opts.checkRegionFlags),
		RunE: env.runE(opts.run),
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)
	registerSSHFlags(c, &opts.SSH)
	f := c.Flags()
	f.Uint64Var(&opts.region, "region", 0, "diagnose only the Region with this `ID`")
	f.DurationVar(&opts.sampleInterval, "for", 0,
		"measure the migration rate for `DURATION` (0: do not measure)")

	f.StringVar(&opts.bundle, "bundle", "", "save the collected data to a new `FILE`")
	f.BoolVar(&opts.redact, "redact", true, "omit Region keys, hosts and names from the bundle")
	f.StringVar(&opts.from, "from", "",
		"diagnose the bundle in `FILE` instead of a cluster")

	f.BoolVar(&opts.failOnWarning, "fail-on-warning", false, "exit with 3 if the result is a warning")
	f.BoolVar(&opts.list, "list", false, "list all known causes and exit")
	f.BoolVar(&opts.rules, "rules", false, "also list the checks that found no problem")

	return c
}

func (o *diagnoseOptions) run(ctx context.Context, env *Env, args []string) error {
	if o.region != 0 {
		return o.diagnoseRegion(ctx, env, args)
	}

	if o.list {
		causes := diagnose.Catalog()

		return o.show(ctx, env, causesDocument{newEnvelope("diagnose-causes", 0), causes}, func(out *ui.Output) {
			render.Catalog(out, causes)
		})
	}

	ev, err := o.loadEvidence(ctx, env, args)
	if err != nil {
		return err
	}

	if o.bundle != "" {
		if err := o.writeBundle(env, ev); err != nil {
			return err
		}
	}

	report := diagnose.Run(ev)

	err = o.show(ctx, env, diagnosisDocument{newEnvelope("diagnose", report.ClusterID), report}, func(out *ui.Output) {
		render.Diagnose(out, report, o.rules)
	})

	if report.Result == finding.Warning && !o.failOnWarning {
		return err
	}

	return errors.Join(err, o.diagnosisError(report.Result, "diagnose: "+report.Headline, report.Causes))
}

func (o *diagnoseOptions) writeBundle(env *Env, ev *diagnose.Evidence) error {
	if err := evidence.WriteBundle(o.bundle, ev, o.redact); err != nil {
		return err
	}

	if o.redact {
		env.printMessage(kindNote, "wrote %s, without Region keys, hosts or names", o.bundle)
	} else {
		env.printMessage(kindNote, "wrote %s, with Region keys, hosts and names; do not publish it", o.bundle)
	}

	return nil
}

// loadEvidence reads the evidence from the bundle of --from, or collects it from the cluster.
func (o *diagnoseOptions) loadEvidence(
	ctx context.Context, env *Env, args []string,
) (*diagnose.Evidence, error) {
	if o.from != "" {
		if len(args)+len(o.nodes) > 0 || o.IsNamed() || o.bundle != "" || o.sampleInterval != 0 {
			return nil, failure.InvalidInput.New(
				"--from cannot be used with a cluster, -N, --bundle or --for",
				"to diagnose a bundle, pass only --from FILE",
			)
		}

		return evidence.ReadBundle(o.from)
	}

	o.ShowsDiagnosis = true

	sess, err := o.open(env, args)
	if err != nil {
		return nil, err
	}

	return o.observeCluster(ctx, env, sess)
}

// observeCluster collects the evidence from PD and from the probes, which run concurrently.
func (o *diagnoseOptions) observeCluster(ctx context.Context, env *Env, sess *session.Session) (*diagnose.Evidence, error) {
	sess.WarnScaleOut()

	stop := o.startPreliminary(ctx, env)
	defer stop()

	sess, err := sess.ReadWithoutDelay(ctx)
	if err != nil {
		return nil, err
	}

	probed := make(chan probe.PDStatus, 1)
	go func() { probed <- probe.PDMembers(ctx, sess, sess.Snap) }()

	components := make(chan *machine.Cluster, 1)
	go func() { components <- probe.Cluster(ctx, sess, sess.Snap, true) }()

	returned := make(chan map[cluster.StoreID]int, 1)
	go func() { returned <- probe.ReturnedStores(ctx, sess) }()

	unjoined := make(chan []liveness.UnjoinedNode, 1)
	go func() { unjoined <- probe.InspectUnjoinedNodes(ctx, sess, sess.Match(sess.Snap).Nodes) }()

	opts := diagnose.CollectOptions{Stores: cluster.LeavingStores(sess.Snap), For: o.sampleInterval}
	opts.OnPending = func(stores []cluster.StoreID, maxWait time.Duration) {
		sess.Env.Notef("checking for up to %s whether the pending peers on %s catch up", maxWait, cluster.StoresText(stores))
	}

	ev, err := o.collectEvidence(ctx, sess, opts)
	if err != nil {
		return nil, err
	}

	sampling.SampleLeavingStores(&sess.Env, sess.Snap)
	ev.Returned, ev.Unjoined = <-returned, <-unjoined
	ev.Components = <-components
	probe := <-probed
	ev.Unwritable, ev.WriteTimeouts = probe.Unwritable, probe.TimedOut
	ev.PDDatabase = probe.Largest
	ev.MembersProbed = true
	ev.Unrepaired = lists.Where(ev.Replicas.UnrepairedStores(ev.Snapshot), func(id cluster.StoreID) bool { return ev.Works[id].RunBy == "" })

	return ev, nil
}

// firstAnswerDelay leaves over two seconds for a preliminary diagnosis that is due after three.
const firstAnswerDelay = 500 * time.Millisecond

// startPreliminary prints a preliminary diagnosis as notes, unless stop is called within
// env.FirstAnswerAfter. Nothing is printed after stop has returned.
func (o *diagnoseOptions) startPreliminary(ctx context.Context, env *Env) (stop func()) {
	if env.FirstAnswerAfter == 0 {
		return func() {}
	}

	ctx, cancel := context.WithCancel(ctx)

	var wg sync.WaitGroup
	wg.Go(func() {
		select {
		case <-ctx.Done():
			return
		case <-time.After(env.FirstAnswerAfter):
		}

		// The complete diagnosis meets the same errors, and reports them.
		_ = evidence.ReportPreliminary(ctx, env.Env, o.Options, env.Notifier.Note)
	})

	return func() {
		cancel()
		wg.Wait()
	}
}
