package diagnose

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/finding"
	"ebb/internal/placement"
)

// conditions are what can be wrong with a store, whether or not Regions wait for it. Those for
// which PD passes a store over are at the targetGate: silent, full and busy.
var conditions = []Cause{
	{
		ID:    "D36",
		Name:  "removed-store-back",
		Title: "A store that was removed is back with its old data",
		harm:  writesLost,
		find:  returnedStores,
	},
	{
		ID:    "D22",
		Name:  "early-tombstone",
		Title: "A store is Tombstone while Regions still have peers on it",
		Needs: readings{FieldRegionStats},
		harm:  copyAtRisk,
		find:  earlyTombstones,
	},
	{
		ID:    "D06",
		Name:  "forced-too-early",
		Title: "A store was removed by force while Regions still needed it",
		Needs: readings{FieldRegions},
		harm:  storeNeeded,
		find:  forcedStores,
	},
	{
		ID:    "D38",
		Name:  "hanging-disk",
		Title: "The disk of a store hangs",
		harm:  storeNeeded,
		find:  hangingStores,
	},
	{
		ID:    "D23",
		Name:  "process-state",
		Title: "A store does not start, or hangs",
		find:  ailingStores,
	},
	{
		ID:        "D24",
		Name:      "not-in-topology",
		Title:     "PD has a store that the topology does not have",
		certainty: finding.Likely,
		find:      notInTopology,
	},
	{
		ID:    "D35",
		Name:  "invalid-address",
		Title: "A store has an address that is not host:port",
		find:  invalidAddresses,
	},
	{
		ID:    "D37",
		Name:  "cut-off-store",
		Title: "The other stores do not reach a store",
		Needs: readings{cluster.FieldPDVersion},
		find:  cutOffStores,
	},
	{
		ID:    "D40",
		Name:  "one-machine",
		Title: "PD takes one machine for several",
		Needs: placementNeeds,
		find:  oneMachine,
	},
	{
		ID:    "D08",
		Name:  "not-pruned",
		Title: "A Tombstone store is not pruned yet",
		find:  notPruned,
	},
	{
		ID:    "D15",
		Name:  "leaders-on-leaving",
		Title: "A store being scaled in still has many leaders",
		Needs: readings{cluster.FieldEvictLeader},
		find:  leadersOnLeaving,
	},
}

type readings = []cluster.Field

// invalidAddresses finds addresses that can be an attack on the programs that read them: PD takes
// any text from a store that registers.
func invalidAddresses(d *inquiry) {
	for _, s := range d.all {
		if s.InvalidAddress != "" {
			d.problem("PD has an address of %s that is not host:port; ebb does not use it", s).on(s).
				why("stores: %s", s.InvalidAddress).
				do("find out which process registered the store, and who can reach PD: " + d.ebb("display"))
		}
	}
}

// returnedStores finds old TiKVs that have joined again, after PD dropped their Tombstone record.
// Where a majority of old replicas is back, they elect leaders of their own.
func returnedStores(d *inquiry) {
	for _, s := range d.all {
		if leaders, back := d.Returned[s.ID]; back {
			d.problem("%s", Returned(s, leaders)).on(s).
				why("stores: %s, started %s; it reports that it leads %s", s.StateName,
					s.StartTime.UTC().Format(time.RFC3339), regions(leaders)).
				do(TakeOut(s, leaders, d.flags()))
		}
	}
}

// Returned says of a store that it was removed and is back.
func Returned(s *cluster.Store, leaders int) string {
	text := s.String() + " was removed from the cluster and is back with its old data"
	if leaders > s.LeaderCount {
		text += ": it leads " + regions(leaders) + " beside the real leaders, and what is written there is lost"
	}

	return text
}

// TakeOut returns the command for a removed store that is back. One that leads Regions beside the
// real leaders has to stop at once. From another one PD moves the Regions that it placed there.
func TakeOut(s *cluster.Store, leaders int, flags string) string {
	if leaders <= s.LeaderCount && s.RegionCount > 0 {
		return fmt.Sprintf("ebb scale-in %s -N %d", flags, s.ID)
	}

	return fmt.Sprintf("ebb fence %s -N %d", flags, s.ID)
}

