package render

import (
	"fmt"
	"strings"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/ui"
)

// Event is the JSON form of everything that a long verb reports, one object a
// line. Type says which of the other fields are set.
type Event struct {
	SchemaVersion int       `json:"schema_version"`
	Type          string    `json:"type"`
	Time          time.Time `json:"time"`

	Plan  any                       `json:"plan,omitempty"`  // type "plan": the verb's plan
	Step  *change.Outcome           `json:"step,omitempty"`  // type "step"
	Store *decommission.StoreWatch  `json:"store,omitempty"` // types of decommission.WatchEvent
	Fence *decommission.FenceReport `json:"fence,omitempty"` // type "fence": how the fencing of one store ended
	Speed *SpeedEvent               `json:"speed,omitempty"` // type "speed"
	// Diagnosis is set for type "diagnosis", which follows "stalled".
	Diagnosis *Causes `json:"diagnosis,omitempty"`

	Error   string   `json:"error,omitempty"`   // "step", "diagnosis", "contact-lost", "summary"
	Summary *Summary `json:"summary,omitempty"` // type "summary", always the last
}

// Summary closes the events of a verb.
type Summary struct {
	Result   string                    `json:"result"`
	ExitCode int                       `json:"exit_code"`
	Stores   []decommission.StoreWatch `json:"stores,omitempty"`
}

// SpeedEvent is a new speed, and why.
type SpeedEvent struct {
	// Times is how many times faster than PD's own speed it is; 0 is unlimited.
	Times float64 `json:"times"`
	Why   string  `json:"why"`
}

// Times says how fast a scale-in is.
func Times(speed float64) string {
	switch speed {
	case 0:
		return "no limit"
	case 1:
		return "PD's own speed"
	}

	return fmt.Sprintf("%.1f times PD's own speed", speed)
}

// Watch is the live picture of stores that are being scaled in, for a screen with so many
// columns: their total where there are several, and a row for each. Those that stand still
// are first, as the screen can be too short.
func Watch(w *decommission.Watch, width int, color bool) []string {
	t := ui.NewTable(
		ui.Column{Name: "Store", Align: ui.Right},
		ui.Column{Name: "Address", Drop: 3},
		ui.Column{Name: "State", Drop: 4},
		ui.Column{Name: "Regions", Align: ui.Right},
		ui.Column{Name: "Leaders", Align: ui.Right, Drop: 6},
		ui.Column{Name: "Size", Align: ui.Right, Drop: 5},
		ui.Column{Name: "Moved", Align: ui.Right},
		ui.Column{Name: "Rate", Align: ui.Right, Drop: 2},
		ui.Column{Name: "Note", Min: 17, Optional: true},
	)

	row := func(s decommission.StoreWatch, name string) {
		moved, speed := "-", "-"
		if s.InitialRegions > 0 {
			moved = ui.Share(doneShare(&s))
		}

		if s.Movement.PerSecond > 0 {
			speed = diagnose.PerMinute(s.Movement.PerSecond) + "/min"
		}

		t.Row(
			ui.Text(name),
			ui.Text(s.Address),
			ui.Styled(s.State, StatusStyle(s.State)),
			ui.Number(int64(s.Regions)),
			ui.Number(int64(s.Leaders)),
			ui.Text(cluster.FormatMiB(s.RegionSizeMiB)),
			ui.Text(moved),
			ui.Text(speed),
			watchNote(&s),
		)
	}

	stores := w.Leaving()
	if len(stores) > 1 {
		row(sumOf(w), "all")
	}

	for _, standing := range []bool{true, false} {
		for _, s := range stores {
			if s.Stands() == standing {
				row(s, s.ID.String())
			}
		}
	}

	return append(ui.HangLines("", Headline(w), width), t.Lines(width, color)...)
}

// Headline is the first line on scale-ins that are running.
func Headline(w *decommission.Watch) string { return ui.Clean(capital(w.Headline())) }

// sumOf is all stores together, also those that have come to an end.
func sumOf(w *decommission.Watch) decommission.StoreWatch {
	all := decommission.StoreWatch{}
	for i := range w.Stores {
		s := &w.Stores[i]
		all.Regions += s.Regions
		all.Leaders += s.Leaders
		all.RegionSizeMiB += s.RegionSizeMiB
		all.InitialRegions += s.InitialRegions
		all.Movement.PerSecond += s.Movement.PerSecond
	}

	return all
}

// doneShare is the part of the regions that has left: 0..1.
func doneShare(s *decommission.StoreWatch) float64 {
	if s.InitialRegions <= s.Regions {
		return 0
	}

	return float64(s.InitialRegions-s.Regions) / float64(s.InitialRegions)
}

// watchNote says what is special about a store.
func watchNote(s *decommission.StoreWatch) ui.Cell {
	switch {
	case s.NoHeartbeat:
		return ui.Styled("no heartbeat", ui.Red)
	case s.Stands() && s.Stuck != nil && *s.Stuck > 0:
		return ui.Styled(ui.Count(int64(*s.Stuck))+" stuck", ui.Yellow)
	case s.Stands():
		return ui.Styled("standing still", ui.Yellow)
	case s.Regions == 0 && s.ID != 0:
		return ui.Text("empty, done in 10s")
	}

	return ui.Text("")
}

// StoreLine is the progress of one store for a person: what is left, and whether it moves.
func StoreLine(s *decommission.StoreWatch) string {
	parts := []string{
		fmt.Sprintf("store %d (%s) %s: %s", s.ID, s.Address, s.State, ui.Counted(s.Regions, "Region")),
		ui.Counted(s.Leaders, "leader"),
		cluster.FormatMiB(s.RegionSizeMiB) + " left",
	}

	if done := doneShare(s); done > 0 {
		parts = append(parts, ui.Share(done)+" moved")
	}

	if note := watchNote(s).Text; note != "" {
		parts = append(parts, note)
	} else if s.Movement.TimeLeft > 0 {
		parts = append(parts, cluster.FormatEstimate(s.Movement.TimeLeft)+" to go")
	}

	return ui.Clean(strings.Join(parts, ", "))
}
