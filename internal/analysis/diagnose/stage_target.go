package diagnose

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/placement"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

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
	requirement: "other stores can accept the Regions",
	refuses:     true,
	needs:       targetNeeds,
	causes: []Cause{
		{
			Name:  "not-enough-stores",
			Title: "Too few stores remain for a placement rule",
			check: checkTooFewStores,
		},
		{
			Name:  "concurrent-scale-in",
			Title: "Too many stores are being scaled in concurrently",
			check: checkNoTarget,
		},
		{
			Name:  "tiflash-replicas",
			Title: "Too few TiFlash stores remain for a table's replicas",
			check: checkNoTarget,
		},
		{
			Name:  "labels-or-isolation",
			Title: "No store has the labels or location that a rule requires",
			check: checkNoTarget,
		},
		{
			Name:  unmatchedRuleCause,
			Title: "A placement rule matches no store",
			check: checkUnmatchedRules,
		},
		{
			Name:  deadStoreCause,
			Title: "A store is dead",
			check: checkSilentStores,
		},
		{
			Name:  "low-space",
			Title: "Stores are low on space",
			check: checkFullStores,
		},
		{
			Name:  "busy-targets",
			Title: "Regions are waiting for busy stores",
			check: checkBusyStores,
		},
		{
			Name:  "evict-leader",
			Title: "Remaining stores accept no leaders",
			check: checkEvictLeader,
		},
		{
			Name:  refusedByPD,
			Title: "PD refuses to take the stores offline",
			check: checkRefusedByPD,
		},
		{
			Name:  "wrong-engine-target",
			Title: "PD can move TiKV replicas to a store of another engine",
			check: checkWrongEngineTargets,
		},
		{
			Name:  "unused-stores",
			Title: "New stores will receive no Regions",
			check: checkUnusedStores,
		},
	},
}

// causeByFilter maps the PD filter that rejects the target stores to the name of a cause.
var causeByFilter = map[string]string{
	placement.LowSpace.String():        "low-space",
	placement.Down.String():            deadStoreCause,
	placement.Disconnected.String():    deadStoreCause,
	placement.SpecialUse.String():      "labels-or-isolation",
	placement.Isolation.String():       "labels-or-isolation",
	placement.LabelConstraint.String(): "labels-or-isolation",
}

