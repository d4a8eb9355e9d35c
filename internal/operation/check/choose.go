package check

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/placement"
	"ebb/internal/engine/job"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// A Choice ranks stores as candidates for a scale-in.
type Choice struct {
	Header
	// Best[i] is the best set of i+1 stores. The list ends early if no further store can leave.
	Best []Scenario `json:"best"`
	// Stores are the candidates, each evaluated alone, best first.
	Stores []RatedStore `json:"stores"`
	// Zones is the current load of the zones.
	Zones []placement.Zone `json:"zones"`
	// Up is the number of candidates, including those that were not evaluated.
	Up int `json:"-"`
	// Common holds the findings that most candidates share, and that therefore concern the cluster. The
	// Stores field of each names one such candidate.
	Common []finding.Finding `json:"-"`
	// Cancellations protect the best store.
	Cancellations job.Protections `json:"-"`
	// TopologyErr is why the best store cannot be marked offline in the topology, or nil.
	TopologyErr error `json:"-"`
}

// A Scenario is the forecast for scaling in a set of stores together. Its findings are sorted by severity
// and omit the checks that passed.
type Scenario struct {
	Stores []change.PlannedStore `json:"stores,omitempty"`
	ScaleInAssessment
	// TargetLoad is the highest resulting load among the zones that receive Regions.
	TargetLoad placement.Load `json:"target_load"`
	// WorstFinding is the summary of the worst finding that is not in Common, or empty.
	WorstFinding string `json:"worst_finding,omitempty"`

	// live counts the live stores in the set. deadNeighbors counts the dead stores that remain in their
	// zones.
	live, deadNeighbors int
}

// A RatedStore is a candidate with the forecast for scaling it in alone.
type RatedStore struct {
	change.PlannedStore
	Scenario
}

// A whatIf function diagnoses the scale-in of each set of stores, and returns one report per set.
type whatIf func(sets [][]cluster.StoreID) ([]*diagnose.Report, error)

// FewStores is the largest number of candidates that are all evaluated and listed by default.
const FewStores = 12

// choose evaluates each store of the request alone. It then extends the best set greedily until the set
// has size stores or no further store can leave.
//
// Evaluating a store reads all its Regions. With more than FewStores candidates, choose therefore
// evaluates one store per group of similar stores, unless each is set or one of those stores cannot leave.
func choose(snap *cluster.Snapshot, req preflight.Request, size int, each bool, evaluate whatIf) (*Choice, error) {
	p := newPlanner(snap, &req)
	c := &Choice{Header: p.newHeader("check-stores"), Best: []Scenario{}, Zones: placement.Zones(snap)}
	c.Up = len(p.Targets)

	groups := p.groupSimilarStores(each || c.Up <= FewStores)
	sets := lists.Map(groups, func(group []cluster.StoreID) []cluster.StoreID { return group[:1] })

	for len(c.Best) < size && sets != nil {
		reports, err := evaluate(sets)
		if err != nil {
			return nil, err
		}

		scenarios := lists.Map(reports, p.newScenario)
		refused := slices.ContainsFunc(scenarios, func(scenario *Scenario) bool { return scenario.Safe != cluster.Yes })

		if refused && len(c.Best) == 0 && len(groups) < c.Up { // a similar store may still be able to leave
			return choose(snap, req, size, true, evaluate)
		}

		c.rank(scenarios)

		best := scenarios[0]
		if best.Safe != cluster.Yes {
			break
		}

		c.Best = append(c.Best, *best)
		sets = c.extendSet(best.Stores, groups)
	}

	return c, nil
}

// groupSimilarStores groups the targets by zone, engine, disk and health, and sorts each group by size. If
// each is set, every store forms its own group.
func (p *planner) groupSimilarStores(each bool) [][]cluster.StoreID {
	groups := lists.Groups(p.Targets, func(s *cluster.Store) string {
		if each {
			return s.String()
		}

		isHealthy := p.Snap.Can(s, cluster.Vote|cluster.Receive|cluster.Lead)
		dead := p.Snap.Has(s, cluster.Dead)

		_, weight := s.Weights()

		return fmt.Sprintln(topLevelZone(p.Snap.Zone(s)), s.Engine(), s.Capacity, int(s.DiskUsed(0)*10), weight, isHealthy, dead)
	})

	for _, group := range groups {
		slices.SortStableFunc(group, func(a, b *cluster.Store) int {
			return cmp.Compare(a.RegionSizeMiB, b.RegionSizeMiB)
		})
	}

	return lists.Map(groups, cluster.StoreIDs)
}

// topLevelZone returns the first component of a location such as "zone/rack".
func topLevelZone(zone string) string { return strings.Split(zone, "/")[0] }

