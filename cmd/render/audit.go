package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/cli/ui"
	"ebb/internal/engine/job"
	"ebb/internal/observe/audit"
	"ebb/internal/observe/sampling"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Audit is the history of a cluster, for a terminal or a web page.
type Audit struct {
	History *audit.History
	Cluster cluster.Ref
	// HasRecords is false if PD was not read, so that History has only the samples on this machine.
	HasRecords bool
	// Nodes and Since are the values of -N and --since.
	Nodes []string
	Since string
	// Actor, Version and Now identify the run of ebb audit. All times are shown in the zone of Now.
	Actor, Version string
	Now            time.Time
}

// PrintTables prints a line for each removal, and then the commands.
func (a *Audit) PrintTables(o *ui.Output) {
	removals, commands := a.History.Removals(), a.History.Commands()

	if removals != nil {
		o.Line(ui.Bold, "Removals")
		o.Table(lists.Map(removals, func(r *audit.Removal) []ui.Cell { return a.removalRow(o, r) }))
	}

	if commands == nil {
		return
	}

	if removals != nil {
		o.Blank()
	}

	o.Line(ui.Bold, "Commands")
	o.Table(lists.Map(commands, func(c state.Operation) []ui.Cell {
		if isReasonShown(c, removals) {
			c.Reason = ""
		}

		return a.commandRow(o, c)
	}))
}

// PrintStalls prints the periods in which no Region moved.
func (a *Audit) PrintStalls(o *ui.Output) {
	for _, s := range a.History.ScaleIns {
		for _, stall := range s.Stalls {
			o.Hang(a.FormatDate(stall.From)+"  ", ui.Clean(fmt.Sprintf("store %d: %s", s.StoreID, describeStall(stall))))
		}
	}
}

// FormatDate formats a time to the minute. It returns "" for the zero time.
func (a *Audit) FormatDate(at time.Time) string { return a.formatTime("2006-01-02 15:04", at) }

func (a *Audit) formatTime(layout string, at time.Time) string {
	if at.IsZero() {
		return ""
	}

	return at.In(a.Now.Location()).Format(layout)
}

func (a *Audit) removalRow(o *ui.Output, r *audit.Removal) []ui.Cell {
	style := ui.Green
	if needsAttention(r) {
		style = ui.Yellow
	}

	return []ui.Cell{
		ui.Text("When", 0, a.FormatDate(r.StartedAt)),
		ui.Text("Store", 0, formatStoreRefs(r.StoreRef)),
		ui.Text("Address", 1, r.Address),
		ui.Text("Result", 0, describeRemoval(r)).WithStyle(style),
		ui.Number("Migrated", 2, formatMigrated(r)).Optional(),
		ui.Number("Write latency", ui.Wide, formatLatencies(r)).Optional(),
		ui.Text("Who", 0, fitActor(o, r.StartedBy)),
		ui.Text("Why", 0, explainRemoval(r)).WithMinWidth(20).SplitWords(),
	}
}

func (a *Audit) commandRow(o *ui.Output, c state.Operation) []ui.Cell {
	style := ui.Yellow
	if c.Result == state.Done {
		style = ui.Green
	}

	return []ui.Cell{
		ui.Text("When", 0, a.FormatDate(c.StartedAt)),
		ui.Text("Command", 0, describeRun(c)).WithMinWidth(14),
		ui.Text("Store", 0, formatStoreRefs(c.Stores...)).WithMinWidth(8),
		ui.Text("Result", 0, describeRunResult(c)).WithStyle(style),
		ui.Text("Who", 0, fitActor(o, c.Actor)),
		ui.Text("Note", 1, describeRunDetails(c)).Optional().WithMinWidth(36).SplitWords(),
		ui.Text("Why", 0, c.Reason).Optional().WithMinWidth(10).SplitWords(),
	}
}

// fitActor omits the host of user@host on a narrow terminal, where a long host name would displace the reason.
func fitActor(o *ui.Output, actor string) string {
	const minWidthForHost = 120

	if o.IsWide() || o.Width() == 0 || o.Width() >= minWidthForHost {
		return actor
	}

	user, _, _ := strings.Cut(actor, "@")

	return user
}

