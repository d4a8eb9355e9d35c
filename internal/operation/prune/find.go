package prune

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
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

		return canHaveData(sess.Snap, hosts, n.Store) && !hosts.Of(n.Store.ID).Destroyed
	}

	nodes := append(sess.Match(sess.Snap).All(), droppedByPD(sess.Snap, hosts)...)

	return slices.DeleteFunc(nodes, func(n topology.Node) bool { return !isCandidate(n) }), nil
}

// find is like FindUnremoved, but also finds a store with a deferred teardown by its ID after PD has
// dropped it. Without names it returns all candidates.
func find(ctx context.Context, sess *session.Session, jobs *reconcile.Jobs, names []string) ([]topology.Node, error) {
	if len(names) == 0 {
		return Candidates(ctx, sess)
	}

	hosts, err := sess.RemovedHosts(ctx)
	if err != nil {
		return nil, err
	}

	dropped := lists.Where(droppedByPD(sess.Snap, hosts), func(n topology.Node) bool {
		return slices.Contains(names, session.NodeName(n))
	})
	others := lists.Without(names, func(name string) bool { return slices.Contains(session.NodeNames(dropped), name) })

	nodes, err := FindUnremoved(ctx, sess, jobs, others)

	return append(nodes, dropped...), err
}

// FindUnremoved resolves names to nodes. It leaves out, with a note, the stores that have been removed.
func FindUnremoved(ctx context.Context, sess *session.Session, jobs *reconcile.Jobs, names []string) ([]topology.Node, error) {
	hosts, err := sess.RemovedHosts(ctx)
	if err != nil {
		return nil, err
	}

	match := sess.Match(sess.Snap)
	match.IncludeTombstones = true

	var present []string

	for _, name := range names {
		_, unknown := match.Select([]string{name})
		host, removed := hosts.FindRemoved(name)
		entry := findInJobs(jobs, name)

		switch {
		case unknown == nil, !removed && entry == nil: // SelectNodes reports an unknown name
			present = append(present, name)

		case removed:
			if _, err := strconv.ParseUint(name, 10, 64); err == nil {
				name = "store " + name
			}

			sess.Env.Notef("%s was removed by %s %s ago", name, host.Actor, humanize.Age(sess.Now().Sub(host.Since)))

		case slices.ContainsFunc(match.Nodes, func(n topology.Node) bool { return n.Instance.ID == entry.Node && n.Missing() }):
			present = append(present, entry.Node)

		case hosts.Of(entry.ID).ID != 0:
			sess.Env.Notef("%s was removed from the topology and from PD, but its host was not verified as clean", name)

		default:
			sess.Env.Notef("%s was removed, but not by ebb: it is in neither PD nor the topology", name)
		}
	}

	return sess.SelectNodes(match, present)
}

// findInJobs returns the newest entry for the removal of a store with an ID, node or host; nil if there is none.
func findInJobs(jobs *reconcile.Jobs, name string) *job.StoreSpec {
	for _, j := range slices.Backward(jobs.All) {
		for i, s := range j.Spec.Stores {
			if s.HasName(name) && s.Target == job.Removed && s.Cancelled == nil {
				return &j.Spec.Stores[i]
			}
		}
	}

	return nil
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

// canHaveData reports whether something of a removed store can be at its address.
func canHaveData(snap *cluster.Snapshot, hosts state.RemovedHosts, s *cluster.Store) bool {
	return !hosts.IsClean(s) && topology.Successor(snap.Stores, s) == nil
}
