package diagnose

import (
	"fmt"
	"slices"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/finding"
	"ebb/internal/placement"
)

// This file has all that is said of a store without heartbeats: why it is silent, what becomes
// of its replicas, and what brings it back.

const needNotStart = "; PD copies its Regions from their other replicas, so it need not be started"

// silent reports whether a store has stopped sending heartbeats, or has sent none yet.
func (ev *Evidence) silent(s *cluster.Store) bool {
	return ev.Snapshot.Has(s, cluster.Silent) || ev.Snapshot.Has(s, cluster.Unheard)
}

// heartbeat returns the state of a store, and how long it has been silent.
func (d *inquiry) heartbeat(s *cluster.Store) string {
	text := "is " + s.StateName + ", "
	if age, ok := s.HeartbeatAge(d.now); ok {
		return text + "last heartbeat " + age.Round(time.Second).String() + " ago"
	}

	if s.Unheard() {
		return text + "no heartbeat yet"
	}

	return text + "time of the last heartbeat not known"
}

// whySilent adds the last heartbeats of some stores, and why their hosts could not tell more.
func (d *inquiry) whySilent(f *draft, stores storeList) *draft {
	f.on(stores...).whyEach(stores, d.heartbeat)

	for _, s := range stores {
		if err := d.Hosts[s.ID].Err; err != "" {
			return f.why("ssh: %s", err)
		}
	}

	return f
}

// ailingStores finds the stores whose hosts know why they are silent.
func ailingStores(d *inquiry) {
	if len(d.Hosts) == 0 {
		d.skip("PD receives heartbeats from every store")
	}

	recovered := d.snap.Recovered
	for _, told := range Silent(d.Hosts, d.flags()) {
		stores, first := d.stores(told.Stores...), told.Stores[0]
		f := d.problem("%s", told.Summary).risk(told.Danger)
		f.Evidence = told.Evidence
		d.whySilent(f, stores)

		host, next := d.Hosts[first], told.Next
		switch up := stores.that(isUp); {
		case d.snap.UnsafeRecovery != "" && (len(recovered) == 0 || slices.Contains(recovered, first)):
			next = "keep it off: an unsafe recovery is removing dead stores"
		case d.snap.UnsafeRecovery != "":
			f.why("an unsafe recovery waits for it")
		case d.outage():
		case len(up) == 0:
			f.Result, f.Summary, next = finding.Note, f.Summary+needNotStart, ""
		case host.Damaged() && d.allSurvive():
			f.why("every Region has a live majority without it, so its data is not needed").risk(showsPlan)
			next = d.takeOut(stores...) + " --prune"
		default:
			f.why("%s", d.replacing(up))
		}

		f.do(next)
	}
}

// outage reports whether some Regions cannot be used.
func (d *inquiry) outage() bool {
	return d.Lost.Count > 0 || len(d.held(placement.NoLeader, placement.NoMajority)) > 0
}

// allSurvive reports whether each Region was seen to have a live majority. Where some could not be
// judged, a dead store can have the last copy of them.
func (d *inquiry) allSurvive() bool {
	unclear := holdList(d.Dead).because(placement.NoLeader, placement.NoMajority, placement.MajorityUnknown,
		placement.Unknown)
	return len(unclear) == 0 && d.wasRead(FieldRegions, FieldRegionGaps, FieldPDStatus)
}

