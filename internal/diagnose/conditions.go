package diagnose

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"ebb/internal/advice"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/placement"
	"ebb/internal/shellword"
	"ebb/pdclient/cluster"
)

// storeConditions holds the faults of a store that matter even if they block no Region. Silent, full and
// busy stores, which PD does not select as targets, are checked in targetStage.
var storeConditions = stage{causes: []Cause{
	{
		ID:    "D36",
		Name:  "removed-store-back",
		Title: "A store that was removed is back with its old data",
		check: checkReturnedStores,
	},
	{
		ID:    "D22",
		Name:  "early-tombstone",
		Title: "A store is Tombstone while Regions still have peers on it",
		check: checkEarlyTombstones,
	},
	{
		ID:    "D06",
		Name:  "forced-too-early",
		Title: "A store was removed by force while Regions still needed it",
		check: checkForcedStores,
	},
	{
		ID:    "D38",
		Name:  "hanging-disk",
		Title: "The disk of a store hangs",
		check: checkHungDisks,
	},
	{
		ID:    "D23",
		Name:  "process-state",
		Title: "A store does not start, or hangs",
		check: checkProcesses,
	},
	{
		ID:    "D24",
		Name:  "not-in-topology",
		Title: "PD has a store that the topology does not have",
		check: checkMissingFromTopology,
	},
	{
		ID:    "D35",
		Name:  "invalid-address",
		Title: "A store has an address that is not host:port",
		check: checkInvalidAddresses,
	},
	{
		ID:    "D37",
		Name:  "cut-off-store",
		Title: "The other stores do not reach a store",
		check: checkPartitionedStores,
	},
	{
		ID:    "D40",
		Name:  "one-machine",
		Title: "PD takes one machine for several",
		check: checkSharedMachines,
	},
	{
		ID:    "D08",
		Name:  "not-pruned",
		Title: "A Tombstone store is not pruned yet",
		check: checkPruneState,
	},
	{
		ID:    "D15",
		Name:  "leaders-on-leaving",
		Title: "A store being scaled in still has many leaders",
		check: checkLeadersOnLeaving,
	},
}}

// describeHeartbeat describes a store's state, its last heartbeat, and any error from inspecting its host.
func (a *analyzer) describeHeartbeat(s *cluster.Store) string {
	text := "is " + s.StateName + ", and PD knows of no heartbeat"
	if age, ok := s.HeartbeatAge(a.ReadAt); ok {
		text = "is " + s.StateName + ", last heartbeat " + age.Round(time.Second).String() + " ago"
	}

	if s.PhysicallyDestroyed {
		text += "; it was deleted by force, which cannot be undone"
	}

	if slices.Contains(a.Down, s.ID) && !a.isSilent(s) {
		text += ", but the leaders report its replicas as down"
	}

	if err := a.Hosts[s.ID].Err; err != "" {
		text += "; ssh: " + err
	}

	return text
}

// describeLoad describes the metrics that PD reports for a slow or busy store.
func (a *analyzer) describeLoad(s *cluster.Store) string {
	return "reports " + cmp.Or(strings.Join(a.Load(s), ", "), fmt.Sprint("slow_score ", s.SlowScore))
}

func describeSpace(s *cluster.Store) string {
	return "has " + humanize.FormatBytes(s.Available.Bytes) +
		" available of " + humanize.FormatBytes(s.Capacity.Bytes)
}

// checkInvalidAddresses reports malformed store addresses. PD accepts any string from a registering store,
// so such an address may be an injection attack on the programs that read it.
func checkInvalidAddresses(a *analyzer) {
	address := func(s *cluster.Store) string {
		return s.InvalidAddress
	}

	invalid := a.all.filter(func(s *cluster.Store) bool {
		return address(s) != ""
	})

	a.reportStores(problem, invalid, address,
		"PD has an address of %s that is not host:port; ebb does not use it").
		withAdvice(advice.New("find out which process registered the store, and who can reach PD: %v",
			a.command(advice.Display)))
}

