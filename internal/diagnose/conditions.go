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

// conditions are what can be wrong with a store, whether or not Regions wait for it. Those for
// which PD passes a store over are asked at the targetGate: silent, full and busy.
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

// heartbeat returns the state of a store, how long it has been silent, and why its host could not
// tell more.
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

// load returns what PD shows of a store that is slow or busy.
func (d *inquiry) load(s *cluster.Store) string {
	return "reports " + cmp.Or(strings.Join(d.Load(s), ", "), fmt.Sprint("slow_score ", s.SlowScore))
}

func space(s *cluster.Store) string {
	return "has " + humanize.FormatBytes(s.Available.Bytes) +
		" available of " + humanize.FormatBytes(s.Capacity.Bytes)
}

// invalidAddresses finds addresses that can be an attack on the programs that read them: PD takes
// any text from a store that registers.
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

// returnedStores finds old TiKVs that have joined again, after PD dropped their Tombstone record.
// Where a majority of old replicas is back, they elect leaders of their own.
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

// Returned says of a store that it was removed and is back.
func Returned(s *cluster.Store, leaders int) string {
	text := s.String() + " was removed from the cluster and is back with its old data"
	if leaders > s.LeaderCount {
		text += ": it leads " + regions(leaders) +
			" beside the real leaders, and what is written there is lost"
	}

	return text
}

// TakeOut returns the command for a removed store that is back. One that leads Regions beside the
// real leaders has to stop at once. From another one PD moves the Regions that it placed there.
func TakeOut(s *cluster.Store, leaders int, flags string) advice.Command {
	if leaders <= s.LeaderCount && s.RegionCount > 0 {
		return advice.ScaleIn.On(flags, s.ID)
	}

	return advice.Fence.On(flags, s.ID)
}

// earlyTombstones finds Tombstone stores with peers. PD 9.0 and later decide by size, which is 0
// after a restart.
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
		if !read && !early.Recovered { // any of its Regions can need the store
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

// forcedStores finds stores that were deleted by force, which skips PD's checks, and still run. Where
// Regions need one that is dead, they have lost their majority.
func forcedStores(d *inquiry) {
	forced := d.subjects.that(func(s *cluster.Store) bool {
		return s.PhysicallyDestroyed && !s.Gone() && !d.silent(s)
	})

	d.ofStores(problem, forced, d.heartbeat, "%s {was|were} deleted by force but still {sends|send} heartbeats").
		advise(advice.New("%s: %v",
			forced.in("keep %s running until {its|their} Regions have left"), d.command(advice.Watch, forced...))).
		risk("stopping it now turns its Regions into lost copies")
}

// hangingStores finds stores that keep their leaders and serve nothing: to hand over the lead
// needs the disk too. The other replicas elect leaders once the process has ended.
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

// ailingStores finds the stores whose hosts know why they are silent.
func ailingStores(d *inquiry) {
	if len(d.Hosts) == 0 {
		d.skip("PD receives heartbeats from every store")
	}

	// Where some Regions could not be judged, a dead store can have the last copy of them.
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

// outage reports whether some Regions cannot be used.
func (d *inquiry) outage() bool {
	return d.Lost.Count > 0 ||
		d.holds.because(placement.NoLeader, placement.NoMajority) != nil
}

// silentStores finds the Regions that wait for a silent store, and then the silent stores that
// nothing else speaks of.
func silentStores(d *inquiry) {
	placeless(d)

	if d.UnsafeRecovery != "" {
		return // to start one can be wrong now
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

// untilDown returns the time until PD has given up on all of some silent stores.
func (d *inquiry) untilDown(dead storeList) (wait time.Duration) {
	for _, s := range dead {
		age, _ := s.HeartbeatAge(d.ReadAt)
		wait = max(wait, d.schedule.MaxStoreDownTime-age)
	}

	return wait
}

// replacing says whether PD can place the replicas of dead stores elsewhere, and when. Its
// forms are left to agree.
func (d *inquiry) replacing(dead storeList) string {
	holds := d.Dead.on(dead.ids()...)
	all := holds.regions().Count
	stuck := holds.because(placement.NoTarget)
	replicas := humanize.Plural(all, "replica")

	wait := d.untilDown(dead)

	// The Regions of a store that PD has never heard are not read.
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

// revive returns the ways to make the votes of some stores count again, the soonest first. Where
// their conditions say why they do not, these have the cures.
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

// silencing are the conditions that take the vote from a store.
var silencing = []string{"hanging-disk", "process-state", "cut-off-store"}

// takeOut returns the command that takes stores out. PD refuses it where fewer stores than
// replicas would be Up, and counts dead ones among these (ErrStoresNotEnough, 4.0 to master).
func (d *inquiry) takeOut(stores storeList, options ...advice.Option) advice.Advice {
	command := d.command(advice.ScaleIn, stores...).With(options...)
	if len(d.staying.of(cluster.TiKV).without(stores)) < d.replication.MaxReplicas {
		return advice.New("add a TiKV store, then: %v", command)
	}

	return command.Advice()
}

// fullStores finds the Regions that wait for a full store, data that does not fit, and stores that
// fill up.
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

// busyStores finds the Regions that wait for a busy store, and stores that PD spares. It takes all
// leaders from one that was slow, until its score is 1 again (evict-slow-store-scheduler, 5.2 and
// later).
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

// cutOffStores finds stores that PD takes for well, though they are in no majority.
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

// listed returns a store as the topology has it, or nil.
func (d *inquiry) listed(s *cluster.Store) *Listed {
	for i := range d.Nodes {
		if d.Nodes[i].StoreID == s.ID {
			return &d.Nodes[i]
		}
	}

	return nil
}

const noTopology = "no topology was given"

// notInTopology finds stores that tiup does not know, as after a delete that PD refused.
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

	// An older file, or a machine with a new address: the store is in use.
	if n := d.listed(new(cluster.Store)); n != nil {
		way = advice.New(`if it is %s of the topology, which PD does not know, write "host: %s" there`,
			n.Address, cluster.HostOf(extra[0].Address))
	}

	d.ofStores(note, extra, d.heartbeat, "%s {is|are} not in the topology").
		advise(way).
		do("to keep it, add its host, ports and directories to tiup's meta.yaml; no tiup command does that")
}

// notPruned compares PD with the marks of tiup, which cleans up only what it has marked itself.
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

// leadersOnLeaving finds stores that have to send much data: the leader makes the snapshots.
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

// oneMachine finds machines on which PD can put the majority of a Region: it keeps replicas apart
// by labels only. All such machines are one finding, the worst one first.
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

// labelsOf returns the location labels of a store as pd-ctl takes them: before 6.3, each as two
// words.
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

// relabel returns how to tell PD that the stores of a machine are at one place. Of the places that
// their labels name, it takes that in the smallest zone, so that PD keeps its choice of zones.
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
