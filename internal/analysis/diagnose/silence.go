package diagnose

import (
	"cmp"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/placement"
	"ebb/internal/text/humanize"
	"ebb/pdclient/cluster"
)

// UnconfirmedName is the name of the cause that reports stores which PD shows as dead, but which may serve.
const UnconfirmedName = "no-contact-with-pd"

// startingSummary is the format that describes stores with cluster.DoubtStarting. It promises no heartbeat,
// because PD's record of a store in a crash loop looks the same.
const startingSummary = "%s {has|have} restarted, and {has|have} sent no heartbeat since"

// splitUnconfirmed returns those of the stores that are cluster.Unconfirmed: the ones whose heartbeats are overdue,
// and the ones that have just started.
func splitUnconfirmed(snap *cluster.Snapshot, stores storeList) (overdue, starting storeList) {
	stores = stores.filter(func(s *cluster.Store) bool { return snap.Has(s, cluster.Unconfirmed) })
	slices.SortFunc(stores, func(a, b *cluster.Store) int { return cmp.Compare(a.ID, b.ID) })
	starting = stores.filter(func(s *cluster.Store) bool { return s.Doubt == cluster.DoubtStarting })

	return stores.without(starting), starting
}

// DescribeUnconfirmed names the stores that are [cluster.Unconfirmed] and, if they run, the likely cause.
// It returns "" if there are none. unwritable has the names of the PD members that completed no test write.
// Stores that have just started are named only if there are no others.
func DescribeUnconfirmed(snap *cluster.Snapshot, unwritable []string) string {
	stores, starting := splitUnconfirmed(snap, snap.With(cluster.Unconfirmed))
	if len(stores) == 0 {
		return starting.format(startingSummary)
	}

	fault := describePDFault(snap, unwritable)

	if slices.ContainsFunc(stores, isUnverified) { // a host without power looks the same, so no cause is likely
		return strings.TrimSuffix(stores.format("PD receives no heartbeats from %s, which may be running or down; ")+fault, "; ")
	}

	return stores.format("PD receives no heartbeats from %s, which {is|are} running") + "; likely cause: " +
		cmp.Or(fault, "the network between PD and the "+humanize.Inflect(len(stores), "{store|stores}"))
}

// isUnverified reports whether nothing shows that an Unconfirmed store runs.
func isUnverified(s *cluster.Store) bool { return s.Doubt == cluster.DoubtUnverified || s.Doubt == "" }

// describePDFault returns the fault of PD that explains missing heartbeats, or "".
func describePDFault(snap *cluster.Snapshot, unwritable []string) string {
	var faults, unhealthy []string

	for _, m := range snap.Health {
		if !m.Healthy {
			unhealthy = append(unhealthy, m.Name)
		}
	}

	add := func(names []string, fault string) {
		if len(names) > 0 {
			faults = append(faults, "PD "+humanize.Inflect(len(names), "{member|members} ")+
				strings.Join(slices.Sorted(slices.Values(names)), ", ")+humanize.Inflect(len(names), fault))
		}
	}

	add(unwritable, " completed no test write")
	add(unhealthy, " {is|are} not healthy")

	if snap.HasRecentElection {
		faults = append(faults, "the PD leader is new")
	}

	return strings.Join(faults, ", and ")
}

// doubtTexts complete the evidence about a store that is cluster.Unconfirmed.
var doubtTexts = map[cluster.Doubt]string{
	cluster.DoubtResponds:   ", but its status port responds",
	cluster.DoubtRuns:       ", but its process is running",
	cluster.DoubtStarting:   ", but it has restarted since",
	cluster.DoubtUnverified: "; ebb could not reach its status port",
}

// checkUnconfirmedStores reports the stores that PD shows as dead although they may serve. The result is a
// problem only for a single store that runs while PD is healthy. checkSilentStores reports those that have just started.
func checkUnconfirmedStores(a *analyzer) {
	stores, _ := splitUnconfirmed(a.Snapshot, a.all)
	if len(stores) == 0 {
		return
	}

	suspects := slices.Concat(a.Unwritable, a.WriteTimeouts)
	isPDFaulty := describePDFault(a.Snapshot, suspects) != ""

	result := undecided
	if len(stores) == 1 && !isPDFaulty && !isUnverified(stores[0]) {
		result = problem
	}

	f := a.report(result, "%s", DescribeUnconfirmed(a.Snapshot, suspects)).
		withStores(stores, a.describeHeartbeat).
		withBlocked(a.blocked.countRegions(placement.MajorityUnknown).Count).
		withDanger(stores.format("do not stop or remove %s: {its|their} replicas may be serving"))

	health := a.command(advice.PDHealth)
	network := stores.format("check the network between PD and %s")

	if slices.ContainsFunc(stores, isUnverified) {
		network = stores.format("check the {host|hosts} of %s and {its|their} network to PD")
	}

	switch {
	case isPDFaulty:
		f.withAdvice(advice.New("check the PD members and their disks: %v. If the heartbeats are still missing "+
			"in a minute, %s", health, network))
	case result == finding.Problem:
		f.withAdvicef("%s", network)
	default:
		f.withAdvice(advice.New("%s, and check PD: %v", network, health))
	}
}

// isHealthUnknown reports whether PD has no recent heartbeat of a store that may be serving.
func isHealthUnknown(snap *cluster.Snapshot, s *cluster.Store) bool {
	return snap.Has(s, cluster.Unheard) && !s.PhysicallyDestroyed || snap.Has(s, cluster.Unconfirmed)
}
