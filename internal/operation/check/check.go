// Package check reports whether stores can be scaled in, whether the cluster survives their sudden loss, and which
// stores are the best to remove. It changes nothing. A scale-in runs the same checks before it starts a store.
package check

import (
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/loss"
	"ebb/internal/analysis/placement"
	"ebb/internal/engine/job"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// planner is a [preflight.Builder] with the checks of a scale-in.
type planner struct{ *preflight.Builder }

// newPlanner returns the planner for a scale-in that names exactly the targets of req.
func newPlanner(snap *cluster.Snapshot, req *preflight.Request) *planner {
	p := &planner{preflight.NewBuilder(change.OpCheck, snap, req)}
	p.Request.RemovesDeadStores = snap.AreDead(cluster.StoreIDs(p.Targets))

	return p
}

// Header identifies the cluster and the time of a check.
type Header struct {
	SchemaVersion int         `json:"schema_version"`
	Type          string      `json:"type"` // "check" or "check-stores"
	Cluster       cluster.Ref `json:"cluster"`
	PDVersion     string      `json:"pd_version"`
	PDLeader      string      `json:"pd_leader"`
	ReadAt        time.Time   `json:"read_at"`
}

// An Assessment is the result of ebb check. It reports whether a set of stores can be scaled in, and
// whether the cluster would survive losing them now.
type Assessment struct {
	Header
	// Stores are the checked stores.
	Stores  []change.PlannedStore `json:"stores"`
	ScaleIn ScaleInAssessment     `json:"scale_in"`
	Loss    LossAssessment        `json:"loss"`
	// Replicas counts the Regions that lack live replicas now. It is omitted if no store has failed.
	Replicas *loss.Replicas `json:"replicas,omitempty"`
	// Rebuilds lists the unfinished rebuilds whose old or new store is checked.
	Rebuilds []advice.RebuildStatus `json:"rebuilds,omitempty"`
	// Cancellations protect the stores. A scale-in needs --override with their IDs.
	Cancellations job.Protections `json:"cancellations,omitempty"`
	// TopologyErr is why the stores cannot be marked offline in the topology, or nil.
	TopologyErr error `json:"-"`
}

// A ScaleInAssessment holds the results of the preflight checks of a scale-in.
type ScaleInAssessment struct {
	Safe     cluster.Ternary     `json:"safe"`
	Findings []finding.Finding   `json:"findings"`
	Forecast *placement.Forecast `json:"forecast,omitempty"` // nil if the Regions were not read
	Estimate *placement.Estimate `json:"estimate,omitempty"`
}

// A LossAssessment describes the effect of losing all the stores now, in addition to any that are already
// dead.
type LossAssessment struct {
	Safe     cluster.Ternary   `json:"safe"`
	Findings []finding.Finding `json:"findings"`
	Losses   *loss.Summary     `json:"losses"`
	// HasFailed is set if all the stores are already dead.
	HasFailed bool `json:"already_failed,omitempty"`
	// Hosts are the machines that are lost as a whole. It is empty if only stores are lost.
	Hosts []string `json:"hosts,omitempty"`
}

// newReport builds the report without any I/O. tables holds the known names of losses.Tables.
func newReport(
	snap *cluster.Snapshot,
	report *diagnose.Report,
	losses *loss.Summary,
	tables map[cluster.Table]cluster.TableInfo,
	req preflight.Request,
) *Assessment {
	p := newPlanner(snap, &req)

	leave := ScaleIn(p.Builder, report)

	dead := cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool {
		isBeingRemoved := s.Leaving() || req.Works[s.ID].RunBy != ""
		return s.Engine() == cluster.TiKV && !isBeingRemoved && s.Silent(snap.ReadAt)
	})
	lossFindings := losses.SuddenLossFindings(req.ClusterArgs, leave.Safe == cluster.Yes && req.TopologyErr == nil, tables, dead)

	// As with the last TiFlash replica, the cluster survives: TiKV still serves all data.
	lossFindings = append(lossFindings, p.WarnOfComputeNodes()...)

	return &Assessment{
		Header:      p.newHeader("check"),
		Stores:      p.Plan.Stores,
		ScaleIn:     leave,
		TopologyErr: req.TopologyErr,
		Loss:        LossAssessment{Safe: answerOf(lossFindings), Findings: lossFindings, Losses: losses, HasFailed: p.Request.RemovesDeadStores},
		Replicas:    report.Replicas,
	}
}

func (p *planner) newHeader(kind string) Header {
	return Header{
		SchemaVersion: cluster.SchemaVersion,
		Type:          kind,
		Cluster:       cluster.Ref{ID: p.Plan.ClusterID},
		PDVersion:     p.Plan.PDVersion,
		PDLeader:      p.Plan.PDLeader,
		ReadAt:        p.Plan.ReadAt,
	}
}

func answerOf(findings []finding.Finding) cluster.Ternary {
	switch finding.Verdict(findings) {
	case finding.OK:
		return cluster.Yes
	case finding.Problem:
		return cluster.No
	}

	return cluster.Inconclusive
}

