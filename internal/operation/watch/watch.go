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

// Run follows the named stores until they are Tombstone. Without names, it follows stores until none is leaving.
func Run(ctx context.Context, r *reconcile.Reconciler, names []string, opts Options) error {
	started := r.Env().Now()

	if len(names) > 0 || len(r.Session().LeavingNodes()) == 0 {
		if err := awaitFence(ctx, r, names, opts); err != nil {
			return err
		}
	}

	nodes, err := findLeaving(ctx, r, names)
	if err != nil && failure.KindOf(err) != failure.Refused {
		return err
	}

	if len(nodes) == 0 {
		return reportIdle(ctx, r, names, opts.Reporter, err)
	}

	for len(nodes) > 0 {
		monitor := &drain.Monitor{Interval: opts.Interval}
		op := reconcile.Operation{
			Target: job.Tombstone,
			Tasks:  []reconcile.Task{monitor.WaitForTombstone(job.Tombstone)},
			Resume: drain.AdviseWatching(r.Session(), nodes),
		}

		if opts.Timeout > 0 {
			op.Timeout = max(opts.Timeout-r.Env().Now().Sub(started), time.Nanosecond)
		}

		if err := r.Run(ctx, op, nodes); err != nil {
			return err
		}

		if len(names) > 0 {
			break
		}

		nodes = addNewlyLeaving(ctx, r)
	}

	drain.ReportTombstones(ctx, r, started)

	return nil
}

// addNewlyLeaving returns the stores that were followed, together with those that have started to leave meanwhile. It
// returns nil if there is no new one, or if PD does not respond.
func addNewlyLeaving(ctx context.Context, r *reconcile.Reconciler) []topology.Node {
	stores, _, err := r.Session().PD.Stores(ctx)
	if err != nil || len(cluster.FilterStores(stores, (*cluster.Store).Leaving)) == 0 || r.Reload(ctx) != nil {
		return nil
	}

	followed := r.Stores().IDs()

	return r.Session().FilterNodes(func(s *cluster.Store, _ time.Time) bool { return s.Leaving() || slices.Contains(followed, s.ID) })
}

// awaitFence waits while another process rebuilds a store that is still Up. With names, it waits only for those stores.
func awaitFence(ctx context.Context, r *reconcile.Reconciler, names []string, opts Options) error {
	sess := r.Session()
	named, _ := sess.FindNodes(names) // findLeaving reports a wrong name

	isAwaitingFence := func(rebuild advice.RebuildStatus) bool {
		s := sess.Snap.Store(rebuild.StoreID)
		isSelected := len(names) == 0 || slices.Contains(session.NodeNames(named), rebuild.StoreID.String())

		return isSelected && rebuild.RunBy != "" && sess.Snap.Has(s, cluster.Silent) && s.State == cluster.Up
	}

	var rebuilds []advice.RebuildStatus

	for started, isFirst := sess.Env.Now(), true; ; isFirst = false {
		if works := jobview.Works(ctx, sess, sess.Snap); works != nil { // otherwise the last read of the jobs counts
			rebuilds = works.Rebuilds(sess.ClusterArgs)
		}

		if rebuilds = lists.Where(rebuilds, isAwaitingFence); len(rebuilds) == 0 {
			return nil
		}

		if isFirst {
			for _, text := range append(countReplicas(ctx, sess).Describe(), rebuilds[0].String()) {
				sess.Env.Progressf("%s", text)
			}
		}

		hint := rebuilds[0].Advise(sess.ClusterArgs)
		isTimedOut := func() bool { return opts.Timeout > 0 && sess.Env.Now().Sub(started) >= opts.Timeout }

		if isTimedOut() {
			opts.Reporter.ConcludeRepair(countReplicas(ctx, sess), rebuilds)
			return failure.InProgress.New("timed out; the rebuild continues", "%v", hint)
		}

		switch err := refreshAfter(ctx, r, opts.Interval, isTimedOut); {
		case ctx.Err() != nil:
			return failure.InProgress.New("interrupted; this does not stop the rebuild", "%v", hint)
		case err != nil && isTimedOut():
			return failure.InProgress.New("timed out; PD does not respond, so the state of the rebuild is unknown", "%v", hint)
		case err != nil:
			return err
		}

		sess = r.Session()
	}
}

// refreshAfter reads the cluster after interval. Like the reconciler, it retries during an outage of PD.
func refreshAfter(ctx context.Context, r *reconcile.Reconciler, interval time.Duration, isTimedOut func() bool) error {
	for deadline := r.Env().Now().Add(reconcile.ContactTimeout); ; {
		if err := r.Env().Sleep(ctx, interval); err != nil {
			return err
		}

		err := r.Refresh(ctx)
		if err == nil || ctx.Err() != nil || errors.Is(err, pdclient.ErrOtherCluster) || isTimedOut() || r.Env().Now().After(deadline) {
			return err
		}

		r.Env().ProgressOnce("no response from PD; retrying: %s", err)
	}
}

// countReplicas returns nil if no store has failed.
func countReplicas(ctx context.Context, sess *session.Session) *loss.Replicas {
	if loss.FailedStores(sess.Snap) == nil {
		return nil
	}

	return diagnose.CountReplicas(ctx, sess.PD, sess.Snap)
}

// reportIdle ends a watch that has nothing to follow. refusal is set if the named stores are Up. Without names, it
// returns an error if Regions have lacked replicas for a minute, so that nobody takes the cluster for healthy.
func reportIdle(ctx context.Context, r *reconcile.Reconciler, names []string, reporter Reporter, refusal error) error {
	sess := r.Session()
	replicas, works := countReplicas(ctx, sess), jobview.Works(ctx, sess, sess.Snap)
	reporter.ConcludeRepair(replicas, works.Rebuilds(sess.ClusterArgs))

	needsAttention := replicas.IsLacking() && len(replicas.FailedStores) > 0 && replicas.RecentSilence == 0
	hint := advice.New("to find the cause, and what to do: %v", advice.Diagnose.On(sess.ClusterArgs))

	switch {
	case refusal != nil && needsAttention:
		return failure.AddHint(refusal, "%v", hint)
	case refusal != nil:
		return refusal
	case len(names) > 0:
		r.Env().Resultf("no scale-in is running for the named stores")
	case needsAttention:
		return failure.Refused.New("watch: no scale-in is running for the failed "+cluster.StoresText(replicas.FailedStores), "%v", hint)
	default:
		r.Env().Resultf("no scale-in is running")
	}

	unpruned := sess.FilterNodes(func(s *cluster.Store, _ time.Time) bool { return s.State == cluster.Tombstone && !works[s.ID].Rebuilds })
	unpruned = slices.DeleteFunc(unpruned, func(n topology.Node) bool { return n.Instance == nil })

	if len(unpruned) > 0 {
		drain.RemindToPrune(ctx, r, session.StoreIDs(unpruned))
	}

	return nil
}

// findLeaving returns the named stores that are not Up; without names, all that are leaving.
func findLeaving(ctx context.Context, r *reconcile.Reconciler, names []string) ([]topology.Node, error) {
	sess := r.Session()
	if len(names) == 0 {
		return sess.LeavingNodes(), nil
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
