package limits

import (
	"context"
	"fmt"

	"ebb/pdclient/cluster"
)

// FindRepair returns the reason why PD may have to repair Regions, or nil if no repair is needed. No limit may be
// lowered during a repair.
//
// A silent store counts long before PD replaces its peers. PD repairs only the first down or offline peer of a
// Region (fixRulePeer in rule_checker.go), so the peer on a paused store can hide the one on a dead store.
func FindRepair(ctx context.Context, pd PD, snap *cluster.Snapshot) (*Override, error) {
	if silent := silentStores(snap); len(silent) > 0 {
		return &Override{ForRepair, "PD receives no heartbeats from " + cluster.StoresText(cluster.StoreIDs(silent))}, nil
	}

	for region, err := range pd.RegionsMissingPeers(ctx) {
		if err != nil {
			return nil, fmt.Errorf("read the Regions that lack a replica: %w", err)
		}

		return &Override{ForRepair, fmt.Sprintf("Region %d lacks a replica", region.ID)}, nil
	}

	return nil, nil
}

// silentStores returns the stores that have Regions, and that send no heartbeats or are marked as destroyed.
func silentStores(snap *cluster.Snapshot) []*cluster.Store {
	return cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool {
		hasRegions := s.RegionCount > 0 && !s.Gone()
		return hasRegions && !s.Live(snap.ReadAt)
	})
}
