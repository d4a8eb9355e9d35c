package failure

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient"
	"ebb/topology"
	"ebb/topology/file"
)

func TestKindOf(t *testing.T) {
	refusal := func(results ...finding.Result) error {
		findings := lists.Map(results, func(r finding.Result) finding.Finding { return finding.Finding{Result: r} })
		return &change.RefusedError{Findings: findings}
	}

	for _, test := range []struct {
		name string
		err  error
		want Kind
	}{
		{"no error", nil, None},
		{"unknown error", io.EOF, Failed},
		{"the outermost kind wins", Inconclusive.Wrap(Refused.New("unsafe", ""), ""), Inconclusive},
		{"an explicit kind hides the cause", InProgress.Wrap(context.DeadlineExceeded, ""), InProgress},
		{"hints keep the kind", AddHint(WithHint(ErrDeclined, "a"), "b"), Declined},
		{"unknown node", topology.ErrNode, InvalidInput},
		{"failed check", refusal(finding.Problem), Refused},
		{"inconclusive check", refusal(finding.Inconclusive), Inconclusive},
		{"failed and inconclusive checks", refusal(finding.Inconclusive, finding.Problem), Refused},
		{"stale plan", new(change.ClusterChangedError), Refused},
		{"edited topology", file.ErrChanged, Refused},
		{"missing Regions", new(pdclient.RegionGapError), Inconclusive},
		{"interrupt", context.Canceled, Interrupted},
		{"lock in PD", new(state.LockedError), Locked},
		{"running scale-out", file.ErrScaleOut, Locked},
		{"no PD leader", pdclient.ErrNoLeader, Unreachable},
		{"timeout", context.DeadlineExceeded, Unreachable},

		// Any other kind would suggest that nothing was changed.
		{"timeout of a write", errors.Join(context.DeadlineExceeded, pdclient.ErrOutcomeUnknown), Partial},
		{"explicit kind after a step", &change.PartialError{Err: Refused.New("unsafe", "")}, Partial},
		{"failed check after a step", &change.PartialError{Err: refusal(finding.Problem)}, Partial},
		{"interrupt after a step", &change.PartialError{Err: context.Canceled}, Partial},
		{"unknown node after a step", &change.PartialError{Err: topology.ErrNode}, Partial},
		{"unreadable certificate after a step", &change.PartialError{Err: pdclient.ErrTLSFile}, Partial},
	} {
		if got := KindOf(test.err); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestHints(t *testing.T) {
	inner := WithHint(io.EOF, "inner")

	for _, test := range []struct {
		name string
		err  error
		want []string
	}{
		{"no hint", io.EOF, nil},
		{"the outermost hint wins", WithHint(inner, "outer"), []string{"outer"}},
		{"an empty hint hides none", Refused.Wrap(inner, ""), []string{"inner"}},
		{"an added hint comes last", AddHint(inner, "added"), []string{"inner", "added"}},
		{"joined errors", errors.Join(inner, WithHint(io.EOF, "other"), inner), []string{"inner", "other"}},
	} {
		if got := lists.Map(Hints(test.err), advice.Advice.String); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
