package decommission

import (
	"strings"
	"testing"

	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
)

// What is checked beside the findings of diagnose: PD itself, and the state of the stores.
func TestScaleInChecks(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*cluster.Snapshot)
		check  string
		want   finding.Result
		says   string
	}{
		"healthy": {func(*cluster.Snapshot) {}, "store-state", finding.OK, "is Up, heartbeat 1s ago"},
		"no leader of PD": {
			func(s *cluster.Snapshot) { s.Members.Leader = cluster.Member{} },
			"pd",
			finding.Problem,
			"PD has no leader",
		},
		"half of PD is down": {
			func(s *cluster.Snapshot) { s.Health = append(s.Health, cluster.MemberHealth{Name: "pd-2"}) },
			"pd",
			finding.Problem,
			"1 of 2 PD members answer",
		},
		"one of three is down": {func(s *cluster.Snapshot) {
			s.Health = append(s.Health, s.Health[0], cluster.MemberHealth{Name: "pd-3"})
		}, "pd", finding.Warning, "2 of 3 PD members answer"},
		"members unread": {
			func(s *cluster.Snapshot) { s.Members = nil },
			"pd",
			finding.Unknown,
			"could not read the PD members",
		},
		"Tombstone": {
			func(s *cluster.Snapshot) { tombstone(&s.Stores[3]) },
			"store-state",
			finding.Problem,
			"is Tombstone already",
		},
		"leaving already": {
			func(s *cluster.Snapshot) { offline(&s.Stores[3]) },
			"store-state",
			finding.OK,
			"is being scaled in already",
		},
		"deleted by force": {
			func(s *cluster.Snapshot) { offline(&s.Stores[3]); s.Stores[3].PhysicallyDestroyed = true },
			"store-state",
			finding.Warning,
			"cannot be cancelled",
		},
		"silent": {
			func(s *cluster.Snapshot) { dead(&s.Stores[3]) },
			"store-state",
			finding.Warning,
			"silent for 1m0s",
		},
	} {
		t.Run(name, func(t *testing.T) {
			snap := fourStores()
			tt.change(snap)

			for _, f := range PlanScaleIn(snap, passed(), request(4)).Findings {
				if f.Name == tt.check && f.Result == tt.want && strings.Contains(f.Summary, tt.says) {
					return
				}
			}

			t.Errorf("no finding %s %s that says %q", tt.check, tt.want, tt.says)
		})
	}
}

func TestAcceptRisk(t *testing.T) {
	report := passed()
	report.Causes = []finding.Finding{{
		ID:      "D14",
		Name:    "labels-or-isolation",
		Result:  finding.Problem,
		Blocked: 3,
		Summary: "3 Regions cannot leave",
	}}

	req := request(4)
	if err := PlanScaleIn(fourStores(), report, req).Err(); err == nil ||
		!strings.Contains(err.Error(), "labels-or-isolation") {
		t.Fatalf("without the risk: %v", err)
	}

	req.Risks = []string{diagnose.RiskStuckRegions}
	if err := PlanScaleIn(fourStores(), report, req).Err(); err != nil {
		t.Errorf("with the risk accepted: %v", err)
	}

	// A risk that no check names is a problem: most likely it is misspelt.
	req.Risks = []string{diagnose.RiskStuckRegions, diagnose.RiskLowSpace}
	if err := PlanScaleIn(fourStores(), report, req).Err(); err == nil {
		t.Error("an unused --accept-risk was taken")
	}
}