// earlyTombstones finds Tombstone stores with peers. PD 9.0 and later decide by size, which is 0
// after a restart.
func earlyTombstones(d *inquiry) {
	for _, s := range d.all.that((*cluster.Store).Gone) {
		peers := d.stats.PeerCount[s.ID]
		if peers == 0 {
			continue
		}

		early := d.EarlyTombstones[s.ID]
		early.Recovered = slices.Contains(d.snap.Recovered, s.ID)
		advice := early.Advice()
		if early.Regions == 0 && !early.Recovered { // they were not read, so any can need the store
			advice = cluster.KeepProcess
		}

		early.Regions = max(early.Regions, peers)

		f := d.problem("%s", early.Sentence(s)).on(s).about(early.Needed).
			why("stats/region: store_peer_count of store %d is %d", s.ID, peers).
			do(advice).
			risk("a process that was stopped cannot start again, since PD refuses a Tombstone store; its data can be the last copy")

		if d.isSubject(s.ID) {
			f.Blocked = peers
		}
	}
}

const dryRunIsSafe = "the dry run changes nothing; it says which Regions lose data"

// forcedStores finds stores that were deleted by force, which skips PD's checks.
func forcedStores(d *inquiry) {
	for _, s := range d.subjects {
		if !s.PhysicallyDestroyed || s.Gone() {
			continue
		}

		needy := d.held(placement.NoLeader, placement.NoMajority).on(s).regions()

		var f *draft
		switch {
		case !d.silent(s):
			f = d.problem("%s was deleted by force but still sends heartbeats", s).
				do("keep it running until its Regions have left: " + d.ebb("watch", s)).
				risk("stopping it now turns its Regions into lost copies")
		case needy.Count > 0:
			f = d.problem("%s was deleted by force, which cannot be undone, and %s its data", s,
				cluster.Agree(needy.Count, "Region", "needs", "need")).
				do("start "+s.String(), "if its data is lost for good: "+d.ebb("force-remove --dry-run", s)).
				risk(dryRunIsSafe)
		default:
			continue
		}

		f.on(s).holds(needy).why("stores: physically_destroyed is true; it %s", d.heartbeat(s))
	}
}

// hangingStores finds stores that keep their leaders and serve nothing: to hand over the lead
// needs the disk too. The other replicas elect leaders once the process has ended.
func hangingStores(d *inquiry) {
	for _, s := range d.having(cluster.Hanging, d.all) {
		f := d.problem("%s does not write: its disk hangs", s).on(s).why("stores: %s", slowness(s))
		f.Blocked = len(filter(d.Waits, func(w Wait) bool { return w.Store == s.ID && d.keeps(w) }))

		led := d.Led[s.ID]
		counted := led != nil
		if !counted {
			led = &Led{Regions: s.LeaderCount}
		}

		if led.Regions > 0 {
			f.Summary += ", and clients wait for " + regions(led.Regions)
		}

		if led.Bound.Count > 0 {
			f.about(led.Bound).why("%s no majority without this store", regionsHave(led.Bound.Count))
		}

		if !counted || led.Regions == 0 || led.Bound.Count > 0 {
			f.do("check the disk of " + s.String())
			continue
		}

		f.why("all of its Regions have a majority without this store, and elect another leader when its process ends")

		if d.inTopology(s) {
			f.do(d.ebb("fence", s))
		} else { // ebb cannot log in
			f.do("on " + hostOf(s) + ": end the process of the store with kill -9")
		}
	}
}

// slowness returns what PD shows of a slow store.
func slowness(s *cluster.Store) string {
	text := fmt.Sprintf("slow_score %d", s.SlowScore)
	if s.WriteLatency != nil {
		text += fmt.Sprintf(", a write takes %d ms", s.WriteLatency.Milliseconds())
	}

	return text
}

func hostOf(s *cluster.Store) string {
	host, _, _ := net.SplitHostPort(s.Address)
	return host
}

// cutOffStores finds stores that PD takes for well, though they are in no majority.
func cutOffStores(d *inquiry) {
	if d.snap.PDVersion != "" && !d.release.ReportsNetwork() {
		d.skip("PD " + d.snap.PDVersion + " does not report which stores reach each other: 8.5.5 and later")
	}

	for _, s := range d.having(cluster.CutOff, d.all) {
		witnesses := d.all.that(func(o *cluster.Store) bool { return o.Live(d.now) && o.NetworkSlowScore[s.ID] > 1 })
		d.problem("%s sends heartbeats to PD, but the other stores do not reach it: its replicas do not count", s).on(s).
			why("stores: network_slow_score for store %d is high on %s", s.ID, witnesses).
			do("check the network between " + s.String() + " and the other TiKV stores").
			risk("until then, another store that stops can take the majority from its Regions")
	}
}

