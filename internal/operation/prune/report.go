package prune

import (
	"context"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/reconcile"
	"ebb/internal/observe/probe"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/topology"
)

// reportNothingToPrune explains why PD still lists Tombstone stores, and what else a scale-in may have
// left.
func (pr *Pruner) reportNothingToPrune(p *reconcile.Pass, whyListed advice.Advice) {
	if len(pr.Options.Names) > 0 || pr.Unattended { // a scale-in always names its stores
		p.Session.Env.Resultf("nothing to prune for the named stores")
	} else {
		p.Session.Env.Resultf("nothing to prune: no node in the topology is Tombstone")
	}

	if !whyListed.IsZero() {
		p.Session.Env.Remarkf("%s", whyListed)
	}
}

// reportLeavingNodes names the stores that a prune of all Tombstone stores has left out, because they are still Offline.
func reportLeavingNodes(r *reconcile.Reconciler) {
	sess := r.Session()

	for _, n := range sess.LeavingNodes() {
		sess.Env.Remarkf("%s was not pruned: it is still Offline, with %s left", n.Store, humanize.Plural(n.Store.RegionCount, "Region"))
	}

	if len(sess.LeavingNodes()) > 0 {
		sess.Env.NextStepf("to wait until the migration has ended: %v", advice.Watch.On(sess.ClusterArgs))
	}
}

// reportUnknownNodes names the nodes that a prune of all Tombstone stores has left out, because PD has no
// record of them.
func reportUnknownNodes(ctx context.Context, r *reconcile.Reconciler, pruned []topology.Node) {
	sess := r.Session()

	var unmarked []topology.Node

	for _, n := range sess.Match(sess.Snap).Nodes {
		wasPruned := slices.ContainsFunc(pruned, func(p topology.Node) bool { return p.Name() == n.Name() })
		if !n.Missing() || wasPruned {
			continue
		}

		if n.Instance.Offline {
			r.Env().NextStepf("%s was scaled in, and PD no longer has a record of it; to prune it: %v",
				n.Instance.ID, advice.Prune.On(sess.ClusterArgs).WithNodes(n.Instance.ID))
		} else {
			unmarked = append(unmarked, n)
		}
	}

	if len(unmarked) > 0 {
		r.Env().Remarkf("skipped, in the topology but not in PD (to prune, specify with -N): %s",
			humanize.AbbreviateList(session.NodeNames(unmarked)))
		explainUnjoinedNodes(ctx, r, unmarked)
	}
}

// explainUnjoinedNodes reports the last fatal error of each node that has not joined the cluster. Pruning the node
// deletes its log.
func explainUnjoinedNodes(ctx context.Context, r *reconcile.Reconciler, nodes []topology.Node) {
	for _, n := range probe.InspectUnjoinedNodes(ctx, r.Session(), nodes) {
		if line := n.Process.FatalLine(); line != "" {
			r.Env().Notef("%s has not joined the cluster; the last fatal line of its log: %s", n.Address, line)
		}
	}
}
