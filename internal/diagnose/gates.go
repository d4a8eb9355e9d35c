package diagnose

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/advice"
	"ebb/internal/finding"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/placement"
	"ebb/pdclient/cluster"
)

// schedulingStage checks the PD settings that stop scheduling.
var schedulingStage = stage{
	requirement: "PD moves Regions",
	refuses:     true,
	causes: []Cause{
		{
			ID:    "D21",
			Name:  "unsafe-recovery",
			Title: "An unsafe recovery is running",
			check: checkUnsafeRecovery,
		},
		{
			ID:    "D13",
			Name:  "scheduling-halted",
			Title: "PD's scheduling is halted",
			check: checkSchedulingHalted,
		},
		{
			ID:    "P16",
			Name:  "checker-paused",
			Title: "A checker of PD is paused",
			check: checkPausedCheckers,
		},
		{
			ID:    "P07",
			Name:  "replica-schedule-limit",
			Title: "PD runs too few operators at once",
			check: checkReplicaLimit,
		},
		{
			ID:    "D31",
			Name:  "replacing-off",
			Title: "PD does not replace replicas on offline stores",
			check: checkReplaceOffline,
		},
		{
			ID:    "D32",
			Name:  "schedule-denied",
			Title: "Scheduling is denied for some key ranges",
			check: checkScheduleDenied,
		},
	},
}

// regionStage checks that Regions can change their membership, which requires a leader and a quorum.
var regionStage = stage{
	requirement: "every Region has a leader and a live majority",
	refuses:     true,
	needs:       []cluster.Field{FieldRegions, FieldRegionGaps},
	causes: []Cause{
		{
			ID:    "D02",
			Name:  "no-leader-or-majority",
			Title: "Regions without a leader or a live majority",
			check: checkUnavailableRegions,
		},
		{
			ID:    "D07",
			Name:  "orphan-peers",
			Title: "Regions have peers on a store that PD has no record of",
			check: checkOrphanPeers,
		},
		{
			ID:    "D16",
			Name:  "stuck-change",
			Title: "A change of replicas does not finish",
			check: checkStuckChanges,
		},
		{
			ID:    "D39",
			Name:  "too-few-replicas",
			Title: "Regions have fewer replicas than a placement rule asks for",
			check: checkUnderReplicated,
		},
	},
}

// targetNeeds is the data required to determine the target stores of a replica.
var targetNeeds = []cluster.Field{
	cluster.FieldReplication,
	cluster.FieldRules,
	cluster.FieldRuleGroups,
	cluster.FieldSchedule,
	FieldRegions,
}

// targetStage checks that each Region has a target store.
var targetStage = stage{
	requirement: "other stores can take the Regions",
	refuses:     true,
	needs:       targetNeeds,
	causes: []Cause{
		{
			ID:    "D01",
			Name:  "not-enough-stores",
			Title: "Too few stores remain for a placement rule",
			check: checkTooFewStores,
		},
		{
			ID:    "D11",
			Name:  "several-leaving",
			Title: "Too many stores are scaled in at once",
			check: checkNoTarget,
		},
		{
			ID:    "D04",
			Name:  "tiflash-replicas",
			Title: "A table needs more TiFlash replicas than stores remain",
			check: checkNoTarget,
		},
		{
			ID:    "D14",
			Name:  "labels-or-isolation",
			Title: "No store has the labels or the location that a rule asks for",
			check: checkNoTarget,
		},
		{
			ID:    "D20",
			Name:  "dead-store",
			Title: "A store is dead",
			check: checkSilentStores,
		},
		{
			ID:    "D10",
			Name:  "low-space",
			Title: "Stores are low on space",
			check: checkFullStores,
		},
		{
			ID:    "D18",
			Name:  "busy-targets",
			Title: "Regions wait for busy stores",
			check: checkBusyStores,
		},
		{
			ID:    "D12",
			Name:  "evict-leader",
			Title: "Remaining stores accept no leaders",
			check: checkEvictLeader,
		},
		{
			ID:    "D25",
			Name:  "refused-by-pd",
			Title: "PD refuses to take the stores offline",
			check: checkRefusedByPD,
		},
	},
}

// speedStage checks for causes that delay Regions without blocking them.
var speedStage = stage{
	requirement: "PD moves the Regions at its usual speed",
	slows:       true,
	needs:       []cluster.Field{FieldRegions, cluster.FieldSchedule},
	causes: []Cause{
		{
			ID:    "D03",
			Name:  "add-peer-limit",
			Title: "Store limits set the speed",
			check: checkAddPeerLimit,
		},
		{
			ID:    "P06",
			Name:  "remove-peer-limit",
			Title: "The remove-peer limit of a store being scaled in was lowered",
			check: checkRemovePeerLimit,
		},
		{
			ID:    "P08",
			Name:  "old-limits",
			Title: "Settings from before PD 5.3 slow down the scale-in",
			check: checkOldDefaults,
		},
		{
			ID:    "D17",
			Name:  "big-regions",
			Title: "Large Regions take long to move",
			check: checkBigRegions,
		},
		{
			ID:    "P12",
			Name:  "down-peers",
			Title: "Regions have peers that are down",
			check: checkDownPeers,
		},
		{
			ID:    "P23",
			Name:  "pd-restarted",
			Title: "PD has just started",
			check: checkPDRestarted,
		},
	},
}

// operatorStage checks that PD creates operators and that they finish.
var operatorStage = stage{
	requirement: "operators make progress",
	needs:       []cluster.Field{fieldOperators},
	causes: []Cause{
		{
			ID:    "D19",
			Name:  "dead-target",
			Title: "Operators wait for a store that cannot do its part",
			check: checkFutileOperators,
		},
		{
			ID:    standstillID,
			Name:  "slow-operators",
			Title: "Operators do not finish",
			check: checkStall,
		},
	},
}

// standstillID identifies the last cause, which is the fallback when a scale-in has stalled and no earlier
// stage explains why.
const standstillID = "P20"

// reportStopped adds a problem that prevents PD from moving or adding any replica. effect, if not empty,
// follows reason in the summary.
func (a *analyzer) reportStopped(reason, effect string) *findingBuilder {
	f := a.report(problem, "%s", reason).
		withBlocked(a.remaining)

	if effect != "" {
		f.Summary += ": " + effect
	}

	if a.stopped == nil {
		a.stopped, a.stopReason = f, reason
	}

	return f
}

// adviseSetting adds the current value of a PD setting and the command that changes it to better.
func (a *analyzer) adviseSetting(f *findingBuilder, name string, value, better any) *findingBuilder {
	return f.withEvidence("config/schedule: %s is %v", name, value).
		withAdviceText(a.pdctl("config set %s %v", name, better))
}

// checkUnsafeRecovery reports a running unsafe recovery, which stops all schedulers and checkers (6.1 and
// later).
func checkUnsafeRecovery(a *analyzer) {
	a.require(cluster.FieldUnsafeRecovery)
	if a.UnsafeRecovery == "" {
		return
	}

	next := "wait for its end: " + a.pdctl("unsafe remove-failed-stores show")

	if len(a.Recovered) > 0 {
		next = "keep the hosts of " + cluster.StoresText(a.Recovered) + " off, and " + next

		if awaited := a.all.filter(a.isSilent).without(a.stores(a.Recovered...)); awaited != nil {
			next = "start " + awaited.String() + ", for which the recovery waits; " + next
		}
	}

	f := a.reportStopped("an unsafe recovery is running: "+a.UnsafeRecovery, "").
		withEvidence("admin/unsafe/remove-failed-stores/show; PD moves no Region until it has ended").
		withAdviceText(next).
		withDanger("a removed store that starts again can lead its Regions a second time")

	f.Stores = a.Recovered
}

