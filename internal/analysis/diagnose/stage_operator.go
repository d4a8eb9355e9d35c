package diagnose

import (
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/movement"
	"ebb/internal/analysis/placement"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// operatorStage checks that PD creates operators and that they finish.
var operatorStage = stage{
	requirement: "operators make progress",
	needs:       []cluster.Field{fieldOperators},
	causes: []Cause{
		{
			Name:  "dead-target",
			Title: "Operators are waiting for an unresponsive store",
			check: checkFutileOperators,
		},
		{
			Name:  standstillName,
			Title: "Operators do not finish",
			check: checkStall,
		},
	},
}

// standstillName identifies the last cause, which is the fallback when a scale-in has stalled and no earlier
// stage explains why.
const standstillName = "slow-operators"

// checkFutileOperators reports operators waiting for an unresponsive store. They block their Regions until
// they time out after 10 to 30 minutes (pd#11143).
func checkFutileOperators(a *analyzer) {
	alike := func(f movement.FutileOperators) string {
		return fmt.Sprint(f.Dead)
	}

	for _, group := range lists.Groups(a.futileOperators(), alike) {
		a.reportFutile(group)
	}
}

// reportFutile adds one finding for a group of operators whose stores are either all dead or all live.
func (a *analyzer) reportFutile(group []movement.FutileOperators) {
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
	next := advice.Text("no action needed: a scale-in cancels these operators")

	switch {
	case !group[0].Dead:
		state = "{receives|receive} no data from the other stores"
		next = a.ignoredStoreAdvice(awaited)
	case a.started:
		next = advice.New("repeat the scale-in, which cancels the operators: %v", a.recommend(advice.ScaleIn, a.subjects.without(a.planned)))
	}

	if a.isReplicaLimitReached() && 2*all.Count >= a.schedule.ReplicaScheduleLimit {
		state = state + "; PD cannot start other operators until they end"
		blocked = a.remaining
	}

	if blocked > 0 {
		a.reportRegions(warning, all,
			"%[2]d {operator is|operators are} waiting for %[3]s",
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
		return advice.New("cancel the operators by also scaling in %s: %s",
			ignored, a.recommend(advice.ScaleIn, ignored))
	}

	return a.recommendRestart(
		ignored.format("restart the other TiKV stores one at a time, because they ignore %s until they restart"), nil)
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
	case a.mayAwaitRegions(), !a.wasRead(FieldRegions):
	case a.ownLimit != nil && a.ownLimit.Blocked > 0 && a.ownLimit.Result == problem: // it explains the stall
	case a.remaining == 0:
		a.report(problem, "no Region is left, but PD has not set Tombstone").
			withEvidence("PD reports state Offline and region_count 0").
			withAdvicef(searchPDLog)

	default:
		a.reportNoOperator()
	}
}

const searchPDLog = "check the log of the PD leader for errors"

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
		f := a.reportRegions(problem, some, "%[3]s not finish; %[1]s "+text, store,
			humanize.PluralWithVerb(len(all), "operator", "does", "do"))

		f.Stores, f.Blocked = store.ids(), a.remaining

		return f.withEvidence("operators: Region %d has been waiting for %s: %s",
			first.Region, humanize.FormatDuration(first.For), first.Step)
	}

	switch {
	case first.Data &&
		strings.HasPrefix(first.Step, movement.TransferLeader): // PD keeps selecting the same store (pd#1649)
		report("{is|are} waiting for a new leader: PD has chosen %[2]s, which has no data yet").
			withAdvice(advice.New("let PD choose other stores: %v",
				a.recommend(advice.ScaleIn, a.subjects.without(a.planned), advice.EvictLeader)))

	case first.Data:
		report("{is|are} waiting for data on %[2]s").
			withAdvicef("check the disk and network of %s", store)
	case len(all) <= maxListed: // a few slow operators point to the Regions, many to the store
		report("{is|are} led by %[2]s").
			withAdvicef("%s: a Region may have lost its majority", searchLogsAdvice(some))
	case 2*len(waits) < len(all):
		report("{is|are} led by %[2]s, and others by other stores").
			withAdvice(a.recommendRestart(
				"check the network between PD and the TiKV stores, then restart the stores one at a time", nil))
	default:
		report("{is|are} led by %[2]s").
			withAdvice(a.recommendRestart("restart "+store.String(), store)).
			withDanger("requests are delayed for a few seconds until its Regions elect new leaders")
	}
}

