package render

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/loss"
	"ebb/internal/analysis/movement"
	"ebb/internal/cli/ui"
	"ebb/internal/engine/reconcile"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/progress"
	"ebb/internal/operation/fence"
	"ebb/internal/operation/throttle"
	"ebb/internal/pd/defrag"
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Event is one line of the JSON output of a long-running command. Type determines which other fields are
// set.
type Event struct {
	SchemaVersion int       `json:"schema_version"`
	Type          string    `json:"type"`
	Time          time.Time `json:"time"`

	// Cluster is omitted if the command has not identified a cluster.
	Cluster cluster.Ref `json:"cluster,omitzero"`
	// Message is a human-readable description of the event. It is set for type "needs-attention", and for
	// --notify.
	Message string `json:"message,omitempty"`

	Plan  any                  `json:"plan,omitempty"`  // type "plan": the plan of the command
	Step  *change.Outcome      `json:"step,omitempty"`  // type "step"
	Store *progress.StoreWatch `json:"store,omitempty"` // types of progress.Event
	Fence *fence.Outcome       `json:"fence,omitempty"` // type "fence": the result of fencing one store
	Speed *SpeedEvent          `json:"speed,omitempty"` // type "speed"

	// Limits is set for type "limits": the state of all store limits that ebb has lowered. It is omitted if none is left.
	Limits []limits.Status `json:"limits,omitempty"`

	// Replicas and Rebuilds are set for type "repair", which reports a change in either.
	Replicas *loss.Replicas         `json:"replicas,omitempty"`
	Rebuilds []advice.RebuildStatus `json:"rebuilds,omitempty"`

	// Defrag is set for type "defrag": the sizes of PD's databases before and after.
	Defrag *defrag.Result `json:"defrag,omitempty"`

	// Diagnosis is set for type "diagnosis", which follows "stalled".
	Diagnosis *Causes `json:"diagnosis,omitempty"`

	Error   string   `json:"error,omitempty"`   // "step", "diagnosis", "pd-unreachable", "summary"
	Summary *Summary `json:"summary,omitempty"` // type "summary", always the last
}

// Summary is the last event of a command.
type Summary struct {
	// Result names the exit code. It is "done" only if every named store has reached the target phase, and "dry-run"
	// after a successful dry run.
	Result   string `json:"result"`
	ExitCode int    `json:"exit_code"`
	// Changed is set if the command changed the cluster, its hosts or the topology.
	Changed bool `json:"changed"`
	// Outcomes has the result for each store that the command names or selects.
	Outcomes []reconcile.Outcome `json:"outcomes,omitempty"`
	// Stores has the last progress of the stores that the command has waited for.
	Stores []progress.StoreWatch `json:"stores,omitempty"`
	// Replicas counts the Regions that lack live replicas when the command ends. It is omitted unless the command
	// has seen such Regions.
	Replicas *loss.Replicas `json:"replicas,omitempty"`
	// Rebuilds lists the unfinished rebuilds, if watch has found nothing to follow.
	Rebuilds []advice.RebuildStatus `json:"rebuilds,omitempty"`
	// Pace is the state of the scale-ins that continue after a successful pause, resume or tune.
	Pace *throttle.Pace `json:"pace,omitempty"`
	// Conclusion has the lines with which the text output ends, without the error.
	Conclusion Conclusion `json:"conclusion"`
}

// SpeedEvent reports a change of speed and its reason.
type SpeedEvent struct {
	// Factor is the speed as a multiple of the configured speed. 0 means unlimited.
	Factor float64 `json:"factor"`
	Reason string  `json:"reason"`
}

// DescribeRepair returns the sentences about the missing replicas and the rebuilds that a watch has seen.
func DescribeRepair(w *progress.Watch) []advice.Advice {
	if w.Report == nil {
		return nil
	}

	return DescribeReplicas(w.Replicas, w.Report.Rebuilds)
}

// WatchHeadlines returns the lines above the progress table, fitted to width.
func WatchHeadlines(w *progress.Watch, width int) []string {
	var lines []string
	for _, text := range DescribeRepair(w) {
		lines = append(lines, ui.HangProse("", sentenceOf(text), width)...)
	}

	lines = append(lines, ui.HangLines("", Headline(w), width)...)

	for _, status := range WatchedLimits(w) {
		lines = append(lines, ui.HangLines("", ui.Clean(capitalize(status.String())), width)...)
	}

	return lines
}

// Watch returns the lines of the live progress table, fitted to width. It has one row per store, and a
// total if there are several. Stalled stores come first, in case the screen is too short.
func Watch(w *progress.Watch, width int, color bool) []string {
	var standing, moving, rows [][]ui.Cell

	unit := movement.Unit(len(w.Leaving()))

	for _, s := range w.Leaving() {
		if row := watchRow(s, s.ID.String(), unit); s.IsStalled() {
			standing = append(standing, row)
		} else {
			moving = append(moving, row)
		}
	}

	if len(w.Leaving()) > 1 {
		rows = append(rows, watchRow(progress.Total(w), "all", unit))
	}

	return ui.TableLines(slices.Concat(rows, standing, moving), width, color)
}