// checkReturnedStores reports removed TiKV stores that rejoined after PD deleted their Tombstone record.
// If a majority of a Region's old replicas returns, they elect a second leader.
func checkReturnedStores(a *analyzer) {
	for _, s := range a.all {
		if leaders, back := a.Returned[s.ID]; back {
			a.report(problem, "%s", Returned(s, leaders)).
				withStores(storeList{s}, a.describeHeartbeat).
				withEvidence("status port: it leads %s", regions(leaders)).
				withAdvice(TakeOut(s, leaders, a.flags()).Advice())
		}
	}
}

// Returned describes a removed store that has rejoined the cluster. leaders is the number of leaders that
// the store itself reports.
func Returned(s *cluster.Store, leaders int) string {
	text := s.String() + " was removed from the cluster and is back with its old data"
	if leaders > s.LeaderCount {
		text += ": it leads " + regions(leaders) +
			" beside the real leaders, and what is written there is lost"
	}

	return text
}

// TakeOut returns the command that removes a rejoined store. The store is fenced if it has leaders unknown
// to PD or has no Regions. Otherwise it is scaled in, so that PD migrates its Regions.
func TakeOut(s *cluster.Store, leaders int, flags string) advice.Command {
	if leaders <= s.LeaderCount && s.RegionCount > 0 {
		return advice.ScaleIn.On(flags, s.ID)
	}

	return advice.Fence.On(flags, s.ID)
}

// checkEarlyTombstones reports Tombstone stores that still have peers. PD 9.0 and later set Tombstone
// based on Region size, which is 0 after a restart.
func checkEarlyTombstones(a *analyzer) {
	a.require(fieldStats)

	for _, s := range a.all.filter((*cluster.Store).Gone) {
		early, read := a.EarlyTombstones[s.ID]
		early.Recovered = slices.Contains(a.Recovered, s.ID)
		early.Regions = max(early.Regions, a.Stats.PeerCount[s.ID])

		if early.Regions == 0 {
			continue
		}

		next := early.Advice()
		if !read && !early.Recovered { // any of its Regions may need the store
			next = cluster.KeepProcess
		}

		f := a.report(problem, "%s", early.Sentence(s)).
			withEvidence("stats/region: store_peer_count of store %d is %d", s.ID, early.Regions).
			withAdviceText(next).
			withDanger("PD refuses a Tombstone store that starts again; its data can be the last copy")

		f.Stores = []cluster.StoreID{s.ID}
		f.Regions = early.Needed.Examples

		if slices.Contains(a.subjects, s) {
			f.Blocked = early.Regions
		}
	}
}

// checkForcedStores reports running stores that were force-deleted, which bypasses PD's checks. If such a
// store is dead, checkUnavailableRegions reports the Regions that needed it.
func checkForcedStores(a *analyzer) {
	forced := a.subjects.filter(func(s *cluster.Store) bool {
		return s.PhysicallyDestroyed && !s.Gone() && !a.isSilent(s)
	})

	a.reportStores(problem, forced, a.describeHeartbeat, "%s {was|were} deleted by force but still {sends|send} heartbeats").
		withAdvice(advice.New("%s: %v",
			forced.format("keep %s running until {its|their} Regions have left"), a.command(advice.Watch, forced...))).
		withDanger("stopping it now turns its Regions into lost copies")
}

// checkHungDisks reports stores whose disk hangs. Such a store serves no requests but keeps its leaders,
// because a leader transfer also writes to disk. The other replicas elect new leaders once the process
// exits.
func checkHungDisks(a *analyzer) {
	for _, s := range a.filterByCondition(cluster.Hanging, a.all) {
		f := a.reportStores(problem, storeList{s}, a.describeLoad, "%s does not write: its disk hangs").
			withBlocked(len(lists.Where(a.Waits, func(w Wait) bool {
				return w.Store == s.ID && w.blocksAny(a.Asked)
			})))

		if s.LeaderCount > 0 {
			f.Summary += ", and clients wait for " + regions(s.LeaderCount)
		}

		bound := a.Bound[s.ID]
		if bound != nil && bound.Count > 0 {
			f.withEvidence("no majority was seen without this store for Region %s", *bound)
			f.Regions = bound.Examples
		}

		if s.LeaderCount == 0 || bound == nil || bound.Count > 0 {
			f.withAdviceText("check the disk of " + s.String())
			continue
		}

		f.withEvidence("all of its Regions have a majority without this store, and elect leaders once it has ended")

		if a.topologyNode(s) != nil {
			f.withAdvice(a.command(advice.Fence, s).Advice())
		} else { // ebb cannot log in
			f.withAdviceText("on " + cluster.HostOf(s.Address) + ": end the process of the store with kill -9")
		}
	}
}

