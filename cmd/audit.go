package cmd

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/analysis/advice"
	"ebb/internal/cli/ui"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/observe/audit"
	"ebb/internal/observe/jobview"
	"ebb/internal/observe/sampling"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

type auditOptions struct {
	selection
	outputOptions
	since string
	html  string
}

// auditDocument is printed by ebb audit.
type auditDocument struct {
	envelope
	audit.History
}

// nextCommandByState maps each unfinished state of a store to the next command, and to a format that
// takes the stores and that command.
var nextCommandByState = map[job.Removal]struct {
	format string
	action advice.Action
}{
	job.RemovalOffline:    {"To watch the scale-in of %s: %v", advice.Watch},
	job.RemovalTombstone:  {"To delete the data of %s: %v", advice.Prune},
	job.RemovalNotCleaned: {"The host of %s has not been cleaned. To clean it, if it is reachable: %v", advice.Prune},
}

func newAuditCommand(env *Env) *cobra.Command {
	var opts auditOptions

	c := &cobra.Command{
		Use:        "audit [CLUSTER] [-N NODE[,NODE]]",
		Short:      "Show who removed which stores, when and why",
		SuggestFor: []string{"history", "journal", "log", "logs", "report"},
		Long: `Show one line for each removal of a store: when it started, its result, who
started it, and why, if a reason was given. A second table lists the commands
that changed the cluster, from any machine. Of a command that was retried, it
shows the first and the last run. Under sudo, ebb records SUDO_USER.

Scale-ins started by tiup or pd-ctl are also listed. They have no date and no
user, because PD does not record them.

--html saves a report for a change ticket: one self-contained page with the
approvals, a timeline, what was deleted or left on each host, and charts of the
migrations. Use -N or --since to select the change.

The history is stored in PD's etcd under /ebb/. It keeps all stores that ebb has
removed, and up to 100 commands from the last 90 days, not counting retries.

Stalls, write latencies and charts are based on samples that ebb records while
it waits for a scale-in. This machine keeps them for 30 days. If PD is
unreachable, ebb still shows them, and exits with 9.` +
			readExitStatus(ExitInconclusive),
		Example: `  # Show the last 30 days
  ebb audit prod --since 30d

  # Save a report on one store for a change ticket
  ebb audit prod -N 10.0.1.7:20160 --html report.html

  # List the stores that were removed
  ebb audit prod --jq '.stores[] | select(.state | startswith("Removed"))'`,
		Args: clusterArg,
		RunE: env.runE(opts.run),
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)
	c.Flags().StringVar(&opts.since, "since", "", "show only entries since `TIME`: today, a date, or an age such as 7d")
	c.Flags().StringVar(&opts.html, "html", "", "save a report as a web page in `FILE`")

	return c
}

func (o *auditOptions) run(ctx context.Context, env *Env, args []string) error {
	since, err := parseTime(o.since, env.Now())
	if err != nil {
		return err
	}

	doc := &auditDocument{envelope: newEnvelope("audit", 0)}

	sess, pdErr := o.loadRecords(ctx, env, args, doc)
	if pdErr != nil && (doc.Cluster.ID == 0 || ctx.Err() != nil) {
		return pdErr
	}

	var (
		snap  *cluster.Snapshot
		nodes []topology.Node
	)

	if sess != nil {
		snap = sess.Snap
		match := sess.Match(snap)
		nodes = match.All()
	}

	samples, samplesErr := sampling.Samples(sampling.Dir(&env.Env, doc.Cluster.ID), time.Time{})
	doc.AddScaleIns(sampling.ScaleIns(samples, env.Now()), snap, since)

	if len(o.nodes) > 0 {
		doc.Filter(o.nodes, nodes)
	}

	readErr := cmp.Or(pdErr, samplesErr)

	switch {
	case !doc.IsEmpty():
	case sess == nil:
		return cmp.Or(readErr, newNoSamplesError())
	case len(o.nodes) > 0:
		return cmp.Or(readErr, failure.Inconclusive.New("no entry matches -N "+strings.Join(o.nodes, ","),
			"to show all entries: %v", advice.Audit.On(sess.ClusterArgs)))
	}

	report := o.newReport(env, args, sess, doc)

	if o.html != "" {
		if err := o.savePage(env, report); err != nil {
			return cmp.Or(samplesErr, err)
		}
	}

	err = o.show(ctx, env, doc, func(*ui.Output) {
		report.PrintTables(env.Streams.Out)
		report.PrintStalls(env.Streams.Err)

		if sess == nil {
			return
		}

		if len(doc.Operations)+len(o.nodes) == 0 {
			env.printMessage(kindNote, "ebb has made no changes to this cluster since %s",
				cmp.Or(report.FormatDate(since), "90 days ago"))
		}

		doc.writeNotes(env, sess.ClusterArgs, jobview.Works(ctx, sess, sess.Snap), sess.Now())
	})

	return cmp.Or(err, readErr)
}

