package diagnose

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/machine"
	"ebb/internal/analysis/movement"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// example is the expected finding for one cause. By default, store 5 of five is leaving with 40 Regions.
type example struct {
	name  string // begins with the id of the cause
	want  string // a pattern for "result, blocked Regions: summary => next"
	edits []edit
}

func given(name, want string, edits ...edit) example { return example{name, want, edits} }

const minute, hour = time.Minute, time.Hour

var examples = []example{
	// Conditions of stores.
	given("no-leader-or-majority the only copy was deleted by force",
		`problem 1: 1 Region has lost .* => start store 5 .*; or if the data is permanently lost.* ebb force-remove CLUSTER -N 5`,
		noHeartbeatFor(hour, 5), forceDeletedStores(5), addRegionOn(5)),
	given("early-force-delete still alive", `problem 0: .* still sends heartbeats => keep store 5 .* running`, forceDeletedStores(5)),
	given("early-force-delete dead, and not needed", `ok`, noHeartbeatFor(hour, 5), forceDeletedStores(5)),
	given("not-pruned a Tombstone", `note 0: .* can be pruned => ebb prune CLUSTER -N 8 --dry-run, then`, tombstoneStore8),
	given("not-pruned PD lacks Regions", `note 0: .* could not check .* => keep the data`, tombstoneStore8, keyRangeGap),
	given("not-pruned the peers are not counted", `note 0: .* could not check .* => keep the data`, tombstoneStore8,
		editEvidence(func(ev *Evidence) { ev.Unread[fieldStats] = "broken" })),
	given("not-pruned a Tombstone with a peer", `ok`, tombstoneStore8, addRegionOn(8, 1, 2)),
	given("not-pruned no mark of tiup", `note 0: .* prune will skip it`,
		editEvidence(func(ev *Evidence) { ev.Nodes[4].Offline = false })),
	given("not-pruned no topology", `n/a`, editEvidence(func(ev *Evidence) { ev.Nodes = nil })),
	given("remaining-leaders it leads many", `note 0: .* still leads 40 of its 40 Regions`, leadersOnOfflineStore),
	given("remaining-leaders under evict-leader", `ok`, leadersOnOfflineStore, evictLeaderOn(5)),
	given("remaining-leaders overloaded", `warning 0: .* overloaded, .* --evict-leader$`, addRegionOn(1, 5, 2), slowStore(5, 95, time.Second)),
	given("remaining-leaders only is_busy", `ok`, addRegionOn(1, 5, 2), busyStores(5)),
	given("remaining-leaders it catches up", `ok`, addRegionOn(1, 5, 2), busyStores(5),
		editStores(func(s *cluster.Store) { s.PendingPeerCount = 65 }, 5)),
	given("early-tombstone with a peer", `problem 0: PD reports store 8 .* but 1 Region still has a peer`, tombstoneStore8,
		addRegionOn(8, 1, 2)),
	given("early-tombstone empty", `ok`, tombstoneStore8),
	given("process-failure it runs", `problem 0: store 2 is running on h2, but PD`, noHeartbeatFor(hour, 2),
		hostProcess(2, liveness.Process{State: "active", Running: true})),
	given("process-failure it leaves", `note 0: .* do not need to start it => $`, noHeartbeatFor(hour, 5), hostProcess(5, liveness.Process{State: "inactive"})),
	given("process-failure it leaves, and its Regions are not read", `warning 0: .* was stopped at [^;]* => .*systemctl start`,
		noHeartbeatFor(hour, 5), regionListFails(5), hostProcess(5, liveness.Process{State: "inactive"})),
	given("dead-store it leaves, and PD lacks Regions", `note 0: store 5 \S+ sends no heartbeats => start store 5`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 5), keyRangeGap),
	given("dead-store too few stores would remain", `warning 0: .* add a TiKV store, then: check the scale-in with`,
		offlineStores(4), singleRegionOn(1, 2, 3), noHeartbeatFor(hour, 2)),
	given("dead-store a dead host", `warning .* permanently lost: .* ebb scale-in CLUSTER -N 2 --prune --cleanup=never$`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2)),
	given("dead-store a dead host, without a topology", `warning .* permanently lost: .* ebb check CLUSTER -N 2$`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2), editEvidence(func(ev *Evidence) { ev.Nodes = nil })),
	given("process-failure a dead disk", `problem .* => check the disk .*; or if the disk is dead: .* -N 2 --prune --cleanup=never$`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2), hostProcess(2, liveness.Process{State: "activating", LastError: "Input/output error"})),
	given("process-failure a dead disk, and PD lacks Regions", `problem .* => check the disk [^;]*$`, keyRangeGap,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2), hostProcess(2, liveness.Process{State: "activating", LastError: "Input/output error"})),
	given("process-failure a missing disk", `problem .* => on h2: mount .*; or if the disk is dead: .* -N 2 --prune --cleanup=never$`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2), hostProcess(2, liveness.Process{State: "activating", Unmounted: "/data"})),
	given("process-failure a reinstalled host", `problem .* => to remove the store: .* --prune --cleanup=never; or ebb force-remove`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2), hostProcess(2, liveness.Process{State: "not-found"})),
	given("process-failure its disk was replaced", `problem 0: .* => check the mounts, .* If the data is lost: ebb force-remove CLUSTER -N 2 --dry-run, then the same`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2), hostProcess(2, liveness.Process{State: "activating", LastError: "duplicated store address"})),
	given("process-failure the soonest cure first", `problem 0: store 3 is down`, noHeartbeatFor(hour, 2, 3),
		hostProcess(2, liveness.Process{State: "not-found"}), hostProcess(3, liveness.Process{State: "inactive"})),
	given("process-failure two on one machine", `problem .* => on h2: systemctl start tikv.service$`, noHeartbeatFor(hour, 2, 3),
		hostProcess(2, liveness.Process{State: "inactive"}), hostProcess(3, liveness.Process{State: "inactive", Name: "h2", Unit: "other.service"})),
	given("process-failure damaged, and not needed", `problem .* damaged => .* ebb check CLUSTER -N 2, then: ebb scale-in CLUSTER -N 2 --prune$`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2), hostProcess(2, liveness.Process{State: "activating", LastError: "Corruption"})),
	given("process-failure a damaged TiFlash without a target", `problem .* damaged => replace the TiFlash(?s:.*) -N 91 --prune\s4\. .* scale-out`,
		offlineTiFlashStore, noHeartbeatFor(hour, 91), hostProcess(91, liveness.Process{State: "activating", LastError: "Corruption"})),
	given("process-failure damaged, and PD lacks Regions", `problem .* damaged => keep its disk`, keyRangeGap,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2), hostProcess(2, liveness.Process{State: "activating", LastError: "Corruption"})),
	given("process-failure no reason in the log", `problem .* => see how its starts end. On h2: journalctl [^;]*$`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2), hostProcess(2, liveness.Process{State: "activating"})),
	given("process-failure an unknown error", `problem .* "the moon is full" => check the end of [^;]*$`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2), hostProcess(2, liveness.Process{State: "activating", LastError: "the moon is full"})),
	given("process-failure a wrong setting", `problem .* => correct the setting: tiup .* reload prod -N h2:1 --skip-restart; or if someone [^;]*$`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2),
		hostProcess(2, liveness.Process{State: "activating", Cluster: "prod", Node: "h2:1", LastError: "invalid configuration: x"})),
	given("process-failure a lost or moved Raft directory", `problem .* => on h2: check the mounts[^;]*$`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2), hostProcess(2, liveness.Process{State: "activating", LastError: "Cannot find raft data set"})),
	given("process-failure damaged only without its disk", `problem .* => on h2: mount .*; or if the disk is dead: .* --cleanup=never$`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2),
		hostProcess(2, liveness.Process{State: "activating", Unmounted: "/raft", LastError: "validate state fail"})),
	given("not-in-topology silent", `problem 0: store 2 .* but not from PD`, noHeartbeatFor(hour, 2), store2NotInTopology),
	given("not-in-topology alive", `note 0: .* -N 2; or to keep it, add .* meta.yaml`, store2NotInTopology),
	given("never-joined refused by PD", `problem 0: node h:1 of the topology is not in PD: it fails to start .* => upgrade .* ebb prune CLUSTER -N h:1`,
		editEvidence(func(ev *Evidence) {
			ev.Nodes = []TopologyNode{}
			ev.Unjoined = []liveness.UnjoinedNode{{
				Address: "h:1", Process: liveness.Process{Name: "h", State: "activating", LastError: "should compatible with version"},
			}}
		})),
	given("invalid-address a line break", `problem 0: .* address for store 2 `,
		editStores(func(s *cluster.Store) { s.InvalidAddress = `"a\nb"` }, 2)),
	given("service-down the only TSO server", `problem 0: no TSO server is running.* => .* tiup cluster start <cluster-name> -N 10.0.1.9:3379$`,
		editEvidence(func(ev *Evidence) {
			ev.Components = &machine.Cluster{NeedsTSO: true}
			ev.Components.Components = []machine.Component{{Role: machine.TSO, Node: "10.0.1.9:3379", State: machine.Down}}
		})),
	given("no-scheduling-server no fallback", `problem \d+: no scheduling server is running.* -R scheduling; or .* enable-scheduling-fallback true$`,
		editEvidence(func(ev *Evidence) { ev.Components = &machine.Cluster{NeedsScheduling: true} })),
	given("pd-cannot-write a frozen disk", `warning 0: PD member pd-2 responds, but cannot write`,
		editEvidence(func(ev *Evidence) { ev.Unwritable, ev.MembersProbed = []string{"pd-2"}, true })),
	given("no-contact-with-pd a frozen PD member", `inconclusive \d+: .* stores 1, 2 and 3, which are running; .* PD member pd-2 completed no test write => .* pd health`,
		noHeartbeatFor(minute, 1, 2, 3), respondingStores(1, 2, 3), editEvidence(func(ev *Evidence) { ev.Unwritable = []string{"pd-2"} })),
	given("no-contact-with-pd one store", `problem \d+: .* which is running; likely cause: the network .* => check the network`,
		noHeartbeatFor(hour, 2), respondingStores(2)),
	given("no-leader-or-majority the stores respond", `inconclusive`, noHeartbeatFor(minute, 1, 2, 3), respondingStores(1, 2, 3)),
	given("no-leader-or-majority two are dead, and one responds", `problem .* lost the majority .* => start stores 1 and 2; or check the network [^;]*$`,
		singleRegionOn(3, 1, 2), noHeartbeatFor(hour, 1, 2, 3), respondingStores(3)),
	given("hanging-disk a Region needs a store that may be dead", `problem 0: .* => check the disk`, hungStore2, singleRegionOn(1, 2, 3),
		noHeartbeatFor(hour, 3), respondingStores(3)),
	given("pd-near-quota at 85%", `warning 0: PD's database is at 85% of its quota .* => .* ebb pd defrag`,
		editEvidence(func(ev *Evidence) { ev.PDDatabase.Size, ev.PDDatabase.Quota = 85<<20, 100<<20 })),
	given("ebb-store-limit a pause delays a repair", `problem 0: ebb's pause of store 5 is still in force, although store 2 is dead => .*: ebb tune CLUSTER -N 5 --reset$`,
		ownLimit(movement.OwnLimit{Kind: movement.PauseLimit, Stores: []id{5}, IsBlocking: true, Reason: "store 2 is dead"}), noHeartbeatFor(hour, 2)),
	given("ebb-store-limit a cordon has ended, and no scale-in", `warning 0: ebb's cordon of stores 1 and 2 is still in force: it has ended => .* -N 1,2 --reset$`,
		ownLimit(movement.OwnLimit{Kind: movement.CordonLimit, Stores: []id{1, 2}, IsLeftOver: true, Reason: "it has ended"}), plannedScaleIn()),
	given("ebb-store-limit a cordon that will expire", `warning 0: `, ownLimit(leftoverCordon)),
	given("ebb-store-limit a cordon stalls a scale-in", `problem 40: .* ebb tune CLUSTER -N 4 --reset$`, ownLimit(leftoverCordon), noProgress),
	given("ebb-store-limit the cordon of a running job", `problem 40: ebb's cordon of store 4 can block 40 Regions => wait`,
		ownLimit(movement.OwnLimit{Kind: movement.CordonLimit, Stores: []id{4}}), noProgress),
	given("ebb-store-limit a pause holds up another scale-in", `problem 1: ebb's pause of store 4 can block 1 Region of store 5 => .* ebb resume CLUSTER -N 4$`,
		ownLimit(movement.OwnLimit{Kind: movement.PauseLimit, Stores: []id{4}}), offlineStores(4), singleRegionOn(4, 5, 1), noProgress),
	given("ebb-store-limit a pause holds up a planned scale-in", `warning 1: .* ebb resume CLUSTER -N 4$`,
		ownLimit(movement.OwnLimit{Kind: movement.PauseLimit, Stores: []id{4}}), offlineStores(4), singleRegionOn(4, 5, 1), plannedScaleIn(5)),
	given("ebb-store-limit a pause of the only leaving store", `ok`, ownLimit(movement.OwnLimit{Kind: movement.PauseLimit, Stores: []id{5}})),
	given("pd-near-quota at 79%", `ok`,
		editEvidence(func(ev *Evidence) { ev.PDDatabase.Size, ev.PDDatabase.Quota = 79<<20, 100<<20 })),
	given("rejoined-store it leads", `problem 0: .* leads 243 Regions in parallel with .* => ebb fence`,
		editEvidence(func(ev *Evidence) { ev.Returned = map[id]int{2: 243} })),
	given("partitioned-store cut off", `problem 0: store 5 .* cannot reach it`,
		editStores(func(s *cluster.Store) { s.NetworkSlowScore = map[id]int{5: 100} }, 1, 2, 3, 4)),
	given("partitioned-store one bad connection", `ok`,
		editStores(func(s *cluster.Store) { s.NetworkSlowScore = map[id]int{2: 100, 3: 40} }, 1)),
	given("partitioned-store PD does not tell", `n/a`, pdVersion("v8.5.4")),
	given("hanging-disk it leads", `problem 0: .* blocks requests to 1 Region => ebb fence CLUSTER -N 2 --dry-run, then`, hungStore2, singleRegionOn(1, 2, 3)),
	given("hanging-disk PD lacks Regions", `problem 0: .* => check the disk`, hungStore2, singleRegionOn(1, 2, 3), keyRangeGap),
	given("hanging-disk a Region needs it", `problem 0: .* => check the disk`, hungStore2, singleRegionOn(1, 2, 3), noHeartbeatFor(hour, 3)),
	given("hanging-disk another list fails", `problem 0: .* => ebb fence CLUSTER -N 2 `, hungStore2, singleRegionOn(1, 2, 3), regionListFails(5)),
	given("hanging-disk its own list fails", `problem 0: .* => check the disk`, hungStore2, singleRegionOn(1, 2, 3), regionListFails(2)),
	given("hanging-disk it leads none", `problem 0: .* its disk hangs => check the disk`, hungStore2, singleRegionOn(2, 1, 3),
		editStores(func(s *cluster.Store) { s.LeaderCount = 0 }, 2)),
	given("shared-machine no labels", `warning 0: if 10.0.1.1 fails, 10 Regions become unavailable.* location-labels host$`, store2OnHost1),
	given("shared-machine its Regions are not read", `warning 0: PD can put two replicas`, store2OnHost1, regionListFails(1)),
	given("shared-machine labels that tell", `ok`, store2OnHost1, isolatedZones("aabcd")),

	// Scheduling stage.
	given("scheduling-halted halted", `problem 40`, schedulingHalted),
	given("scheduling-halted by a recovery", `ok`, schedulingHalted, unsafeRecoveryRunning),
	given("unsafe-recovery running", `problem 40`, unsafeRecoveryRunning),
	given("replacement-disabled rules are on", `n/a`),
	given("replacement-disabled off", `problem 40`, noRules, func(f *fakePD) { f.snap.Schedule.ReplaceOfflineReplica = false }),
	given("schedule-denied 6.5.2", `problem 3`, scheduleDenyLabel, pdVersion("v6.5.2")),
	given("schedule-denied 7.0", `problem 3`, scheduleDenyLabel, pdVersion("v7.0.0")),
	given("schedule-denied fixed", `note`, scheduleDenyLabel, pdVersion("v6.5.3")),
	given("replica-schedule-limit zero", `problem 40`, operatorLimit(0)),
	given("replica-schedule-limit used up", `warning 0: .* allows 1 operator at a time`, operatorLimit(1), runningOperator(0, toStore4),
		regionMovedAgo(4*time.Second)),
	given("replica-schedule-limit used up, and nothing moves", `ok`, operatorLimit(1), runningOperator(0, toStore4)),
	given("replica-schedule-limit used up in vain", `ok`, operatorLimit(1), runningOperator(0, toStore4), regionMovedAgo(4*time.Second), noHeartbeatFor(minute, 4)),
	given("checker-paused rule checker", `problem 40`, pausedCheckers("rule")),
	given("checker-paused replica checker", `problem 40`, noRules, pausedCheckers("replica")),
	given("checker-paused joint-state checker", `problem 0`, pausedCheckers("joint-state")),
	given("checker-paused a checker that is not used", `ok`, noRules, pausedCheckers("rule")),
	given("checker-paused others", `ok`, pausedCheckers("merge", "replica")),

	// Region stage.
	given("no-leader-or-majority no majority", `problem 11: 1 Region has lost the majority of replicas, and 10 more have no leader`,
		noHeartbeatFor(hour, 1), addRegionOn(1, 5)),
	given("no-leader-or-majority one dead, one cut off",
		`problem .* => check the network between store 3 .*; or start store 1 \S+$`,
		singleRegionOn(5, 1, 3), noHeartbeatFor(hour, 1), cutOff3),
	given("no-leader-or-majority one dead, one cut off, before 8.5.5",
		`problem .* => start store 1 .*; or check the network between store 3 \S+ and the other TiKV stores$`,
		singleRegionOn(1, 5, 3), noHeartbeatFor(hour, 1), lastPeerIsDown, pdVersion("v8.1.2")),
	given("no-leader-or-majority one hangs, one cut off", `problem 0: 1 Region has lost .* => check the disk .*; or check the network`,
		singleRegionOn(2, 1, 3), hungStore2, cutOff3),
	given("stuck-conf-change half done, for a dead store", `ok`, singleRegionOn(5, 1, 2), lastRegionInJointState, noHeartbeatFor(hour, 2),
		runningOperator(2*minute, "", leadTo2, removeFrom5)),
	given("no-leader-or-majority no leader", `problem 1: 1 Region has no leader`, lastRegionLeaderless),
	given("no-leader-or-majority no leader after a PD restart", `problem 1: .* => retry in a minute: PD has just started`, lastRegionLeaderless, pdJustRestarted),
	given("no-leader-or-majority during an election", `problem .* no leader.* => retry in a minute: .* electing`,
		lastRegionLeaderless, noHeartbeatFor(30*second, 5)),
	given("no-leader-or-majority in a part of the list", `problem 1`, singleRegionOn(5, 1, 2), lastRegionLeaderless, addRegionOn(5, 1, 2), func(f *fakePD) { f.cutAt = 1 }),
	given("no-leader-or-majority on two leaving stores", `problem 1: 1 Region has lost`, singleRegionOn(4, 5, 1), plannedScaleIn(4, 5),
		noHeartbeatFor(hour, 4, 5)),
	given("no-leader-or-majority led by a forced store that runs", `ok`, forceDeletedStores(5), addRegionOn(1, 5, 2)),
	given("no-leader-or-majority a forced store that runs still votes", `ok`, singleRegionOn(4, 1, 5), offlineStores(4), forceDeletedStores(4), noHeartbeatFor(30*second, 5)),
	given("no-leader-or-majority malformed", `inconclusive`, addRegionOn(5, 1, 1)),
	given("no-leader-or-majority an election in between", `ok`, func(f *fakePD) { f.reread[1039] = f.regions[39] }, lastRegionLeaderless),
	given("no-leader-or-majority the soonest cure first",
		`problem .* => on h3: systemctl start .*; or if the data is permanently lost.* unsafe recovery.* CLUSTER -N 2 --dry-run`,
		noHeartbeatFor(hour, 2, 3), hostProcess(2, liveness.Process{State: "not-found"}), hostProcess(3, liveness.Process{State: "inactive"})),
	given("orphan-peers elsewhere", `problem 0: 3 peers on 2 stores`, addRegionOn(1, 2, 99), addRegionOn(1, 99, 98)),
	given("orphan-peers without rules", `problem 1`, noRules, addRegionOn(99, 1, 5)),
	given("stuck-conf-change timed out", `note 0: the last move of 1 Region`, finishedOperator(minute, toStore4, "TIMEOUT")),
	given("stuck-conf-change cancelled", `ok`, finishedOperator(minute, toStore4, "")),
	given("stuck-conf-change of another store", `ok`, finishedOperator(minute, "mv peer: store [15] to [1]", "TIMEOUT")),
	given("stuck-conf-change of a leader", `ok`, finishedOperator(minute, "transfer leader: store 5 to 1", "TIMEOUT")),
	given("stuck-conf-change the Region has left", `ok`, singleRegionOn(1, 2, 3), finishedOperator(minute, toStore4, "TIMEOUT")),
	given("stuck-conf-change half done, timed out", `problem 1: .* stuck in a membership change`, singleRegionOn(5, 1, 2), lastRegionInJointState,
		finishedOperator(minute, toStore4, "TIMEOUT")),
	given("stuck-conf-change half done for minutes", `problem 1`, singleRegionOn(5, 1, 2), lastRegionInJointState, runningOperator(2*minute, "")),
	given("stuck-conf-change half done for seconds", `ok`, singleRegionOn(5, 1, 2), lastRegionInJointState, runningOperator(time.Second, "")),
	given("too-few-replicas a forced store cannot stay", `problem 0: .* 1 more TiKV store is needed => add a TiKV store$`, singleRegionOn(1, 2),
		withoutStores(3, 4), forceDeletedStores(5)),
	given("too-few-replicas labels", `problem 0: .* => add a TiKV store with disk in ssd;`, singleRegionOn(1, 2), ruleForStores("pd/default", 1, 2)),
	given("too-few-replicas PD has not begun", `warning 0: .* member leader resign$`, addRegionOn(1, 2)),
	given("too-few-replicas behind a limit of ebb", `warning 0: .* ebb tune CLUSTER -N 4 --reset$`, addRegionOn(1, 2), ownLimit(leftoverCordon)),
	given("too-few-replicas while a Region has no leader", `warning 0: .* search for Region 1040 in the logs`, lastRegionLeaderless,
		addRegionOn(1, 2)),
	given("too-few-replicas PD adds none", `problem 0: .* PD is not adding any: replica-schedule-limit is 0 => .* 64$`, addRegionOn(1, 2),
		operatorLimit(0), plannedScaleIn()),

	// Target stage.
	given("not-enough-stores three stores", `problem 1: the only Region cannot leave: 1 more TiKV store is needed`, singleRegionOn(5, 1, 2),
		withoutStores(3, 4)),
	given("not-enough-stores without rules", `problem 1`, singleRegionOn(5, 1, 2), withoutStores(3, 4), noRules),
	given("not-enough-stores TiFlash is no TiKV", `problem 1`, singleRegionOn(5, 1, 2), storeLabel("engine", "tiflash", 3, 4)),
	given("not-enough-stores nothing on the store", `ok`, singleRegionOn(1, 2), withoutStores(3, 4)),
	given("not-enough-stores forced stores cannot stay", `problem 1`, singleRegionOn(5, 1, 2), offlineStores(3, 4), forceDeletedStores(3, 4, 5)),
	given("tiflash-replicas by id", `problem 1: .* table or partition 45 has 2 TiFlash replicas, but 1 TiFlash store .* replica_count > 1`, offlineTiFlashStore),
	given("tiflash-replicas by name", `problem 1: .* => ALTER TABLE shop.orders SET TIFLASH REPLICA 1;`, offlineTiFlashStore,
		tableInfo(cluster.TableInfo{Name: "shop.orders"})),
	given("tiflash-replicas dropped",
		`problem 1: .* dropped table or partition 45.* -X DELETE http://pd/pd/api/v1/config/rule/tiflash/table-45-r$`, offlineTiFlashStore,
		tableInfo(cluster.TableInfo{Gone: true})),
	given("tiflash-replicas enough", `ok`, offlineTiFlashStore, storeLabel("engine", "tiflash", 93)),
	given("low-space the only ones",
		`problem 20: 20 of 40 Regions can go only to stores 2, 3 and 4, which are low on space`, fullStores(2, 3, 4)),
	given("low-space the only one of its zone", `problem 1: .* store 4 .* low on space => free space`, singleRegionOn(5, 1, 2),
		isolatedZones("abacc"), fullStores(4)),
	given("low-space one of several", `warning 0: the disk of store 2 .* is 90 % full`, fullStores(2)),
	given("low-space it does not fit", `problem 0: not enough space: 3.8 GiB .* with room for 4 MiB => (?s:.*)cancel-offline CLUSTER -N 5`,
		spareBytes(1<<20, 1, 2, 3, 4)),
	given("concurrent-scale-in three of five",
		`problem 40: .* 3 TiKV stores are leaving, and too few stores remain.* => ebb cancel-offline CLUSTER -N 5; or add`,
		offlineStores(3, 4)),
	given("concurrent-scale-in two of five", `ok`, offlineStores(4)),
	given("evict-leader everywhere", `problem 1: .* because of evict-leader on stores 1, 2, 3 and 4`, evictLeaderOn(1, 2, 3, 4),
		addRegionOn(1, 5, 2)),
	given("evict-leader on one", `note 0: .* leaders off store 1 `, evictLeaderOn(1)),
	given("evict-leader left behind", `note 0: .* removed stores: 66`, evictLeaderOn(66)),
	given("evict-leader on the leaving one", `ok`, evictLeaderOn(5)),
	given("labels-or-isolation zones", `problem 40: .* no other zone is available`, isolatedZones("ababc")),
	given("labels-or-isolation labels", `problem 40: .* labels that rule pd/default requires => add a TiKV store with disk=ssd;`,
		ruleForStores("pd/default", 1, 2, 5)),
	given("labels-or-isolation the policy has changed", `problem 1: .* => add a TiKV store with disk in ssd;`, singleRegionOn(5, 1, 2),
		ruleForStores("pd/default", 1, 2), storeLabel("disk", "hdd", 5)),
	given("labels-or-isolation reserved", `problem 10: .* stores 3 and 4 are reserved`,
		storeLabel("specialUse", "reserved", 3, 4)),
	given("labels-or-isolation of a table", `problem 40: .*_rule_45_0 \(table shop.orders\) requires`,
		ruleForStores("TiDB_DDL_45/table_rule_45_0", 1, 2, 5), tableInfo(cluster.TableInfo{Name: "shop.orders"})),
	given("labels-or-isolation of a table without a name", `problem 40: .* \(table or partition 45\) .* the table was dropped: curl .*TiDB_DDL_45`,
		ruleForStores("TiDB_DDL_45/table_rule_45_0", 1, 2, 5)),
	given("labels-or-isolation of a dropped partition",
		`problem 40: .* dropped table or partition 45.* -X DELETE http://pd/pd/api/v1/config/placement-rule/TiDB_DDL_45$`,
		ruleForStores("TiDB_DDL_45/partition_rule_45_0", 1, 2, 5), tableInfo(cluster.TableInfo{Gone: true})),
	given("labels-or-isolation of a dropped partition of a table that lives",
		`problem 40: .*/config/rule/TiDB_DDL_44/partition_rule_45_0$`,
		ruleForStores("TiDB_DDL_44/partition_rule_45_0", 1, 2, 5), tableInfo(cluster.TableInfo{Gone: true})),
	given("busy-targets the only one", `problem 1: the only Region can go only to store 4 .*, which is busy`, singleRegionOn(5, 1, 2),
		withoutStores(3), busyStores(4)),
	given("busy-targets one of several", `note 0: store 1 .* is busy`, busyStores(1)),
	given("busy-targets snapshots", `note`, editStores(func(s *cluster.Store) { s.ReceivingSnapCount = 65 }, 1)),
	given("busy-targets pending peers", `note`, editStores(func(s *cluster.Store) { s.PendingPeerCount = 65 }, 1)),
	given("busy-targets at the limits", `ok`,
		editStores(func(s *cluster.Store) { s.ReceivingSnapCount, s.PendingPeerCount, s.SlowScore = 64, 64, 79 }, 1)),
	given("busy-targets was slow", `note 0: .* keeps leaders off store 2 .* because it was slow`, oneLeads, slowStore(2, 60, 0)),
	given("busy-targets is slow", `warning 0: .* because it is slow`, oneLeads, slowStore(2, 100, time.Second)),
	given("dead-store one of several", `warning 0: store 2 .* PD will replace its 1 replica in 29 min`, singleRegionOn(5, 1, 2),
		noHeartbeatFor(minute, 2)),
	given("dead-store Down, and not reported", `warning 0: .* replace its 1 replica only after their leaders report them as down`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2)),
	given("dead-store Down, and reported", `warning 0: .* PD can replace its 1 replica, but is running no operator`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2), peerDownOnStore2),
	given("dead-store Down, and an operator runs", `warning 0: .* PD is replacing its 1 replica`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2), peerDownOnStore2, runningOperator(0, "mv peer: store [2] to [3]")),
	given("dead-store Down, and an operator has failed", `warning 0: .* is running no operator`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(hour, 2), peerDownOnStore2, finishedOperator(time.Second, "mv peer: store [2] to [3]", "TIMEOUT")),
	given("dead-store a short max-store-down-time", `warning 0: .* only after their leaders report them as down`,
		singleRegionOn(5, 1, 2), noHeartbeatFor(minute, 2), func(f *fakePD) { f.snap.Schedule.MaxStoreDownTime = 2 * minute }),
	given("dead-store PD lists none of its Regions", `warning 0: store 4 .*; its replicas are down`, singleRegionOn(5, 1, 2),
		noHeartbeatFor(minute, 4)),
	given("dead-store the later of two counts", `warning 0: .* their 2 replicas in 29 min`, singleRegionOn(5, 3, 4), addRegionOn(1, 3, 4),
		addRegionOn(2, 3, 4), storeLabel("a", "b", 6), noHeartbeatFor(hour, 1), noHeartbeatFor(minute, 2)),
	given("dead-store the rules are not read", `warning 0: store 2 .*; its replicas are down`, singleRegionOn(5, 1, 2),
		noHeartbeatFor(minute, 2),
		func(f *fakePD) { f.snap.Rules, f.snap.Unread[cluster.FieldRules] = nil, errors.New("broken") }),
	given("dead-store two of several", `warning 0: stores 1 and 2 send no heartbeats`, singleRegionOn(5, 3, 4), storeLabel("a", "b", 6),
		noHeartbeatFor(hour, 1, 2)),
	given("dead-store the only ones", `problem 1: .* only to stores 2 and 3, which send no heartbeats`, singleRegionOn(5, 1, 4),
		noHeartbeatFor(minute, 2, 3)),
	given("dead-store the only ones respond", `note 1: .* only to stores 2 and 3, which send no heartbeats`, singleRegionOn(5, 1, 4),
		noHeartbeatFor(30*time.Second, 2, 3), respondingStores(2, 3)),
	given("dead-store only one of them responds", `problem 1: `, singleRegionOn(5, 1, 4), noHeartbeatFor(30*time.Second, 2, 3), respondingStores(2)),
	given("dead-store the only ones respond, for an hour", `problem 1: `, singleRegionOn(5, 1, 4), noHeartbeatFor(hour, 2, 3), respondingStores(2, 3)),
	given("dead-store the leaving one", `note 0: store 5 .* do not need to start it`, noHeartbeatFor(hour, 5)),
	given("dead-store not heard yet", `warning 0: .* not yet received a heartbeat from store 4 `, singleRegionOn(5, 1, 2), noHeartbeatEver(4)),
	given("dead-store its host knows more", `ok`, noHeartbeatFor(hour, 2), hostProcess(2, liveness.Process{State: "inactive"})),
	given("dead-store removed without PD", `ok`, noHeartbeatFor(hour, 2), store2NotInTopology),
	given("refused-by-pd TiFlash counts", `problem 0: .* 1 store would remain Up.* => add 2 TiKV stores$`, plannedScaleIn(9),
		withoutStores(2, 3, 4, 5), storeLabel("engine", "tiflash", 9)),
	given("refused-by-pd since 26.3", `ok`, plannedScaleIn(9), withoutStores(3, 4, 5), storeLabel("engine", "tiflash", 9), pdVersion("v26.3.1")),
	given("refused-by-pd compute nodes count", `ok`, plannedScaleIn(9), withoutStores(3, 4, 5), storeLabel("engine", "tiflash", 9),
		storeLabel("engine", "tiflash_compute", 8)),
	given("refused-by-pd in some builds", `warning 0: .* may refuse`, plannedScaleIn(9), withoutStores(3, 4, 5),
		storeLabel("engine", "tiflash", 9), pdVersion("v9.0.0-beta.2")),
	given("refused-by-pd no store may lead", `problem 0: .* under evict-leader`, plannedScaleIn(9), storeLabel("a", "b", 9),
		singleRegionOn(1, 2, 3), withoutStores(5), evictLeaderOn(1, 2, 3, 4)),
	given("refused-by-pd enough", `ok`, plannedScaleIn(5)),
	given("rule-matches-no-store no scale-in",
		`warning 0: placement rule pd/readonly matches no store => restore .* STORE_ID '\$mode' readonly; or delete .*/rule/pd/readonly$`,
		plannedScaleIn(), learnersOn4, readOnlyRule),
	given("rule-matches-no-store its learners occupy the target store", `problem 40: .* can leave: placement rule pd/readonly matches no store`,
		learnersOn4, readOnlyRule),
	given("not-enough-stores a rule matches no store", `ok`, learnersOn4, readOnlyRule),
	given("rule-matches-no-store other stores are free", `warning 0`, readOnlyRule),
	given("rule-matches-no-store a store has the label", `ok`, readOnlyRule, storeLabel("$mode", "readonly", 6)),
	given("rule-matches-no-store only a Tombstone has the label", `warning 0`, readOnlyRule, tombstoneStore8, storeLabel("$mode", "readonly", 8)),
	given("rule-matches-no-store overridden", `ok`, readOnlyRule, func(f *fakePD) { f.snap.Rules[0].Index, f.snap.Rules[0].Override = 1, true }),
	given("rule-matches-no-store a voter rule is not deleted", `warning 0: .*; or change the label constraints of the rule$`, plannedScaleIn(),
		ruleForStores("pd/default")),
	given("wrong-engine-target a compute node is a target", `problem 40: .* to store 6 .* store label 6 exclusive no-data; or`, computeNode),
	given("wrong-engine-target several nodes", `problem 40: .* for id in 6 7; do .* store label \$id exclusive no-data; done`,
		computeNode, storeLabel("engine", "tiflash_compute", 7)),
	given("wrong-engine-target no scale-in", `warning 0: rule pd/default accepts store 6`, computeNode, plannedScaleIn()),
	given("wrong-engine-target the node protects itself", `ok`, computeNode, storeLabel("exclusive", "no-data", 6)),
	given("wrong-engine-target TiFlash replicas", `ok`, offlineTiFlashStore),
	given("wrong-engine-replicas a voter on a compute node", `problem 0: store 6 .* replicas of 1 Region`, computeNode, addRegionOn(1, 2, 6)),
	given("wrong-engine-replicas learners on TiFlash", `ok`, offlineTiFlashStore),
	given("unused-stores no location label", `warning 0: stores 6 and 7 will receive no Regions: .* store label 6 zone VALUE$`,
		zonesWithoutIsolation("abcde"), emptyStores(6, 7), plannedScaleIn(5)),
	given("unused-stores no store has labels", `ok`, emptyStores(6, 7), plannedScaleIn(5)),
	given("unused-stores the target stores fill up", `ok`, zonesWithoutIsolation("abcde"), emptyStores(6, 7), plannedScaleIn(5), spareBytes(1<<20, 1, 2, 3, 4)),
	given("unused-stores reserved", `note 0: store 6 .* will receive no Regions`, emptyStores(6), storeLabel("specialUse", "reserved", 6)),
	given("unused-stores a new store in another zone", `note 0: store 3 `, singleRegionOn(5, 1, 2), zonesWithoutIsolation("abacc"), emptyStores(3)),
	given("unused-stores an old store in another zone", `ok`, singleRegionOn(5, 1, 2), zonesWithoutIsolation("abacc")),

	// Speed stage.
	given("surplus-peers learners of a deleted rule",
		`warning 0: store 4 .* surplus peers of 40 Regions; .* 15 Regions per minute => .* store limit 4 200 remove-peer$`,
		learnersOn4, removePeerLimit(15, 4)),
	given("add-peer-limit surplus peers set the speed", `ok`, learnersOn4, removePeerLimit(15, 4), regionMovedAgo(2*second), regionMovedAgo(40*second)),
	given("surplus-peers the limit is high", `ok`, learnersOn4, removePeerLimit(500, 4)),
	given("surplus-peers near zero", `problem 40`, learnersOn4, removePeerLimit(0.01, 4), noProgress),
	given("surplus-peers stalled for another reason", `ok`, learnersOn4, removePeerLimit(15, 4), noProgress),
	given("add-peer-limit limits that cannot expire", `warning 0: store limit: .* together accept 60 Regions per minute => for id in 1 2 3 4; do pd-ctl .* 30 add-peer; done$`,
		pdVersion("8.6.0")),
	given("add-peer-limit ebb can raise them", `warning 0: .* => ebb tune CLUSTER --speed auto$`),
	given("add-peer-limit raised already", `warning 0: .* => $`, editEvidence(func(ev *Evidence) { ev.Tuned = true })),
	given("add-peer-limit some stores", `warning 0: store limit: stores 1, 2 and 4 together accept 45 Regions per minute`,
		storeLabel("specialUse", "reserved", 3)),
	given("add-peer-limit the stores are slower", `warning 0: .* => check the disk, CPU`, regionMovedAgo(2*time.Second), regionMovedAgo(40*time.Second),
		regionMovedAgo(78*time.Second)),
	given("add-peer-limit another store is paused", `warning 0: .* per minute => ebb tune`, regionMovedAgo(2*time.Second),
		regionMovedAgo(40*time.Second), regionMovedAgo(78*time.Second),
		editEvidence(func(ev *Evidence) { ev.Pauses = map[cluster.StoreID]string{4: "paused"} })),
	given("add-peer-limit a stall has just ended", `warning 0: .* per minute => ebb tune`, regionMovedAgo(2*time.Second), regionMovedAgo(8*minute)),
	given("add-peer-limit behind a closed gate", `note`, schedulingHalted),
	given("add-peer-limit during a pause", `ok`, editEvidence(func(ev *Evidence) {
		ev.Pauses = map[cluster.StoreID]string{5: "paused"}
	})),
	given("add-peer-limit nothing moves", `ok`, noProgress),
	given("add-peer-limit v2", `n/a`, unreadLimits, func(f *fakePD) { f.snap.Schedule.StoreLimitVersion = "v2" }),
	given("add-peer-limit not read", `inconclusive`, unreadLimits),
	given("add-peer-limit not read, and nothing leaves", `n/a`, unreadLimits, plannedScaleIn()),
	given("large-regions huge", `warning 1: .* split-region 1039`, editLastRegion(func(r *cluster.Region) { r.ApproximateSizeMiB = 20 << 10 })),
	given("remove-peer-limit lowered", `warning 0: .* of store 5 .* is 15,`, func(f *fakePD) { f.snap.Limits[5] = f.snap.Limits[1] }),
	given("legacy-limits snapshots", `warning`, func(f *fakePD) { f.snap.Schedule.MaxSnapshotCount = 3 }),
	given("legacy-limits patrol", `warning`, func(f *fakePD) { f.snap.Schedule.PatrolRegionInterval = time.Second }),
	given("legacy-limits no bound", `ok`, func(f *fakePD) { f.snap.Schedule.MaxPendingPeerCount = 0 }),
	given("down-peers another replica", `note 0: 1 Region has another replica that is down`, lastPeerIsDown),
	given("down-peers the leaving replica", `ok`, addRegionOn(1, 2, 5), lastPeerIsDown),
	given("down-peers a learner, without rules", `warning 1`, noRules, addRegionOn(5, 1, 2, 3), lastPeerIsLearner, lastPeerIsDown),
	given("down-peers a store is dead", `warning 1`, singleRegionOn(2, 5, 1, 3), noHeartbeatFor(30*time.Second, 1)),
	given("down-peers a store reaches PD late", `note 1: 1 Region is waiting for another replica that PD considers down`,
		singleRegionOn(2, 5, 1, 3), noHeartbeatFor(30*time.Second, 1), respondingStores(1)),
	given("down-peers a store is dead, and another is late", `warning 1`, singleRegionOn(2, 5, 1, 3), noHeartbeatFor(30*time.Second, 1, 4),
		respondingStores(4)),
	given("down-peers a store is not heard yet", `note 1`, singleRegionOn(2, 5, 1, 3), noHeartbeatEver(1)),
	given("down-peers a store does not reach PD", `problem 1`, singleRegionOn(2, 5, 1, 3), noHeartbeatFor(hour, 1), respondingStores(1), noProgress),
	given("pd-restarted just started", `warning 0: the PD leader started 1m30s ago`, pdJustRestarted),
	given("pd-restarted and nothing moves", `problem 40`, pdJustRestarted, regionMovedAgo(2*minute)),
	given("pd-restarted it moves", `ok`, pdJustRestarted, runningOperator(0, toStore4)),
	given("pd-restarted it balances other stores", `ok`, pdJustRestarted, finishedOperator(time.Second, "mv peer: store [1] to [2]", "SUCCESS")),
	given("pd-restarted it has moved", `ok`, pdJustRestarted, regionMovedAgo(time.Second)),

	// Operator stage.
	given("dead-target to a dead store", `warning 1: 1 operator is waiting for store 4 .*, which sends no heartbeats`,
		noHeartbeatFor(minute, 4), runningOperator(0, toStore4)),
	given("dead-target to a dead leader", `warning 1: .* store 2 `, noHeartbeatFor(minute, 2),
		runningOperator(0, toStore4, addOn4, leadTo2, removeFrom5)),
	given("dead-target past a dead leader", `ok`, noHeartbeatFor(minute, 2), runningOperator(0, toStore4, leadTo2, addOn4, removeFrom5)),
	given("dead-target to the dead store that leaves", `warning 1`, noHeartbeatFor(minute, 5), runningOperator(0, "mv peer: store [2] to [5]")),
	given("dead-target several dead stores use up the limit", `problem 40: .* PD cannot start other operators until they end`, operatorLimit(3),
		noHeartbeatFor(minute, 6, 7, 8), runningOperator(0, "mv peer: store [5] to [6]"), runningOperator(0, "mv peer: store [5] to [7]"),
		runningOperator(0, "mv peer: store [5] to [8]")),
	given("dead-target two dead stores", `warning 2: 2 operators are waiting for stores 3 and 4, which send no heartbeats`,
		noHeartbeatFor(minute, 3, 4), runningOperator(0, toStore4), runningOperator(0, "mv peer: store [5] to [3]")),
	given("dead-target it is cut off", `problem 1: .* receives no data.* => check the network`, singleRegionOn(5, 1, 2, 3), lastPeerIsLearner,
		cutOff3, runningOperator(3*minute, "mv peer: store [5] to [3]", "add learner peer 9 on store 3", removeFrom5)),
	given("dead-target from a dead store", `ok`, noHeartbeatFor(minute, 5), runningOperator(0, toStore4)),
	given("dead-target the others ignore it", `problem 1: .* receives no data.* also scaling in store 4 `, singleRegionOn(5, 1, 2, 4), lastPeerIsLearner,
		runningOperator(3*minute, toStore4, addOn4, removeFrom5)),
	given("slow-operators the leader ignores PD", `problem 40: 1 operator does not finish; 1 Region is led by store 1 .* Region 1000`,
		runningOperator(3*minute, toStore4, addOn4, removeFrom5)),
	given("slow-operators the leader of many ignores PD", `problem 4: .* => if ebb check CLUSTER -N 1 --lost passes: restart`,
		singleRegionOn(5, 1, 2), addRegionOn(5, 1, 2), addRegionOn(5, 1, 2), addRegionOn(5, 1, 2), allIgnored),
	given("slow-operators a long snapshot", `problem 1: .* is waiting for data on store 4 `, singleRegionOn(5, 1, 2, 4), lastPeerIsLearner,
		runningOperator(5*minute, toStore4, addOn4, removeFrom5),
		editStores(func(s *cluster.Store) { s.ReceivingSnapCount = 1 }, 4)),
	given("slow-operators no operator", `problem 40: .* although other stores can accept them => .*: ebb scale-in CLUSTER -N 5$`,
		noProgress),
	given("slow-operators behind a limit of ebb", `ok`, noProgress, pdVersion("v6.5.3"), ownLimit(leftoverCordon)),
	given("slow-operators no move helps", `problem 40: .* member leader resign$`, noProgress, pdVersion("v6.5.3")),
	given("slow-operators a Region has no leader", `problem 40: .* => search for Region`, noProgress, pdVersion("v6.5.3"), lastRegionLeaderless),
	given("slow-operators no Region is free", `problem 1: .* => search for Region 1000`, singleRegionOn(5, 1, 1), noProgress),
	given("slow-operators behind a closed gate", `note`, noProgress, pausedCheckers("rule")),
	given("slow-operators the last operator is still advancing", `ok`, singleRegionOn(5, 1, 2), pastRegionCount(80*time.Second, 1),
		runningOperator(48*time.Second, toStore4, addOn4, "use joint consensus", "leave joint state", removeFrom5)),
	given("slow-operators the first step waits for the store to reach PD", `ok`, singleRegionOn(5, 1, 2), pastRegionCount(80*time.Second, 1),
		runningOperator(45*time.Second, toStore4, addOn4, removeFrom5)),
	given("slow-operators a new PD leader has no operator yet", `ok`, pastRegionCount(70*time.Second, 40), pdElectedAgo(2*time.Second)),
	given("slow-operators a new PD leader removes the learners of the old one", `ok`, singleRegionOn(5, 1, 2), pastRegionCount(80*time.Second, 1),
		pdElectedAgo(40*time.Second), runningOperator(35*time.Second, "rm peer: store [4]", "remove peer on store 4")),
	given("slow-operators long after an election", `problem 40`, pastRegionCount(3*minute, 40), pdElectedAgo(2*minute)),
	given("slow-operators an election before the pause", `problem 40`, pastRegionCount(70*time.Second, 40), pdElectedAgo(80*time.Second)),
	given("slow-operators elections do not hide a long stall", `problem 40`, noProgress, pdElectedAgo(2*time.Second)),
	given("slow-operators it moves", `ok`, runningOperator(3*minute, toStore4, addOn4, removeFrom5), regionMovedAgo(time.Second)),
}