func checkSchedulingHalted(a *analyzer) {
	switch halted := a.schedule.HaltScheduling; {
	case !a.require(cluster.FieldSchedule, cluster.FieldUnsafeRecovery) ||
		a.stopped != nil:
		// An unsafe recovery also halts scheduling, and resumes it when done (7.2 and later).
	case a.Restored && (halted || a.schedule.ReplicaScheduleLimit == 0):
		// Reverting the setting manually would let PD replace replicas based on incomplete information.
		a.reportStopped("PD was restored, and moves no Region until ebb pd resume", "").
			withVariant("restored").
			withEvidence("config/schedule: ebb pd restore has stopped scheduling").
			withAdvice(a.command(advice.PDResume).Advice())

	case halted:
		f := a.reportStopped("scheduling is halted", "PD moves no Region")

		a.adviseSetting(f, "halt-scheduling", true, false).
			withDanger("all of PD's scheduling starts again, balancing included; ask who stopped it first")
	}
}

// checkPausedCheckers reports paused checkers that drain stores or finish joint-state changes.
func checkPausedCheckers(a *analyzer) {
	if !a.require(cluster.FieldPausedCheckers, cluster.FieldReplication) {
		return
	}

	for _, name := range a.PausedCheckers {
		var f *findingBuilder

		switch rules := a.replication.EnablePlacementRules; {
		case name == "rule" && rules, name == "replica" && !rules:
			f = a.reportStopped("the "+name+" checker is paused", "PD moves no Region off an offline store")
		case name == "joint-state":
			f = a.report(problem,
				"the joint-state checker is paused: PD does not finish changes of replicas").
				withBlocked(a.blocked.countRegions(placement.JointState).Count)

		default:
			continue
		}

		f.withVariant(name).
			withEvidence("checker/%s: paused is true", name).
			withAdviceText(a.curl("POST", "checker/"+name) + ` -d '{"delay":0}'`).
			withDanger("PD starts to repair Regions again; ask who paused it first")
	}
}

// checkReplicaLimit checks replica-schedule-limit, which limits the operators that drain a store.
// region-schedule-limit does not apply to them.
func checkReplicaLimit(a *analyzer) {
	switch limit := a.schedule.ReplicaScheduleLimit; {
	case !a.require(cluster.FieldSchedule) || a.Restored:
	case limit == 0:
		f := a.reportStopped("replica-schedule-limit is 0", "PD moves no Region off an offline store")

		a.adviseSetting(f, "replica-schedule-limit", 0, 64).
			withDanger("Regions start to move; BR or an unsafe recovery can have set it: ask first")

		if a.subjects == nil {
			f.Result = note
		}

	// A higher limit helps only if the running operators are making progress.
	case a.movement.State == Moving && a.isReplicaLimitReached() && a.futileOperators() == nil:
		f := a.report(warning, "replica-schedule-limit allows %s at a time, and all are running",
			humanize.Plural(limit, "operator")).
			withVariant("saturated").
			speedOnly()

		a.adviseSetting(f, "replica-schedule-limit", limit, 2*limit).
			withDanger(moreLoad + "; PD keeps the limit until you set it back")
	}
}

const moreLoad = "more load on stores that answer queries"

// checkReplaceOffline checks enable-replace-offline-replica, which only the replica checker uses (4.0 to
// master).
func checkReplaceOffline(a *analyzer) {
	switch {
	case !a.require(cluster.FieldSchedule, cluster.FieldReplication):
	case a.replication.EnablePlacementRules:
		a.skip("placement rules are on")
	case !a.schedule.ReplaceOfflineReplica:
		f := a.report(problem,
			"enable-replace-offline-replica is false: PD moves no Region off an offline store")

		a.adviseSetting(f, "enable-replace-offline-replica", false, true).
			withBlocked(a.remaining).
			withDanger("Regions of every offline store start to move")
	}
}

// checkScheduleDenied reports key ranges labeled schedule=deny. In PD 6.0 to 6.5.2 and 7.0, the label also
// disables the rule checker (pd#6426).
func checkScheduleDenied(a *analyzer) {
	r := a.release
	blocks := r.AtLeast(6, 0) && !r.Since("6.5.3") ||
		r.Major == 7 && r.Minor == 0

	var f *findingBuilder

	switch {
	case !a.require(cluster.FieldPDVersion) || blocks && !a.require(fieldLabels):
		return
	case !blocks && a.planned != nil:
		a.skip("it does not keep this PD from emptying a store")
		return
	case len(a.DenyRules) == 0:
		return
	case blocks && a.Denied.Count > 0:
		f = a.reportRegions(problem, a.Denied,
			"%s {lies|lie} in key ranges with schedule=deny, which keeps PD %s from moving them at all",
			a.PDVersion)

	default:
		f = a.report(note,
			"%s with schedule=deny: no merging or balancing there; backups and imports set it for a while",
			humanize.Plural(len(a.DenyRules), "key range rule"))
	}

	remove := a.curl("DELETE", "config/region-label/rule/"+url.PathEscape(a.DenyRules[0]))

	f.withEvidence("config/region-label/rules: %s", a.DenyRules[0]).
		withAdviceText("wait until the backup or import has ended",
			"left behind by a tool that died: "+remove).
		withDanger("an import that still runs slows down or fails")
}

// markInconclusiveIfBlocked marks the current cause as inconclusive if any Region has the given reason,
// which indicates incomplete data from PD.
func (a *analyzer) markInconclusiveIfBlocked(reason placement.Reason) {
	if some := a.blocked.countRegions(reason); some.Count > 0 &&
		a.current.Result == finding.OK {
		a.markInconclusive(fmt.Sprintf("PD does not show enough of %s, such as Region %s",
			regions(some.Count), some))
	}
}

func checkUnavailableRegions(a *analyzer) {
	a.markInconclusiveIfBlocked(placement.MajorityUnknown)

	leaderless := a.blocked.countRegions(placement.NoLeader)
	minority := a.blocked.countRegions(placement.NoMajority)

	unreported := a.started && a.isPDStarting() && 5*leaderless.Count > a.remaining
	if unreported ||
		a.filterByCondition(cluster.Hanging, a.all) != nil { // a PD restart or a hung disk is the real cause
		leaderless = cluster.RegionCount{}
	}

	blocked := minority.Count + leaderless.Count + a.blocked.countRegions(placement.MajorityUnknown).Count

	// Lost counts each Region once and includes Regions outside the subject stores.
	if a.Lost.Count*len(a.subjects) >= minority.Count {
		minority = a.Lost
	}

	var f *findingBuilder

	switch {
	case minority.Count == 0:
		f = a.reportRegions(problem, leaderless,
			"%s {has|have} no leader, and PD cannot move a Region without one").
			withVariant("no-leader")
	case leaderless.Count == 0:
		f = a.reportRegions(problem, minority,
			"%s {has|have} lost the majority of replicas and cannot be read or written").
			withVariant("no-majority")
	default:
		f = a.reportRegions(problem, minority,
			"%s {has|have} lost the majority of replicas, and %d more have no leader",
			leaderless.Count).
			withVariant("no-majority")
	}

	both := minority.Plus(leaderless)
	f.Regions, f.Blocked = both.Examples, blocked

	voteless := a.nonVotingStores()
	failed := a.all.withEngine(cluster.TiKV).filter(func(s *cluster.Store) bool {
		return slices.Contains(voteless, s) || slices.Contains(a.Down, s.ID) && !s.Gone()
	})

	f.withStores(failed, a.describeHeartbeat).
		withAdvice(a.recoveryAdvice(failed)...)

	switch {
	case failed == nil:
		f.withAdviceText(searchLogsAdvice(both))
	case len(a.filterByCondition(cluster.Silent, failed)) == len(failed): // a running store still has its data
		f.withAdvice(advice.New("if the data is lost for good: %v",
			a.command(advice.ForceRemove, failed...).With(advice.DryRun)))
	}

	if leaderless.Count > 0 {
		f.withDanger(cluster.KeepPDLeader(a.PDVersion))
	}
}

