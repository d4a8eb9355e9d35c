package diagnose

import (
	"cmp"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/placement"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// explainNoTarget completes a finding about replicas without a target store by adding the reason and the
// remediations. The summary is replaced by cannot plus the reason, unless target stores exist but are
// dead, full or busy.
func (a *analyzer) explainNoTarget(f *findingBuilder, groups blockedList, cannot string) {
	var targets []cluster.StoreID
	for _, h := range groups {
		targets = append(targets, h.Targets...)
	}

	slices.Sort(targets)

	h := groups[0]
	stores := a.stores(slices.Compact(targets)...)
	a.explainCauseOfNoTarget(f, groups, stores, cannot)

	if !a.Tables[tableOf(h)].Gone {
		a.predictScaleOutError(f)
	}

	f.Variant = "no-target"
	if !slices.ContainsFunc(groups, a.isPersistent) {
		f.Result, f.Variant, f.awaited = warning, "waits-for-target", stores
	}

	if h.Reason == placement.NoTarget {
		f.withEvidence("config/rules: %s requires %s", a.ruleName(h), describeRule(a.ruleFor(h)))
	}

	if f.Name == "not-enough-stores" && a.ruleFor(h).Name() == defaultRule {
		a.warnOfFewerReplicas(f)
	}
}

// explainCauseOfNoTarget adds the summary and the remediations. stores are the targets that cannot take the replicas now.
func (a *analyzer) explainCauseOfNoTarget(f *findingBuilder, groups blockedList, stores storeList, cannot string) {
	h := groups[0]

	explainUnhealthy := func(state string, fact func(*cluster.Store) string, remedies ...advice.Advice) {
		f.Summary += " can go only to " + stores.String() + ", which " + humanize.Inflect(len(stores), state)

		f.withStores(stores, fact).
			withAdvice(remedies...).
			withAdvicef("%s", a.addTargetAdvice(h, 1, h.Reason == placement.TargetBusy))
	}

	rebuild := a.findAwaitedRebuild(h)

	switch cause := a.causeOf(h); {
	case rebuild != nil:
		f.Summary = cannot + rebuild.String()
		f.withAdvice(rebuild.Advise(a.clusterArgs()))
	case a.Tables[tableOf(h)].Gone:
		f.Summary = cannot + "TiDB has dropped " + a.tableName(h) + ", but its placement rule remains"

		f.withAdvice(advice.Text("wait for TiDB's GC"), a.deleteRuleCommand(h)).
			withDanger("if you delete the rule, RECOVER TABLE or FLASHBACK restores the table without it")
	case cause == unmatchedRuleCause:
		f.Summary = cannot + a.explainUnmatchedRule(f, h)
	case cause == deadStoreCause:
		explainUnhealthy("{sends|send} no heartbeats", a.describeHeartbeat, a.recoveryAdvice(stores)...)
		f.withAdvicef("%s", a.waitForDownAdvice(h))
	case cause == "low-space":
		explainUnhealthy("{is|are} low on space", describeSpace, advice.Text("free space on "+stores.String()))
		a.adviseOnOldCopies(f, stores, f.Concerns)
		f.Risk = finding.RiskLowSpace
	case cause == "busy-targets":
		explainUnhealthy("{is|are} busy", a.describeLoad, advice.Text("check the disk and CPU of "+stores.String()))
	case cause == "labels-or-isolation":
		f.Summary = cannot + a.explainLabels(f, groups)
		a.adviseLeavingSite(f, groups)
	case a.ruleFor(h).GroupID == cluster.TiFlashRuleGroup:
		f.Summary = cannot + a.explainTiFlashReplicas(f, groups)

		if mostMissing(groups) == 1 { // otherwise one store that stays is not enough
			f.withAdvice(a.keepStoreAdvice(h, 1)...)
		}
	default:
		f.Summary = cannot + a.explainShortage(f, groups)
		a.adviseLeavingSite(f, groups)
	}
}

// predictScaleOutError warns of the error with which tiup adds a store while a host is dead. tiup starts the new
// store first, and then fails to rewrite the configuration of all other nodes (measured with tiup 1.16.5).
func (a *analyzer) predictScaleOutError(f *findingBuilder) {
	dead := a.all.filter(func(s *cluster.Store) bool { return a.isHostDead(s) && a.topologyNode(s) != nil })
	if dead == nil || a.hasPredictedScaleOutError {
		return
	}

	a.hasPredictedScaleOutError = true

	f.addDanger(`while %s is unreachable, tiup cluster scale-out adds a store, but ends with "init config failed". `+
		"Do not repeat it; verify that the new store is Up: %v", cluster.HostOf(dead[0].Address), a.command(advice.Display))
}

// waitForDownAdvice recommends waiting for max-store-down-time if PD would then select other stores.
// Otherwise it returns "".
func (a *analyzer) waitForDownAdvice(h placement.BlockedRegions) string {
	dead := a.filterByCondition(cluster.Silent, a.stores(h.Targets...))
	if dead == nil || !h.HasFallback {
		return ""
	}

	return "wait " + humanize.FormatDuration(a.timeUntilDown(dead)) +
		": PD then selects other stores (max-store-down-time)"
}

// isPersistent reports whether the Regions have no target store, or only stores that have been silent for
// longer than a restart takes. PD waits for those until max-store-down-time, even if other stores are
// eligible.
func (a *analyzer) isPersistent(h placement.BlockedRegions) bool {
	return h.Reason == placement.NoTarget ||
		!slices.ContainsFunc(a.stores(h.Targets...), func(s *cluster.Store) bool {
			age, _ := s.HeartbeatAge(a.ReadAt)
			return age < time.Minute || s.Doubt != "" && a.HasRecentElection // a new leader has old heartbeats
		})
}

// explainShortage adds remediations for a shortage of stores to f and returns the reason.
func (a *analyzer) explainShortage(f *findingBuilder, groups blockedList) string {
	h := groups[0]
	engine, n := a.engineFor(h), mostMissing(groups)

	f.needed = n
	f.withAdvice(a.recoveryAdvice(a.staying.withEngine(engine).filter(a.lacksHeartbeats))...).
		withAdvice(a.keepStoreAdvice(h, n)...)

	f.withAdvicef("%s%s", a.addTargetAdvice(h, 1, false), humanize.PluralWord(n, "", " (each new store counts as one)"))

	if a.causeOf(h) == "concurrent-scale-in" {
		leaving := len(a.all.withEngine(engine).without(a.staying).without(a.all.filter((*cluster.Store).Gone)))

		return fmt.Sprint(leaving, " ", engine.Name(),
			humanize.Inflect(leaving,
				" {store is|stores are} leaving, and too few stores remain"))
	}

	if a.ruleFor(h).Name() == defaultRule { // other rules have their own replica count
		f.withAdvice(a.fewerReplicasAdvice(n))
	}

	return a.describeMissing(groups)
}

// mostMissing returns the number of additional stores needed, at least 1.
func mostMissing(groups blockedList) int {
	n := 1
	for _, h := range groups {
		n = max(n, h.Missing)
	}

	return n
}

// describeMissing returns a phrase such as "2 more TiKV stores are needed".
func (a *analyzer) describeMissing(groups blockedList) string {
	return humanize.PluralWithVerb(mostMissing(groups),
		"more "+a.engineFor(groups[0]).Name()+" store", "is", "are") + " needed"
}

// explainLabels adds remediations for a label or isolation mismatch to f and returns the reason.
func (a *analyzer) explainLabels(f *findingBuilder, groups blockedList) string {
	h := groups[0]
	rule := a.ruleFor(h)
	stores := a.stores(h.Targets...)
	add := a.addTargetAdvice(h, mostMissing(groups), false)
	level := rule.IsolationLevel

	switch {
	case h.Filter == placement.SpecialUse.String() && stores != nil:
		f.withAdvice(advice.Text(add), a.pdctl("store label %d specialUse none", stores[0].ID)).
			withDanger("the label reserves the store for another purpose")

		return stores.String() + humanize.Inflect(len(stores),
			" {is|are} reserved by the label specialUse")

	case h.Filter != placement.Isolation.String():
		f.withAdvice(advice.Text(add), advice.Text("change the placement policy or the rule")).
			withDanger("a different policy can place data where it was not allowed before")

		if table := tableOf(h); table.ID != 0 && a.Tables[table].Name == "" {
			server := "TiDB"
			if table.Keyspace.Valid {
				server = fmt.Sprint("TiDB of keyspace ", table.Keyspace.ID)
			}

			f.withAdvicef("if no %s finds /db-table/%d on its status port, the table was dropped: %s",
				server, table.ID, a.deleteRuleCommand(h))
		}

		return "no other store has the labels that rule " + a.ruleName(h) + " requires"

	case rule.Count == 1:
		f.withAdvice(a.clearIsolationAdvice(rule))

		return "PD " + a.PDVersion +
			" does not move the only replica of a Region while isolation-level is set"
	}

	// Another replica shares the location of the leaving store.
	if slices.ContainsFunc(stores, func(s *cluster.Store) bool {
		return s.Label(level) == a.sourceStore(h).Label(level)
	}) {
		add = addStoresAdvice(1, a.engineFor(h)) + " in another " + level
	}

	f.withAdvice(advice.Text(add), advice.New("clear isolation-level: %v", a.clearIsolationAdvice(rule))).
		withDanger("without isolation-level, PD can put two replicas of a Region in one " + level)

	return fmt.Sprintf("isolation-level %s allows one replica per %[1]s, and no other %[1]s is available",
		level)
}

// clearIsolationAdvice returns how to clear a rule's isolation level. PD propagates the setting to its
// default rule since 6.5.6, 7.1.2 and 7.4. Other rules must be edited individually.
func (a *analyzer) clearIsolationAdvice(rule *cluster.Rule) advice.Advice {
	carries := a.release.Since("6.5.6", "7.1.2", "7.4")

	if rule.Name() == defaultRule && (carries || !a.replication.EnablePlacementRules) {
		return advice.New(`%v -d '{"isolation-level":""}'`, a.curl("POST", "config"))
	}

	return advice.New("export the rules with %[2]s load, remove isolation_level from rule %[1]s in rules.json, then: %[2]s save",
		rule.Name(), a.pdctl("config placement-rules"))
}

// tableRule matches the names of the rules that TiDB creates for the TiFlash replicas or placement policy
// of a table or partition.
var tableRule = regexp.MustCompile(
	`^(?:tiflash/(?:keyspace-(\d+)-)?table-|TiDB_DDL_\d+/(?:table|partition)_rule_)(\d+)[-_]`)

// tableOf returns the table or partition whose rule blocks the Regions. Its ID is 0 for other rules.
func tableOf(h placement.BlockedRegions) (table cluster.Table) {
	if m := tableRule.FindStringSubmatch(h.Rule); m != nil {
		table, _ = cluster.ParseTable(m[2], m[1]) // a rule with IDs out of range is not TiDB's
	}

	return table
}

// NamedTables returns the tables that a report may mention. The caller looks them up in TiDB to fill
// Evidence.Tables.
func NamedTables(ev *Evidence) (tables []cluster.Table) {
	for _, h := range slices.Concat(ev.Forecast.Blocked, ev.Lacking) {
		if table := tableOf(h); table.ID != 0 {
			tables = lists.AppendNew(tables, table)
		}
	}

	for _, h := range ev.Forecast.Misdirected {
		if table := tableOf(placement.BlockedRegions{Rule: h.Rule}); table.ID != 0 {
			tables = lists.AppendNew(tables, table)
		}
	}

	return tables
}

// ruleName returns the name of the blocking rule, followed by its table if it has one.
func (a *analyzer) ruleName(h placement.BlockedRegions) string {
	if tableOf(h).ID != 0 {
		return h.Rule + " (" + a.tableName(h) + ")"
	}

	return a.ruleFor(h).Name()
}

// tableName returns a phrase such as "table shop.orders", using the ID if the name is unknown.
func (a *analyzer) tableName(h placement.BlockedRegions) string {
	table := tableOf(h)

	name := a.Tables[table].Name
	if name != "" && table.Keyspace.Valid {
		name += fmt.Sprint(" in keyspace ", table.Keyspace.ID)
	}

	return "table " + cmp.Or(name, "or partition "+table.String())
}

// deleteRuleCommand returns the command that deletes the blocking rule, and for a table or partition all its rules.
func (a *analyzer) deleteRuleCommand(h placement.BlockedRegions) advice.Advice {
	if group := fmt.Sprint("TiDB_DDL_", tableOf(h).ID); a.ruleFor(h).GroupID == group { // the group belongs to this table alone
		return a.curl("DELETE", "config/placement-rule/"+group)
	}

	group, id := splitRuleName(a.Rules, h.Rule)

	return a.curl("DELETE", "config/rule/"+url.PathEscape(group)+"/"+url.PathEscape(id))
}

// splitRuleName reverses [cluster.Rule.Name]. It looks up the rule, because both parts can contain a slash.
func splitRuleName(rules []cluster.Rule, name string) (group, id string) {
	if i := slices.IndexFunc(rules, func(r cluster.Rule) bool { return r.Name() == name }); i >= 0 {
		return rules[i].GroupID, rules[i].ID
	}

	group, id, _ = strings.Cut(name, "/")

	return group, id
}

// plainTableName matches a "database.table" that needs no quotes in SQL.
var plainTableName = regexp.MustCompile(`^\w+\.\w+$`)

// quoteTableName returns "database.table" for use in SQL, or "" for "". A name can contain any character.
func quoteTableName(name string) string {
	if name == "" || plainTableName.MatchString(name) {
		return name
	}

	return "`" + strings.Replace(strings.ReplaceAll(name, "`", "``"), ".", "`.`", 1) + "`"
}

// explainTiFlashReplicas adds to f the SQL that reduces TiFlash replicas to the number of remaining
// stores, and returns the reason.
func (a *analyzer) explainTiFlashReplicas(f *findingBuilder, groups blockedList) string {
	h := groups[0]
	replicas := a.ruleFor(h).Count
	places := replicas - max(1, h.Missing)

	var statements, rules []string

	hasUnnamed := false

	for _, h := range groups {
		hasUnnamed = hasUnnamed || a.Tables[tableOf(h)].Name == ""
		rules = lists.AppendNew(rules, h.Rule)
		statements = lists.AppendNew(statements, fmt.Sprintf("ALTER TABLE %s SET TIFLASH REPLICA %d",
			cmp.Or(quoteTableName(a.Tables[tableOf(h)].Name), "..."), a.ruleFor(h).Count-max(1, h.Missing)))
	}

	sql := strings.Join(statements[:min(len(statements), maxListed)], "; ")
	if len(statements) > maxListed || hasUnnamed {
		sql += fmt.Sprint(". To list the tables: SELECT table_schema, table_name ",
			"FROM information_schema.tiflash_replica WHERE replica_count > ", places)
	}

	f.withAdvice(advice.Run(sql), advice.Text(a.addTargetAdvice(h, mostMissing(groups), false))).
		withDanger("the table has fewer TiFlash replicas; with 0, all queries go to TiKV")

	if len(rules) > 1 {
		return "too few TiFlash stores would remain for the replicas of several tables"
	}

	return fmt.Sprintf("%s has %s, but %s would remain",
		a.tableName(h), humanize.Plural(replicas, "TiFlash replica"), humanize.Plural(places, "TiFlash store"))
}

// defaultRule is the name of the rule whose count is max-replicas.
const defaultRule = "pd/default"

// ruleFor returns the blocking rule, or else the rule implied by PD's replication settings.
func (a *analyzer) ruleFor(h placement.BlockedRegions) *cluster.Rule {
	for i := range a.Rules {
		if a.Rules[i].Name() == h.Rule {
			return &a.Rules[i]
		}
	}

	return new(a.replication.DefaultRule())
}

// sourceStore returns the store that the replicas leave, or a zero store for missing replicas.
func (a *analyzer) sourceStore(h placement.BlockedRegions) *cluster.Store {
	return cmp.Or(a.Store(h.Store), new(cluster.Store))
}

// engineFor returns the engine of the target store that the replicas need.
func (a *analyzer) engineFor(h placement.BlockedRegions) cluster.Engine {
	if a.ruleFor(h).GroupID == cluster.TiFlashRuleGroup {
		return cluster.TiFlash
	}

	if !a.ruleFor(h).Suits(a.sourceStore(h)) && h.Rule != "" { // the replica should not have been there
		return cluster.TiKV
	}

	return a.sourceStore(h).Engine()
}

func addStoresAdvice(n int, engine cluster.Engine) string {
	return humanize.Inflect(n, fmt.Sprintf("add {a|%d} %s {store|stores}", n, engine.Name()))
}

// addTargetAdvice recommends adding n stores with those labels of the source store that matter to the
// rule. If near is set, it includes the zone even without an isolation level, because PD prefers a store
// there.
func (a *analyzer) addTargetAdvice(h placement.BlockedRegions, n int, near bool) string {
	rule := a.ruleFor(h)
	depth := slices.Index(rule.LocationLabels, rule.IsolationLevel) + 1

	if near {
		depth = max(depth, 1)
	}

	text := addStoresAdvice(n, a.engineFor(h))
	joint := " with "

	// If the rule rejects the source store, or there is none, use the rule's constraints.
	if !rule.Accepts(a.sourceStore(h)) && a.engineFor(h) != cluster.TiFlash && rule.Conditions() != nil {
		return text + joint + strings.Join(rule.Conditions(), ", ")
	}

	for _, l := range a.sourceStore(h).Labels {
		at := slices.Index(rule.LocationLabels, l.Key)
		asked := slices.ContainsFunc(rule.LabelConstraints, func(c cluster.LabelConstraint) bool {
			return c.Key == l.Key
		})

		// The host label is omitted because the new store will be on another host.
		if asked && l.Key != cluster.EngineLabel ||
			at >= 0 && at < depth && l.Key != "host" {
			text, joint = text+joint+l.Key+"="+l.Value, ", "
		}
	}

	return text
}

// fewerReplicasAdvice recommends lowering max-replicas by missing. It is zero unless the result is at
// least 3 and odd, since an even count adds no fault tolerance.
func (a *analyzer) fewerReplicasAdvice(missing int) advice.Advice {
	if n := a.replication.MaxReplicas - missing; n >= 3 && n%2 == 1 {
		return advice.New("reduce the replica count of all data: %v", a.pdctl("config set max-replicas %d", n))
	}

	return advice.Advice{}
}

// keepStoreAdvice recommends keeping a leaving store as a target for the others. The candidates are the
// last subjects, as many as are missing, and any other store being drained.
func (a *analyzer) keepStoreAdvice(h placement.BlockedRegions, missing int) (ways []advice.Advice) {
	asked := a.subjects.withEngine(a.engineFor(h))
	spare := asked[min(len(asked), max(1, len(asked)-max(1, missing))):]
	others := a.all.withEngine(a.engineFor(h)).filter((*cluster.Store).Leaving).without(asked)

	for _, s := range a.filterByAbility(cluster.Vote, slices.Concat(spare, others)) {
		if s.Leaving() {
			ways = append(ways, a.command(advice.CancelOffline, s).Advice())
		} else {
			ways = append(ways, advice.New("keep store %d", s.ID))
		}
	}

	return ways[:min(len(ways), maxListed)]
}