// checkProcesses reports the silent stores for which host inspection found a reason.
func checkProcesses(a *analyzer) {
	if len(a.Hosts) == 0 {
		a.skip("PD receives heartbeats from every store")
	}

	// If some Regions could not be evaluated, a dead store may hold their last copy.
	unclear := a.Dead.withReason(
		placement.NoLeader, placement.NoMajority, placement.MajorityUnknown, placement.Unknown,
	)

	allSurvive := unclear == nil &&
		a.wasRead(FieldRegions, FieldRegionGaps, fieldStatus)

	for _, explained := range Silent(a.Hosts, a.flags()) {
		stores := a.stores(explained.Stores...)
		first := explained.Stores[0]

		f := a.report(problem, "%s", explained.Summary)

		f.Evidence, f.Next = explained.Evidence, explained.Next
		f.withStores(stores, a.describeHeartbeat)

		switch up := stores.filter(isUp); {
		case a.UnsafeRecovery != "" &&
			(len(a.Recovered) == 0 || slices.Contains(a.Recovered, first)):
			f.Next = advice.Text("keep it off: an unsafe recovery is removing dead stores")
		case a.UnsafeRecovery != "" || a.hasOutage():
		case up == nil:
			f.Result = note
			f.Summary += inflect(len(stores), needNotStart)
			f.Next = advice.Advice{}

		case allSurvive && classifyStartError(a.Hosts[first].LastError).cause == damaged:
			f.withEvidence("every Region has a live majority without it, so its data is not needed").
				withAdvice(a.scaleInAdvice(stores, advice.ThenPrune))

		default:
			f.withEvidence("%s", inflect(len(up), a.describeReplacement(up)))
		}
	}
}

const needNotStart = "; PD copies {its|their} Regions from their other replicas, so {it|they} need not be started"

// hasOutage reports whether any Region is unavailable.
func (a *analyzer) hasOutage() bool {
	return a.Lost.Count > 0 ||
		a.blocked.withReason(placement.NoLeader, placement.NoMajority) != nil
}

// checkSilentStores reports the Regions blocked by a silent store, then the silent stores that no other
// finding covers.
func checkSilentStores(a *analyzer) {
	checkNoTarget(a)

	if a.UnsafeRecovery != "" {
		return // starting a store could be harmful during the recovery
	}

	unexplained := a.unreported(a.all).filter(func(s *cluster.Store) bool {
		return a.isSilent(s) && a.Hosts[s.ID].State == ""
	})

	staying := unexplained.filter(isUp).without(a.subjects)

	if dead := a.filterByCondition(cluster.Silent, staying); dead != nil {
		a.reportStores(warning, dead, a.describeHeartbeat,
			"%s {sends|send} no heartbeats; "+a.describeReplacement(dead)).
			withVariant("silent").
			withAdviceText("start " + dead.String()).
			withAdvice(advice.New("if the host is permanently lost: %v", a.scaleInAdvice(dead[:1])))
	}

	a.reportStores(warning, a.filterByCondition(cluster.Unheard, staying), a.describeHeartbeat,
		"this PD leader has received no heartbeat yet from %s").
		withVariant("no-heartbeat-yet").
		withAdviceText("look again in half a minute; if that lasts, look at the log of the store")

	leaving := unexplained.filter(func(s *cluster.Store) bool {
		return s.Leaving() && !s.PhysicallyDestroyed && a.blocked.onStores(s.ID) != nil
	})

	a.reportStores(note, leaving, a.describeHeartbeat, "%s {sends|send} no heartbeats"+needNotStart)
}