// silentStores finds the silent stores that nothing else speaks of, other than those just named.
// They hold no Region back.
func (d *inquiry) silentStores(named storeList) {
	if d.snap.UnsafeRecovery != "" {
		return // to start one can be wrong now
	}

	untold := d.unnamed(d.all.that(d.silent).without(named...)).that(func(s *cluster.Store) bool {
		return d.cureOf(s) == ""
	})

	staying := untold.that(isUp).without(d.subjects...)

	if dead := d.having(cluster.Silent, staying); len(dead) > 0 {
		f := d.warning("%s %s no heartbeats; %s", dead, dead.verb("sends", "send"), d.replacing(dead))
		d.whySilent(f, dead).do("start "+dead.String(), "if the host is permanently lost: "+d.takeOut(dead[0]))
	}

	if unheard := d.having(cluster.Unheard, staying); len(unheard) > 0 {
		next := "wait half a minute, and look again"
		if started := unheard[0].StartTime; !started.IsZero() && d.now.Sub(started) > time.Minute {
			next = fmt.Sprintf("look at the log of %s: it started %s ago", unheard[0],
				cluster.FormatDuration(d.now.Sub(started)))
		}

		d.whySilent(d.warning("this PD leader has received no heartbeat yet from %s", unheard), unheard).do(next)
	}

	for _, s := range untold {
		if s.Leaving() && d.isSubject(s.ID) && !s.PhysicallyDestroyed && d.tallyOf(s).Regions > 0 {
			d.whySilent(d.note("%s sends no heartbeats%s", s, needNotStart), storeList{s})
		}
	}
}

// replacing says whether PD can place the replicas of dead stores elsewhere, and when.
func (d *inquiry) replacing(dead storeList) string {
	holds := holdList(d.Dead).on(dead...)
	stuck := holds.because(placement.NoTarget)
	replicas := cluster.Plural(holds.regions().Count, "replica")
	missing := cluster.Agree(stuck.missing(), "store", "is", "are") + " missing"

	var wait time.Duration

	listed := 0
	for _, s := range dead {
		wait, listed = max(wait, d.untilDown(s)), listed+s.RegionCount
	}

	judged := len(holds) > 0 && d.wasRead(placementNeeds...) && d.wasRead(FieldRegions, cluster.FieldSchedule)
	switch stopped := d.snap.Stopped(); {
	case !judged && listed > 0:
		return "its " + cluster.Agree(listed, "replica", "is", "are") + " down"
	case len(holds) == 0:
		return "no Region has a replica there"
	case stopped != "":
		return "PD does not replace its " + replicas + ": " + stopped
	case len(stuck) == len(holds):
		return "PD cannot replace its " + replicas + ": " + missing
	case len(stuck) > 0:
		return fmt.Sprintf("PD cannot replace %d of its %s: %s", stuck.regions().Count, replicas, missing)
	case wait == 0:
		return "PD is replacing its " + replicas
	}

	return fmt.Sprintf("PD replaces its %s in %d min", replicas, (wait+time.Minute-1)/time.Minute)
}

// untilDown returns how long PD still waits for a silent store.
func (d *inquiry) untilDown(s *cluster.Store) time.Duration {
	age, _ := s.HeartbeatAge(d.now)
	return max(0, d.schedule.MaxStoreDownTime-age)
}

// cureOf returns what the host of a silent store calls for, "" if it did not tell.
func (d *inquiry) cureOf(s *cluster.Store) string {
	for _, told := range Silent(map[cluster.StoreID]Host{s.ID: d.Hosts[s.ID]}, d.flags()) {
		return told.Hint()
	}

	return ""
}

// revive returns the ways to bring silent stores back, the soonest first.
func (d *inquiry) revive(stores storeList) (ways []string) {
	var untold storeList
	for _, s := range stores {
		switch cure := d.cureOf(s); {
		case cure == "":
			untold = append(untold, s)
		case len(stores) == 1:
			ways = append(ways, cure)
		case len(ways) < cluster.MaxExamples:
			ways = append(ways, fmt.Sprintf("store %d: %s", s.ID, cure))
		}
	}

	if len(d.having(cluster.Silent, untold)) > 0 {
		ways = append(ways, "start "+untold.String())
	} else if len(untold) > 0 {
		ways = append(ways, "wait for the first heartbeat of "+untold.String())
	}

	slices.SortStableFunc(ways, sooner)

	return ways
}

// takeOut returns the command that takes stores out. PD refuses it where fewer stores than
// replicas would be Up, and counts dead ones among these (ErrStoresNotEnough, 4.0 to master).
func (d *inquiry) takeOut(stores ...*cluster.Store) string {
	command := d.ebb("scale-in", stores...)
	if len(d.staying.of(cluster.TiKV).without(stores...)) < d.replication.MaxReplicas {
		return "add a TiKV store, then: " + command
	}

	return command
}