// causeOf returns the name of the single cause to which a group without a target store is attributed.
func (a *analyzer) causeOf(h placement.BlockedRegions) string {
	switch {
	case h.Rule != "" && a.isUnmatched(a.ruleFor(h)):
		return unmatchedRuleCause
	case causeByFilter[h.Filter] != "":
		return causeByFilter[h.Filter]
	case h.Reason == placement.TargetBusy:
		return "busy-targets"
	case h.Filter == placement.Removing.String() &&
		a.filterByAbility(cluster.Vote, a.stores(h.Targets...)) != nil:
		return "concurrent-scale-in"
	case a.ruleFor(h).GroupID == cluster.TiFlashRuleGroup:
		return "tiflash-replicas"
	case len(a.keepStoreAdvice(h, h.Missing)) >= max(1, h.Missing):
		return "concurrent-scale-in"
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
	own := lists.Where(a.blocked.withReason(placement.NoTarget, placement.TargetBusy), func(h placement.BlockedRegions) bool {
		return a.causeOf(h) == a.current.Name
	})

	for _, groups := range lists.Groups(own, func(h placement.BlockedRegions) string {
		return fmt.Sprint(a.Tables[tableOf(h)].Gone)
	}) {
		some := blockedList(groups).countRegions()

		f := a.report(problem, "%s", a.describeShare(groups)).
			withBlocked(some.Count)

		cannot := f.Summary + " cannot leave: "
		if a.remaining > 1 && a.isEveryRegion(groups) {
			cannot = "none of the " + regions(a.remaining) + " can leave: "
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
		return humanize.PluralWord(a.remaining, "the only Region", "all "+regions(a.remaining))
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

func checkTooFewStores(a *analyzer) {
	a.markInconclusiveIfBlocked(placement.Unknown)
	checkNoTarget(a)

	// PD does not plan ahead, so the order of its moves can matter. This is reported only before the
	// scale-in; afterwards, the actual state shows the outcome.
	if some := a.blocked.withReason(placement.Undecided); some != nil && a.planned != nil {
		f := a.reportRegions(undecided, some.countRegions(),
			"%s could get stuck, depending on which replicas PD moves first").
			withVariant("may-get-stuck").
			withAdvicef("%s", a.addTargetAdvice(some[0], 1, true))
		a.predictScaleOutError(f)
	}
}

// checkCapacity reports data that does not fit on the target stores, or fits only in the same location as
// another replica.
func (a *analyzer) checkCapacity() {
	o := a.Forecast
	if o.MiB == 0 || len(o.Blocked) == 0 {
		return
	}

	stores := a.stores(o.SpaceBottleneck.Stores...)
	excess := o.SpaceBottleneck.Required - o.SpaceBottleneck.Available
	need := humanize.FormatBytes(uint64(o.SpaceBottleneck.Required))

	var f *findingBuilder

	risk := finding.RiskLowSpace

	switch {
	case o.EnoughSpace == cluster.No && stores != nil:
		f = a.reportStores(problem, stores, describeSpace,
			"not enough space: %[2]s can go only to %[1]s, with room for %[3]s",
			need, humanize.FormatBytes(uint64(max(0, o.SpaceBottleneck.Available)))).
			withVariant("does-not-fit")

	case o.EnoughSpace == cluster.Inconclusive && stores != nil:
		f = a.reportStores(warning, stores, describeSpace,
			"space is tight: %[2]s may not fit on %[1]s",
			need).
			withVariant("tight")
		if a.planned != nil {
			f.Result = undecided
		}

	case o.Misplaced > 0:
		stores = a.stores(o.LowSpaceStores...)
		excess, risk = float64(o.Misplaced), RiskFaultTolerance
		f = a.reportStores(warning, stores, describeSpace,
			"%s will fill up: PD will put two replicas of %s of data in one location, "+
				"so losing that location can lose data",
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

	a.predictScaleOutError(f)

	f.Risk = risk
	f.withAdvice(advice.Text(a.addTargetAdvice(o.Blocked[0], more, true)), advice.Text("free space on "+stores.String())).
		withAdvice(a.cancelScaleInAdvice())

	if o.EnoughSpace == cluster.No {
		a.adviseOnOldCopies(f, stores, a.subjects.ids())
	} else {
		a.adviseOnOldCopies(f, stores, nil)
	}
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
			withAdvice(a.pdctl("scheduler remove evict-leader-scheduler-%d", gone[0]))
	}

	evicted := a.filterByCondition(cluster.Evicted, a.filterByAbility(cluster.Vote, a.staying.withEngine(cluster.TiKV))).ids()
	stuck := a.blocked.countRegions(placement.NoNewLeader)
	some := a.blocked.countRegions(placement.LeaderUndecided)

	with := "because of evict-leader on " + cluster.StoresText(evicted)
	remedy := a.pdctl("scheduler remove evict-leader-scheduler")
	danger := "the stores receive leaders again; first check whether one is being restarted"

	switch len(evicted) {
	case 0:
		with, danger = "because of the placement rules", ""
		remedy = advice.Text("add a TiKV store with the labels that the rules require for leaders, or change the policy")
	case 1:
		remedy = a.pdctl("scheduler remove evict-leader-scheduler-%d", evicted[0])
	}

	const unsure = "%s could get stuck: PD may choose a store that cannot lead {it|them}, %s"

	var f *findingBuilder

	switch {
	case stuck.Count > 0:
		f = a.reportRegions(problem, stuck,
			"%s cannot leave: no other store can lead {it|them}, %s",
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
		remedy = advice.New("if no store is being restarted: %v", remedy)
	}

	f.Stores = evicted
	f.withEvidence(list, cmp.Or(cluster.IDList(evicted), "none")).
		withAdvice(remedy).
		withDanger(danger)
}