// searchLogsAdvice refers the user to the TiKV logs, for faults that PD cannot see.
func searchLogsAdvice(some cluster.RegionCount) string {
	return "look for Region " + some.String() + inflect(some.Count, " in the logs of {its|their} stores")
}

// checkOrphanPeers reports peers on stores unknown to PD. With placement rules, PD repairs such Regions.
// Without them, it skips the Regions forever (replica_checker.go, 4.0 to master).
func checkOrphanPeers(a *analyzer) {
	if a.planned == nil { // preflight checks need only the Regions of the subject stores
		a.require(fieldStats)
	}

	var unknownIDs []cluster.StoreID
	peers := 0

	for _, id := range slices.Sorted(maps.Keys(a.Stats.PeerCount)) {
		if n := a.Stats.PeerCount[id]; n > 0 && a.Store(id) == nil {
			unknownIDs = append(unknownIDs, id)
			peers = peers + n
		}
	}

	var f *findingBuilder

	if peers > 0 {
		f = a.report(problem, "%s on %s that PD has no record of",
			humanize.Plural(peers, "peer"), humanize.Plural(len(unknownIDs), "store")).
			withEvidence("stats/region: peers on store %s", cluster.IDList(unknownIDs))
	} else {
		f = a.reportRegions(problem, a.Orphaned,
			"%s {has|have} a peer on a store that PD has no record of")
	}

	f.Stores = unknownIDs
	f.Regions = a.Orphaned.Examples
	f.Blocked = a.blocked.countRegions(placement.UnknownStore).Count
	f.Next = a.command(advice.Orphans).Advice()

	// This happens after PD is restored from a backup that predates the store.
	if forgotten := lists.Where(a.Nodes, func(n Listed) bool {
		return n.StoreID == 0 && !n.Offline
	}); forgotten != nil {
		n := forgotten[0]
		f.Summary = "PD has no record of " + n.Address +
			", and Regions have peers on a store that PD does not know"

		f.withEvidence("queries on the Regions that it leads wait until it has registered again").
			withAdviceText("restart " + n.Address + ", which then registers with PD again: " + n.Restart).
			withDanger("do not remove these peers: the store can hold the newest data")
	}
}

// checkStuckChanges reports operators that timed out, which takes minutes. Canceled operators are ignored
// because PD cancels one whenever its Region changes.
func checkStuckChanges(a *analyzer) {
	a.require(fieldOperators, fieldRecords)

	const timedOut = "the last move of %s timed out; PD tries again"

	var f *findingBuilder

	switch {
	case a.HalfDone.Count > 0:
		f = a.reportRegions(problem, a.HalfDone,
			"%s {is|are} stuck in the middle of a change of replicas").
			withVariant("half-done").
			withAdviceText(searchLogsAdvice(a.HalfDone))

	case a.TimedOut.Count > 1:
		f = a.reportRegions(warning, a.TimedOut, timedOut).
			withVariant("timed-out").
			withAdviceText("check disk and network of the stores that take the Regions")
	default: // a single timeout is normal
		f = a.reportRegions(note, a.TimedOut, timedOut).
			withBlocked(0)
	}

	if len(f.Regions) > 0 {
		op := a.overdueOperators()[f.Regions[0]]
		f.withEvidence("operators: Region %d: %s {%s} does not get past: %s",
			op.RegionID, op.Desc, op.Brief, currentStep(op))
	}
}

// checkUnderReplicated reports Regions with too few replicas, which tolerate fewer failures. A new replica
// passes the same stages as a migrating one.
func checkUnderReplicated(a *analyzer) {
	if !a.require(fieldLacking) || !a.require(targetNeeds...) || len(a.Lacking) == 0 {
		return
	}

	f := a.reportRegions(problem, a.Lacking.countRegions(),
		"%s {has|have} fewer replicas than a placement rule asks for").
		withBlocked(0)

	adds := slices.ContainsFunc(a.Running, addsReplica) ||
		slices.ContainsFunc(a.Records, func(op cluster.Operator) bool {
			return addsReplica(op) && a.ReadAt.Sub(op.FinishedAt) < Standstill
		})

	switch h := append(a.Lacking.withReason(placement.NoTarget), a.Lacking...)[0]; { // prefer a permanent reason
	case a.stopped != nil:
		f.Summary += ", and PD adds none: " + a.stopReason
		f.Next = a.stopped.Next
		f.Danger = a.stopped.Danger

	case h.Reason == placement.NoTarget, h.Reason == placement.TargetBusy:
		f.Summary += ", and new ones"
		a.explainNoTarget(f, blockedList{h}, f.Summary+" find no store: ")
	case h.Reason == placement.NoLeader, h.Reason == placement.NoMajority:
		f.Summary += ", and no leader that could add them"
		f.withAdviceText(searchLogsAdvice(h.Regions))
	case adds:
		f.Result = note
		f.Summary += "; PD is adding them"
	default:
		f.Result = warning
		a.adviseLastResort(f, a.Lacking)
		f.Next = advice.New("look again in a minute. If PD has not begun to add them, %v", f.Next)
	}
}

// causeByFilter maps the PD filter that rejects the target stores to the name of a cause.
var causeByFilter = map[string]string{
	placement.LowSpace.String():        "low-space",
	placement.Down.String():            "dead-store",
	placement.Disconnected.String():    "dead-store",
	placement.SpecialUse.String():      "labels-or-isolation",
	placement.Isolation.String():       "labels-or-isolation",
	placement.LabelConstraint.String(): "labels-or-isolation",
}

// causeOf returns the name of the single cause to which a group without a target store is attributed.
func (a *analyzer) causeOf(h placement.Hold) string {
	switch {
	case causeByFilter[h.Filter] != "":
		return causeByFilter[h.Filter]
	case h.Reason == placement.TargetBusy:
		return "busy-targets"
	case h.Filter == placement.Removing.String() &&
		a.filterByAbility(cluster.Vote, a.stores(h.Targets...)) != nil:
		return "several-leaving"
	case a.ruleFor(h).GroupID == cluster.TiFlashRuleGroup:
		return "tiflash-replicas"
	case len(a.keepStoreAdvice(h, h.Missing)) >= max(1, h.Missing):
		return "several-leaving"
	case slices.ContainsFunc(a.staying.withEngine(a.engineFor(h)), func(s *cluster.Store) bool {
		return !a.ruleFor(h).Accepts(s)
	}):
		// PD's filters hide this case if the rejected store holds a replica that the rule does not
		// require.
		return "labels-or-isolation"
	}

	return "not-enough-stores"
}

// checkNoTarget reports the Regions that have no target store because of the current cause. Regions of
// dropped tables need no target and get a separate finding.
func checkNoTarget(a *analyzer) {
	own := lists.Where(a.blocked.withReason(placement.NoTarget, placement.TargetBusy), func(h placement.Hold) bool {
		return a.causeOf(h) == a.current.Name
	})

	for _, groups := range lists.Groups(own, func(h placement.Hold) string {
		return fmt.Sprint(a.Tables[tableOf(h)].Gone)
	}) {
		some := blockedList(groups).countRegions()

		f := a.report(problem, "%s", a.describeShare(groups)).
			withBlocked(some.Count)

		cannot := f.Summary + " cannot leave: "
		if some.Count > 1 && a.isEveryRegion(groups) {
			cannot = "none of the " + regions(some.Count) + " can leave: "
		}

		f.Regions = some.Examples
		for _, h := range groups {
			f.Concerns = append(f.Concerns, h.Store)
		}

		a.explainNoTarget(f, groups, cannot)

		// Canceling the only scale-in makes up for one missing store.
		if h := groups[0]; h.Reason == placement.NoTarget && mostMissing(groups) == 1 && !a.Tables[tableOf(h)].Gone {
			f.withAdvice(a.cancelScaleInAdvice())
		}
	}
}

