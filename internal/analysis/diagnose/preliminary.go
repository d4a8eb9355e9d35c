package diagnose

import (
	"cmp"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/liveness"
	"ebb/pdclient/cluster"
)

// HasFaultyStores reports whether PD shows a store that is silent or partitioned, or whose disk may hang.
func HasFaultyStores(snap *cluster.Snapshot) bool {
	return snap.With(cluster.Silent) != nil || snap.With(cluster.CutOff) != nil ||
		slices.ContainsFunc(snap.Stores, func(s cluster.Store) bool { return s.CanHang(snap.ReadAt) })
}

// Preliminary summarizes evidence that comes from PD and short probes, most severe fault first. It returns at least
// one line. It gives no advice and rules nothing out, because the hosts and longer probes can still
// contradict PD.
func Preliminary(ev *Evidence) (lines []string) {
	a := newAnalyzer(ev)

	if slow := a.all.filter(func(s *cluster.Store) bool { return s.CanHang(ev.ReadAt) }); slow != nil {
		lines = append(lines, slow.format("%s {is|are} overloaded, or {its disk|their disks} may hang"))
	}

	var problems []string
	var named []cluster.StoreID

	for _, f := range Run(ev).Causes {
		if (f.Result == problem || f.Name == UnconfirmedName) && len(problems) < maxListed {
			problems, named = append(problems, f.Summary), append(named, f.Stores...)
		}
	}

	lines = append(problems, lines...)

	if rest := ev.nonVotingStores().without(ev.stores(named...)); len(rest) > 0 {
		slices.SortFunc(rest, func(a, b *cluster.Store) int { return cmp.Compare(a.ID, b.ID) })
		lines = append(lines, rest.format("%s {is|are} disconnected"))
	}

	if lines == nil {
		return []string{"no cause found so far; the other checks are still running"}
	}

	return lines
}

// DescribeProcess returns the result of inspecting the host of one silent store, without advice. It
// returns "" if no inspection was attempted.
func DescribeProcess(id cluster.StoreID, p liveness.Process) string {
	hosts := map[cluster.StoreID]liveness.Process{id: p}
	if explained := liveness.ExplainSilentStores(hosts, advice.ClusterArgs{}); len(explained) > 0 {
		return explained[0].Summary
	}

	return liveness.DescribeInspectionErrors(hosts)
}