// loadRecords fills doc with the records in PD. It returns a nil session if it has not read them, and then still sets
// the cluster ID if this machine has it.
func (o *auditOptions) loadRecords(
	ctx context.Context, env *Env, args []string, doc *auditDocument,
) (*session.Session, error) {
	if named := withDefaultCluster(env, o.Options, args...); !named.IsNamed() {
		if doc.Cluster.ID = findOnlySampledCluster(env); doc.Cluster.ID != 0 {
			env.printMessage(kindNote, "no cluster given, so ebb shows only the migrations that this machine recorded")
			return nil, nil
		}
	}

	sess, err := o.open(env, args)
	if err != nil {
		return nil, err
	}

	opened := sess
	sess, err = readCluster(ctx, opened)
	doc.Cluster.ID = o.findClusterID(env, cmp.Or(sess, opened))

	if err != nil {
		return nil, err
	}

	since, err := parseTime(o.since, sess.Now()) // unlike the samples, the records use PD's clock
	if err != nil {
		return nil, err
	}

	sess.State.Preload(ctx)

	history, err := audit.Load(ctx, sess, since)
	if err != nil {
		return nil, err
	}

	doc.History = *history

	return sess, nil
}

// writeNotes prints the remaining work on stderr.
func (doc *auditDocument) writeNotes(env *Env, clusterArgs advice.ClusterArgs, works advice.Works, now time.Time) {
	todo := make(map[string][]cluster.StoreID)
	commands := make(map[string]advice.Advice)

	for _, s := range doc.Stores {
		if s.ID == 0 { // doc.Hosts has the node
			continue
		}

		if s.ReplacedBy != 0 && s.State == job.RemovalTombstone {
			env.printMessage(kindNote, "store %d has reused the address of store %d, so there is nothing to prune",
				s.ReplacedBy, s.ID)
		} else if work := works[s.ID]; work.IsPruning() && nextCommandByState[s.State].action == advice.Prune {
			env.printMessage(kindNote, "%s is pruning store %d", work.DescribeJob(), s.ID)
		} else if next, ok := nextCommandByState[s.State]; ok && !work.Rebuilds {
			todo[next.format] = append(todo[next.format], s.ID)
			commands[next.format] = works.Recommend(next.action.On(clusterArgs), advice.Command.Advice)
		}
	}

	for _, next := range slices.Sorted(maps.Keys(todo)) {
		env.Streams.Err.Hangf("", next, cluster.StoresText(todo[next]), commands[next])
	}

	for _, rebuild := range works.Rebuilds(clusterArgs) {
		env.printMessage(kindNote, "%v", rebuild)
		env.printMessage(kindHint, "%v", rebuild.Advise(clusterArgs))
	}

	for _, h := range doc.Hosts {
		if h.ID == 0 { // a node that never registered as a store
			next := nextCommandByState[job.RemovalNotCleaned]
			env.printMessage(kindNote, next.format, h.Address, next.action.On(clusterArgs))
		}
	}

	if r := doc.Speed; r.IsAboveDefault() {
		env.printMessage(kindNote, "%s has been speeding up the scale-in for %s", r.Actor, humanize.Age(now.Sub(r.Since)))
		env.printMessage(kindHint, "to restore the configured speed: %v", advice.Tune.On(clusterArgs).With(advice.Speed("default")))
	}

	env.printMessage(kindNote, "times are in %s; stores pruned by other tools may be missing", now.Format("MST"))
}
