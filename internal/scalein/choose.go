package scalein

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"ebb/internal/change"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/lists"
	"ebb/internal/placement"
	"ebb/internal/preflight"
	"ebb/pdclient/cluster"
)

// Choice says which stores are best to scale in.
type Choice struct {
	CheckHead
	// Best are the best store, the best two, and so on. The list ends where no more can leave.
	Best []Scenario `json:"best"`
	// Stores are judged each alone, the best first.
	Stores []RatedStore `json:"stores"`
	// Zones are as they are now.
	Zones []placement.Zone `json:"zones"`
	// Up is the number of all stores that could be meant, also of those that were not judged.
	Up int `json:"-"`
	// Common was found for most stores: it is about the cluster, whichever store leaves. Each
	// finding has one of these stores as its Stores.
	Common []finding.Finding `json:"-"`
}

// Scenario is what follows if some stores leave together. Its findings are without the checks that
// passed, the worst first.
type Scenario struct {
	Stores []change.PlannedStore `json:"stores,omitempty"`
	LeaveReport
	// Receivers is the highest load afterwards among the zones that receive Regions.
	Receivers placement.Load `json:"receivers"`
	// Objection is the worst finding that is not Common; "" if there is none.
	Objection string `json:"objection,omitempty"`

	// live is how many of the stores are live, and lacking how many dead ones remain in their zones.
	live, deadNeighbors int
}

// RatedStore is one store as an option.
type RatedStore struct {
	change.PlannedStore
	Scenario
}

// WhatIf returns a report for each set of stores: what if these left together?
type WhatIf func(sets [][]cluster.StoreID) ([]*diagnose.Report, error)

// FewStores is the number of stores that a person takes in at a glance.
const FewStores = 12

// Choose judges the stores of the request alone. It then adds one store after the other to the best
// set, until that has size stores or no more can leave.
//
// To judge a store means to read all its Regions. So of many stores, only one of each kind is judged,
// unless each is set or one of these cannot leave.
func Choose(snap *cluster.Snapshot, req preflight.Request, size int, each bool, judge WhatIf) (*Choice, error) {
	p := newPlanner(change.OpCheck, snap, &req)
	c := &Choice{CheckHead: p.newHeader("check-stores"), Best: []Scenario{}, Zones: placement.Zones(snap)}
	c.Up = len(p.Targets)

	kinds := p.groupSimilarStores(each || c.Up <= FewStores)
	sets := lists.Map(kinds, func(kind []cluster.StoreID) []cluster.StoreID { return kind[:1] })

	for len(c.Best) < size && sets != nil {
		reports, err := judge(sets)
		if err != nil {
			return nil, err
		}

		options := lists.Map(reports, p.newScenario)
		refused := slices.ContainsFunc(options, func(o *Scenario) bool { return o.Answer != cluster.Yes })

		if refused && len(c.Best) == 0 && len(kinds) < c.Up { // the others of its kind can differ after all
			return Choose(snap, req, size, true, judge)
		}

		c.rank(options)

		if options[0].Answer != cluster.Yes {
			break
		}

		c.Best = append(c.Best, *options[0])
		sets = c.extendSet(options[0].Stores, kinds)
	}

	return c, nil
}

// groupSimilarStores groups the stores that are alike in zone, engine, disk and health, each group with its
// smallest store first. With each, no two are alike.
func (p *planner) groupSimilarStores(each bool) [][]cluster.StoreID {
	groups := lists.Groups(p.Targets, func(s *cluster.Store) string {
		if each {
			return s.String()
		}

		well := p.Snap.Can(s, cluster.Vote|cluster.Receive|cluster.Lead)
		dead := p.Snap.Has(s, cluster.Silent)

		return fmt.Sprintln(topLevelZone(p.Snap.Zone(s)), s.Engine(), s.Capacity, int(s.DiskUsed(0)*10), well, dead)
	})

	for _, group := range groups {
		slices.SortStableFunc(group, func(a, b *cluster.Store) int {
			return cmp.Compare(a.RegionSizeMiB, b.RegionSizeMiB)
		})
	}

	return lists.Map(groups, cluster.StoreIDs)
}

// topLevelZone returns a zone without its racks.
func topLevelZone(zone string) string { return strings.Split(zone, "/")[0] }

