// Package watch follows a scale-in that any tool has started. It needs no approval and creates no job.
package watch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/loss"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/observe/jobview"
	"ebb/internal/operation/drain"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/operators"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Options configure [Run].
type Options struct {
	// Timeout ends the wait; 0 means never. Interval is the time between two polls of PD.
	Timeout, Interval time.Duration
	// Reporter must be set.
	Reporter Reporter
}

// A Reporter shows the state of the cluster if there is nothing to follow.
type Reporter interface {
	// ConcludeRepair begins the last lines with the missing replicas and the unfinished rebuilds. Both can be nil.
	ConcludeRepair(*loss.Replicas, []advice.RebuildStatus)
}

// Run follows the named stores until they are Tombstone. Without names, it follows stores until none is leaving or
// queued, and succeeds only if the cluster then needs no attention.
func Run(ctx context.Context, r *reconcile.Reconciler, names []string, opts Options) error {
	w := &watcher{Options: opts, r: r, names: names, started: r.Env().Now()}

	if len(names) > 0 || len(r.Session().LeavingNodes()) == 0 { // a leaving store can be followed without the jobs
		if err := w.loadJobs(ctx); err != nil {
			return err
		}
	}

	for {
		if err := w.awaitJobs(ctx); err != nil {
			return err
		}

		nodes, err := findLeaving(ctx, r, names)
		if err != nil && failure.KindOf(err) != failure.Refused {
			return err
		}

		if len(nodes) == 0 {
			return w.conclude(ctx, err)
		}

		if err := w.follow(ctx, nodes); err != nil {
			return err
		}

		if len(names) > 0 {
			drain.ReportTombstones(ctx, r, w.started)
			return nil
		}

		if err := w.refreshAfter(ctx, 0); err != nil {
			return err
		}
	}
}

// A watcher is one run of watch.
type watcher struct {
	Options
	r       *reconcile.Reconciler
	names   []string
	started time.Time
	// jobs are the unfinished jobs.
	jobs []jobview.JobView
}

// follow waits until the stores of nodes are Tombstone.
func (w *watcher) follow(ctx context.Context, nodes []topology.Node) error {
	monitor := &drain.Monitor{Interval: w.Interval}
	op := reconcile.Operation{
		Target: job.Tombstone,
		Tasks:  []reconcile.Task{monitor.WaitForTombstone(job.Tombstone)},
		Resume: drain.AdviseWatching(w.r.Session(), nodes),
	}

	if w.Timeout > 0 {
		op.Timeout = max(w.Timeout-w.r.Env().Now().Sub(w.started), time.Nanosecond)
	}

	return w.r.Run(ctx, op, nodes)
}

func (w *watcher) loadJobs(ctx context.Context) (err error) {
	sess := w.r.Session()
	w.jobs, _, err = jobview.Load(ctx, sess, sess.Limits(ctx, sess.Snap))

	return err
}

// findQueued returns a store that a job in the given state has yet to start, or nil. Without names, stores count only
// while none is leaving. With names, only their rebuilds count.
func (w *watcher) findQueued(state string) (*jobview.JobView, *jobview.StoreView) {
	sess := w.r.Session()
	named, _ := sess.FindNodes(w.names) // findLeaving reports a wrong name
	isIdle := len(w.names) == 0 && len(sess.LeavingNodes()) == 0

	for _, j := range w.jobs {
		for _, s := range j.Stores {
			isNamedRebuild := len(w.names) > 0 && s.Rebuild && s.Phase == job.Pending && slices.Contains(session.NodeNames(named), s.Key())

			// The store is Offline if it has started after the snapshot.
			if j.State == state && s.IsRemaining() && !s.Phase.HasReached(job.Tombstone) && (isIdle || isNamedRebuild) {
				return &j, &s
			}
		}
	}

	return nil, nil
}

// reportInterval is the time between two lines about a wait for a job.
const reportInterval = 5 * time.Minute

