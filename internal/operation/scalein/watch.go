package scalein

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/operation/drain"
	"ebb/internal/operation/prune"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Watch follows the named stores until they are Tombstone; without names, all that are leaving.
func Watch(ctx context.Context, r *reconcile.Reconciler, names []string, runtime Runtime) error {
	sess := r.Session()

	nodes, err := findLeaving(ctx, sess, names)
	if err != nil {
		return err
	}

	if len(nodes) == 0 {
		r.Reportf("no scale-in is running")

		unpruned := sess.FilterNodes(func(s *cluster.Store, _ time.Time) bool { return s.State == cluster.Tombstone })
		unpruned = slices.DeleteFunc(unpruned, func(n topology.Node) bool { return n.Instance == nil })

		if len(unpruned) > 0 {
			remindToPrune(ctx, r, session.StoreIDs(unpruned))
		}

		return nil
	}

	monitor, started := &drain.Monitor{Interval: runtime.Interval}, sess.Env.Now()

	err = r.Run(ctx, reconcile.Operation{
		Target:  job.Tombstone,
		Tasks:   []reconcile.Task{monitor.WaitForTombstone(job.Tombstone)},
		Timeout: runtime.Timeout,
		Resume:  resumeWatching(sess, nodes),
	}, nodes)
	if err == nil {
		reportTombstones(ctx, r, started)
	}

	return err
}

// findLeaving returns the named stores that are not Up; without names, all that are leaving.
func findLeaving(ctx context.Context, sess *session.Session, names []string) ([]topology.Node, error) {
	if len(names) == 0 {
		return sess.LeavingNodes(), nil
	}

	jobs, err := reconcile.LoadJobs(ctx, sess)
	if err != nil {
		return nil, err
	}

	nodes, err := prune.FindUnremoved(ctx, sess, jobs, names)
	if err != nil {
		return nil, err
	}

	if nodes, err = sess.FindStores(session.NodeNames(nodes)); err != nil {
		return nil, err
	}

	var leaving []topology.Node

	for _, n := range nodes {
		if n.Store.State != cluster.Up {
			leaving = append(leaving, n)
		} else if err = fmt.Errorf("%s is %s, not being scaled in", n.Store, n.Store.StateName); len(nodes) > 1 {
			sess.Env.Notef("%v", err)
		}
	}

	if len(leaving) == 0 && err != nil {
		start := advice.New("to start one, %v", advice.CheckScaleIn(sess.Flags, session.StoreIDs(nodes)...))
		return nil, failure.Refused.Wrap(fmt.Errorf("watch: %w", err), start.Line())
	}

	return leaving, nil
}

func watchCommand(sess *session.Session, nodes []topology.Node) advice.Command {
	return advice.Watch.On(sess.Flags).WithNodes(session.NodeNames(nodes)...)
}

func resumeWatching(sess *session.Session, nodes []topology.Node) advice.Advice {
	return advice.New("to resume: %v", watchCommand(sess, nodes))
}

// minReportedWait is how long a wait has to be for a report to show more than its last line.
const minReportedWait = time.Minute

// reportTombstones prints the next steps for the stores that have become Tombstone.
func reportTombstones(ctx context.Context, r *reconcile.Reconciler, started time.Time) {
	if sess := r.Session(); sess.Env.Now().Sub(started) >= minReportedWait {
		r.Reportf("details: %v", advice.Report.On(sess.Flags).With(advice.HTML("report.html")))
	}

	remindToPrune(ctx, r, r.Stores().In(job.Tombstone).IDs())
}

// remindToPrune advises pruning Tombstone stores soon, because tiup would wait for them to start. It names
// the job instead if another process is about to prune them.
func remindToPrune(ctx context.Context, r *reconcile.Reconciler, ids []cluster.StoreID) {
	teardowns := r.Session().RunningTeardowns(ctx)
	hasJob := func(id cluster.StoreID) bool { return teardowns[id].ID != "" }

	for _, id := range lists.Where(ids, hasJob) {
		r.Reportf("%v will prune store %d", teardowns[id], id)
	}

	rest := lists.Without(ids, hasJob)
	if len(ids) > 0 && len(rest) == 0 {
		return
	}

	r.Reportf("Before you restart the cluster, run: %v", advice.Prune.On(r.Session().Flags, rest...))
}