func (d *inquiry) inTopology(s *cluster.Store) bool {
	return slices.ContainsFunc(d.Nodes, func(n Node) bool { return n.StoreID == s.ID })
}

const noTopology = "no topology was given"

// notInTopology finds stores that tiup does not know, as after a delete that PD refused.
func notInTopology(d *inquiry) {
	if d.Nodes == nil {
		d.skip(noTopology)
		return
	}

	extra := d.all.that(func(s *cluster.Store) bool { return !s.Gone() && !d.inTopology(s) })
	removed := d.having(cluster.Silent, extra.that(isUp).without(d.subjects...))
	if len(removed) > 0 {
		d.problem("%s %s removed without PD: not in the topology, and PD still waits for heartbeats", removed,
			removed.verb("was", "were")).
			on(removed...).whyEach(removed, d.heartbeat).do(d.takeOut(removed...))
	}

	if extra = extra.without(removed...); len(extra) == 0 {
		return
	}

	host, port, _ := net.SplitHostPort(extra[0].Address)
	way := d.ebb("scale-in", extra...)

	if unmatched := filter(d.Nodes, func(n Node) bool { return n.StoreID == 0 }); len(unmatched) > 0 {
		// An older file, or a machine with a new address: the store is in use.
		way = fmt.Sprintf(`if it is %s of the topology, which PD does not know, write "host: %s" there`,
			unmatched[0].ID, host)
	}

	portKey := "port"
	if extra[0].Engine() == cluster.TiFlash {
		portKey = "flash_service_port"
	}

	keep := fmt.Sprintf(`to keep it, add "- {host: %s, %s: %s}" and its directories to %s_servers in tiup's meta.yaml; no tiup command does that`,
		host, portKey, port, extra[0].Engine())

	d.note("%s not in the topology", extra.are()).on(extra...).whyEach(extra, d.heartbeat).do(way, keep)
}

// notPruned compares PD with the marks of tiup, which cleans up only what it has marked itself.
func notPruned(d *inquiry) {
	if d.Nodes == nil {
		d.skip(noTopology)
		return
	}

	var tombstones, back, unmarked storeList
	for _, n := range d.Nodes {
		switch s := d.snap.Store(n.StoreID); {
		case s == nil:
		case s.Gone():
			tombstones = append(tombstones, s)
		case isUp(s) && n.Offline && !d.isSubject(s.ID):
			back = append(back, s)
		case s.Leaving() && !n.Offline:
			unmarked = append(unmarked, s)
		}
	}

	if tombstones = d.unnamed(tombstones); len(tombstones) > 0 {
		d.note("%s Tombstone and can be pruned", tombstones.are()).on(tombstones...).
			why("stores: Tombstone").
			do(d.ebb("prune", tombstones...))
	}

	if back = d.unnamed(back); len(back) > 0 {
		d.warning("%s Up again, though the topology says that a scale-in has begun", back.are()).on(back...).
			why("stores: Up; topology: offline: true").
			do("take it out again: "+d.ebb("scale-in", back...), "keep it: "+d.ebb("cancel-offline", back...))
	}

	if len(unmarked) > 0 {
		d.note("the topology does not mark %s as offline, so tiup cluster prune will skip them", unmarked).on(unmarked...).
			why("stores: Offline; topology: no offline: true").
			do("when Tombstone: " + d.ebb("prune", unmarked...))
	}
}

// leadersOnLeaving finds stores that have to send much data: the leader makes the snapshots.
func leadersOnLeaving(d *inquiry) {
	const many = 20
	for _, s := range d.able(cluster.Lead, d.subjects) {
		t := d.tallyOf(s)
		var f *draft
		switch {
		case t.Leaders > 0 && d.snap.Has(s, cluster.Busy):
			f = d.warning("%s is overloaded (%s), and moving its Regions adds to that", s,
				strings.Join(d.snap.Load(s), ", ")).
				do("move its leaders away at once: " + d.ebb("scale-in --evict-leader", s)).
				risk("its leaders move to the other stores at once")
		case t.Leaders >= many && s.Leaving():
			f = d.note("%s still leads %d of its %s and has to send their data itself", s, t.Leaders,
				regions(t.Regions))
		default:
			continue
		}

		f.on(s).why("stores: leader_count %d, sending_snap_count %d", s.LeaderCount, s.SendingSnapCount)
	}
}
