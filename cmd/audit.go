package cmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/cli/ui"
	"ebb/internal/observe/audit"
	"ebb/internal/observe/jobview"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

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
	var opts historyOptions

	c := &cobra.Command{
		Use:        "audit [CLUSTER]",
		Short:      "Show the audit log and the history of each store",
		SuggestFor: []string{"history", "journal", "log", "logs"},
		Long: `List the commands that changed a cluster, from all machines, oldest first. Then
list the current state of each affected store: Offline, Tombstone, removed with
its data, or Up again. For unfinished work, ebb suggests the next command.

Scale-ins started by tiup or pd-ctl are also listed. They have no date, because
PD does not record one.

The audit log is stored in PD's etcd under /ebb/. It keeps up to 100 commands
from the last 90 days, and all stores that ebb has removed.` +
			readExitStatus(ExitInconclusive),
		Example: `  # Show the last 30 days
  ebb audit prod --since 30d

  # List the stores that were removed
  ebb audit prod --jq '.stores[] | select(.state == "removed")'`,
		Args: clusterArg,
		RunE: env.runE(opts.audit),
	}

	opts.registerCluster(c)
	opts.outputOptions.register(c)
	c.Flags().StringVar(&opts.since, "since", "", sinceUsage)

	return c
}

func (o *historyOptions) audit(ctx context.Context, env *Env, args []string) error {
	if _, err := parseTime(o.since, env.Now()); err != nil {
		return err
	}

	sess, err := o.read(ctx, env, args)
	if err != nil {
		return err
	}

	now := sess.Now()

	since, err := parseTime(o.since, now)
	if err != nil {
		return err
	}

	history, err := audit.Load(ctx, sess, since)
	if err != nil {
		return err
	}

	doc := auditDocument{envelope: newEnvelope("audit"), History: *history}

	return o.show(ctx, env, doc, func(*ui.Output) { doc.write(env, sess.Flags, jobview.RunningTeardowns(ctx, sess), since, now) })
}

// resultLabels replaces the stored results and target phases that are unclear in a table.
var resultLabels = map[string]string{
	"begun":       "started",
	"no":          "refused",
	"usage":       "failed",
	"cannot-tell": "inconclusive",
	"in-progress": "in progress",
	"partly":      "partly done",
	"unreachable": "PD unreachable",
}

// write prints the tables on stdout and the remaining work on stderr.
func (doc *auditDocument) write(
	env *Env, flags string, teardowns map[cluster.StoreID]diagnose.RunningJob, since, now time.Time,
) {
	out := env.Streams.Out

	out.Table(lists.Map(doc.Operations, func(o state.Operation) []ui.Cell { return operationRow(o, now.Location()) }))

	if len(doc.Operations) == 0 {
		env.printMessage(kindNote, "ebb has made no changes to this cluster since %s", cmp.Or(formatDate(since, now.Location()), "90 days ago"))
	}

	if len(doc.Stores) > 0 {
		out.Blank()
		out.Table(lists.Map(doc.Stores, func(s *audit.StoreHistory) []ui.Cell { return historyRow(s, now.Location()) }))
	}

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
			commands[next.format] = next.action.On(flags)
		}
	}

	for _, next := range slices.Sorted(maps.Keys(todo)) {
		env.Streams.Err.Hang("", fmt.Sprintf(next, cluster.StoresText(todo[next]), commands[next]))
	}

	for _, h := range doc.Hosts {
		if h.ID == 0 { // a node that never registered as a store
			next := nextCommandByState[audit.StateNotClean]
			env.printMessage(kindNote, next.format, h.Address, next.action.On(flags))
		}
	}

	if r := doc.Raised; r.IsAboveDefault() {
		env.printMessage(kindNote, "%s has been speeding up the scale-in for %s", r.Actor, humanize.Age(now.Sub(r.Since)))
		env.printMessage(kindHint, "to restore PD's default speed: ebb tune restore %s", flags)
	}

	env.printMessage(kindNote, "times are in %s; stores pruned by tiup or pd-ctl may be missing", now.Format("MST"))
}

// operationRow defines the columns of the table of commands.
func operationRow(o state.Operation, zone *time.Location) []ui.Cell {
	result, style := resultLabels[o.Result], ui.Yellow
	if o.Result == ExitDone.String() {
		result, style = cmp.Or(resultLabels[o.TargetPhase], o.TargetPhase), ui.Green
	}

	return []ui.Cell{
		ui.Text("When", 0, formatDate(o.Began, zone)),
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

	return []ui.Cell{
		ui.Text("Store", 0, formatStores(s.StoreRef)),
		ui.Text("Now", 0, s.State).WithStyle(style),
		ui.Text("Started", 0, formatDate(s.Started, zone)),
		ui.Text("By", 0, cmp.Or(s.StartedBy, "not ebb")),
		ui.Text("Ended", 1, formatDate(s.Ended, zone)).Optional(),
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
