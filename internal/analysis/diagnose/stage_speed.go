package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/movement"
	"ebb/internal/analysis/placement"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// CauseAddPeerLimit names the finding that the add-peer limits of its stores determine the speed.
const CauseAddPeerLimit = "add-peer-limit"

// speedStage checks for causes that delay Regions without blocking them.
var speedStage = stage{
	requirement: "PD moves the Regions at its usual speed",
	slows:       true,
	needs:       []cluster.Field{FieldRegions, cluster.FieldSchedule},
	causes: []Cause{
		{
			Name:  CauseAddPeerLimit,
			Title: "Store limits restrict the speed",
			check: checkAddPeerLimit,
		},
		{
			Name:  "remove-peer-limit",
			Title: "The remove-peer limit of a store being scaled in was lowered",
			check: checkRemovePeerLimit,
		},
		{
			Name:  "surplus-peers",
			Title: "A store must first remove surplus peers",
			check: checkSurplusPeers,
		},
		{
			Name:  "legacy-limits",
			Title: "Settings from before PD 5.3 slow down the scale-in",
			check: checkOldDefaults,
		},
		{
			Name:  "large-regions",
			Title: "Large Regions are slow to move",
			check: checkBigRegions,
		},
		{
			Name:  "down-peers",
			Title: "Regions have peers that are down",
			check: checkDownPeers,
		},
		{
			Name:  "pd-restarted",
			Title: "PD has just started",
			check: checkPDRestarted,
		},
	},
}

// isBelowStoreLimits reports whether Regions move at less than half the rate that the store limits allow.
func (a *analyzer) isBelowStoreLimits() bool {
	return a.movement.State == movement.Moving && a.movement.TimeLeft > 2*a.Forecast.MinDuration
}

// isReplicaLimitBottleneck reports whether replica-schedule-limit determines the speed. More operators do not help if
// the running ones wait for their stores, or if the measured rate is that of the store limits.
func (a *analyzer) isReplicaLimitBottleneck() bool {
	if a.movement.State != movement.Moving || !a.isReplicaLimitReached() || a.futileOperators() != nil {
		return false
	}

	slow := lists.Where(a.Running, func(op cluster.Operator) bool {
		return addsReplica(op) && a.operatorAge(op) >= movement.LongStep
	})
	areStoresSlow := 4*len(slow) >= a.schedule.ReplicaScheduleLimit // a few large Regions are always slow
	isMeasured := a.movement.TimeLeft > 0 && !a.movement.IsFromLimits

	return !areStoresSlow && (!isMeasured || a.isBelowStoreLimits())
}

// canStoreLimitsSetSpeed reports whether store limits could be read, and can determine the speed of the remaining Regions.
func (a *analyzer) canStoreLimitsSetSpeed() bool {
	if a.schedule.StoreLimitVersion == "v2" { // v2 adapts to store load (7.1 and later)
		a.skip("store-limit-version is v2: PD has no per-minute limits")
		return false
	}

	return a.remaining > 0 && a.require(cluster.FieldSchedule, cluster.FieldLimits) && !a.isReplicaLimitBottleneck()
}

