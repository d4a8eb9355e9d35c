package prune

import (
	"context"
	"maps"
	"slices"

	"ebb/internal/engine/reconcile"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Candidates returns the stores that are Tombstone or dropped by PD, and can still have data on a host.
func Candidates(ctx context.Context, sess *session.Session) ([]topology.Node, error) {
	hosts, err := sess.RemovedHosts(ctx)
	if err != nil {
		return nil, err
	}

	isCandidate := func(n topology.Node) bool {
		switch {
		case n.Store == nil || !n.Store.Gone():
			return false
		case n.Instance != nil: // its node is still to be removed
			return true
		}

		return canHaveData(sess.Snap, hosts, n.Store) && !hosts.Of(n.Store.ID).Abandoned
	}

	nodes := append(sess.Match(sess.Snap).All(), droppedByPD(sess.Snap, hosts)...)

	return lists.Where(nodes, isCandidate), nil
}

// find is like Reconciler.FindUnremoved, but also finds a store with a deferred teardown by its ID after PD has
// dropped it. Without names it returns all candidates.
func find(ctx context.Context, r *reconcile.Reconciler, jobs *reconcile.Jobs, names []string) ([]topology.Node, error) {
	sess := r.Session()

	if len(names) == 0 {
		return Candidates(ctx, sess)
	}

	hosts, err := sess.RemovedHosts(ctx)
	if err != nil {
		return nil, err
	}

	dropped := lists.Where(droppedByPD(sess.Snap, hosts), func(n topology.Node) bool {
		isListed := sess.Topology.Instance(hosts.Of(n.Store.ID).Node) != nil // FindUnremoved returns its node
		return slices.Contains(names, session.NodeName(n)) && !isListed
	})
	others := lists.Without(names, func(name string) bool { return slices.Contains(session.NodeNames(dropped), name) })

	nodes, err := r.FindUnremoved(ctx, jobs, others)

	return append(nodes, dropped...), err
}

// droppedByPD returns the stores with a deferred teardown that PD no longer has a record of.
func droppedByPD(snap *cluster.Snapshot, hosts state.RemovedHosts) []topology.Node {
	var nodes []topology.Node

	for _, key := range slices.Sorted(maps.Keys(hosts)) {
		h := hosts[key]
		s := &cluster.Store{ID: h.ID, Address: h.Address, State: cluster.Tombstone, StateName: cluster.StateTombstone}
		isLocated := h.ID != 0 && h.Instance != nil && h.Instance.DeployDir != ""

		if isLocated && snap.Store(h.ID) == nil && canHaveData(snap, hosts, s) {
			nodes = append(nodes, topology.Node{Store: s})
		}
	}

	return nodes
}

// canHaveData reports whether the host of a removed store can still have its files.
func canHaveData(snap *cluster.Snapshot, hosts state.RemovedHosts, s *cluster.Store) bool {
	return !hosts.IsClean(s) && topology.Successor(snap.Stores, s) == nil
}
