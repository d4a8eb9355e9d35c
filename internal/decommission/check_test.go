package decommission

import (
	"slices"
	"strings"
	"testing"

	"ebb/internal/cluster"
	"ebb/internal/finding"
)

// What is checked beside the findings of diagnose: PD itself, and the state of the stores.
func TestScaleInChecks(t *testing.T) {
	given := func(want finding.Result, says string, change func(*cluster.Snapshot)) {
		snap := fourStores()
		change(snap)

		findings := PlanScaleIn(snap, passed(), request(4)).Findings
		if !slices.ContainsFunc(findings, func(f finding.Finding) bool {
			return f.Result == want && strings.Contains(f.Summary, says)
		}) {
			t.Errorf("no finding %s says %q: %+v", want, says, findings)
		}
	}

	down := cluster.MemberHealth{Name: "pd-2"}

	given(finding.Problem, "PD has no leader", func(s *cluster.Snapshot) { s.Members.Leader = cluster.Member{} })
	given(finding.Problem, "1 of 2 PD members", func(s *cluster.Snapshot) { s.Health = append(s.Health, down) })
	given(finding.Warning, "2 of 3 PD members", func(s *cluster.Snapshot) {
		s.Health = append(s.Health, s.Health[0], down)
	})
	given(finding.Unknown, "could not read the PD members", func(s *cluster.Snapshot) { s.Members = nil })

	given(finding.Problem, "is Tombstone already", func(s *cluster.Snapshot) { tombstone(s.Store(4)) })
	given(finding.OK, "is being scaled in already", func(s *cluster.Snapshot) { offline(s.Store(4)) })
	given(finding.Warning, "silent for 1m0s", func(s *cluster.Snapshot) { dead(s.Store(4)) })
	given(finding.Warning, "cannot be cancelled", func(s *cluster.Snapshot) {
		offline(s.Store(4))
		s.Store(4).PhysicallyDestroyed = true
	})
}
