package preflight

import (
	"context"
	"fmt"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/movement"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/operators"
	"ebb/pdclient/cluster"
)

// AddRemediation adds the steps that unblock PD's scheduling: it cancels operators that cannot finish, and
// creates operators for Regions that PD has stopped moving.
func (p *Builder) AddRemediation(futile []movement.FutileOperators, moves []movement.Transfer) {
	p.AddOperatorCancellations(futile)

	for _, m := range moves {
		object := fmt.Sprintf("Region %d from store %d to store %d", m.Region, m.From, m.To)

		p.Plan.Add(change.Step{
			Kind:    change.StepMoveRegion,
			StoreID: m.From,
			Regions: []cluster.RegionID{m.Region},
			Undo:    change.NoUndo,
			Text:    "move " + object + "; PD will then continue automatically",
			Object:  object,
			Do: func(ctx context.Context) (string, error) {
				return "", p.Request.PD.MoveRegion(ctx, m.Region, m.From, m.To)
			},
		})
	}
}

// AddOperatorCancellations adds steps that cancel the operators waiting for a store that cannot respond.
// PD would cancel them only after ten minutes or more.
func (p *Builder) AddOperatorCancellations(futile []movement.FutileOperators) {
	for _, f := range futile {
		p.Plan.Add(change.Step{
			Kind:    change.StepCancelWaiting,
			StoreID: f.Store,
			Regions: f.Regions,
			Undo:    change.NoUndo,
			Text: fmt.Sprintf("cancel %s for store %d and cannot finish; PD will create new ones",
				humanize.PluralWithVerb(len(f.Regions), "operator", "that is waiting", "that are waiting"), f.Store),
			Do: func(ctx context.Context) (string, error) {
				return "", operators.CancelAll(ctx, p.Request.PD, f.Regions)
			},
		})
	}
}

// AddStopEviction adds a step that removes a store from the evict-leader scheduler, unless the undo record
// shows that it was there before the scale-in. An Up store without an undo record is left alone, because
// another tool added it.
func (p *Builder) AddStopEviction(s *change.PlannedStore, before state.UndoRecord, recorded bool) {
	isAddedByOthers := s.State == cluster.Up
	if recorded {
		isAddedByOthers = before.EvictLeader
	}

	if s.EvictLeader && !isAddedByOthers {
		p.Plan.Add(change.Step{
			Kind:    change.StepStopEviction,
			StoreID: s.ID,
			Do:      change.StepFunc(p.Request.PD.RemoveEvictLeader, s.ID),
			Text:    fmt.Sprintf("remove %s from the evict-leader scheduler", s.Name()),
			Object:  s.Name() + " from the evict-leader scheduler",
		})
	}
}

// AddOfflineMark adds a step that sets or clears tiup's offline flag in the topology.
func (p *Builder) AddOfflineMark(offline bool) {
	var nodes []string
	done := true
	for _, t := range p.Request.Targets {
		if t.Node != "" {
			nodes = append(nodes, t.Node)
			done = done && t.Marked == offline
		}
	}

	if p.Plan.Topology == "" || len(nodes) == 0 {
		return
	}

	kind, verb, undo := change.StepMarkOffline, "mark as offline", p.Command(advice.CancelOffline).Advice()
	if !offline {
		kind, verb, undo = change.StepUnmarkOffline, "remove the offline mark", advice.Advice{}
	}

	p.Plan.Add(change.Step{
		Kind:  kind,
		Nodes: nodes,
		Undo:  undo,
		Done:  done,
		Text:  verb + ": " + humanize.Plural(len(nodes), "node") + " in " + change.TopologyName(p.Plan.Topology),
		Do:    func(context.Context) (string, error) { return p.Request.Editor.MarkOffline(nodes, offline) },
	})
}

// Command returns the command that runs an action on all stores of the plan.
func (p *Builder) Command(action advice.Action) advice.Command {
	return action.On(p.Request.ClusterArgs, p.Plan.StoreIDs()...)
}
