package diagnose

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/finding"
	"ebb/internal/placement"
)

// speedGate lets every Region pass, but not at once.
var speedGate = gate{
	open:  "PD moves the Regions at its usual speed",
	slows: true,
	causes: []Cause{
		{
			ID:        "D03",
			Name:      "add-peer-limit",
			Title:     "Store limits set the speed",
			certainty: finding.Likely,
			find:      addPeerLimit,
		},
		{
			ID:    "P06",
			Name:  "remove-peer-limit",
			Title: "The remove-peer limit of a store being scaled in was lowered",
			find:  removePeerLimit,
		},
		{
			ID:    "P08",
			Name:  "old-limits",
			Title: "Settings from before PD 5.3 slow down the scale-in",
			Needs: readings{cluster.FieldSchedule},
			find:  oldLimits,
		},
		{
			ID:        "D17",
			Name:      "big-regions",
			Title:     "Large Regions take long to move",
			Needs:     readings{FieldRegions},
			certainty: finding.Likely,
			find:      bigRegions,
		},
		{
			ID:        "P12",
			Name:      "down-peers",
			Title:     "Regions have peers that are down",
			Needs:     readings{FieldRegions},
			certainty: finding.Likely,
			find:      downPeers,
		},
		{
			ID:        "P23",
			Name:      "pd-restarted",
			Title:     "PD has just started",
			Needs:     readings{FieldPDStatus},
			certainty: finding.Possible,
			find:      pdRestarted,
		},
	},
}

// limited reports whether store limits apply to Regions that are left, and were read.
func (d *inquiry) limited() bool {
	if d.schedule.StoreLimitVersion == "v2" { // it goes by the load of the stores (7.1 and later)
		d.skip("store-limit-version is v2: PD has no limits per minute")
		return false
	}

	return d.remaining > 0 && d.need(cluster.FieldLimits)
}

// addPeerLimit looks at how many peers the stores may add that can take the Regions. Where these
// leave far more slowly than that, or not at all, the limits are not the cause.
func addPeerLimit(d *inquiry) {
	least, slowest := d.outlook.AtLeast, d.outlook.Slowest
	stores := d.stores(slowest.Stores...)

	crawls := least >= Standstill*time.Duration(d.remaining) // less than a Region a minute
	if !d.limited() || least < time.Second || slowest.Leaving || len(stores) == 0 || d.stands() && !crawls {
		return
	}

	first, limit := stores[0], d.snap.Limits[stores[0].ID].AddPeer

	f := d.warning("store limit: %s %s %s a minute", stores, stores.verb("takes", "together take"), slowest.Rate()).
		on(stores...).
		why("stores/limit: add-peer of store %d is %g", first.ID, limit)

	if crawls && d.begun() {
		f.Result, f.Blocked = finding.Problem, d.remaining
	}

	switch defaults := d.defaultLimits(); {
	case crawls && defaults != "":
		f.do(defaults)
	case d.movement.State == Moving && d.movement.Left > 2*least:
		f.Summary += " at most; only " + PerMinute(d.movement.PerSecond) + " move, so the stores that receive them set the speed"
		f.do("look at disk, CPU and network of " + stores.String())
	case d.Tuned:
	case d.release.Reached(26, 3) != cluster.No || !d.snap.TellsLatency(): // ebb tune leaves the limits alone then
		f.do(d.pdctl("store limit %d %.0f add-peer", first.ID, 2*limit)).
			risk(fmt.Sprintf("more load on stores that answer queries; PD keeps the limit until you set it back to %.0f",
				limit))
	default:
		f.do(d.ebb("tune apply")).
			risk("more load on stores that answer queries; it slows down when they answer slower")
	}
}

// defaultLimits returns the commands that give stores PD's default limit back, where theirs is
// lower.
func (d *inquiry) defaultLimits() string {
	var commands []string
	for _, engine := range []cluster.Engine{cluster.TiKV, cluster.TiFlash} {
		usual := cluster.DefaultStoreLimit(engine).AddPeer
		low := d.staying.of(engine).that(func(s *cluster.Store) bool {
			limit := d.snap.Limits[s.ID].AddPeer
			return limit > 0 && limit < usual
		})
		if len(low) > 0 {
			commands = append(commands, d.setLimit(low, usual, cluster.AddPeer))
		}
	}

	return strings.Join(commands, "; ")
}

// setLimit returns one command, however many stores there are.
func (d *inquiry) setLimit(stores storeList, rate float64, kind cluster.LimitType) string {
	if len(stores) == 1 {
		return d.pdctl("store limit %d %.0f %s", stores[0].ID, rate, kind)
	}

	return "for id in " + cluster.Join(stores.ids(), " ") + "; do " + d.pdctl("store limit $id %.0f %s", rate, kind) + "; done"
}

