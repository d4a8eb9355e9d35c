package diagnose

import (
	"fmt"
	"math"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/movement"
	"ebb/internal/analysis/placement"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

const deadStoreCause = "dead-store"

// awaitHeartbeat is the advice for a store whose first heartbeat is not overdue yet.
const awaitHeartbeat = "check again in 30 seconds; if this persists, check the log of the store"

// checkSilentStores reports the Regions blocked by a silent store, then the silent stores that no other
// finding covers.
func checkSilentStores(a *analyzer) {
	checkNoTarget(a)

	if a.UnsafeRecovery != "" {
		return // starting a store could be harmful during the recovery
	}

	unexplained := a.unreported(a.all).filter(func(s *cluster.Store) bool {
		return a.lacksHeartbeats(s) && a.Hosts[s.ID].State == "" && !a.Has(s, cluster.Unconfirmed)
	})

	staying := unexplained.filter(isUp).without(a.subjects.without(a.stores(a.Unrepaired...)))

	// If a Region had lost its majority without these stores, checkUnavailableRegions would have reported them.
	if dead := a.filterByCondition(cluster.Silent, staying); dead != nil {
		f := a.reportStores(warning, dead, a.describeHeartbeat,
			"%s {sends|send} no heartbeats; "+a.describeReplacement(dead)).
			withVariant("silent").
			withAdvicef("start %s", dead).
			withAdvice(advice.New(humanize.Inflect(len(dead), "if the {host is|hosts are} permanently lost: %v"), a.recommendRemoval(dead)))

		if a.lacksTargets(dead) {
			a.predictScaleOutError(f)
		}
	}

	a.reportStores(warning, a.filterByCondition(cluster.Unheard, staying), a.describeHeartbeat,
		"this PD leader has not yet received a heartbeat from %s").
		withVariant("no-heartbeat-yet").
		withAdvicef(awaitHeartbeat)

	_, starting := splitUnconfirmed(a.Snapshot, a.all)

	a.reportStores(warning, starting, a.describeHeartbeat, startingSummary).
		withVariant("no-heartbeat-yet").
		withEvidence("a store in a crash loop looks the same to PD; if this finding stays, check the log of the store").
		withAdvicef(awaitHeartbeat)

	leaving := unexplained.filter(func(s *cluster.Store) bool {
		return s.Leaving() && !s.PhysicallyDestroyed && a.blocked.onStores(s.ID) != nil
	})

	if !a.canSpareDeadStores() {
		a.reportStores(note, leaving, a.describeHeartbeat, "%s {sends|send} no heartbeats").
			withEvidence(mayBeNeeded).
			withAdvicef("start %s", leaving)

		return
	}

	a.reportStores(note, leaving, a.describeHeartbeat, "%s {sends|send} no heartbeats"+needNotStart)
}

// adviseRestoringZones puts the return of a lost zone first in the advice for its stores. A zone is lost if all of its
// hosts are dead, and there are several. They have then probably failed together, and no store can be added there.
func (a *analyzer) adviseRestoringZones() {
	if a.UnsafeRecovery != "" { // no store may be started
		return
	}

	labels := a.LocationLabels()
	stores := a.all.withEngine(cluster.TiKV).filter(func(s *cluster.Store) bool { return !s.Gone() && !s.PhysicallyDestroyed })

	for depth, label := range labels {
		for _, zone := range lists.Groups(stores, func(s *cluster.Store) string { return s.Location(labels[:depth+1]) }) {
			isDead := len(storeList(zone).filter(a.isHostDead)) == len(zone)
			isOneHost := label == "host" || cluster.MachineOfAll(zone) != ""

			if !isDead || isOneHost || zone[0].Location(labels[:depth+1]) == "" {
				continue
			}

			a.adviseFirst(zone, advice.New("restore %s %s, where all TiKV stores are dead", label, zone[0].Label(label)))
			stores = stores.without(zone)
		}
	}
}

// referToKubeStuck replaces the advice for silent stores on Kubernetes. Their remedy depends on their pods, which only
// ebb kube stuck reads.
func (a *analyzer) referToKubeStuck() {
	if !a.clusterArgs().IsKube || a.UnsafeRecovery != "" {
		return
	}

	for _, f := range a.found {
		if !f.Remediation.IsZero() && a.filterByCondition(cluster.Silent, a.stores(f.Stores...).filter(isUp)) != nil {
			f.Remediation = advice.KubeStuck(a.clusterArgs())
		}
	}
}

// isHostDead reports whether a store is dead, and its host is not known to respond.
func (a *analyzer) isHostDead(s *cluster.Store) bool {
	return a.Has(s, cluster.Dead) && a.Hosts[s.ID].State == "" && !a.Hosts[s.ID].IsReachable && !a.isRebuilt(s)
}

// adviseFirst adds a first alternative to the findings that name one of the stores, or lack targets for its Regions.
func (a *analyzer) adviseFirst(stores storeList, first advice.Advice) {
	for _, f := range a.found {
		concerned := a.stores(f.Stores...)
		if f.cause.stage == &targetStage {
			concerned = slices.Concat(concerned, a.subjects)
		}

		if f.Result == note || f.Remediation.IsZero() || len(stores.without(concerned)) == len(stores) {
			continue
		}

		if f.needed > 1 {
			f.Remediation = f.Remediation.Inline()
		}

		f.Remediation = advice.OneOf(first, f.Remediation)
	}
}

// timeUntilDown returns the time until all the stores have exceeded max-store-down-time.
func (a *analyzer) timeUntilDown(dead storeList) (wait time.Duration) {
	for _, s := range dead {
		age, _ := s.HeartbeatAge(a.ReadAt)
		wait = max(wait, a.schedule.MaxStoreDownTime-age)
	}

	return wait
}

// defaultPeerDownTime is the default of raftstore.max-peer-down-duration (TiKV 8.5.7).
const defaultPeerDownTime = 10 * time.Minute

// describeReplacement describes whether and when PD can replace the replicas of dead stores. The caller
// must pass the result through inflect.
func (a *analyzer) describeReplacement(dead storeList) string {
	groups := a.Dead.onStores(dead.ids()...)
	all := groups.countRegions().Count
	stuck := groups.withReason(placement.NoTarget)
	replicas := humanize.Plural(all, "replica")

	wait := a.timeUntilDown(dead)

	// PD replaces only the peers that their leader reports as down (rule_checker.go, 8.5.7). TiKV reports them
	// after raftstore.max-peer-down-duration.
	const report = "their leaders report them as down (raftstore.max-peer-down-duration, 10 min by default)"

	isReported := dead.without(a.stores(a.ReportedDown...)) == nil
	isReplacing := a.isOperatorActive(func(op cluster.Operator) bool {
		return slices.ContainsFunc(dead.ids(), op.RemovesPeerFrom)
	})

	// Regions are not read for a store that has never sent a heartbeat to this PD leader.
	uncounted := slices.ContainsFunc(dead, func(s *cluster.Store) bool {
		return s.Unheard() || all == 0 && s.RegionCount > 0
	})

	switch stopped := a.SchedulingStopReason(); {
	case uncounted || !a.wasRead(targetNeeds...) || a.Region != 0:
		return "{its|their} replicas are down"
	case all == 0:
		return "no Region has a replica there"
	case stopped != "":
		return "PD does not replace {its|their} " + replicas + ": " + stopped
	case stuck != nil:
		return fmt.Sprintf("PD cannot replace %d of {its|their} %s: %s",
			stuck.countRegions().Count, replicas, a.describeMissing(stuck))
	case wait <= 0 && slices.ContainsFunc(a.OwnLimits, func(l movement.OwnLimit) bool { return l.IsBlocking || l.IsLeftOver }):
		return "a store limit of ebb can keep PD from replacing {its|their} " + replicas
	case wait <= 0 && isReplacing:
		return "PD is replacing {its|their} " + replicas
	case !isReported && (wait <= 0 || a.schedule.MaxStoreDownTime < defaultPeerDownTime):
		return "PD will replace {its|their} " + replicas + " only after " + report
	case wait <= 0 && a.wasRead(fieldOperators, fieldRecords):
		return "PD can replace {its|their} " + replicas + ", but is running no operator for them"
	case wait <= 0:
		return "PD can replace {its|their} " + replicas
	}

	return fmt.Sprintf("PD will replace {its|their} %s in %.0f min", replicas, math.Ceil(wait.Minutes()))
}

// recoveryAdvice returns remediations that let the stores vote again, fastest first. It reuses the advice
// of earlier findings that explain why a store cannot vote.
func (a *analyzer) recoveryAdvice(stores storeList) (ways []advice.Advice) {
	stores = stores.without(stores.filter(a.isRebuilt))

	for _, f := range a.found {
		rest := stores.without(a.stores(f.Stores...))

		if slices.Contains(nonVotingCauses, f.Name) && len(rest) < len(stores) && !f.Remediation.IsZero() {
			ways = append(ways, f.Remediation.Inline())
			stores = rest
		}
	}

	overdue, starting := splitUnconfirmed(a.Snapshot, stores)

	ways = append(ways,
		advice.Text(a.filterByCondition(cluster.Dead, stores).format("start %s")),
		advice.Text(overdue.format("check the network between PD and %s")),
		advice.Text(append(starting, a.filterByCondition(cluster.Unheard, stores)...).
			format("wait for the first heartbeat of %s")),
		advice.Text(a.filterByAbility(cluster.Vote, stores).format("check the network between %s and the other TiKV stores")))

	slices.SortStableFunc(ways, liveness.CompareAdvice)

	return ways
}

// nonVotingCauses are the names of the causes that prevent a store from voting.
var nonVotingCauses = []string{"hanging-disk", "process-failure", "partitioned-store"}

// checkFullStores reports Regions blocked by a full store, data that does not fit, and stores that are low
// on space.
func checkFullStores(a *analyzer) {
	checkNoTarget(a)
	a.checkCapacity()

	full := a.unreported(a.filterByCondition(cluster.Full, a.staying))
	if full == nil {
		return
	}

	engine, used := full[0].Engine(), 0.0
	for _, s := range full {
		used = max(used, 100*s.DiskUsed(0))
	}

	f := a.reportStores(warning, full, describeSpace,
		"the {disk|disks} of %s {is|are up to} %.0f %% full: PD sends no Regions there, and %s stops when its disk is full",
		used, engine.Name()).
		withVariant("disk-full").
		withAdvice(advice.Text("free space on "+full.String()), advice.Text(addStoresAdvice(1, engine)+": PD then moves Regions there"))

	a.adviseOnOldCopies(f, full, nil)
}

// checkBusyStores reports Regions blocked by a busy store, and stores that PD avoids. PD evicts all
// leaders from a slow store until its score returns to 1 (evict-slow-store-scheduler, 5.2 and later).
func checkBusyStores(a *analyzer) {
	checkNoTarget(a)

	idle := a.staying.filter(func(s *cluster.Store) bool {
		return s.LeaderCount == 0
	})

	spared := a.filterByAbility(cluster.Lead, idle.withEngine(cluster.TiKV)).filter(func(s *cluster.Store) bool {
		return s.SlowScore > 1 && len(idle) < len(a.staying)
	})

	slow := spared.filter((*cluster.Store).Slow)

	a.reportStores(warning, slow, a.describeLoad, "PD keeps leaders off %s because {it is|they are} slow").
		withVariant("slow").
		withAdvicef("%s", slow.format("check the disk and CPU of %s"))

	a.reportStores(note, spared.without(slow), a.describeLoad, "PD keeps leaders off %s because {it was|they were} slow").
		withAdvicef("wait until slow_score is 1, about 5 minutes after the last slow write")

	if a.subjects != nil {
		a.reportStores(note, a.unreported(a.filterByCondition(cluster.Busy, a.staying)), a.describeLoad,
			"%s {is|are} busy, so PD sends no Regions there")
	}
}
