package diagnose

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/finding"
	"ebb/internal/placement"
)

// placementNeeds say where replicas belong.
var placementNeeds = readings{cluster.FieldReplication, cluster.FieldRules, cluster.FieldRuleGroups}

// targetGate is closed for a Region that no store takes.
var targetGate = gate{
	open:    "other stores can take the Regions",
	refuses: true,
	needs:   slices.Concat(placementNeeds, readings{FieldRegions}),
	causes: []Cause{
		{
			ID:        "D01",
			Name:      "not-enough-stores",
			Title:     "Too few stores remain for a placement rule",
			certainty: finding.Likely,
			find:      tooFewStores,
		},
		{
			ID:        "D11",
			Name:      "several-leaving",
			Title:     "Too many stores are scaled in at once",
			certainty: finding.Likely,
			find:      severalLeaving,
		},
		{
			ID:        "D04",
			Name:      "tiflash-replicas",
			Title:     "A table needs more TiFlash replicas than stores remain",
			certainty: finding.Likely,
			find:      tiflashReplicas,
		},
		{
			ID:        "D14",
			Name:      "labels-or-isolation",
			Title:     "No store has the labels or the location that a rule asks for",
			certainty: finding.Likely,
			find:      wrongLabels,
		},
		{
			ID:    "D20",
			Name:  "dead-store",
			Title: "A store is dead",
			find:  deadTargets,
		},
		{
			ID:        "D10",
			Name:      "low-space",
			Title:     "Stores are low on space",
			Needs:     readings{cluster.FieldSchedule},
			certainty: finding.Likely,
			find:      fullTargets,
		},
		{
			ID:        "D18",
			Name:      "busy-targets",
			Title:     "Regions wait for busy stores",
			certainty: finding.Likely,
			find:      busyTargets,
		},
		{
			ID:        "D12",
			Name:      "evict-leader",
			Title:     "Remaining stores accept no leaders",
			Needs:     readings{cluster.FieldEvictLeader},
			certainty: finding.Likely,
			find:      evictedTargets,
		},
		{
			ID:        "D25",
			Name:      "refused-by-pd",
			Title:     "PD refuses to take the stores offline",
			Needs:     readings{cluster.FieldPDVersion},
			certainty: finding.Likely,
			find:      refusedByPD,
		},
	},
}

// causeByFilter has the cause for Regions that a filter of PD keeps from a store.
var causeByFilter = map[string]string{
	placement.LowSpace.String():        "low-space",
	placement.Down.String():            "dead-store",
	placement.Disconnected.String():    "dead-store",
	placement.SpecialUse.String():      "labels-or-isolation",
	placement.Isolation.String():       "labels-or-isolation",
	placement.LabelConstraint.String(): "labels-or-isolation",
}

// blame returns the name of the one cause that keeps some Regions from all stores.
func (d *inquiry) blame(h placement.Hold) string {
	n := max(1, h.Missing)
	switch {
	case causeByFilter[h.Filter] != "":
		return causeByFilter[h.Filter]
	case h.Reason == placement.TargetBusy:
		return "busy-targets"
	case h.Filter == placement.Removing.String() && len(d.able(cluster.Vote, d.stores(h.Targets...))) > 0:
		return "several-leaving"
	case strings.HasPrefix(h.Rule, cluster.TiFlashRuleGroup+"/"):
		return "tiflash-replicas"
	case len(d.staysInstead(h, n)) >= n:
		return "several-leaving"
	}

	return "not-enough-stores"
}

// placeless returns the Regions that the cause keeps from all stores. Those of a table that was
// dropped need none, which it says itself.
func (d *inquiry) placeless() holdList {
	holds := d.held(placement.NoTarget, placement.TargetBusy).that(func(h placement.Hold) bool {
		return d.blame(h) == d.cause.Name
	})

	if dropped := holds.that(d.isDropped); len(dropped) > 0 {
		d.droppedTable(dropped)
	}

	return slices.DeleteFunc(holds, d.isDropped)
}

