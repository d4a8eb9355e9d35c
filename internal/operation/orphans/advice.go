package orphans

import (
	"ebb/internal/analysis/advice"
	"ebb/operators"
	"ebb/pdclient/cluster"
)

// advise returns an alternative to removing an orphan, with the ebb command where there is one.
func (s *Survey) advise(o *operators.Orphan) advice.Advice {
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
		return advice.New("restart its process, so that it registers with PD again; then %v", takeOut)
	}

	return advice.Text(o.Remediation)
}