// Steps of operators.
const (
	addOn4      = "add learner peer 9 on store 4"
	leadTo2     = "transfer leader from store 5 to store 2"
	removeFrom5 = "remove peer on store 5"
)

var cutOff3 = editStores(func(s *cluster.Store) { s.NetworkSlowScore = map[id]int{3: 100} }, 1, 2, 4, 5)

var oneLeads = editStores(func(s *cluster.Store) { s.LeaderCount = 9 }, 1)

func unreadLimits(f *fakePD) {
	f.snap.Limits, f.snap.Unread[cluster.FieldLimits] = nil, errors.New("broken")
}

// formatFinding formats the first finding of a cause, or its result if it has no finding.
func formatFinding(r *Report, cause string) string {
	for _, f := range r.Causes {
		if f.Name == cause {
			return fmt.Sprintf("%s %d: %s => %s", f.Result, f.Blocked, f.Summary, f.Hint())
		}
	}

	return lists.Where(r.Checks, func(j CauseResult) bool { return j.Name == cause })[0].Result.String()
}

func TestCauses(t *testing.T) {
	for _, e := range examples {
		t.Run(e.name, func(t *testing.T) {
			r := Run(newHealthyCluster(5, 40).collect(t, e.edits...))
			if got := formatFinding(r, strings.Fields(e.name)[0]); !regexp.MustCompile("^" + e.want).MatchString(got) {
				t.Errorf("says\n%s\nwant\n%s", got, e.want)
			}

			for _, f := range r.Causes {
				if len(f.Evidence) == 0 || f.Result == finding.Problem && f.Remediation.IsZero() ||
					strings.Contains(fmt.Sprint(f), "%!") || humanize.Inflect(1, f.Summary) != f.Summary {
					t.Errorf("it lacks evidence, a cure or a word: %+v", f)
				}
			}
		})
	}
}

