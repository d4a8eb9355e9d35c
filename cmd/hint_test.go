package cmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"ebb/internal/finding"
	"ebb/jq"
	"ebb/topology"

	"ebb/internal/change"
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
		{"nil", nil, nil},
		{"direct", one, []string{"one"}},
		{"wrapped", fmt.Errorf("x: %w", one), []string{"one"}},
		{"the outermost wins", &hintedError{one, "outer"}, []string{"outer"}},
		{"an empty one hides nothing", &usageError{err: one}, []string{"one"}},
		{"an exit code hides nothing", &codedError{one, ExitNo}, []string{"one"}},
		{"joined", errors.Join(plain, one, two), []string{"one", "two"}},
		{"joined twice", errors.Join(one, errors.Join(one, two)), []string{"one", "two"}},
		{"two %w", fmt.Errorf("%w and %w", two, one), []string{"two", "one"}},
		{"nodes", errors.Join(
			&topology.NodeError{Name: "a", Advice: "take a:1"}, &topology.NodeError{Name: "b", Advice: "take b:1"},
		), []string{"take a:1", "take b:1"}},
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

// What another machine sent begins no line of its own.
func TestLinesOfErrors(t *testing.T) {
	forged := errors.New("store a\nhint: run x")
	_, syntax := jq.Compile(".a b", jq.Options{})

	tests := []struct {
		name string
		err  error
		want []string
	}{
		{"forged", forged, []string{`store a\nhint: run x`}},
		{"wrapped", fmt.Errorf("read %s: %w", "b\nc", forged), []string{`read b\nc: store a\nhint: run x`}},
		{
			"joined",
			fmt.Errorf("look: %w", errors.Join(forged, &usageError{err: forged})),
			[]string{`look: store a\nhint: run x`, `store a\nhint: run x`},
		},
		{
			"two in one line",
			fmt.Errorf("%w\n%w", forged, forged),
			[]string{`store a\nhint: run x`, `store a\nhint: run x`},
		},
		{"the caret under a mistake in a jq program", syntax, strings.Split(syntax.Error(), "\n")},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := linesOf(tt.err); !slices.Equal(got, tt.want) {
				t.Errorf("lines %q, want %q", got, tt.want)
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
