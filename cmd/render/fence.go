package render

import (
	"fmt"

	"ebb/internal/analysis/finding"
	"ebb/internal/cli/ui"
	"ebb/internal/operation/fence"
	"ebb/internal/operation/forceremove"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
)

// Fence prints the result of fencing one store, and the checks that did not pass.
func Fence(o *ui.Output, r *fence.Outcome) {
	open := lists.Without(r.Checks, func(f finding.Finding) bool {
		return f.Result == finding.OK
	})

	verdict, style := string(r.Verdict), ui.Green

	if r.Verdict == fence.FencedByHost && !r.Changed {
		verdict = "nothing to stop"
	} else if r.Verdict == fence.Fenceable {
		verdict = "can be fenced"
	}

	if finding.Verdict(open) != finding.OK {
		style = ui.Red
	}

	passed := humanize.CountWithNoun(len(r.Checks)-len(open), "check")
	o.Line(style, fmt.Sprintf("store %d (%s): %s, %s passed", r.StoreID, r.Address, verdict, passed))

	for _, f := range open {
		printCause(o, &f, false)
	}
}

// Alternatives prints the options that remain when force-remove refuses.
func Alternatives(o *ui.Output, list []forceremove.Alternative) {
	if len(list) > 0 {
		o.Title("Alternatives")
	}

	for i, a := range list {
		o.Hang(fmt.Sprintf("  %d. ", i+1), a.Title+": "+a.Procedure.String())

		if a.Command != "" {
			o.Printf("     %s\n", ui.Clean(a.Command))
		}

		o.Hang("     "+o.Paint(ui.Cyan, "cost")+"  ", a.Drawback)
	}
}