// OutdatedWatch returns the lines that replace the progress table while PD does not respond, fitted to width.
func OutdatedWatch(w *progress.Watch, width int) []string {
	left := humanize.CountWithNoun(progress.Total(w).Regions, movement.Unit(len(w.Leaving())))
	return ui.HangLines("", "The progress is unknown. PD last reported "+left+" left.", width)
}

// WatchedLimits returns the limits of a watch, without those that its progress already shows as "paused".
func WatchedLimits(w *progress.Watch) []limits.Status {
	return lists.Without(w.Limits, func(s limits.Status) bool {
		return s.Effect == limits.InForce && s.Cause == limits.Paused && slices.ContainsFunc(s.Stores, w.Has)
	})
}

// watchRow defines the columns of ebb watch, for one store or the total. unit is the result of [movement.Unit].
func watchRow(s progress.StoreWatch, name, unit string) []ui.Cell {
	var moved, speed string

	if s.InitialRegions > 0 {
		moved = ui.FormatShare(progress.MovedShare(&s))
	}

	if s.Movement.PerSecond > 0 {
		speed = movement.PerMinute(s.Movement.PerSecond) + "/min"
	}

	note, style := watchNote(&s)

	return []ui.Cell{
		ui.Number("Store", 0, name),
		ui.Text("Address", 3, s.Address),
		ui.Text("State", 4, s.State).WithStyle(statusStyle(s.State)),
		ui.Number(capitalize(unit)+"s", 0, humanize.Count(s.Regions)),
		ui.Number("Leaders", 6, humanize.Count(s.Leaders)),
		ui.Number("Size", 5, humanize.FormatMiB(s.RegionSizeMiB)),
		ui.Text("Progress", 1, progressBar(progress.MovedShare(&s))),
		ui.Number("Migrated", 0, moved),
		ui.Number("Rate", 2, speed),
		ui.Text("Note", 0, note).WithStyle(style).Optional(),
	}
}

// progressBar draws a share from 0 to 1, and is full only at 1. It uses ASCII, because block characters
// are twice as wide on some East Asian terminals.
func progressBar(share float64) string {
	const cells = 10

	filled := int(share * cells)

	return "[" + strings.Repeat("#", filled) + strings.Repeat(".", cells-filled) + "]"
}

// Queue returns the lines below the progress table that list the stores that have not started, fitted to
// width. It returns nil if there are none.
func Queue(stores []string, width int) []string {
	if len(stores) == 0 {
		return nil
	}

	return ui.HangLines("Queued: ", ui.Clean(humanize.AbbreviateList(stores)), width)
}

// InterruptNote returns the lines below the progress table that explain Ctrl-C, fitted to width. withoutEbb is
// [change.View.WithoutEbb].
func InterruptNote(withoutEbb []string, width int) []string {
	text := "Ctrl-C does not stop the migration"
	if len(withoutEbb) > 0 {
		text += ", but without ebb, " + humanize.JoinAnd(withoutEbb)
	}

	return ui.Wrap(text+".", width)
}

// Headline returns a one-line summary of the running scale-ins.
func Headline(w *progress.Watch) string {
	return ui.Clean(capitalize(w.Headline()))
}

// watchNote returns the text and color of the Note column.
func watchNote(s *progress.StoreWatch) (string, ui.Style) {
	switch {
	case s.NoHeartbeat:
		return "no heartbeat", ui.Red

	case s.Movement.Unlimited > 0:
		return "paused except " + humanize.CountWithNoun(s.Movement.Unlimited, "Region"), ui.Yellow

	case s.Movement.PauseReason != "":
		return "paused", ui.Yellow

	case s.IsStalled() && s.Blocked != nil && *s.Blocked > 0:
		return humanize.Count(*s.Blocked) + " stuck", ui.Yellow

	case s.IsStalled():
		return "stalled", ui.Yellow

	case s.Movement.State == movement.NoProgress && s.Movement.Idle >= movement.MinPause:
		return "no progress for " + humanize.FormatDuration(s.Movement.Idle), ""

	case s.Regions == 0 && s.ID != 0:
		return "empty, done in 10s", ""
	}

	return "", ""
}

// StoreLine returns the progress of one store as a single line.
func StoreLine(s *progress.StoreWatch) string {
	line := fmt.Sprintf("store %d (%s) %s: %s, %s, %s left",
		s.ID, s.Address, s.State,
		humanize.CountWithNoun(s.Regions, "Region"),
		humanize.CountWithNoun(s.Leaders, "leader"),
		humanize.FormatMiB(s.RegionSizeMiB))

	if done := progress.MovedShare(s); done > 0 {
		line += ", " + ui.FormatShare(done) + " " + s.DescribeDeparture()
	}

	if note, _ := watchNote(s); note != "" {
		line += ", " + note
	} else if s.Movement.TimeLeft > 0 {
		line += ", " + s.Movement.DescribeTimeLeft()
	}

	return line
}
