package scalein

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/placement"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/tune"
	"ebb/internal/operation/throttle"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// This file adds the window, the rate limit and the target stores to the plan of a scale-in.

// lowersLimits reports whether the options require a lowered limit.
func (o *Options) lowersLimits() bool { return o.Schedule.IsRestrictive() || len(o.To) > 0 }

// isThrottled reports whether a stored setting needs a running process: a window or a cap of a leaving store, or
// the pause of a queued one.
func isThrottled(ctx context.Context, sess *session.Session, nodes []topology.Node) bool {
	settings := sess.Limits(ctx, sess.Snap).Settings

	return slices.ContainsFunc(nodes, func(n topology.Node) bool {
		if n.Store == nil {
			return false
		}

		s := settings[n.Store.ID]

		isPausedInQueue := s.Pause != nil && !n.Store.Leaving()

		return s.Window != nil || s.Rate > 0 || isPausedInQueue
	})
}

// targets returns the target stores that a cordon can enforce. A resumed job has none if PD was upgraded meanwhile.
func (o *operation) targets(snap *cluster.Snapshot) []cluster.StoreID {
	if limits.CheckSupported(snap) != nil {
		return nil
	}

	return o.To
}

// findTargets resolves the names of the stores that are to receive the Regions of the leaving nodes.
func findTargets(sess *session.Session, names []string, leaving []topology.Node) ([]cluster.StoreID, error) {
	if len(names) == 0 {
		return nil, nil
	}

	nodes, err := sess.FindStores(names)
	if err != nil {
		return nil, failure.InvalidInput.Wrap(fmt.Errorf("find the target stores: %w", err), "")
	}

	for _, n := range nodes {
		var why string

		switch s := n.Store; {
		case slices.ContainsFunc(leaving, func(l topology.Node) bool { return l.Store != nil && l.Store.ID == s.ID }):
			why = "it is being scaled in"
		case s.Engine() == cluster.TiFlashCompute:
			why = "a TiFlash compute node holds no Regions"
		case !slices.ContainsFunc(leaving, func(l topology.Node) bool { return l.Store == nil || l.Store.Engine() == s.Engine() }):
			why = "no " + s.Engine().Name() + " store is being scaled in"
		default:
			continue
		}

		return nil, newTargetError(sess, n.Store, why)
	}

	return slices.Sorted(slices.Values(session.StoreIDs(nodes))), nil
}

// newTargetError returns the error for a store that --to must not name.
func newTargetError(sess *session.Session, s *cluster.Store, why string) error {
	return failure.InvalidInput.Wrap(fmt.Errorf("%s cannot be a target store: %s", s, why),
		"specify Up stores that will remain; %v lists them", advice.Display.On(sess.ClusterArgs))
}