// reportNoOperator reports that PD is not scheduling the remaining Regions.
func (a *analyzer) reportNoOperator() {
	f := a.report(problem, "PD is running no operator for %s", a.describeShare(a.blocked)).
		withEvidence("operators: %d running, none of them long-running on these stores", len(a.Running)).
		withBlocked(a.remaining)

	f.Regions = a.blocked.countRegions().Examples

	if a.blocked.withReason(placement.Waiting) != nil && a.schedule.StoreLimitVersion != "v2" {
		f.withEvidence("stores/limit: PD does not list a store limit that has a TTL; " +
			"a low limit blocks the migration until it expires")
	}

	justMoved := slices.ContainsFunc(slices.Concat(a.Running, a.Records), func(op cluster.Operator) bool {
		return a.isManualMove(op) && a.ReadAt.Sub(op.CreatedAt) < movement.StallThreshold
	})

	switch {
	case justMoved:
		f.withAdvicef("wait a minute: a Region was moved manually, which makes PD resume scheduling")
	case len(a.unblockingMoves()) > 0:
		free := a.blocked.withReason(placement.Waiting)
		f.Blocked = free.countRegions().Count
		f.Summary = "PD is running no operator for " + a.describeShare(free) + humanize.Inflect(f.Blocked,
			", although other stores can accept {it|them}")

		f.withEvidence("before 8.5.6, this happens after a store limit near 0 is raised (pd#10108)").
			withAdvice(advice.New("move one Region so that PD resumes scheduling: %v",
				a.recommend(advice.ScaleIn, a.stores(a.movement.Stores...))))

	default:
		a.adviseLastResort(f, a.blocked)
	}
}

// adviseLastResort adds the remediation for Regions that PD ignores for no visible reason. Changing the PD
// leader helps only unblocked Regions, and can set a store to Tombstone too early while a Region has no
// leader; see [cluster.PDLeaderWarning].
func (a *analyzer) adviseLastResort(f *findingBuilder, groups blockedList) {
	leaderless := a.hasOutage() ||
		a.Lacking.withReason(placement.NoLeader, placement.NoMajority) != nil

	switch {
	case len(groups) == 0:
		f.withAdvicef(searchPDLog)
	case a.ownLimit != nil:
		f.withAdvice(a.ownLimit.Remediation).addDanger("%v", a.ownLimit.Danger)
	case leaderless || groups.withReason(placement.Waiting) == nil ||
		!a.wasRead(FieldRegions, fieldOperators):
		f.withAdvicef("%s", searchLogsAdvice(groups.countRegions()))
	default:
		f.withAdvicef("change the PD leader: %v", a.pdctl("member leader resign")).
			withDanger("PD does not schedule for up to 5 minutes after a leader change")
	}
}

// isManualMove reports whether op is a move off a subject store requested by a user or by ebb.
func (a *analyzer) isManualMove(op cluster.Operator) bool {
	return op.Desc == "admin-move-peer" && a.drainsSubject(op)
}

// unblockingMoves returns manual moves that make PD resume scheduling. Before 8.5.6, PD keeps applying an
// old store limit until an operator for that store finishes (pd#10108). It returns nil for 6.4 to 7.0,
// where this does not help, if a manual move has already been tried, and while a limit of ebb may be the cause.
func (a *analyzer) unblockingMoves() []movement.Transfer {
	tried := slices.ContainsFunc(a.Records, func(op cluster.Operator) bool {
		return a.isManualMove(op) && op.Status == "SUCCESS"
	})
	if tried || a.ownLimit != nil || a.blockingWaits() != nil ||
		a.release.AtLeast(6, 4) && !a.release.AtLeast(7, 1) {
		return nil
	}

	// PD exempts such a move from the store limits, which are all that holds a paused store.
	return slices.DeleteFunc(slices.Clone(a.Free), func(t movement.Transfer) bool { return a.Pauses[t.From] != "" })
}
