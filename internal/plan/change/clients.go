package change

import (
	"context"
	"iter"
	"time"

	"ebb/pdclient/cluster"
)

// PDClient is the part of the PD API that plans use. A write returns nil if PD accepted the change or had
// already applied it.
type PDClient interface {
	// Snapshot reads the state of the cluster in one round of requests.
	Snapshot(ctx context.Context) (*cluster.Snapshot, error)
	// Stores returns the stores in all states, and the time on PD's clock.
	Stores(ctx context.Context) ([]cluster.Store, time.Time, error)
	StoreLimits(ctx context.Context) (cluster.StoreLimits, error)
	// RegionsOfStore streams the Regions that have a peer on a store, even if PD has no record of the
	// store.
	RegionsOfStore(ctx context.Context, id cluster.StoreID) iter.Seq2[cluster.Region, error]
	// CheckRegionGaps returns an error if the Regions that PD knows do not cover the key space.
	CheckRegionGaps(ctx context.Context) error
	// RegionStats returns the peer counts of all Regions by store.
	RegionStats(ctx context.Context) (*cluster.RegionStats, error)
	// Operators returns the running operators.
	Operators(ctx context.Context) ([]cluster.Operator, error)
	// SlowEviction returns the stores whose leaders PD has evicted because they are slow.
	SlowEviction(ctx context.Context) (cluster.SlowEviction, error)

	DeleteStore(ctx context.Context, id cluster.StoreID) error
	// ForceDeleteStore marks a store as physically destroyed. This is irreversible.
	ForceDeleteStore(ctx context.Context, id cluster.StoreID) error
	SetStoreUp(ctx context.Context, id cluster.StoreID) error
	SetStoreLimit(ctx context.Context, id cluster.StoreID, limit cluster.LimitType, perMinute float64) error
	AddEvictLeader(ctx context.Context, id cluster.StoreID) error
	RemoveEvictLeader(ctx context.Context, id cluster.StoreID) error
	CancelOperator(ctx context.Context, id cluster.RegionID) error
	// MoveRegion creates an operator that moves a peer to another store.
	MoveRegion(ctx context.Context, id cluster.RegionID, from, to cluster.StoreID) error
	// RemoveTombstones removes the records of all Tombstone stores. PD has no API to remove a single one.
	RemoveTombstones(ctx context.Context) error
}

// A TopologyEditor edits the topology file. The returned note describes the edit and names the backup.
type TopologyEditor interface {
	// MarkOffline sets or clears tiup's offline flag.
	MarkOffline(nodes []string, offline bool) (note string, err error)
	RemoveNodes(nodes []string) (note string, err error)
}

// StepFunc adapts a PD call on one store or Region to the Do function of a step.
func StepFunc[ID any](do func(context.Context, ID) error, id ID) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) { return "", do(ctx, id) }
}