// timeUntilDown returns the time until all the stores have exceeded max-store-down-time.
func (a *analyzer) timeUntilDown(dead storeList) (wait time.Duration) {
	for _, s := range dead {
		age, _ := s.HeartbeatAge(a.ReadAt)
		wait = max(wait, a.schedule.MaxStoreDownTime-age)
	}

	return wait
}

// describeReplacement describes whether and when PD can replace the replicas of dead stores. The caller
// must pass the result through inflect.
func (a *analyzer) describeReplacement(dead storeList) string {
	groups := a.Dead.onStores(dead.ids()...)
	all := groups.countRegions().Count
	stuck := groups.withReason(placement.NoTarget)
	replicas := humanize.Plural(all, "replica")

	wait := a.timeUntilDown(dead)

	// Regions are not read for a store that has never sent a heartbeat to this PD leader.
	uncounted := slices.ContainsFunc(dead, func(s *cluster.Store) bool {
		return s.Unheard() || all == 0 && s.RegionCount > 0
	})

	switch stopped := a.Stopped(); {
	case uncounted || !a.wasRead(targetNeeds...) || a.Region != 0:
		return "{its|their} replicas are down"
	case all == 0:
		return "no Region has a replica there"
	case stopped != "":
		return "PD does not replace {its|their} " + replicas + ": " + stopped
	case stuck != nil:
		return fmt.Sprintf("PD cannot replace %d of {its|their} %s: %s",
			stuck.countRegions().Count, replicas, a.describeMissing(stuck))
	case wait <= 0:
		return "PD is replacing {its|their} " + replicas
	}

	return fmt.Sprintf("PD replaces {its|their} %s in %.0f min", replicas, math.Ceil(wait.Minutes()))
}

// recoveryAdvice returns remediations that let the stores vote again, fastest first. It reuses the advice
// of earlier findings that explain why a store cannot vote.
func (a *analyzer) recoveryAdvice(stores storeList) (ways []advice.Advice) {
	for _, f := range a.found {
		rest := stores.without(a.stores(f.Stores...))

		if slices.Contains(nonVotingCauses, f.Name) && len(rest) < len(stores) && !f.Next.IsZero() {
			ways = append(ways, f.Next.Inline())
			stores = rest
		}
	}

	ways = append(ways,
		advice.Text(a.filterByCondition(cluster.Silent, stores).format("start %s")),
		advice.Text(a.filterByCondition(cluster.Unheard, stores).format("wait for the first heartbeat of %s")),
		advice.Text(a.filterByAbility(cluster.Vote, stores).format("check the network between %s and the other TiKV stores")))

	slices.SortStableFunc(ways, compareAdvice)

	return ways
}

// nonVotingCauses are the names of the causes that prevent a store from voting.
var nonVotingCauses = []string{"hanging-disk", "process-state", "cut-off-store"}

// scaleInAdvice recommends scaling in the stores, after adding one if necessary. PD refuses a scale-in
// that leaves fewer Up stores, dead ones included, than replicas (ErrStoresNotEnough, 4.0 to master).
func (a *analyzer) scaleInAdvice(stores storeList, options ...advice.Option) advice.Advice {
	command := a.command(advice.ScaleIn, stores...).With(options...)
	if len(a.staying.withEngine(cluster.TiKV).without(stores)) < a.replication.MaxReplicas {
		return advice.New("add a TiKV store, then: %v", command)
	}

	return command.Advice()
}

// checkFullStores reports Regions blocked by a full store, data that does not fit, and stores that are low
// on space.
func checkFullStores(a *analyzer) {
	checkNoTarget(a)
	a.checkCapacity()

	full := a.unreported(a.filterByCondition(cluster.Full, a.staying))
	if full == nil {
		return
	}

	engine, used := full[0].Engine(), 0.0
	for _, s := range full {
		used = max(used, 100*s.DiskUsed(0))
	}

	a.reportStores(warning, full, describeSpace,
		"the {disk|disks} of %s {is|are up to} %.0f %% full: PD sends no Regions there, and %s stops when its disk is full",
		used, engine.Name()).
		withVariant("disk-full").
		withAdviceText("free space on "+full.String(), addStoresAdvice(1, engine)+": PD then moves Regions there")
}

