package loss

import (
	"testing"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/testing/clustertest"
	"ebb/pdclient/cluster"
)

func TestLossIsRefusedIfOtherVoterIsCutOff(t *testing.T) {
	losses := &Summary{Regions: 2, Partitioned: []cluster.StoreID{3}, Groups: []*Group{{Safe: cluster.No, Count: 1}}}

	clustertest.ExpectFinding(t, losses.Findings(advice.Advice{}), finding.Problem, "1 of 2 Regions")
}