// cancelScaleInAdvice recommends canceling the scale-in if it has exactly one store and that store is
// live. Otherwise it returns the zero value.
func (a *analyzer) cancelScaleInAdvice() advice.Advice {
	able := a.filterByAbility(cluster.Vote, a.subjects.without(a.planned))
	if len(a.subjects) != 1 || able == nil {
		return advice.Advice{}
	}

	return advice.New("keep store %d: %s", able[0].ID, a.command(advice.CancelOffline, able...))
}

// describeShare returns a phrase such as "all 77 Regions" or "12 of 77 Regions".
func (a *analyzer) describeShare(groups blockedList) string {
	switch n := groups.countRegions().Count; {
	case a.isEveryRegion(groups):
		return humanize.Word(n, "the only Region", "all "+regions(n))
	case len(groups.onStores(a.Asked...)) < len(groups): // includes other stores that are already being drained
		return regions(n)
	default:
		return fmt.Sprintf("%d of %s", n, regions(a.remaining))
	}
}

// isEveryRegion reports whether the groups consist of exactly the Regions of the subject stores.
func (a *analyzer) isEveryRegion(groups blockedList) bool {
	return len(groups.onStores(a.Asked...)) == len(groups) && groups.countRegions().Count >= a.remaining
}

// explainNoTarget completes a finding about replicas without a target store by adding the reason and the
// remediations. The summary is replaced by cannot plus the reason, unless target stores exist but are
// dead, full or busy.
func (a *analyzer) explainNoTarget(f *findingBuilder, groups blockedList, cannot string) {
	var targets []cluster.StoreID
	for _, h := range groups {
		targets = append(targets, h.Targets...)
	}

	slices.Sort(targets)

	h := groups[0]
	stores := a.stores(slices.Compact(targets)...)
	rule := a.ruleFor(h)

	explainUnhealthy := func(state string, fact func(*cluster.Store) string, remedies ...advice.Advice) {
		f.Summary += " could go only to " + stores.String() + ", which " + inflect(len(stores), state)

		f.withStores(stores, fact).
			withAdvice(remedies...).
			withAdviceText(a.addTargetAdvice(h, 1, h.Reason == placement.TargetBusy))
	}

	switch cause := a.causeOf(h); {
	case a.Tables[tableOf(h)].Gone:
		f.Summary = cannot + "TiDB has dropped " + a.tableName(h) + ", and its rule is left"

		f.withAdviceText("wait for TiDB's GC", a.deleteRuleCommand(h)).
			withDanger("after deleting the rule, RECOVER TABLE or FLASHBACK brings the table back without it")
	case cause == "dead-store":
		explainUnhealthy("{sends|send} no heartbeats", a.describeHeartbeat, a.recoveryAdvice(stores)...)
		f.withAdviceText(a.waitForDownAdvice(h))
	case cause == "low-space":
		explainUnhealthy("{is|are} low on space", describeSpace, advice.Text("free space on "+stores.String()))
		f.Risk = RiskLowSpace
	case cause == "busy-targets":
		explainUnhealthy("{is|are} busy", a.describeLoad, advice.Text("check disk and CPU of "+stores.String()))
	case cause == "labels-or-isolation":
		f.Summary = cannot + a.explainLabels(f, groups)
	case cause == "tiflash-replicas":
		f.Summary = cannot + a.explainTiFlashReplicas(f, groups)
	default:
		f.Summary = cannot + a.explainShortage(f, groups)
	}

	f.Variant = "no-target"
	if !slices.ContainsFunc(groups, a.isPersistent) {
		f.Result, f.Variant = warning, "waits-for-target"
	}

	if h.Reason == placement.NoTarget {
		asks := append([]string{humanize.Plural(rule.Count, string(rule.Role))}, rule.Conditions()...)
		f.withEvidence("config/rules: %s asks for %s", a.ruleName(h), strings.Join(asks, ", "))
	}
}

// waitForDownAdvice recommends waiting for max-store-down-time if PD would then select other stores.
// Otherwise it returns "".
func (a *analyzer) waitForDownAdvice(h placement.Hold) string {
	dead := a.filterByCondition(cluster.Silent, a.stores(h.Targets...))
	if dead == nil || !h.Others {
		return ""
	}

	return "wait " + humanize.FormatDuration(a.timeUntilDown(dead)) +
		": PD then takes other stores (max-store-down-time)"
}

// isPersistent reports whether the Regions have no target store, or only stores that have been silent for
// longer than a restart takes. PD waits for those until max-store-down-time, even if other stores are
// eligible.
func (a *analyzer) isPersistent(h placement.Hold) bool {
	return h.Reason == placement.NoTarget ||
		!slices.ContainsFunc(a.stores(h.Targets...), func(s *cluster.Store) bool {
			age, _ := s.HeartbeatAge(a.ReadAt)
			return age < time.Minute
		})
}

// explainShortage adds remediations for a shortage of stores to f and returns the reason.
func (a *analyzer) explainShortage(f *findingBuilder, groups blockedList) string {
	h := groups[0]
	engine, n := a.engineFor(h), mostMissing(groups)

	f.needed = n
	f.withAdvice(a.recoveryAdvice(a.staying.withEngine(engine).filter(a.isSilent))...).
		withAdvice(a.keepStoreAdvice(h, n)...)

	f.withAdviceText(a.addTargetAdvice(h, 1, false) + humanize.Word(n, "", " (each one counts)"))

	if a.causeOf(h) == "several-leaving" {
		leaving := len(a.all.withEngine(engine).without(a.staying).without(a.all.filter((*cluster.Store).Gone)))

		return fmt.Sprint(leaving, " ", engine.Name(),
			inflect(leaving,
				" {store that leaves is|stores at once are} too many for the stores that remain"))
	}

	if a.ruleFor(h).Name() == defaultRule { // other rules have their own replica count
		f.withAdviceText(a.fewerReplicasAdvice(n))
	}

	return a.describeMissing(groups)
}

// mostMissing returns the number of additional stores needed, at least 1.
func mostMissing(groups blockedList) int {
	n := 1
	for _, h := range groups {
		n = max(n, h.Missing)
	}

	return n
}

// describeMissing returns a phrase such as "2 TiKV stores are missing".
func (a *analyzer) describeMissing(groups blockedList) string {
	return humanize.Agree(mostMissing(groups),
		a.engineFor(groups[0]).Name()+" store", "is", "are") + " missing"
}

// explainLabels adds remediations for a label or isolation mismatch to f and returns the reason.
func (a *analyzer) explainLabels(f *findingBuilder, groups blockedList) string {
	h := groups[0]
	rule := a.ruleFor(h)
	stores := a.stores(h.Targets...)
	add := a.addTargetAdvice(h, mostMissing(groups), false)
	level := rule.IsolationLevel

	switch {
	case h.Filter == placement.SpecialUse.String() && stores != nil:
		f.withAdviceText(add, a.pdctl("store label %d specialUse none", stores[0].ID)).
			withDanger("the label keeps the store free for something else")

		return stores.String() + inflect(len(stores),
			" {is|are} reserved by the label specialUse")

	case h.Filter != placement.Isolation.String():
		f.withAdviceText(add, "change the placement policy or the rule").
			withDanger("with another policy, data lies where it was not allowed before")

		if id := tableOf(h); id != 0 && a.Tables[id].Name == "" {
			f.withAdviceText(fmt.Sprintf("if no TiDB knows /db-table/%d on its status port, it was dropped: %s",
				id, a.deleteRuleCommand(h)))
		}

		return "no other store has the labels that rule " + a.ruleName(h) + " asks for"

	case rule.Count == 1:
		f.withAdviceText(a.clearIsolationAdvice(rule))

		return "PD " + a.PDVersion +
			" does not move the only replica of a Region while isolation-level is set"
	}

	// Another replica shares the location of the leaving store.
	if slices.ContainsFunc(stores, func(s *cluster.Store) bool {
		return s.Label(level) == a.sourceStore(h).Label(level)
	}) {
		add = addStoresAdvice(1, a.engineFor(h)) + " in another " + level
	}

	f.withAdviceText(add, "clear isolation-level: "+a.clearIsolationAdvice(rule)).
		withDanger("without isolation-level, PD can put two replicas of a Region into one " + level)

	return fmt.Sprintf("isolation-level %s keeps replicas apart, and no other %[1]s is free",
		level)
}