// checkBusyStores reports Regions blocked by a busy store, and stores that PD avoids. PD evicts all
// leaders from a slow store until its score returns to 1 (evict-slow-store-scheduler, 5.2 and later).
func checkBusyStores(a *analyzer) {
	checkNoTarget(a)

	idle := a.staying.filter(func(s *cluster.Store) bool {
		return s.LeaderCount == 0
	})

	spared := a.filterByAbility(cluster.Lead, idle.withEngine(cluster.TiKV)).filter(func(s *cluster.Store) bool {
		return s.SlowScore > 1 && len(idle) < len(a.staying)
	})

	slow := spared.filter((*cluster.Store).Slow)

	a.reportStores(warning, slow, a.describeLoad, "PD gives %s no leaders because {it is|they are} slow").
		withVariant("slow").
		withAdviceText(slow.format("check disk and CPU of %s"))

	a.reportStores(note, spared.without(slow), a.describeLoad, "PD gives %s no leaders because {it was|they were} slow").
		withAdviceText("wait until slow_score is 1, about 5 minutes after the last slow write")

	if a.subjects != nil {
		a.reportStores(note, a.unreported(a.filterByCondition(cluster.Busy, a.staying)), a.describeLoad,
			"%s {is|are} busy, so PD sends no Regions there")
	}
}

// checkPartitionedStores reports stores that send heartbeats to PD but that other stores cannot reach.
func checkPartitionedStores(a *analyzer) {
	if a.require(cluster.FieldPDVersion) && !a.release.ReportsNetwork() {
		a.skip("PD " + a.PDVersion + " does not report which stores reach each other: 8.5.5 and later")
	}

	cut := a.filterByCondition(cluster.CutOff, a.all)

	a.reportStores(problem, cut, a.describeHeartbeat,
		"%s {sends|send} heartbeats to PD, but the other stores do not reach {it: its|them: their} replicas do not count").
		withEvidence("network_slow_score between it and most other stores is 100").
		withAdviceText(cut.format("check the network between %s and the other TiKV stores")).
		withDanger("until then, another store that stops can take the majority from its Regions")
}

// topologyNode returns the topology entry of a store, or nil.
func (a *analyzer) topologyNode(s *cluster.Store) *Listed {
	for i := range a.Nodes {
		if a.Nodes[i].StoreID == s.ID {
			return &a.Nodes[i]
		}
	}

	return nil
}

const noTopology = "no topology was given"

// checkMissingFromTopology reports stores unknown to tiup, such as after PD refused a deletion.
func checkMissingFromTopology(a *analyzer) {
	if a.Nodes == nil {
		a.skip(noTopology)
		return
	}

	extra := a.all.filter(func(s *cluster.Store) bool {
		return !s.Gone() && a.topologyNode(s) == nil
	})

	removed := a.filterByCondition(cluster.Silent, extra.filter(isUp).without(a.subjects))

	a.reportStores(problem, removed, a.describeHeartbeat,
		"%s {was|were} removed without PD: not in the topology, and PD still waits for heartbeats").
		withAdvice(a.scaleInAdvice(removed))

	extra = extra.without(removed)
	if extra == nil {
		return
	}

	way := a.command(advice.ScaleIn, extra...).Advice()

	// A node without a store suggests an outdated topology or a changed address, so the store may be in
	// use.
	if n := a.topologyNode(new(cluster.Store)); n != nil {
		way = advice.New(`if it is %s of the topology, which PD does not know, write "host: %s" there`,
			n.Address, cluster.HostOf(extra[0].Address))
	}

	a.reportStores(note, extra, a.describeHeartbeat, "%s {is|are} not in the topology").
		withAdvice(way).
		withAdviceText("to keep it, add its host, ports and directories to tiup's meta.yaml; no tiup command does that")
}

