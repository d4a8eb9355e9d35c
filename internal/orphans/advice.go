package orphans

import (
	"ebb/internal/advice"
	"ebb/operators"
	"ebb/pdclient/cluster"
)

// advise returns what to do instead of removing an orphan, with the ebb command where there is one.
func (s *Survey) advise(o *operators.Orphan) advice.Advice {
	flags, region := s.apply.Cluster, o.RegionID.String()
	apply := advice.OrphansApply.On(flags).With(s.apply.Options...)
	takeOut := advice.New("take the store out: %v", advice.CheckScaleIn(flags, o.StoreID))

	switch o.Reason {
	case string(cluster.RemovalMalformed):
		return advice.New("look at it with %v", advice.Region.On(flags).WithArgs(region))
	case string(cluster.RemovalStoreKnown):
		return takeOut
	case string(cluster.RemovalJoint):
		return advice.New("wait a minute; %v says what keeps PD from finishing it",
			advice.Explain.On(flags).WithArgs(region))
	case operators.ReasonPDRepairs:
		return advice.New("look again then; %v removes it now, at the cost of one copy until PD adds another",
			apply.With(advice.IncludeWait))
	case operators.ReasonNetwork:
		return advice.New("make their status ports reachable from here, so that ebb can see it; "+
			"%v removes it all the same", apply.With(advice.AcceptRisk("network")))
	case operators.ReasonProcessRuns:
		return advice.New("restart its process, which then registers with PD again; %v", takeOut)
	}

	return advice.Text(o.Remediation)
}
