package scalein

import (
	"fmt"
	"time"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/diagnose"
	"ebb/internal/fence"
	"ebb/internal/finding"
	"ebb/internal/placement"
	"ebb/internal/preflight"
	"ebb/pdclient/cluster"
)

// CheckHead says which cluster was asked, and when.
type CheckHead struct {
	SchemaVersion int       `json:"schema_version"`
	Type          string    `json:"type"` // "check" or "check-stores"
	ClusterID     uint64    `json:"cluster_id"`
	PDVersion     string    `json:"pd_version"`
	PDLeader      string    `json:"pd_leader"`
	ReadAt        time.Time `json:"read_at"`
}

// CheckReport answers two questions about a set of stores: can it leave, and what if it
// was lost now.
type CheckReport struct {
	CheckHead
	// Stores are those that are asked about.
	Stores []change.PlannedStore `json:"stores"`
	Leave  LeaveReport           `json:"leave"`
	Loss   LossReport            `json:"loss"`
}

// LeaveReport says whether the stores can leave in order. Its findings are those of a
// scale-in.
type LeaveReport struct {
	Answer   cluster.Answer      `json:"answer"`
	Findings []finding.Finding   `json:"findings"`
	Outlook  *placement.Outlook  `json:"outlook,omitempty"` // nil when the regions were not read
	Estimate *placement.Estimate `json:"estimate,omitempty"`
}

// LossReport says what would be if the stores were lost together at this moment,
// whatever else is dead already.
type LossReport struct {
	Answer   cluster.Answer    `json:"answer"`
	Findings []finding.Finding `json:"findings"`
	Losses   *fence.Losses     `json:"losses"`
}

// NewCheckReport answers both questions. It is pure. tables are the names of the tables
// of losses.Tables, as far as they are known.
func NewCheckReport(
	snap *cluster.Snapshot,
	report *diagnose.Report,
	losses *fence.Losses,
	tables map[int64]diagnose.TableInfo,
	req preflight.Request,
) *CheckReport {
	p := newPlanner(change.OpCheck, snap, &req)

	loss := losses.SuddenLossFindings(req.Cluster, tables, cluster.StoresThat(snap.Stores, func(s *cluster.Store) bool {
		return s.Engine() == cluster.TiKV && !s.PhysicallyDestroyed && s.Silent(snap.ReadAt)
	}))

	return &CheckReport{
		CheckHead: p.newHeader("check"),
		Stores:    p.Plan.Stores,
		Leave:     p.checkLeaving(report),
		Loss:      LossReport{Answer: answerOf(loss), Findings: loss, Losses: losses},
	}
}

func (p *planner) newHeader(kind string) CheckHead {
	return CheckHead{
		SchemaVersion: cluster.SchemaVersion,
		Type:          kind,
		ClusterID:     p.Plan.ClusterID,
		PDVersion:     p.Plan.PDVersion,
		PDLeader:      p.Plan.PDLeader,
		ReadAt:        p.Plan.ReadAt,
	}
}

func answerOf(findings []finding.Finding) cluster.Answer {
	switch finding.Verdict(findings) {
	case finding.OK:
		return cluster.Yes
	case finding.Problem:
		return cluster.No
	}

	return cluster.CannotTell
}

// checkLeaving is all that is checked before stores leave. The stores get the numbers that were counted,
// in place of those of PD's list.
func (p *planner) checkLeaving(report *diagnose.Report) LeaveReport {
	r := LeaveReport{Findings: []finding.Finding{p.CheckPD()}, Outlook: report.Outlook}

	for i, s := range p.Targets {
		r.Findings = append(r.Findings, p.checkStoreState(s))

		for _, counted := range report.Stores {
			if counted.ID == s.ID {
				p.Plan.Stores[i].Regions, p.Plan.Stores[i].Leaders = counted.Regions, counted.Leaders
			}
		}
	}

	r.Findings = append(r.Findings, report.Before()...)

	if o := report.Outlook; o != nil {
		r.Findings = append(r.Findings, p.checkTolerance(report)...)
		r.Estimate = placement.EstimateOf(o.AtLeast, o.Slowest)
	}

	r.Answer = answerOf(r.Findings)

	return r
}

// checkStoreState checks that a store is in a state from which it can leave.
func (p *planner) checkStoreState(s *cluster.Store) finding.Finding {
	const copies = "; PD copies the Regions that keep a majority from their other replicas"

	f := finding.Finding{Name: "store-state", Result: finding.Warning, Stores: []cluster.StoreID{s.ID}}
	age, heard := s.HeartbeatAge(p.Plan.ReadAt)
	age = age.Round(time.Second)

	switch {
	case s.Gone():
		f.Result, f.Summary = finding.Problem, "is Tombstone already"
		f.Variant = "tombstone"
		f.Next = advice.New("if its host is not clean yet: %v", advice.Prune.On(p.Request.Cluster, s.ID))
	case s.Leaving() && s.PhysicallyDestroyed:
		f.Variant = "destroyed"
		f.Summary = "is being scaled in and was removed by force, which cannot be cancelled"
	case s.Leaving():
		f.Result, f.Summary = finding.OK, "is being scaled in already"
	case !heard:
		f.Variant = "no-heartbeat-yet"
		f.Summary = "has sent no heartbeat to this PD leader" + copies
	case !s.Live(p.Plan.ReadAt):
		f.Variant = "silent"
		f.Summary = fmt.Sprintf("is %s, silent for %s"+copies, s.StateName, age)
		f.Next = advice.Text("if it can be started again, start it first")
	default:
		f.Result, f.Summary = finding.OK, fmt.Sprintf("is %s, heartbeat %s ago", s.StateName, age)
	}

	f.Summary = s.String() + " " + f.Summary

	return f
}