// addSchedule describes the throttling in the plan of a confirmation, and stores the settings on approval.
// A new job starts without the window and the cap of an earlier scale-in of its stores, unless they are still
// queued in that job. It keeps a pause. The result reports whether a store has a window or a pause.
func (o *operation) addSchedule(ctx context.Context, p *reconcile.Pass, c *reconcile.Confirmation, leaving reconcile.Stores) (isScheduled bool) {
	sess, plan := p.Session, c.Plan

	record, _ := limits.ReadRecord(ctx, sess.State, sess.Now()) // it is read again before a store starts

	isNewJob := o.request != nil && !o.continuesJob()
	isNew := func(s reconcile.Store) bool {
		return isNewJob && s.IsUp() && len(o.request.Jobs.Find(change.OpScaleIn, s.Node)) == 0
	}
	scheduled := slices.Concat(leaving.IDs(), o.others)
	edit := func(r *limits.Record) {
		r.Edit(leaving.Where(isNew).IDs(), func(s *limits.Settings) { *s = limits.Settings{Pause: s.Pause} })
		r.Edit(scheduled, func(s *limits.Settings) { o.Schedule.ApplyTo(s, sess.Env.Actor) })

		if o.restoresSpeed {
			r.RestoreSpeed()
		}
	}

	isStored := len(record.Settings) > 0
	edit(record)

	plan.Findings = append(plan.Findings, o.checkScheduleApplies(sess, record, leaving)...)
	c.Replaces = o.Schedule.ListReplaced(scheduled)

	if isStored && o.Target.HasReached(job.Tombstone) {
		c.Replaces = append(c.Replaces, listUnapplied(sess.Limits(ctx, sess.Snap), leaving.IDs())...)
	}

	isScheduled = o.showSchedule(ctx, sess, plan, record, leaving)
	plan.View.Targets = o.describeTargets(sess, plan, leaving)

	if o.request == nil {
		o.addTuning(ctx, sess, plan, scheduled)
	}

	if !isStored && !o.Schedule.IsRestrictive() {
		return isScheduled
	}

	next := c.OnApproved
	c.OnApproved = func(ctx context.Context) error {
		if err := p.LimitController().Update(ctx, edit); err != nil {
			return err
		}

		if o.Schedule != (throttle.Schedule{}) && len(leaving.Except(isNew)) > 0 { // a scale-in that exists has a new schedule
			p.MarkChanged()
		}

		if next == nil {
			return nil
		}

		return next(ctx)
	}

	return isScheduled
}

// showSchedule adds the effects of the settings in record to a plan. It reports whether a store has a window or a pause.
func (o *operation) showSchedule(
	ctx context.Context, sess *session.Session, plan *change.Plan, record *limits.Record, leaving reconcile.Stores,
) (isScheduled bool) {
	// The plan describes the schedule of only one store: the first that has any.
	first := leaving[max(0, slices.IndexFunc(leaving, func(s reconcile.Store) bool {
		return throttle.ScheduleOf(record.Settings[s.ID]).IsRestrictive()
	}))]
	settings := record.Settings[first.ID]
	isScheduled = slices.ContainsFunc(leaving, func(s reconcile.Store) bool {
		return record.Settings[s.ID].Window != nil || record.Settings[s.ID].Pause != nil
	})

	for _, s := range plan.Stores {
		slowDownForRate(plan, s, record.Settings[s.ID].Rate)
	}

	limited := lists.Where(leaving.IDs(), func(id cluster.StoreID) bool { return record.Settings[id].Rate > 0 })
	if !plan.View.Speed.IsZero() && len(limited) > 0 && tune.CheckTunable(sess.Snap, leaving.IDs(), o.Speed == job.MaxSpeed) == nil {
		plan.View.Speed = advice.Text("raised, but only up to the rate limit of " + cluster.StoresText(limited))

		if !o.Schedule.SetRate {
			plan.View.Speed = advice.New("%v; to remove the rate limit: %v",
				plan.View.Speed, advice.Tune.On(sess.ClusterArgs, limited...).With(advice.AnyRate))
		}
	}

	if isScheduled && o.Speed != job.DefaultSpeed {
		plan.Findings = append(plan.Findings, warnOfPause(ctx, sess, leaving)...)
	}

	if (isScheduled || settings.Rate > 0) && !o.removesDeadStores() {
		plan.Findings = append(plan.Findings, throttle.NoteSmallRegions(ctx, sess, leaving.IDs(), settings.Rate > 0)...)
	}

	if settings.Pause != nil && !first.IsUp() {
		if status, _ := sess.Limits(ctx, sess.Snap).StatusOf(first.ID); status.YieldsTo == limits.ForRepair {
			settings.Pause = nil // the notes of the plan say that it is overridden
		}
	}

	plan.View.Schedule = o.describeSchedule(sess, plan, settings)

	return isScheduled
}

