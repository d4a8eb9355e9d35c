package scalein

import (
	"context"
	"fmt"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/operation/check"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/pdclient/cluster"
)

// planner is a [preflight.Builder] with the steps of a scale-in.
type planner struct{ *preflight.Builder }

// buildOfflinePlan builds the plan that takes the targets offline. report is their diagnosis. The plan
// contains all findings even if some of them refuse it.
func buildOfflinePlan(snap *cluster.Snapshot, report *diagnose.Report, req preflight.Request, extra ...finding.Finding) *preflight.Builder {
	p := &planner{preflight.NewBuilder(change.OpScaleIn, snap, &req)}
	leave := check.ScaleIn(p.Builder, report, extra...)
	p.Plan.Findings, p.Plan.Forecast, p.Plan.Estimate = leave.Findings, leave.Forecast, leave.Estimate

	p.Plan.RemainingStores = cluster.StoreIDs(cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool {
		return s.State == cluster.Up && !p.IsTarget[s.ID]
	}))

	for _, s := range p.Plan.Stores {
		p.Plan.Add(change.Step{
			Kind:    change.StepSetOffline,
			StoreID: s.ID,
			Text:    "set " + s.Name() + " Offline",
			Undo:    advice.New("%v, until it is Tombstone", p.Command(advice.CancelOffline)),
			Done:    s.State == cluster.Offline,
			Do:      change.StepFunc(req.PD.DeleteStore, s.ID),
		})
	}

	p.Plan.Findings = append(p.Plan.Findings, preflight.AcceptRisks(p.Plan.Findings, req.Risks)...)

	// If all stores are already Offline, refusals become warnings: waiting for the stores does no harm.
	if p.Plan.PendingSteps() == 0 {
		for i, f := range p.Plan.Findings {
			if f.Result == finding.Problem || f.Result == finding.Inconclusive {
				p.Plan.Findings[i].Result = finding.Warning
			}
		}
	}

	for _, s := range p.Plan.Stores {
		if req.EvictLeader && s.Engine == cluster.TiKV { // TiFlash has no leaders
			p.addEvictLeader(&s)
		}
	}

	if !req.Watched {
		p.AddRemediation(report.Futile, report.SuggestedMoves)
	}

	p.dropOwnAdvice(report)
	p.AddOfflineMark(true)

	return p.Builder
}

// dropOwnAdvice removes advice to run or check this same scale-in, since it already performs the remediation.
func (p *planner) dropOwnAdvice(report *diagnose.Report) {
	if len(report.Futile)+len(report.SuggestedMoves) == 0 {
		return
	}

	isOther := func(id cluster.StoreID) bool { return !p.IsTarget[id] }
	isOwn := func(c advice.Command) bool {
		checksStores := c.Action == advice.Check && len(c.Stores) > 0
		addsStores := slices.ContainsFunc(c.Stores, isOther)
		addsEviction := c.Has(advice.EvictLeader) && !p.Request.EvictLeader

		return (c.Action == advice.ScaleIn || checksStores) && !addsStores && !addsEviction
	}

	for i, f := range p.Plan.Findings {
		if slices.ContainsFunc(f.Remediation.Commands(), isOwn) {
			p.Plan.Findings[i].Remediation, p.Plan.Findings[i].Danger = advice.Advice{}, advice.Advice{}
		}
	}
}

func (p *planner) addEvictLeader(s *change.PlannedStore) {
	p.Plan.Add(change.Step{
		Kind:    change.StepEvictLeader,
		StoreID: s.ID,
		Done:    s.EvictLeader,
		Undo:    advice.New("%v; the entry is removed automatically when the store is Tombstone", p.Command(advice.CancelOffline)),
		Text:    fmt.Sprintf("add %s to the evict-leader scheduler", s.Name()),
		Recheck: func(context.Context) error {
			if now := p.Snap.Store(s.ID); now != nil && now.State == cluster.Tombstone {
				return &change.SkipError{Reason: advice.Text("the store is already Tombstone")}
			}

			return nil
		},
		Do: change.StepFunc(p.Request.PD.AddEvictLeader, s.ID),
	})
}