// ebb diagnose prints this advice, with or without --region, so the advice must not recommend that command.
func TestAdviceIsNotCircular(t *testing.T) {
	for _, e := range examples {
		for _, f := range Run(newHealthyCluster(5, 40).collect(t, e.edits...)).Causes {
			if f.Remediation.Recommends(advice.Diagnose) {
				t.Errorf("%s: %s", e.name, f.Remediation)
			}
		}
	}
}

// A command that stops or removes stores is recommended only after the command that checks it. The only
// exception is the scale-in that is being diagnosed.
func TestDisruptiveAdviceIsCheckedFirst(t *testing.T) {
	for _, e := range examples {
		ev := newHealthyCluster(5, 40).collect(t, e.edits...)
		isOther := func(store id) bool { return !slices.Contains(ev.Asked, store) }

		for _, f := range Run(ev).Causes {
			commands := f.Remediation.Commands()

			for i, c := range commands {
				if !c.IsDisruptive() || c.Action == advice.ScaleIn && !slices.ContainsFunc(c.Stores, isOther) {
					continue
				}

				if i == 0 || commands[i-1].String() != advice.CheckFirst(c).Commands()[0].String() {
					t.Errorf("%s: %s recommends %v without a check", e.name, f.Name, c)
				}
			}
		}
	}
}

