package render

import (
	"fmt"

	"ebb/internal/analysis/finding"
	"ebb/internal/cli/ui"
	"ebb/internal/operation/fence"
	"ebb/internal/operation/forceremove"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// fenceFormats describe each verdict. %s is the store.
var fenceFormats = map[fence.Verdict]string{
	fence.FencedByHost: "fenced %s on its host",
	fence.FencedByHook: "fenced %s with the hook",
	fence.Fenceable:    "%s can be fenced",
	fence.Alive:        "could not fence %s: it is alive",
	fence.NotFenced:    "could not fence %s: it may still be running",
}

// Fence prints the result of fencing one store, and the checks that did not pass.
func (p *Progress) Fence(r *fence.Outcome) {
	open := lists.Without(r.Checks, func(f finding.Finding) bool {
		return f.Result == finding.OK
	})

	format := fenceFormats[r.Verdict]
	if r.Verdict == fence.FencedByHost && !r.Changed {
		format = "found nothing to stop for %s"
	}

	mark := Success
	if finding.Verdict(open) != finding.OK {
		mark = Failure
	}

	p.Line(mark, fmt.Sprintf(format, cluster.StoreName(r.StoreID, r.Address)))

	for _, f := range open {
		printCause(p.out, &f, false)
	}
}

// Alternatives prints the options that remain when force-remove refuses.
func Alternatives(o *ui.Output, list []forceremove.Alternative) {
	if len(list) > 0 {
		o.Title("Alternatives")
	}

	for i, a := range list {
		o.Hangf(fmt.Sprintf("  %d. ", i+1), "%s: %v", a.Title, a.Procedure)

		if a.Command != "" {
			o.Printf("     %s\n", ui.Clean(a.Command))
		}

		o.Hang("     "+o.Paint(ui.Cyan, "cost")+"  ", a.Drawback)
	}
}