// checkAddPeerLimit reports when the add-peer limits of the target stores determine the speed. If Regions
// move far more slowly than the limits allow, or not at all, the limits are not the cause.
func checkAddPeerLimit(a *analyzer) {
	least := a.Forecast.MinDuration
	slowest := a.Forecast.LimitBottleneck
	stores := a.stores(slowest.Stores...)

	crawls := least >= movement.StallThreshold*time.Duration(a.remaining) // less than a Region a minute
	if !a.canStoreLimitsSetSpeed() || least < time.Second || slowest.Leaving || slowest.Surplus || stores == nil ||
		(a.stalled || a.movement.State == movement.Paused) && !crawls {
		return
	}

	first := stores[0]
	limit := a.LimitOf(first).AddPeer
	usual := cluster.DefaultStoreLimit(first.Engine()).AddPeer

	f := a.report(warning, humanize.Inflect(len(stores),
		"store limit: %s {accepts|together accept} %s"), stores, slowest.Rate()).
		withEvidence("stores/limit: add-peer of store %d is %g", first.ID, limit)

	f.Stores, f.SpeedOnly = slowest.Stores, true

	if crawls && a.started {
		f.Result, f.Blocked = problem, a.remaining
		f.Variant, f.SpeedOnly = "near-zero", false
	}

	raise := func(stores storeList, rate float64) advice.Advice {
		return a.setLimitCommand(stores.filter(func(s *cluster.Store) bool {
			return a.Limits[s.ID].AddPeer > 0 && a.Limits[s.ID].AddPeer < rate
		}), rate, cluster.AddPeer)
	}

	switch {
	case crawls && limit < usual:
		f.withAdvice(raise(a.staying.withEngine(first.Engine()), usual))
	case a.isBelowStoreLimits() && len(a.Pauses) == 0: // the pause of another store lowers the rate too
		f.Summary += "; the actual rate is lower, so the target stores are the bottleneck"
		f.withAdvicef("check the disk, CPU and network of %s", stores)
	case a.Tuned, a.movement.State == movement.Drained:
	case !a.release.HasLimitTTL(): // ebb tune does not change the limits
		f.withAdvice(raise(stores, 2*limit)).
			withDanger(fmt.Sprintf("%s; the limit stays until you restore it to %.0f",
				moreLoad, limit))

	default:
		f.withAdvice(a.command(advice.Tune).With(advice.Speed("auto")).Advice()).
			withDanger(moreLoad + "; ebb lowers the limits if write latency rises")
	}
}

// setLimitCommand returns a single shell command that sets the limit of all the stores.
func (a *analyzer) setLimitCommand(stores storeList, rate float64, kind cluster.LimitType) advice.Advice {
	if len(stores) == 1 {
		return a.pdctl("store limit %d %.0f %s", stores[0].ID, rate, kind)
	}

	return advice.New("for id in %s; do %v", humanize.Join(stores.ids(), " "), a.pdctl("store limit $id %.0f %s; done", rate, kind))
}

// checkRemovePeerLimit reports leaving stores whose remove-peer limit is the bottleneck.
func checkRemovePeerLimit(a *analyzer) {
	slowest := a.Forecast.LimitBottleneck
	if !a.canStoreLimitsSetSpeed() || !slowest.Leaving || a.Pauses[cmp.Or(slowest.Stores...)] != "" {
		return
	}

	low := a.stores(slowest.Stores...)

	a.reportStores(warning, low, a.describeHeartbeat,
		"the remove-peer limit of %s is %.0f, although PD lifted it when the scale-in started",
		a.Limits[cmp.Or(slowest.Stores...)].RemovePeer).
		speedOnly().
		withEvidence("stores/limit: someone has set the limit since, for this store or for all stores (pd#7091)").
		withAdvice(a.setLimitCommand(low, cluster.LimitUnlimited, cluster.RemovePeer))
}

// checkSurplusPeers reports a remaining store whose remove-peer limit is the bottleneck, because it holds
// peers that no placement rule requires.
func checkSurplusPeers(a *analyzer) {
	slowest := a.Forecast.LimitBottleneck
	if !a.canStoreLimitsSetSpeed() || !slowest.Surplus {
		return
	}

	// A limit that allows a Region a minute does not explain a stall.
	if a.stalled && slowest.PerMinute() >= 1 {
		return
	}

	stores := a.stores(slowest.Stores...)
	limit := a.Limits[slowest.Stores[0]]

	f := a.reportStores(warning, stores, a.describeHeartbeat,
		"%s must first remove its surplus peers of %s; its remove-peer limit allows %s",
		regions(slowest.Regions), slowest.Rate()).
		speedOnly().
		withEvidence("stores/limit: remove-peer of store %d is %g", slowest.Stores[0], limit.RemovePeer)

	if a.stalled && a.planned == nil { // a limit must not refuse a new scale-in
		f.Blocked = slowest.Regions
	}

	rate := max(2*limit.RemovePeer, limit.AddPeer, cluster.DefaultStoreLimit(cluster.TiKV).RemovePeer)
	f.withAdvice(a.setLimitCommand(stores, rate, cluster.RemovePeer)).
		withDanger(fmt.Sprintf("the limit stays until you restore it to %g", limit.RemovePeer))
}