// clearIsolationAdvice returns how to clear a rule's isolation level. PD propagates the setting to its
// default rule since 6.5.6, 7.1.2 and 7.4. Other rules must be edited individually.
func (a *analyzer) clearIsolationAdvice(rule *cluster.Rule) string {
	carries := a.release.Since("6.5.6", "7.1.2", "7.4")

	if rule.Name() == defaultRule && (carries || !a.replication.EnablePlacementRules) {
		return a.curl("POST", "config") + ` -d '{"isolation-level":""}'`
	}

	return fmt.Sprintf("remove isolation_level of rule %s in rules.json, between: %s load; %[2]s save",
		rule.Name(), a.pdctl("config placement-rules"))
}

// tableRule matches the names of the rules that TiDB creates for the TiFlash replicas or placement policy
// of a table or partition.
var tableRule = regexp.MustCompile(`^(?:tiflash/table-|TiDB_DDL_\d+/(?:table|partition)_rule_)(\d+)[-_]`)

// tableOf returns the ID of the table or partition whose rule blocks the Regions, or 0 for other rules.
func tableOf(h placement.Hold) (id int64) {
	if m := tableRule.FindStringSubmatch(h.Rule); m != nil {
		id, _ = strconv.ParseInt(m[1], 10, 64) // the pattern matches only digits
	}

	return id
}

// NamedTables returns the IDs of the tables that a report may mention. The caller looks them up in TiDB to
// fill Evidence.Tables.
func NamedTables(ev *Evidence) (ids []int64) {
	for _, h := range slices.Concat(ev.Outlook.Holds, ev.Lacking) {
		if id := tableOf(h); id != 0 {
			ids = lists.AppendNew(ids, id)
		}
	}

	return ids
}

// ruleName returns the name of the blocking rule, followed by its table if it has one.
func (a *analyzer) ruleName(h placement.Hold) string {
	if tableOf(h) != 0 {
		return h.Rule + " (" + a.tableName(h) + ")"
	}

	return a.ruleFor(h).Name()
}

// tableName returns a phrase such as "table shop.orders", using the ID if the name is unknown.
func (a *analyzer) tableName(h placement.Hold) string {
	id := tableOf(h)
	return "table " + cmp.Or(a.Tables[id].Name, fmt.Sprint("or partition ", id))
}

// deleteRuleCommand returns the command that deletes the rule of a dropped table or partition.
func (a *analyzer) deleteRuleCommand(h placement.Hold) string {
	if group := fmt.Sprint("TiDB_DDL_", tableOf(h)); a.ruleFor(h).GroupID == group { // the group belongs to this table alone
		return a.curl("DELETE", "config/placement-rule/"+group)
	}

	return a.curl("DELETE", "config/rule/"+h.Rule)
}

// explainTiFlashReplicas adds to f the SQL that reduces TiFlash replicas to the number of remaining
// stores, and returns the reason.
func (a *analyzer) explainTiFlashReplicas(f *findingBuilder, groups blockedList) string {
	h := groups[0]
	replicas := a.ruleFor(h).Count
	places := replicas - max(1, h.Missing)

	var statements, rules []string

	hasUnnamed := false

	for _, h := range groups {
		hasUnnamed = hasUnnamed || a.Tables[tableOf(h)].Name == ""
		rules = lists.AppendNew(rules, h.Rule)
		statements = lists.AppendNew(statements, fmt.Sprintf("ALTER TABLE %s SET TIFLASH REPLICA %d",
			cmp.Or(a.Tables[tableOf(h)].Name, "..."), a.ruleFor(h).Count-max(1, h.Missing)))
	}

	sql := strings.Join(statements[:min(len(statements), maxListed)], "; ")
	if len(statements) > maxListed || hasUnnamed {
		sql += fmt.Sprint(". Their names: SELECT table_schema, table_name ",
			"FROM information_schema.tiflash_replica WHERE replica_count > ", places)
	}

	f.withAdviceText(sql, a.addTargetAdvice(h, 1, false)).
		withDanger("queries on the table lose TiFlash replicas; with 0 they all go to TiKV")

	if len(rules) > 1 {
		return "several tables have more TiFlash replicas than stores would be left"
	}

	return fmt.Sprintf("%s has %s, and %s would be left",
		a.tableName(h), humanize.Plural(replicas, "TiFlash replica"), humanize.Plural(places, "TiFlash store"))
}

// defaultRule is the name of the rule whose count is max-replicas.
const defaultRule = "pd/default"

// ruleFor returns the blocking rule, or else the rule implied by PD's replication settings.
func (a *analyzer) ruleFor(h placement.Hold) *cluster.Rule {
	for i := range a.Rules {
		if a.Rules[i].Name() == h.Rule {
			return &a.Rules[i]
		}
	}

	return new(a.replication.DefaultRule())
}

// sourceStore returns the store that the replicas leave, or a zero store for missing replicas.
func (a *analyzer) sourceStore(h placement.Hold) *cluster.Store {
	return cmp.Or(a.Store(h.Store), new(cluster.Store))
}

// engineFor returns the engine of the target store that the replicas need.
func (a *analyzer) engineFor(h placement.Hold) cluster.Engine {
	if a.ruleFor(h).GroupID == cluster.TiFlashRuleGroup {
		return cluster.TiFlash
	}

	return a.sourceStore(h).Engine()
}

func addStoresAdvice(n int, engine cluster.Engine) string {
	return inflect(n, fmt.Sprintf("add {a|%d} %s {store|stores}", n, engine.Name()))
}

// addTargetAdvice recommends adding n stores with those labels of the source store that matter to the
// rule. If near is set, it includes the zone even without an isolation level, because PD prefers a store
// there.
func (a *analyzer) addTargetAdvice(h placement.Hold, n int, near bool) string {
	rule := a.ruleFor(h)
	depth := slices.Index(rule.LocationLabels, rule.IsolationLevel) + 1

	if near {
		depth = max(depth, 1)
	}

	text := addStoresAdvice(n, a.engineFor(h))
	joint := " with "

	// If the rule rejects the source store, or there is none, use the rule's constraints.
	if !rule.Accepts(a.sourceStore(h)) && a.engineFor(h) != cluster.TiFlash && rule.Conditions() != nil {
		return text + joint + strings.Join(rule.Conditions(), ", ")
	}

	for _, l := range a.sourceStore(h).Labels {
		at := slices.Index(rule.LocationLabels, l.Key)
		asked := slices.ContainsFunc(rule.LabelConstraints, func(c cluster.LabelConstraint) bool {
			return c.Key == l.Key
		})

		// The host label is omitted because the new store will be on another host.
		if asked && l.Key != cluster.EngineLabel ||
			at >= 0 && at < depth && l.Key != "host" {
			text, joint = text+joint+l.Key+"="+l.Value, ", "
		}
	}

	return text
}

