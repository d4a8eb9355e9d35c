package render

import (
	"testing"

	"ebb/internal/finding"
)

// Several ways forward go on the one line that a cause has.
func TestCausesOfferWaysOnOneLine(t *testing.T) {
	c := Causes{Causes: []finding.Finding{{
		ID:      "D20",
		Name:    "dead-store",
		Summary: "store 2 is dead",
		Next:    finding.Choose(1, "start store 2", "add a store"),
	}}}

	if lines := c.Lines(); len(lines) != 2 || lines[1] != "     next: start store 2; or add a store" {
		t.Errorf("%q", lines)
	}
}
