package diagnose

import (
	"math"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/placement"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// adviseLeavingSite recommends deleting the rules that keep replicas on a site that is being left. This is the last
// step of a migration by placement rules, after the voters have moved to the new site.
func (a *analyzer) adviseLeavingSite(f *findingBuilder, groups blockedList) {
	var names []string

	for _, h := range groups {
		rule := a.ruleFor(h)
		isDemoted := rule.Role == cluster.RoleFollower || rule.Role == cluster.RoleLearner

		// If a voter rule still has stores, the user is shrinking the site and not leaving it.
		if h.Reason != placement.NoTarget || h.Store == 0 || len(rule.LabelConstraints) == 0 ||
			!isDemoted && a.staying.filter(rule.Accepts) != nil {
			return
		}

		names = lists.AppendNew(names, h.Rule)
	}

	voters := a.votersWithout(names...)
	if voters == 0 {
		return
	}

	slices.Sort(names)

	commands := lists.Map(names, func(name string) advice.Advice {
		return a.deleteRuleCommand(placement.BlockedRegions{Rule: name})
	})

	f.withSufficientAdvice(advice.New(
		humanize.Inflect(len(names), "to leave the site, delete {rule|rules} %s (the other rules keep %s): %s"),
		strings.Join(names, ", "), humanize.Plural(voters, "voter"), advice.Join(commands, "; ")))

	f.addDanger("without the rule, PD removes its replicas, so the data no longer has a copy on that site")
}

// votersWithout returns the lowest number of voters that a Region of the named rules would have without them. It
// returns 0 if the rules should not be deleted: TiDB manages one of them, fewer than 3 or max-replicas voters would
// remain, or the remaining live stores cannot hold those voters.
func (a *analyzer) votersWithout(names ...string) int {
	isNamed := func(r cluster.Rule) bool { return slices.Contains(names, r.Name()) }

	deleted := lists.Where(a.Rules, isNamed)
	if len(deleted) != len(names) || !a.wasRead(cluster.FieldRules, cluster.FieldRuleGroups, cluster.FieldReplication) {
		return 0
	}

	// The index is built again, because a deleted rule may have overridden others.
	index := cluster.NewRuleIndex(lists.Without(a.Rules, isNamed), a.RuleGroups)
	live := a.filterByAbility(cluster.Vote, a.staying.withEngine(cluster.TiKV))
	fewest := math.MaxInt

	for _, r := range deleted {
		if r.GroupID == cluster.TiFlashRuleGroup || strings.HasPrefix(r.GroupID, tidbGroupPrefix) {
			return 0
		}

		for rules := range index.Within(&r) {
			fewest = min(fewest, countPlaceableVoters(rules, live))
		}
	}

	if fewest == math.MaxInt || fewest < max(3, a.replication.MaxReplicas) {
		return 0
	}

	return fewest
}

// countPlaceableVoters returns the number of voters with data that the rules of one Region require. It returns 0 if
// the stores are too few for them, or if no rule allows a leader, which PD refuses (checkApplyRules, PD 8.5.7).
func countPlaceableVoters(rules []cluster.Rule, stores storeList) (voters int) {
	var accepted storeList

	canLead := false

	for _, r := range rules {
		if r.Role == cluster.RoleLearner || r.IsWitness {
			continue
		}

		own := stores.filter(r.Accepts)
		voters, accepted = voters+r.Count, lists.AppendNew(accepted, own...)
		canLead = canLead || r.Role != cluster.RoleFollower

		if len(own) < r.Count || len(accepted) < voters {
			return 0
		}
	}

	if !canLead {
		return 0
	}

	return voters
}
