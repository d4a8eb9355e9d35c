package decommission

import (
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/placement"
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
	Stores []change.Store `json:"stores"`
	Leave  LeaveReport    `json:"leave"`
	Loss   LossReport     `json:"loss"`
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
	Losses   *Losses           `json:"losses"`
}

// NewCheckReport answers both questions. It is pure. tables are the names of the tables
// of losses.Tables, as far as they are known.
func NewCheckReport(
	snap *cluster.Snapshot,
	report *diagnose.Report,
	losses *Losses,
	tables map[int64]diagnose.Table,
	req Request,
) *CheckReport {
	p := newPlanner(VerbCheck, snap, &req)
	dead := cluster.StoresThat(snap.Stores, func(s *cluster.Store) bool {
		return s.Engine() == cluster.TiKV && !s.PhysicallyDestroyed && s.Silent(snap.ReadAt)
	})

	r := &CheckReport{
		CheckHead: p.head("check"),
		Stores:    p.Stores,
		Leave:     p.leaveReport(report),
		Loss:      LossReport{Findings: losses.sudden(tables, dead), Losses: losses},
	}

	countRegions(r.Stores, report)
	r.Loss.Answer = answerOf(r.Loss.Findings)

	return r
}

func (p *planner) head(kind string) CheckHead {
	return CheckHead{cluster.SchemaVersion, kind, p.ClusterID, p.PDVersion, p.PDLeader, p.ReadAt}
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

// leaveReport answers whether the stores of the checker can leave.
func (c *checker) leaveReport(report *diagnose.Report) LeaveReport {
	r := LeaveReport{Findings: c.leave(report), Outlook: report.Outlook}
	if o := report.Outlook; o != nil {
		r.Estimate = placement.EstimateOf(o.AtLeast, o.Slowest)
	}

	r.Answer = answerOf(r.Findings)

	return r
}