// keepsFromStores begins a finding on Regions that no store takes.
func (d *inquiry) keepsFromStores(holds holdList, summary string) *draft {
	f := d.problem("%s", summary).holds(holds.regions())
	for _, h := range holds {
		f.Stores = append(f.Stores, h.Targets...)
	}

	slices.Sort(f.Stores)
	f.Stores = slices.Compact(f.Stores)

	h := holds[0]
	switch rule := d.ruleFor(h); {
	case h.Reason == placement.TargetBusy:
		f.Result = d.passing(f.Blocked)
	case d.replication.EnablePlacementRules:
		asks := rule.Name() + d.tableNote(h) + " asks for " + cluster.Plural(rule.Count, string(rule.Role))
		f.why("config/rules: %s", strings.Join(append([]string{asks}, rule.Conditions()...), ", "))
	default:
		f.why("config/replicate: max-replicas is %d", rule.Count)
	}

	return f
}

// cannotLeave begins a finding on Regions for which there is no store.
func (d *inquiry) cannotLeave(holds holdList, format string, args ...any) *draft {
	who := d.share(holds) + " cannot leave"
	if strings.HasPrefix(who, "all ") {
		who = fmt.Sprintf("none of the %d Regions can leave", holds.regions().Count)
	}

	return d.keepsFromStores(holds, who+": "+fmt.Sprintf(format, args...))
}

// obstacle returns the condition of the stores that would take some Regions without it, and its
// cures. It returns "" if they have none.
func (d *inquiry) obstacle(h placement.Hold) (state string, cures []string) {
	stores := d.stores(h.Targets...)
	are := stores.verb("is", "are")
	switch {
	case causeByFilter[h.Filter] == "dead-store":
		return stores.verb("sends", "send") + " no heartbeats", d.revive(stores)
	case h.Filter == placement.LowSpace.String():
		return are + " low on space", []string{"free space on " + stores.String()}
	case h.Filter == placement.Removing.String():
		if canStay := d.able(cluster.Vote, stores); len(canStay) > 0 {
			cures = []string{d.ebb("cancel-offline", canStay...)}
		}

		return are + " being scaled in", cures
	case h.Reason == placement.TargetBusy:
		return are + " busy", []string{"check disk and CPU of " + stores.String()}
	}

	return "", nil
}

// waitsForStores begins a finding on Regions whose only stores have a condition. fact shows it.
func (d *inquiry) waitsForStores(holds holdList, verb string, fact func(*cluster.Store) string) *draft {
	h := holds[0]
	stores := d.stores(h.Targets...)
	state, cures := d.obstacle(h)

	return d.keepsFromStores(holds, fmt.Sprintf("%s %s %s, which %s", d.share(holds), verb, stores, state)).
		whyEach(stores, fact).
		do(cures...).
		do(d.another(h, 1, h.Reason == placement.TargetBusy))
}

func tooFewStores(d *inquiry) {
	d.doubtHeld(placement.Unknown)

	if holds := d.placeless(); len(holds) > 0 {
		h, n := holds[0], holds.missing()
		f := d.cannotLeave(holds, "%s", d.storesMissing(holds))
		f.needed = n

		silent := d.staying.of(d.engineFor(h)).that(d.silent)
		for _, s := range silent[:min(len(silent), 3)] {
			f.do(d.revive(storeList{s})...)
		}

		f.do(d.staysInstead(h, n)...)

		if n > 1 {
			f.do(d.another(h, 1, false) + " (each one counts)")
		} else {
			f.do(d.another(h, 1, false))
		}

		if d.ruleFor(h).Name() == defaultRule { // others have their own count
			f.do(d.fewerReplicas(n))
		}

		f.do(d.keepSubject(n))
	}

	// PD does not look ahead, so it can matter what it does first. While stores leave, they show it.
	if some := d.held(placement.Undecided); len(some) > 0 && len(d.planned()) > 0 {
		d.say(finding.Unknown, "%s could get stuck, depending on which replicas PD moves first",
			regions(some.regions().Count)).
			holds(some.regions()).
			why("regions/store, config/rules: Region %s", some.regions()).
			do(d.another(some[0], 1, true))
	}
}

// storesMissing returns "2 TiKV stores are missing".
func (d *inquiry) storesMissing(holds holdList) string {
	return cluster.Agree(holds.missing(), d.engineFor(holds[0]).Name()+" store", "is", "are") + " missing"
}

