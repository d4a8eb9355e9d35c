package render

import (
	"fmt"
	"slices"
	"strings"

	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/ui"
	"ebb/topology"
)

// notes say what is wrong, how far the scale-ins have come, and where topology and PD differ.
func (inv *Inventory) notes() []string {
	notes := []string{}
	if inv.Snapshot == nil {
		return notes
	}

	notes = append(notes, inv.conditions()...)
	if inv.Leaving != nil && !inv.Leaving.Done() {
		notes = append(notes, inv.progress())
	}

	for i := range inv.Snapshot.Stores {
		s := &inv.Snapshot.Stores[i]
		if early := inv.EarlyTombstones[s.ID]; early.Regions > 0 {
			notes = append(notes, early.Sentence(s)+"; "+early.Advice())
		}
	}

	return append(notes, inv.differences()...)
}

// conditions says what keeps stores from doing their part.
func (inv *Inventory) conditions() (notes []string) {
	silent := slices.DeleteFunc(inv.Snapshot.With(cluster.Silent), func(s *cluster.Store) bool {
		return s.Engine() != cluster.TiKV || s.RegionCount == 0
	})
	if len(silent) > 1 {
		const text = "%d TiKV stores are silent: Regions with replicas on several of them can be unavailable. Find out: ebb diagnose %s"
		notes = append(notes, fmt.Sprintf(text, len(silent), inv.Flags))
	}

	findings := diagnose.Check(inv.Snapshot, inv.Flags, "hanging-disk", "cut-off-store", "low-space", "invalid-address")
	for _, f := range slices.Concat(findings, diagnose.Silent(inv.Hosts, "")) {
		if f.Result == finding.Warning || f.Result == finding.Problem {
			notes = append(notes, f.Summary+". Details: ebb diagnose "+inv.Flags)
		}
	}

	if unasked := diagnose.Unasked(inv.Hosts); unasked != "" {
		notes = append(notes, unasked)
	}

	return notes
}

// differences says each way in which the topology and PD differ once, with its nodes.
func (inv *Inventory) differences() (notes []string) {
	type difference struct{ what, next string }
	var order []difference

	nodes := make(map[difference][]string)

	for _, n := range inv.Match.All() {
		var d difference
		if d.what, d.next = inv.differs(&n); d.what == "" {
			continue
		}

		if nodes[d] == nil {
			order = append(order, d)
		}

		nodes[d] = append(nodes[d], n.Name())
	}

	for _, d := range order {
		notes = append(notes, strings.TrimSuffix(fmt.Sprintf("%s: %s. %s", d.what, SomeOf(nodes[d]), d.next), ". "))
	}

	return notes
}

// progress says how far the scale-ins have come.
func (inv *Inventory) progress() string {
	var stores []cluster.StoreID
	for i := range inv.Leaving.Stores {
		if s := &inv.Leaving.Stores[i]; !s.Phase.Final() {
			stores = append(stores, s.ID)
		}
	}

	all, verb := sumOf(inv.Leaving), "watch"
	how := ui.Counted(all.Regions, "Region") + " left" // of how many is known only where ebb saw its beginning
	if moved := all.InitialRegions - all.Regions; moved > 0 {
		how = fmt.Sprintf("%s of %s moved", ui.Count(int64(moved)), ui.Counted(all.InitialRegions, "Region"))
	}

	if r := inv.Leaving.Report; r != nil && len(r.Causes) > 0 && r.Causes[0].Result == finding.Problem {
		verb = "diagnose"
	}

	return fmt.Sprintf("Scale-in of %s: %s. Details: ebb %s %s", cluster.StoresInWords(stores), how, verb, inv.Flags)
}

// differs says where the topology and PD differ on a node, and what follows; "" where they
// agree.
func (inv *Inventory) differs(n *topology.Node) (what, next string) {
	s, in := n.Store, n.Instance
	marked := in != nil && in.Offline
	byTiup := inv.Topology != nil && inv.Topology.Meta

	_, removed := inv.Uncleaned[idOf(s)]
	switch {
	case n.Ambiguous():
		return "PD has several stores at one address", "Name them by id"
	case s == nil && marked && byTiup:
		return "marked offline in the topology, but not in PD", "This makes tiup cluster prune fail"
	case s == nil:
		return "in the topology, but not in PD", ""
	case inv.EarlyTombstones[s.ID].Regions > 0:
		return "", "" // a note of its own says what to do
	case in == nil && inv.Uncleaned[s.ID]:
		return "host not cleaned yet", "If it comes back: ebb prune " + inv.Flags
	case in != nil && s.State == cluster.Tombstone:
		return "Tombstone", "Delete data and services: ebb prune " + inv.Flags
	case in != nil && s.State == cluster.Offline && !marked && byTiup:
		return "Offline in PD, but not marked offline in the topology", "ebb scale-in marks it"
	case marked && s.State != cluster.Offline:
		return "marked offline in the topology, but " + s.StateName + " in PD", fmt.Sprintf("Delete the mark: ebb cancel-offline %s -N %s",
			inv.Flags, n.Name())
	case in != nil || inv.Topology == nil:
		return "", ""
	case s.State != cluster.Tombstone:
		return "in PD, but not in the topology", ""
	case !removed && topology.Successor(inv.Snapshot.Stores, s) == nil:
		return "Tombstone in PD, but not in the topology", "Clean its host: ebb prune " + inv.Flags
	}

	return "", ""
}

// idOf is 0 for no store.
func idOf(s *cluster.Store) cluster.StoreID {
	if s == nil {
		return 0
	}

	return s.ID
}

// SomeOf lists names, and counts those behind the first ones.
func SomeOf(names []string) string {
	const most = 6
	if len(names) <= most {
		return strings.Join(names, ", ")
	}

	return fmt.Sprintf("%s and %d more", strings.Join(names[:most-1], ", "), len(names)-most+1)
}