// PD does not show a store limit with a TTL, so a standstill without an operator can be its only sign.
func TestStandstillNamesLimitWithTTL(t *testing.T) {
	f := Run(newHealthyCluster(5, 40).collect(t, noProgress)).Causes[0]
	if !strings.Contains(strings.Join(f.Evidence, "\n"), "store limit that has a TTL") {
		t.Errorf("evidence of %s: %q", f.Name, f.Evidence)
	}
}

// allIgnored gives every Region an operator that its leader does not execute.
func allIgnored(f *fakePD) {
	for _, r := range f.regions {
		runningOperator(3*minute, toStore4, addOn4, removeFrom5)(f)
		f.running[len(f.running)-1].RegionID = r.ID
	}
}

func TestSpeedAndBalanceDoNotRefuse(t *testing.T) {
	for cause, edits := range map[string][]edit{
		"surplus-peers": {learnersOn4, removePeerLimit(0.01, 4), plannedScaleIn(5)},
		"unused-stores": {zonesWithoutIsolation("abcde"), emptyStores(6, 7), plannedScaleIn(5)},
	} {
		r := Run(newHealthyCluster(5, 40).collect(t, edits...))
		if formatFinding(r, cause) == "ok" || finding.Verdict(r.PreflightChecks()) != finding.OK {
			t.Errorf("%s: want a finding that does not refuse, got %+v", cause, r.Causes)
		}
	}
}

