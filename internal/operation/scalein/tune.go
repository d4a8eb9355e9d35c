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
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/topology"
)

// SpeedUp sets the speed and the schedule of running scale-ins, and waits until the stores that are leaving now are
// Tombstone. It creates no job: the limits expire soon after the process ends.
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

	o := &operation{Options: opts, name: throttle.FollowerPrefix + "speed " + string(opts.Speed)}

	return o.follow(ctx, r, nodes, isLeaving)
}

// SlowDown sets a window or a rate limit, which only a running process can apply. If a leaving store has no such
// process, SlowDown applies them itself until that store is Tombstone. Otherwise it returns after the change.
func SlowDown(ctx context.Context, r *reconcile.Reconciler, opts throttle.TuneOptions, runtime Runtime) error {
	sess := r.Session()

	nodes, err := throttle.FindActive(ctx, sess, change.OpTune, opts.Names)
	if err != nil {
		return err
	}

	unfollowed := throttle.FindUnfollowed(ctx, sess, session.StoreIDs(nodes))
	needsProcess := func(n topology.Node) bool { return n.Store.Leaving() && slices.Contains(unfollowed, n.Store.ID) }

	if !slices.ContainsFunc(nodes, needsProcess) {
		return throttle.Tune(ctx, r, opts)
	}

	if err := throttle.CheckRecord(sess, sess.Limits(ctx, sess.Snap)); err != nil {
		return err
	}

	flag := "window"
	if opts.Schedule.Rate > 0 {
		flag = "rate"
	}

	o := &operation{
		Options:       Options{Names: opts.Names, Schedule: opts.Schedule, Runtime: runtime},
		name:          throttle.FollowerPrefix + flag,
		restoresSpeed: opts.RestoresSpeed,
	}

	return o.follow(ctx, r, nodes, needsProcess)
}

// follow sets the schedule of all nodes, and applies the limits of the selected ones until they are Tombstone.
func (o *operation) follow(ctx context.Context, r *reconcile.Reconciler, nodes []topology.Node, isSelected func(topology.Node) bool) error {
	o.Target = job.Tombstone
	o.others = session.StoreIDs(lists.Without(nodes, isSelected))

	r.Note(o.Schedule.Describe())

	return o.run(ctx, r, lists.Where(nodes, isSelected))
}
