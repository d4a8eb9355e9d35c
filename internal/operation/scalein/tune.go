package scalein

import (
	"context"
	"errors"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/operation/throttle"
	"ebb/internal/plan/change"
	"ebb/internal/x/lists"
	"ebb/topology"
)

// SpeedUp sets the speed of running scale-ins, and waits until the stores that are leaving now are Tombstone.
// It creates no job: the limits expire soon after the process ends.
func SpeedUp(ctx context.Context, r *reconcile.Reconciler, opts Options) error {
	sess := r.Session()

	if len(sess.LeavingNodes()) == 0 {
		start := advice.ScaleIn.On(sess.ClusterArgs).WithNodes("NODE").With(advice.Speed(string(opts.Speed)))
		return failure.Refused.New("tune: no store is being scaled in", "to start a scale-in: %v", start)
	}

	nodes, err := throttle.FindActive(ctx, sess, change.OpTune, opts.Names)
	if err != nil {
		return err
	}

	isLeaving := func(n topology.Node) bool { return n.Store.Leaving() }
	if !slices.ContainsFunc(nodes, isLeaving) {
		return failure.Refused.New("tune: the named stores are still queued",
			"to speed up the stores before them: %v", advice.Tune.On(sess.ClusterArgs).With(advice.Speed(string(opts.Speed))))
	}

	if len(opts.Names) > 0 {
		for _, n := range lists.Without(nodes, isLeaving) {
			r.NoteUnreached(job.StoreSpec{ID: n.Store.ID, Address: n.Store.Address}, errors.New("it was still queued when this command started"))
		}
	}

	opts.Target = job.Tombstone
	o := &operation{Options: opts, name: throttle.FollowerPrefix + "speed " + string(opts.Speed)}

	return o.run(ctx, r, lists.Where(nodes, isLeaving))
}
