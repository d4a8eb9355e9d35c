package render

import (
	"fmt"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/cli/ui"
	"ebb/internal/engine/job"
	"ebb/internal/observe/jobview"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
)

// Jobs prints each job with a table of its stores.
func Jobs(o *ui.Output, jobs []jobview.JobView, now time.Time) {
	for _, j := range jobs {
		o.Blank()

		state := j.State
		if j.RunBy != "" {
			state += " (" + j.RunBy + ")"
		}

		o.Line(ui.Bold, fmt.Sprintf("Job %s: %s, %s", j.ID, j.Command, state))
		JobApproval(o, j.Job, now)
		o.Table(lists.Map(j.Stores, jobRow))

		if !j.NextStep.IsZero() {
			o.Hangf("", "%v", startSentence(j.NextStep.Inline()))
		}
	}
}

// countJobLines estimates the number of lines that [Jobs] prints.
func countJobLines(jobs []jobview.JobView) (lines int) {
	const linesAroundStores = 7

	for _, j := range jobs {
		lines += linesAroundStores + len(j.Stores)
	}

	return lines
}

// JobApproval prints who approved a job, when, why, and with which options.
func JobApproval(o *ui.Output, j *job.Job, now time.Time) {
	o.Hang("  Approved  ", fmt.Sprintf("by %s, %s ago (%s)",
		j.Actor, humanize.Age(max(now.Sub(j.CreatedAt), 0)), j.CreatedAt.In(now.Location()).Format("2006-01-02 15:04")))

	if j.Reason != "" {
		o.Hang("  Reason    ", j.Reason)
	}

	if options := jobOptions(j); len(options) > 0 {
		o.Hang("  Options   ", strings.Join(options, " "))
	}
}

// jobOptions returns the flags of a job, apart from those of the target phase, which the table of its stores shows.
func jobOptions(j *job.Job) []string {
	intent := j.Intent()
	intent.Target = job.Offline

	options := intent.Options()
	if risks := j.Spec.AcceptedRisks; risks != nil {
		options = append(options, advice.AcceptRisk(risks...))
	}

	if overrides := j.Spec.Overrides(); overrides != nil {
		options = append(options, advice.Override(overrides...))
	}

	return lists.Map(options, advice.Option.String)
}

// describeTarget returns the target phase of a store, or who cancelled the store.
func describeTarget(s jobview.StoreView) string {
	switch {
	case s.IsCancelled():
		return "cancelled by " + s.Cancellation().Who()
	case s.ApprovalEnded:
		return "approval ended"
	case s.Target != job.Removed:
	case s.Rebuild:
		return "rebuilt"
	case s.LeaveFiles:
		return string(job.RemovalFilesLeft)
	case s.KeepData:
		return s.Target.String() + ", data kept"
	}

	return s.Target.String()
}

func jobRow(s jobview.StoreView) []ui.Cell {
	return []ui.Cell{
		ui.Text("Store", 0, strings.TrimPrefix(s.String(), "store ")),
		ui.Text("Phase", 0, string(s.Removal)),
		ui.Text("Target", 0, describeTarget(s)),
		ui.Text("Waits for", 0, s.WaitingFor).Optional().WithMinWidth(24),
	}
}