// checkOldDefaults reports old default settings retained by a cluster upgraded from before 5.3.
func checkOldDefaults(a *analyzer) {
	var (
		commands []advice.Advice
		facts    []string
	)

	old := func(is bool, setting string, value any, usual string) {
		if is {
			facts = append(facts, fmt.Sprintf("config/schedule: %s is %v, the default is %s",
				setting, value, usual))

			commands = append(commands, a.pdctl("config set %s %s", setting, usual))
		}
	}

	snapshots := a.schedule.MaxSnapshotCount
	pending := a.schedule.MaxPendingPeerCount
	patrol := a.schedule.PatrolRegionInterval

	old(snapshots > 0 && snapshots <= 3, "max-snapshot-count", snapshots, "64")
	old(pending > 0 && pending <= 16, "max-pending-peer-count", pending, "64")
	old(patrol >= 100*time.Millisecond, "patrol-region-interval", patrol, "10ms")

	if facts != nil && a.remaining > 0 {
		f := a.report(warning, "settings from before PD 5.3 slow down the scale-in").
			speedOnly().
			withAdvice(advice.Join(commands, "; ")).
			withDanger(moreLoad)

		f.Evidence = facts
	}
}

// checkBigRegions reports Regions whose move can take hours and restarts after a failure. PD's step
// timeout is six seconds per MiB (6.1.4 and later).
func checkBigRegions(a *analyzer) {
	a.reportRegions(warning, a.Big, "%s {is|are} much larger than usual: 1 GiB or more").
		speedOnly().
		withAdvicef("split the Region first: %v", a.pdctl("operator add split-region %d --policy=scan",
			cmp.Or(a.Big.Examples...))).
		withDanger("TiKV scans the whole Region to find the split key")
}

// checkDownPeers reports Regions that are blocked by another of their peers, or are one failure away from
// losing quorum.
func checkDownPeers(a *analyzer) {
	if waiting := a.blocked.countRegions(placement.OtherPeer); waiting.Count > 0 {
		f := a.reportRegions(warning, waiting,
			"%s {is|are} waiting for another replica that PD considers down or lagging").
			withAdvicef("if the same Regions are still waiting in five minutes, %s", searchLogsAdvice(waiting))

		for _, h := range a.blocked {
			f.awaited = lists.AppendNew(f.awaited, a.stores(h.Awaited...)...)
		}

		return
	}

	a.reportRegions(note, a.Fragile,
		"%s {has|have} another replica that is down; start its store before another store stops").
		withEvidence("PD never replaces a down peer on a store that is Up (pd#10778)").
		withBlocked(0)
}

// isPDStarting reports whether the PD leader may still be collecting heartbeats before it schedules. A
// move since its start proves otherwise.
func (a *analyzer) isPDStarting() bool {
	for _, t := range a.tracks {
		if t.HasMovedSince(a.PDStarted) {
			return false
		}
	}

	return a.ReadAt.Sub(a.PDStarted) < cluster.CollectTimeout
}

// mayAwaitRegions reports whether the PD leader is starting, and has not scheduled anything yet. Its schedulers and
// checkers start together (Coordinator.Run in pkg/schedule/coordinator.go, 8.1).
func (a *analyzer) mayAwaitRegions() bool {
	return a.isPDStarting() && !slices.ContainsFunc(slices.Concat(a.Running, a.Records), func(op cluster.Operator) bool {
		return op.CreatedAt.After(a.PDStarted) && (strings.HasPrefix(op.Desc, "balance-") || replacesPeer(op))
	})
}

func checkPDRestarted(a *analyzer) {
	if !a.require(fieldStatus) || !a.mayAwaitRegions() || a.remaining == 0 ||
		slices.ContainsFunc(a.Running, a.drainsSubject) {
		return
	}

	f := a.report(warning,
		"the PD leader started %s ago: it does not schedule until most Regions have reported, for up to 5 minutes",
		humanize.FormatDuration(max(a.ReadAt.Sub(a.PDStarted), 0))).
		speedOnly().
		withEvidence("status: start_timestamp %s", a.PDStarted.UTC().Format("15:04:05Z")).
		withAdvicef("wait, then check again")

	if a.stalled {
		f.Blocked = a.remaining
	}
}
