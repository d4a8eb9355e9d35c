package cmd

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"ebb/internal/change"
	"ebb/internal/finding"
)

func TestHints(t *testing.T) {
	plain := errors.New("plain")
	one := &hintedError{plain, "one"}
	two := &hintedError{plain, "two"}

	tests := []struct {
		name string
		err  error
		want []string
	}{
		{"none", plain, nil},
		{"direct", one, []string{"one"}},
		{"wrapped", fmt.Errorf("x: %w", one), []string{"one"}},
		{"the outermost wins", &hintedError{one, "outer"}, []string{"outer"}},
		{"an empty one hides nothing", ExitUsage.wrap(one, ""), []string{"one"}},
		{"an exit code hides nothing", ExitNo.wrap(one, ""), []string{"one"}},
		{"joined", errors.Join(plain, one, two), []string{"one", "two"}},
		{"joined twice", errors.Join(one, errors.Join(one, two)), []string{"one", "two"}},
		{"two %w", fmt.Errorf("%w and %w", two, one), []string{"two", "one"}},
		{"refused", &change.RefusedError{Findings: []finding.Finding{
			{Result: finding.Unknown, Next: "look"}, {Result: finding.Problem, Next: "fix it"},
		}}, []string{"fix it"}},
		{"partly", &change.PartialError{Err: one}, []string{(&change.PartialError{}).Hint()}},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := hintsOf(tt.err); !slices.Equal(got, tt.want) {
				t.Errorf("hints %q, want %q", got, tt.want)
			}
		})
	}
}

// A hint that repeats how the cluster was named can be copied as it is.
func TestReopenFlagsAreQuoted(t *testing.T) {
	s := clusterChoice{name: "prod;reboot", pd: []string{"http://a:1/&reboot"}}
	if got, want := s.flags(), "'prod;reboot' -u 'http://a:1/&reboot'"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
