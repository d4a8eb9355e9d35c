package render

import (
	"fmt"
	"strings"

	"ebb/internal/ui"
	"ebb/operators"
)

var orphanStyles = map[string]ui.Style{
	operators.Safe:   ui.Green,
	operators.Wait:   ui.Green,
	operators.Hold:   ui.Yellow,
	operators.Refuse: ui.Red,
}

// Orphans prints a title, and a line for each reason with some of its Regions and what to do. It prints
// nothing without orphans.
func Orphans(o *ui.Output, title string, orphans []operators.Orphan) error {
	p := &printer{o: o}

	if len(orphans) > 0 {
		p.hang("", o.Paint(ui.Bold, title))
	}

	for _, t := range operators.Tallies(orphans) {
		verdict := fmt.Sprintf("%-6s", strings.ToUpper(t.Verdict))

		p.printf("\n")
		p.hang("  "+o.Paint(orphanStyles[t.Verdict], verdict)+"  ",
			fmt.Sprintf("%s: %s (Region %s)", ui.Counted(t.Count, "peer"), t.Text, t.RegionCount))

		if t.Instead != "" {
			p.hang("          "+o.Paint(ui.Cyan, "do")+"  ", t.Instead)
		}
	}

	return p.err
}
