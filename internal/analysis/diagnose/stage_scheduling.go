package diagnose

import (
	"net/url"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/placement"
	"ebb/internal/text/humanize"
	"ebb/pdclient/cluster"
)

// schedulingStage checks the PD settings that stop scheduling.
var schedulingStage = stage{
	requirement: "PD moves Regions",
	refuses:     true,
	causes: []Cause{
		{
			Name:  "unsafe-recovery",
			Title: "An unsafe recovery is running",
			check: checkUnsafeRecovery,
		},
		{
			Name:  "no-scheduling-server",
			Title: "No scheduling server is running",
			check: checkSchedulingServers,
		},
		{
			Name:  "scheduling-halted",
			Title: "PD's scheduling is halted",
			check: checkSchedulingHalted,
		},
		{
			Name:  "checker-paused",
			Title: "A PD checker is paused",
			check: checkPausedCheckers,
		},
		{
			Name:  "replica-schedule-limit",
			Title: "PD runs too few operators concurrently",
			check: checkReplicaLimit,
		},
		{
			Name:  "replacement-disabled",
			Title: "PD does not replace replicas on Offline stores",
			check: checkReplaceOffline,
		},
		{
			Name:  "schedule-denied",
			Title: "Scheduling is denied for some key ranges",
			check: checkScheduleDenied,
		},
	},
}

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
		withAdvice(a.pdctl("config set %s %v", name, better))
}

// checkUnsafeRecovery reports a running unsafe recovery, which stops all schedulers and checkers (6.1 and
// later).
func checkUnsafeRecovery(a *analyzer) {
	a.require(cluster.FieldUnsafeRecovery)
	if a.UnsafeRecovery == "" {
		return
	}

	next := advice.New("wait for the recovery to finish: %v", a.pdctl("unsafe remove-failed-stores show"))

	if len(a.Recovered) > 0 {
		next = advice.New("keep the hosts of %s powered off, and %v", cluster.StoresText(a.Recovered), next)

		if awaited := a.all.filter(a.lacksHeartbeats).without(a.stores(a.Recovered...)); awaited != nil {
			next = advice.New("start %s, which the recovery is waiting for; %v", awaited, next)
		}
	}

	f := a.reportStopped("an unsafe recovery is running: "+a.UnsafeRecovery, "").
		withEvidence("admin/unsafe/remove-failed-stores/show; PD does not schedule until the recovery ends").
		withAdvice(next).
		withDanger("if a removed store restarts, its Regions can have two leaders")

	f.Stores = a.Recovered
}

func checkSchedulingHalted(a *analyzer) {
	switch halted := a.schedule.HaltScheduling; {
	case !a.require(cluster.FieldSchedule, cluster.FieldUnsafeRecovery) ||
		a.stopped != nil:
		// An unsafe recovery also halts scheduling, and resumes it when done (7.2 and later).
	case a.Restored && (halted || a.schedule.ReplicaScheduleLimit == 0):
		// Reverting the setting manually would let PD replace replicas based on incomplete information.
		a.reportStopped("PD was restored, and does not schedule until you run ebb pd resume", "").
			withVariant("restored").
			withEvidence("config/schedule: ebb pd restore has stopped scheduling").
			withAdvice(advice.New("when the stores are back, resume scheduling: %v", a.command(advice.PDResume)))

	case halted:
		f := a.reportStopped("scheduling is halted", "PD does not move any Region")

		a.adviseSetting(f, "halt-scheduling", true, false).
			withDanger("all scheduling resumes, including balancing; first find out why it was halted")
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
			f = a.reportStopped("the "+name+" checker is paused", "PD does not migrate Regions off Offline stores")
		case name == "joint-state":
			f = a.report(problem,
				"the joint-state checker is paused: PD does not complete membership changes").
				withBlocked(a.blocked.countRegions(placement.JointState).Count)

		default:
			continue
		}

		f.withVariant(name).
			withEvidence("checker/%s: paused is true", name).
			withAdvicef(`%v -d '{"delay":0}'`, a.curl("POST", "checker/"+name)).
			withDanger("PD resumes repairing Regions; first find out why the checker was paused")
	}
}

// checkReplicaLimit checks replica-schedule-limit, which limits the operators that drain a store.
// region-schedule-limit does not apply to them.
func checkReplicaLimit(a *analyzer) {
	switch limit := a.schedule.ReplicaScheduleLimit; {
	case !a.require(cluster.FieldSchedule) || a.Restored:
	case limit == 0:
		f := a.reportStopped("replica-schedule-limit is 0", "PD does not migrate Regions off Offline stores")

		a.adviseSetting(f, "replica-schedule-limit", 0, 64).
			withDanger("Regions start to move; first check whether BR or an unsafe recovery set the limit")

		if a.subjects == nil {
			f.Result = note
		}

	case a.isReplicaLimitBottleneck():
		f := a.report(warning, "replica-schedule-limit allows %s at a time, and all are running",
			humanize.Plural(limit, "operator")).
			withVariant("saturated").
			speedOnly()

		a.adviseSetting(f, "replica-schedule-limit", limit, 2*limit).
			withDanger(moreLoad + "; the limit stays until you restore it")
	}
}

const moreLoad = "more load on stores that serve queries"

// checkReplaceOffline checks enable-replace-offline-replica, which only the replica checker uses (4.0 to
// master).
func checkReplaceOffline(a *analyzer) {
	switch {
	case !a.require(cluster.FieldSchedule, cluster.FieldReplication):
	case a.replication.EnablePlacementRules:
		a.skip("placement rules are enabled")
	case !a.schedule.ReplaceOfflineReplica:
		f := a.report(problem,
			"enable-replace-offline-replica is false: PD does not migrate Regions off Offline stores")

		a.adviseSetting(f, "enable-replace-offline-replica", false, true).
			withBlocked(a.remaining).
			withDanger("the Regions of every Offline store start to migrate")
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
		a.skip("schedule=deny does not block a scale-in in this PD version")
		return
	case len(a.DenyRules) == 0:
		return
	case blocks && a.Denied.Count > 0:
		f = a.reportRegions(problem, a.Denied,
			"%s {is|are} in key ranges with schedule=deny, which prevents PD %s from moving {it|them}",
			a.PDVersion)

	default:
		f = a.report(note,
			"%s with schedule=deny: PD does not merge or balance there; backups and imports set this label temporarily",
			humanize.Plural(len(a.DenyRules), "key range rule"))
	}

	remove := a.curl("DELETE", "config/region-label/rule/"+url.PathEscape(a.DenyRules[0]))

	f.withEvidence("config/region-label/rules: %s", a.DenyRules[0]).
		withAdvice(advice.Text("wait for the backup or import to finish"),
			advice.New("if a failed tool left the rule behind: %v", remove)).
		withDanger("an import that is still running slows down or fails")
}
