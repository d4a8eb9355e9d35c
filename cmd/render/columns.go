package render

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/ui"
)

// column is one column of a table with rows of type T: its head, and how a row gives its cell.
type column[T any] struct {
	ui.Column
	cell func(*T) ui.Cell
}

func tableOf[T any](columns []column[T], rows []T) *ui.Table {
	var heads []ui.Column
	for _, c := range columns {
		heads = append(heads, c.Column)
	}

	t := ui.NewTable(heads...)
	for i := range rows {
		var cells []ui.Cell
		for _, c := range columns {
			cells = append(cells, c.cell(&rows[i]))
		}

		t.Row(cells...)
	}

	return t
}

// nodeColumns are the columns of display: tiup's, with PD's figures after the status.
var nodeColumns = []column[Node]{
	{ui.Column{Name: "ID"}, ofNode(func(n *Node) string { return n.ID })},
	{ui.Column{Name: "Role", Drop: 3}, ofNode(func(n *Node) string { return n.Role })},
	{ui.Column{Name: "Host", Detail: true}, ofNode(func(n *Node) string { return n.Host })},
	{ui.Column{Name: "Ports", Detail: true}, ofNode(ports)},
	{ui.Column{Name: "OS/Arch", Detail: true}, ofNode(func(n *Node) string { return n.OSArch })},
	{ui.Column{Name: "Status"}, statusCell},

	{ui.Column{Name: "Store", Align: ui.Right}, ofStore(func(s *StoreInfo) string { return s.ID.String() })},
	{
		ui.Column{Name: "Leaders", Align: ui.Right, Drop: 6},
		ofStore(func(s *StoreInfo) string { return count(s.Leaders) }),
	},
	{
		ui.Column{Name: "Regions", Align: ui.Right, Drop: 2},
		ofStore(func(s *StoreInfo) string { return count(s.Regions) }),
	},
	{ui.Column{Name: "Size", Align: ui.Right, Drop: 5}, ofStore(func(s *StoreInfo) string {
		return cluster.FormatMiB(s.RegionSizeMiB)
	})},
	{ui.Column{Name: "Disk", Align: ui.Right, Drop: 1}, ofStore(func(s *StoreInfo) string {
		return percent(s.DiskUsed)
	})},
	{ui.Column{Name: "Heartbeat", Align: ui.Right, Drop: 4}, heartbeatCell},
	{ui.Column{Name: "Zone", Drop: 1, Optional: true}, ofStore(func(s *StoreInfo) string { return s.Zone })},
	{ui.Column{Name: "Labels", Detail: true}, ofStore(labels)},

	{
		ui.Column{Name: "Moved", Align: ui.Right, Detail: true},
		ofLeaving(func(l *LeavingInfo) *float64 { return l.Fraction }, ui.Share),
	},
	{ui.Column{Name: "Rate", Align: ui.Right, Detail: true}, ofLeaving(func(l *LeavingInfo) *float64 {
		return l.RegionsPerSecond
	}, rate)},
	{
		ui.Column{Name: "Time left", Align: ui.Right, Detail: true},
		ofLeaving(func(l *LeavingInfo) *float64 { return l.ETASeconds }, timeLeft),
	},

	{ui.Column{Name: "Data Dir", Detail: true}, ofNode(func(n *Node) string { return strings.Join(n.DataDirs, ",") })},
	{ui.Column{Name: "Deploy Dir", Detail: true}, ofNode(func(n *Node) string { return n.DeployDir })},
}

// ofNode makes a cell of a text, "-" where it is empty.
func ofNode(text func(*Node) string) func(*Node) ui.Cell {
	return func(n *Node) ui.Cell { return ui.Text(orDash(text(n))) }
}

// ofStore is ofNode for what only stores have.
func ofStore(text func(*StoreInfo) string) func(*Node) ui.Cell {
	return ofNode(func(n *Node) string {
		if n.Store == nil {
			return ""
		}

		return text(n.Store)
	})
}

// ofLeaving is ofNode for a figure that a store can have while it is being scaled in.
func ofLeaving(figure func(*LeavingInfo) *float64, write func(float64) string) func(*Node) ui.Cell {
	return ofStore(func(s *StoreInfo) string {
		if s.Leaving == nil || figure(s.Leaving) == nil {
			return ""
		}

		return write(*figure(s.Leaving))
	})
}

func ports(n *Node) string {
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(n.Ports), " ", "/"), "[]")
}

func labels(s *StoreInfo) string {
	var pairs []string
	for _, l := range s.Labels {
		pairs = append(pairs, l.Key+"="+l.Value)
	}

	slices.Sort(pairs)

	return strings.Join(pairs, ",")
}

func rate(perSecond float64) string { return diagnose.PerMinute(perSecond) + "/min" }

func timeLeft(n float64) string { return cluster.FormatEstimate(seconds(n)) }

func seconds(n float64) time.Duration { return time.Duration(n * float64(time.Second)) }

// statusCell adds to the status of a store that is being scaled in that it is dead,
// which PD does not say of an Offline store.
func statusCell(n *Node) ui.Cell {
	if s := n.Store; s != nil && s.State == cluster.StateOffline && !s.Live {
		return ui.Styled(n.Status+" (no heartbeat)", ui.Red)
	}

	return ui.Styled(n.Status, StatusStyle(n.Status))
}

func heartbeatCell(n *Node) ui.Cell {
	switch s := n.Store; {
	case s == nil || s.HeartbeatAge == nil && s.State == cluster.StateTombstone:
		return ui.Text("-")
	case s.HeartbeatAge == nil:
		return ui.Text("none yet")
	case s.Live || s.State == cluster.StateTombstone:
		return ui.Text(ui.Age(seconds(*s.HeartbeatAge)))
	}

	return ui.Styled(ui.Age(seconds(*n.Store.HeartbeatAge)), ui.Red)
}

// StatusStyle gives a status the colour that tiup gives it.
func StatusStyle(status string) ui.Style {
	status, rest, _ := strings.Cut(strings.ToLower(status), "|")
	switch status {
	case "up":
		if strings.HasPrefix(rest, "l") {
			return ui.BrightGreen
		}

		return ui.Green
	case "down", "ambiguous":
		return ui.Red
	}

	return ui.Yellow
}
