package diagnose

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/placement"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

const wrongEngineReplicasCause = "wrong-engine-replicas"

// findUnsuitedRules returns the rules that accept one of the stores although its engine cannot hold their peers.
// Without placement rules, PD ignores the engine, so the rule implied by its replication settings accepts every store.
func findUnsuitedRules(snap *cluster.Snapshot, stores ...*cluster.Store) []cluster.Rule {
	others := storeList(stores).filter(func(s *cluster.Store) bool { return s.Engine() != cluster.TiKV })

	switch {
	case others == nil || snap.Replication == nil:
		return nil
	case !snap.Replication.EnablePlacementRules:
		return []cluster.Rule{snap.Replication.DefaultRule()}
	}

	rules := lists.Where(snap.Rules, func(r cluster.Rule) bool {
		return slices.ContainsFunc(others, func(s *cluster.Store) bool { return !r.Suits(s) && r.Accepts(s) })
	})
	if rules == nil {
		return nil
	}

	index := cluster.NewRuleIndex(snap.Rules, snap.RuleGroups)

	return lists.Where(rules, func(r cluster.Rule) bool { return index.Applies(&r) })
}

// countWrongEnginePeers registers the visitors that fill c.WrongEngine. A TiFlash store can have very many
// learners, so its Regions are read only if there is a sign of a voter.
func (c *collector) countWrongEnginePeers() {
	for id, s := range c.byID {
		if s.Engine() == cluster.TiKV || s.Gone() || max(s.RegionCount, c.Stats.PeerCount[id]) == 0 {
			continue
		}

		mayVote := s.LeaderCount > 0 || s.LearnerCount > 0 && s.LearnerCount < s.RegionCount
		if s.Engine() == cluster.TiFlash && !mayVote && findUnsuitedRules(c.Snapshot, s) == nil {
			continue
		}

		if c.WrongEngine == nil {
			c.WrongEngine = make(map[cluster.StoreID]*cluster.RegionCount)
		}

		peers := new(cluster.RegionCount)
		c.WrongEngine[id] = peers

		c.addVisitor(id, func(r *cluster.Region) {
			if !s.Engine().CanHold(r.PeerOn(id).Role) {
				peers.Add(r.ID)
			}
		})
	}
}

// checkWrongEngineReplicas reports the peers that the engine of their store cannot hold.
func checkWrongEngineReplicas(a *analyzer) {
	a.require(fieldPeerRoles)

	var some cluster.RegionCount

	stores := a.stores(slices.Sorted(maps.Keys(a.WrongEngine))...).filter(func(s *cluster.Store) bool {
		return a.WrongEngine[s.ID] != nil && a.WrongEngine[s.ID].Count > 0
	})
	if stores == nil {
		return
	}

	for _, s := range stores {
		some = some.Plus(*a.WrongEngine[s.ID])
	}

	kind := "are not TiKV stores"
	if len(stores) == 1 {
		kind = "is " + describeEngine(stores[0])
	}

	f := a.reportStores(problem, stores, func(s *cluster.Store) string {
		return fmt.Sprint("has a replica of Region ", *a.WrongEngine[s.ID])
	}, "%s %s, but {has|have} TiKV replicas of %s", kind, regions(some.Count))
	f.Regions = some.Examples

	if findUnsuitedRules(a.Snapshot, stores.filter(isUp)...) != nil {
		a.adviseExclusion(f)
		return
	}

	f.withAdvicef("%s",
		humanize.Inflect(len(stores), "wait until PD has moved the replicas to TiKV: "+
			"no placement rule accepts the {store|stores} now. Do not stop a TiKV store until then"))
}

func describeEngine(s *cluster.Store) string {
	if s.Engine() == cluster.UnknownEngine {
		return "a store of engine " + s.Label(cluster.EngineLabel)
	}

	return "a " + s.Engine().Name() + " store"
}