// isReasonShown reports whether the removal of one of a command's stores has the command's reason.
func isReasonShown(c state.Operation, removals []*audit.Removal) bool {
	return slices.ContainsFunc(removals, func(r *audit.Removal) bool {
		hasReason := c.Reason == r.Reason || r.Cancellation != nil && c.Reason == r.Cancellation.Reason
		return hasReason && slices.Contains(c.Stores, r.StoreRef)
	})
}

// needsAttention reports whether a store has not been removed.
func needsAttention(r *audit.Removal) bool {
	return r.State != job.RemovalDone && r.State != job.RemovalFilesLeft
}

// describeRemoval returns the result of a removal in a few words.
func describeRemoval(r *audit.Removal) string {
	isMoved := func(item state.HostItem) bool { return item.Action == state.ItemMoved }

	switch {
	case r.State == job.RemovalUp:
		return "Up again"
	case r.State == job.RemovalFilesLeft && r.Rebuilt:
		return "Rebuilt"
	case r.State == job.RemovalDone && slices.ContainsFunc(r.Items, isMoved):
		return "Removed, data kept"
	}

	return string(r.State)
}

// explainRemoval returns the reason for a removal, and for its cancellation.
func explainRemoval(r *audit.Removal) string {
	if r.StartedAt.IsZero() && r.Reason == "" && r.Cancellation == nil {
		return "(not started by ebb)"
	}

	if r.Cancellation == nil {
		return r.Reason
	}

	cancelled := "cancelled by " + r.Cancellation.Who()
	if r.Cancellation.Reason != "" {
		cancelled += ": " + r.Cancellation.Reason
	}

	return joinFacts(r.Reason, cancelled)
}

// formatMigrated returns the number of migrated Regions, as "100" or "40 of 100". It returns "" if that is unknown.
func formatMigrated(r *audit.Removal) string {
	switch r.Regions {
	case 0:
		return ""
	case r.Migrated:
		return humanize.Count(r.Regions)
	}

	return humanize.Count(r.Migrated) + " of " + humanize.Count(r.Regions)
}

// formatLatencies returns the median and the maximum of the write latency, or "".
func formatLatencies(r *audit.Removal) string {
	const precision = 100 * time.Microsecond

	all := r.Latencies()
	if all == nil {
		return ""
	}

	return fmt.Sprintf("%s, max %s", all[len(all)/2].Round(precision), slices.Max(all).Round(precision))
}

func describeStall(stall *sampling.Stall) string {
	text := humanize.CountWithNoun(stall.Regions, "Region") + " stalled for " + humanize.FormatDuration(stall.To.Sub(stall.From))
	for _, c := range lists.AppendNew(nil, stall.Causes...) {
		text += ". " + c.Name + ": " + c.Summary
	}

	return text
}

func describeRun(c state.Operation) string {
	if c.Retry == 0 || c.Command == change.OpPause { // a timer repeats a pause that has succeeded
		return c.Command
	}

	return fmt.Sprintf("%s, retry %d", c.Command, c.Retry)
}

// inProgressResult is the stored result of a command that stopped waiting.
const inProgressResult = "in-progress"

// runResultLabels replaces the stored results that are unclear in a table.
var runResultLabels = map[string]string{
	"usage":          "failed",
	inProgressResult: "wait ended",
	"partial":        "partly done",
	"unreachable":    "PD unreachable",
}

func describeRunResult(c state.Operation) string {
	if c.Result == state.Done && c.TargetPhase != "" {
		return c.TargetPhase
	}

	return cmp.Or(runResultLabels[c.Result], c.Result)
}

// describeRunDetails returns the note and the error of a command.
func describeRunDetails(c state.Operation) string {
	if c.Result == inProgressResult { // an error such as "the scale-in continues" was true only then
		return c.Note
	}

	return joinFacts(c.Note, c.Error)
}

// joinFacts joins the facts that are not empty.
func joinFacts(facts ...string) string {
	return strings.Join(lists.Without(facts, func(fact string) bool { return fact == "" }), "; ")
}

// formatStoreRefs lists the IDs of stores, and the addresses of those without an ID.
func formatStoreRefs(stores ...state.StoreRef) string {
	return strings.Join(lists.Map(stores, func(s state.StoreRef) string {
		if s.ID == 0 {
			return s.Address
		}

		return s.ID.String()
	}), ", ")
}
