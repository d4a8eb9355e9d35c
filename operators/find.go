package operators

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"ebb/pdclient/cluster"
)

// Reader is the access to PD that [FindOrphans] needs. A *pdclient.Client implements it.
type Reader interface {
	RegionStats(ctx context.Context) (*cluster.RegionStats, error)
	Snapshot(ctx context.Context) (*cluster.Snapshot, error)
	CountedRegionsOfStore(ctx context.Context, id cluster.StoreID, count int) iter.Seq2[cluster.Region, error]
	Operators(ctx context.Context) ([]cluster.Operator, error)
	Status(ctx context.Context) (cluster.PDStatus, error)
}

// FindOrphans returns the orphans of a cluster, sorted by Region and store. It changes nothing.
//
// The verdicts rely on PD alone. PD cannot detect whether the process of a removed store still runs,
// or whether the other voters reach each other. Before a removal, check both, and pass the results
// to an [Evaluator] in [RemovedStore.Running] and [Evaluator.Partitioned], as "ebb orphans" does.
func FindOrphans(ctx context.Context, pd Reader) ([]Orphan, error) {
	stats, err := pd.RegionStats(ctx)
	if err != nil {
		return nil, fmt.Errorf("find orphan peers: %w", err)
	}

	if stats.Regions == 0 {
		return nil, errors.New("find orphan peers: PD has no Regions yet")
	}

	snap, err := pd.Snapshot(ctx)
	if err != nil {
		return nil, fmt.Errorf("find orphan peers: %w", err)
	}

	j := Evaluator{Gone: RemovedStores(stats, snap.Stores)}
	if err := j.SetSnapshot(snap); err != nil {
		return nil, err
	}

	regions := make([][]cluster.Region, len(j.Gone))

	for i, store := range j.Gone {
		for r, err := range pd.CountedRegionsOfStore(ctx, store.ID, store.Peers) {
			if err != nil {
				return nil, fmt.Errorf("read the Regions of store %d: %w", store.ID, err)
			}

			regions[i] = append(regions[i], r)
		}
	}

	j.Operators, err = pd.Operators(ctx)
	if err != nil {
		return nil, fmt.Errorf("find orphan peers: %w", err)
	}

	if stats.Leaders() < stats.Regions {
		status, err := pd.Status(ctx)
		if err != nil {
			return nil, fmt.Errorf("find orphan peers: %w", err)
		}

		j.Starting = snap.ReadAt.Sub(status.StartTime) < cluster.CollectTimeout
	}

	return j.Orphans(regions), nil
}
