package diagnose

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/liveness"
	"ebb/pdclient/cluster"
)

const second = time.Second

func scaleInJustStarted(f *fakePD) { f.past.StartedAt = noon.Add(-7 * second) }

// The headline reports progress from the first available source, then the blocking cause.
func TestHeadline(t *testing.T) {
	for _, e := range []example{
		given("records", `ok: 2.9 Regions per minute are leaving store 5; about 14 min remaining$`, regionMovedAgo(40*second),
			regionMovedAgo(20*second)),
		given("old records", `problem: store 5 has been stalled for 4 min: `, regionMovedAgo(5*minute), regionMovedAgo(4*minute)),
		given("an operator that does not end", `problem: store 5 has been stalled for 4 min: `,
			runningOperator(4*minute, toStore4)),
		given("begun from here", `ok: the scale-in of store 5 has just started$`, scaleInJustStarted),
		given("moves from before that", `ok: the scale-in of store 5 has just started`, scaleInJustStarted, regionMovedAgo(3*minute)),
		given("earlier readings", `problem: .* stalled for 2h00m: `, pastRegionCount(3*hour, 44), pastRegionCount(2*hour, 40)),
		given("a reading from long ago", `ok: no Region has left store 5 for 3s; check again`, pastRegionCount(9*hour, 1000)),
		given("a recent reading", `ok: 60 Regions per minute are leaving store 5`, pastRegionCount(50*second, 90)),
		given("a second look", `ok: 200 Regions per minute are leaving store 5`, func(f *fakePD) {
			f.later = []cluster.Store{{
				ID: 5, RegionCount: 490,
			}}
		}),
		given("empty", `ok: no Region is left on store 5`, singleRegionOn(1, 2, 3)),
		given("Tombstone", `ok: store 8 is Tombstone, and no Region has a peer on it$`, tombstoneStore8, plannedScaleIn(8)),
		given("the first gate", `problem: .*: the rule checker is paused`, noProgress, pausedCheckers("rule"), isolatedZones("ababc")),
		given("the gate that holds most", `problem: .*: 20 of 40 Regions can go only to`, noProgress, scheduleDenyLabel,
			pdVersion("v6.5.2"), fullStores(2, 3, 4)),
		given("harm comes first", `problem: 1 Region has no leader.*; store 5 has been stalled`, noProgress, schedulingHalted, lastRegionLeaderless),
		given("leaders not reported yet", `problem: .*: the PD leader started`, pdJustRestarted, regionMovedAgo(2*minute),
			singleRegionOn(5, 1, 2), lastRegionLeaderless),
		given("it is close", `inconclusive: cannot tell: space is tight: 3.8 GiB may not fit`, plannedScaleIn(5),
			spareBytes(1<<30, 1, 2, 3, 4)),
		given("not read", `inconclusive: cannot tell: 3 checks could not run$`, plannedScaleIn(5), unreadLimits),
	} {
		r := Run(newHealthyCluster(5, 40).collect(t, e.edits...))
		if got := fmt.Sprint(r.Result, ": ", r.Headline); !regexp.MustCompile("^" + e.want).MatchString(got) {
			t.Errorf("%s: %s\nwant %s", e.name, got, e.want)
		}
	}
}

