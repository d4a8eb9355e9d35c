package session

import (
	"context"
	"fmt"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/session/tiup"
	"ebb/internal/text/humanize"
	"ebb/pdclient/cluster"
	"ebb/topology"
	"ebb/topology/file"
)

// TiupBusyError reports a tiup command that is changing the cluster.
type TiupBusyError struct{ Command tiup.Command }

func (e *TiupBusyError) Error() string { return e.Command.String() + " is running" }

// CheckTiupIdle returns a [TiupBusyError] of the kind failure.Locked if a tiup command on this machine is changing
// the cluster, and another error if that is unknown.
func (sess *Session) CheckTiupIdle(ctx context.Context) error {
	if sess.File == nil || sess.File.ClusterDir() == "" {
		return nil
	}

	processes, err := sess.Env.ListTiup(ctx)
	if err != nil {
		return failure.Inconclusive.Wrap(fmt.Errorf("check whether tiup is running: %w", err),
			"run ebb as a user who can list the processes of this machine")
	}

	if command := tiup.FindCommand(processes, sess.File.ClusterDir()); command != nil {
		return failure.Locked.Wrap(&TiupBusyError{*command},
			"finish or cancel the tiup command, then run the same ebb command again")
	}

	return nil
}

// checkNotListedByTiup returns an error if removing the nodes from the session's file would leave one of them in the
// meta.yaml of the local tiup. The next tiup cluster reload would fail on that node.
func (sess *Session) checkNotListedByTiup(nodes []topology.Node) error {
	if isTiupFile := sess.File.Topology.ClusterName != ""; isTiupFile {
		return nil
	}

	names, _ := file.ClusterNames() // Tenants reports what cannot be read

	for _, name := range names {
		meta, err := file.LoadCluster(name)
		if err != nil || !sess.isSameCluster(meta.Topology) {
			continue
		}

		if listed := sess.findListed(meta.Topology, nodes); len(listed) > 0 {
			return failure.InvalidInput.Wrap(
				fmt.Errorf("tiup cluster %s also lists %s, but ebb would edit only %s; the next tiup cluster reload would fail",
					name, humanize.AbbreviateList(listed), sess.File.Path),
				"specify the cluster by name: %v", advice.Run(sess.Options.SameCommandOn(name)))
		}
	}

	return nil
}

// isSameCluster reports whether a topology has a PD or a live store of this cluster. The address of a dead store
// proves nothing, because another cluster can have reused it.
func (v *View) isSameCluster(other *topology.Topology) bool {
	isLive := func(n topology.Node) bool { return !n.Store.Gone() && v.Snap.Can(n.Store, cluster.Vote) }
	return other.SameCluster(v.Topology) || slices.ContainsFunc(topology.MatchStores(other, v.Snap.Stores).Nodes, isLive)
}

// findListed returns the IDs under which another topology of this cluster lists the nodes.
func (v *View) findListed(other *topology.Topology, nodes []topology.Node) (ids []string) {
	for _, listed := range topology.MatchStores(other, v.Snap.Stores).Nodes {
		isSame := func(n topology.Node) bool {
			hasSameID := n.Instance != nil && topology.SameAddress(n.Instance.ID, listed.Instance.ID)
			hasSameStore := n.Store != nil && listed.Store != nil && n.Store.ID == listed.Store.ID

			return hasSameID || hasSameStore
		}

		if slices.ContainsFunc(nodes, isSame) {
			ids = append(ids, listed.Instance.ID)
		}
	}

	return ids
}