func severalLeaving(d *inquiry) {
	holds := d.placeless()
	if len(holds) == 0 {
		return
	}

	h, n := holds[0], holds.missing()
	engine := d.engineFor(h)
	leaving := d.all.of(engine).that(func(s *cluster.Store) bool { return s.Leaving() || d.isSubject(s.ID) })

	f := d.cannotLeave(holds, "%d %s stores at once are too many for the stores that remain", len(leaving),
		engine.Name()).
		do(d.staysInstead(h, n)...).
		do(d.another(h, 1, false))

	f.needed = n
}

func wrongLabels(d *inquiry) {
	holds := d.placeless()
	if len(holds) == 0 {
		return
	}

	h := holds[0]
	rule, stores := d.ruleFor(h), d.stores(h.Targets...)
	add, level := d.another(h, holds.missing(), false), rule.IsolationLevel

	switch {
	case h.Filter == placement.SpecialUse.String() && len(stores) > 0:
		remove := "--delete specialUse"
		if d.oldLabelSyntax() {
			remove = `specialUse ""`
		}

		d.keepsFromStores(holds,
			fmt.Sprintf("%s could go only to %s, which %s reserved by the label specialUse", d.share(holds), stores,
				stores.verb("is", "are"))).
			do(add, d.pdctl("store label %d %s", stores[0].ID, remove), d.keepSubject(1)).
			risk("the label keeps the store free for something else")
	case h.Filter == placement.LabelConstraint.String():
		d.cannotLeave(holds, "no other store has the labels that %s asks for", d.ruleName(h)).
			do(add, "change the placement policy or the rule", d.keepSubject(1)).
			risk("with another policy, data lies where it was not allowed before")
	case rule.Count == 1:
		d.cannotLeave(holds, "PD %s does not move the only replica of a Region while isolation-level is set",
			d.snap.PDVersion).
			do(d.clearIsolation(rule))
	default:
		if slices.ContainsFunc(stores, func(s *cluster.Store) bool {
			return s.Label(level) == d.source(h).Label(level)
		}) {
			add = "add a " + d.engineFor(h).Name() + " store in another " + level // a second replica is in that of the leaving store
		}

		d.cannotLeave(holds, "isolation-level %s keeps replicas apart, and no other %[1]s is free", level).
			do(add, "clear isolation-level: "+d.clearIsolation(rule), d.keepSubject(1)).
			risk("without isolation-level, PD can put two replicas of a Region into one " + level)
	}
}

func deadTargets(d *inquiry) {
	var named storeList

	if holds := d.placeless(); len(holds) > 0 {
		f := d.waitsForStores(holds, "could go only to", d.heartbeat)
		if slices.ContainsFunc(holds, d.outlastsRestart) {
			f.Result = finding.Problem
		}

		h := holds[0]
		if dead := d.having(cluster.Silent, d.stores(h.Targets...)); len(dead) > 0 &&
			h.Reason == placement.TargetBusy && !h.Only {
			f.do("wait " + cluster.FormatDuration(d.untilDown(dead[0])) + ": PD then takes other stores (max-store-down-time)")
		}

		named = d.stores(f.Stores...)
	}

	d.silentStores(named)
}

// outlastsRestart reports whether Regions wait for stores that have been silent for longer than a
// restart takes. PD waits until max-store-down-time, also where other stores would do.
func (d *inquiry) outlastsRestart(h placement.Hold) bool {
	return !slices.ContainsFunc(d.stores(h.Targets...), func(s *cluster.Store) bool {
		age, _ := s.HeartbeatAge(d.now)
		return age < time.Minute
	})
}

func fullTargets(d *inquiry) {
	if holds := d.placeless(); len(holds) > 0 {
		f := d.waitsForStores(holds, "could go only to", space).
			why("config/schedule: low-space-ratio %.2g", d.schedule.LowSpaceRatio).
			do(d.keepSubject(1))
		f.Risk = RiskLowSpace
	}

	d.room()

	full := d.unnamed(d.having(cluster.Full, d.staying))
	if len(full) == 0 {
		return
	}

	used := 0.0
	for _, s := range full {
		used = max(used, 100*s.DiskUsed(0))
	}

	engine := full[0].Engine().Name()

	disks := fmt.Sprintf(full.verb("the disk of %s is %.0f %% full", "the disks of %s are up to %.0f %% full"), full,
		used)

	d.warning("%s: PD sends no Regions there, and %s stops when its disk is full", disks, engine).on(full...).
		whyEach(full, space).
		do("free space on "+full.String(), "add a "+engine+" store: PD then moves Regions there")
}