func TestRegionsThatNeedAHangingStoreAreNamed(t *testing.T) {
	f := Run(newHealthyCluster(5, 40).collect(t, hungStore2, singleRegionOn(1, 2, 3), noHeartbeatFor(hour, 3))).Causes[0]
	if f.Name != "hanging-disk" || len(f.Regions) != 1 {
		t.Errorf("the first cause is %+v", f)
	}
}

func TestDeadStoreIsNamedWhileAnotherRestarts(t *testing.T) {
	r := Run(newHealthyCluster(5, 40).collect(t, plannedScaleIn(5), singleRegionOn(5, 1, 2), noHeartbeatFor(30*second, 3), noHeartbeatFor(10*minute, 4),
		ruleForStores("pd/default", 1, 2, 3, 5)))

	var named []id
	for _, f := range r.Causes {
		if f.Name == "dead-store" {
			named = append(named, f.Stores...)
		}
	}

	if !slices.Equal(named, []id{3, 4}) {
		t.Errorf("it names stores %v, want 3 and 4 once: %+v", named, r.Causes)
	}
}

// A failed request may hide a cause but must not produce one.
func TestFailedRequestYieldsNoFinding(t *testing.T) {
	t.Parallel()

	drops := map[cluster.Field]func(*cluster.Snapshot){
		cluster.FieldReplication: func(s *cluster.Snapshot) { s.Replication, s.Rules = nil, nil },
		cluster.FieldRules:       func(s *cluster.Snapshot) { s.Rules = nil },
		cluster.FieldSchedule:    func(s *cluster.Snapshot) { s.Schedule = nil },
		cluster.FieldLimits:      func(s *cluster.Snapshot) { s.Limits = nil },
		cluster.FieldEvictLeader: func(s *cluster.Snapshot) { s.EvictLeader = nil },
		cluster.FieldPDVersion:   func(s *cluster.Snapshot) { s.PDVersion = "" },
	}

	for _, e := range examples {
		whole := Run(newHealthyCluster(5, 40).collect(t, e.edits...))

		for field, drop := range drops {
			fail := func(f *fakePD) {
				drop(f.snap)
				f.snap.Unread[field] = errors.New("broken")
			}

			for _, f := range Run(newHealthyCluster(5, 40).collect(t, append(slices.Clone(e.edits), fail)...)).Causes {
				if f.Result != finding.Note && formatFinding(whole, f.Name) == "ok" {
					t.Errorf("%s, without %s: %s %s", e.name, field, f.Name, f.Summary)
				}
			}
		}
	}
}

func TestEveryCauseHasAnExample(t *testing.T) {
	found := regexp.MustCompile(`^(problem|warning|note)`)
	for _, c := range Catalog() {
		if !slices.ContainsFunc(examples, func(e example) bool {
			return strings.Fields(e.name)[0] == c.Name &&
				found.MatchString(e.want)
		}) {
			t.Errorf("%s is found in no example", c.Name)
		}
	}
}

func TestFailedRequestIsInconclusive(t *testing.T) {
	for _, field := range strings.Fields(`pd_version limits schedule replication rules rule_groups
		evict_leader paused_checkers unsafe_recovery operators operator_records region_labels
		region_stats region_gaps pd_status regions lacking_peers own_limits`) {
		ev := newHealthyCluster(5, 40).collect(t, pdVersion("v6.5.2"))
		ev.Unread[cluster.Field(field)] = "broken"

		if r := Run(ev); r.Result != finding.Inconclusive {
			t.Errorf("without %s: %s", field, r.Headline)
		}
	}
}
