package diagnose

import (
	"net/url"
	"slices"

	"ebb/internal/cluster"
	"ebb/internal/finding"
	"ebb/internal/placement"
)

// schedulingGate is closed by a setting of PD.
var schedulingGate = gate{
	open:    "PD moves Regions",
	refuses: true,
	causes: []Cause{
		{
			ID:    "D21",
			Name:  "unsafe-recovery",
			Title: "An unsafe recovery is running",
			Needs: readings{cluster.FieldUnsafeRecovery},
			harm:  recovering,
			find:  unsafeRecovery,
		},
		{
			ID:    "D13",
			Name:  "scheduling-halted",
			Title: "PD's scheduling is halted",
			Needs: readings{cluster.FieldSchedule, cluster.FieldUnsafeRecovery},
			find:  schedulingHalted,
		},
		{
			ID:    "P16",
			Name:  "checker-paused",
			Title: "A checker of PD is paused",
			Needs: readings{cluster.FieldPausedCheckers, cluster.FieldReplication},
			find:  pausedCheckers,
		},
		{
			ID:    "P07",
			Name:  "replica-schedule-limit",
			Title: "PD runs too few operators at once",
			Needs: readings{cluster.FieldSchedule},
			find:  replicaLimit,
		},
		{
			ID:    "D31",
			Name:  "replacing-off",
			Title: "PD does not replace replicas on offline stores",
			Needs: readings{cluster.FieldSchedule, cluster.FieldReplication},
			find:  replacingOff,
		},
		{
			ID:    "D32",
			Name:  "schedule-denied",
			Title: "Scheduling is denied for some key ranges",
			Needs: readings{cluster.FieldPDVersion},
			find:  scheduleDenied,
		},
	},
}

// stop begins a finding on something that keeps PD from moving or adding any replica.
func (d *inquiry) stop(summary string) *draft {
	f := d.problem("%s", summary)
	f.Blocked = d.remaining
	if d.stopped == nil {
		d.stopped = f
	}

	return f
}

// unsafeRecovery finds a recovery that stops all schedulers and checkers (6.1 and later).
func unsafeRecovery(d *inquiry) {
	if d.snap.UnsafeRecovery == "" {
		return
	}

	next := "wait for its end: " + d.pdctl("unsafe remove-failed-stores show")

	removed := d.snap.Recovered
	if len(removed) > 0 {
		next = "keep the hosts of " + cluster.StoresText(removed) + " off, and " + next
		if awaited := d.all.that(d.silent).without(d.stores(removed...)...); len(awaited) > 0 {
			next = "start " + awaited.String() + ", for which the recovery waits; " + next
		}
	}

	f := d.stop("an unsafe recovery is running: " + d.snap.UnsafeRecovery).
		why("admin/unsafe/remove-failed-stores/show; PD moves no Region until it has ended").
		do(next).
		risk("a removed store that starts again can lead its Regions a second time")

	f.Stores = removed
}

func schedulingHalted(d *inquiry) {
	// An unsafe recovery halts it too, and ends that itself (7.2 and later).
	if !d.schedule.HaltScheduling || d.stopped != nil || !d.need(cluster.FieldUnsafeRecovery) {
		return
	}

	if !d.restored("halt-scheduling is true") {
		d.stop("scheduling is halted: PD moves no Region").
			why("config/schedule: halt-scheduling is true").
			do(d.pdctl("config set halt-scheduling false")).
			risk("all of PD's scheduling starts again, balancing included; ask who stopped it first")
	}
}

// restored reports whether ebb pd restore has made a setting, and says so once. Whoever takes it
// back by hand lets PD replace what it does not know yet.
func (d *inquiry) restored(setting string) bool {
	if d.Restored && d.stopped == nil {
		d.stop("PD was restored, and moves no Region until ebb pd resume").
			why("config/schedule: %s", setting).
			do(d.ebb("pd resume"))
	}

	return d.Restored
}