// awaitJobs waits while another process runs a job that has yet to start a store.
func (w *watcher) awaitJobs(ctx context.Context) error {
	for reportedAt := (time.Time{}); ; {
		running, queued := w.findQueued(jobview.Running)
		if running == nil {
			return nil
		}

		sess := w.r.Session()

		if now := sess.Env.Now(); now.Sub(reportedAt) >= reportInterval {
			reportedAt = now
			wait := fmt.Sprintf("waiting for job %s (run by %s) to take %s offline", running.ID, running.RunBy, &queued.StoreSpec)

			for _, text := range append(countReplicas(ctx, sess).Describe(), wait) {
				sess.Env.Progressf("%s", text)
			}
		}

		if w.isTimedOut() {
			w.Reporter.ConcludeRepair(countReplicas(ctx, sess), jobview.Works(ctx, sess, sess.Snap).Rebuilds(sess.ClusterArgs))
			return failure.InProgress.New("timed out; job "+running.ID+" continues", "to resume: %v", advice.Watch.On(sess.ClusterArgs))
		}

		if err := w.refreshAfter(ctx, w.Interval); err != nil {
			return err
		}
	}
}

func (w *watcher) isTimedOut() bool {
	return w.Timeout > 0 && w.r.Env().Now().Sub(w.started) >= w.Timeout
}

// refreshAfter reads the cluster and its jobs after a delay. Like the reconciler, it retries during an outage of PD.
func (w *watcher) refreshAfter(ctx context.Context, delay time.Duration) error {
	env, resume := w.r.Env(), advice.Watch.On(w.r.Session().ClusterArgs)

	for deadline := env.Now().Add(reconcile.ContactTimeout); ; delay = w.Interval {
		_ = env.Sleep(ctx, delay) // an interrupt also fails the read

		err := w.r.Reload(ctx)
		if err == nil {
			err = w.loadJobs(ctx)
		}

		switch {
		case ctx.Err() != nil:
			return failure.InProgress.New("interrupted; this stops no job", "to resume: %v", resume)
		case err == nil, errors.Is(err, pdclient.ErrOtherCluster), env.Now().After(deadline):
			return err
		case w.isTimedOut():
			return failure.InProgress.New("timed out; PD does not respond, so the state of the jobs is unknown", "to resume: %v", resume)
		}

		env.ProgressOnce("no response from PD; retrying: %s", err)
	}
}

// countReplicas returns nil if no store has failed.
func countReplicas(ctx context.Context, sess *session.Session) *loss.Replicas {
	if loss.FailedStores(sess.Snap) == nil {
		return nil
	}

	return diagnose.CountReplicas(ctx, sess.PD, sess.Snap)
}

// conclude ends a watch that has nothing left to follow. refusal is set if the named stores are Up.
func (w *watcher) conclude(ctx context.Context, refusal error) error {
	sess, err, result := w.r.Session(), refusal, "no scale-in is running for the named stores"
	replicas, works := countReplicas(ctx, sess), jobview.Works(ctx, sess, sess.Snap)
	w.Reporter.ConcludeRepair(replicas, works.Rebuilds(sess.ClusterArgs))

	if len(w.names) == 0 {
		err, result = checkRegions(ctx, sess, replicas), "no scale-in is running"
	}

	switch interrupted, queued := w.findQueued(jobview.Interrupted); {
	case failure.KindOf(err) == failure.Refused && sess.RestoreNotes() != nil: // PD may not know of a scale-in yet
		err = failure.InProgress.New("watch: PD was restored, and no scale-in runs until it is resumed", "")
	case len(w.names) == 0 && interrupted != nil && failure.KindOf(err) != failure.Refused:
		err = failure.InProgress.New(fmt.Sprintf("watch: job %s was interrupted before it took %s offline", interrupted.ID, &queued.StoreSpec),
			"%v", interrupted.NextStep)
	case err != nil && (refusal == nil || len(replicas.UnrepairedStores(sess.Snap)) > 0):
		err = failure.AddHint(err, "to find the cause, and what to do: %v", advice.Diagnose.On(sess.ClusterArgs))
	}

	if len(w.r.Stores()) > 0 {
		drain.ReportTombstones(ctx, w.r, w.started)
		return err
	}

	if err != nil {
		return err
	}

	sess.Env.Resultf("%s", result)

	unpruned := sess.FilterNodes(func(s *cluster.Store, _ time.Time) bool { return s.State == cluster.Tombstone && !works[s.ID].Rebuilds })
	unpruned = slices.DeleteFunc(unpruned, func(n topology.Node) bool { return n.Instance == nil })

	if len(unpruned) > 0 {
		drain.RemindToPrune(ctx, w.r, session.StoreIDs(unpruned))
	}

	return nil
}

