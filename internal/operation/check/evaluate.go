package check

import (
	"context"
	"errors"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/loss"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/observe/evidence"
	"ebb/internal/observe/jobview"
	"ebb/internal/observe/probe"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// EvaluateOptions are the options of EvaluateStores.
type EvaluateOptions struct {
	// CheckNetwork also verifies that the surviving stores can reach each other.
	CheckNetwork bool
	// Hosts are the machines that are lost as a whole, with their PD members and other services. Their
	// stores must be among the nodes.
	Hosts []string
}

// EvaluateStores reports whether the nodes can be scaled in together, and whether the cluster survives
// their sudden loss. Both results come from one scan of their Regions. It changes nothing.
func EvaluateStores(
	ctx context.Context, sess *session.Session, nodes []topology.Node, opts EvaluateOptions,
) (*Assessment, error) {
	if len(nodes) == 0 {
		report := newStorelessReport(sess)
		report.Loss.addMachines(ctx, sess, opts.Hosts)

		return report, nil
	}

	// The check parses the file twice, which takes about as long as PD needs to count its Regions.
	topologyErr := make(chan error, 1)
	go func() { topologyErr <- checkTopology(sess, nodes) }()

	ids := session.StoreIDs(nodes)
	snap := liveness.WeighProcesses(sess.Snap, probe.InspectSilentStores(ctx, sess, sess.Snap))
	losses, add := loss.NewSummary(snap, ids, cluster.EvaluateSuddenLoss)

	ev, err := evidence.Collect(ctx, sess, sess.Snap, diagnose.CollectOptions{Stores: ids, Preflight: true, Each: add})
	if err != nil {
		return nil, err
	}

	if text, failed := ev.Unread[diagnose.FieldRegions]; failed {
		losses.Err = errors.New(text)
	} else if text, failed := ev.Unread[diagnose.FieldRegionGaps]; failed && losses.Lost == 0 {
		losses.Err = failure.WithHint(
			errors.New(text),
			"run the command again in a minute: the stores need time to report their Regions to a new PD leader",
		)
	}

	losses.ResolveUnsized(ctx, sess.Snap, sess.PD.ReportedEmpty)

	if opts.CheckNetwork {
		losses.PossiblyPartitioned = probe.PartitionedStores(ctx, sess, sess.Snap, losses.RequiredStores())
	}

	tables := evidence.TableNames(ctx, sess, losses.Tables())

	req := evidence.NewRequest(ctx, sess, nodes)
	req.TopologyErr = <-topologyErr

	report := newReport(sess.Snap, diagnose.Run(ev), losses, tables, req)
	report.Cancellations = readCancellations(ctx, sess, nodes)
	report.Rebuilds = lists.Where(jobview.Works(ctx, sess, sess.Snap).Rebuilds(sess.ClusterArgs), func(r advice.RebuildStatus) bool {
		return slices.Contains(ids, r.StoreID) || slices.Contains(ids, r.NewStoreID)
	})

	if len(opts.Hosts) > 0 {
		report.Loss.addMachines(ctx, sess, opts.Hosts)
	}

	return report, nil
}

// RankOptions are the options of RankStores.
type RankOptions struct {
	// MaxSetSize is the size of the largest set of stores to recommend.
	MaxSetSize int
	// All evaluates every store. Otherwise, in a large cluster, one store represents all similar ones.
	All bool
}

// RankStores evaluates the scale-in of each node alone, and then of growing sets of nodes. It changes
// nothing.
func RankStores(
	ctx context.Context, sess *session.Session, nodes []topology.Node, opts RankOptions,
) (*Choice, error) {
	effective := *sess.Snap
	effective.Limits = sess.Limits(ctx, sess.Snap).EffectiveLimits(sess.Snap.Limits)
	restored := sess.IsAwaitingResume(ctx, sess.Snap)

	evaluate := func(sets [][]cluster.StoreID) ([]*diagnose.Report, error) {
		// With three replicas, the Region lists of a third of the stores are as long as the full list. For
		// fewer stores it is cheaper to list Regions per store.
		all := sess.AllRegions(ctx)
		if 3*len(sets) < len(nodes) {
			all = nil
		}

		each, err := diagnose.CollectEach(ctx, sess.PD, all, &effective, sets)

		return lists.Map(each, func(ev *diagnose.Evidence) *diagnose.Report {
			ev.Restored = restored
			evidence.Describe(ctx, sess, ev)

			return diagnose.Run(ev)
		}), err
	}

	choice, err := choose(sess.Snap, evidence.NewRequest(ctx, sess, nodes), opts.MaxSetSize, opts.All, evaluate)
	if err != nil {
		return nil, err
	}

	if len(choice.Best) > 0 {
		best := lists.Where(nodes, func(n topology.Node) bool { return n.Store.ID == choice.Best[0].Stores[0].ID })
		choice.TopologyErr = checkTopology(sess, best)
		choice.Cancellations = readCancellations(ctx, sess, best)
	}

	return choice, nil
}

// checkTopology returns the error with which a scale-in of the nodes would refuse to edit the topology.
func checkTopology(sess *session.Session, nodes []topology.Node) error {
	if sess.File == nil {
		return nil
	}

	if err := sess.File.CheckScaleOut(); err != nil {
		return err
	}

	return sess.CheckEditable(nodes, false)
}

// readCancellations returns the cancellations that a scale-in of the nodes would have to override.
func readCancellations(ctx context.Context, sess *session.Session, nodes []topology.Node) (found job.Protections) {
	jobs, err := reconcile.LoadJobs(ctx, sess)
	if err != nil { // ebb scale-in reports a cancellation itself
		return nil
	}

	for _, id := range session.StoreIDs(nodes) {
		found = append(found, lists.Where(jobs.Protections.Of(&job.StoreSpec{ID: id}), job.Protection.IsCancellation)...)
	}

	return found
}
