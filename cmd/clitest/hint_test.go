package clitest

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/x/lists"
)

func TestHints(t *testing.T) {
	plain := errors.New("plain")
	one := failure.WithHint(plain, "one")
	two := failure.WithHint(plain, "two")

	tests := []struct {
		name string
		err  error
		want []string
	}{
		{"none", plain, nil},
		{"direct", one, []string{"one"}},
		{"wrapped", fmt.Errorf("x: %w", one), []string{"one"}},
		{"the outermost wins", failure.WithHint(one, "outer"), []string{"outer"}},
		{"an empty one hides nothing", failure.InvalidInput.Wrap(one, ""), []string{"one"}},
		{"an exit code hides nothing", failure.Refused.Wrap(one, ""), []string{"one"}},
		{"joined", errors.Join(plain, one, two), []string{"one", "two"}},
		{"joined twice", errors.Join(one, errors.Join(one, two)), []string{"one", "two"}},
		{"two %w", fmt.Errorf("%w and %w", two, one), []string{"two", "one"}},
		{"refused", &change.RefusedError{Findings: []finding.Finding{
			{Result: finding.Inconclusive, Remediation: advice.Text("look")}, {Result: finding.Problem, Remediation: advice.Text("fix it")},
		}}, []string{"fix it"}},
		{"refused twice", &change.RefusedError{Findings: []finding.Finding{
			{Result: finding.Problem, Remediation: advice.Text("fix one")}, {Result: finding.Problem, Remediation: advice.Text("fix two")},
		}}, []string{"fix one", "fix two"}},
		{"partial", &change.PartialError{Err: one}, []string{(&change.PartialError{}).Hint().String()}},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := lists.Map(failure.Hints(tt.err), advice.Advice.String); !slices.Equal(got, tt.want) {
				t.Errorf("hints %q, want %q", got, tt.want)
			}
		})
	}
}

// The flags that select the cluster are quoted in hints, so that a hint can be pasted.
func TestClusterArgsAreQuoted(t *testing.T) {
	s := session.Options{Cluster: "prod;reboot", PDEndpoints: []string{"http://a:1/&reboot"}}
	if got, want := s.Args().Words, "'prod;reboot' -u 'http://a:1/&reboot'"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