// warnOfPause returns a warning if a pause is in force for some of the stores, so that a higher speed has no effect.
func warnOfPause(ctx context.Context, sess *session.Session, leaving reconcile.Stores) []finding.Finding {
	own := sess.Limits(ctx, sess.Snap)

	paused := lists.Where(leaving.IDs(), func(id cluster.StoreID) bool {
		status, ok := own.StatusOf(id)
		return ok && status.Cause == limits.Paused && status.Effect == limits.InForce
	})
	if len(paused) == 0 {
		return nil
	}

	return []finding.Finding{{
		Name:        "paused",
		Result:      finding.Warning,
		Stores:      paused,
		Summary:     "the speed has no effect while the scale-in of " + cluster.StoresText(paused) + " is paused",
		Remediation: advice.New("first end the pause: %v", advice.Resume.On(sess.ClusterArgs, paused...)),
		SpeedOnly:   true,
	}}
}

// listUnapplied returns the windows and rate limits of stores that are out of force only because no process applies them.
func listUnapplied(own *limits.State, ids []cluster.StoreID) (settings []limits.Setting) {
	for _, id := range ids {
		if status, _ := own.StatusOf(id); status.YieldsTo == limits.NoProcess {
			settings = append(settings, limits.Setting{Store: id, Cause: status.Cause})
		}
	}

	return settings
}

// addTuning adds to the plan of tune what outlasts the command, and which queued stores the command will not start.
func (o *operation) addTuning(ctx context.Context, sess *session.Session, plan *change.Plan, scheduled []cluster.StoreID) {
	if o.restoresSpeed {
		plan.View.Schedule = append(plan.View.Schedule, change.Fact{Label: "Speed", Text: tune.DescribeSpeed(1)})
	}

	if o.Schedule == (throttle.Schedule{}) {
		return
	}

	text := fmt.Sprintf("any ebb process will migrate %s %s", cluster.StoresText(scheduled), o.Schedule.Describe())
	plan.View.Schedule = append(plan.View.Schedule, change.Fact{Label: "From now on", Text: text})

	if len(o.others) > 0 && o.Schedule.IsRestrictive() {
		plan.Findings = append(plan.Findings, throttle.CheckEnforced(ctx, sess, o.others, o.Schedule))
	}
}

// requireCanLower refuses a schedule that ebb would not apply. The other failed checks are only warnings once the
// scale-in has started.
func requireCanLower(plan *change.Plan, snap *cluster.Snapshot) {
	check := throttle.CheckCanLower(snap)

	for i, f := range plan.Findings {
		if f.Name == check.Name && !f.Accepted {
			plan.Findings[i] = check
		}
	}
}

// checkScheduleApplies refuses to start a store that has a window or a cap from another job, if this command ends
// once the store is Offline. No process would apply them afterwards.
func (o *operation) checkScheduleApplies(sess *session.Session, record *limits.Record, leaving reconcile.Stores) (findings []finding.Finding) {
	if o.Target.HasReached(job.Tombstone) || o.request == nil || o.removesDeadStores() {
		return nil
	}

	for _, s := range leaving.Where(reconcile.Store.IsUp) {
		settings, jobs := record.Settings[s.ID], o.request.Jobs.Find(change.OpScaleIn, s.Node)
		hasSchedule := settings.Window != nil || settings.Rate != 0

		if len(jobs) == 0 || !hasSchedule {
			continue
		}

		findings = append(findings, finding.Finding{
			Name:        throttle.FollowedName,
			Result:      finding.Problem,
			Stores:      []cluster.StoreID{s.ID},
			Summary:     fmt.Sprintf("store %d is queued in job %s with a window or a rate limit, which only a running ebb applies", s.ID, jobs[0].ID),
			Remediation: advice.New("add %v, or resume the job: %v", advice.Wait, o.request.Jobs.ContinueCommand(jobs[0], sess.ClusterArgs)),
		})
	}

	return findings
}

