package render

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"slices"
	"strings"
	"time"

	"ebb/internal/cli/ui"
	"ebb/internal/engine/job"
	"ebb/internal/observe/audit"
	"ebb/internal/observe/jobview"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// PageMark appears in every page that [Audit.WritePage] writes, and identifies a file as a report.
const PageMark = `<meta name="generator" content="ebb audit">`

//go:embed audit_page.html
var pageText string

// WritePage writes the history as a self-contained HTML page without scripts.
func (a *Audit) WritePage(w io.Writer) error {
	page := template.New("report").Funcs(template.FuncMap{
		"approved":       describeApproved,
		"bytes":          humanize.FormatBytes,
		"date":           a.FormatDate,
		"figure":         a.newFigure,
		"join":           strings.Join,
		"latencies":      formatLatencies,
		"migrated":       formatMigrated,
		"needsAttention": needsAttention,
		"options":        func(j jobview.JobView) []string { return jobOptions(j.Job) },
		"result":         describeRemoval,
		"time":           a.formatTime,
		"timeline":       a.listEvents,
		"why":            explainRemoval,
	})

	var text strings.Builder
	if err := template.Must(page.Parse(pageText)).Execute(&text, a); err != nil {
		return err
	}

	// The template escapes markup, but not invisible characters, with which a forged record could reorder a line.
	_, err := io.WriteString(w, strings.Join(lists.Map(strings.Split(text.String(), "\n"), ui.Clean), "\n"))

	return err
}

// describeApproved returns a line for each target of a job, with its stores.
func describeApproved(j jobview.JobView) []string {
	return lists.Map(lists.Groups(j.Stores, describeApprovedTarget), func(stores []jobview.StoreView) string {
		keys := lists.Map(stores, func(s jobview.StoreView) string { return s.Key() })
		return fmt.Sprintf("%s %s → %s", humanize.PluralWord(len(keys), "store", "stores"), strings.Join(keys, ", "), describeApprovedTarget(stores[0]))
	})
}

// describeApprovedTarget returns the target of a store. A protection narrows every job, so the text names its author, who
// need not be the one who approved this job.
func describeApprovedTarget(s jobview.StoreView) string {
	if s.IsCancelled() {
		return s.Target.String() + ", " + describeTarget(s)
	}

	if s.Rebuild {
		return "Rebuilt"
	}

	kind := job.KindKeepData
	if s.LeaveFiles {
		kind = job.KindLeaveFiles
	}

	decision := s.Protections.Find(func(p job.Protection) bool { return p.Kind == kind && p.IsReadable() })
	if decision == nil || s.Target != job.Removed {
		return describeTarget(s)
	}

	return describeTarget(s) + " by decision of " + decision.Who()
}

// A timelineEvent is a row of the timeline. Who is empty for an observation.
type timelineEvent struct {
	At                         time.Time
	Stores, Who, Text, Details string
}

// listEvents returns the timeline. The events of one second are in the order of their causes.
func (a *Audit) listEvents() (events []timelineEvent) {
	for _, c := range a.History.Commands() {
		result := describeRunResult(c)
		if took := c.EndedAt.Sub(c.StartedAt); took > time.Second {
			result += " after " + humanize.FormatDuration(took)
		}

		if slices.ContainsFunc(a.History.Jobs, func(j jobview.JobView) bool { return j.ID == c.Job && j.Reason == c.Reason }) {
			c.Reason = "" // the approval has it
		}

		events = append(events, timelineEvent{
			At:      c.StartedAt,
			Stores:  formatStoreRefs(c.Stores...),
			Who:     c.Actor,
			Text:    fmt.Sprintf("Ran ebb %s (%s)", describeRun(c), result),
			Details: joinFacts(c.Reason, describeRunDetails(c)),
		})
	}

	for _, r := range a.History.Removals() {
		events = append(events, listRemovalEvents(r)...)
	}

	slices.SortStableFunc(events, func(a, b timelineEvent) int {
		return a.At.Truncate(time.Second).Compare(b.At.Truncate(time.Second))
	})

	return events
}

// listRemovalEvents returns the events of a store that are not commands.
func listRemovalEvents(r *audit.Removal) (events []timelineEvent) {
	add := func(at time.Time, who, text string) {
		events = append(events, timelineEvent{At: at, Stores: formatStoreRefs(r.StoreRef), Who: who, Text: text})
	}

	for _, s := range r.ScaleIns {
		for _, stall := range s.Stalls {
			add(stall.From, "", describeStall(stall))
		}

		if s.Result == cluster.StateTombstone {
			add(s.LastSeen, "", "PD reported the store as Tombstone")
		}
	}

	if c := r.Cancellation; c != nil && c.IsReadable() && c.Actor == "" {
		add(c.Time, c.Who(), "Cancelled the scale-in")
	}

	if r.HasHostRecord() {
		add(r.Host.Since, r.Host.Actor, describeHostRecord(&r.Host, r.Rebuilt))
	}

	return events
}

func describeHostRecord(h *state.RemovedHost, isRebuilt bool) string {
	switch host := cluster.HostOf(h.Address); {
	case isRebuilt:
		return "Started a new store on " + host
	case h.Clean:
		return "Cleaned " + host
	case h.Abandoned:
		return "Left the files on " + host
	default:
		return "Recorded that " + host + " still needs cleanup"
	}
}
