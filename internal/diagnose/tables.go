package diagnose

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"ebb/internal/cluster"
	"ebb/internal/finding"
	"ebb/internal/placement"
)

// tableRule is the name of a rule that TiDB has made for a table or a partition: for its TiFlash
// replicas, or for its placement policy.
var tableRule = regexp.MustCompile(`^(?:tiflash/table-|TiDB_DDL_\d+/(?:table|partition)_rule_)(\d+)[-_]`)

// tableOf returns the table or partition whose rule holds some Regions, 0 for other rules.
func tableOf(h placement.Hold) (id int64) {
	if m := tableRule.FindStringSubmatch(h.Rule); m != nil {
		id, _ = strconv.ParseInt(m[1], 10, 64) // 0 if it is none
	}

	return id
}

// NamedTables returns the tables that a report on this evidence can name, for TiDB to be asked
// about.
func NamedTables(ev *Evidence) (ids []int64) {
	for _, h := range slices.Concat(newInquiry(ev).outlook.Holds, ev.Lacking) {
		if id := tableOf(h); id != 0 && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}

	return ids
}

func (d *inquiry) isDropped(h placement.Hold) bool { return d.Tables[tableOf(h)].Gone }

// tableNote returns " (table shop.orders)" for a rule of a table that TiDB has named.
func (d *inquiry) tableNote(h placement.Hold) string {
	if name := d.Tables[tableOf(h)].Name; name != "" {
		return " (table " + name + ")"
	}

	return ""
}

func (d *inquiry) ruleName(h placement.Hold) string {
	return "rule " + d.ruleFor(h).Name() + d.tableNote(h)
}

// droppedTable says that the rule of a table or partition has outlived it. It goes when TiDB
// collects the garbage.
func (d *inquiry) droppedTable(holds holdList) {
	id, rule := tableOf(holds[0]), d.ruleFor(holds[0])
	path := "config/rule/" + rule.Name()
	if rule.GroupID == fmt.Sprint("TiDB_DDL_", id) { // the group has nothing but its rules
		path = "config/placement-rule/" + rule.GroupID
	}

	f := d.cannotLeave(holds, "TiDB has dropped table %d, or the partition with this id, and its rule is left", id).
		do("wait for TiDB's GC", d.curl("DELETE", path)).
		risk("after deleting the rule, RECOVER TABLE or FLASHBACK brings the table back without it")

	f.Tables = d.tablesOf(holds)
}

// tablesOf returns the tables of some Regions, with the SQL that makes their TiFlash replicas as
// many as the stores that are left.
func (d *inquiry) tablesOf(holds holdList) (tables []finding.Table) {
	for _, h := range holds {
		id, count := tableOf(h), d.ruleFor(h).Count
		if id == 0 || slices.ContainsFunc(tables, func(t finding.Table) bool { return t.ID == id }) {
			continue
		}

		t := finding.Table{ID: id, Replicas: count, Places: count - max(1, h.Missing), Unknown: d.isDropped(h)}
		if name := d.Tables[id].Name; name != "" {
			t.Schema, t.Name, _ = strings.Cut(name, ".")
			t.SQL = fmt.Sprintf("ALTER TABLE %s SET TIFLASH REPLICA %d", name, t.Places)
		}

		tables = append(tables, t)
	}

	return tables
}

func tiflashReplicas(d *inquiry) {
	holds := d.placeless()
	if len(holds) == 0 {
		return
	}

	tables := d.tablesOf(holds)
	short := cluster.Agree(len(tables), "table", "has", "have") + " more TiFlash replicas than stores would be left"

	if len(tables) == 1 {
		t := tables[0]
		name := fmt.Sprint(t.ID)
		if t.Name != "" {
			name = fmt.Sprintf("%s.%s (%d)", t.Schema, t.Name, t.ID)
		}

		short = fmt.Sprintf("table %s has %s, and %s would be left", name,
			cluster.Plural(t.Replicas, "TiFlash replica"), cluster.Plural(t.Places, "TiFlash store"))
	}

	f := d.cannotLeave(holds, "%s", short).
		do(d.alterTables(tables), d.another(holds[0], 1, false), d.keepSubject(1)).
		risk("queries on the table lose TiFlash replicas; with 0 they all go to TiKV")

	f.Tables = tables
}

// alterTables returns the SQL for the first tables, and how to find the others.
func (d *inquiry) alterTables(tables []finding.Table) string {
	const most = 4
	var statements, unnamed []string
	for _, t := range tables[:min(len(tables), most)] {
		if t.SQL == "" {
			unnamed = append(unnamed, fmt.Sprint(t.ID))
			t.SQL = fmt.Sprintf("ALTER TABLE ... SET TIFLASH REPLICA %d (table id %d)", t.Places, t.ID)
		}

		statements = append(statements, t.SQL)
	}

	sql := strings.Join(statements, "; ")
	if more := len(tables) - most; more > 0 {
		sql += fmt.Sprintf("; and %d more: %s", more, d.ebb("diagnose --jq '.causes[].tables[]?.sql'", d.planned()...))
	}

	if len(unnamed) > 0 {
		sql += ". Their names: SELECT tidb_table_id, table_schema, table_name FROM information_schema.tables WHERE tidb_table_id IN (" + strings.Join(unnamed,
			", ") + ")"
	}

	return sql
}