// fewerReplicasAdvice recommends lowering max-replicas by missing. It returns "" unless the result is at
// least 3 and odd, since an even count adds no fault tolerance.
func (a *analyzer) fewerReplicasAdvice(missing int) string {
	if n := a.replication.MaxReplicas - missing; n >= 3 && n%2 == 1 {
		return "keep fewer replicas of all data: " + a.pdctl("config set max-replicas %d", n)
	}

	return ""
}

// keepStoreAdvice recommends keeping a leaving store as a target for the others. The candidates are the
// last subjects, as many as are missing, and any other store being drained.
func (a *analyzer) keepStoreAdvice(h placement.Hold, missing int) (ways []advice.Advice) {
	asked := a.subjects.withEngine(a.engineFor(h))
	spare := asked[min(len(asked), max(1, len(asked)-max(1, missing))):]
	others := a.all.withEngine(a.engineFor(h)).filter((*cluster.Store).Leaving).without(asked)

	for _, s := range a.filterByAbility(cluster.Vote, slices.Concat(spare, others)) {
		if s.Leaving() {
			ways = append(ways, a.command(advice.CancelOffline, s).Advice())
		} else {
			ways = append(ways, advice.New("take out store %d later", s.ID))
		}
	}

	return ways[:min(len(ways), maxListed)]
}

func checkTooFewStores(a *analyzer) {
	a.markInconclusiveIfBlocked(placement.Unknown)
	checkNoTarget(a)

	// PD does not plan ahead, so the order of its moves can matter. This is reported only before the
	// scale-in; afterwards, the actual state shows the outcome.
	if some := a.blocked.withReason(placement.Undecided); some != nil && a.planned != nil {
		a.reportRegions(undecided, some.countRegions(),
			"%s could get stuck, depending on which replicas PD moves first").
			withVariant("may-get-stuck").
			withAdviceText(a.addTargetAdvice(some[0], 1, true))
	}
}

// checkCapacity reports data that does not fit on the target stores, or fits only in the same location as
// another replica.
func (a *analyzer) checkCapacity() {
	o := a.Outlook
	if o.MiB == 0 || len(o.Holds) == 0 {
		return
	}

	stores := a.stores(o.Full.Stores...)
	excess := o.Full.Need - o.Full.Have
	need := humanize.FormatBytes(uint64(o.Full.Need))

	var f *findingBuilder

	switch {
	case o.Room == cluster.No && stores != nil:
		f = a.reportStores(problem, stores, describeSpace,
			"not enough space: %[2]s can go only to %[1]s, where %[3]s fit",
			need, humanize.FormatBytes(uint64(max(0, o.Full.Have)))).
			withVariant("does-not-fit")

	case o.Room == cluster.CannotTell && stores != nil:
		f = a.reportStores(warning, stores, describeSpace,
			"space is tight: %[2]s only just fit on %[1]s, if at all",
			need).
			withVariant("tight")
		if a.planned != nil {
			f.Result = undecided
		}

	case o.Misplaced > 0:
		stores = a.stores(o.Crowded...)
		excess = float64(o.Misplaced)
		f = a.reportStores(warning, stores, describeSpace,
			"%s {fills|fill} up: PD will put two replicas of %s of data into one location, "+
				"and its loss can then lose data",
			humanize.FormatBytes(uint64(o.Misplaced))).
			withVariant("replicas-share-location")

	default:
		return
	}

	largest := 1.0
	for _, s := range stores {
		largest = max(largest, float64(s.Capacity.Bytes))
	}

	more := max(1, int(math.Ceil(excess/largest/a.schedule.LowSpaceRatio)))

	f.Risk = RiskLowSpace
	f.withAdviceText(a.addTargetAdvice(o.Holds[0], more, true), "free space on "+stores.String()).
		withAdvice(a.cancelScaleInAdvice())
}

// checkEvictLeader reports Regions whose leader is on a leaving store and cannot be transferred.
func checkEvictLeader(a *analyzer) {
	const list = "scheduler-config/evict-leader-scheduler/list: %s"

	a.require(cluster.FieldEvictLeader)

	if gone := lists.Where(a.EvictLeader, func(id cluster.StoreID) bool {
		return a.Store(id).Gone()
	}); gone != nil {
		a.report(note, "evict-leader is still set for removed stores: %s", cluster.IDList(gone)).
			withEvidence(list, cluster.IDList(gone)).
			withAdviceText(a.pdctl("scheduler remove evict-leader-scheduler-%d", gone[0]))
	}

	evicted := a.filterByCondition(cluster.Evicted, a.filterByAbility(cluster.Vote, a.staying.withEngine(cluster.TiKV))).ids()
	stuck := a.blocked.countRegions(placement.NoNewLeader)
	some := a.blocked.countRegions(placement.LeaderUndecided)

	with := "with evict-leader on " + cluster.StoresText(evicted)
	remedy := a.pdctl("scheduler remove evict-leader-scheduler")
	danger := "the stores get leaders again; first check whether one is being restarted"

	switch len(evicted) {
	case 0:
		with, danger = "by the placement rules", ""
		remedy = "add a TiKV store with the labels that the rules ask of leaders, or change the policy"
	case 1:
		remedy += "-" + evicted[0].String()
	}

	const unsure = "%s could get stuck: PD can choose a store that may not lead {it|them}, %s"

	var f *findingBuilder

	switch {
	case stuck.Count > 0:
		f = a.reportRegions(problem, stuck,
			"%s cannot leave: no other store may lead {it|them}, %s",
			with).
			withVariant("no-new-leader")

	case some.Count > 0 && a.planned != nil:
		f = a.reportRegions(undecided, some, unsure, with).withVariant("may-get-stuck")
	case len(evicted) == 0:
		return
	case a.stalled && a.isMostRegions(some.Count):
		f = a.reportRegions(problem, some, unsure, with).withVariant("may-get-stuck")
	default:
		f = a.report(note, "evict-leader keeps leaders off %s", cluster.StoresText(evicted))
		remedy = "if no store is being restarted: " + remedy
	}

	f.Stores = evicted
	f.withEvidence(list, cmp.Or(cluster.IDList(evicted), "none")).
		withAdviceText(remedy).
		withDanger(danger)
}

// checkRefusedByPD predicts whether PD will reject the store deletions. At least max-replicas stores, dead
// ones included, must remain Up (checkReplicaBeforeOfflineStore, 6.1 and later). Up to 26.2, TiFlash
// stores count toward that number and are subject to the same check.
func checkRefusedByPD(a *analyzer) {
	if a.planned == nil {
		a.skip("no store that is Up was asked about")
		return
	}

	reported := slices.ContainsFunc(a.found, func(f *findingBuilder) bool {
		return f.Result == problem &&
			(f.Name == "not-enough-stores" || f.Name == "several-leaving")
	})

	replicas := a.replication.MaxReplicas
	byAll := replicas - len(a.staying)
	byTiKV := replicas - len(a.staying.withEngine(cluster.TiKV))

	if a.planned.withEngine(cluster.TiKV) == nil {
		byTiKV = 0
	}

	switch a.release.Reached(26, 3) {
	case cluster.Yes:
		byAll = byTiKV
	case cluster.No:
		byTiKV = byAll
	}

	missing := max(byAll, byTiKV)
	if missing <= 0 || reported || !a.require(cluster.FieldPDVersion) {
		return
	}

	f := a.report(problem, "PD %s refuses: %s would be Up, and max-replicas is %d",
		a.PDVersion, humanize.Plural(replicas-missing, "store"), replicas).
		withEvidence("config/replicate: max-replicas is %d", replicas).
		withAdviceText(addStoresAdvice(missing, cluster.TiKV), a.fewerReplicasAdvice(missing))

	f.Risk = RiskStuckRegions

	if min(byAll, byTiKV) <= 0 { // the outcome depends on the PD version, which is unknown
		f.Result = warning
	}
}

