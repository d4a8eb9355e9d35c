package render

import (
	"fmt"

	"ebb/internal/decommission"
	"ebb/internal/finding"
	"ebb/internal/lists"
	"ebb/internal/ui"
)

// Fence prints how the fencing of one store ended, and what speaks against it.
func Fence(o *ui.Output, r *decommission.FenceReport) error {
	open := lists.Without(r.Checks, func(f finding.Finding) bool {
		return f.Result == finding.OK
	})

	verdict, style := string(r.Verdict), ui.Green
	if r.Verdict == decommission.FencedByHost && !r.Changed {
		verdict = "nothing to stop"
	}

	if finding.Verdict(open) != finding.OK {
		style = ui.Red
	}

	p := &printer{o: o}
	passed := ui.Counted(len(r.Checks)-len(open), "check")
	p.hang("", fmt.Sprintf("store %d (%s): %s, %s passed",
		r.StoreID, ui.Clean(r.Address), o.Paint(style, verdict), passed))

	for _, f := range open {
		p.cause(&f, false)
	}

	return p.err
}

// Alternatives prints what a person can do where force-remove refuses.
func Alternatives(o *ui.Output, list []decommission.Alternative) error {
	if len(list) == 0 {
		return nil
	}

	p := &printer{o: o}
	p.title("Other ways")

	for i, a := range list {
		p.hang(fmt.Sprintf("  %d. ", i+1), ui.Clean(a.Title+": "+a.How))

		if a.Command != "" {
			p.printf("     %s\n", ui.Clean(a.Command))
		}

		p.hang("     "+o.Paint(ui.Cyan, "cost")+"  ", ui.Clean(a.Costs))
	}

	return p.err
}
