package finding_test

import (
	"testing"

	"ebb/internal/finding"
)

// A fenced store that Regions need has two ways back, beside the one without its data.
func TestChoicesInOneList(t *testing.T) {
	t.Parallel()

	got := finding.Choose(1, finding.Choose(1, "unmask its unit", "remove it"), "go on without its data")
	if want := "one of these:\n- unmask its unit\n- remove it\n- go on without its data"; got != want {
		t.Errorf("says\n%s\nwant\n%s", got, want)
	}
}
