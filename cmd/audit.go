package cmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/analysis/advice"
	"ebb/internal/cli/ui"
	"ebb/internal/failure"
	"ebb/internal/observe/audit"
	"ebb/internal/observe/jobview"
	"ebb/internal/observe/sampling"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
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
var nextCommandByState = map[string]struct {
	format string
	action advice.Action
}{
	cluster.StateOffline:   {"To watch the scale-in of %s: %v", advice.Watch},
	cluster.StateTombstone: {"To delete the data of %s: %v", advice.Prune},
	audit.StateNotClean:    {"The host of %s has not been cleaned. When it is reachable again: %v", advice.Prune},
}

func newAuditCommand(env *Env) *cobra.Command {
	var opts auditOptions

	c := &cobra.Command{
		Use:        "audit [CLUSTER] [-N NODE[,NODE]]",
		Short:      "Show past commands, jobs and migrations",
		SuggestFor: []string{"history", "journal", "log", "logs", "report"},
		Long: `Show the history of a cluster in four tables:

  Commands       who changed the cluster, from any machine, and the result
  Finished jobs  what was approved; ebb display shows the unfinished jobs
  Stores         the current state of each affected store
  Migrations     the duration, the stalls and the write latency of each scale-in

Scale-ins started by tiup or pd-ctl are also listed. They have no date, because
PD does not record one.

The audit log is stored in PD's etcd under /ebb/. It keeps up to 100 commands
from the last 90 days, and all stores that ebb has removed.

The migrations are based on samples that ebb records when it starts a scale-in
and while it waits for one. This machine keeps them for 30 days. If PD is
unreachable, ebb still shows them, and exits with 9. --html saves them as a
self-contained web page, with charts of the Region counts and the write latency.` +
			readExitStatus(ExitInconclusive),
		Example: `  # Show the last 30 days
  ebb audit prod --since 30d

  # Save the migration of one store as a web page
  ebb audit prod -N 10.0.1.7:20160 --html report.html

  # List the stores that were removed
  ebb audit prod --jq '.stores[] | select(.state == "Removed")'`,
		Args: clusterArg,
		RunE: env.runE(opts.run),
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)
	c.Flags().StringVar(&opts.since, "since", "", "show only entries since `TIME`: a date, or an age such as 7d")
	c.Flags().StringVar(&opts.html, "html", "", "save the migrations as a web page with charts in `FILE`")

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
			advice.New("to show all entries: %v", advice.Audit.On(sess.ClusterArgs)).Line()))
	}

	if o.html != "" {
		if err := o.savePage(env, doc); err != nil {
			return cmp.Or(samplesErr, err)
		}
	}

	err = o.show(ctx, env, doc, func(*ui.Output) {
		if sess == nil {
			doc.writeTables(env, time.UTC)
			return
		}

		zone := sess.Now().Location()
		doc.writeTables(env, zone)

		if len(doc.Operations)+len(o.nodes) == 0 {
			env.printMessage(kindNote, "ebb has made no changes to this cluster since %s",
				cmp.Or(formatDate(since, zone), "90 days ago"))
		}

		doc.writeNotes(env, sess.ClusterArgs, jobview.RunningTeardowns(ctx, sess), sess.Now())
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

	err = readCluster(ctx, sess)
	doc.Cluster.ID = o.findClusterID(env, sess)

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

// resultLabels replaces the stored results that are unclear in a table.
var resultLabels = map[string]string{
	"usage":       "failed",
	"in-progress": "wait ended",
	"partial":     "partly done",
	"unreachable": "PD unreachable",
}

// writeTables prints each table that has rows on stdout, and the stalls on stderr.
func (doc *auditDocument) writeTables(env *Env, zone *time.Location) {
	type table struct {
		title string
		rows  [][]ui.Cell
	}

	out := env.Streams.Out
	tables := []table{
		{"Commands", lists.Map(doc.Operations, func(o state.Operation) []ui.Cell { return operationRow(o, zone) })},
		{"Finished jobs", render.FinishedJobRows(doc.Jobs, zone)},
		{"Stores", lists.Map(doc.Stores, func(s *audit.StoreHistory) []ui.Cell { return historyRow(s, zone) })},
		{"Migrations", lists.Map(doc.ScaleIns, render.MigrationRow)},
	}

	for i, t := range lists.Where(tables, func(t table) bool { return len(t.rows) > 0 }) {
		if i > 0 {
			out.Blank()
		}

		out.Line(ui.Bold, t.title)
		out.Table(t.rows)
	}

	render.Stalls(env.Streams.Err, doc.ScaleIns)
}

// writeNotes prints the remaining work on stderr.
func (doc *auditDocument) writeNotes(
	env *Env, clusterArgs string, teardowns map[cluster.StoreID]advice.RunningJob, now time.Time,
) {
	todo := make(map[string][]cluster.StoreID)
	commands := make(map[string]advice.Command)

	for _, s := range doc.Stores {
		if s.ReplacedBy != 0 {
			env.printMessage(kindNote, "store %d has reused the address of store %d, so there is nothing to prune",
				s.ReplacedBy, s.ID)
		} else if running, ok := teardowns[s.ID]; ok && nextCommandByState[s.State].action == advice.Prune {
			env.printMessage(kindNote, "%v is pruning store %d", running, s.ID)
		} else if next, ok := nextCommandByState[s.State]; ok {
			todo[next.format] = append(todo[next.format], s.ID)
			commands[next.format] = next.action.On(clusterArgs)
		}
	}

	for _, next := range slices.Sorted(maps.Keys(todo)) {
		env.Streams.Err.Hang("", fmt.Sprintf(next, cluster.StoresText(todo[next]), commands[next]))
	}

	for _, h := range doc.Hosts {
		if h.ID == 0 { // a node that never registered as a store
			next := nextCommandByState[audit.StateNotClean]
			env.printMessage(kindNote, next.format, h.Address, next.action.On(clusterArgs))
		}
	}

	if r := doc.Speed; r.IsAboveDefault() {
		env.printMessage(kindNote, "%s has been speeding up the scale-in for %s", r.Actor, humanize.Age(now.Sub(r.Since)))
		env.printMessage(kindHint, "to restore PD's default speed: %v", advice.Tune.On(clusterArgs).With(advice.Speed("default")))
	}

	env.printMessage(kindNote, "times are in %s; stores pruned by tiup or pd-ctl may be missing", now.Format("MST"))
}

// operationRow defines the columns of the table of commands.
func operationRow(o state.Operation, zone *time.Location) []ui.Cell {
	result, style := resultLabels[o.Result], ui.Yellow
	if o.Result == ExitDone.String() {
		result, style = o.TargetPhase, ui.Green
	}

	if o.Result == ExitInProgress.String() { // the rest, such as "the scale-in continues", was true only then
		o.Error, _, _ = strings.Cut(o.Error, "; ")
	}

	return []ui.Cell{
		ui.Text("When", 0, formatDate(o.StartedAt, zone)),
		ui.Text("Who", 0, o.Actor).WithMinWidth(12),
		ui.Text("What", 0, o.Command),
		ui.Text("Store", 0, formatStores(o.Stores...)).WithMinWidth(20),
		ui.Text("Result", 0, cmp.Or(result, o.Result)).WithStyle(style),
		ui.Text("Note", 1, cmp.Or(o.Error, o.Note, o.Reason)).Optional(),
	}
}

// historyRow defines the columns of the table of stores.
func historyRow(s *audit.StoreHistory, zone *time.Location) []ui.Cell {
	style := ui.Green
	if s.IsUnfinished() {
		style = ui.Yellow
	}

	now := s.State
	if s.FilesLeft {
		now += ", files left"
	}

	return []ui.Cell{
		ui.Text("Store", 0, formatStores(s.StoreRef)),
		ui.Text("State", 0, now).WithStyle(style),
		ui.Text("Started", 0, formatDate(s.StartedAt, zone)),
		ui.Text("By", 0, cmp.Or(s.StartedBy, "not ebb")),
		ui.Text("Ended", 1, formatDate(s.EndedAt, zone)).Optional(),
		ui.Text("Ended by", 2, s.EndedBy).Optional(),
	}
}

// formatDate formats a time in a time zone. It returns "" for the zero time.
func formatDate(at time.Time, zone *time.Location) string {
	if at.IsZero() {
		return ""
	}

	return at.In(zone).Format("2006-01-02 15:04")
}

// formatStores formats a single store with its address, and several stores as a list of IDs.
func formatStores(stores ...state.StoreRef) string {
	var ids []cluster.StoreID

	for _, s := range stores {
		switch {
		case len(stores) > 1 || s.Address == "":
			ids = append(ids, s.ID)

		case s.ID == 0:
			return s.Address

		default:
			return fmt.Sprintf("%d (%s)", s.ID, s.Address)
		}
	}

	return cluster.IDList(ids)
}
