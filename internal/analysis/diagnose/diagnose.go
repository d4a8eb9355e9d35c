// Package diagnose finds faults in a cluster and explains why Regions are not leaving a store.
//
// [Collect] reads the evidence from PD and [Run] analyzes it. [Explain] does the same for a single Region.
// The analysis is deterministic and performs no I/O, so it also works on a bundle written by [Export].
//
// Each [Cause] is either a store condition, such as a hung disk (conditions.go), or belongs to a
// scheduling stage (stage.go and stage_*.go). A Region passes the stages in order and is blocked at the
// first one whose requirement is not met.
package diagnose

import (
	"cmp"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/loss"
	"ebb/internal/analysis/movement"
	"ebb/internal/analysis/placement"
	"ebb/pdclient/cluster"
)

// Risks of a scale-in that the user can accept with --accept-risk.
const (
	// RiskStuckRegions means that Regions will stay on the stores until the cause is fixed.
	RiskStuckRegions = "stuck-regions"

	// RiskWrongEngine means that PD can move replicas to a store that cannot hold them.
	RiskWrongEngine = "wrong-engine"

	// RiskFaultTolerance means that more Regions than now will depend on one host or zone.
	RiskFaultTolerance = "fault-tolerance"
)

const (
	problem   = finding.Problem
	undecided = finding.Inconclusive
	warning   = finding.Warning
	note      = finding.Note
)

// Report is the result of a diagnosis.
type Report struct {
	ReadAt    time.Time `json:"read_at"`
	ClusterID uint64    `json:"-"`
	PDVersion string    `json:"pd_version,omitempty"`

	// Result is Problem, Inconclusive, Warning or OK. Headline summarizes the report in one sentence.
	Result   finding.Result `json:"result"`
	Headline string         `json:"headline"`
	Stores   []StoreSummary `json:"stores"`

	// Replicas counts the Regions that lack live replicas. It is omitted if no store has failed and no Region misses
	// a peer.
	Replicas *loss.Replicas `json:"replicas,omitempty"`

	// Rebuilds lists the unfinished rebuilds.
	Rebuilds []advice.RebuildStatus `json:"rebuilds,omitempty"`

	// TopInHeadline is set if Headline includes the summary of the first cause.
	TopInHeadline bool `json:"-"`

	// Causes are the findings, most severe first.
	Causes []finding.Finding `json:"causes"`

	// Forecast is the forecast for the subject stores. It is nil if their Regions could not be read.
	Forecast *placement.Forecast `json:"forecast,omitempty"`

	// Movement is nil when no store is being scaled in.
	Movement *movement.Movement `json:"movement,omitempty"`

	// Operators is omitted if PD runs no operator, or if they could not be read.
	Operators *OperatorSummary `json:"operators,omitempty"`

	// Futile lists the operators that are waiting for an unresponsive store.
	Futile []movement.FutileOperators `json:"futile_operators,omitempty"`

	// SuggestedMoves lists manual moves that restart PD's scheduling after it has stalled with nothing blocking it.
	SuggestedMoves []movement.Transfer `json:"suggested_moves,omitempty"`

	// Checks holds the result of every cause, sorted by name.
	Checks []CauseResult `json:"checks"`

	// FailedStores lists the stores of the cluster that are dead, hanging or partitioned. Unlike PD's view, it
	// includes the evidence from the hosts.
	FailedStores []*cluster.Store `json:"-"`

	// Tracks holds the progress history of each store being scaled in.
	Tracks map[cluster.StoreID]movement.Track `json:"-"`

	// preflightFindings are the findings converted to preflight checks. inconclusive has a finding for
	// each distinct reason that a stage could not be checked.
	preflightFindings, inconclusive []finding.Finding
}

// CauseResult is the result of checking one cause.
type CauseResult struct {
	Cause
	Result finding.Result `json:"result"`

	// Reason explains why the check was inconclusive or not applicable.
	Reason string `json:"reason,omitempty"`

	stage *stage
}

// Run analyzes the evidence.
func Run(ev *Evidence) *Report {
	a := newAnalyzer(ev)
	r := &Report{
		ReadAt:    a.ReadAt,
		ClusterID: a.ClusterID(),
		PDVersion: a.PDVersion,
		Stores:    a.Summaries,
		Replicas:  a.Replicas,
		Rebuilds:  a.Works.Rebuilds(a.clusterArgs()),
		Causes:    []finding.Finding{},
		Operators: a.summarizeOperators(),
		Futile:    a.futileOperators(),
		Tracks:    a.tracks,
	}

	r.FailedStores = a.all.filter(func(s *cluster.Store) bool {
		return a.Has(s, cluster.Silent) || a.Has(s, cluster.Hanging) || a.Has(s, cluster.CutOff)
	})

	if a.wasRead(FieldRegions) {
		r.Forecast = a.Forecast
	}

	if a.started {
		r.Movement = &a.movement
	}

	results := map[string]*CauseResult{}

	for _, st := range stages {
		for _, c := range st.causes {
			results[c.Name] = a.evaluate(st, c)
		}
	}

	a.adviseRestoringZones()
	a.referToKubeStuck()
	a.rankFindings()

	failing := a.filterByCondition(cluster.Dead, a.planned).filter(func(s *cluster.Store) bool {
		process := a.Hosts[s.ID]
		return process.IsFailing() && process.Unmounted == ""
	})

	for _, s := range failing {
		process := a.Hosts[s.ID]
		r.preflightFindings = append(r.preflightFindings, process.WarnBeforeRemoval(s.ID, a.clusterArgs()))
	}

	for _, f := range a.found {
		r.Causes = append(r.Causes, f.Finding)

		if compareSeverity(f.Result, f.cause.Result) >= 0 {
			f.cause.Result, f.cause.Reason = f.Result, ""
		}

		isWarnedOf := f.Name == liveness.ProcessFailure && failing != nil && a.stores(f.Stores...).without(failing) == nil
		if f.Result != note && !isWarnedOf {
			r.preflightFindings = append(r.preflightFindings, f.asPreflight())
		}
	}

	for _, c := range Catalog() {
		r.Checks = append(r.Checks, *results[c.Name])
	}

	if len(r.Causes) > 0 && r.Causes[0].Name == standstillName {
		r.SuggestedMoves = a.unblockingMoves()
	}

	r.inconclusive = a.inconclusive
	r.Result, r.Headline = a.summarize(r)

	return r
}

