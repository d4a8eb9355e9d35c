package diagnose

import (
	"fmt"
	"maps"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/loss"
	"ebb/internal/analysis/placement"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// regionStage checks that Regions can change their membership, which requires a leader and a quorum.
var regionStage = stage{
	requirement: "every Region has a leader and a live majority",
	refuses:     true,
	needs:       []cluster.Field{FieldRegions, FieldRegionGaps},
	causes: []Cause{
		{
			Name:  "no-leader-or-majority",
			Title: "Regions without a leader or a live majority",
			check: checkUnavailableRegions,
		},
		{
			Name:  "orphan-peers",
			Title: "Regions have peers on a store that PD has no record of",
			check: checkOrphanPeers,
		},
		{
			Name:  "stuck-conf-change",
			Title: "A membership change does not finish",
			check: checkStuckChanges,
		},
		{
			Name:  "too-few-replicas",
			Title: "Regions have fewer replicas than a placement rule requires",
			check: checkUnderReplicated,
		},
	},
}

// markInconclusiveIfBlocked marks the current cause as inconclusive if any Region has the given reason,
// which indicates incomplete data from PD.
func (a *analyzer) markInconclusiveIfBlocked(reason placement.Reason) {
	if some := a.blocked.countRegions(reason); some.Count > 0 &&
		a.current.Result == finding.OK {
		a.markInconclusive(fmt.Sprintf("PD reports too little information about %s, such as Region %s",
			regions(some.Count), some))
	}
}

// markUnknownMajorities marks the current cause as inconclusive if majorities depend on stores of unknown health.
// That does not refuse the scale-in of dead stores, which takes no vote from any Region.
func (a *analyzer) markUnknownMajorities() {
	earlier := len(a.inconclusive)

	// A planned scale-in depends only on the Regions of its stores.
	if unconfirmed := a.filterByCondition(cluster.Unconfirmed, a.all).withEngine(cluster.TiKV); unconfirmed != nil &&
		len(a.nonVotingStores()) > 1 && a.planned == nil {
		a.markInconclusive(unconfirmed.format("%s {sends|send} no heartbeats, but may be serving"))
	}

	a.markInconclusiveIfBlocked(placement.MajorityUnknown)

	slow := a.filterByCondition(cluster.MayHang, a.all)

	// Only the stores that would start to leave count, whichever others the command names.
	starting := a.planned
	if starting == nil {
		starting = a.subjects
	}

	if a.AreDead(starting.ids()) && (slow != nil || a.With(cluster.Unconfirmed) != nil) {
		for i := earlier; i < len(a.inconclusive); i++ {
			f := &a.inconclusive[i]
			f.Result = warning
			f.Risk = ""
			f.Remediation = advice.New("for details: %v", a.command(advice.Diagnose))
		}
	}

	// In a plan, checkHungDisks warns of these stores.
	if slow != nil && len(slow)+len(a.nonVotingStores()) > 1 && a.current.Result == finding.OK {
		a.current.Result = undecided
		a.current.Reason = slow.format("ebb could not observe the writes of %s")
	}
}

func (a *analyzer) hasJustFailed(s *cluster.Store) bool { return s.HasJustFailed(a.ReadAt) }

func checkUnavailableRegions(a *analyzer) {
	a.markUnknownMajorities()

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
			"%s {has|have} lost the majority of replicas and {is|are} unavailable").
			withVariant("no-majority")
	default:
		f = a.reportRegions(problem, minority,
			"%s {has|have} lost the majority of replicas, and %d more have no leader",
			leaderless.Count).
			withVariant("no-majority")
	}

	both := minority.Plus(leaderless)
	f.Regions, f.Blocked = both.Examples, blocked
	f.Evidence = append(f.Evidence, a.DRAutoSync.RecoveryRisks()...)

	voteless := a.nonVotingStores()
	failed := a.all.withEngine(cluster.TiKV).filter(func(s *cluster.Store) bool {
		return slices.Contains(voteless, s) || slices.Contains(a.Down, s.ID) && !s.Gone()
	})

	if minority.Count == 0 && slices.ContainsFunc(failed, a.hasJustFailed) {
		f.withAdvicef("retry in a minute: the other replicas may still be electing a leader")
	}

	f.withStores(failed, a.describeHeartbeat).
		withAdvice(a.recoveryAdvice(failed)...)

	f.Evidence = append(f.Evidence, a.MissingVotes.Describe(failed.ids()...)...)

	// The advice of adviseDuringOutage already begins with the restart.
	if !f.Remediation.Recommends(advice.ForceRemove, advice.DryRun) {
		f.withAdvice(a.adviseOnPendingVoters())
	}

	switch {
	case failed == nil && minority.Count == 0 && a.isPDStarting():
		f.withAdvicef("retry in a minute: PD has just started, and may not have received all heartbeats; "+
			"if the problem remains, %s", searchLogsAdvice(both))
	case failed == nil:
		f.withAdvicef("%s", searchLogsAdvice(both))
	case a.AreDead(failed.ids()): // a running store still has its data
		f.withAdvice(a.recommendRecovery(failed))
	}

	if leaderless.Count > 0 {
		f.withDanger(cluster.PDLeaderWarning(a.PDVersion))
	}
}