// ScaleIn runs all preflight checks of a scale-in of the targets of b. It also replaces the Region and leader
// counts in the plan of b, which come from PD's store list, with those that the diagnosis counted. extra has the
// findings of the caller's own checks.
func ScaleIn(b *preflight.Builder, report *diagnose.Report, extra ...finding.Finding) ScaleInAssessment {
	p := &planner{b}
	p.Plan.Replicas = report.Replicas
	r := ScaleInAssessment{Findings: []finding.Finding{p.CheckPD()}, Forecast: report.Forecast}

	for i, s := range p.Targets {
		r.Findings = append(r.Findings, p.checkStoreState(s))

		for _, counted := range report.Stores {
			if counted.ID == s.ID {
				p.Plan.Stores[i].Regions, p.Plan.Stores[i].Leaders = counted.Regions, counted.Leaders
			}
		}
	}

	r.Findings = append(r.Findings, p.CheckComputeNodes()...)

	// The plan begins with the reason why a store fails.
	isFailure := func(f finding.Finding) bool { return f.Name == liveness.ProcessFailure && f.Result == finding.Warning }
	diagnosed := report.PreflightChecks()
	r.Findings = slices.Concat(lists.Where(diagnosed, isFailure), r.Findings, lists.Without(diagnosed, isFailure))

	if forecast := report.Forecast; forecast != nil {
		r.Findings = append(r.Findings, p.checkTolerance(report)...)
		r.Estimate = placement.EstimateOf(forecast.MinDuration, forecast.LimitBottleneck)
	}

	p.enforceTolerance(r.Findings)

	r.Findings = append(r.Findings, p.checkDegraded(report.FailedStores)...)
	p.offerDeadStoresAlone(r.Findings)
	r.Findings = append(r.Findings, extra...)

	// No flag lets the scale-in continue if PD will reject it.
	if slices.ContainsFunc(r.Findings, diagnose.IsRefusedByPD) {
		for i := range r.Findings {
			r.Findings[i].Risk = ""
		}
	}

	r.Safe = answerOf(r.Findings)

	return r
}

// offerDeadStoresAlone adds the scale-in of only the dead targets to the advice for the risks from which it is exempt.
func (p *planner) offerDeadStoresAlone(findings []finding.Finding) {
	dead := cluster.StoreIDs(lists.Where(p.Targets, func(s *cluster.Store) bool {
		return s.State == cluster.Up && p.Snap.Has(s, cluster.Dead)
	}))
	if len(dead) == 0 {
		return
	}

	alone := advice.New(humanize.Inflect(len(dead), "if %s {is|are} really dead, then scale {it|them} in alone: %v"),
		cluster.StoresText(dead), advice.ScaleIn.On(p.Request.ClusterArgs, dead...))

	for i, f := range findings {
		if f.Risk == diagnose.RiskFaultTolerance || f.Risk == RiskDegraded {
			findings[i].Remediation = advice.OneOf(f.Remediation, alone)
		}
	}
}

// checkStoreState checks that the state of a store allows a scale-in.
func (p *planner) checkStoreState(s *cluster.Store) finding.Finding {
	const copies = "; PD will copy the Regions that still have a majority from their other replicas"

	f := finding.Finding{Name: "store-state", Result: finding.Warning, Stores: []cluster.StoreID{s.ID}}
	age, heard := s.HeartbeatAge(p.Plan.ReadAt)
	age = age.Round(time.Second)

	switch {
	case s.Gone():
		f.Result, f.Summary = finding.Problem, "is already Tombstone"
		f.Variant = "tombstone"
		f.Remediation = p.Request.AdviseOnTombstone(s.ID,
			advice.New("to clean up its host, if needed: %v", advice.Prune.On(p.Request.ClusterArgs, s.ID)))
	case s.Leaving() && s.PhysicallyDestroyed:
		f.Variant = "destroyed"
		f.Summary = "is being scaled in and was removed by force, which cannot be cancelled"
	case s.Leaving():
		f.Result, f.Summary = finding.OK, "is already being scaled in"
	case !heard:
		f.Variant = "no-heartbeat-yet"
		f.Summary = "has sent no heartbeat to this PD leader" + copies
	case p.Snap.Has(s, cluster.Unconfirmed):
		f.Variant = "silent"
		f.Summary = fmt.Sprintf("is %s, no heartbeat for %s, but may be serving", s.StateName, age)
		f.Remediation = advice.New("find out why first: %v", advice.Diagnose.On(p.Request.ClusterArgs))
	case !s.Live(p.Plan.ReadAt):
		f.Variant = "silent"
		f.Summary = fmt.Sprintf("is %s, no heartbeat for %s"+copies, s.StateName, age)
		f.Remediation = advice.Text("if the store can be restarted, restart it first")
	default:
		f.Result, f.Summary = finding.OK, fmt.Sprintf("is %s, heartbeat %s ago", s.StateName, age)
	}

	f.Summary = s.String() + " " + f.Summary

	return f
}