func (o *operation) describeSchedule(sess *session.Session, plan *change.Plan, settings limits.Settings) (facts []change.Fact) {
	now := sess.Now()
	add := func(label, text string) { facts = append(facts, change.Fact{Label: label, Text: text}) }

	if settings.IsPaused(now) && o.removesDeadStores() {
		add("Repair", "the repair of a dead store will wait for no window and no pause")
		return facts
	}

	if settings.Rate > 0 {
		add("Rate limit", humanize.CountWithNoun(int(settings.Rate), "Region")+" per minute from each store")
	}

	if settings.Window != nil {
		add("Window", "migrate only during "+settings.Window.String())
	}

	if settings.Pause != nil {
		add("Pause", settings.DescribePause(now))
	} else if settings.IsPaused(now) {
		add("", settings.DescribePause(now))
	}

	if facts == nil {
		return nil
	}

	if f := plan.Forecast; f != nil && f.UnknownTimeReason == "" && f.CountBlocked(0) == 0 {
		work := max(f.MinDuration, o.durationAtRate(plan, settings.Rate))
		plan.FinishAt = settings.Finish(now, work).UTC().Truncate(time.Second)

		add("", fmt.Sprintf("will finish on %s at the earliest, after %s of migration",
			limits.FormatTime(plan.FinishAt, now), humanize.FormatEstimate(work)))
	}

	add("", "repairs of Regions will have priority; if ebb is killed, the migration continues")

	return facts
}

// durationAtRate returns how long the stores of a plan need under a rate limit; 0 without one.
func (o *operation) durationAtRate(plan *change.Plan, rate float64) time.Duration {
	if rate == 0 {
		return 0
	}

	regions := 0

	for _, s := range plan.Stores {
		if o.OneByOne {
			regions += s.Regions
		} else {
			regions = max(regions, s.Regions)
		}
	}

	return time.Duration(float64(regions) * plan.Forecast.Cost / rate * float64(time.Minute))
}

func (o *operation) describeTargets(sess *session.Session, plan *change.Plan, leaving reconcile.Stores) (lines []string) {
	unsupported := limits.CheckSupported(sess.Snap)

	switch empty := emptyTargets(sess.Snap, plan); {
	case len(o.To) > 0 && unsupported != nil:
		lines = append(lines, fmt.Sprintf("chosen by PD, instead of %s: %v", cluster.StoresText(o.To), unsupported))

	case len(o.To) > 0:
		lines = append(lines, cluster.StoresText(o.To)+"; other stores only where a placement rule or a repair needs them")

		isLeaving := func(id cluster.StoreID) bool { s := sess.Snap.Store(id); return s.Gone() || s.Leaving() }
		if leavingTargets := lists.Where(o.To, isLeaving); len(leavingTargets) > 0 { // a job that has started keeps its targets
			lines = append(lines, cluster.StoresText(leavingTargets)+" cannot receive Regions, because of a scale-in")
		}

		if needed := neededBesides(sess.Snap, plan, o.To); len(needed) > 0 {
			lines = append(lines, "the placement rules also need "+cluster.StoresText(needed))
		}

		if !hasRoomOnTargets(plan, o.To) {
			lines = append(lines, "the target stores do not have space for all Regions, so other stores will also receive some")
		}

		return append(lines, "balancing of the other stores will be suspended; if ebb is killed, PD chooses the targets again")

	case len(empty) > 0 && unsupported == nil && o.request != nil && o.request.Resumed == nil: // only ebb scale-in has the flag
		lines = append(lines, fmt.Sprintf("%s %s almost empty; to copy each replica only once, add %v",
			cluster.StoresText(empty), humanize.PluralWord(len(empty), "is", "are"), advice.To(empty...)))
	}

	switch {
	case !o.OneByOne || len(leaving) < 2:
	case unsupported == nil:
		lines = append(lines, "queued stores will not receive Regions while ebb is running")
	default:
		lines = append(lines, "queued stores can receive Regions: "+unsupported.Error())
	}

	return lines
}

