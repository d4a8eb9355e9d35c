package drain

import (
	"context"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/observe/jobview"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// WatchCommand returns the command that follows the stores of nodes.
func WatchCommand(sess *session.Session, nodes []topology.Node) advice.Command {
	return advice.Watch.On(sess.ClusterArgs).WithNodes(session.NodeNames(nodes)...)
}

// AdviseWatching returns the advice for an interrupted wait that ebb watch can continue.
func AdviseWatching(sess *session.Session, nodes []topology.Node) advice.Advice {
	return advice.New("to resume: %v", WatchCommand(sess, nodes))
}

// minReportedWait is how long a wait has to be for a report to show more than its last line.
const minReportedWait = time.Minute

// ReportTombstones reports the stores that have become Tombstone, or have been removed since, and the next steps.
func ReportTombstones(ctx context.Context, r *reconcile.Reconciler, started time.Time) {
	drained := r.Stores().In(job.Tombstone)

	for _, stores := range lists.Groups(drained, func(s reconcile.Store) string { return string(r.Removal(s)) }) {
		r.Env().Resultf("%s %s", reconcile.Stores(stores).WithVerb(), r.Removal(stores[0]))
	}

	if sess := r.Session(); sess.Env.Now().Sub(started) >= minReportedWait {
		r.Env().NextStepf("for a report: %v", advice.Audit.On(sess.ClusterArgs, r.Stores().IDs()...).With(advice.HTML("report.html")))
	}

	if uncleaned := drained.Except(func(s reconcile.Store) bool { return r.Removal(s) == job.RemovalDone }); len(uncleaned) > 0 {
		RemindToPrune(ctx, r, uncleaned.IDs())
	}
}

// RemindToPrune advises pruning Tombstone stores soon, because tiup would wait for them to start. It names
// the job instead if another process is about to prune them, and the new store if one has taken their place.
func RemindToPrune(ctx context.Context, r *reconcile.Reconciler, ids []cluster.StoreID) {
	sess := r.Session()
	if !advice.Prune.On(sess.ClusterArgs).IsAvailable() {
		return
	}

	// The snapshot of the session is from before the wait.
	snap := sess.Snap
	if stores, _, err := sess.PD.Stores(ctx); err == nil {
		snap = snap.WithStores(stores)
	}

	works := jobview.Works(ctx, sess, snap)

	for _, rebuild := range works.Rebuilds(sess.ClusterArgs) {
		if slices.Contains(ids, rebuild.StoreID) && rebuild.NewStoreID == 0 {
			r.Env().Remarkf("%v", rebuild)
			r.Env().NextStepf("%v", rebuild.Advise(sess.ClusterArgs))
		}
	}

	var unpruned []cluster.StoreID

	for _, id := range ids {
		var successor *cluster.Store
		if old := snap.Store(id); old != nil {
			successor = topology.Successor(snap.Stores, old)
		}

		switch work := works[id]; {
		case successor != nil:
			r.Env().Remarkf("store %d has replaced store %d at its address, so there is nothing to prune", successor.ID, id)
		case work.IsPruning():
			r.Env().Remarkf("%s will prune store %d", work.DescribeJob(), id)
		case !work.Rebuilds:
			unpruned = append(unpruned, id)
		}
	}

	rest := adviseOnProtected(ctx, r, unpruned)
	if len(ids) > 0 && len(rest) == 0 {
		return
	}

	r.Env().NextStepf("before you restart the cluster, run: %v", works.Recommend(advice.Prune.On(sess.ClusterArgs, rest...), advice.Command.Advice))
}

// adviseOnProtected prints how to prune each store that needs an override, and returns the other stores.
func adviseOnProtected(ctx context.Context, r *reconcile.Reconciler, ids []cluster.StoreID) (rest []cluster.StoreID) {
	jobs, err := reconcile.LoadJobs(ctx, r.Session())
	if err != nil { // ebb prune reports a protection itself
		return ids
	}

	prune := job.Command{Intent: job.Intent{Operation: change.OpPrune}}

	for _, id := range ids {
		store := &job.StoreSpec{ID: id, Target: job.Removed}
		store.Protections = jobs.Protections.Of(store)

		blockers := prune.Blockers(store, job.Tombstone)
		if len(blockers) == 0 {
			rest = append(rest, id)
			continue
		}

		command := advice.Prune.On(r.Session().ClusterArgs, id).With(advice.Override(blockers.IDs()...))
		r.Env().Remarkf("store %d is still protected: %v", id, blockers)
		r.Env().NextStepf("to prune it before you restart the cluster, run: %v", command)
	}

	return rest
}
