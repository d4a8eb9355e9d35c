package orphans

import (
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/operators"
	"ebb/pdclient/cluster"
)

// Advise returns an alternative to removing the orphans of a tally, with the ebb command for the first where there is one.
func (s *Survey) Advise(t operators.Tally) advice.Advice {
	o := s.Report.Orphans[slices.IndexFunc(s.Report.Orphans, func(o operators.Orphan) bool { return o.Reason == t.Reason })]
	clusterArgs, region := s.applyCommand.ClusterArgs, o.RegionID.String()
	apply := advice.OrphansApply.On(clusterArgs).With(s.applyCommand.Options...)
	takeOut := advice.New("scale in the store: %v", advice.CheckScaleIn(clusterArgs, o.StoreID))

	switch o.Reason {
	case string(cluster.RemovalMalformed):
		return advice.New("inspect the Region: %v", advice.Region.On(clusterArgs).WithArgs(region))
	case string(cluster.RemovalStoreKnown):
		return takeOut
	case string(cluster.RemovalJoint):
		return advice.New("wait a minute; to see why PD does not finish the change: %v",
			advice.Diagnose.On(clusterArgs).With(advice.OnlyRegion(o.RegionID)))
	case operators.ReasonPDRepairs:
		return advice.New("check again in a minute; to remove it now and have one replica fewer until PD adds another: %v",
			apply.With(advice.IncludeWait))
	case operators.ReasonNetwork:
		return advice.New("make their status ports reachable from this machine, so that ebb can check the network; "+
			"to remove the peer anyway: %v", apply.With(advice.AcceptRisk("network")))
	case operators.ReasonProcessRuns:
		return advice.New("restart its process, so that it registers with PD again; %v; then %v", advice.AfterRegistration(clusterArgs), takeOut)
	case string(cluster.RemovalIsLeader), operators.ReasonLearnerRuns:
		return advice.New("%s. If you restart it, %v", o.Remediation, advice.AfterRegistration(clusterArgs))
	case operators.ReasonInTopology:
		return s.sess.AdviseOnUnregistered(&s.unregistered[0])
	}

	return advice.Text(o.Remediation)
}

// warnOfRejoining says how to keep out the stopped stores that have no Tombstone record. PD would accept them again,
// but the other TiKVs ignore a store that PD has once reported as not found (src/server/resolve.rs, TiKV 8.5.7).
// It omits a store with a peer that may not be removed, because that Region can still need the store.
func (s *Survey) warnOfRejoining(orphans []operators.Orphan) {
	var ids []cluster.StoreID

	for _, g := range s.evaluator.Gone {
		isRefused := func(o operators.Orphan) bool { return o.StoreID == g.ID && o.Verdict == operators.Refuse }
		if g.State == operators.StateUnknown && !g.Running && !slices.ContainsFunc(orphans, isRefused) {
			ids = append(ids, g.ID)
		}
	}

	if len(ids) == 0 {
		return
	}

	s.sess.Env.Warnf("PD has no Tombstone record of %s; such a store rejoins if its host returns, and the other TiKVs may then ignore it. "+
		"To keep it out, disable its service (systemctl disable --now) before the host can reach PD again",
		cluster.StoresText(ids))
}