func removePeerLimit(d *inquiry) {
	low := d.subjects.that(func(s *cluster.Store) bool {
		limit, ok := d.snap.Limits[s.ID]
		return s.Leaving() && ok && limit.RemovePeer < cluster.LimitUnlimited
	})
	if !d.limited() || len(low) == 0 {
		return
	}

	f := d.note("the remove-peer limit of %s is %.0f; PD had removed this limit", low,
		d.snap.Limits[low[0].ID].RemovePeer).on(low...).
		why("stores/limit; setting the limit of all stores at once does that (pd#7091)").
		do(d.setLimit(low, cluster.LimitUnlimited, cluster.RemovePeer))

	if d.outlook.Slowest.Leaving { // and not the add-peer limits of the others
		f.Result = finding.Warning
	}
}

// oldLimits finds defaults that a cluster keeps if it was upgraded from before 5.3.
func oldLimits(d *inquiry) {
	var commands, facts []string
	old := func(is bool, setting string, value any, usual string) {
		if is {
			facts = append(facts, fmt.Sprintf("config/schedule: %s is %v, the default is %s", setting, value, usual))
			commands = append(commands, d.pdctl("config set %s %s", setting, usual))
		}
	}

	snapshots, pending, patrol := d.schedule.MaxSnapshotCount, d.schedule.MaxPendingPeerCount, d.schedule.PatrolRegionInterval
	old(snapshots > 0 && snapshots <= 3, "max-snapshot-count", snapshots, "64")
	old(pending > 0 && pending <= 16, "max-pending-peer-count", pending, "64")
	old(patrol >= 100*time.Millisecond, "patrol-region-interval", patrol, "10ms")

	if len(facts) > 0 && d.remaining > 0 {
		f := d.warning("settings from before PD 5.3 slow down the scale-in").
			do(strings.Join(commands, "; ")).
			risk("more snapshots at once on stores that answer queries")
		f.Evidence = facts
	}
}

// bigRegions finds Regions that take hours, and are done over when they fail: PD gives a step six
// seconds for each MiB (6.1.4 and later).
func bigRegions(d *inquiry) {
	big := d.counted(func(t Tally) cluster.RegionCount { return t.Big })
	if big.Count == 0 {
		return
	}

	t := d.tallyOf(slices.MaxFunc(d.subjects, func(a, b *cluster.Store) int {
		return int(d.tallyOf(a).LargestMiB - d.tallyOf(b).LargestMiB)
	}))

	d.warning("%s far bigger than usual, up to %s", cluster.Agree(big.Count, "Region", "is", "are"),
		cluster.FormatMiB(t.LargestMiB)).holds(big).
		why("regions/store: approximate_size of Region %d is %d MiB", t.Largest, t.LargestMiB).
		do("split it first: " + d.pdctl("operator add split-region %d --policy=scan", t.Largest)).
		risk("reads the whole Region once to find the middle")
}

// downPeers finds Regions that wait for another of their peers, or are one failure from losing
// their majority.
func downPeers(d *inquiry) {
	waiting := d.held(placement.OtherPeer).regions()
	fragile := d.counted(func(t Tally) cluster.RegionCount { return t.Fragile })
	switch {
	case waiting.Count > 0:
		d.warning("%s for another replica of the same Region, which is down or not up to date",
			cluster.Agree(waiting.Count, "Region", "waits", "wait")).holds(waiting).
			why("regions/store: down_peers, pending_peers of Region %s", waiting).
			do("if the same Regions still wait in five minutes, " + searchLogs(waiting))
	case fragile.Count > 0:
		d.note("%s another replica that is down; start its store before another store stops",
			regionsHave(fragile.Count)).about(fragile).
			why("regions/store: down_peers of Region %s", fragile).
			why("PD never replaces a down peer on a store that is Up (pd#10778)")
	}
}

// starting reports whether PD's leader may not have heard enough yet to move anything. What has
// moved shows that it has.
func (d *inquiry) starting() bool {
	if d.PDStatus == nil || d.now.Sub(d.PDStatus.StartTime) >= cluster.CollectTimeout {
		return false
	}

	for _, t := range d.tracks {
		if t.left && !t.since.Before(d.PDStatus.StartTime) {
			return false
		}
	}

	return true
}

func pdRestarted(d *inquiry) {
	if !d.starting() || d.remaining == 0 || slices.ContainsFunc(d.Running, d.movesOff) {
		return
	}

	started := d.PDStatus.StartTime

	f := d.warning("the PD leader started %s ago: it moves no Region until most have reported to it, 5 minutes at most",
		cluster.FormatDuration(max(d.now.Sub(started), 0))).
		why("status: start_timestamp %s", started.UTC().Format("15:04:05Z")).
		do("wait, and look again")

	if d.stands() {
		f.Blocked = d.remaining
	}
}
