package scalein

import (
	"context"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/migration/limits"
	"ebb/internal/operation/throttle"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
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
		plan.Findings = append(plan.Findings, warnOfPause(own, sess, leaving)...)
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

// warnOfPause returns a warning if a pause is in force for some of the stores, so that a higher speed has no effect.
func warnOfPause(own *limits.State, sess *session.Session, leaving reconcile.Stores) []finding.Finding {
	paused := lists.Where(leaving.IDs(), func(id cluster.StoreID) bool {
		status, _ := own.StatusOf(id)
		return status.Effect == limits.InForce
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