// checkWrongEngineTargets reports stores that PD can select although they cannot hold the replicas. It is a problem if
// Regions of the subject stores can go there. Otherwise it is a warning, because a repair or balancing can select them.
func checkWrongEngineTargets(a *analyzer) {
	fact := func(s *cluster.Store) string { return "is " + describeEngine(s) }

	if groups := a.Forecast.Misdirected; groups != nil {
		var (
			some    cluster.RegionCount
			targets []cluster.StoreID
		)

		for _, h := range groups {
			some, targets = some.Plus(h.Regions), lists.AppendNew(targets, h.Targets...)
		}

		slices.Sort(targets)

		f := a.reportStores(problem, a.stores(targets...), fact,
			"PD can move %[2]s to %[1]s, which cannot hold TiKV replicas: %[3]s {it|them}",
			regions(some.Count), a.describeAcceptance(groups[0].Rule)).
			withVariant("is-target").
			withBlocked(some.Count)
		f.Regions, f.Risk = some.Examples, RiskWrongEngine
		a.adviseExclusion(f)

		return
	}

	stores := a.wronglyAcceptedStores().filter(func(s *cluster.Store) bool {
		return !slices.ContainsFunc(a.found, func(f *findingBuilder) bool {
			return f.Name == wrongEngineReplicasCause && slices.Contains(f.Stores, s.ID)
		})
	})
	if stores == nil {
		return
	}

	a.adviseExclusion(a.reportStores(warning, stores, fact, "%[2]s %[1]s, which cannot hold TiKV replicas",
		a.describeAcceptance(findUnsuitedRules(a.Snapshot, stores...)[0].Name())))
}

// describeAcceptance returns a phrase such as "rule pd/default accepts".
func (a *analyzer) describeAcceptance(rule string) string {
	if !a.replication.EnablePlacementRules {
		return "without placement rules, PD accepts"
	}

	return "rule " + a.ruleName(placement.BlockedRegions{Rule: rule}) + " accepts"
}

// wronglyAcceptedStores returns the Up stores that a rule accepts although they cannot hold its peers.
func (a *analyzer) wronglyAcceptedStores() storeList {
	return a.all.filter(func(s *cluster.Store) bool {
		return isUp(s) && !s.SpecialUse() && findUnsuitedRules(a.Snapshot, s) != nil
	})
}

// adviseExclusion adds to f the ways to keep TiKV replicas off other engines. The advice covers all such stores,
// because PD would otherwise select the next one.
func (a *analyzer) adviseExclusion(f *findingBuilder) {
	if !a.replication.EnablePlacementRules {
		f.withEvidence("config/replicate: enable-placement-rules is false").
			withAdvicef("enable placement rules: %v", a.pdctl("config placement-rules enable"))

		return
	}

	stores := a.wronglyAcceptedStores()

	rules := findUnsuitedRules(a.Snapshot, stores...)
	if rules == nil {
		return
	}

	for _, r := range rules[:min(len(rules), maxListed)] {
		f.withEvidence("config/rules: %s requires %s", r.Name(), describeRule(&r))
	}

	// The label excludes a store from every rule, including those that are meant for its engine.
	isNeeded := func(s *cluster.Store) bool {
		return s.Engine() == cluster.TiFlash ||
			slices.ContainsFunc(a.Rules, func(r cluster.Rule) bool { return r.Suits(s) && r.Accepts(s) })
	}

	if stores.filter(isNeeded) == nil {
		command := a.pdctl("store label %d exclusive no-data", stores[0].ID)
		if len(stores) > 1 {
			command = advice.New("for id in %s; do %s; done",
				strings.Join(lists.Map(stores.ids(), cluster.StoreID.String), " "), a.pdctl("store label $id exclusive no-data"))
		}

		f.withAdvicef("%s%v", humanize.Inflect(len(stores), "exclude the {store|stores} from all rules: "), command)
	}

	var engines []string
	for _, s := range stores {
		engines = lists.AppendNew(engines, s.Label(cluster.EngineLabel))
	}

	which := "rule " + rules[0].Name()
	if len(rules) > 1 {
		which += " and " + humanize.Plural(len(rules)-1, "other rule")
	}

	f.withAdvicef("export the rules with %[1]s load, add the constraint engine notIn %[2]s to %[3]s in rules.json, then: %[1]s save",
		a.pdctl("config placement-rules"), strings.Join(engines, "|"), which)

	if strings.HasPrefix(rules[0].GroupID, tidbGroupPrefix) {
		f.withDanger("TiDB overwrites an edited rule when its placement policy changes")
	}
}

// tidbGroupPrefix begins the IDs of the rule groups that TiDB generates from placement policies.
const tidbGroupPrefix = "TiDB_"
