package diagnose

import (
	"cmp"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/text/humanize"
	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// topologyNode returns the topology entry of a store, or nil.
func (a *analyzer) topologyNode(s *cluster.Store) *TopologyNode {
	for i := range a.Nodes {
		if a.Nodes[i].StoreID == s.ID {
			return &a.Nodes[i]
		}
	}

	return nil
}

const noTopology = "no topology was specified"

// checkMissingFromTopology reports stores unknown to tiup, such as after PD refused a deletion.
func checkMissingFromTopology(a *analyzer) {
	if a.Nodes == nil {
		a.skip(noTopology)
		return
	}

	extra := a.all.filter(func(s *cluster.Store) bool {
		return !s.Gone() && !s.PhysicallyDestroyed && a.topologyNode(s) == nil // a destroyed store needs no node
	})

	removed := a.filterByCondition(cluster.Dead, extra.filter(isUp).without(a.subjects))

	a.reportStores(problem, removed, a.describeHeartbeat,
		"%s {was|were} removed from the topology but not from PD, which still expects heartbeats").
		withAdvice(a.recommend(advice.ScaleIn, removed))

	extra = extra.without(removed)
	if extra == nil {
		return
	}

	// tiup starts the stores of a scale-out before it saves the topology.
	way := advice.New("if no scale-out is running and the topology is current: %v",
		advice.CheckScaleIn(a.clusterArgs(), cluster.StoreIDs(extra)...))

	// A node without a store suggests an outdated topology or a changed address, so the store may be in
	// use.
	if n := a.topologyNode(new(cluster.Store)); n != nil {
		way = advice.New(`if this store is the topology's %s, which PD does not know, set "host: %s" in the topology`,
			n.Address, cluster.HostOf(extra[0].Address))
	}

	a.reportStores(note, extra, a.describeHeartbeat, "%s {is|are} not in the topology").
		withAdvice(way).
		withAdvicef("to keep it, add its host, ports and directories to tiup's meta.yaml; tiup has no command for this")
}

// checkPruneState compares PD's store states with tiup's offline flags. tiup prunes only the instances
// that it has flagged.
func checkPruneState(a *analyzer) {
	if a.Nodes == nil {
		a.skip(noTopology)
		return
	}

	for _, rebuild := range a.Works.Rebuilds(a.clusterArgs()) {
		if rebuild.RunBy == "" && rebuild.NewStoreID == 0 {
			a.reportStores(warning, a.stores(rebuild.StoreID).filter((*cluster.Store).Gone), a.describeHeartbeat,
				"%s is Tombstone, but its rebuild has not started the new store").
				withVariant("rebuild").
				withAdvice(rebuild.Advise(a.clusterArgs()))
		}
	}

	var pruning, tombstones, back, inherited, unmarked storeList

	for _, s := range a.unreported(a.all) {
		hasJob := a.Works[s.ID].IsPruning()

		switch n := a.topologyNode(s); {
		case n == nil, a.Works[s.ID].Rebuilds:
		case s.Gone() && hasJob:
			pruning = append(pruning, s)
		case s.Gone():
			tombstones = append(tombstones, s)
		case n.Offline && slices.Contains(a.staying, s) && a.hasPredecessor(s):
			inherited = append(inherited, s)
		case n.Offline && slices.Contains(a.staying, s):
			back = append(back, s)
		case !n.Offline && s.Leaving() && !hasJob:
			unmarked = append(unmarked, s)
		}
	}

	for _, stores := range lists.Groups(pruning, func(s *cluster.Store) string { return a.Works[s.ID].Job }) {
		running := a.Works[stores[0].ID].DescribeJob()

		a.reportStores(note, stores, a.describeHeartbeat, "%s {is|are} Tombstone, and %v is pruning {it|them}", running).
			withAdvice(advice.New("to see its progress: %v", a.command(advice.Display)))
	}

	a.reportTombstones(tombstones)

	a.reportStores(warning, back, a.describeHeartbeat,
		"%s {is|are} Up again, but still marked as offline in the topology").
		withVariant("up-again").
		withAdvice(advice.New("scale it in again: %v", a.recommend(advice.ScaleIn, back)),
			advice.New("keep it: %v", a.command(advice.CancelOffline, back...)))

	a.reportStores(warning, inherited, a.describeHeartbeat,
		"%s {has|have} the address of a Tombstone store, which the topology still marks as offline").
		withVariant("inherited-mark").
		withAdvice(advice.New("clear the offline mark: %v", a.command(advice.CancelOffline, inherited...)))

	a.reportStores(note, unmarked, a.describeHeartbeat,
		"the topology does not mark %s as offline, so tiup cluster prune will skip {it|them}").
		withAdvice(advice.New("once Tombstone: %v", a.recommend(advice.Prune, unmarked)))
}

// reportTombstones reports Tombstone stores on which no peer was seen. That proves that they are empty only
// if PD has counted the peers and knows all Regions.
func (a *analyzer) reportTombstones(tombstones storeList) {
	if !a.wasRead(fieldStats, FieldRegionGaps) {
		a.reportStores(note, tombstones, a.describeHeartbeat,
			"%s {is|are} Tombstone, but ebb could not check that no Region has a peer there").
			withAdvicef("keep the data, and run the command again when PD lists all Regions")

		return
	}

	a.reportStores(note, tombstones, a.describeHeartbeat, "%s {is|are} Tombstone and can be pruned").
		withAdvice(a.recommend(advice.Prune, tombstones))
}

// hasPredecessor reports whether a Tombstone store had the address of s.
func (a *analyzer) hasPredecessor(s *cluster.Store) bool {
	return slices.ContainsFunc(a.all, func(old *cluster.Store) bool { return old.Gone() && old.Address == s.Address })
}

// checkSharedMachines reports machines on which PD may place the majority of a Region, because PD isolates
// replicas only by labels. One finding covers all such machines and names the worst.
func checkSharedMachines(a *analyzer) {
	if !a.require(cluster.FieldReplication, cluster.FieldRules) {
		return
	}

	var (
		worst    cluster.Machine
		stops    cluster.RegionCount
		commands []advice.Advice
		affected []cluster.StoreID
	)

	for _, m := range a.Misplaced() {
		count := a.OneMachine[m.Stores[0].ID]
		counted := count != nil

		// PD takes a missing label as equal to every value.
		labelled := lists.Where(m.Stores, func(s *cluster.Store) bool {
			return s.Location(a.LocationLabels()) != ""
		})

		harmless := counted && count.Count == 0 && len(labelled) < 2

		if harmless || len(storeList(m.Stores).without(a.subjects)) < 2 {
			continue
		}

		if commands == nil {
			worst = m
		}

		if counted && count.Count > stops.Count {
			worst, stops = m, *count
		}

		commands = append(commands, a.relabelCommands(m.Stores, labelled))
		affected = append(affected, cluster.StoreIDs(m.Stores)...)
	}

	harm := "PD can put two replicas of a Region on " + worst.Host
	if stops.Count > 0 {
		harm = "if " + worst.Host + " fails, " + humanize.PluralWithVerb(stops.Count, "Region", "becomes", "become") + " unavailable"
	}

	labels := func(s *cluster.Store) string {
		return "has " + cmp.Or(a.formatLabels(s), "no location labels")
	}

	f := a.reportStores(warning, worst.Stores, labels,
		"%[2]s: %[1]s share this machine, but their labels do not show it",
		harm).
		withAdvice(advice.Join(slices.CompactFunc(commands[:min(len(commands), cluster.MaxExamples)], advice.Advice.Equal), "\n")).
		withDanger("PD then moves replicas; TiKV reapplies its configured labels when it starts, " +
			"so change server.labels in the topology too")

	f.Regions, f.Concerns = stops.Examples, affected

	if more := len(commands) - 1; more > 0 {
		f.Summary += "; " + humanize.PluralWithVerb(more, "more machine", "is", "are") + " affected"
	}
}

// formatLabels formats a store's location labels as pd-ctl arguments. Before 6.3, key and value are
// separate arguments.
func (a *analyzer) formatLabels(s *cluster.Store) string {
	equals := "="
	if !a.release.AtLeast(6, 3) {
		equals = " "
	}

	var pairs []string
	for _, key := range a.LocationLabels() {
		pairs = append(pairs, shellword.Quote(key)+equals+shellword.Quote(s.Label(key)))
	}

	return strings.Join(pairs, " ")
}

// relabelCommands returns the commands that give all stores of a machine the same location. It chooses
// their location in the smallest zone, so that PD keeps its choice of zones.
func (a *analyzer) relabelCommands(stores, labelled storeList) advice.Advice {
	keys := a.LocationLabels()

	switch {
	case len(keys) == 0:
		return advice.New("set the host label of each TiKV store to the name of its machine, then: %v",
			a.pdctl("config set location-labels host"))
	case labelled == nil:
		return advice.New("set all location labels on each TiKV store, with the same values for stores on one machine: %v",
			a.pdctl("store label ID KEY=VALUE"))
	}

	size := map[string]int{}
	for _, s := range a.staying.without(stores) {
		size[s.Label(keys[0])]++
	}

	place := a.formatLabels(slices.MinFunc(labelled, func(a, b *cluster.Store) int {
		return size[a.Label(keys[0])] - size[b.Label(keys[0])]
	}))

	var commands []advice.Advice

	for _, s := range stores {
		if a.formatLabels(s) != place {
			commands = append(commands, a.pdctl("store label %d %s", s.ID, place))
		}
	}

	return advice.Join(commands, " && ")
}
