package preflight

import (
	"context"
	"fmt"

	"ebb/internal/change"
	"ebb/internal/diagnose"
	"ebb/internal/humanize"
	"ebb/internal/state"
	"ebb/operators"
	"ebb/pdclient/cluster"
)

// StepFunc makes a step of a change in PD.
func StepFunc[ID any](do func(context.Context, ID) error, id ID) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) { return "", do(ctx, id) }
}

// AddRemediation plans what makes PD go on where it would not by itself: to cancel operators that wait
// in vain, and to move some Regions by hand.
func (p *Builder) AddRemediation(report *diagnose.Report) {
	p.AddOperatorCancellations(report.Futile)

	for _, m := range report.Stuck {
		p.Plan.Add(change.Step{
			Kind:    change.StepMoveRegion,
			StoreID: m.From,
			Regions: []cluster.RegionID{m.Region},
			Undo:    change.NoUndo,
			Text: fmt.Sprintf("move Region %d from store %d to store %d; PD then goes on by itself",
				m.Region, m.From, m.To),
			Do: func(ctx context.Context) (string, error) {
				return "", operators.PeerMove{Region: m.Region, From: m.From, To: m.To}.Create(ctx, p.Request.PD)
			},
		})
	}
}

// AddOperatorCancellations plans to cancel the operators that wait for a store which cannot do its part. PD
// cancels them itself, after ten minutes or more.
func (p *Builder) AddOperatorCancellations(futile []diagnose.Futile) {
	for _, f := range futile {
		p.Plan.Add(change.Step{
			Kind:    change.StepCancelWaiting,
			StoreID: f.Store,
			Regions: f.Regions,
			Undo:    change.NoUndo,
			Text: fmt.Sprintf("cancel %s for store %d and cannot finish; PD creates new ones",
				humanize.Agree(len(f.Regions), "operator", "that waits", "that wait"), f.Store),
			Do: func(ctx context.Context) (string, error) {
				return "", operators.CancelAll(ctx, p.Request.PD, f.Regions)
			},
		})
	}
}

// AddStopEviction removes evict-leader unless the store had it before. On a store that is Up and
// of which nothing is recorded, it is of another tool.
func (p *Builder) AddStopEviction(s *change.PlannedStore, before state.UndoRecord, recorded bool) {
	if s.EvictLeader && !(recorded && before.EvictLeader) && (recorded || s.State != cluster.Up) {
		p.Plan.Add(change.Step{
			Kind:    change.StepStopEviction,
			StoreID: s.ID,
			Do:      StepFunc(p.Request.PD.RemoveEvictLeader, s.ID),
			Text:    fmt.Sprintf("remove %s from the evict-leader scheduler", s.Name()),
			Object:  s.Name() + " from the evict-leader scheduler",
		})
	}
}
