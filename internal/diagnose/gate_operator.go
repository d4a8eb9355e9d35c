package diagnose

import (
	"fmt"
	"slices"

	"ebb/internal/cluster"
	"ebb/internal/finding"
	"ebb/internal/placement"
)

// standstillID is the last cause of all: the answer where the stores stand still, and every other
// gate is open.
const standstillID = "P20"

// operatorGate is closed for a Region whose operator does not end, or that gets none.
var operatorGate = gate{
	open:  "operators make progress",
	needs: readings{FieldOperators},
	causes: []Cause{
		{
			ID:        "D19",
			Name:      "dead-target",
			Title:     "Operators wait for a store that cannot do its part",
			certainty: finding.Likely,
			find:      futileOperators,
		},
		{
			ID:    standstillID,
			Name:  "slow-operators",
			Title: "Operators do not finish",
			find:  standstill,
		},
	},
}

// futileOperators finds operators that keep their Regions from any other until they time out, ten
// minutes to half an hour later (pd#11143).
func futileOperators(d *inquiry) {
	futile := d.futile()
	var all cluster.RegionCount
	var facts []string

	blocked := 0
	for _, group := range futile {
		operators := filter(d.Running, func(op cluster.Operator) bool {
			return slices.Contains(group.Regions, op.RegionID)
		})

		for i, op := range operators {
			all.Add(op.RegionID)

			if d.isSubject(group.Store) && d.Region == 0 || d.holdsSubject(op) {
				blocked++
			}

			if i == 0 {
				facts = append(facts, fmt.Sprintf("operators: Region %d: %s: %s", op.RegionID, op.Desc, stepOf(op)))
			}
		}
	}

	full := all.Count > 0 && d.saturated() && 2*all.Count >= d.replicaOperators()
	if full {
		blocked = d.remaining
	}

	if blocked == 0 {
		return
	}

	awaited := d.stores(futile[0].Store)

	state, next := "sends no heartbeats", "nothing: a scale-in cancels them"
	switch {
	case !futile[0].Dead:
		state, next = "gets no data from the other stores", d.withoutIgnored(awaited[0])
	case d.begun():
		next = "cancel them: " + d.ebb("scale-in", d.subjects.that((*cluster.Store).Leaving)...)
	}

	if full {
		state += "; PD starts no others meanwhile"
	}

	f := d.say(d.passing(blocked), "%s for %s, which %s", cluster.Agree(all.Count, "operator", "waits", "wait"),
		awaited, state).
		on(awaited...).about(all).
		do(next)

	f.Blocked, f.Evidence = blocked, facts
}

// holdsSubject reports whether an operator is for a Region that is asked about.
func (d *inquiry) holdsSubject(op cluster.Operator) bool {
	if d.Region != 0 {
		return op.RegionID == d.Region
	}

	return d.movesOff(op) || slices.ContainsFunc(d.Waits, func(w Wait) bool {
		return w.Region == op.RegionID && d.keeps(w)
	})
}

// withoutIgnored returns the way out where the others ignore a store: PD goes on choosing it until
// it leaves, or the others have started anew.
func (d *inquiry) withoutIgnored(s *cluster.Store) string {
	others := d.able(cluster.Vote, d.staying.of(cluster.TiKV)).that(func(other *cluster.Store) bool {
		return !slices.ContainsFunc(d.Waits, func(w Wait) bool { return w.Store == other.ID && d.ignored(w) })
	})
	if d.isSubject(s.ID) || len(others) >= d.replication.MaxReplicas {
		return fmt.Sprintf("cancel them, and take store %d out as well: %s", s.ID, d.ebb("scale-in", s))
	}

	return fmt.Sprintf("restart the other TiKV stores, one after the other; they ignore store %d until then", s.ID)
}

// standstill says what the oldest operators wait for, or that there are none.
func standstill(d *inquiry) {
	if !d.stands() || !d.need(FieldOperators) {
		return
	}

	switch waits := d.standing(); {
	case len(waits) > 0:
		d.slowOperators(waits)
	case d.starting():
	case d.remaining == 0:
		d.problem("no Region is left, and PD does not set Tombstone").
			why("stores: Offline, region_count 0").
			do("look for errors in the log of PD's leader")
	default:
		d.noOperator()
	}
}

// standing returns the operators that keep the stores which stand still: those on their Regions,
// and all where PD starts no others meanwhile.
func (d *inquiry) standing() []Wait {
	return filter(d.Waits, func(w Wait) bool {
		return d.saturated() || slices.ContainsFunc(w.Peers, func(id cluster.StoreID) bool {
			return slices.Contains(d.movement.Stores, id)
		})
	})
}