// hasStoreLimits reports whether store limits apply to the remaining Regions and could be read.
func (a *analyzer) hasStoreLimits() bool {
	if a.schedule.StoreLimitVersion == "v2" { // v2 adapts to store load (7.1 and later)
		a.skip("store-limit-version is v2: PD has no limits per minute")
		return false
	}

	return a.remaining > 0 && a.require(cluster.FieldSchedule, cluster.FieldLimits)
}

// checkAddPeerLimit reports when the add-peer limits of the target stores determine the speed. If Regions
// move far more slowly than the limits allow, or not at all, the limits are not the cause.
func checkAddPeerLimit(a *analyzer) {
	least := a.Outlook.AtLeast
	slowest := a.Outlook.Slowest
	stores := a.stores(slowest.Stores...)

	crawls := least >= Standstill*time.Duration(a.remaining) // less than a Region a minute
	if !a.hasStoreLimits() || least < time.Second || slowest.Leaving || stores == nil ||
		a.stalled && !crawls {
		return
	}

	first := stores[0]
	limit := a.Limits[first.ID].AddPeer
	usual := cluster.DefaultStoreLimit(first.Engine()).AddPeer

	f := a.report(warning, inflect(len(stores),
		"store limit: %s {takes|together take} %s a minute"), stores, slowest.Rate()).
		withEvidence("stores/limit: add-peer of store %d is %g", first.ID, limit)

	f.Stores, f.SpeedOnly = slowest.Stores, true

	if crawls && a.started {
		f.Result, f.Blocked = problem, a.remaining
		f.Variant, f.SpeedOnly = "near-zero", false
	}

	raise := func(stores storeList, rate float64) string {
		return a.setLimitCommand(stores.filter(func(s *cluster.Store) bool {
			return a.Limits[s.ID].AddPeer > 0 && a.Limits[s.ID].AddPeer < rate
		}), rate, cluster.AddPeer)
	}

	switch {
	case crawls && limit < usual:
		f.withAdviceText(raise(a.staying.withEngine(first.Engine()), usual))
	case a.movement.State == Moving && a.movement.TimeLeft > 2*least:
		f.Summary += " at most; fewer move, so the stores that receive them set the speed"
		f.withAdviceText("look at disk, CPU and network of " + stores.String())
	case a.Tuned:
	case a.release.Reached(26, 3) != cluster.No ||
		!a.TellsLatency(): // ebb tune does not change the limits in these cases
		f.withAdviceText(raise(stores, 2*limit)).
			withDanger(fmt.Sprintf("%s; PD keeps the limit until you set it back to %.0f",
				moreLoad, limit))

	default:
		f.withAdvice(a.command(advice.TuneApply).Advice()).
			withDanger(moreLoad + "; it slows down when they answer slower")
	}
}

// setLimitCommand returns a single shell command that sets the limit of all the stores.
func (a *analyzer) setLimitCommand(stores storeList, rate float64, kind cluster.LimitType) string {
	if len(stores) == 1 {
		return a.pdctl("store limit %d %.0f %s", stores[0].ID, rate, kind)
	}

	return "for id in " + humanize.Join(stores.ids(), " ") + "; do " +
		a.pdctl("store limit $id %.0f %s; done", rate, kind)
}

// checkRemovePeerLimit reports leaving stores whose remove-peer limit is the bottleneck.
func checkRemovePeerLimit(a *analyzer) {
	slowest := a.Outlook.Slowest
	if !a.hasStoreLimits() || !slowest.Leaving {
		return
	}

	low := a.stores(slowest.Stores...)

	a.reportStores(warning, low, a.describeHeartbeat,
		"the remove-peer limit of %s is %.0f; PD had removed this limit",
		a.Limits[cmp.Or(slowest.Stores...)].RemovePeer).
		speedOnly().
		withEvidence("stores/limit; setting the limit of all stores at once does that (pd#7091)").
		withAdviceText(a.setLimitCommand(low, cluster.LimitUnlimited, cluster.RemovePeer))
}

// checkOldDefaults reports old default settings retained by a cluster upgraded from before 5.3.
func checkOldDefaults(a *analyzer) {
	var commands, facts []string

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
			withAdviceText(strings.Join(commands, "; ")).
			withDanger(moreLoad)

		f.Evidence = facts
	}
}

// checkBigRegions reports Regions whose move can take hours and restarts after a failure. PD's step
// timeout is six seconds per MiB (6.1.4 and later).
func checkBigRegions(a *analyzer) {
	a.reportRegions(warning, a.Big, "%s {is|are} far bigger than usual: 1 GiB or more").
		speedOnly().
		withAdviceText("split it first: " + a.pdctl("operator add split-region %d --policy=scan",
			cmp.Or(a.Big.Examples...))).
		withDanger("reads the whole Region once to find the middle")
}

// checkDownPeers reports Regions that are blocked by another of their peers, or are one failure away from
// losing quorum.
func checkDownPeers(a *analyzer) {
	if waiting := a.blocked.countRegions(placement.OtherPeer); waiting.Count > 0 {
		a.reportRegions(warning, waiting,
			"%s {waits|wait} for another replica of the same Region, which is down or not up to date").
			withAdviceText("if the same Regions still wait in five minutes, " + searchLogsAdvice(waiting))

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
		if t.moved && !t.since.Before(a.PDStarted) {
			return false
		}
	}

	return a.ReadAt.Sub(a.PDStarted) < cluster.CollectTimeout
}

func checkPDRestarted(a *analyzer) {
	if !a.require(fieldStatus) || !a.isPDStarting() || a.remaining == 0 ||
		slices.ContainsFunc(a.Running, a.drainsSubject) {
		return
	}

	f := a.report(warning,
		"the PD leader started %s ago: it moves no Region until most have reported to it, 5 minutes at most",
		humanize.FormatDuration(max(a.ReadAt.Sub(a.PDStarted), 0))).
		speedOnly().
		withEvidence("status: start_timestamp %s", a.PDStarted.UTC().Format("15:04:05Z")).
		withAdviceText("wait, and look again")

	if a.stalled {
		f.Blocked = a.remaining
	}
}

// checkFutileOperators reports operators waiting for an unresponsive store. They block their Regions until
// they time out after 10 to 30 minutes (pd#11143).
func checkFutileOperators(a *analyzer) {
	alike := func(f Futile) string {
		return fmt.Sprint(f.Dead)
	}

	for _, group := range lists.Groups(a.futileOperators(), alike) {
		a.reportFutile(group)
	}
}

// reportFutile adds one finding for a group of operators whose stores are either all dead or all live.
func (a *analyzer) reportFutile(group []Futile) {
	var (
		awaited storeList
		all     cluster.RegionCount
		blocked int
	)

	for _, futile := range group {
		awaited = append(awaited, a.stores(futile.Store)...)

		for _, id := range futile.Regions {
			all.Add(id)

			if a.blocksSubjectRegion(id, futile.Store) {
				blocked++
			}
		}
	}

	state := "{sends|send} no heartbeats"
	next := advice.Text("nothing: a scale-in cancels them")

	switch {
	case !group[0].Dead:
		state = "{gets|get} no data from the other stores"
		next = a.ignoredStoreAdvice(awaited)
	case a.started:
		next = advice.New("cancel them: %v", a.command(advice.ScaleIn, a.subjects.without(a.planned)...))
	}

	if a.isReplicaLimitReached() && 2*all.Count >= a.schedule.ReplicaScheduleLimit {
		state = state + "; PD starts no others meanwhile"
		blocked = a.remaining
	}

	if blocked > 0 {
		a.reportRegions(warning, all,
			"%[2]d {operator waits|operators wait} for %[3]s",
			all.Count, awaited.format("%s, which "+state)).
			withStores(awaited, a.describeHeartbeat).
			withBlocked(blocked).
			withAdvice(next)
	}
}

