package diagnose

import (
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/placement"
	"ebb/internal/text/humanize"
	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

const unmatchedRuleCause = "rule-matches-no-store"

// isUnmatched reports whether a rule matches no store. TiFlash rules are excluded, because they have their
// own cause and remediation.
func (a *analyzer) isUnmatched(r *cluster.Rule) bool {
	return r.GroupID != cluster.TiFlashRuleGroup && !r.MatchesAny(a.Stores)
}

// checkUnmatchedRules reports placement rules that match no store. PD validates a rule only when it is set.
// While a rule is not satisfied, PD removes no extra peer of its Regions, so their stores cannot be targets.
func checkUnmatchedRules(a *analyzer) {
	checkNoTarget(a)

	if !a.replication.EnablePlacementRules || len(a.Stores) == 0 ||
		!a.wasRead(cluster.FieldRules, cluster.FieldRuleGroups) {
		return
	}

	reported := slices.Concat(a.blocked, a.Lacking).withReason(placement.NoTarget)

	unmatched := lists.Where(a.Rules, func(r cluster.Rule) bool {
		return a.isUnmatched(&r) && !slices.ContainsFunc(reported, func(h placement.BlockedRegions) bool {
			return h.Rule == r.Name()
		})
	})
	if unmatched == nil {
		return
	}

	index := cluster.NewRuleIndex(a.Rules, a.RuleGroups)

	unmatched = lists.Where(unmatched, func(r cluster.Rule) bool { return index.Applies(&r) })
	if unmatched == nil {
		return
	}

	f := a.report(warning, "")
	f.Summary = a.explainUnmatchedRule(f, placement.BlockedRegions{Rule: unmatched[0].Name()})

	if more := len(unmatched) - 1; more > 0 {
		f.Summary += ", and neither " + humanize.PluralWord(more, "does ", "do ") + humanize.Plural(more, "other rule")
	}

	for _, r := range unmatched[:min(len(unmatched), maxListed)] {
		f.withEvidence("config/rules: %s requires %s", r.Name(), describeRule(&r))
	}
}

// describeRule returns a phrase such as "1 learner, disk in ssd".
func describeRule(r *cluster.Rule) string {
	return strings.Join(append([]string{humanize.Plural(r.Count, string(r.Role))}, r.Conditions()...), ", ")
}

// explainUnmatchedRule adds the remediations for a rule that matches no store to f and returns the reason.
// It recommends deleting a rule with voters only if the other rules keep enough of them.
func (a *analyzer) explainUnmatchedRule(f *findingBuilder, h placement.BlockedRegions) string {
	rule := a.ruleFor(h)

	var labels []string

	for _, c := range rule.LabelConstraints {
		if c.Op == "in" && len(c.Values) > 0 {
			labels = append(labels, c.Key, c.Values[0])
		}
	}

	if labels != nil {
		f.withAdvicef("restore the label on the store that had it: %v", a.pdctl("store label STORE_ID %s", shellword.Join(labels...)))
	} else {
		f.withAdvicef("add a store that the rule accepts")
	}

	switch {
	case tableOf(h).ID != 0:
		f.withAdvicef("change the placement policy of %s", a.tableName(h))
	case rule.Role == cluster.RoleLearner, a.votersWithout(rule.Name()) > 0:
		f.withAdvicef("delete the rule: %s", a.deleteRuleCommand(h))
	default:
		f.withAdvicef("change the label constraints of the rule")
	}

	f.withDanger("PD moves or removes replicas to follow the new labels and rules")

	return "placement rule " + a.ruleName(h) + " matches no store"
}

// checkUnusedStores reports TiKV stores that will receive no Region although the user probably expects them
// to. The finding concerns only balance, so it never refuses a scale-in.
func checkUnusedStores(a *analyzer) {
	if len(a.subjects) == 0 {
		a.skip("no store is leaving")
		return
	}

	// If the target stores fill up, PD uses other stores too.
	targets := a.stores(a.TargetStores...).withEngine(cluster.TiKV)
	if targets == nil || a.Forecast.EnoughSpace != cluster.Yes || a.Forecast.Misplaced > 0 || !a.wasRead(targetNeeds...) {
		return
	}

	keys := a.ruleFor(placement.BlockedRegions{Rule: defaultRule}).LocationLabels
	unused := a.filterByAbility(cluster.Vote, a.staying.withEngine(cluster.TiKV)).without(targets)

	unlabeled := unused.filter(func(s *cluster.Store) bool {
		return a.describeExclusion(s) == "" && findMissingLabel(s, targets, keys) != ""
	})
	if unlabeled != nil {
		key := findMissingLabel(unlabeled[0], targets, keys)

		a.reportStores(warning, unlabeled, func(s *cluster.Store) string {
			return "has no label " + findMissingLabel(s, targets, keys)
		}, "%s will receive no Regions: {it lacks|they lack} a location label, so PD prefers %s", targets).
			speedOnly().
			withAdvicef("%s%v",
				humanize.Inflect(len(unlabeled), "set the label{| of each store}: "), a.pdctl("store label %d %s VALUE", unlabeled[0].ID, shellword.Quote(key))).
			withDanger("the value must be the real location, or PD can put two replicas of a Region in one " + key)
	}

	reason := func(s *cluster.Store) string {
		if text := a.describeExclusion(s); text != "" {
			return text
		}

		return describeOtherLocation(s, targets, keys)
	}

	// It is normal that established stores in other locations receive nothing.
	isNew := func(s *cluster.Store) bool {
		return !slices.ContainsFunc(targets, func(t *cluster.Store) bool { return 10*s.RegionCount >= t.RegionCount })
	}

	a.reportStores(note, unused.without(unlabeled).filter(func(s *cluster.Store) bool {
		return isNew(s) && reason(s) != ""
	}), reason, "%s {is|are} nearly empty, but will receive no Regions from this scale-in")
}

// describeExclusion returns why a store's labels exclude it as a target for every Region, or "".
func (a *analyzer) describeExclusion(s *cluster.Store) string {
	switch {
	case s.SpecialUse():
		return "is reserved by the label specialUse"
	case a.replication.EnablePlacementRules &&
		!slices.ContainsFunc(a.Rules, func(r cluster.Rule) bool { return r.Accepts(s) }):
		return "has labels that no placement rule accepts"
	}

	return ""
}

// describeOtherLocation describes the top-level location of s if no target store is there. Otherwise it
// returns "".
func describeOtherLocation(s *cluster.Store, targets storeList, keys []string) string {
	if len(keys) == 0 || s.Label(keys[0]) == "" || filterByLabel(targets, keys[0], s.Label(keys[0])) != nil {
		return ""
	}

	return fmt.Sprintf("is in %s %s, and PD places these replicas elsewhere", keys[0], s.Label(keys[0]))
}

// findMissingLabel returns the first location label that s lacks and a target store in the same enclosing
// location has, or "". PD treats a missing label as equal to every value, so s appears less isolated.
func findMissingLabel(s *cluster.Store, targets storeList, keys []string) string {
	for _, key := range keys {
		if value := s.Label(key); value != "" {
			targets = filterByLabel(targets, key, value)
		} else if len(filterByLabel(targets, key, "")) < len(targets) {
			return key
		}
	}

	return ""
}

// filterByLabel returns the stores whose label has the value. Like PD, it ignores case.
func filterByLabel(stores storeList, key, value string) storeList {
	return stores.filter(func(s *cluster.Store) bool { return strings.EqualFold(s.Label(key), value) })
}
