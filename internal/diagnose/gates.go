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
var schedulingGate = gate{
	open:    "PD moves Regions",
	refuses: true,
	causes: []Cause{
		{
			"D21", "unsafe-recovery",
			"An unsafe recovery is running",
			unsafeRecovery,
		},
		{
			"D13", "scheduling-halted",
			"PD's scheduling is halted",
			schedulingHalted,
		},
		{
			"P16", "checker-paused",
			"A checker of PD is paused",
			pausedCheckers,
		},
		{
			"P07", "replica-schedule-limit",
			"PD runs too few operators at once",
			replicaLimit,
		},
		{
			"D31", "replacing-off",
			"PD does not replace replicas on offline stores",
			replacingOff,
		},
		{
			"D32", "schedule-denied",
			"Scheduling is denied for some key ranges",
			scheduleDenied,
		},
	},
}

// regionStage checks that Regions can change their membership, which requires a leader and a quorum.
var regionGate = gate{
	open:    "every Region has a leader and a live majority",
	refuses: true,
	needs:   []cluster.Field{FieldRegions, FieldRegionGaps},
	causes: []Cause{
		{
			"D02", "no-leader-or-majority",
			"Regions without a leader or a live majority",
			deadRegions,
		},
		{
			"D07", "orphan-peers",
			"Regions have peers on a store that PD has no record of",
			orphanPeers,
		},
		{
			"D16", "stuck-change",
			"A change of replicas does not finish",
			stuckChanges,
		},
		{
			"D39", "too-few-replicas",
			"Regions have fewer replicas than a placement rule asks for",
			tooFewReplicas,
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
var targetGate = gate{
	open:    "other stores can take the Regions",
	refuses: true,
	needs:   targetNeeds,
	causes: []Cause{
		{
			"D01", "not-enough-stores",
			"Too few stores remain for a placement rule",
			tooFewStores,
		},
		{
			"D11", "several-leaving",
			"Too many stores are scaled in at once",
			placeless,
		},
		{
			"D04", "tiflash-replicas",
			"A table needs more TiFlash replicas than stores remain",
			placeless,
		},
		{
			"D14", "labels-or-isolation",
			"No store has the labels or the location that a rule asks for",
			placeless,
		},
		{
			"D20", "dead-store",
			"A store is dead",
			silentStores,
		},
		{
			"D10", "low-space",
			"Stores are low on space",
			fullStores,
		},
		{
			"D18", "busy-targets",
			"Regions wait for busy stores",
			busyStores,
		},
		{
			"D12", "evict-leader",
			"Remaining stores accept no leaders",
			evictedTargets,
		},
		{
			"D25", "refused-by-pd",
			"PD refuses to take the stores offline",
			refusedByPD,
		},
	},
}

// speedStage checks for causes that delay Regions without blocking them.
var speedGate = gate{
	open:  "PD moves the Regions at its usual speed",
	slows: true,
	needs: []cluster.Field{FieldRegions, cluster.FieldSchedule},
	causes: []Cause{
		{
			"D03", "add-peer-limit",
			"Store limits set the speed",
			addPeerLimit,
		},
		{
			"P06", "remove-peer-limit",
			"The remove-peer limit of a store being scaled in was lowered",
			removePeerLimit,
		},
		{
			"P08", "old-limits",
			"Settings from before PD 5.3 slow down the scale-in",
			oldLimits,
		},
		{
			"D17", "big-regions",
			"Large Regions take long to move",
			bigRegions,
		},
		{
			"P12", "down-peers",
			"Regions have peers that are down",
			downPeers,
		},
		{
			"P23", "pd-restarted",
			"PD has just started",
			pdRestarted,
		},
	},
}

// operatorStage checks that PD creates operators and that they finish.
var operatorGate = gate{
	open:  "operators make progress",
	needs: []cluster.Field{fieldOperators},
	causes: []Cause{
		{
			"D19", "dead-target",
			"Operators wait for a store that cannot do its part",
			futileOperators,
		},
		{
			standstillID, "slow-operators",
			"Operators do not finish",
			standstill,
		},
	},
}

// standstillID identifies the last cause, which is the fallback when a scale-in has stalled and no earlier
// stage explains why.
const standstillID = "P20"

// reportStopped adds a problem that prevents PD from moving or adding any replica. effect, if not empty,
// follows reason in the summary.
func (d *inquiry) stop(reason, effect string) *draft {
	f := d.say(problem, "%s", reason).
		blocks(d.remaining)

	if effect != "" {
		f.Summary += ": " + effect
	}

	if d.stopped == nil {
		d.stopped, d.stopReason = f, reason
	}

	return f
}

// adviseSetting adds the current value of a PD setting and the command that changes it to better.
func (d *inquiry) setting(f *draft, name string, value, better any) *draft {
	return f.why("config/schedule: %s is %v", name, value).
		do(d.pdctl("config set %s %v", name, better))
}

// checkUnsafeRecovery reports a running unsafe recovery, which stops all schedulers and checkers (6.1 and
// later).
func unsafeRecovery(d *inquiry) {
	d.need(cluster.FieldUnsafeRecovery)
	if d.UnsafeRecovery == "" {
		return
	}

	next := "wait for its end: " + d.pdctl("unsafe remove-failed-stores show")

	if len(d.Recovered) > 0 {
		next = "keep the hosts of " + cluster.StoresText(d.Recovered) + " off, and " + next

		if awaited := d.all.that(d.silent).without(d.stores(d.Recovered...)); awaited != nil {
			next = "start " + awaited.String() + ", for which the recovery waits; " + next
		}
	}

	f := d.stop("an unsafe recovery is running: "+d.UnsafeRecovery, "").
		why("admin/unsafe/remove-failed-stores/show; PD moves no Region until it has ended").
		do(next).
		risk("a removed store that starts again can lead its Regions a second time")

	f.Stores = d.Recovered
}

func schedulingHalted(d *inquiry) {
	switch halted := d.schedule.HaltScheduling; {
	case !d.need(cluster.FieldSchedule, cluster.FieldUnsafeRecovery) ||
		d.stopped != nil:
		// An unsafe recovery also halts scheduling, and resumes it when done (7.2 and later).
	case d.Restored && (halted || d.schedule.ReplicaScheduleLimit == 0):
		// Reverting the setting manually would let PD replace replicas based on incomplete information.
		d.stop("PD was restored, and moves no Region until ebb pd resume", "").
			variant("restored").
			why("config/schedule: ebb pd restore has stopped scheduling").
			advise(d.command(advice.PDResume).Advice())

	case halted:
		f := d.stop("scheduling is halted", "PD moves no Region")

		d.setting(f, "halt-scheduling", true, false).
			risk("all of PD's scheduling starts again, balancing included; ask who stopped it first")
	}
}

// checkPausedCheckers reports paused checkers that drain stores or finish joint-state changes.
func pausedCheckers(d *inquiry) {
	if !d.need(cluster.FieldPausedCheckers, cluster.FieldReplication) {
		return
	}

	for _, name := range d.PausedCheckers {
		var f *draft

		switch rules := d.replication.EnablePlacementRules; {
		case name == "rule" && rules, name == "replica" && !rules:
			f = d.stop("the "+name+" checker is paused", "PD moves no Region off an offline store")
		case name == "joint-state":
			f = d.say(problem,
				"the joint-state checker is paused: PD does not finish changes of replicas").
				blocks(d.holds.regions(placement.JointState).Count)

		default:
			continue
		}

		f.variant(name).
			why("checker/%s: paused is true", name).
			do(d.curl("POST", "checker/"+name) + ` -d '{"delay":0}'`).
			risk("PD starts to repair Regions again; ask who paused it first")
	}
}

// checkReplicaLimit checks replica-schedule-limit, which limits the operators that drain a store.
// region-schedule-limit does not apply to them.
func replicaLimit(d *inquiry) {
	switch limit := d.schedule.ReplicaScheduleLimit; {
	case !d.need(cluster.FieldSchedule) || d.Restored:
	case limit == 0:
		f := d.stop("replica-schedule-limit is 0", "PD moves no Region off an offline store")

		d.setting(f, "replica-schedule-limit", 0, 64).
			risk("Regions start to move; BR or an unsafe recovery can have set it: ask first")

		if d.subjects == nil {
			f.Result = note
		}

	// A higher limit helps only if the running operators are making progress.
	case d.movement.State == Moving && d.saturated() && d.futile() == nil:
		f := d.say(warning, "replica-schedule-limit allows %s at a time, and all are running",
			humanize.Plural(limit, "operator")).
			variant("saturated").
			speedOnly()

		d.setting(f, "replica-schedule-limit", limit, 2*limit).
			risk(moreLoad + "; PD keeps the limit until you set it back")
	}
}

const moreLoad = "more load on stores that answer queries"

// checkReplaceOffline checks enable-replace-offline-replica, which only the replica checker uses (4.0 to
// master).
func replacingOff(d *inquiry) {
	switch {
	case !d.need(cluster.FieldSchedule, cluster.FieldReplication):
	case d.replication.EnablePlacementRules:
		d.skip("placement rules are on")
	case !d.schedule.ReplaceOfflineReplica:
		f := d.say(problem,
			"enable-replace-offline-replica is false: PD moves no Region off an offline store")

		d.setting(f, "enable-replace-offline-replica", false, true).
			blocks(d.remaining).
			risk("Regions of every offline store start to move")
	}
}

// checkScheduleDenied reports key ranges labeled schedule=deny. In PD 6.0 to 6.5.2 and 7.0, the label also
// disables the rule checker (pd#6426).
func scheduleDenied(d *inquiry) {
	r := d.release
	blocks := r.AtLeast(6, 0) && !r.Since("6.5.3") ||
		r.Major == 7 && r.Minor == 0

	var f *draft

	switch {
	case !d.need(cluster.FieldPDVersion) || blocks && !d.need(fieldLabels):
		return
	case !blocks && d.planned != nil:
		d.skip("it does not keep this PD from emptying a store")
		return
	case len(d.DenyRules) == 0:
		return
	case blocks && d.Denied.Count > 0:
		f = d.ofRegions(problem, d.Denied,
			"%s {lies|lie} in key ranges with schedule=deny, which keeps PD %s from moving them at all",
			d.PDVersion)

	default:
		f = d.say(note,
			"%s with schedule=deny: no merging or balancing there; backups and imports set it for a while",
			humanize.Plural(len(d.DenyRules), "key range rule"))
	}

	remove := d.curl("DELETE", "config/region-label/rule/"+url.PathEscape(d.DenyRules[0]))

	f.why("config/region-label/rules: %s", d.DenyRules[0]).
		do("wait until the backup or import has ended",
			"left behind by a tool that died: "+remove).
		risk("an import that still runs slows down or fails")
}

// markInconclusiveIfBlocked marks the current cause as inconclusive if any Region has the given reason,
// which indicates incomplete data from PD.
func (d *inquiry) doubtHeld(reason placement.Reason) {
	if some := d.holds.regions(reason); some.Count > 0 &&
		d.rule.Result == finding.OK {
		d.doubt(fmt.Sprintf("PD does not show enough of %s, such as Region %s",
			regions(some.Count), some))
	}
}

func deadRegions(d *inquiry) {
	d.doubtHeld(placement.MajorityUnknown)

	leaderless := d.holds.regions(placement.NoLeader)
	minority := d.holds.regions(placement.NoMajority)

	unreported := d.begun && d.starting() && 5*leaderless.Count > d.remaining
	if unreported ||
		d.having(cluster.Hanging, d.all) != nil { // a PD restart or a hung disk is the real cause
		leaderless = cluster.RegionCount{}
	}

	blocked := minority.Count + leaderless.Count + d.holds.regions(placement.MajorityUnknown).Count

	// Lost counts each Region once and includes Regions outside the subject stores.
	if d.Lost.Count*len(d.subjects) >= minority.Count {
		minority = d.Lost
	}

	var f *draft

	switch {
	case minority.Count == 0:
		f = d.ofRegions(problem, leaderless,
			"%s {has|have} no leader, and PD cannot move a Region without one").
			variant("no-leader")
	case leaderless.Count == 0:
		f = d.ofRegions(problem, minority,
			"%s {has|have} lost the majority of replicas and cannot be read or written").
			variant("no-majority")
	default:
		f = d.ofRegions(problem, minority,
			"%s {has|have} lost the majority of replicas, and %d more have no leader",
			leaderless.Count).
			variant("no-majority")
	}

	both := minority.Plus(leaderless)
	f.Regions, f.Blocked = both.Examples, blocked

	voteless := d.voteless()
	failed := d.all.of(cluster.TiKV).that(func(s *cluster.Store) bool {
		return slices.Contains(voteless, s) || slices.Contains(d.Down, s.ID) && !s.Gone()
	})

	f.on(failed, d.heartbeat).
		advise(d.revive(failed)...)

	switch {
	case failed == nil:
		f.do(searchLogs(both))
	case len(d.having(cluster.Silent, failed)) == len(failed): // a running store still has its data
		f.advise(advice.New("if the data is lost for good: %v",
			d.command(advice.ForceRemove, failed...).With(advice.DryRun)))
	}

	if leaderless.Count > 0 {
		f.risk(cluster.KeepPDLeader(d.PDVersion))
	}
}

// searchLogsAdvice refers the user to the TiKV logs, for faults that PD cannot see.
func searchLogs(some cluster.RegionCount) string {
	return "look for Region " + some.String() + agree(some.Count, " in the logs of {its|their} stores")
}

// checkOrphanPeers reports peers on stores unknown to PD. With placement rules, PD repairs such Regions.
// Without them, it skips the Regions forever (replica_checker.go, 4.0 to master).
func orphanPeers(d *inquiry) {
	if d.planned == nil { // preflight checks need only the Regions of the subject stores
		d.need(fieldStats)
	}

	var strangers []cluster.StoreID
	peers := 0

	for _, id := range slices.Sorted(maps.Keys(d.Stats.PeerCount)) {
		if n := d.Stats.PeerCount[id]; n > 0 && d.Store(id) == nil {
			strangers = append(strangers, id)
			peers = peers + n
		}
	}

	var f *draft

	if peers > 0 {
		f = d.say(problem, "%s on %s that PD has no record of",
			humanize.Plural(peers, "peer"), humanize.Plural(len(strangers), "store")).
			why("stats/region: peers on store %s", cluster.IDList(strangers))
	} else {
		f = d.ofRegions(problem, d.Orphaned,
			"%s {has|have} a peer on a store that PD has no record of")
	}

	f.Stores = strangers
	f.Regions = d.Orphaned.Examples
	f.Blocked = d.holds.regions(placement.UnknownStore).Count
	f.Next = d.command(advice.Orphans).Advice()

	// This happens after PD is restored from a backup that predates the store.
	if forgotten := lists.Where(d.Nodes, func(n Listed) bool {
		return n.StoreID == 0 && !n.Offline
	}); forgotten != nil {
		n := forgotten[0]
		f.Summary = "PD has no record of " + n.Address +
			", and Regions have peers on a store that PD does not know"

		f.why("queries on the Regions that it leads wait until it has registered again").
			do("restart " + n.Address + ", which then registers with PD again: " + n.Restart).
			risk("do not remove these peers: the store can hold the newest data")
	}
}

// checkStuckChanges reports operators that timed out, which takes minutes. Canceled operators are ignored
// because PD cancels one whenever its Region changes.
func stuckChanges(d *inquiry) {
	d.need(fieldOperators, fieldRecords)

	const timedOut = "the last move of %s timed out; PD tries again"

	var f *draft

	switch {
	case d.HalfDone.Count > 0:
		f = d.ofRegions(problem, d.HalfDone,
			"%s {is|are} stuck in the middle of a change of replicas").
			variant("half-done").
			do(searchLogs(d.HalfDone))

	case d.TimedOut.Count > 1:
		f = d.ofRegions(warning, d.TimedOut, timedOut).
			variant("timed-out").
			do("check disk and network of the stores that take the Regions")
	default: // a single timeout is normal
		f = d.ofRegions(note, d.TimedOut, timedOut).
			blocks(0)
	}

	if len(f.Regions) > 0 {
		op := d.overdueOperators()[f.Regions[0]]
		f.why("operators: Region %d: %s {%s} does not get past: %s",
			op.RegionID, op.Desc, op.Brief, stepOf(op))
	}
}

// checkUnderReplicated reports Regions with too few replicas, which tolerate fewer failures. A new replica
// passes the same stages as a migrating one.
func tooFewReplicas(d *inquiry) {
	if !d.need(fieldLacking) || !d.need(targetNeeds...) || len(d.Lacking) == 0 {
		return
	}

	f := d.ofRegions(problem, d.Lacking.regions(),
		"%s {has|have} fewer replicas than a placement rule asks for").
		blocks(0)

	adds := slices.ContainsFunc(d.Running, addsReplica) ||
		slices.ContainsFunc(d.Records, func(op cluster.Operator) bool {
			return addsReplica(op) && d.ReadAt.Sub(op.FinishedAt) < Standstill
		})

	switch h := append(d.Lacking.because(placement.NoTarget), d.Lacking...)[0]; { // prefer a permanent reason
	case d.stopped != nil:
		f.Summary += ", and PD adds none: " + d.stopReason
		f.Next = d.stopped.Next
		f.Danger = d.stopped.Danger

	case h.Reason == placement.NoTarget, h.Reason == placement.TargetBusy:
		f.Summary += ", and new ones"
		d.obstacle(f, holdList{h}, f.Summary+" find no store: ")
	case h.Reason == placement.NoLeader, h.Reason == placement.NoMajority:
		f.Summary += ", and no leader that could add them"
		f.do(searchLogs(h.Regions))
	case adds:
		f.Result = note
		f.Summary += "; PD is adding them"
	default:
		f.Result = warning
		d.lastResort(f, d.Lacking)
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
func (d *inquiry) blame(h placement.Hold) string {
	switch {
	case causeByFilter[h.Filter] != "":
		return causeByFilter[h.Filter]
	case h.Reason == placement.TargetBusy:
		return "busy-targets"
	case h.Filter == placement.Removing.String() &&
		d.able(cluster.Vote, d.stores(h.Targets...)) != nil:
		return "several-leaving"
	case d.ruleFor(h).GroupID == cluster.TiFlashRuleGroup:
		return "tiflash-replicas"
	case len(d.staysInstead(h, h.Missing)) >= max(1, h.Missing):
		return "several-leaving"
	case slices.ContainsFunc(d.staying.of(d.engineFor(h)), func(s *cluster.Store) bool {
		return !d.ruleFor(h).Accepts(s)
	}):
		// PD's filters hide this case if the rejected store holds a replica that the rule does not
		// require.
		return "labels-or-isolation"
	}

	return "not-enough-stores"
}

// checkNoTarget reports the Regions that have no target store because of the current cause. Regions of
// dropped tables need no target and get a separate finding.
func placeless(d *inquiry) {
	own := lists.Where(d.holds.because(placement.NoTarget, placement.TargetBusy), func(h placement.Hold) bool {
		return d.blame(h) == d.rule.Name
	})

	for _, holds := range lists.Groups(own, func(h placement.Hold) string {
		return fmt.Sprint(d.Tables[tableOf(h)].Gone)
	}) {
		some := holdList(holds).regions()

		f := d.say(problem, "%s", d.share(holds)).
			blocks(some.Count)

		cannot := f.Summary + " cannot leave: "
		if some.Count > 1 && d.isEveryRegion(holds) {
			cannot = "none of the " + regions(some.Count) + " can leave: "
		}

		f.Regions = some.Examples
		for _, h := range holds {
			f.Concerns = append(f.Concerns, h.Store)
		}

		d.obstacle(f, holds, cannot)

		// Canceling the only scale-in makes up for one missing store.
		if h := holds[0]; h.Reason == placement.NoTarget && mostMissing(holds) == 1 && !d.Tables[tableOf(h)].Gone {
			f.advise(d.keepSubject())
		}
	}
}

// cancelScaleInAdvice recommends canceling the scale-in if it has exactly one store and that store is
// live. Otherwise it returns the zero value.
func (d *inquiry) keepSubject() advice.Advice {
	able := d.able(cluster.Vote, d.subjects.without(d.planned))
	if len(d.subjects) != 1 || able == nil {
		return advice.Advice{}
	}

	return advice.New("keep store %d: %s", able[0].ID, d.command(advice.CancelOffline, able...))
}

// describeShare returns a phrase such as "all 77 Regions" or "12 of 77 Regions".
func (d *inquiry) share(holds holdList) string {
	switch n := holds.regions().Count; {
	case d.isEveryRegion(holds):
		return humanize.Word(n, "the only Region", "all "+regions(n))
	case len(holds.on(d.Asked...)) < len(holds): // includes other stores that are already being drained
		return regions(n)
	default:
		return fmt.Sprintf("%d of %s", n, regions(d.remaining))
	}
}

// isEveryRegion reports whether the groups consist of exactly the Regions of the subject stores.
func (d *inquiry) isEveryRegion(holds holdList) bool {
	return len(holds.on(d.Asked...)) == len(holds) && holds.regions().Count >= d.remaining
}

// explainNoTarget completes a finding about replicas without a target store by adding the reason and the
// remediations. The summary is replaced by cannot plus the reason, unless target stores exist but are
// dead, full or busy.
func (d *inquiry) obstacle(f *draft, holds holdList, cannot string) {
	var targets []cluster.StoreID
	for _, h := range holds {
		targets = append(targets, h.Targets...)
	}

	slices.Sort(targets)

	h := holds[0]
	stores := d.stores(slices.Compact(targets)...)
	rule := d.ruleFor(h)

	unwell := func(state string, fact func(*cluster.Store) string, cures ...advice.Advice) {
		f.Summary += " could go only to " + stores.String() + ", which " + agree(len(stores), state)

		f.on(stores, fact).
			advise(cures...).
			do(d.another(h, 1, h.Reason == placement.TargetBusy))
	}

	switch cause := d.blame(h); {
	case d.Tables[tableOf(h)].Gone:
		f.Summary = cannot + "TiDB has dropped " + d.tableName(h) + ", and its rule is left"

		f.do("wait for TiDB's GC", d.deleteRule(h)).
			risk("after deleting the rule, RECOVER TABLE or FLASHBACK brings the table back without it")
	case cause == "dead-store":
		unwell("{sends|send} no heartbeats", d.heartbeat, d.revive(stores)...)
		f.do(d.waitForOthers(h))
	case cause == "low-space":
		unwell("{is|are} low on space", space, advice.Text("free space on "+stores.String()))
		f.Risk = RiskLowSpace
	case cause == "busy-targets":
		unwell("{is|are} busy", d.load, advice.Text("check disk and CPU of "+stores.String()))
	case cause == "labels-or-isolation":
		f.Summary = cannot + d.wrongLabels(f, holds)
	case cause == "tiflash-replicas":
		f.Summary = cannot + d.alterTables(f, holds)
	default:
		f.Summary = cannot + d.shortage(f, holds)
	}

	f.Variant = "no-target"
	if !slices.ContainsFunc(holds, d.lasts) {
		f.Result, f.Variant = warning, "waits-for-target"
	}

	if h.Reason == placement.NoTarget {
		asks := append([]string{humanize.Plural(rule.Count, string(rule.Role))}, rule.Conditions()...)
		f.why("config/rules: %s asks for %s", d.ruleName(h), strings.Join(asks, ", "))
	}
}

// waitForDownAdvice recommends waiting for max-store-down-time if PD would then select other stores.
// Otherwise it returns "".
func (d *inquiry) waitForOthers(h placement.Hold) string {
	dead := d.having(cluster.Silent, d.stores(h.Targets...))
	if dead == nil || !h.Others {
		return ""
	}

	return "wait " + humanize.FormatDuration(d.untilDown(dead)) +
		": PD then takes other stores (max-store-down-time)"
}

// isPersistent reports whether the Regions have no target store, or only stores that have been silent for
// longer than a restart takes. PD waits for those until max-store-down-time, even if other stores are
// eligible.
func (d *inquiry) lasts(h placement.Hold) bool {
	return h.Reason == placement.NoTarget ||
		!slices.ContainsFunc(d.stores(h.Targets...), func(s *cluster.Store) bool {
			age, _ := s.HeartbeatAge(d.ReadAt)
			return age < time.Minute
		})
}

// explainShortage adds remediations for a shortage of stores to f and returns the reason.
func (d *inquiry) shortage(f *draft, holds holdList) string {
	h := holds[0]
	engine, n := d.engineFor(h), mostMissing(holds)

	f.needed = n
	f.advise(d.revive(d.staying.of(engine).that(d.silent))...).
		advise(d.staysInstead(h, n)...)

	f.do(d.another(h, 1, false) + humanize.Word(n, "", " (each one counts)"))

	if d.blame(h) == "several-leaving" {
		leaving := len(d.all.of(engine).without(d.staying).without(d.all.that((*cluster.Store).Gone)))

		return fmt.Sprint(leaving, " ", engine.Name(),
			agree(leaving,
				" {store that leaves is|stores at once are} too many for the stores that remain"))
	}

	if d.ruleFor(h).Name() == defaultRule { // other rules have their own replica count
		f.do(d.fewerReplicas(n))
	}

	return d.missing(holds)
}

// mostMissing returns the number of additional stores needed, at least 1.
func mostMissing(holds holdList) int {
	n := 1
	for _, h := range holds {
		n = max(n, h.Missing)
	}

	return n
}

// describeMissing returns a phrase such as "2 TiKV stores are missing".
func (d *inquiry) missing(holds holdList) string {
	return humanize.Agree(mostMissing(holds),
		d.engineFor(holds[0]).Name()+" store", "is", "are") + " missing"
}

// explainLabels adds remediations for a label or isolation mismatch to f and returns the reason.
func (d *inquiry) wrongLabels(f *draft, holds holdList) string {
	h := holds[0]
	rule := d.ruleFor(h)
	stores := d.stores(h.Targets...)
	add := d.another(h, mostMissing(holds), false)
	level := rule.IsolationLevel

	switch {
	case h.Filter == placement.SpecialUse.String() && stores != nil:
		f.do(add, d.pdctl("store label %d specialUse none", stores[0].ID)).
			risk("the label keeps the store free for something else")

		return stores.String() + agree(len(stores),
			" {is|are} reserved by the label specialUse")

	case h.Filter != placement.Isolation.String():
		f.do(add, "change the placement policy or the rule").
			risk("with another policy, data lies where it was not allowed before")

		if id := tableOf(h); id != 0 && d.Tables[id].Name == "" {
			f.do(fmt.Sprintf("if no TiDB knows /db-table/%d on its status port, it was dropped: %s",
				id, d.deleteRule(h)))
		}

		return "no other store has the labels that rule " + d.ruleName(h) + " asks for"

	case rule.Count == 1:
		f.do(d.clearIsolation(rule))

		return "PD " + d.PDVersion +
			" does not move the only replica of a Region while isolation-level is set"
	}

	// Another replica shares the location of the leaving store.
	if slices.ContainsFunc(stores, func(s *cluster.Store) bool {
		return s.Label(level) == d.source(h).Label(level)
	}) {
		add = addStores(1, d.engineFor(h)) + " in another " + level
	}

	f.do(add, "clear isolation-level: "+d.clearIsolation(rule)).
		risk("without isolation-level, PD can put two replicas of a Region into one " + level)

	return fmt.Sprintf("isolation-level %s keeps replicas apart, and no other %[1]s is free",
		level)
}

// clearIsolationAdvice returns how to clear a rule's isolation level. PD propagates the setting to its
// default rule since 6.5.6, 7.1.2 and 7.4. Other rules must be edited individually.
func (d *inquiry) clearIsolation(rule *cluster.Rule) string {
	carries := d.release.Since("6.5.6", "7.1.2", "7.4")

	if rule.Name() == defaultRule && (carries || !d.replication.EnablePlacementRules) {
		return d.curl("POST", "config") + ` -d '{"isolation-level":""}'`
	}

	return fmt.Sprintf("remove isolation_level of rule %s in rules.json, between: %s load; %[2]s save",
		rule.Name(), d.pdctl("config placement-rules"))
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
func (d *inquiry) ruleName(h placement.Hold) string {
	if tableOf(h) != 0 {
		return h.Rule + " (" + d.tableName(h) + ")"
	}

	return d.ruleFor(h).Name()
}

// tableName returns a phrase such as "table shop.orders", using the ID if the name is unknown.
func (d *inquiry) tableName(h placement.Hold) string {
	id := tableOf(h)
	return "table " + cmp.Or(d.Tables[id].Name, fmt.Sprint("or partition ", id))
}

// deleteRuleCommand returns the command that deletes the rule of a dropped table or partition.
func (d *inquiry) deleteRule(h placement.Hold) string {
	if group := fmt.Sprint("TiDB_DDL_", tableOf(h)); d.ruleFor(h).GroupID == group { // the group belongs to this table alone
		return d.curl("DELETE", "config/placement-rule/"+group)
	}

	return d.curl("DELETE", "config/rule/"+h.Rule)
}

// explainTiFlashReplicas adds to f the SQL that reduces TiFlash replicas to the number of remaining
// stores, and returns the reason.
func (d *inquiry) alterTables(f *draft, holds holdList) string {
	h := holds[0]
	replicas := d.ruleFor(h).Count
	places := replicas - max(1, h.Missing)

	var statements, rules []string

	hasUnnamed := false

	for _, h := range holds {
		hasUnnamed = hasUnnamed || d.Tables[tableOf(h)].Name == ""
		rules = lists.AppendNew(rules, h.Rule)
		statements = lists.AppendNew(statements, fmt.Sprintf("ALTER TABLE %s SET TIFLASH REPLICA %d",
			cmp.Or(d.Tables[tableOf(h)].Name, "..."), d.ruleFor(h).Count-max(1, h.Missing)))
	}

	sql := strings.Join(statements[:min(len(statements), few)], "; ")
	if len(statements) > few || hasUnnamed {
		sql += fmt.Sprint(". Their names: SELECT table_schema, table_name ",
			"FROM information_schema.tiflash_replica WHERE replica_count > ", places)
	}

	f.do(sql, d.another(h, 1, false)).
		risk("queries on the table lose TiFlash replicas; with 0 they all go to TiKV")

	if len(rules) > 1 {
		return "several tables have more TiFlash replicas than stores would be left"
	}

	return fmt.Sprintf("%s has %s, and %s would be left",
		d.tableName(h), humanize.Plural(replicas, "TiFlash replica"), humanize.Plural(places, "TiFlash store"))
}

// defaultRule is the name of the rule whose count is max-replicas.
const defaultRule = "pd/default"

// ruleFor returns the blocking rule, or else the rule implied by PD's replication settings.
func (d *inquiry) ruleFor(h placement.Hold) *cluster.Rule {
	for i := range d.Rules {
		if d.Rules[i].Name() == h.Rule {
			return &d.Rules[i]
		}
	}

	return new(d.replication.DefaultRule())
}

// sourceStore returns the store that the replicas leave, or a zero store for missing replicas.
func (d *inquiry) source(h placement.Hold) *cluster.Store {
	return cmp.Or(d.Store(h.Store), new(cluster.Store))
}

// engineFor returns the engine of the target store that the replicas need.
func (d *inquiry) engineFor(h placement.Hold) cluster.Engine {
	if d.ruleFor(h).GroupID == cluster.TiFlashRuleGroup {
		return cluster.TiFlash
	}

	return d.source(h).Engine()
}

func addStores(n int, engine cluster.Engine) string {
	return agree(n, fmt.Sprintf("add {a|%d} %s {store|stores}", n, engine.Name()))
}

// addTargetAdvice recommends adding n stores with those labels of the source store that matter to the
// rule. If near is set, it includes the zone even without an isolation level, because PD prefers a store
// there.
func (d *inquiry) another(h placement.Hold, n int, near bool) string {
	rule := d.ruleFor(h)
	depth := slices.Index(rule.LocationLabels, rule.IsolationLevel) + 1

	if near {
		depth = max(depth, 1)
	}

	text := addStores(n, d.engineFor(h))
	joint := " with "

	// If the rule rejects the source store, or there is none, use the rule's constraints.
	if !rule.Accepts(d.source(h)) && d.engineFor(h) != cluster.TiFlash && rule.Conditions() != nil {
		return text + joint + strings.Join(rule.Conditions(), ", ")
	}

	for _, l := range d.source(h).Labels {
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
func (d *inquiry) fewerReplicas(missing int) string {
	if n := d.replication.MaxReplicas - missing; n >= 3 && n%2 == 1 {
		return "keep fewer replicas of all data: " + d.pdctl("config set max-replicas %d", n)
	}

	return ""
}

// keepStoreAdvice recommends keeping a leaving store as a target for the others. The candidates are the
// last subjects, as many as are missing, and any other store being drained.
func (d *inquiry) staysInstead(h placement.Hold, missing int) (ways []advice.Advice) {
	asked := d.subjects.of(d.engineFor(h))
	spare := asked[min(len(asked), max(1, len(asked)-max(1, missing))):]
	others := d.all.of(d.engineFor(h)).that((*cluster.Store).Leaving).without(asked)

	for _, s := range d.able(cluster.Vote, slices.Concat(spare, others)) {
		if s.Leaving() {
			ways = append(ways, d.command(advice.CancelOffline, s).Advice())
		} else {
			ways = append(ways, advice.New("take out store %d later", s.ID))
		}
	}

	return ways[:min(len(ways), few)]
}

func tooFewStores(d *inquiry) {
	d.doubtHeld(placement.Unknown)
	placeless(d)

	// PD does not plan ahead, so the order of its moves can matter. This is reported only before the
	// scale-in; afterwards, the actual state shows the outcome.
	if some := d.holds.because(placement.Undecided); some != nil && d.planned != nil {
		d.ofRegions(undecided, some.regions(),
			"%s could get stuck, depending on which replicas PD moves first").
			variant("may-get-stuck").
			do(d.another(some[0], 1, true))
	}
}

// checkCapacity reports data that does not fit on the target stores, or fits only in the same location as
// another replica.
func (d *inquiry) room() {
	o := d.Outlook
	if o.MiB == 0 || len(o.Holds) == 0 {
		return
	}

	stores := d.stores(o.Full.Stores...)
	excess := o.Full.Need - o.Full.Have
	need := humanize.FormatBytes(uint64(o.Full.Need))

	var f *draft

	switch {
	case o.Room == cluster.No && stores != nil:
		f = d.ofStores(problem, stores, space,
			"not enough space: %[2]s can go only to %[1]s, where %[3]s fit",
			need, humanize.FormatBytes(uint64(max(0, o.Full.Have)))).
			variant("does-not-fit")

	case o.Room == cluster.CannotTell && stores != nil:
		f = d.ofStores(warning, stores, space,
			"space is tight: %[2]s only just fit on %[1]s, if at all",
			need).
			variant("tight")
		if d.planned != nil {
			f.Result = undecided
		}

	case o.Misplaced > 0:
		stores = d.stores(o.Crowded...)
		excess = float64(o.Misplaced)
		f = d.ofStores(warning, stores, space,
			"%s {fills|fill} up: PD will put two replicas of %s of data into one location, "+
				"and its loss can then lose data",
			humanize.FormatBytes(uint64(o.Misplaced))).
			variant("replicas-share-location")

	default:
		return
	}

	largest := 1.0
	for _, s := range stores {
		largest = max(largest, float64(s.Capacity.Bytes))
	}

	more := max(1, int(math.Ceil(excess/largest/d.schedule.LowSpaceRatio)))

	f.Risk = RiskLowSpace
	f.do(d.another(o.Holds[0], more, true), "free space on "+stores.String()).
		advise(d.keepSubject())
}

// checkEvictLeader reports Regions whose leader is on a leaving store and cannot be transferred.
func evictedTargets(d *inquiry) {
	const list = "scheduler-config/evict-leader-scheduler/list: %s"

	d.need(cluster.FieldEvictLeader)

	if gone := lists.Where(d.EvictLeader, func(id cluster.StoreID) bool {
		return d.Store(id).Gone()
	}); gone != nil {
		d.say(note, "evict-leader is still set for removed stores: %s", cluster.IDList(gone)).
			why(list, cluster.IDList(gone)).
			do(d.pdctl("scheduler remove evict-leader-scheduler-%d", gone[0]))
	}

	evicted := d.having(cluster.Evicted, d.able(cluster.Vote, d.staying.of(cluster.TiKV))).ids()
	stuck := d.holds.regions(placement.NoNewLeader)
	some := d.holds.regions(placement.LeaderUndecided)

	with := "with evict-leader on " + cluster.StoresText(evicted)
	cure := d.pdctl("scheduler remove evict-leader-scheduler")
	danger := "the stores get leaders again; first check whether one is being restarted"

	switch len(evicted) {
	case 0:
		with, danger = "by the placement rules", ""
		cure = "add a TiKV store with the labels that the rules ask of leaders, or change the policy"
	case 1:
		cure += "-" + evicted[0].String()
	}

	const unsure = "%s could get stuck: PD can choose a store that may not lead {it|them}, %s"

	var f *draft

	switch {
	case stuck.Count > 0:
		f = d.ofRegions(problem, stuck,
			"%s cannot leave: no other store may lead {it|them}, %s",
			with).
			variant("no-new-leader")

	case some.Count > 0 && d.planned != nil:
		f = d.ofRegions(undecided, some, unsure, with).variant("may-get-stuck")
	case len(evicted) == 0:
		return
	case d.stands && d.most(some.Count):
		f = d.ofRegions(problem, some, unsure, with).variant("may-get-stuck")
	default:
		f = d.say(note, "evict-leader keeps leaders off %s", cluster.StoresText(evicted))
		cure = "if no store is being restarted: " + cure
	}

	f.Stores = evicted
	f.why(list, cmp.Or(cluster.IDList(evicted), "none")).
		do(cure).
		risk(danger)
}

// checkRefusedByPD predicts whether PD will reject the store deletions. At least max-replicas stores, dead
// ones included, must remain Up (checkReplicaBeforeOfflineStore, 6.1 and later). Up to 26.2, TiFlash
// stores count toward that number and are subject to the same check.
func refusedByPD(d *inquiry) {
	if d.planned == nil {
		d.skip("no store that is Up was asked about")
		return
	}

	saidAlready := slices.ContainsFunc(d.found, func(f *draft) bool {
		return f.Result == problem &&
			(f.Name == "not-enough-stores" || f.Name == "several-leaving")
	})

	replicas := d.replication.MaxReplicas
	byAll := replicas - len(d.staying)
	byTiKV := replicas - len(d.staying.of(cluster.TiKV))

	if d.planned.of(cluster.TiKV) == nil {
		byTiKV = 0
	}

	switch d.release.Reached(26, 3) {
	case cluster.Yes:
		byAll = byTiKV
	case cluster.No:
		byTiKV = byAll
	}

	missing := max(byAll, byTiKV)
	if missing <= 0 || saidAlready || !d.need(cluster.FieldPDVersion) {
		return
	}

	f := d.say(problem, "PD %s refuses: %s would be Up, and max-replicas is %d",
		d.PDVersion, humanize.Plural(replicas-missing, "store"), replicas).
		why("config/replicate: max-replicas is %d", replicas).
		do(addStores(missing, cluster.TiKV), d.fewerReplicas(missing))

	f.Risk = RiskStuckRegions

	if min(byAll, byTiKV) <= 0 { // the outcome depends on the PD version, which is unknown
		f.Result = warning
	}
}

// hasStoreLimits reports whether store limits apply to the remaining Regions and could be read.
func (d *inquiry) limited() bool {
	if d.schedule.StoreLimitVersion == "v2" { // v2 adapts to store load (7.1 and later)
		d.skip("store-limit-version is v2: PD has no limits per minute")
		return false
	}

	return d.remaining > 0 && d.need(cluster.FieldSchedule, cluster.FieldLimits)
}

// checkAddPeerLimit reports when the add-peer limits of the target stores determine the speed. If Regions
// move far more slowly than the limits allow, or not at all, the limits are not the cause.
func addPeerLimit(d *inquiry) {
	least := d.Outlook.AtLeast
	slowest := d.Outlook.Slowest
	stores := d.stores(slowest.Stores...)

	crawls := least >= Standstill*time.Duration(d.remaining) // less than a Region a minute
	if !d.limited() || least < time.Second || slowest.Leaving || stores == nil ||
		d.stands && !crawls {
		return
	}

	first := stores[0]
	limit := d.Limits[first.ID].AddPeer
	usual := cluster.DefaultStoreLimit(first.Engine()).AddPeer

	f := d.say(warning, agree(len(stores),
		"store limit: %s {takes|together take} %s a minute"), stores, slowest.Rate()).
		why("stores/limit: add-peer of store %d is %g", first.ID, limit)

	f.Stores, f.SpeedOnly = slowest.Stores, true

	if crawls && d.begun {
		f.Result, f.Blocked = problem, d.remaining
		f.Variant, f.SpeedOnly = "near-zero", false
	}

	raise := func(stores storeList, rate float64) string {
		return d.setLimit(stores.that(func(s *cluster.Store) bool {
			return d.Limits[s.ID].AddPeer > 0 && d.Limits[s.ID].AddPeer < rate
		}), rate, cluster.AddPeer)
	}

	switch {
	case crawls && limit < usual:
		f.do(raise(d.staying.of(first.Engine()), usual))
	case d.movement.State == Moving && d.movement.TimeLeft > 2*least:
		f.Summary += " at most; fewer move, so the stores that receive them set the speed"
		f.do("look at disk, CPU and network of " + stores.String())
	case d.Tuned:
	case d.release.Reached(26, 3) != cluster.No ||
		!d.TellsLatency(): // ebb tune does not change the limits in these cases
		f.do(raise(stores, 2*limit)).
			risk(fmt.Sprintf("%s; PD keeps the limit until you set it back to %.0f",
				moreLoad, limit))

	default:
		f.advise(d.command(advice.TuneApply).Advice()).
			risk(moreLoad + "; it slows down when they answer slower")
	}
}

// setLimitCommand returns a single shell command that sets the limit of all the stores.
func (d *inquiry) setLimit(stores storeList, rate float64, kind cluster.LimitType) string {
	if len(stores) == 1 {
		return d.pdctl("store limit %d %.0f %s", stores[0].ID, rate, kind)
	}

	return "for id in " + humanize.Join(stores.ids(), " ") + "; do " +
		d.pdctl("store limit $id %.0f %s; done", rate, kind)
}

// checkRemovePeerLimit reports leaving stores whose remove-peer limit is the bottleneck.
func removePeerLimit(d *inquiry) {
	slowest := d.Outlook.Slowest
	if !d.limited() || !slowest.Leaving {
		return
	}

	low := d.stores(slowest.Stores...)

	d.ofStores(warning, low, d.heartbeat,
		"the remove-peer limit of %s is %.0f; PD had removed this limit",
		d.Limits[cmp.Or(slowest.Stores...)].RemovePeer).
		speedOnly().
		why("stores/limit; setting the limit of all stores at once does that (pd#7091)").
		do(d.setLimit(low, cluster.LimitUnlimited, cluster.RemovePeer))
}

// checkOldDefaults reports old default settings retained by a cluster upgraded from before 5.3.
func oldLimits(d *inquiry) {
	var commands, facts []string

	old := func(is bool, setting string, value any, usual string) {
		if is {
			facts = append(facts, fmt.Sprintf("config/schedule: %s is %v, the default is %s",
				setting, value, usual))

			commands = append(commands, d.pdctl("config set %s %s", setting, usual))
		}
	}

	snapshots := d.schedule.MaxSnapshotCount
	pending := d.schedule.MaxPendingPeerCount
	patrol := d.schedule.PatrolRegionInterval

	old(snapshots > 0 && snapshots <= 3, "max-snapshot-count", snapshots, "64")
	old(pending > 0 && pending <= 16, "max-pending-peer-count", pending, "64")
	old(patrol >= 100*time.Millisecond, "patrol-region-interval", patrol, "10ms")

	if facts != nil && d.remaining > 0 {
		f := d.say(warning, "settings from before PD 5.3 slow down the scale-in").
			speedOnly().
			do(strings.Join(commands, "; ")).
			risk(moreLoad)

		f.Evidence = facts
	}
}

// checkBigRegions reports Regions whose move can take hours and restarts after a failure. PD's step
// timeout is six seconds per MiB (6.1.4 and later).
func bigRegions(d *inquiry) {
	d.ofRegions(warning, d.Big, "%s {is|are} far bigger than usual: 1 GiB or more").
		speedOnly().
		do("split it first: " + d.pdctl("operator add split-region %d --policy=scan",
			cmp.Or(d.Big.Examples...))).
		risk("reads the whole Region once to find the middle")
}

// checkDownPeers reports Regions that are blocked by another of their peers, or are one failure away from
// losing quorum.
func downPeers(d *inquiry) {
	if waiting := d.holds.regions(placement.OtherPeer); waiting.Count > 0 {
		d.ofRegions(warning, waiting,
			"%s {waits|wait} for another replica of the same Region, which is down or not up to date").
			do("if the same Regions still wait in five minutes, " + searchLogs(waiting))

		return
	}

	d.ofRegions(note, d.Fragile,
		"%s {has|have} another replica that is down; start its store before another store stops").
		why("PD never replaces a down peer on a store that is Up (pd#10778)").
		blocks(0)
}

// isPDStarting reports whether the PD leader may still be collecting heartbeats before it schedules. A
// move since its start proves otherwise.
func (d *inquiry) starting() bool {
	for _, t := range d.tracks {
		if t.moved && !t.since.Before(d.PDStarted) {
			return false
		}
	}

	return d.ReadAt.Sub(d.PDStarted) < cluster.CollectTimeout
}

func pdRestarted(d *inquiry) {
	if !d.need(fieldStatus) || !d.starting() || d.remaining == 0 ||
		slices.ContainsFunc(d.Running, d.movesOff) {
		return
	}

	f := d.say(warning,
		"the PD leader started %s ago: it moves no Region until most have reported to it, 5 minutes at most",
		humanize.FormatDuration(max(d.ReadAt.Sub(d.PDStarted), 0))).
		speedOnly().
		why("status: start_timestamp %s", d.PDStarted.UTC().Format("15:04:05Z")).
		do("wait, and look again")

	if d.stands {
		f.Blocked = d.remaining
	}
}

// checkFutileOperators reports operators waiting for an unresponsive store. They block their Regions until
// they time out after 10 to 30 minutes (pd#11143).
func futileOperators(d *inquiry) {
	alike := func(f Futile) string {
		return fmt.Sprint(f.Dead)
	}

	for _, group := range lists.Groups(d.futile(), alike) {
		d.waitInVain(group)
	}
}

// reportFutile adds one finding for a group of operators whose stores are either all dead or all live.
func (d *inquiry) waitInVain(group []Futile) {
	var (
		awaited storeList
		all     cluster.RegionCount
		blocked int
	)

	for _, futile := range group {
		awaited = append(awaited, d.stores(futile.Store)...)

		for _, id := range futile.Regions {
			all.Add(id)

			if d.keeps(id, futile.Store) {
				blocked++
			}
		}
	}

	state := "{sends|send} no heartbeats"
	next := advice.Text("nothing: a scale-in cancels them")

	switch {
	case !group[0].Dead:
		state = "{gets|get} no data from the other stores"
		next = d.withoutIgnored(awaited)
	case d.begun:
		next = advice.New("cancel them: %v", d.command(advice.ScaleIn, d.subjects.without(d.planned)...))
	}

	if d.saturated() && 2*all.Count >= d.schedule.ReplicaScheduleLimit {
		state = state + "; PD starts no others meanwhile"
		blocked = d.remaining
	}

	if blocked > 0 {
		d.ofRegions(warning, all,
			"%[2]d {operator waits|operators wait} for %[3]s",
			all.Count, awaited.in("%s, which "+state)).
			on(awaited, d.heartbeat).
			blocks(blocked).
			advise(next)
	}
}

// blocksSubjectRegion reports whether the operator of Region id, which waits for the given store, blocks a
// Region under diagnosis.
func (d *inquiry) keeps(id cluster.RegionID, awaited cluster.StoreID) bool {
	if d.Region != 0 {
		return id == d.Region
	}

	return slices.Contains(d.Asked, awaited) ||
		slices.ContainsFunc(d.Running, func(op cluster.Operator) bool {
			return op.RegionID == id && d.movesOff(op)
		}) ||
		slices.ContainsFunc(d.Waits, func(w Wait) bool {
			return w.Region == id && w.keeps(d.Asked)
		})
}

// ignoredStoreAdvice returns the remediation for target stores that receive no data. PD keeps selecting
// such a store, so it must be scaled in or the other stores restarted.
func (d *inquiry) withoutIgnored(ignored storeList) advice.Advice {
	if d.able(cluster.Vote, ignored) == nil { // the store is hung or partitioned, so the others are not at fault
		return advice.OneOf(d.revive(ignored)...)
	}

	others := d.able(cluster.Vote, d.staying.of(cluster.TiKV)).without(ignored)

	if ignored.without(d.subjects) == nil || len(others) >= d.replication.MaxReplicas {
		return advice.New("cancel them, and take %s out as well: %s",
			ignored, d.command(advice.ScaleIn, ignored...))
	}

	return advice.New("restart the other TiKV stores, one after the other; they ignore %s until then",
		ignored)
}

// blockingWaits returns the slow operators on Regions of the stalled stores, or all slow operators if
// replica-schedule-limit is exhausted.
func (d *inquiry) standing() []Wait {
	return lists.Where(d.Waits, func(w Wait) bool {
		return w.keeps(d.movement.Stores) || d.saturated()
	})
}

// checkStall explains a stalled scale-in by its oldest operators, or by the absence of operators.
func standstill(d *inquiry) {
	switch waits := d.standing(); {
	case !d.stands || !d.wasRead(fieldOperators):
	case waits != nil:
		d.slowOperators(waits)
	case d.starting(), !d.wasRead(FieldRegions):
	case d.remaining == 0:
		d.say(problem, "no Region is left, and PD does not set Tombstone").
			why("PD shows Offline, and region_count 0").
			do(searchPDLog)

	default:
		d.noOperator()
	}
}

const searchPDLog = "look for errors in the log of PD's leader"

// reportSlowOperators reports the largest group of operators that wait for the same action of the same
// store.
func (d *inquiry) slowOperators(all []Wait) {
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
	store := d.stores(first.Store)

	say := func(text string) *draft {
		f := d.ofRegions(problem, some, "%[3]s not end; %[1]s "+text, store,
			humanize.Agree(len(all), "operator", "does", "do"))

		f.Stores, f.Blocked = store.ids(), d.remaining

		return f.why("operators: Region %d has been waiting for %s: %s",
			first.Region, humanize.FormatDuration(first.For), first.Step)
	}

	switch {
	case first.Data &&
		strings.HasPrefix(first.Step, transferLeader): // PD keeps selecting the same store (pd#1649)
		say("{waits|wait} for a new leader: PD has chosen %[2]s, which has no data yet").
			advise(advice.New("let PD choose other stores: %v",
				d.command(advice.ScaleIn, d.subjects.without(d.planned)...).With(advice.EvictLeader)))

	case first.Data:
		say("{waits|wait} for data on %[2]s").
			do("check disk and network of " + store.String())
	case len(all) <= few: // a few slow operators point to the Regions, many to the store
		say("{is|are} led by %[2]s").
			do(searchLogs(some) + ": a Region can have lost its majority")
	case 2*len(waits) < len(all):
		say("{is|are} led by %[2]s, and others by other stores").
			do("check the network between PD and the TiKV stores, then restart these one after the other")
	default:
		say("{is|are} led by %[2]s").
			do("restart the TiKV of " + store.String()).
			risk("clients wait for some seconds until other stores lead its Regions")
	}
}

// reportNoOperator reports that PD is not scheduling the remaining Regions.
func (d *inquiry) noOperator() {
	f := d.say(problem, "PD runs no operator for %s", d.share(d.holds)).
		why("operators: %d run, none of them on these stores for long", len(d.Running)).
		blocks(d.remaining)

	f.Regions = d.holds.regions().Examples

	justMoved := slices.ContainsFunc(slices.Concat(d.Running, d.Records), func(op cluster.Operator) bool {
		return d.movedByHand(op) && d.ReadAt.Sub(op.CreatedAt) < Standstill
	})

	switch {
	case justMoved:
		f.do("wait a minute: a Region was moved by hand, after which PD goes on")
	case len(d.stuck()) > 0:
		free := d.holds.because(placement.Waiting)
		f.Blocked = free.regions().Count
		f.Summary = "PD runs no operator for " + d.share(free) + agree(f.Blocked,
			", though other stores can take {it|them}")

		f.why("before 8.5.6, PD does that after a store limit near 0 was raised (pd#10108)").
			advise(advice.New("move one by hand, after which PD goes on: %v",
				d.command(advice.ScaleIn, d.stores(d.movement.Stores...)...)))

	default:
		d.lastResort(f, d.holds)
	}
}

// adviseLastResort adds the remediation for Regions that PD ignores for no visible reason. Changing the PD
// leader helps only unblocked Regions, and can set a store to Tombstone too early while a Region has no
// leader; see [cluster.KeepPDLeader].
func (d *inquiry) lastResort(f *draft, holds holdList) {
	leaderless := d.outage() ||
		d.Lacking.because(placement.NoLeader, placement.NoMajority) != nil

	switch {
	case len(holds) == 0:
		f.do(searchPDLog)
	case leaderless || holds.because(placement.Waiting) == nil ||
		!d.wasRead(FieldRegions, fieldOperators):
		f.do(searchLogs(holds.regions()))
	default:
		f.do("let another PD lead: " + d.pdctl("member leader resign")).
			risk("PD moves no Region for up to 5 minutes after a change of its leader")
	}
}

// isManualMove reports whether op is a move off a subject store requested by a user or by ebb.
func (d *inquiry) movedByHand(op cluster.Operator) bool {
	return op.Desc == "admin-move-peer" && d.movesOff(op)
}

// unblockingMoves returns manual moves that make PD resume scheduling. Before 8.5.6, PD keeps applying an
// old store limit until an operator for that store finishes (pd#10108). It returns nil for 6.4 to 7.0,
// where this does not help, and if a manual move has already been tried.
func (d *inquiry) stuck() []Transfer {
	tried := slices.ContainsFunc(d.Records, func(op cluster.Operator) bool {
		return d.movedByHand(op) && op.Status == "SUCCESS"
	})
	if tried || d.standing() != nil ||
		d.release.AtLeast(6, 4) && !d.release.AtLeast(7, 1) {
		return nil
	}

	return d.Free
}