// emptyShare is the share of a leaving store's Regions below which a store counts as new.
const emptyShare = 0.2

// minRegionsForAdvice is the number of Regions below which copying some of them twice does not matter.
const minRegionsForAdvice = 50

// emptyTargets returns the target stores of a plan that have almost no Regions, if others would receive too.
func emptyTargets(snap *cluster.Snapshot, plan *change.Plan) []cluster.StoreID {
	f := plan.Forecast
	if f == nil || f.Regions < minRegionsForAdvice {
		return nil
	}

	empty := lists.Where(f.TargetStores, func(id cluster.StoreID) bool {
		_, weight := snap.Store(id).Weights() // a store of low weight is meant to have few Regions

		threshold := min(weight, 1) * emptyShare * float64(f.Regions) / float64(len(plan.Stores))

		return float64(snap.Store(id).RegionCount) < threshold
	})
	if len(empty) == len(f.TargetStores) {
		return nil
	}

	return empty
}

// neededBesides returns the stores that have to receive Regions although they are not among the targets.
func neededBesides(snap *cluster.Snapshot, plan *change.Plan, targets []cluster.StoreID) []cluster.StoreID {
	if plan.Forecast == nil {
		return nil
	}

	cordon := limits.Cordon{Leaving: plan.StoreIDs(), To: targets}
	closed, needed := cordon.Stores(snap, nil), cordon.NeededStores(snap, plan.Forecast.TargetGroups)

	return lists.Without(plan.Forecast.TargetStores, func(id cluster.StoreID) bool {
		staysClosed := slices.Contains(closed, id) && !slices.Contains(needed, id)
		return slices.Contains(targets, id) || staysClosed
	})
}

// slowDownForRate corrects the duration in a plan for the rate limit of one of its stores.
// Like the forecast, it assumes that the stores leave concurrently.
func slowDownForRate(plan *change.Plan, store change.PlannedStore, rate float64) {
	f := plan.Forecast
	if f == nil || rate == 0 || f.UnknownTimeReason != "" {
		return
	}

	need := float64(store.Regions) * f.Cost
	duration := time.Duration(need / rate * float64(time.Minute))

	f.MaxSpeedDuration = max(f.MaxSpeedDuration, duration)
	if duration > f.MinDuration {
		f.MinDuration = duration
		f.LimitBottleneck = placement.Bottleneck{
			Stores: []cluster.StoreID{store.ID}, Required: need, Available: rate, Regions: store.Regions, Leaving: true, IsRateLimit: true,
		}
		plan.Estimate = placement.EstimateOf(f.MinDuration, f.LimitBottleneck)
	}
}

func hasRoomOnTargets(plan *change.Plan, targets []cluster.StoreID) bool {
	if plan.Forecast == nil {
		return true
	}

	_, ok := plan.Forecast.ZonesWithTargets(targets)

	return ok
}

// directToTargets corrects the load of the zones in a plan for the stores that will receive nothing.
func directToTargets(plan *change.Plan, targets []cluster.StoreID) {
	if plan.Forecast == nil || len(targets) == 0 {
		return
	}

	if zones, ok := plan.Forecast.ZonesWithTargets(targets); ok {
		plan.Forecast.Zones = zones
	}
}

// withTargets returns a snapshot whose forecast sends Regions to the targets where the rules allow that.
func withTargets(snap *cluster.Snapshot, leaving, targets []cluster.StoreID) *cluster.Snapshot {
	if len(targets) == 0 || snap.Limits == nil {
		return snap
	}

	directed := *snap
	directed.Limits = maps.Clone(snap.Limits)

	for _, id := range (limits.Cordon{Leaving: leaving, To: targets}).Stores(snap, nil) {
		limit := snap.LimitOf(snap.Store(id))
		limit.LastResort = true
		directed.Limits[id] = limit
	}

	return &directed
}
