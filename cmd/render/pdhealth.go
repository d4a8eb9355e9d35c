package render

import (
	"time"

	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/pdhealth"
	"ebb/internal/cli/ui"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// PDHealth prints the result of a health check, its evidence and advice, and a table of members.
func PDHealth(o *ui.Output, h *pdhealth.Health) {
	o.Line(headlineStyles[h.Result], h.Summary)

	if h.Result != finding.OK {
		printCause(o, &h.Finding, true)
	}

	if h.Recovery != "" {
		o.Hang("    or    ", h.Recovery)
	}

	o.Blank()
	o.Table(lists.Map(h.Members, memberRow))
}

// memberRow defines the columns of ebb pd health.
func memberRow(m pdhealth.Probe) []ui.Cell {
	var write string

	status := string(m.State)
	if m.Leader {
		status += "|L"
	}

	style := ui.Red
	if m.State == pdhealth.Up {
		style = ui.Green
		write = m.Write.Round(time.Millisecond).String()
	} else if m.IsHealthy() == cluster.Inconclusive {
		style = ui.Yellow
	}

	return []ui.Cell{
		ui.Text("Member", 0, m.Name),
		ui.Text("Address", 2, m.Address),
		ui.Text("Status", 0, status).WithStyle(style),
		ui.Number("Write", 0, write),
		ui.Number("Database", 1, formatKnownBytes(m.Size)),
		ui.Number("In use", 3, formatKnownBytes(m.InUse)),
		ui.Number("Quota", 3, formatKnownBytes(m.Quota)),
	}
}
