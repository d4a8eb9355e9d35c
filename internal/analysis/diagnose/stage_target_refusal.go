package diagnose

import (
	"fmt"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/text/humanize"
	"ebb/pdclient/cluster"
)

// refusedByPD is the name of a cause, and the variant of the finding that reports a certain refusal.
const refusedByPD = "refused-by-pd"

// IsRefusedByPD reports whether a finding is that PD will reject the scale-in. No accepted risk changes that.
func IsRefusedByPD(f finding.Finding) bool { return f.Variant == refusedByPD }

// checkRefusedByPD predicts whether PD will reject the store deletions. At least max-replicas stores, dead ones
// included, must remain Up, and one of them must not be under evict-leader (checkReplicaBeforeOfflineStore in
// server/cluster/cluster.go, 6.1 and later). Before 26.3, stores of all engines count, and are subject to the check.
func checkRefusedByPD(a *analyzer) {
	if a.planned == nil {
		a.skip("none of the selected stores is Up")
		return
	}

	if a.release.Known() && !a.release.AtLeast(6, 1) {
		return
	}

	all := a.all.filter(isUp).without(a.planned)
	tikv := all.withEngine(cluster.TiKV)

	isOldRefusal := a.isTooFewForPD(all)
	isNewRefusal := a.isTooFewForPD(tikv) && a.planned.withEngine(cluster.TiKV) != nil

	switch isNew := a.release.Reached(26, 3); {
	case isNewRefusal && (isNew == cluster.Yes || isNew == cluster.Inconclusive && isOldRefusal):
		a.reportRefusal(tikv)
	case isOldRefusal && isNew == cluster.No:
		a.reportRefusal(all)
	case isOldRefusal != isNewRefusal && isNew == cluster.Inconclusive && a.require(cluster.FieldPDVersion):
		a.report(warning, "PD %s may refuse the scale-in: some of its builds count only TiKV stores, and others all stores",
			a.PDVersion).
			withVariant("depends-on-build").
			withEvidence("stores: %d would remain Up, %d of them TiKV", len(all), len(tikv)).
			withAdvicef("if PD refuses, add a TiKV store")
	}
}

// isTooFewForPD reports whether PD refuses a deletion after which only these stores count as Up.
func (a *analyzer) isTooFewForPD(remaining storeList) bool {
	return len(remaining) < a.replication.MaxReplicas || len(a.filterByCondition(cluster.Evicted, remaining)) == len(remaining)
}

// reportRefusal reports that PD will reject the scale-in, after which it would count the remaining stores.
func (a *analyzer) reportRefusal(remaining storeList) {
	replicas := a.replication.MaxReplicas

	missing := max(replicas, 1) - len(remaining)
	if missing <= 0 {
		const reason = "all stores that would remain Up are under evict-leader"

		if !a.addRefusalTo(reason, "evict-leader") {
			a.report(problem, "PD %s will refuse the scale-in: %s", a.PDVersion, reason).
				withVariant(refusedByPD).
				withEvidence("scheduler-config/evict-leader-scheduler/list: %s", cluster.IDList(a.EvictLeader)).
				withAdvicef("if no store is being restarted: %v", a.pdctl("scheduler remove evict-leader-scheduler"))
		}

		return
	}

	reason := fmt.Sprintf("%s would remain Up, but max-replicas is %d", humanize.Plural(len(remaining), "store"), replicas)
	if a.addRefusalTo(reason, "not-enough-stores", "concurrent-scale-in") {
		return
	}

	f := a.report(problem, "PD %s will refuse the scale-in: %s", a.PDVersion, reason).
		withVariant(refusedByPD).
		withEvidence("config/replicate: max-replicas is %d", replicas).
		withAdvice(advice.Text(addStoresAdvice(missing, cluster.TiKV)), a.fewerReplicasAdvice(missing))
	a.warnOfFewerReplicas(f)
	a.predictScaleOutError(f)
}

// addRefusalTo adds PD's refusal to a problem of one of the causes, which has the same remediation. It reports whether
// there is such a problem.
func (a *analyzer) addRefusalTo(reason string, causes ...string) bool {
	for _, f := range a.found {
		if f.Result == problem && slices.Contains(causes, f.Name) {
			f.withVariant(refusedByPD).withEvidence("PD refuses a scale-in: %s", reason)
			a.skip("reported as " + f.Name)

			return true
		}
	}

	return false
}

// warnOfFewerReplicas explains why a shortage of stores is not to be resolved with a lower max-replicas. It adds
// nothing while a store has failed, because the operator then wants to replace a store, not to shrink the cluster.
// It deliberately has no command that lowers max-replicas.
func (a *analyzer) warnOfFewerReplicas(f *findingBuilder) {
	if a.replication.MaxReplicas >= 3 && len(a.staying.withEngine(cluster.TiKV)) < 3 && len(a.nonVotingStores()) == 0 {
		f.withEvidence("%s", advice.FewerThanThreeReplicas)
	}
}
