package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/cluster"
	"ebb/internal/placement"
)

// This file has the ways to give Regions a store. Each returns "" or nothing where it is not open.

// defaultRule has max-replicas for its count.
const defaultRule = "pd/default"

// ruleFor returns the rule that asks for the replicas. Without one, max-replicas and its like do.
func (d *inquiry) ruleFor(h placement.Hold) *cluster.Rule {
	for i := range d.snap.Rules {
		if d.snap.Rules[i].Name() == h.Rule {
			return &d.snap.Rules[i]
		}
	}

	return new(d.replication.DefaultRule())
}

// source returns the store that the replicas leave. For those that are missing it is a blank one.
func (d *inquiry) source(h placement.Hold) *cluster.Store {
	return cmp.Or(d.snap.Store(h.Store), new(cluster.Store))
}

// engineFor returns the kind of store that the replicas need.
func (d *inquiry) engineFor(h placement.Hold) cluster.Engine {
	if h.Store == 0 && d.ruleFor(h).GroupID == cluster.TiFlashRuleGroup {
		return cluster.TiFlash
	}

	return d.source(h).Engine()
}

func addStores(n int, engine cluster.Engine) string {
	if n > 1 {
		return fmt.Sprintf("add %d %s stores", n, engine.Name())
	}

	return "add a " + engine.Name() + " store"
}

// another returns the advice to add stores, with the labels that matter. near asks for the
// location of the leaving store also where no isolation level does: PD prefers a store there.
func (d *inquiry) another(h placement.Hold, n int, near bool) string {
	rule, old := d.ruleFor(h), d.source(h)
	var labels []string
	for _, c := range rule.LabelConstraints {
		if c.Key != cluster.EngineLabel {
			labels = append(labels, labelFor(c, old))
		}
	}

	depth := slices.Index(rule.LocationLabels, rule.IsolationLevel) + 1
	if near && len(rule.LocationLabels) > 0 {
		depth = max(depth, 1)
	}

	for _, key := range rule.LocationLabels[:depth] {
		label := key + "=" + old.Label(key)
		if old.Label(key) != "" && key != "host" && !slices.Contains(labels, label) { // a new host is another one
			labels = append(labels, label)
		}
	}

	if len(labels) == 0 {
		return addStores(n, d.engineFor(h))
	}

	return addStores(n, d.engineFor(h)) + " with " + strings.Join(labels, ", ")
}

// labelFor returns the label by which a new store meets a constraint, as the old one did.
func labelFor(c cluster.LabelConstraint, old *cluster.Store) string {
	values := strings.Join(c.Values, " or ")
	switch {
	case c.Op == "exists":
		return "a label " + c.Key
	case c.Op == "notExists":
		return "no label " + c.Key
	case c.Op == "notIn":
		return c.Key + " other than " + values
	case slices.Contains(c.Values, old.Label(c.Key)):
		return c.Key + "=" + old.Label(c.Key)
	}

	return c.Key + "=" + values
}

// fewerReplicas returns the command that makes do without some stores. At least three replicas
// must be left, and an odd number: one more guards against nothing.
func (d *inquiry) fewerReplicas(missing int) string {
	n := d.replication.MaxReplicas - missing
	if n < 3 || n%2 == 0 {
		return ""
	}

	return "keep fewer replicas of all data: " + d.pdctl("config set max-replicas %d", n)
}

// keepSubject returns how to keep the only store that leaves, if that makes up for those missing.
func (d *inquiry) keepSubject(missing int) string {
	if missing > 1 || len(d.subjects) != 1 || !d.begun() || !d.snap.Can(d.subjects[0], cluster.Vote) {
		return ""
	}

	return fmt.Sprintf("keep store %d: %s", d.subjects[0].ID, d.ebb("cancel-offline", d.subjects...))
}

// staysInstead returns the ways to keep a leaving store, so that it takes the Regions of the
// others: the last ones of the subjects, as many as are missing, or any other.
func (d *inquiry) staysInstead(h placement.Hold, missing int) (ways []string) {
	engine := d.engineFor(h)
	asked := d.subjects.of(engine)
	spare := asked[min(len(asked), max(1, len(asked)-missing)):]

	others := d.all.of(engine).that((*cluster.Store).Leaving).without(asked...)

	for _, s := range d.able(cluster.Vote, slices.Concat(spare, others)) {
		if s.Leaving() {
			ways = append(ways, d.ebb("cancel-offline", s))
		} else {
			ways = append(ways, fmt.Sprintf("take out store %d later", s.ID))
		}
	}

	return ways[:min(len(ways), 3)]
}

// clearIsolation returns the command. PD carries the setting over to its default rule since
// 6.5.6, 7.1.2 and 7.4; other rules have their own.
func (d *inquiry) clearIsolation(rule *cluster.Rule) string {
	carries := d.release.Has(
		cluster.Release{Major: 6, Minor: 5, Patch: 6},
		cluster.Release{Major: 7, Minor: 1, Patch: 2},
		cluster.Release{Major: 7, Minor: 4},
	)
	if rule.Name() == defaultRule && (carries || !d.replication.EnablePlacementRules) {
		return d.curl("POST", "config") + ` -d '{"isolation-level":""}'`
	}

	return fmt.Sprintf("remove isolation_level of rule %s in rules.json, between: %s; %s",
		rule.Name(), d.pdctl("config placement-rules load"), d.pdctl("config placement-rules save"))
}