// newScenario builds the scenario for the stores of a diagnosis.
func (p *planner) newScenario(report *diagnose.Report) *Scenario {
	targets := lists.Where(p.Request.Targets, func(t preflight.Target) bool {
		return slices.ContainsFunc(report.Stores, func(s diagnose.StoreSummary) bool {
			return s.ID == t.StoreID
		})
	})

	p = newPlanner(p.Snap, &preflight.Request{Targets: targets, ClusterArgs: p.Request.ClusterArgs})
	scenario := &Scenario{Stores: p.Plan.Stores, ScaleInAssessment: ScaleIn(p.Builder, report), live: len(targets)}

	scenario.Findings = slices.DeleteFunc(scenario.Findings, func(f finding.Finding) bool {
		return f.Result == finding.OK
	})
	slices.SortStableFunc(scenario.Findings, finding.WorstFirst)

	for _, z := range cmp.Or(scenario.Forecast, new(placement.Forecast)).Zones {
		if z.IsTarget {
			scenario.TargetLoad.Stores += z.After.Stores
			scenario.TargetLoad.Disk = max(scenario.TargetLoad.Disk, z.After.Disk)
			scenario.TargetLoad.Regions = max(scenario.TargetLoad.Regions, z.After.Regions)
		}
	}

	for _, dead := range p.Snap.With(cluster.Dead) {
		beside := func(s change.PlannedStore) bool {
			return s.Engine == dead.Engine() && topLevelZone(s.Zone) == topLevelZone(p.Snap.Zone(dead))
		}

		if p.IsTarget[dead.ID] {
			scenario.live--
		} else if slices.ContainsFunc(scenario.Stores, beside) {
			scenario.deadNeighbors++
		}
	}

	return scenario
}

// extendSet returns up to three sets that add one store to set. It prefers the best remaining store of
// each zone.
func (c *Choice) extendSet(set []change.PlannedStore, groups [][]cluster.StoreID) [][]cluster.StoreID {
	var first, next [][]cluster.StoreID

	tried := make(map[string]bool)

	for _, s := range c.Stores {
		// The first store of a group was evaluated for all of them.
		at := slices.IndexFunc(groups, func(group []cluster.StoreID) bool { return group[0] == s.ID })
		canJoin := s.Safe == cluster.Yes && s.Engine == set[0].Engine

		for _, id := range groups[at] {
			switch ids := change.IDsOf(set); {
			case !canJoin || slices.Contains(ids, id):
			case tried[topLevelZone(s.Zone)]:
				next = append(next, append(ids, id))
			default:
				first = append(first, append(ids, id))
				tried[topLevelZone(s.Zone)] = true
			}
		}
	}

	first = append(first, next...)

	return first[:min(len(first), 3)]
}

// rank sorts scenarios, best first. The first call receives the single stores, and also fills in Stores and
// Common.
func (c *Choice) rank(scenarios []*Scenario) {
	single := c.Stores == nil
	if single && len(scenarios) > 1 {
		c.findCommon(scenarios)
	}

	for _, scenario := range scenarios {
		for _, f := range scenario.Findings {
			// A warning or a note counts as common if its cause is, even if the summary differs.
			isAdvisory := f.Result == finding.Warning || f.Result == finding.Note

			if !slices.ContainsFunc(c.Common, func(common finding.Finding) bool {
				return common.Help == f.Help && (isAdvisory || common.Summary == f.Summary)
			}) {
				scenario.WorstFinding = cmp.Or(scenario.WorstFinding, f.Summary)
			}
		}
	}

	slices.SortStableFunc(scenarios, func(a, b *Scenario) int {
		return slices.Compare(a.costs(), b.costs())
	})

	if single {
		c.Stores = lists.Map(scenarios, func(scenario *Scenario) RatedStore {
			alone := RatedStore{scenario.Stores[0], *scenario}
			alone.Stores = nil

			return alone
		})
	}
}

func (c *Choice) findCommon(scenarios []*Scenario) {
	found := make(map[string]int)

	for _, scenario := range scenarios {
		for _, f := range scenario.Findings {
			found[f.Summary]++
			if f.Help != "" && found[f.Summary] == len(scenarios)/2+1 {
				f.Stores = change.IDsOf(scenario.Stores)
				c.Common = append(c.Common, f)
			}
		}
	}

	slices.SortStableFunc(c.Common, finding.WorstFirst)
}

// costs returns the sort key of a scenario, most significant element first. Values are rounded so that
// small differences leave the decision to the next element. Dead stores rank before live ones, and stores
// in a zone that already has a dead store rank lower.
func (s *Scenario) costs() []int {
	coarse := func(amount float64) int { return int(math.Round(10 * math.Log1p(amount))) }

	forecast := cmp.Or(s.Forecast, &placement.Forecast{UnknownTimeReason: "not read"})
	engines := []cluster.Engine{cluster.TiKV, cluster.TiFlash, cluster.TiFlashCompute, cluster.UnknownEngine}

	return []int{
		slices.Index([]cluster.Ternary{cluster.Yes, cluster.Inconclusive, cluster.No}, s.Safe),
		slices.Index(engines, s.Stores[0].Engine),
		s.live,
		s.deadNeighbors,
		oneIf(s.WorstFinding != ""),
		oneIf(s.TargetLoad.Stores > 0),
		int(math.Round(s.TargetLoad.Disk * 20)),
		coarse(float64(s.TargetLoad.Regions)),
		oneIf(forecast.UnknownTimeReason != ""),
		coarse(forecast.MinDuration.Round(time.Minute).Minutes()),
		coarse(float64(forecast.MiB)),
		s.TargetLoad.Regions,
	}
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}

	return 0
}