// severityOrder lists the results from least to most severe.
var severityOrder = []finding.Result{finding.NotApplicable, finding.OK, note, warning, undecided, problem}

func compareSeverity(a, b finding.Result) int {
	return slices.Index(severityOrder, a) - slices.Index(severityOrder, b)
}

// IsBlocking reports whether a finding keeps Regions on the stores being scaled in. Other findings do not
// explain a stall.
func IsBlocking(c *finding.Finding) bool {
	return (c.Result >= warning || c.Name == UnconfirmedName) && (c.Blocked > 0 || c.Name == standstillName)
}

// asPreflight converts the finding to a preflight check. A scale-in can be canceled until the store is
// Tombstone, so the check fails only if Regions would be blocked, or if store limits already stall another
// scale-in. It is a warning if Regions of these stores may be blocked, or if data is in danger. Everything else
// is a note.
func (f findingBuilder) asPreflight() finding.Finding {
	stalls := f.cause.stage.slows && f.Result == problem
	canRefuse := f.cause.stage.refuses || stalls
	affectsRegions := f.Blocked > 0 || f.Risk != ""

	switch {
	case f.Name == refusedByPD, IsRefusedByPD(f.Finding): // there is no risk to accept
	case canRefuse && affectsRegions:
		if f.Result != warning {
			f.Risk = cmp.Or(f.Risk, RiskStuckRegions)
		}
	case slices.Contains(harmfulCauses, f.Name), f.Variant == systemDiskVariant:
		f.Result = warning
	default:
		f.Result = note
	}

	return f.Finding
}

// PreflightChecks returns the report as preflight checks for a scale-in: the findings, the causes that were ruled
// out, and the stages that could not be checked.
func (r *Report) PreflightChecks() []finding.Finding {
	list := slices.Clone(r.preflightFindings)

	for _, j := range r.Checks {
		if j.Result == finding.OK || j.Result == note {
			list = append(list, j.asFinding())
		}
	}

	return append(list, r.inconclusive...)
}

// PlacementProblems returns the preflight checks that fail because no store can take some of the Regions.
func (r *Report) PlacementProblems() (list []finding.Finding) {
	for _, f := range r.preflightFindings {
		isOfStage := slices.ContainsFunc(targetStage.causes, func(c Cause) bool { return c.Name == f.Name })
		keepsRegions := f.Blocked > 0 || f.Risk == finding.RiskLowSpace

		if f.Result == problem && isOfStage && keepsRegions {
			list = append(list, f)
		}
	}

	return list
}

// asFinding returns the finding for a cause that was ruled out or was inconclusive.
func (j *CauseResult) asFinding() finding.Finding {
	f := finding.Finding{Name: j.Name, Result: finding.OK, Summary: "ruled out: " + j.Title}
	if j.Result == undecided {
		f.Result, f.Variant = undecided, finding.VariantUnread
		f.Summary = "could not check " + j.Name
		f.Evidence = []string{j.Reason}
		f.Remediation = retryAdvice
		f.Help = j.Help()
	}

	return f
}

// A SnapshotCheck is a cause that [Check] can evaluate without the Regions. Only this package can define one.
type SnapshotCheck struct {
	stage *stage
	cause Cause
}

// The checks that need only a snapshot.
var (
	InvalidAddress   = mustFindCheck("invalid-address")
	LowSpace         = mustFindCheck("low-space")
	PartitionedStore = mustFindCheck("partitioned-store")
	UnsafeRecovery   = mustFindCheck("unsafe-recovery")
)

// mustFindCheck panics for an unknown name, so that renaming a cause cannot silently disable a safety check.
func mustFindCheck(name string) SnapshotCheck {
	for _, st := range stages {
		if i := slices.IndexFunc(st.causes, func(c Cause) bool { return c.Name == name }); i >= 0 {
			return SnapshotCheck{st, st.causes[i]}
		}
	}

	panic("diagnose: unknown cause " + name)
}

// Check returns at least one finding for each check. Causes in stages that do not refuse a scale-in, such as store
// conditions, yield at most a warning. clusterArgs selects the cluster in advice.
func Check(snap *cluster.Snapshot, clusterArgs advice.ClusterArgs, checks ...SnapshotCheck) (list []finding.Finding) {
	for _, c := range checks {
		a := newAnalyzer(newEvidence(snap))
		a.ClusterArgs = clusterArgs

		if result := a.evaluate(c.stage, c.cause); len(a.found) == 0 {
			list = append(list, result.asFinding())
		}

		for _, f := range a.found {
			if !c.stage.refuses {
				f.Result = min(f.Result, warning)
			}

			list = append(list, f.Finding)
		}
	}

	return list
}
