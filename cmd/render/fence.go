package render

import (
	"fmt"
	"slices"

	"ebb/internal/decommission"
	"ebb/internal/finding"
	"ebb/internal/ui"
)

var verdictStyles = map[decommission.FenceVerdict]ui.Style{
	decommission.FencedByHost: ui.Green,
	decommission.FencedByHook: ui.Green,
	decommission.Fenceable:    ui.Yellow,
	decommission.Alive:        ui.Red,
	decommission.NotFenced:    ui.Red,
}

// Fence prints how the fencing of one store ended, and what speaks against it.
func Fence(o *ui.Output, r *decommission.FenceReport) error {
	p := &printer{o: o}
	open := slices.DeleteFunc(slices.Clone(r.Checks), func(f finding.Finding) bool {
		return f.Result == finding.OK || f.Result == finding.NotApplicable
	})

	verdict := string(r.Verdict)
	if r.Verdict == decommission.FencedByHost && !r.Changed {
		verdict = "nothing to stop"
	}

	p.hang("", fmt.Sprintf("store %d (%s): %s, %s passed", r.StoreID, ui.Clean(r.Address),
		o.Paint(verdictStyles[r.Verdict], verdict),
		ui.Counted(len(r.Checks)-len(open), "check")))

	for i := range open {
		p.cause(&open[i], false)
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

	for i := range list {
		a := &list[i]
		p.hang(fmt.Sprintf("  %d. ", i+1), ui.Clean(a.Title+": "+a.How))

		if a.Command != "" {
			p.printf("     %s\n", ui.Clean(a.Command))
		}

		p.hang("     "+o.Paint(ui.Cyan, "cost")+"  ", ui.Clean(a.Costs))
	}

	return p.err
}
