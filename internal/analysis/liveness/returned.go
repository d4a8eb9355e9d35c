package liveness

import (
	"ebb/internal/analysis/advice"
	"ebb/internal/text/humanize"
	"ebb/pdclient/cluster"
)

// DescribeReturnedStore describes a removed store that has rejoined the cluster. leaders is the number of leaders that
// the store itself reports.
func DescribeReturnedStore(s *cluster.Store, leaders int) string {
	text := s.String() + " was removed from the cluster, but has rejoined with its old data"
	if leaders > s.LeaderCount {
		text += ": it leads " + humanize.Plural(leaders, "Region") +
			" in parallel with the real leaders, and writes to it are lost"
	}

	return text
}

// RemovalAdvice returns how to remove a rejoined store. The store is fenced if it has leaders unknown
// to PD or has no Regions. Otherwise it is scaled in, so that PD migrates its Regions.
func RemovalAdvice(s *cluster.Store, leaders int, clusterArgs advice.ClusterArgs) advice.Advice {
	if leaders <= s.LeaderCount && s.RegionCount > 0 {
		return advice.CheckScaleIn(clusterArgs, s.ID)
	}

	return advice.CheckFence(clusterArgs, s.ID)
}