// checkRegions returns an error if Regions need attention, or may need it, so that nobody takes the cluster for healthy.
func checkRegions(ctx context.Context, sess *session.Session, replicas *loss.Replicas) error {
	stats, err := sess.PD.RegionStats(ctx)

	switch failed := replicas.UnrepairedStores(sess.Snap); {
	case len(failed) > 0:
		return failure.Refused.New("watch: no scale-in is running for the failed "+cluster.StoresText(failed), "")
	case replicas.HasOutage():
		return failure.Refused.New("watch: Regions have no majority", "")
	case err != nil:
		return failure.Inconclusive.Wrap(fmt.Errorf("watch: count the peers of each store: %w", err), "")
	case len(operators.RemovedStores(stats, sess.Snap.Stores)) > 0:
		return failure.Refused.New("watch: Regions have peers on a store that is Tombstone or unknown to PD", "")
	case replicas.IsInconclusive():
		return failure.Inconclusive.New("watch: could not confirm that the Regions have enough live replicas", "")
	}

	return nil
}

// findLeaving returns the named stores that are not Up. Without names, it returns the leaving stores and, if there are
// any, those that were followed earlier, so that the result names them.
func findLeaving(ctx context.Context, r *reconcile.Reconciler, names []string) ([]topology.Node, error) {
	sess := r.Session()
	isWatched := func(s *cluster.Store, _ time.Time) bool {
		return s.Leaving() || slices.Contains(r.Stores().IDs(), s.ID)
	}

	switch {
	case len(names) == 0 && len(sess.LeavingNodes()) == 0:
		return nil, nil
	case len(names) == 0:
		return sess.FilterNodes(isWatched), nil
	}

	jobs, err := reconcile.LoadJobs(ctx, sess)
	if err != nil {
		return nil, err
	}

	nodes, err := r.FindUnremovedStores(ctx, jobs, names)
	if err != nil {
		return nil, err
	}

	nodes = session.PreferReplaced(nodes, names)

	for _, n := range lists.Where(nodes, isUp) {
		r.NoteUnreached(job.StoreSpec{ID: n.Store.ID, Address: n.Store.Address}, errors.New("it was not being scaled in"))

		if len(nodes) > 1 {
			sess.Env.Notef("%s", describeUp(n))
		}
	}

	return selectLeaving(nodes, sess.ClusterArgs)
}

// selectLeaving returns the nodes that are not Up. It returns a refusal if there are nodes, and all are Up.
func selectLeaving(nodes []topology.Node, clusterArgs advice.ClusterArgs) ([]topology.Node, error) {
	leaving := lists.Without(nodes, isUp)
	if len(leaving) == 0 && len(nodes) > 0 {
		start := advice.New("to start one, %v", advice.CheckScaleIn(clusterArgs, session.StoreIDs(nodes)...))
		return nil, failure.Refused.New("watch: "+describeUp(nodes[len(nodes)-1]), "%v", start)
	}

	return leaving, nil
}

func isUp(n topology.Node) bool { return n.Store.State == cluster.Up }

func describeUp(n topology.Node) string {
	return fmt.Sprintf("%s is %s, not being scaled in", n.Store, n.Store.StateName)
}