func space(s *cluster.Store) string {
	return "has " + cluster.FormatBytes(s.Available.Bytes) + " available of " + cluster.FormatBytes(s.Capacity.Bytes)
}

// room says so if the data does not fit, or only next to another replica of its Region.
func (d *inquiry) room() {
	o := d.outlook
	if o.MiB == 0 || len(o.Holds) == 0 {
		return
	}

	stores, excess := d.stores(o.Full.Stores...), o.Full.Need-o.Full.Have
	need := cluster.FormatBytes(uint64(o.Full.Need))

	var f *draft
	switch {
	case o.Room == cluster.No && len(stores) > 0:
		f = d.problem("not enough space: %s can go only to %s, where %s fit", need, stores,
			cluster.FormatBytes(uint64(max(0, o.Full.Have))))
	case o.Room == cluster.CannotTell && len(stores) > 0:
		f = d.warning("space is tight: %s only just fit on %s, if at all", need, stores)
		if len(d.planned()) > 0 {
			f.Result = finding.Unknown
		}
	case o.Misplaced > 0:
		stores, excess = d.stores(o.Crowded...), float64(o.Misplaced)
		f = d.warning("%s %s up: PD will put two replicas of %s of data into one location, and its loss can then lose data",
			stores, stores.verb("fills", "fill"), cluster.FormatBytes(uint64(o.Misplaced)))
	default:
		return
	}

	largest := 1.0
	for _, s := range stores {
		largest = max(largest, float64(s.Capacity.Bytes))
	}

	more := max(1, int(math.Ceil(excess/largest/d.schedule.LowSpaceRatio)))
	f.Risk = RiskLowSpace

	f.on(stores...).
		whyEach(stores, space).
		do(d.another(o.Holds[0], more, true), "free space on "+stores.String(), d.keepSubject(1))
}

func busyTargets(d *inquiry) {
	load := func(s *cluster.Store) string { return "reports " + strings.Join(d.snap.Load(s), ", ") }

	if holds := d.placeless(); len(holds) > 0 {
		d.waitsForStores(holds, cluster.Word(holds.regions().Count, "waits for", "wait for"), load).
			risk("none; raising limits does not help now")
		return
	}

	shunned := d.able(cluster.Lead, d.staying.of(cluster.TiKV)).that(d.shunned)
	for _, s := range shunned {
		var f *draft

		if s.WriteLatency != nil && *s.WriteLatency >= cluster.SlowLatency {
			f = d.warning("PD gives store %d no leaders because it is slow: its slow_score is %d", s.ID, s.SlowScore).
				do("check disk and CPU of " + s.String())
		} else {
			f = d.note("PD gives store %d no leaders because it was slow: its slow_score is %d and falls", s.ID,
				s.SlowScore).
				do("wait until slow_score is 1, about 5 minutes after the last slow write")
		}

		f.on(s).why("stores: %s: %s, no leader", s, slowness(s))
	}

	if busy := d.unnamed(d.having(cluster.Busy, d.staying)).without(shunned...); len(busy) > 0 &&
		len(d.subjects) > 0 {
		d.note("%s busy, so PD sends no Regions there; the other stores take them", busy.are()).on(busy...).whyEach(busy,
			load)
	}
}

// shunned reports whether PD has taken all leaders from a store because it was slow. It gives
// them back when the score is 1 again (evict-slow-store-scheduler, 5.2 and later).
func (d *inquiry) shunned(s *cluster.Store) bool {
	return s.SlowScore > 1 && s.LeaderCount == 0 &&
		slices.ContainsFunc(d.staying, func(other *cluster.Store) bool { return other.LeaderCount > 0 })
}

