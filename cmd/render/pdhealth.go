package render

import (
	"time"

	"ebb/internal/cluster"
	"ebb/internal/finding"
	"ebb/internal/pdhealth"
	"ebb/internal/ui"
)

// PDHealth prints the answer, why and what to do, and a row for each member.
func PDHealth(o *ui.Output, r *pdhealth.Report) error {
	p := &printer{o: o}
	p.hang("", o.Paint(headlineStyles[r.Result], ui.Clean(r.Summary)))

	if r.Result != finding.OK {
		p.cause(&r.Finding, true)
	}

	p.printf("\n")

	t := ui.NewTable(ui.Column{Name: "Member"}, ui.Column{Name: "Address", Min: 12, Drop: 2}, ui.Column{Name: "Status"},
		ui.Column{Name: "Write", Align: ui.Right}, ui.Column{Name: "Database", Align: ui.Right, Drop: 1})

	for i := range r.Members {
		m := &r.Members[i]
		status, write, size := string(m.State), ui.Text("-"), ui.Text("-")
		if m.Leader {
			status += "|L"
		}

		if m.State == pdhealth.Up {
			write = ui.Text(m.Write.Round(time.Millisecond).String())
		}

		if m.Size > 0 {
			size = ui.Text(cluster.FormatBytes(uint64(m.Size)))
		}

		style := ui.Red
		if m.State == pdhealth.Up {
			style = StatusStyle(status)
		}

		t.Row(ui.Text(m.Name), ui.Text(m.Address()), ui.Styled(status, style), write, size)
	}

	p.table(t)

	return p.err
}
