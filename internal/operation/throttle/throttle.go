// Package throttle implements pause and tune, which edit the wishes for store limits. Package limits turns the wishes
// into store limits.
package throttle

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// findActive returns the named stores, which must be leaving or queued; without names, all such stores. It returns
// a refusal of the operation if there is none.
func findActive(ctx context.Context, sess *session.Session, operation string, names []string) ([]topology.Node, error) {
	jobs, err := reconcile.LoadJobs(ctx, sess)
	if err != nil {
		return nil, err
	}

	isActive := func(s *cluster.Store, _ time.Time) bool {
		isQueued := s.State == cluster.Up && len(jobs.Find(change.OpScaleIn, topology.Node{Store: s})) > 0
		return s.Leaving() || isQueued
	}

	nodes := sess.FilterNodes(isActive)
	if len(names) > 0 {
		if nodes, err = sess.FindStores(names); err != nil {
			return nil, err
		}

		nodes = session.PreferReplaced(nodes, names)
	}

	hint := advice.New("to see the state of the stores: %v", advice.Display.On(sess.ClusterArgs))

	for _, n := range nodes {
		if !isActive(n.Store, sess.Snap.ReadAt) {
			return nil, failure.Refused.Wrap(fmt.Errorf("%s: %s is %s, and is not queued for a scale-in", operation, n.Store, n.Store.StateName), "%v", hint)
		}
	}

	if len(nodes) == 0 {
		return nil, failure.Refused.New(operation+": no scale-in is running", "%v", hint)
	}

	return nodes, nil
}

// findRepair reads the stores again, because the user can have taken long to confirm.
func findRepair(ctx context.Context, sess *session.Session) (*limits.Override, error) {
	stores, readAt, err := sess.PD.Stores(ctx)
	if err != nil {
		return nil, err
	}

	return limits.FindRepair(ctx, sess.PD, &cluster.Snapshot{Stores: stores, ReadAt: readAt})
}

// WarnIfSuspended returns a warning if a repair is needed already, so that target stores would have no effect.
// It ignores a read error, which the reconciler reports.
func WarnIfSuspended(ctx context.Context, sess *session.Session) []finding.Finding {
	repair, _ := findRepair(ctx, sess)
	if repair == nil {
		return nil
	}

	return []finding.Finding{{
		Name:        "repair",
		Result:      finding.Warning,
		SpeedOnly:   true,
		Summary:     repair.Reason + ", so ebb will lower no store limit until that is repaired",
		Evidence:    []string{"until then, PD chooses the target stores"},
		Remediation: advice.New("to find the cause: %v", advice.Diagnose.On(sess.ClusterArgs)),
	}}
}

// findUnfollowed returns the stores for which the audit log shows no running scale-in. If the log cannot be
// read, that is all of them.
func findUnfollowed(ctx context.Context, sess *session.Session, ids []cluster.StoreID) []cluster.StoreID {
	operations, _ := state.Operations(ctx, sess.State)

	return lists.Without(ids, func(id cluster.StoreID) bool { return hasRunningScaleIn(operations, id) })
}

// hasRunningScaleIn reports whether one of the operations is running, and applies the limits of a store.
func hasRunningScaleIn(operations []state.Operation, id cluster.StoreID) bool {
	return slices.ContainsFunc(operations, func(o state.Operation) bool {
		return o.Result == state.Running && (o.Command == change.OpScaleIn || strings.HasPrefix(o.Command, followerPrefix)) &&
			slices.ContainsFunc(o.Stores, func(s state.StoreRef) bool { return s.ID == id })
	})
}

// NoteLimits reports whether limits that ebb has lowered are in force, and how to correct those that are wrong.
func NoteLimits(sess *session.Session, statuses []limits.Status) {
	for _, status := range statuses {
		switch {
		case status.IsUnwanted():
			sess.Env.Warnf("%s; to restore the limit: %v", status, advice.ResetLimits(sess.ClusterArgs, status.Stores...))
		case status.Effect == limits.InForce:
			sess.Env.Notef("%s", status)
		case status.Effect == limits.NotApplied && status.Cause == limits.Paused:
			sess.Env.Warnf("%s; to pause again: %v", status, advice.Pause.On(sess.ClusterArgs, status.Stores...))
		default:
			sess.Env.Warnf("%s", status)
		}
	}
}