// Preflight checks fail only for causes that would keep Regions on the store.
func TestPreflightChecks(t *testing.T) {
	const stuck = ` problem stuck-regions`
	for _, e := range []example{
		given("healthy", `ok`),
		given("a peer too few", `ok`, addRegionOn(5, 1)),
		given("a peer too many", `ok`, addRegionOn(5, 1, 2, 3)),
		given("half done for a moment", `ok`, addRegionOn(5, 1, 2, 3), lastRegionInJointState),
		given("others restart", `ok`, singleRegionOn(5, 1, 2), noHeartbeatFor(30*second, 3, 4)),
		given("another is dead", `ok dead-store note`, singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 4)),
		given("it fails to start", `ok process-failure warning ( dead-store \w+ )?$`, singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 5),
			hostProcess(5, liveness.Process{State: "activating", LastError: "BindFail"})),
		given("all are busy", `ok busy-targets warning`, busyStores(1, 2, 3, 4)),
		given("an early Tombstone", `ok early-tombstone warning`, tombstoneStore8, addRegionOn(8, 1, 2)),
		given("no list for the machine count", `ok shared-machine note $`, store2OnHost1, regionListFails(1)),
		given("another leaves too", `ok`, offlineStores(6), addRegionOn(6, 1, 2), lastRegionLeaderless),

		given("halted", `problem scheduling-halted`+stuck, schedulingHalted),
		given("no operators", `problem replica-schedule-limit`+stuck, operatorLimit(0)),
		given("paused", `problem checker-paused`+stuck, pausedCheckers("rule")),
		given("a recovery", `problem unsafe-recovery`+stuck, unsafeRecoveryRunning),
		given("no store may lead", `problem evict-leader problem $`, evictLeaderOn(1, 2, 3, 4), leadersOnOfflineStore),
		given("an unknown store, without rules", `problem orphan-peers`+stuck, noRules, addRegionOn(99, 1, 5)),
		given("no leader", `problem no-leader-or-majority`+stuck, lastRegionLeaderless),
		given("a forced store was never heard", `problem.* no-leader-or-majority`+stuck, singleRegionOn(4, 5, 1),
			editLastRegion(func(r *cluster.Region) { r.Leader = r.Peers[2] }),
			offlineStores(4), forceDeletedStores(4), noHeartbeatEver(4), noHeartbeatFor(hour, 5)),
		given("a majority is not known, and others are lost", `problem no-leader-or-majority`+stuck, singleRegionOn(5, 1, 1), addRegionOn(2, 3, 4),
			noHeartbeatFor(hour, 2, 3)),
		given("half done for minutes", `problem stuck-conf-change`+stuck, singleRegionOn(5, 1, 2), lastRegionInJointState, runningOperator(75*second, "")),
		given("too few stores", `problem not-enough-stores problem $`, singleRegionOn(5, 1, 2), withoutStores(3, 4)),
		given("too few TiKV stores, and PD counts TiFlash", `problem not-enough-stores`+stuck, singleRegionOn(5, 1, 2), withoutStores(3),
			storeLabel("engine", "tiflash", 4)),
		given("too many leave", `problem concurrent-scale-in problem $`, singleRegionOn(5, 1, 2), withoutStores(3), offlineStores(4)),
		given("isolation", `problem labels-or-isolation`+stuck, isolatedZones("ababc")),
		given("the others are dead", `problem dead-store`+stuck, singleRegionOn(5, 1, 2), noHeartbeatFor(2*minute, 3, 4)),
		given("full", `problem low-space problem low-space`, spareBytes(1<<20, 1, 2, 3, 4)),
		given("another takes the room", `problem low-space problem low-space`, spareBytes(5<<30/4, 1, 2, 3, 4), offlineStores(6), func(f *fakePD) {
			for range 30 { // 40 Regions would fit, and 70 do not
				f.addRegion(6, 1, 2)
			}
		}),

		given("it hardly fits", `inconclusive low-space inconclusive low-space`, spareBytes(1<<30, 1, 2, 3, 4)),
		given("a gap, and others are lost", `inconclusive no-leader-or-majority warning .* no-leader-or-majority inconclusive stuck-regions$`, singleRegionOn(5, 1, 4),
			addRegionOn(2, 3, 4), storeLabel("a", "b", 6),
			noHeartbeatFor(hour, 2, 3), keyRangeGap),
		given("no list of another that leaves", `inconclusive no-leader-or-majority inconclusive stuck-regions$`, offlineStores(6), regionListFails(6)),
		given("the list breaks off", `inconclusive no-leader-or-majority inconclusive stuck-regions$`, func(f *fakePD) { f.cutAt = 3 }),
	} {
		list := Run(newHealthyCluster(5, 40).collect(t, append(e.edits, plannedScaleIn(5))...)).PreflightChecks()
		got := finding.Verdict(list).String()
		for _, f := range list {
			if f.Result != finding.OK {
				got += fmt.Sprint(" ", f.Name, " ", f.Result, " ", f.Risk)
			}
		}

		if !regexp.MustCompile("^" + e.want).MatchString(got) {
			t.Errorf("%s: %s\nwant %s", e.name, got, e.want)
		}
	}
}

func TestLimitsThatStopOneStoreRefuseTheNext(t *testing.T) {
	asked := func(f *fakePD) { f.subjects = []id{4, 5} }
	list := Run(newHealthyCluster(5, 40).collect(t, singleRegionOn(5, 1, 2), noProgress, addPeerLimit(0.001, 1, 2, 3, 4), asked)).PreflightChecks()
	if f := list[0]; f.Name != "add-peer-limit" || f.Result != finding.Problem || f.Risk != RiskStuckRegions {
		t.Errorf("the first finding is %+v", f)
	}
}

// A new store receives its first peers within milliseconds.
func TestStoreThatJoinsDuringTheDiagnosisHasNoOrphans(t *testing.T) {
	joins := func(f *fakePD) {
		joined := f.snap.Stores[0]
		joined.ID, joined.Address = 99, "10.0.1.99:20160"
		f.later = []cluster.Store{joined}
	}

	for _, f := range Run(newHealthyCluster(5, 40).collect(t, addRegionOn(1, 2, 99), joins)).Causes {
		if f.Name == "orphan-peers" {
			t.Errorf("got the finding %q", f.Summary)
		}
	}
}

func TestSlowScaleInHasOneBottleneck(t *testing.T) {
	slowly := []edit{operatorLimit(1), regionMovedAgo(2 * second), regionMovedAgo(40 * second), regionMovedAgo(78 * second)}

	for _, e := range []example{
		given("operators finish quickly", "replica-schedule-limit", runningOperator(second, toStore4)),
		given("operators wait for the target store", "add-peer-limit", runningOperator(45*second, toStore4)),
		given("the store limits allow no more", "add-peer-limit", runningOperator(second, toStore4), addPeerLimit(0.5, 1, 2, 3, 4)),
	} {
		var got []string

		for _, f := range Run(newHealthyCluster(5, 40).collect(t, slices.Concat(slowly, e.edits)...)).Causes {
			if f.SpeedOnly {
				got = append(got, f.Name)
			}
		}

		if !slices.Equal(got, []string{e.want}) {
			t.Errorf("%s: the bottlenecks are %v, want %s", e.name, got, e.want)
		}
	}
}
