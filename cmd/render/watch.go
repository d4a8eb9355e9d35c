package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/ui"
)

// Watch is the live picture of stores that are being scaled in, for a screen with so many
// columns: their total where there are several, and a row for each. Those that stand still
// are first, as the screen can be too short.
func Watch(w *decommission.Watch, width int, color bool) []string {
	t := ui.NewTable(
		ui.Column{Name: "Store", Align: ui.Right}, ui.Column{Name: "Address", Drop: 3}, ui.Column{
			Name: "State", Drop: 4,
		},
		ui.Column{Name: "Regions", Align: ui.Right}, ui.Column{Name: "Leaders", Align: ui.Right, Drop: 6},
		ui.Column{Name: "Size", Align: ui.Right, Drop: 5}, ui.Column{Name: "Moved", Align: ui.Right},
		ui.Column{Name: "Rate", Align: ui.Right, Drop: 2}, ui.Column{Name: "Note", Min: 17, Optional: true})

	row := func(s *decommission.StoreWatch, name string) {
		moved, speed := "-", "-"
		if s.InitialRegions > 0 {
			moved = ui.Share(doneShare(s))
		}

		if s.Movement.PerSecond > 0 {
			speed = rate(s.Movement.PerSecond)
		}

		t.Row(ui.Text(name), ui.Text(s.Address), ui.Styled(s.State, StatusStyle(s.State)),
			ui.Number(int64(s.Regions)), ui.Number(int64(s.Leaders)),
			ui.Text(cluster.FormatMiB(s.RegionSizeMiB)), ui.Text(moved), ui.Text(speed), watchNote(s))
	}

	stores := slices.DeleteFunc(slices.Clone(w.Stores), func(s decommission.StoreWatch) bool { return s.Phase.Final() })

	slices.SortStableFunc(stores, func(a, b decommission.StoreWatch) int {
		return cmp.Compare(standing(&b), standing(&a))
	})

	if len(stores) > 1 {
		all := sumOf(w)
		row(&all, "all")
	}

	for i := range stores {
		row(&stores[i], stores[i].ID.String())
	}

	return append(ui.HangLines("", Headline(w), width), t.Lines(width, color)...)
}

func standing(s *decommission.StoreWatch) int {
	if s.Stands() {
		return 1
	}

	return 0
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
		ui.Counted(s.Leaders, "leader"), cluster.FormatMiB(s.RegionSizeMiB) + " left",
	}

	if done := doneShare(s); done > 0 {
		parts = append(parts, ui.Share(done)+" moved")
	}

	if note := watchNote(s).Text; note != "" {
		parts = append(parts, note)
	} else if s.Movement.Left > 0 {
		parts = append(parts, cluster.FormatEstimate(s.Movement.Left)+" to go")
	}

	return ui.Clean(strings.Join(parts, ", "))
}

// Transition is the line for an event that is no mere progress; "" for progress.
func Transition(e decommission.Event) string {
	switch e.Type {
	case decommission.EventProgress:
		return ""
	case decommission.EventContactLost:
		return "PD does not answer, and ebb keeps trying: " + ui.Clean(e.Err.Error())
	case decommission.EventContactRegained:
		return "PD answers again"
	case decommission.EventWatching:
		return StoreLine(e.Store)
	}

	s := e.Store

	says := string(e.Type)
	switch e.Type {
	case decommission.EventState:
		says = "is " + s.State + " now"
		if s.NoHeartbeat {
			says += ", and PD receives no heartbeat from it"
		}
	case decommission.EventStalled:
		says = "is standing still with " + ui.Counted(s.Regions, "Region")
	case decommission.EventMoving:
		says = "is moving Regions again"
	case decommission.EventTombstone:
		says = "is Tombstone, and no Region has a peer on it"
	case decommission.EventEarlyTombstone:
		says = fmt.Sprintf("is %s, but still has peers of %s", cmp.Or(s.State, "not known to PD"),
			ui.Counted(s.Regions, "Region"))
	case decommission.EventCameBack:
		says = "is " + s.State + " again"
	case decommission.EventGone:
		says = "was removed from PD, and no Region has a peer on it"
	}

	return ui.Clean(fmt.Sprintf("store %d (%s) %s", s.ID, s.Address, says))
}