// slowOperators speaks of the operators that wait for the same thing from the same store, where
// most do.
func (d *inquiry) slowOperators(all []Wait) {
	var waits []Wait
	for _, w := range all {
		if alike := filter(all, func(o Wait) bool {
			return o.Store == w.Store && o.Data == w.Data
		}); len(alike) > len(waits) {
			waits = alike
		}
	}

	n, first := len(waits), waits[0]
	store := d.stores(first.Store)

	those := fmt.Sprintf("%d of their Regions", n)
	if len(all) == 1 {
		those = "Region " + first.Region.String()
	}

	f := d.problem("%s not end; ", cluster.Agree(len(all), "operator", "does", "do")).on(store...)
	f.Blocked = d.remaining

	var examples cluster.RegionCount
	for _, w := range waits[:min(n, few)] {
		examples.Add(w.Region)
		f.why("operators: Region %d has been waiting for %s: %s", w.Region, cluster.FormatDuration(w.For), w.Step)
	}

	f.about(examples)

	ledBy := those + cluster.Word(n, " is", " are") + " led by " + store.String()

	switch {
	case first.lead():
		f.Summary = cluster.Agree(n, "Region", "waits", "wait") + " for a new leader: PD has chosen " + store.String() + ", which has no data yet"
		f.do("let PD choose other stores: " + d.ebb("scale-in --evict-leader", d.subjects...))
	case first.Data:
		f.Summary += those + cluster.Word(n, " waits", " wait") + " for data on " + store.String()
		f.do("check disk and network of " + store.String())
	case 2*n < len(all):
		f.Summary += "the leaders of their Regions, on several stores, do not do what PD asks for"
		f.do("check the network between PD and the TiKV stores, then restart these one after the other")
	case len(all) <= few:
		f.Summary += ledBy
		f.do(searchLogs(examples) + ": a Region can have lost its majority")
	default:
		f.Summary += ledBy
		f.do("restart the TiKV of " + store.String()).risk("clients wait for some seconds until other stores lead its Regions")
	}
}

// few Regions that stand still have a trouble of their own; many have that of their store.
const few = 3

// noOperator says that PD does nothing for the Regions that are left.
func (d *inquiry) noOperator() {
	holds, free := holdList(d.outlook.Holds), d.held(placement.Waiting)
	f := d.problem("PD runs no operator for %s", d.share(holds)).about(holds.regions()).
		why("operators: %d run, none of them on these stores for more than %s", len(d.Running),
			cluster.FormatDuration(longStep))

	f.Blocked = d.remaining

	justMoved := slices.ContainsFunc(slices.Concat(d.Running, d.Records), func(op cluster.Operator) bool {
		return d.movedByHand(op) && d.now.Sub(op.CreatedAt) < Standstill
	})

	switch {
	case justMoved:
		f.do("wait a minute: a Region was moved by hand, after which PD goes on")
	case len(d.stuck()) > 0:
		f.holds(free.regions())
		f.Summary = "PD runs no operator for " + d.share(free) + ", though other stores can take " + them(f.Blocked)
		f.do("move one by hand, after which PD goes on: " + d.ebb("scale-in", d.stores(d.movement.Stores...)...))

		if !d.release.Has(cluster.Release{Major: 8, Minor: 5, Patch: 6}, cluster.Release{Major: 26, Minor: 3}) {
			f.why("after a store limit near 0 was raised, this PD needs that (pd#10108)")
		}
	default:
		if most := d.schedule.MaxPendingPeerCount; most > 0 && d.release.Known() && !d.release.AtLeast(8, 4) {
			f.why("a store with over %d pending peers gets no more, and PD shows their number since 8.4. To list them: %s",
				most, d.pdctl("region check pending-peer"))
		}

		way, danger := d.lastResort(holds)
		f.do(way).risk(danger)
	}
}

// lastResort returns the way forward where PD does nothing for some Regions, for no reason that it
// shows. Another PD leader helps only those that nothing holds. While a Region has no leader, it
// can make a store Tombstone too early; see [cluster.KeepPDLeader].
func (d *inquiry) lastResort(holds holdList) (way, danger string) {
	leaderless := d.outage() || len(holdList(d.Lacking).because(placement.NoLeader, placement.NoMajority)) > 0
	switch {
	case len(holds) == 0:
		return "look for errors in the log of PD's leader", ""
	case leaderless || len(holds.because(placement.Waiting)) == 0 || !d.wasRead(FieldRegions, FieldOperators):
		return searchLogs(holds.regions()), ""
	}

	return "let another PD lead: " + d.pdctl("member leader resign"), "PD moves no Region for up to 5 minutes after a change of its leader"
}

// movedByHand reports whether a person or ebb has asked for an operator that empties a subject.
func (d *inquiry) movedByHand(op cluster.Operator) bool {
	return op.Desc == "admin-move-peer" && d.movesOff(op)
}

// stuck returns the moves that make PD begin again. Before 8.5.6 it goes on with an old store
// limit until an operator for that store has ended (pd#10108). From 6.4 to 7.0 that does not
// help, and where it has not helped once, it will not either.
func (d *inquiry) stuck() []Move {
	tried := slices.ContainsFunc(d.Records, func(op cluster.Operator) bool {
		return d.movedByHand(op) && op.Status == "SUCCESS"
	})
	if tried || len(d.standing()) > 0 || d.release.AtLeast(6, 4) && !d.release.AtLeast(7, 1) {
		return nil
	}

	return d.Free
}
