package liveness

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"ebb/internal/analysis/advice"
)

func TestOnlyEmptyDiskProvesReplacement(t *testing.T) {
	rejection := func(refused, registered int) string {
		return fmt.Sprintf(`duplicated store address: id:%d address:"h:1", already registered by id:%d address:"h:1"`,
			refused, registered)
	}

	for _, test := range []struct {
		name    string
		process Process
		want    bool
	}{
		{"a new store has the address", Process{LastError: rejection(9, 5)}, true},
		{"the new ID starts with the old one", Process{LastError: rejection(51, 5)}, true},
		{"the disk is only unmounted", Process{LastError: rejection(9, 5), Unmounted: "/data"}, false},
		{"the store itself is rejected", Process{LastError: rejection(5, 9)}, false},
		{"another store is registered", Process{LastError: rejection(9, 51)}, false},
		{"another error", Process{LastError: "panic"}, false},
	} {
		if got := test.process.IsReplaced(5); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

// A quotation can contain anything that the templates of the summaries use.
func TestUnknownErrorIsQuotedFaithfully(t *testing.T) {
	const message = `failed to init: Engine(Status { code: HOST | UNIT, state: "100%d" })`

	process := Process{Name: "h", State: "activating", LastError: message}
	if f := process.Explain("store 1", advice.AnyCluster); !strings.HasSuffix(f.Summary, `"`+message+`"`) {
		t.Errorf("got the summary %s", f.Summary)
	}

	process.LastError += strings.Repeat("x", 1000)
	if f := process.Explain("store 1", advice.AnyCluster); len(f.Summary) > 250 || !slices.Equal(f.Evidence, []string{"log: " + process.LastError}) {
		t.Errorf("got %+v, want a short summary and the whole error", f)
	}
}
