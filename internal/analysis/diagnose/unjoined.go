package diagnose

import (
	"slices"

	"ebb/pdclient/cluster"
)

// checkUnjoinedNodes reports the nodes that PD has refused, or that have never started.
func checkUnjoinedNodes(a *analyzer) {
	switch {
	case a.Nodes == nil:
		a.skip(noTopology)
	case a.Unjoined == nil:
		a.skip("the hosts were not inspected")
	case a.Restored:
		a.skip("PD was restored, and may still lack stores")
	default:
		hasUnlisted := slices.ContainsFunc(a.all, func(s *cluster.Store) bool { return !s.Gone() && a.topologyNode(s) == nil })
		hasForgotten := slices.ContainsFunc(a.Stats.StoresWithPeers(), func(id cluster.StoreID) bool { return a.Store(id) == nil })

		for _, n := range a.Unjoined {
			if (hasUnlisted || hasForgotten) && n.Process.FatalLine() == "" { // it can be that store, which another cause reports
				continue
			}

			explained := n.Explain(a.clusterArgs())
			a.report(explained.Result, "%s", explained.Summary).withAdvice(explained.Remediation).Evidence = explained.Evidence
		}
	}
}
