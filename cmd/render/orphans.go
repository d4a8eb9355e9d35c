package render

import (
	"fmt"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/cli/ui"
	"ebb/internal/text/humanize"
	"ebb/operators"
)

var orphanStyles = map[string]ui.Style{
	operators.Safe:   ui.Green,
	operators.Wait:   ui.Green,
	operators.Hold:   ui.Yellow,
	operators.Refuse: ui.Red,
}

// Orphans prints a title and the orphans grouped by reason, with example Regions and advice. It prints
// nothing if there are no orphans. advise can be nil.
func Orphans(o *ui.Output, title string, orphans []operators.Orphan, advise func(operators.Tally) advice.Advice) {
	if len(orphans) > 0 {
		o.Line(ui.Bold, title)
	}

	for _, t := range operators.Tallies(orphans) {
		verdict := fmt.Sprintf("%-6s", strings.ToUpper(t.Verdict))

		o.Blank()
		o.Hang("  "+o.Paint(orphanStyles[t.Verdict], verdict)+"  ",
			fmt.Sprintf("%s: %s (Region %s)", humanize.CountWithNoun(t.Count, "peer"), t.Text, t.RegionCount))

		if advise != nil && !advise(t).IsZero() {
			o.Hangf("          "+o.Paint(ui.Cyan, "do")+"  ", "%v", advise(t).Inline())
		}
	}
}