// newScenario says what follows from the report on some stores of the request.
func (p *planner) newScenario(report *diagnose.Report) *Scenario {
	targets := lists.Where(p.Request.Targets, func(t preflight.Target) bool {
		return slices.ContainsFunc(report.Stores, func(s diagnose.StoreSummary) bool {
			return s.ID == t.StoreID
		})
	})

	p = newPlanner(change.OpCheck, p.Snap, &preflight.Request{Targets: targets})
	o := &Scenario{Stores: p.Plan.Stores, LeaveReport: p.checkLeaving(report), live: len(targets)}

	o.Findings = slices.DeleteFunc(o.Findings, func(f finding.Finding) bool {
		return f.Result == finding.OK
	})
	slices.SortStableFunc(o.Findings, finding.WorstFirst)

	for _, z := range cmp.Or(o.Outlook, new(placement.Outlook)).Zones {
		if z.Receives {
			o.Receivers.Stores += z.After.Stores
			o.Receivers.Disk = max(o.Receivers.Disk, z.After.Disk)
			o.Receivers.Regions = max(o.Receivers.Regions, z.After.Regions)
		}
	}

	for _, dead := range p.Snap.With(cluster.Silent) {
		beside := func(s change.PlannedStore) bool {
			return s.Engine == dead.Engine() && topLevelZone(s.Zone) == topLevelZone(p.Snap.Zone(dead))
		}

		if p.IsTarget[dead.ID] {
			o.live--
		} else if slices.ContainsFunc(o.Stores, beside) {
			o.deadNeighbors++
		}
	}

	return o
}

// extendSet returns the few sets with one more store that are worth reading: with the best other store
// of each zone, and then with the next best ones.
func (c *Choice) extendSet(set []change.PlannedStore, kinds [][]cluster.StoreID) [][]cluster.StoreID {
	var first, next [][]cluster.StoreID

	tried := make(map[string]bool)

	for _, s := range c.Stores {
		at := slices.IndexFunc(kinds, func(kind []cluster.StoreID) bool { return kind[0] == s.ID })

		for _, id := range kinds[at] {
			switch ids := change.IDsOf(set); {
			case s.Answer != cluster.Yes || s.Engine != set[0].Engine || slices.Contains(ids, id):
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

// rank sorts the options, the best first. The first ones are the single stores, which also show
// what is Common.
func (c *Choice) rank(options []*Scenario) {
	single := c.Stores == nil
	if single && len(options) > 1 {
		c.findCommon(options)
	}

	for _, o := range options {
		for _, f := range o.Findings {
			// A warning is about the cluster also where only its cause is common.
			if !slices.ContainsFunc(c.Common, func(common finding.Finding) bool {
				return common.ID == f.ID && (f.Result == finding.Warning || common.Summary == f.Summary)
			}) {
				o.Objection = cmp.Or(o.Objection, f.Summary)
			}
		}
	}

	slices.SortStableFunc(options, func(a, b *Scenario) int {
		return slices.Compare(a.costs(), b.costs())
	})

	if single {
		c.Stores = lists.Map(options, func(o *Scenario) RatedStore {
			alone := RatedStore{o.Stores[0], *o}
			alone.Stores = nil

			return alone
		})
	}
}

func (c *Choice) findCommon(options []*Scenario) {
	found := make(map[string]int)

	for _, o := range options {
		for _, f := range o.Findings {
			found[f.Summary]++
			if f.ID != "" && found[f.Summary] == len(options)/2+1 {
				f.Stores = change.IDsOf(o.Stores)
				c.Common = append(c.Common, f)
			}
		}
	}

	slices.SortStableFunc(c.Common, finding.WorstFirst)
}

// costs are what options are compared by, the weightiest first. Small differences are rounded
// away, so that the next one decides. A dead store goes before a live one, and a zone that has
// lost a store keeps its others.
func (o *Scenario) costs() []int {
	coarse := func(amount float64) int { return int(math.Round(10 * math.Log1p(amount))) }

	outlook := cmp.Or(o.Outlook, &placement.Outlook{Untimed: "not read"})
	engines := []cluster.Engine{cluster.TiKV, cluster.TiFlash, cluster.TiFlashCompute}

	return []int{
		slices.Index([]cluster.Answer{cluster.Yes, cluster.CannotTell, cluster.No}, o.Answer),
		slices.Index(engines, o.Stores[0].Engine),
		o.live,
		o.deadNeighbors,
		min(len(o.Objection), 1),
		min(o.Receivers.Stores, 1),
		int(math.Round(o.Receivers.Disk * 20)),
		coarse(float64(o.Receivers.Regions)),
		min(len(outlook.Untimed), 1),
		coarse(outlook.AtLeast.Round(time.Minute).Minutes()),
		coarse(float64(outlook.MiB)),
		o.Receivers.Regions,
	}
}
