// Package watch follows a scale-in that any tool has started. It needs no approval and creates no job.
package watch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/operation/drain"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Options configure [Run].
type Options struct {
	// Timeout ends the wait; 0 means never. Interval is the time between two polls of PD.
	Timeout, Interval time.Duration
}

// Run follows the named stores until they are Tombstone; without names, all that are leaving.
func Run(ctx context.Context, r *reconcile.Reconciler, names []string, opts Options) error {
	sess := r.Session()

	nodes, err := findLeaving(ctx, r, names)
	if err != nil {
		return err
	}

	if len(nodes) == 0 {
		if len(names) > 0 {
			r.Env().Resultf("no scale-in is running for the named stores")
		} else {
			r.Env().Resultf("no scale-in is running")
		}

		unpruned := sess.FilterNodes(func(s *cluster.Store, _ time.Time) bool { return s.State == cluster.Tombstone })
		unpruned = slices.DeleteFunc(unpruned, func(n topology.Node) bool { return n.Instance == nil })

		if len(unpruned) > 0 {
			drain.RemindToPrune(ctx, r, session.StoreIDs(unpruned))
		}

		return nil
	}

	monitor, started := &drain.Monitor{Interval: opts.Interval}, sess.Env.Now()

	err = r.Run(ctx, reconcile.Operation{
		Target:  job.Tombstone,
		Tasks:   []reconcile.Task{monitor.WaitForTombstone(job.Tombstone)},
		Timeout: opts.Timeout,
		Resume:  drain.AdviseWatching(sess, nodes),
	}, nodes)
	if err == nil {
		drain.ReportTombstones(ctx, r, started)
	}

	return err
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

	for _, n := range lists.Where(nodes, isUp) {
		r.NoteUnreached(job.StoreSpec{ID: n.Store.ID, Address: n.Store.Address}, errors.New("it was not being scaled in"))

		if len(nodes) > 1 {
			sess.Env.Notef("%s", describeUp(n))
		}
	}

	return selectLeaving(nodes, sess.ClusterArgs)
}

// selectLeaving returns the nodes that are not Up. It returns a refusal if there are nodes, and all are Up.
func selectLeaving(nodes []topology.Node, clusterArgs string) ([]topology.Node, error) {
	leaving := lists.Without(nodes, isUp)
	if len(leaving) == 0 && len(nodes) > 0 {
		start := advice.New("to start one, %v", advice.CheckScaleIn(clusterArgs, session.StoreIDs(nodes)...))
		return nil, failure.Refused.New("watch: "+describeUp(nodes[len(nodes)-1]), start.Line())
	}

	return leaving, nil
}

func isUp(n topology.Node) bool { return n.Store.State == cluster.Up }

func describeUp(n topology.Node) string {
	return fmt.Sprintf("%s is %s, not being scaled in", n.Store, n.Store.StateName)
}