// pausedCheckers finds those that move peers off a store, or end a change that is half done.
func pausedCheckers(d *inquiry) {
	var mover string
	switch {
	case d.snap.Replication == nil:
	case d.replication.EnablePlacementRules:
		mover = "rule"
	default:
		mover = "replica"
	}

	for _, name := range d.snap.PausedCheckers {
		var f *draft
		switch name {
		case mover:
			f = d.stop("the " + name + " checker is paused: PD moves no Region off an offline store")
		case "joint-state":
			f = d.problem("the joint-state checker is paused: PD does not finish changes of replicas that are half done").
				holds(d.held(placement.JointState).regions())
		default:
			continue
		}

		f.why("checker/%s: paused is true", name).
			do(d.curl("POST", "checker/"+name) + ` -d '{"delay":0}'`).
			risk("PD starts to repair Regions again; ask who paused it first")
	}
}

// replicaLimit looks at the limit for the operators that empty a store. region-schedule-limit
// is not for these.
func replicaLimit(d *inquiry) {
	limit := d.schedule.ReplicaScheduleLimit
	switch {
	case limit == 0 && d.restored("replica-schedule-limit is 0"):
	case limit == 0:
		f := d.stop("replica-schedule-limit is 0: PD moves no Region off an offline store").
			why("config/schedule: replica-schedule-limit is 0").
			do(d.pdctl("config set replica-schedule-limit 64")).
			risk("Regions start to move; BR or an unsafe recovery can have set it: ask first")

		if len(d.subjects) == 0 {
			f.Result = finding.Note
		}
	case d.movement.State == Moving && d.saturated(): // where none leaves, more operators do not help
		d.warning("replica-schedule-limit allows %s at a time, and all are running", cluster.Plural(limit, "operator")).
			why("operators: %d replace or add replicas", d.replicaOperators()).
			do(d.pdctl("config set replica-schedule-limit %d", 2*limit)).
			risk("more load on stores that answer queries; PD keeps the limit until you set it back")
	}
}

// replacingOff looks at a switch that only the replica checker knows (4.0 to master).
func replacingOff(d *inquiry) {
	switch {
	case d.snap.Replication == nil:
	case d.replication.EnablePlacementRules:
		d.skip("placement rules are on")
	case !d.schedule.ReplaceOfflineReplica:
		f := d.problem("enable-replace-offline-replica is false: PD moves no Region off an offline store").
			why("config/schedule: enable-replace-offline-replica is false; config/replicate: enable-placement-rules is false").
			do(d.pdctl("config set enable-replace-offline-replica true")).
			risk("Regions of every offline store start to move")

		f.Blocked = d.remaining
	}
}

// scheduleDenied finds key ranges with the label schedule=deny. From 6.0 to 6.5.2, and in 7.0,
// it also keeps the rule checker away (pd#6426).
func scheduleDenied(d *inquiry) {
	r := d.release
	blocks := r.AtLeast(6, 0) && r.Before(cluster.Release{Major: 6, Minor: 5, Patch: 3}) ||
		r.Major == 7 && r.Minor == 0

	switch {
	case blocks:
		d.need(FieldRegionLabels)
	case d.snap.PDVersion != "" && len(d.planned()) > 0:
		d.skip("it does not keep this PD from emptying a store")
		return
	}

	rules := slices.DeleteFunc(slices.Clone(d.LabelRules), func(r cluster.RegionLabelRule) bool {
		return !r.DeniesScheduling()
	})

	denied := d.counted(func(t Tally) cluster.RegionCount { return t.Denied })

	var f *draft
	switch {
	case len(rules) == 0:
		return
	case blocks && denied.Count > 0:
		f = d.problem("%s in key ranges with schedule=deny, which keeps PD %s from moving them at all",
			cluster.Agree(denied.Count, "Region", "lies", "lie"), d.snap.PDVersion).holds(denied)
	default:
		f = d.note("%s with schedule=deny: no merging or balancing there; backups and imports set it for a while",
			cluster.Plural(len(rules), "key range rule"))
	}

	f.why("config/region-label/rules: %s", rules[0].ID).
		do("wait until the backup or import has ended").
		do("left behind by a tool that died: " + d.curl("DELETE",
			"config/region-label/rule/"+url.PathEscape(rules[0].ID))).
		risk("an import that still runs slows down or fails")
}
