package throttle

import (
	"context"
	"fmt"
	"iter"
	"time"

	"ebb/pdclient/cluster"
)

// RepairReader has the requests that [FindRepair] needs.
type RepairReader interface {
	Stores(ctx context.Context) ([]cluster.Store, time.Time, error)
	RegionsMissingPeers(ctx context.Context) iter.Seq2[cluster.Region, error]
}

// FindRepair returns why PD may have to repair Regions, so that no limit may be lowered; "" if it need not.
// It also returns the stores that it has read.
//
// A silent store counts long before PD replaces its peers. PD repairs only the first down or offline peer of a
// Region (fixRulePeer in rule_checker.go), so the peer on a paused store can hide the one on a dead store.
func FindRepair(ctx context.Context, pd RepairReader) (why string, stores cluster.Stores, err error) {
	list, readAt, err := pd.Stores(ctx)
	if err != nil {
		return "", nil, fmt.Errorf("read the stores: %w", err)
	}

	stores = cluster.IndexStores(list)

	silent := cluster.FilterStores(list, func(s *cluster.Store) bool {
		return s.RegionCount > 0 && !s.Gone() && (s.Silent(readAt) || s.Unheard() || s.PhysicallyDestroyed)
	})
	if len(silent) > 0 {
		return "PD receives no heartbeats from " + cluster.StoresText(cluster.StoreIDs(silent)), stores, nil
	}

	for region, err := range pd.RegionsMissingPeers(ctx) {
		if err != nil {
			return "", stores, fmt.Errorf("read the Regions that lack a replica: %w", err)
		}

		return fmt.Sprintf("Region %d lacks a replica", region.ID), stores, nil
	}

	return "", stores, nil
}
