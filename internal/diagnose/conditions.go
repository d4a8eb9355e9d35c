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
var conditions = gate{causes: []Cause{
	{
		"D36", "removed-store-back",
		"A store that was removed is back with its old data",
		returnedStores,
	},
	{
		"D22", "early-tombstone",
		"A store is Tombstone while Regions still have peers on it",
		earlyTombstones,
	},
	{
		"D06", "forced-too-early",
		"A store was removed by force while Regions still needed it",
		forcedStores,
	},
	{
		"D38", "hanging-disk",
		"The disk of a store hangs",
		hangingStores,
	},
	{
		"D23", "process-state",
		"A store does not start, or hangs",
		ailingStores,
	},
	{
		"D24", "not-in-topology",
		"PD has a store that the topology does not have",
		notInTopology,
	},
	{
		"D35", "invalid-address",
		"A store has an address that is not host:port",
		invalidAddresses,
	},
	{
		"D37", "cut-off-store",
		"The other stores do not reach a store",
		cutOffStores,
	},
	{
		"D40", "one-machine",
		"PD takes one machine for several",
		oneMachine,
	},
	{
		"D08", "not-pruned",
		"A Tombstone store is not pruned yet",
		notPruned,
	},
	{
		"D15", "leaders-on-leaving",
		"A store being scaled in still has many leaders",
		leadersOnLeaving,
	},
}}

// describeHeartbeat describes a store's state, its last heartbeat, and any error from inspecting its host.
func (d *inquiry) heartbeat(s *cluster.Store) string {
	text := "is " + s.StateName + ", and PD knows of no heartbeat"
	if age, ok := s.HeartbeatAge(d.ReadAt); ok {
		text = "is " + s.StateName + ", last heartbeat " + age.Round(time.Second).String() + " ago"
	}

	if s.PhysicallyDestroyed {
		text += "; it was deleted by force, which cannot be undone"
	}

	if slices.Contains(d.Down, s.ID) && !d.silent(s) {
		text += ", but the leaders report its replicas as down"
	}

	if err := d.Hosts[s.ID].Err; err != "" {
		text += "; ssh: " + err
	}

	return text
}

// describeLoad describes the metrics that PD reports for a slow or busy store.
func (d *inquiry) load(s *cluster.Store) string {
	return "reports " + cmp.Or(strings.Join(d.Load(s), ", "), fmt.Sprint("slow_score ", s.SlowScore))
}

func space(s *cluster.Store) string {
	return "has " + humanize.FormatBytes(s.Available.Bytes) +
		" available of " + humanize.FormatBytes(s.Capacity.Bytes)
}

// checkInvalidAddresses reports malformed store addresses. PD accepts any string from a registering store,
// so such an address may be an injection attack on the programs that read it.
func invalidAddresses(d *inquiry) {
	address := func(s *cluster.Store) string {
		return s.InvalidAddress
	}

	invalid := d.all.that(func(s *cluster.Store) bool {
		return address(s) != ""
	})

	d.ofStores(problem, invalid, address,
		"PD has an address of %s that is not host:port; ebb does not use it").
		advise(advice.New("find out which process registered the store, and who can reach PD: %v",
			d.command(advice.Display)))
}

