package display

import (
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/movement"
	"ebb/internal/migration/progress"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// describeConditions returns a note for each problem that affects the stores.
func (inv *Inventory) describeConditions() (notes []string) {
	snap := liveness.WeighProcesses(inv.Snapshot, inv.Hosts)
	if text := diagnose.DescribeUnconfirmed(snap, slices.Concat(inv.Probe.Unwritable, inv.Probe.TimedOut)); text != "" {
		notes = append(notes, text)
	}

	if slow := cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool { return s.CanHang(snap.ReadAt) }); len(slow) > 0 {
		notes = append(notes, "PD reports slow writes on "+cluster.StoresText(cluster.StoreIDs(slow))+
			": the cause can be overload or a hanging disk")
	}

	findings := diagnose.Check(inv.Snapshot, inv.ClusterArgs, diagnose.InvalidAddress, diagnose.PartitionedStore, diagnose.LowSpace)

	processes := liveness.ExplainSilentStores(liveness.ProcessesOfDeadStores(snap, inv.Hosts), advice.ClusterArgs{})

	for _, f := range slices.Concat(findings, processes) {
		if f.Result == finding.Warning || f.Result == finding.Problem || f.Result == finding.Inconclusive && f.Stores != nil {
			notes = append(notes, f.Summary)
		}
	}

	switch details := advice.Diagnose.On(inv.ClusterArgs).String(); {
	case notes != nil:
		notes[len(notes)-1] += ". Details: " + details
	case inv.Replicas.IsLacking():
		notes = append(notes, "for the cause of the missing replicas: "+details)
	}

	for _, name := range inv.Probe.Unwritable {
		notes = append(notes, "PD member "+name+" responds, but cannot write. "+
			"Details: "+advice.PDHealth.On(inv.ClusterArgs).String())
	}

	for _, name := range inv.Probe.Unreachable {
		notes = append(notes, "ebb could not reach PD member "+name+", which PD shows as healthy. "+
			"Details: "+advice.PDHealth.On(inv.ClusterArgs).String())
	}

	if unasked := liveness.DescribeInspectionErrors(inv.Hosts); unasked != "" {
		notes = append(notes, unasked)
	}

	for _, s := range inv.Snapshot.Stores {
		if early := inv.EarlyTombstones[s.ID]; early.Regions > 0 {
			notes = append(notes, early.Sentence(&s)+"; "+early.Advice())
		}
	}

	return notes
}

// describeProgress returns the note on the running scale-ins.
func (inv *Inventory) describeProgress() string {
	var stores []cluster.StoreID
	for _, s := range inv.Leaving.Leaving() {
		stores = append(stores, s.ID)
	}

	all, unit := progress.Total(inv.Leaving), movement.Unit(len(inv.Leaving.Stores))

	// The total is known only if ebb recorded the initial Region count.
	how := humanize.CountWithNoun(all.Regions, unit) + " remaining"
	if moved := all.InitialRegions - all.Regions; moved > 0 {
		how = humanize.Count(moved) + " of " + humanize.CountWithNoun(all.InitialRegions, unit) + " " + all.DescribeDeparture()
	}

	action := advice.Watch
	if r := inv.Leaving.Report; r != nil && len(r.Causes) > 0 && r.Causes[0].Result == finding.Problem {
		action = advice.Diagnose
	}

	return fmt.Sprintf("scale-in of %s: %s. Details: %v", cluster.StoresText(stores), how, action.On(inv.ClusterArgs))
}

// describeDrift returns one note for each kind of difference between the topology and PD.
func (inv *Inventory) describeDrift() (notes []string) {
	for _, nodes := range lists.Groups(inv.Match.All(), inv.driftTemplate) {
		names := lists.Map(nodes, func(n topology.Node) string {
			return n.Name()
		})

		note := strings.Replace(inv.driftTemplate(nodes[0]), "NODES", humanize.AbbreviateList(names), 1)
		notes = append(notes, note)
	}

	return notes
}

// driftTemplate describes how the topology and PD differ on a node, or returns "" if they agree. The
// caller replaces NODES with the names of all nodes that share the template.
func (inv *Inventory) driftTemplate(n topology.Node) string {
	s, in := n.Store, n.Instance
	marked := in != nil && in.Offline
	byTiup := inv.Topology != nil && inv.Topology.Meta

	switch {
	case n.Ambiguous():
		return "PD has several stores at one address: NODES. Specify them by store ID"

	case s == nil && marked && byTiup:
		return "marked offline in the topology, but not in PD: NODES. This makes tiup cluster prune fail"

	case s == nil:
		return "in the topology, but not in PD: NODES"
	}

	early, wasRead := inv.EarlyTombstones[s.ID]

	record := inv.Removed.Of(s.ID)
	isRemoved := record.ID != 0
	uncleaned := isRemoved && !record.Clean && !record.Abandoned

	// An interrupted job does not clean a host that has been left for later.
	work := inv.Works[s.ID]
	awaitsTeardown := work.IsPruning() || work.Prunes && (in != nil || !uncleaned)

	switch {
	case early.Regions > 0: // reported by describeConditions

	case s.Gone() && !wasRead:
		return "Tombstone, but ebb could not check that no Region has a peer there: NODES"

	case s.Gone() && awaitsTeardown, work.Rebuilds: // the job shows the next step

	case in == nil && uncleaned:
		return "host not cleaned yet: NODES. If it comes back: " + inv.formatRemoval(advice.Prune.On(inv.ClusterArgs), s)

	case in != nil && s.Gone():
		return "Tombstone: NODES. To delete their data and services: " + inv.formatRemoval(advice.Prune.On(inv.ClusterArgs), s)

	case in != nil && s.Leaving() && !marked && byTiup:
		return "Offline in PD, but not marked offline in the topology: NODES. " +
			"To add the mark: " + inv.formatRemoval(advice.ScaleIn.On(inv.ClusterArgs).WithNodes(n.Name()), s)

	case marked && !s.Leaving():
		return "marked offline in the topology, but " + s.StateName + " in PD: NODES. " +
			"To remove the mark: " + advice.CancelOffline.On(inv.ClusterArgs).WithNodes(n.Name()).String()

	case in != nil || inv.Topology == nil:

	case !s.Gone():
		return "in PD, but not in the topology: NODES"

	case record.Abandoned && topology.Successor(inv.Snapshot.Stores, s) == nil: // a new store can be using the disk
		return "removed without deleting the files: NODES. PD lists such stores as Tombstone for 30 days; " +
			"after that, nothing keeps their old data from rejoining, so erase it"

	case isRemoved:
		return "removed, no action needed: NODES. PD lists such stores as Tombstone for 30 days"

	case topology.Successor(inv.Snapshot.Stores, s) == nil:
		return "Tombstone in PD, but not in the topology: NODES. To clean up the host: " + inv.formatRemoval(advice.Prune.On(inv.ClusterArgs), s)
	}

	return ""
}

// formatRemoval returns a command that removes a store. A cancelled store gets a command of its own, with the override.
func (inv *Inventory) formatRemoval(c advice.Command, s *cluster.Store) string {
	if len(inv.Works[s.ID].Cancellations) > 0 {
		c = c.Action.On(c.ClusterArgs, s.ID)
	}

	return inv.Works.Recommend(c, advice.Command.Advice).String()
}
