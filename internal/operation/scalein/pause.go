package scalein

import (
	"context"
	"slices"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/operation/throttle"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/topology"
)

// hasPausedQueue reports whether a store is paused before its start, so that only a running process can start it.
func hasPausedQueue(ctx context.Context, sess *session.Session, nodes []topology.Node) bool {
	pauses := sess.Limits(ctx, sess.Snap).Pauses

	return slices.ContainsFunc(nodes, func(n topology.Node) bool { return n.Store != nil && !n.Store.Leaving() && pauses[n.Store.ID] != nil })
}

// addPause adds the pause of the stores to a plan, and reports whether any store has one.
func (o *operation) addPause(ctx context.Context, sess *session.Session, plan *change.Plan, leaving reconcile.Stores) bool {
	own := sess.Limits(ctx, sess.Snap) // the pauses are read again before a store starts

	paused := leaving.Where(func(s reconcile.Store) bool { return own.Pauses[s.ID] != nil })
	if len(paused) == 0 {
		return false
	}

	if o.Speed != job.DefaultSpeed {
		plan.Findings = append(plan.Findings, throttle.WarnOfPause(own, sess, leaving.IDs())...)
	}

	if !o.removesDeadStores() {
		plan.Findings = append(plan.Findings, throttle.NoteSmallRegions(ctx, sess, leaving.IDs())...)
	}

	// The plan describes the pause of only one store.
	switch status, _ := own.StatusOf(paused[0].ID); {
	case status.YieldsTo != "": // the notes of the plan say that it is overridden
	case o.removesDeadStores():
		plan.View.Pause = []string{"the removal of a dead store will not wait for the pause"}
	default:
		plan.View.Pause = []string{
			own.Pauses[paused[0].ID].Describe(own.Now),
			"repairs of Regions will have priority; if ebb is killed, the migration continues",
		}
	}

	return true
}