// evictedTargets finds Regions that are led from a leaving store, and that no other may lead.
func evictedTargets(d *inquiry) {
	if gone := filter(d.snap.EvictLeader, func(id cluster.StoreID) bool {
		return d.snap.Store(id).Gone()
	}); len(gone) > 0 {
		f := d.note("evict-leader is still set for removed stores: %s", cluster.IDList(gone)).
			why("scheduler-config/evict-leader-scheduler/list: %s", cluster.IDList(gone)).
			do(d.pdctl("scheduler remove evict-leader-scheduler-%d", gone[0]))
		f.Stores = gone
	}

	others := d.able(cluster.Vote, d.staying.of(cluster.TiKV))
	evicted := d.having(cluster.Evicted, others)
	with := "with evict-leader on " + cluster.StoresText(evicted.ids())

	remove := d.pdctl("scheduler remove evict-leader-scheduler")
	if len(evicted) == 1 {
		remove += "-" + evicted[0].ID.String()
	}

	stuck, some := d.held(placement.NoNewLeader).regions(), d.held(placement.LeaderUndecided).regions()

	var f *draft
	switch {
	case stuck.Count > 0 && len(evicted) == 0:
		d.problem("%s cannot leave: the placement rules let no other store lead %s", regions(stuck.Count),
			them(stuck.Count)).holds(stuck).
			why("regions/store, stores, config/rules: Region %s", stuck).
			do("add a TiKV store with the labels that the rules ask of leaders",
				"change the leader constraints of the placement policy")

		return
	case stuck.Count > 0:
		f = d.problem("%s cannot leave: no other store may lead %s, %s", regions(stuck.Count), them(stuck.Count),
			with).holds(stuck)
	case some.Count > 0 && len(d.planned()) > 0:
		f = d.say(finding.Unknown, "%s could get stuck: PD can choose a store that may not lead %s, %s",
			regions(some.Count), them(some.Count), with).holds(some)
	case len(evicted) == 0:
		return
	case d.stands() && d.most(some.Count):
		f = d.problem("the leaders of %s cannot be transferred, %s", regions(some.Count), with).holds(some)
	default:
		f = d.note("evict-leader keeps leaders off %d of %d other TiKV stores: %s", len(evicted), len(others),
			cluster.IDList(evicted.ids()))
		remove = "if no store is being restarted: " + remove
	}

	f.on(evicted...).
		why("scheduler-config/evict-leader-scheduler/list: %s", cluster.IDList(evicted.ids())).
		do(remove).
		risk("the stores get leaders again; first check whether one is being restarted")
}

// refusedByPD forecasts PD's answer to the deletes: as many stores as max-replicas must be Up
// afterwards, dead ones included (checkReplicaBeforeOfflineStore, 6.1 and later). Up to 26.2,
// TiFlash stores count too, and are refused like the others.
func refusedByPD(d *inquiry) {
	planned := d.planned()
	if len(planned) == 0 {
		d.skip("no store that is Up was asked about")
		return
	}

	saysMissing := func(f *draft) bool {
		return f.Result == finding.Problem && (f.Name == "not-enough-stores" || f.Name == "several-leaving")
	}
	if slices.ContainsFunc(d.found, saysMissing) {
		return
	}

	replicas, up, tikv := d.replication.MaxReplicas, len(d.staying), len(d.staying.of(cluster.TiKV))
	oldRefuses := up < replicas

	newRefuses := tikv < replicas && len(planned.of(cluster.TiKV)) > 0
	switch d.release.Reached(26, 3) {
	case cluster.Yes:
		oldRefuses, up = newRefuses, tikv
	case cluster.No:
		newRefuses = oldRefuses
	}

	if !oldRefuses && !newRefuses || oldRefuses != newRefuses && !d.need(cluster.FieldPDVersion) {
		return
	}

	if !oldRefuses {
		up = tikv
	}

	f := d.problem("PD %s refuses: %s would be Up, and max-replicas is %d", d.snap.PDVersion,
		cluster.Plural(up, "store"), replicas).
		why("config/replicate: max-replicas is %d", replicas).
		do(addStores(replicas-up, cluster.TiKV), d.fewerReplicas(replicas-up))

	f.Risk = RiskStuckRegions
	if oldRefuses != newRefuses {
		f.Result = finding.Warning
	}
}