// blocksSubjectRegion reports whether the operator of Region id, which waits for the given store, blocks a
// Region under diagnosis.
func (a *analyzer) blocksSubjectRegion(id cluster.RegionID, awaited cluster.StoreID) bool {
	if a.Region != 0 {
		return id == a.Region
	}

	return slices.Contains(a.Asked, awaited) ||
		slices.ContainsFunc(a.Running, func(op cluster.Operator) bool {
			return op.RegionID == id && a.drainsSubject(op)
		}) ||
		slices.ContainsFunc(a.Waits, func(w Wait) bool {
			return w.Region == id && w.blocksAny(a.Asked)
		})
}

// ignoredStoreAdvice returns the remediation for target stores that receive no data. PD keeps selecting
// such a store, so it must be scaled in or the other stores restarted.
func (a *analyzer) ignoredStoreAdvice(ignored storeList) advice.Advice {
	if a.filterByAbility(cluster.Vote, ignored) == nil { // the store is hung or partitioned, so the others are not at fault
		return advice.OneOf(a.recoveryAdvice(ignored)...)
	}

	others := a.filterByAbility(cluster.Vote, a.staying.withEngine(cluster.TiKV)).without(ignored)

	if ignored.without(a.subjects) == nil || len(others) >= a.replication.MaxReplicas {
		return advice.New("cancel them, and take %s out as well: %s",
			ignored, a.command(advice.ScaleIn, ignored...))
	}

	return advice.New("restart the other TiKV stores, one after the other; they ignore %s until then",
		ignored)
}

// blockingWaits returns the slow operators on Regions of the stalled stores, or all slow operators if
// replica-schedule-limit is exhausted.
func (a *analyzer) blockingWaits() []Wait {
	return lists.Where(a.Waits, func(w Wait) bool {
		return w.blocksAny(a.movement.Stores) || a.isReplicaLimitReached()
	})
}

// checkStall explains a stalled scale-in by its oldest operators, or by the absence of operators.
func checkStall(a *analyzer) {
	switch waits := a.blockingWaits(); {
	case !a.stalled || !a.wasRead(fieldOperators):
	case waits != nil:
		a.reportSlowOperators(waits)
	case a.isPDStarting(), !a.wasRead(FieldRegions):
	case a.remaining == 0:
		a.report(problem, "no Region is left, and PD does not set Tombstone").
			withEvidence("PD shows Offline, and region_count 0").
			withAdviceText(searchPDLog)

	default:
		a.reportNoOperator()
	}
}

const searchPDLog = "look for errors in the log of PD's leader"

// reportSlowOperators reports the largest group of operators that wait for the same action of the same
// store.
func (a *analyzer) reportSlowOperators(all []Wait) {
	groups := lists.Groups(all, func(w Wait) string {
		return fmt.Sprint(w.Store, w.Data)
	})

	waits := slices.MaxFunc(groups, func(a, b []Wait) int {
		return len(a) - len(b)
	})

	var some cluster.RegionCount
	for _, w := range waits {
		some.Add(w.Region)
	}

	first := waits[0]
	store := a.stores(first.Store)

	report := func(text string) *findingBuilder {
		f := a.reportRegions(problem, some, "%[3]s not end; %[1]s "+text, store,
			humanize.Agree(len(all), "operator", "does", "do"))

		f.Stores, f.Blocked = store.ids(), a.remaining

		return f.withEvidence("operators: Region %d has been waiting for %s: %s",
			first.Region, humanize.FormatDuration(first.For), first.Step)
	}

	switch {
	case first.Data &&
		strings.HasPrefix(first.Step, transferLeader): // PD keeps selecting the same store (pd#1649)
		report("{waits|wait} for a new leader: PD has chosen %[2]s, which has no data yet").
			withAdvice(advice.New("let PD choose other stores: %v",
				a.command(advice.ScaleIn, a.subjects.without(a.planned)...).With(advice.EvictLeader)))

	case first.Data:
		report("{waits|wait} for data on %[2]s").
			withAdviceText("check disk and network of " + store.String())
	case len(all) <= maxListed: // a few slow operators point to the Regions, many to the store
		report("{is|are} led by %[2]s").
			withAdviceText(searchLogsAdvice(some) + ": a Region can have lost its majority")
	case 2*len(waits) < len(all):
		report("{is|are} led by %[2]s, and others by other stores").
			withAdviceText("check the network between PD and the TiKV stores, then restart these one after the other")
	default:
		report("{is|are} led by %[2]s").
			withAdviceText("restart the TiKV of " + store.String()).
			withDanger("clients wait for some seconds until other stores lead its Regions")
	}
}

// reportNoOperator reports that PD is not scheduling the remaining Regions.
func (a *analyzer) reportNoOperator() {
	f := a.report(problem, "PD runs no operator for %s", a.describeShare(a.blocked)).
		withEvidence("operators: %d run, none of them on these stores for long", len(a.Running)).
		withBlocked(a.remaining)

	f.Regions = a.blocked.countRegions().Examples

	justMoved := slices.ContainsFunc(slices.Concat(a.Running, a.Records), func(op cluster.Operator) bool {
		return a.isManualMove(op) && a.ReadAt.Sub(op.CreatedAt) < Standstill
	})

	switch {
	case justMoved:
		f.withAdviceText("wait a minute: a Region was moved by hand, after which PD goes on")
	case len(a.unblockingMoves()) > 0:
		free := a.blocked.withReason(placement.Waiting)
		f.Blocked = free.countRegions().Count
		f.Summary = "PD runs no operator for " + a.describeShare(free) + inflect(f.Blocked,
			", though other stores can take {it|them}")

		f.withEvidence("before 8.5.6, PD does that after a store limit near 0 was raised (pd#10108)").
			withAdvice(advice.New("move one by hand, after which PD goes on: %v",
				a.command(advice.ScaleIn, a.stores(a.movement.Stores...)...)))

	default:
		a.adviseLastResort(f, a.blocked)
	}
}

// adviseLastResort adds the remediation for Regions that PD ignores for no visible reason. Changing the PD
// leader helps only unblocked Regions, and can set a store to Tombstone too early while a Region has no
// leader; see [cluster.KeepPDLeader].
func (a *analyzer) adviseLastResort(f *findingBuilder, groups blockedList) {
	leaderless := a.hasOutage() ||
		a.Lacking.withReason(placement.NoLeader, placement.NoMajority) != nil

	switch {
	case len(groups) == 0:
		f.withAdviceText(searchPDLog)
	case leaderless || groups.withReason(placement.Waiting) == nil ||
		!a.wasRead(FieldRegions, fieldOperators):
		f.withAdviceText(searchLogsAdvice(groups.countRegions()))
	default:
		f.withAdviceText("let another PD lead: " + a.pdctl("member leader resign")).
			withDanger("PD moves no Region for up to 5 minutes after a change of its leader")
	}
}

// isManualMove reports whether op is a move off a subject store requested by a user or by ebb.
func (a *analyzer) isManualMove(op cluster.Operator) bool {
	return op.Desc == "admin-move-peer" && a.drainsSubject(op)
}

// unblockingMoves returns manual moves that make PD resume scheduling. Before 8.5.6, PD keeps applying an
// old store limit until an operator for that store finishes (pd#10108). It returns nil for 6.4 to 7.0,
// where this does not help, and if a manual move has already been tried.
func (a *analyzer) unblockingMoves() []Transfer {
	tried := slices.ContainsFunc(a.Records, func(op cluster.Operator) bool {
		return a.isManualMove(op) && op.Status == "SUCCESS"
	})
	if tried || a.blockingWaits() != nil ||
		a.release.AtLeast(6, 4) && !a.release.AtLeast(7, 1) {
		return nil
	}

	return a.Free
}
