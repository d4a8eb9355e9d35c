package orphans

import (
	"strings"
	"testing"

	"ebb/internal/analysis/advice"
	"ebb/operators"
)

// Without the accepted risk, the advice for a waiting peer and that for the network would lead to each other.
func TestAdviceKeepsTheOptions(t *testing.T) {
	for _, test := range []struct {
		name string
		opts Options
		want []advice.Option
	}{
		{"default", Options{}, nil},
		{"selected store", Options{Stores: ids{9}}, []advice.Option{advice.OnlyStore(9)}},
		{"accepted risk", Options{SkipNetworkCheck: true}, []advice.Option{advice.AcceptRisk("network")}},
	} {
		s := newSurvey(test.opts)
		if err := s.selectStores(); err != nil {
			t.Fatal(err)
		}

		s.Report.Orphans = []operators.Orphan{{Decision: operators.Decision{Reason: operators.ReasonPDRepairs}}}
		got := s.Advise(operators.Tallies(s.Report.Orphans)[0]).Line()

		want := advice.OrphansApply.With(test.want...).With(advice.IncludeWait).String()
		if !strings.HasSuffix(got, want) {
			t.Errorf("%s: got %q, want the command %q", test.name, got, want)
		}
	}
}
