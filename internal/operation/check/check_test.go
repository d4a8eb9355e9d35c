package check

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/placement"
	"ebb/internal/testing/clustertest"
	"ebb/internal/testing/plantest"
	"ebb/pdclient/cluster"
)

func findingsOf(snap *cluster.Snapshot, report *diagnose.Report, ids ...cluster.StoreID) []finding.Finding {
	req := plantest.Request(ids...)
	return ScaleIn(newPlanner(snap, &req).Builder, report).Findings
}

// In addition to the diagnosis, a scale-in checks PD's health and the state of the stores.
func TestScaleInChecks(t *testing.T) {
	given := func(want finding.Result, wantText string, change func(*cluster.Snapshot)) {
		snap := plantest.FourStores()
		change(snap)

		findings := findingsOf(snap, plantest.PassedDiagnosis(), 4)
		if !slices.ContainsFunc(findings, func(f finding.Finding) bool {
			return f.Result == want && strings.Contains(f.Summary, wantText)
		}) {
			t.Errorf("no finding %s contains %q: %+v", want, wantText, findings)
		}
	}

	down := cluster.MemberHealth{Name: "pd-2"}

	given(finding.Problem, "PD has no leader", func(s *cluster.Snapshot) { s.Members.Leader = cluster.Member{} })
	given(finding.Problem, "1 of 2 PD members", func(s *cluster.Snapshot) { s.Health = append(s.Health, down) })
	given(finding.Warning, "2 of 3 PD members", func(s *cluster.Snapshot) {
		s.Health = append(s.Health, s.Health[0], down)
	})
	given(finding.Inconclusive, "could not read the PD members", func(s *cluster.Snapshot) { s.Members = nil })

	given(finding.Problem, "is already Tombstone", func(s *cluster.Snapshot) { clustertest.Tombstone(s.Store(4)) })
	given(finding.OK, "is already being scaled in", func(s *cluster.Snapshot) { clustertest.Offline(s.Store(4)) })
	given(finding.Warning, "no heartbeat for 1m0s", func(s *cluster.Snapshot) { clustertest.Dead(s.Store(4)) })
	given(finding.Warning, "cannot be cancelled", func(s *cluster.Snapshot) {
		clustertest.Offline(s.Store(4))
		s.Store(4).PhysicallyDestroyed = true
	})
}

// An accepted warning about one zone covers each store of that zone, but not another zone.
func TestZoneWarningKeys(t *testing.T) {
	warning := func(of string, gone cluster.StoreID, leaving ...cluster.StoreID) finding.Key {
		snap := clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(2), clustertest.TiKV(3), clustertest.TiKV(4), clustertest.TiKV(5))
		for id, zone := range map[cluster.StoreID]string{1: "a", 2: "a", 3: "b", 4: "c", 5: "c"} {
			snap.Store(id).Labels = []cluster.Label{{Key: "zone", Value: zone}}
		}

		if gone != 0 {
			clustertest.Tombstone(snap.Store(gone))
		}

		report := plantest.PassedDiagnosis()
		report.Forecast = &placement.Forecast{Exposed: []placement.Exposure{{DomainKind: of}}}
		report.Forecast.Exposed[0].After.Count = 1

		for _, f := range findingsOf(snap, report, leaving...) {
			if f.Name == faultToleranceName {
				return f.Key()
			}
		}

		t.Fatalf("no finding %s for stores %v", faultToleranceName, leaving)

		return finding.Key{}
	}

	accepted := warning("zone", 0, 2, 4, 5) // zone c loses both stores

	if later := warning("zone", 4, 5); !accepted.Covers(later) {
		t.Errorf("%v does not cover the last store of the same zone: %v", accepted, later)
	}

	if later := warning("zone", 1, 2); accepted.Covers(later) {
		t.Errorf("%v covers the last store of another zone: %v", accepted, later)
	}

	if later := warning("host", 4, 5); accepted.Covers(later) {
		t.Errorf("%v covers a warning about hosts: %v", accepted, later)
	}
}

func TestScaleInWarnsOfStoreWithoutHeartbeat(t *testing.T) {
	snap := plantest.FourStores()
	snap.Store(4).LastHeartbeat = time.Time{}

	clustertest.ExpectFinding(t, findingsOf(snap, plantest.PassedDiagnosis(), 4), finding.Warning, "has sent no heartbeat")
}
