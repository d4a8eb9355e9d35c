package display

import (
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/movement"
	"ebb/internal/engine/job"
	"ebb/internal/migration/progress"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// describeConditions returns a note for each problem that affects the stores.
func (inv *Inventory) describeConditions() (notes []advice.Advice) {
	snap := liveness.WeighProcesses(inv.Snapshot, inv.Hosts)
	if text := diagnose.DescribeUnconfirmed(snap, slices.Concat(inv.Probe.Unwritable, inv.Probe.TimedOut)); text != "" {
		notes = append(notes, advice.Text(text))
	}

	if slow := cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool { return s.CanHang(snap.ReadAt) }); len(slow) > 0 {
		notes = append(notes, advice.Text("PD reports slow writes on "+cluster.StoresText(cluster.StoreIDs(slow))+
			": the cause can be overload or a hanging disk"))
	}

	findings := diagnose.Check(inv.Snapshot, inv.ClusterArgs, diagnose.InvalidAddress, diagnose.PartitionedStore, diagnose.LowSpace)

	processes := liveness.ExplainSilentStores(liveness.ProcessesOfDeadStores(snap, inv.Hosts), advice.ClusterArgs{})

	for _, f := range slices.Concat(findings, processes) {
		if f.Result == finding.Warning || f.Result == finding.Problem || f.Result == finding.Inconclusive && f.Stores != nil {
			notes = append(notes, advice.Text(f.Summary))
		}
	}

	switch details := advice.Diagnose.On(inv.ClusterArgs); {
	case notes != nil:
		notes[len(notes)-1] = advice.New("%v. Details: %v", notes[len(notes)-1], details)
	case inv.Replicas.IsLacking():
		notes = append(notes, advice.New("for the cause of the missing replicas: %v", details))
	}

	for _, name := range inv.Probe.Unwritable {
		notes = append(notes, advice.New("PD member %s responds, but cannot write. Details: %v", name, advice.PDHealth.On(inv.ClusterArgs)))
	}

	for _, name := range inv.Probe.Unreachable {
		notes = append(notes, advice.New("ebb could not reach PD member %s, which PD shows as healthy. Details: %v",
			name, advice.PDHealth.On(inv.ClusterArgs)))
	}

	if unasked := liveness.DescribeInspectionErrors(inv.Hosts); unasked != "" {
		notes = append(notes, advice.Text(unasked))
	}

	for _, s := range inv.Snapshot.Stores {
		if early := inv.EarlyTombstones[s.ID]; early.Regions > 0 {
			notes = append(notes, advice.Text(early.Sentence(&s)+"; "+early.Advice()))
		}
	}

	return notes
}

// describeProgress returns the note on the running scale-ins.
func (inv *Inventory) describeProgress() advice.Advice {
	stores := lists.Map(inv.Leaving.Leaving(), func(s progress.StoreWatch) cluster.StoreID { return s.ID })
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

	return advice.New("scale-in of %s: %s. Details: %v", cluster.StoresText(stores), how, action.On(inv.ClusterArgs))
}

// describeDrift returns one note for each kind of difference between the topology and PD.
func (inv *Inventory) describeDrift() (notes []advice.Advice) {
	kindOf := func(n topology.Node) string { return inv.describeDriftOf(n, "").String() }

	for _, nodes := range lists.Groups(inv.Match.All(), kindOf) {
		names := lists.Map(nodes, func(n topology.Node) string { return n.Name() })
		notes = append(notes, inv.describeDriftOf(nodes[0], humanize.AbbreviateList(names)))
	}

	return notes
}

// describeDriftOf describes how the topology and PD differ on a node, or returns the zero value if they agree. names
// are those of all nodes with that difference.
func (inv *Inventory) describeDriftOf(n topology.Node, names string) advice.Advice {
	s, in := n.Store, n.Instance
	marked := in != nil && in.Offline
	byTiup := inv.Topology != nil && inv.Topology.Meta

	switch {
	case n.Ambiguous():
		return advice.Text("PD has several stores at one address: " + names + ". Specify them by store ID")

	case s == nil && marked && byTiup:
		return advice.Text("marked offline in the topology, but not in PD: " + names + ". This makes tiup cluster prune fail")

	case s == nil:
		return advice.Text("in the topology, but not in PD: " + names)
	}

	early, wasRead := inv.EarlyTombstones[s.ID]
	removal := inv.removalOf(n)

	// An interrupted job does not clean a host that has been left for later.
	work := inv.Works[s.ID]
	awaitsTeardown := work.IsPruning() || work.Prunes && removal != job.RemovalNotCleaned

	switch {
	case early.Regions > 0: // reported by describeConditions

	case s.Gone() && !wasRead:
		return advice.Text("Tombstone, but ebb could not check that no Region has a peer there: " + names)

	case s.Gone() && awaitsTeardown, work.Rebuilds: // the job shows the next step

	case removal == job.RemovalNotCleaned:
		return advice.New("host not cleaned yet: %s. If it comes back: %v", names, inv.adviseRemoval(advice.Prune.On(inv.ClusterArgs), s))

	case in != nil && s.Gone():
		return advice.New("Tombstone: %s. To delete their data and services: %v", names, inv.adviseRemoval(advice.Prune.On(inv.ClusterArgs), s))

	case in != nil && s.Leaving() && !marked && byTiup:
		return advice.New("Offline in PD, but not marked offline in the topology: %s. "+
			"To add the mark: %v", names, inv.adviseRemoval(advice.ScaleIn.On(inv.ClusterArgs).WithNodes(n.Name()), s))

	case marked && !s.Leaving():
		return advice.New("marked offline in the topology, but %s in PD: %s. "+
			"To remove the mark: %v", s.StateName, names, advice.CancelOffline.On(inv.ClusterArgs).WithNodes(n.Name()))

	case in != nil || inv.Topology == nil:

	case !s.Gone():
		return advice.Text("in PD, but not in the topology: " + names)

	case removal == job.RemovalFilesLeft && topology.Successor(inv.Snapshot.Stores, s) == nil: // a new store can be using the disk
		return advice.Text("removed without deleting the files: " + names + ". PD lists such stores as Tombstone for 30 days; " +
			"after that, nothing keeps their old data from rejoining, so erase it")

	case removal.HasLeftTopology():
		return advice.Text("removed, no action needed: " + names + ". PD lists such stores as Tombstone for 30 days")

	case topology.Successor(inv.Snapshot.Stores, s) == nil:
		return advice.New("Tombstone in PD, but not in the topology: %s. To clean up the host: %v",
			names, inv.adviseRemoval(advice.Prune.On(inv.ClusterArgs), s))
	}

	return advice.Advice{}
}

// adviseRemoval returns a command that removes a store. A cancelled store gets a command of its own, with the override.
func (inv *Inventory) adviseRemoval(c advice.Command, s *cluster.Store) advice.Advice {
	if len(inv.Works[s.ID].Cancellations) > 0 {
		c = c.Action.On(c.ClusterArgs, s.ID)
	}

	return inv.Works.Recommend(c, advice.Command.Advice)
}
