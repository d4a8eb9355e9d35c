package diagnose

import (
	"cmp"
	"maps"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/movement"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// evaluate checks one cause and appends its findings to a.found. Findings are valid even if data is
// missing, but the cause is ruled out only if all required data was read.
func (a *analyzer) evaluate(st *stage, c Cause) *CauseResult {
	a.current = &CauseResult{Cause: c, Result: finding.OK, stage: st}

	if st.requirement != "" && !st.refuses && len(a.subjects) == 0 {
		a.skip("no store is leaving")
	} else {
		a.require(st.needs...)
		c.check(a)
	}

	return a.current
}

// require reports whether the given data is available. If not, it marks the current cause as inconclusive
// (the request failed) or not applicable (the request was skipped).
func (a *analyzer) require(fields ...cluster.Field) bool {
	for _, f := range fields {
		switch {
		case a.Unread[f] != "":
			a.markInconclusive(string(f) + ": " + a.Unread[f])
			return false
		case a.Absent[f] != "":
			a.skip(a.Absent[f])
			return false
		}
	}

	return true
}

// skip marks the current cause as not applicable.
func (a *analyzer) skip(reason string) {
	a.current.Result = finding.NotApplicable
	a.current.Reason = reason
}

// markInconclusive records that the current cause cannot be ruled out. The preflight checks report each
// reason once, at the first stage where it occurs.
func (a *analyzer) markInconclusive(reason string) {
	a.current.Result = undecided
	a.current.Reason = reason

	f := finding.Finding{
		Name:     a.current.Name,
		Summary:  "could not check that " + a.current.stage.requirement,
		Evidence: []string{reason},
		Variant:  finding.VariantUnread,
		Help:     a.current.Help(),
	}

	switch {
	case slices.ContainsFunc(a.inconclusive, func(earlier finding.Finding) bool {
		return earlier.Evidence[0] == reason
	}):
		return

	case a.current.stage.refuses:
		f.Remediation, f.Risk = retryAdvice, RiskStuckRegions
	case a.current.stage.slows:
		f.Result, f.SpeedOnly = warning, true
	default:
		return
	}

	a.inconclusive = append(a.inconclusive, f)
}

var retryAdvice = advice.Text("run the command again when PD responds")

// rankFindings adjusts severities and sorts the findings by severity, harm, number of blocked Regions and
// stage.
//
// A warning that blocks most Regions of a running scale-in becomes a problem; in the speed stage, only
// once the scale-in has stalled. Speed warnings become notes if a problem already blocks most Regions, or
// if the scale-in has not started and they affect few Regions. A transient wait of a running scale-in is a note
// until the scale-in has stalled. A dead store that is unrepaired is always a problem.
func (a *analyzer) rankFindings() {
	blocked := false

	for _, f := range a.found {
		hasEffect := a.stalled || a.started && !f.cause.stage.slows

		switch {
		case blocked && f.Name == standstillName:
			f.Result = note
		case a.isTransient(f) && a.planned == nil && !a.stalled:
			f.Result = note
		case hasEffect && f.Result == warning && a.isMostRegions(f.Blocked):
			f.Result = problem
		}

		blocked = blocked || f.Result == problem && a.isMostRegions(f.Blocked)
	}

	for _, f := range a.found {
		irrelevant := blocked || !a.started && !a.isMostRegions(f.Blocked)
		if f.Result == warning && f.cause.stage.slows && irrelevant {
			f.Result = note
		}

		if f.Name == deadStoreCause && slices.ContainsFunc(f.Stores, func(id cluster.StoreID) bool { return slices.Contains(a.Unrepaired, id) }) {
			f.Result = problem
		}
	}

	slices.SortStableFunc(a.found, func(a, b *findingBuilder) int {
		return cmp.Or(
			compareSeverity(b.Result, a.Result),
			slices.Index(harmfulCauses, b.Name)-slices.Index(harmfulCauses, a.Name),
			b.Blocked-a.Blocked,
		)
	})
}

// isTransient reports whether a finding awaits stores, and all of them may be serving. Such stores usually reach PD
// within a minute, and have their own finding.
func (a *analyzer) isTransient(f *findingBuilder) bool {
	isKnown := func(s *cluster.Store) bool { return !isHealthUnknown(a.Snapshot, s) }

	return len(f.awaited) > 0 && !slices.ContainsFunc(f.awaited, isKnown)
}

// summarize returns the overall result and the headline. It also sets r.TopInHeadline.
func (a *analyzer) summarize(r *Report) (finding.Result, string) {
	top := finding.Finding{Result: finding.OK}
	if len(r.Causes) > 0 {
		top = r.Causes[0]
	}

	unchecked := len(lists.Where(r.Checks, func(j CauseResult) bool {
		return j.Result == undecided
	}))

	couldNot := humanize.Plural(unchecked, "check") + " could not run"

	atRest := "no scale-in is running"
	if len(a.planned) > 0 {
		atRest = cluster.StoresText(a.planned.ids()) + " can be scaled in"
	} else if len(a.subjects) > 0 {
		atRest = cluster.StoresText(a.Asked) +
			humanize.Inflect(len(a.Asked), " {is|are} Tombstone, and no Region has a peer on {it|them}")
	}

	// A warning about speed does not count, because a healthy scale-in runs at its store limit.
	result := finding.OK
	if slices.ContainsFunc(r.Causes, func(c finding.Finding) bool { return c.Result == warning && !c.SpeedOnly }) {
		result = warning
	}

	r.TopInHeadline = top.Result == problem

	switch {
	case a.stalled, a.started && top.Result == problem:
		return problem, Headline(a.movement, r.Causes)
	case top.Result == problem:
		return problem, top.Summary
	case top.Result == undecided:
		r.TopInHeadline = true
		return undecided, "cannot tell: " + top.Summary
	case unchecked > 0 && a.started:
		return undecided, a.movement.String() + "; " + couldNot
	case unchecked > 0:
		return undecided, "cannot tell: " + couldNot
	case a.started && a.movement.State == movement.NoProgress && top.Name != UnconfirmedName:
		return result, a.movement.String() + "; check again in a minute"
	case a.started:
		return result, Headline(a.movement, r.Causes)
	case top.Result == warning:
		r.TopInHeadline = true
		return result, atRest + ", but " + top.Summary
	case len(a.subjects)+len(r.Causes) == 0:
		return finding.OK, "no problem found"
	}

	return finding.OK, atRest
}

// analyzer holds the state of one analysis of the evidence.
type analyzer struct {
	*Evidence
	release cluster.Release

	// If these could not be read, they hold defaults or are empty, so they trigger no finding.
	schedule    *cluster.ScheduleConfig
	replication *cluster.ReplicationConfig
	blocked     blockedList

	// all lists every store by ID. subjects are the stores under diagnosis, planned are the subjects that
	// are still Up, and staying are the other Up stores that can hold replicas.
	all, subjects, planned, staying storeList

	// remaining is the number of Regions on the subjects, each counted once.
	remaining int

	tracks   map[cluster.StoreID]movement.Track
	movement movement.Movement

	// started is set if a scale-in is running; otherwise the analysis is a forecast. stalled is set if the
	// scale-in has stopped making progress.
	started, stalled bool

	// current is the cause being checked.
	current *CauseResult

	found        []*findingBuilder
	inconclusive []finding.Finding

	// stopped is the first finding that stops all scheduling, and stopReason its short description.
	stopped    *findingBuilder
	stopReason string

	// ownLimit is the finding about a limit of ebb that blocks the most Regions, or nil.
	ownLimit *findingBuilder

	// hasPredictedScaleOutError is set once a finding has that warning, so that a report has it only once.
	hasPredictedScaleOutError bool
}

var defaultSchedule = cluster.ScheduleConfig{
	ReplicaScheduleLimit:  64,
	ReplaceOfflineReplica: true,
	LowSpaceRatio:         0.8,
}

func newAnalyzer(ev *Evidence) *analyzer {
	a := &analyzer{
		Evidence:    ev,
		release:     cluster.ParseRelease(ev.PDVersion),
		schedule:    cmp.Or(ev.Schedule, &defaultSchedule),
		replication: cmp.Or(ev.Replication, &cluster.ReplicationConfig{EnablePlacementRules: true}),
		blocked:     ev.Forecast.Blocked,
		all:         ev.stores(slices.Sorted(maps.Keys(cluster.IndexStores(ev.Stores)))...),
		subjects:    ev.stores(ev.Asked...),
	}

	a.planned = a.subjects.filter(isUp)

	a.staying = a.all.without(a.subjects).filter(func(s *cluster.Store) bool {
		return isUp(s) && s.Engine() != cluster.TiFlashCompute
	})

	a.remaining = ev.Forecast.Regions
	for _, s := range ev.Summaries {
		a.remaining = max(a.remaining, s.Regions) // a summary has PD's count if the Regions could not be read
	}

	a.tracks, a.movement = ev.buildTracks()
	a.started = a.movement.State != ""
	a.stalled = a.movement.State == movement.Stalled

	return a
}

// isMostRegions reports whether the count is at least half of the remaining Regions.
func (a *analyzer) isMostRegions(regions int) bool {
	return regions > 0 && 2*regions >= a.remaining
}

// unreported returns the stores not yet named by a problem or by the current cause, so that only the worst
// fault of a store is reported.
func (a *analyzer) unreported(stores storeList) storeList {
	for _, f := range a.found {
		if f.Result == problem || f.Name == a.current.Name {
			stores = stores.without(a.stores(f.Stores...))
		}
	}

	return stores
}