// checkReturnedStores reports removed TiKV stores that rejoined after PD deleted their Tombstone record.
// If a majority of a Region's old replicas returns, they elect a second leader.
func returnedStores(d *inquiry) {
	for _, s := range d.all {
		if leaders, back := d.Returned[s.ID]; back {
			d.say(problem, "%s", Returned(s, leaders)).
				on(storeList{s}, d.heartbeat).
				why("status port: it leads %s", regions(leaders)).
				advise(TakeOut(s, leaders, d.flags()).Advice())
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
func earlyTombstones(d *inquiry) {
	d.need(fieldStats)

	for _, s := range d.all.that((*cluster.Store).Gone) {
		early, read := d.EarlyTombstones[s.ID]
		early.Recovered = slices.Contains(d.Recovered, s.ID)
		early.Regions = max(early.Regions, d.Stats.PeerCount[s.ID])

		if early.Regions == 0 {
			continue
		}

		next := early.Advice()
		if !read && !early.Recovered { // any of its Regions may need the store
			next = cluster.KeepProcess
		}

		f := d.say(problem, "%s", early.Sentence(s)).
			why("stats/region: store_peer_count of store %d is %d", s.ID, early.Regions).
			do(next).
			risk("PD refuses a Tombstone store that starts again; its data can be the last copy")

		f.Stores = []cluster.StoreID{s.ID}
		f.Regions = early.Needed.Examples

		if slices.Contains(d.subjects, s) {
			f.Blocked = early.Regions
		}
	}
}

// checkForcedStores reports running stores that were force-deleted, which bypasses PD's checks. If such a
// store is dead, checkUnavailableRegions reports the Regions that needed it.
func forcedStores(d *inquiry) {
	forced := d.subjects.that(func(s *cluster.Store) bool {
		return s.PhysicallyDestroyed && !s.Gone() && !d.silent(s)
	})

	d.ofStores(problem, forced, d.heartbeat, "%s {was|were} deleted by force but still {sends|send} heartbeats").
		advise(advice.New("%s: %v",
			forced.in("keep %s running until {its|their} Regions have left"), d.command(advice.Watch, forced...))).
		risk("stopping it now turns its Regions into lost copies")
}

// checkHungDisks reports stores whose disk hangs. Such a store serves no requests but keeps its leaders,
// because a leader transfer also writes to disk. The other replicas elect new leaders once the process
// exits.
func hangingStores(d *inquiry) {
	for _, s := range d.having(cluster.Hanging, d.all) {
		f := d.ofStores(problem, storeList{s}, d.load, "%s does not write: its disk hangs").
			blocks(len(lists.Where(d.Waits, func(w Wait) bool {
				return w.Store == s.ID && w.keeps(d.Asked)
			})))

		if s.LeaderCount > 0 {
			f.Summary += ", and clients wait for " + regions(s.LeaderCount)
		}

		bound := d.Bound[s.ID]
		if bound != nil && bound.Count > 0 {
			f.why("no majority was seen without this store for Region %s", *bound)
			f.Regions = bound.Examples
		}

		if s.LeaderCount == 0 || bound == nil || bound.Count > 0 {
			f.do("check the disk of " + s.String())
			continue
		}

		f.why("all of its Regions have a majority without this store, and elect leaders once it has ended")

		if d.listed(s) != nil {
			f.advise(d.command(advice.Fence, s).Advice())
		} else { // ebb cannot log in
			f.do("on " + cluster.HostOf(s.Address) + ": end the process of the store with kill -9")
		}
	}
}

// checkProcesses reports the silent stores for which host inspection found a reason.
func ailingStores(d *inquiry) {
	if len(d.Hosts) == 0 {
		d.skip("PD receives heartbeats from every store")
	}

	// If some Regions could not be evaluated, a dead store may hold their last copy.
	unclear := d.Dead.because(
		placement.NoLeader, placement.NoMajority, placement.MajorityUnknown, placement.Unknown,
	)

	allSurvive := unclear == nil &&
		d.wasRead(FieldRegions, FieldRegionGaps, fieldStatus)

	for _, told := range Silent(d.Hosts, d.flags()) {
		stores := d.stores(told.Stores...)
		first := told.Stores[0]

		f := d.say(problem, "%s", told.Summary)

		f.Evidence, f.Next = told.Evidence, told.Next
		f.on(stores, d.heartbeat)

		switch up := stores.that(isUp); {
		case d.UnsafeRecovery != "" &&
			(len(d.Recovered) == 0 || slices.Contains(d.Recovered, first)):
			f.Next = advice.Text("keep it off: an unsafe recovery is removing dead stores")
		case d.UnsafeRecovery != "" || d.outage():
		case up == nil:
			f.Result = note
			f.Summary += agree(len(stores), needNotStart)
			f.Next = advice.Advice{}

		case allSurvive && findError(d.Hosts[first].LastError).cause == damaged:
			f.why("every Region has a live majority without it, so its data is not needed").
				advise(d.takeOut(stores, advice.ThenPrune))

		default:
			f.why("%s", agree(len(up), d.replacing(up)))
		}
	}
}

const needNotStart = "; PD copies {its|their} Regions from their other replicas, so {it|they} need not be started"

// hasOutage reports whether any Region is unavailable.
func (d *inquiry) outage() bool {
	return d.Lost.Count > 0 ||
		d.holds.because(placement.NoLeader, placement.NoMajority) != nil
}

// checkSilentStores reports the Regions blocked by a silent store, then the silent stores that no other
// finding covers.
func silentStores(d *inquiry) {
	placeless(d)

	if d.UnsafeRecovery != "" {
		return // starting a store could be harmful during the recovery
	}

	untold := d.unnamed(d.all).that(func(s *cluster.Store) bool {
		return d.silent(s) && d.Hosts[s.ID].State == ""
	})

	staying := untold.that(isUp).without(d.subjects)

	if dead := d.having(cluster.Silent, staying); dead != nil {
		d.ofStores(warning, dead, d.heartbeat,
			"%s {sends|send} no heartbeats; "+d.replacing(dead)).
			variant("silent").
			do("start " + dead.String()).
			advise(advice.New("if the host is permanently lost: %v", d.takeOut(dead[:1])))
	}

	d.ofStores(warning, d.having(cluster.Unheard, staying), d.heartbeat,
		"this PD leader has received no heartbeat yet from %s").
		variant("no-heartbeat-yet").
		do("look again in half a minute; if that lasts, look at the log of the store")

	leaving := untold.that(func(s *cluster.Store) bool {
		return s.Leaving() && !s.PhysicallyDestroyed && d.holds.on(s.ID) != nil
	})

	d.ofStores(note, leaving, d.heartbeat, "%s {sends|send} no heartbeats"+needNotStart)
}

// timeUntilDown returns the time until all the stores have exceeded max-store-down-time.
func (d *inquiry) untilDown(dead storeList) (wait time.Duration) {
	for _, s := range dead {
		age, _ := s.HeartbeatAge(d.ReadAt)
		wait = max(wait, d.schedule.MaxStoreDownTime-age)
	}

	return wait
}

// describeReplacement describes whether and when PD can replace the replicas of dead stores. The caller
// must pass the result through inflect.
func (d *inquiry) replacing(dead storeList) string {
	holds := d.Dead.on(dead.ids()...)
	all := holds.regions().Count
	stuck := holds.because(placement.NoTarget)
	replicas := humanize.Plural(all, "replica")

	wait := d.untilDown(dead)

	// Regions are not read for a store that has never sent a heartbeat to this PD leader.
	uncounted := slices.ContainsFunc(dead, func(s *cluster.Store) bool {
		return s.Unheard() || all == 0 && s.RegionCount > 0
	})

	switch stopped := d.Stopped(); {
	case uncounted || !d.wasRead(targetNeeds...) || d.Region != 0:
		return "{its|their} replicas are down"
	case all == 0:
		return "no Region has a replica there"
	case stopped != "":
		return "PD does not replace {its|their} " + replicas + ": " + stopped
	case stuck != nil:
		return fmt.Sprintf("PD cannot replace %d of {its|their} %s: %s",
			stuck.regions().Count, replicas, d.missing(stuck))
	case wait <= 0:
		return "PD is replacing {its|their} " + replicas
	}

	return fmt.Sprintf("PD replaces {its|their} %s in %.0f min", replicas, math.Ceil(wait.Minutes()))
}

// recoveryAdvice returns remediations that let the stores vote again, fastest first. It reuses the advice
// of earlier findings that explain why a store cannot vote.
func (d *inquiry) revive(stores storeList) (ways []advice.Advice) {
	for _, f := range d.found {
		rest := stores.without(d.stores(f.Stores...))

		if slices.Contains(silencing, f.Name) && len(rest) < len(stores) && !f.Next.IsZero() {
			ways = append(ways, f.Next.Inline())
			stores = rest
		}
	}

	ways = append(ways,
		advice.Text(d.having(cluster.Silent, stores).in("start %s")),
		advice.Text(d.having(cluster.Unheard, stores).in("wait for the first heartbeat of %s")),
		advice.Text(d.able(cluster.Vote, stores).in("check the network between %s and the other TiKV stores")))

	slices.SortStableFunc(ways, sooner)

	return ways
}

// nonVotingCauses are the names of the causes that prevent a store from voting.
var silencing = []string{"hanging-disk", "process-state", "cut-off-store"}

// scaleInAdvice recommends scaling in the stores, after adding one if necessary. PD refuses a scale-in
// that leaves fewer Up stores, dead ones included, than replicas (ErrStoresNotEnough, 4.0 to master).
func (d *inquiry) takeOut(stores storeList, options ...advice.Option) advice.Advice {
	command := d.command(advice.ScaleIn, stores...).With(options...)
	if len(d.staying.of(cluster.TiKV).without(stores)) < d.replication.MaxReplicas {
		return advice.New("add a TiKV store, then: %v", command)
	}

	return command.Advice()
}

// checkFullStores reports Regions blocked by a full store, data that does not fit, and stores that are low
// on space.
func fullStores(d *inquiry) {
	placeless(d)
	d.room()

	full := d.unnamed(d.having(cluster.Full, d.staying))
	if full == nil {
		return
	}

	engine, used := full[0].Engine(), 0.0
	for _, s := range full {
		used = max(used, 100*s.DiskUsed(0))
	}

	d.ofStores(warning, full, space,
		"the {disk|disks} of %s {is|are up to} %.0f %% full: PD sends no Regions there, and %s stops when its disk is full",
		used, engine.Name()).
		variant("disk-full").
		do("free space on "+full.String(), addStores(1, engine)+": PD then moves Regions there")
}

// checkBusyStores reports Regions blocked by a busy store, and stores that PD avoids. PD evicts all
// leaders from a slow store until its score returns to 1 (evict-slow-store-scheduler, 5.2 and later).
func busyStores(d *inquiry) {
	placeless(d)

	idle := d.staying.that(func(s *cluster.Store) bool {
		return s.LeaderCount == 0
	})

	spared := d.able(cluster.Lead, idle.of(cluster.TiKV)).that(func(s *cluster.Store) bool {
		return s.SlowScore > 1 && len(idle) < len(d.staying)
	})

	slow := spared.that((*cluster.Store).Slow)

	d.ofStores(warning, slow, d.load, "PD gives %s no leaders because {it is|they are} slow").
		variant("slow").
		do(slow.in("check disk and CPU of %s"))

	d.ofStores(note, spared.without(slow), d.load, "PD gives %s no leaders because {it was|they were} slow").
		do("wait until slow_score is 1, about 5 minutes after the last slow write")

	if d.subjects != nil {
		d.ofStores(note, d.unnamed(d.having(cluster.Busy, d.staying)), d.load,
			"%s {is|are} busy, so PD sends no Regions there")
	}
}

// checkPartitionedStores reports stores that send heartbeats to PD but that other stores cannot reach.
func cutOffStores(d *inquiry) {
	if d.need(cluster.FieldPDVersion) && !d.release.ReportsNetwork() {
		d.skip("PD " + d.PDVersion + " does not report which stores reach each other: 8.5.5 and later")
	}

	cut := d.having(cluster.CutOff, d.all)

	d.ofStores(problem, cut, d.heartbeat,
		"%s {sends|send} heartbeats to PD, but the other stores do not reach {it: its|them: their} replicas do not count").
		why("network_slow_score between it and most other stores is 100").
		do(cut.in("check the network between %s and the other TiKV stores")).
		risk("until then, another store that stops can take the majority from its Regions")
}

// topologyNode returns the topology entry of a store, or nil.
func (d *inquiry) listed(s *cluster.Store) *Listed {
	for i := range d.Nodes {
		if d.Nodes[i].StoreID == s.ID {
			return &d.Nodes[i]
		}
	}

	return nil
}

const noTopology = "no topology was given"

// checkMissingFromTopology reports stores unknown to tiup, such as after PD refused a deletion.
func notInTopology(d *inquiry) {
	if d.Nodes == nil {
		d.skip(noTopology)
		return
	}

	extra := d.all.that(func(s *cluster.Store) bool {
		return !s.Gone() && d.listed(s) == nil
	})

	removed := d.having(cluster.Silent, extra.that(isUp).without(d.subjects))

	d.ofStores(problem, removed, d.heartbeat,
		"%s {was|were} removed without PD: not in the topology, and PD still waits for heartbeats").
		advise(d.takeOut(removed))

	extra = extra.without(removed)
	if extra == nil {
		return
	}

	way := d.command(advice.ScaleIn, extra...).Advice()

	// A node without a store suggests an outdated topology or a changed address, so the store may be in
	// use.
	if n := d.listed(new(cluster.Store)); n != nil {
		way = advice.New(`if it is %s of the topology, which PD does not know, write "host: %s" there`,
			n.Address, cluster.HostOf(extra[0].Address))
	}

	d.ofStores(note, extra, d.heartbeat, "%s {is|are} not in the topology").
		advise(way).
		do("to keep it, add its host, ports and directories to tiup's meta.yaml; no tiup command does that")
}

// checkPruneState compares PD's store states with tiup's offline flags. tiup prunes only the instances
// that it has flagged.
func notPruned(d *inquiry) {
	if d.Nodes == nil {
		d.skip(noTopology)
		return
	}

	var tombstones, back, unmarked storeList

	for _, s := range d.unnamed(d.all) {
		switch n := d.listed(s); {
		case n == nil:
		case s.Gone():
			tombstones = append(tombstones, s)
		case n.Offline && slices.Contains(d.staying, s):
			back = append(back, s)
		case !n.Offline && s.Leaving():
			unmarked = append(unmarked, s)
		}
	}

	d.ofStores(note, tombstones, d.heartbeat, "%s {is|are} Tombstone and can be pruned").
		advise(d.command(advice.Prune, tombstones...).Advice())

	d.ofStores(warning, back, d.heartbeat,
		"%s {is|are} Up again, though the topology says that a scale-in has begun").
		variant("up-again").
		advise(advice.New("take it out again: %v", d.command(advice.ScaleIn, back...)),
			advice.New("keep it: %v", d.command(advice.CancelOffline, back...)))

	d.ofStores(note, unmarked, d.heartbeat,
		"the topology does not mark %s as offline, so tiup cluster prune will skip them").
		advise(advice.New("when Tombstone: %v",
			d.command(advice.Prune, unmarked...)))
}

// checkLeadersOnLeaving reports subject stores with many leaders. The leader generates and sends the
// snapshots, which adds load to its store.
func leadersOnLeaving(d *inquiry) {
	const many = 20

	d.need(cluster.FieldEvictLeader)

	for _, sum := range d.Summaries {
		stores := d.able(cluster.Lead, d.stores(sum.ID))

		if busy := d.having(cluster.Busy, stores); busy != nil && sum.Leaders > 0 {
			d.ofStores(warning, busy, d.load,
				"%s is overloaded, and moving its Regions adds to that").
				advise(advice.New("move its leaders away at once: %v",
					d.command(advice.ScaleIn, busy...).With(advice.EvictLeader))).
				risk("its leaders move to the other stores at once")
		} else if sum.Leaders >= many {
			d.ofStores(note, stores.without(d.planned), d.heartbeat,
				"%s still leads %d of its %s and has to send their data itself",
				sum.Leaders, regions(sum.Regions))
		}
	}
}

// checkSharedMachines reports machines on which PD may place the majority of a Region, because PD isolates
// replicas only by labels. One finding covers all such machines and names the worst.
func oneMachine(d *inquiry) {
	if !d.need(cluster.FieldReplication, cluster.FieldRules) {
		return
	}

	var (
		worst    cluster.Machine
		stops    cluster.RegionCount
		commands []string
		affected []cluster.StoreID
	)

	for _, m := range d.Misplaced() {
		count := d.OneMachine[m.Stores[0].ID]
		counted := count != nil

		// PD takes a missing label as equal to every value.
		labelled := lists.Where(m.Stores, func(s *cluster.Store) bool {
			return s.Location(d.LocationLabels()) != ""
		})

		harmless := counted && count.Count == 0 && len(labelled) < 2

		if harmless || len(storeList(m.Stores).without(d.subjects)) < 2 {
			continue
		}

		if commands == nil {
			worst = m
		}

		if counted && count.Count > stops.Count {
			worst, stops = m, *count
		}

		commands = append(commands, d.relabel(m.Stores, labelled))
		affected = append(affected, cluster.StoreIDs(m.Stores)...)
	}

	harm := "PD can put two replicas of a Region on " + worst.Host
	if stops.Count > 0 {
		harm = "if " + worst.Host + " fails, " + humanize.Agree(stops.Count, "Region", "stops", "stop")
	}

	labels := func(s *cluster.Store) string {
		return "has " + cmp.Or(d.labelsOf(s), "no location labels")
	}

	f := d.ofStores(warning, worst.Stores, labels,
		"%[2]s: %[1]s run there, but their labels do not say so",
		harm).
		do(strings.Join(slices.Compact(commands[:min(len(commands), cluster.MaxExamples)]), "\n")).
		risk("PD then moves replicas; a TiKV sets its own labels again when it starts, " +
			"so change server.labels in the topology too")

	f.Regions, f.Concerns = stops.Examples, affected

	if more := len(commands) - 1; more > 0 {
		f.Summary += "; " + humanize.Agree(more, "more machine", "is", "are") + " like it"
	}
}

// formatLabels formats a store's location labels as pd-ctl arguments. Before 6.3, key and value are
// separate arguments.
func (d *inquiry) labelsOf(s *cluster.Store) string {
	equals := "="
	if !d.release.AtLeast(6, 3) {
		equals = " "
	}

	var pairs []string
	for _, key := range d.LocationLabels() {
		pairs = append(pairs, shellword.Quote(key)+equals+shellword.Quote(s.Label(key)))
	}

	return strings.Join(pairs, " ")
}

// relabelCommands returns the commands that give all stores of a machine the same location. It chooses
// their location in the smallest zone, so that PD keeps its choice of zones.
func (d *inquiry) relabel(stores, labelled storeList) string {
	keys := d.LocationLabels()

	switch {
	case len(keys) == 0:
		return "give each TiKV a label host with the name of its machine, then: " +
			d.pdctl("config set location-labels host")
	case labelled == nil:
		return "give each TiKV all location labels, and those of one machine the same: " +
			d.pdctl("store label ID KEY=VALUE")
	}

	size := map[string]int{}
	for _, s := range d.staying.without(stores) {
		size[s.Label(keys[0])]++
	}

	place := d.labelsOf(slices.MinFunc(labelled, func(a, b *cluster.Store) int {
		return size[a.Label(keys[0])] - size[b.Label(keys[0])]
	}))

	var commands []string

	for _, s := range stores {
		if d.labelsOf(s) != place {
			commands = append(commands, d.pdctl("store label %d %s", s.ID, place))
		}
	}

	return strings.Join(commands, " && ")
}