// adviseOnPendingVoters returns the restart that may restore a majority, or the zero value. Unlike recommendRestart,
// it names no check, because none passes while another store has failed.
func (a *analyzer) adviseOnPendingVoters() advice.Advice {
	restart := a.MissingVotes.AdviseRestart()
	if restart.IsZero() {
		return restart
	}

	return advice.New("%v; %s", restart, loss.RestartDanger)
}

// searchLogsAdvice refers the user to the TiKV logs, for faults that PD cannot see.
func searchLogsAdvice(some cluster.RegionCount) string {
	return "search for Region " + some.String() + humanize.Inflect(some.Count, " in the logs of {its|their} stores")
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

	if peers == 0 && a.wasRead(fieldStats) { // any other unknown store has joined since the peers were counted
		return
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
	f.Remediation = a.command(advice.Orphans).Advice()

	// This happens after PD is restored from a backup that predates the store.
	if forgotten := lists.Where(a.Nodes, func(n TopologyNode) bool {
		return n.StoreID == 0 && !n.Offline
	}); forgotten != nil {
		n := forgotten[0]
		f.Summary = "PD has no record of " + n.Address +
			", and Regions have peers on a store that PD does not know"

		f.withEvidence("queries on the Regions that the store leads are blocked until it registers again").
			withAdvicef("restart %s so that it registers with PD again: %s; %v", n.Address, n.Restart, advice.AfterRegistration(a.clusterArgs())).
			withDanger("do not remove these peers: the store may hold the newest data")
	}
}

// checkStuckChanges reports operators that timed out, which takes minutes. Canceled operators are ignored
// because PD cancels one whenever its Region changes.
func checkStuckChanges(a *analyzer) {
	a.require(fieldOperators, fieldRecords)

	const timedOut = "the last move of %s timed out; PD will retry"

	var f *findingBuilder

	switch {
	case a.HalfDone.Count > 0:
		f = a.reportRegions(problem, a.HalfDone,
			"%s {is|are} stuck in a membership change").
			withVariant("half-done").
			withAdvicef("%s", searchLogsAdvice(a.HalfDone))

	case a.TimedOut.Count > 1:
		f = a.reportRegions(warning, a.TimedOut, timedOut).
			withVariant("timed-out").
			withAdvicef("check the disk and network of the target stores")
	default: // a single timeout is normal
		f = a.reportRegions(note, a.TimedOut, timedOut).
			withBlocked(0)
	}

	if len(f.Regions) > 0 {
		op := a.overdueOperators()[f.Regions[0]]
		f.withEvidence("operators: Region %d: %s {%s} is stuck at: %s",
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
		"%s {has|have} fewer replicas than a placement rule requires").
		withBlocked(0)

	switch h := append(a.Lacking.withReason(placement.NoTarget), a.Lacking...)[0]; { // prefer a permanent reason
	case a.stopped != nil:
		f.Summary += ", and PD is not adding any: " + a.stopReason
		f.Remediation = a.stopped.Remediation
		f.Danger = a.stopped.Danger

	case h.Reason == placement.NoTarget, h.Reason == placement.TargetBusy:
		f.Summary += ", and new replicas"
		a.explainNoTarget(f, blockedList{h}, f.Summary+" have no target store: ")
	case h.Reason == placement.NoLeader, h.Reason == placement.NoMajority:
		f.Summary += ", and no leader to add them"
		f.withAdvicef("%s", searchLogsAdvice(h.Regions))
	case a.isOperatorActive(addsReplica):
		f.Result = note
		f.Summary += "; PD is adding them"
	default:
		f.Result = warning
		a.adviseLastResort(f, a.Lacking)
		f.Remediation = advice.New("check again in a minute. If PD has not started to add them, %v", f.Remediation)
	}
}