// checkPruneState compares PD's store states with tiup's offline flags. tiup prunes only the instances
// that it has flagged.
func checkPruneState(a *analyzer) {
	if a.Nodes == nil {
		a.skip(noTopology)
		return
	}

	var tombstones, back, unmarked storeList

	for _, s := range a.unreported(a.all) {
		switch n := a.topologyNode(s); {
		case n == nil:
		case s.Gone():
			tombstones = append(tombstones, s)
		case n.Offline && slices.Contains(a.staying, s):
			back = append(back, s)
		case !n.Offline && s.Leaving():
			unmarked = append(unmarked, s)
		}
	}

	a.reportStores(note, tombstones, a.describeHeartbeat, "%s {is|are} Tombstone and can be pruned").
		withAdvice(a.command(advice.Prune, tombstones...).Advice())

	a.reportStores(warning, back, a.describeHeartbeat,
		"%s {is|are} Up again, though the topology says that a scale-in has begun").
		withVariant("up-again").
		withAdvice(advice.New("take it out again: %v", a.command(advice.ScaleIn, back...)),
			advice.New("keep it: %v", a.command(advice.CancelOffline, back...)))

	a.reportStores(note, unmarked, a.describeHeartbeat,
		"the topology does not mark %s as offline, so tiup cluster prune will skip them").
		withAdvice(advice.New("when Tombstone: %v",
			a.command(advice.Prune, unmarked...)))
}

// checkLeadersOnLeaving reports subject stores with many leaders. The leader generates and sends the
// snapshots, which adds load to its store.
func checkLeadersOnLeaving(a *analyzer) {
	const many = 20

	a.require(cluster.FieldEvictLeader)

	for _, sum := range a.Summaries {
		stores := a.filterByAbility(cluster.Lead, a.stores(sum.ID))

		if busy := a.filterByCondition(cluster.Busy, stores); busy != nil && sum.Leaders > 0 {
			a.reportStores(warning, busy, a.describeLoad,
				"%s is overloaded, and moving its Regions adds to that").
				withAdvice(advice.New("move its leaders away at once: %v",
					a.command(advice.ScaleIn, busy...).With(advice.EvictLeader))).
				withDanger("its leaders move to the other stores at once")
		} else if sum.Leaders >= many {
			a.reportStores(note, stores.without(a.planned), a.describeHeartbeat,
				"%s still leads %d of its %s and has to send their data itself",
				sum.Leaders, regions(sum.Regions))
		}
	}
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
		commands []string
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
		harm = "if " + worst.Host + " fails, " + humanize.Agree(stops.Count, "Region", "stops", "stop")
	}

	labels := func(s *cluster.Store) string {
		return "has " + cmp.Or(a.formatLabels(s), "no location labels")
	}

	f := a.reportStores(warning, worst.Stores, labels,
		"%[2]s: %[1]s run there, but their labels do not say so",
		harm).
		withAdviceText(strings.Join(slices.Compact(commands[:min(len(commands), cluster.MaxExamples)]), "\n")).
		withDanger("PD then moves replicas; a TiKV sets its own labels again when it starts, " +
			"so change server.labels in the topology too")

	f.Regions, f.Concerns = stops.Examples, affected

	if more := len(commands) - 1; more > 0 {
		f.Summary += "; " + humanize.Agree(more, "more machine", "is", "are") + " like it"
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
func (a *analyzer) relabelCommands(stores, labelled storeList) string {
	keys := a.LocationLabels()

	switch {
	case len(keys) == 0:
		return "give each TiKV a label host with the name of its machine, then: " +
			a.pdctl("config set location-labels host")
	case labelled == nil:
		return "give each TiKV all location labels, and those of one machine the same: " +
			a.pdctl("store label ID KEY=VALUE")
	}

	size := map[string]int{}
	for _, s := range a.staying.without(stores) {
		size[s.Label(keys[0])]++
	}

	place := a.formatLabels(slices.MinFunc(labelled, func(a, b *cluster.Store) int {
		return size[a.Label(keys[0])] - size[b.Label(keys[0])]
	}))

	var commands []string

	for _, s := range stores {
		if a.formatLabels(s) != place {
			commands = append(commands, a.pdctl("store label %d %s", s.ID, place))
		}
	}

	return strings.Join(commands, " && ")
}
