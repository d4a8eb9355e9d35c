package limits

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

// Repair is the result of [FindRepair].
type Repair struct {
	// Reason describes why PD may have to repair Regions, so that no limit may be lowered. It is empty if PD need not.
	Reason string
	// IsSilence is set if the reason is a lack of heartbeats, which a new PD leader also reports for live stores.
	IsSilence bool
	// Stores were read at ReadAt, on PD's clock.
	Stores cluster.Stores
	ReadAt time.Time
}

// FindRepair reads whether PD may have to repair Regions.
//
// A silent store counts long before PD replaces its peers. PD repairs only the first down or offline peer of a
// Region (fixRulePeer in rule_checker.go), so the peer on a paused store can hide the one on a dead store.
func FindRepair(ctx context.Context, pd RepairReader) (Repair, error) {
	list, readAt, err := pd.Stores(ctx)
	if err != nil {
		return Repair{}, fmt.Errorf("read the stores: %w", err)
	}

	repair := Repair{Stores: cluster.IndexStores(list), ReadAt: readAt}

	silent := cluster.FilterStores(list, func(s *cluster.Store) bool {
		return s.RegionCount > 0 && !s.Gone() && (s.Silent(readAt) || s.Unheard() || s.PhysicallyDestroyed)
	})
	if len(silent) > 0 {
		repair.Reason, repair.IsSilence = "PD receives no heartbeats from "+cluster.StoresText(cluster.StoreIDs(silent)), true
		return repair, nil
	}

	for region, err := range pd.RegionsMissingPeers(ctx) {
		if err != nil {
			return Repair{}, fmt.Errorf("read the Regions that lack a replica: %w", err)
		}

		repair.Reason = fmt.Sprintf("Region %d lacks a replica", region.ID)

		break
	}

	return repair, nil
}
