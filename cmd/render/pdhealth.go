package render

import (
	"time"

	"ebb/internal/cluster"
	"ebb/internal/finding"
	"ebb/internal/pdhealth"
	"ebb/internal/ui"
)

// PDHealth prints the answer, why and what to do, and a row for each member.
func PDHealth(o *ui.Output, h *pdhealth.Health) error {
	p := &printer{o: o}
	p.hang("", o.Paint(headlineStyles[h.Result], ui.Clean(h.Summary)))

	if h.Result != finding.OK {
		p.cause(&h.Finding, true)
	}

	t := ui.NewTable(
		ui.Column{Name: "Member"},
		ui.Column{Name: "Address", Min: 12, Drop: 2},
		ui.Column{Name: "Status"},
		ui.Column{Name: "Write", Align: ui.Right},
		ui.Column{Name: "Database", Align: ui.Right, Drop: 1},
	)

	for _, m := range h.Members {
		status, write, size := ui.Styled(string(m.State), ui.Red), "-", "-"
		if m.Leader {
			status.Text += "|L"
		}

		if m.State == pdhealth.Up {
			status.Style, write = ui.Green, m.Write.Round(time.Millisecond).String()
		}

		if m.Size > 0 {
			size = cluster.FormatBytes(uint64(m.Size))
		}

		t.Row(
			ui.Text(m.Name),
			ui.Text(m.Address),
			status,
			ui.Text(write),
			ui.Text(size),
		)
	}

	p.printf("\n")
	p.table(t)

	return p.err
}
