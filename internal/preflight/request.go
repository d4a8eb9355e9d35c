package preflight

import (
	"context"
	"iter"
	"time"

	"ebb/pdclient/cluster"
)

// PDClient is what is read of PD, and changed there. A nil error of a change means that PD accepted
// it, or that it had been made already.
type PDClient interface {
	// Snapshot reads PD once, in one round of requests.
	Snapshot(ctx context.Context) (*cluster.Snapshot, error)
	// Stores reads the stores in all states, with PD's clock.
	Stores(ctx context.Context) ([]cluster.Store, time.Time, error)
	StoreLimits(ctx context.Context) (cluster.StoreLimits, error)
	// RegionsOfStore streams the regions with a peer on a store, also of a store that
	// PD has no record of.
	RegionsOfStore(ctx context.Context, id cluster.StoreID) iter.Seq2[cluster.Region, error]
	// RegionGap is an error if PD does not know all regions.
	RegionGap(ctx context.Context) error
	// RegionStats counts the peers of all regions by store.
	RegionStats(ctx context.Context) (*cluster.RegionStats, error)
	// Operators are those that run.
	Operators(ctx context.Context) ([]cluster.Operator, error)

	DeleteStore(ctx context.Context, id cluster.StoreID) error
	// ForceDeleteStore marks a store as physically destroyed. It cannot be taken back.
	ForceDeleteStore(ctx context.Context, id cluster.StoreID) error
	SetStoreUp(ctx context.Context, id cluster.StoreID) error
	SetStoreLimit(ctx context.Context, id cluster.StoreID, limit cluster.LimitType, perMinute float64) error
	AddEvictLeader(ctx context.Context, id cluster.StoreID) error
	RemoveEvictLeader(ctx context.Context, id cluster.StoreID) error
	CancelOperator(ctx context.Context, id cluster.RegionID) error
	// MoveRegion creates an operator that moves a peer to another store.
	MoveRegion(ctx context.Context, id cluster.RegionID, from, to cluster.StoreID) error
	// RemoveTombstones removes the records of all Tombstone stores; PD cannot do it for one.
	RemoveTombstones(ctx context.Context) error
}

// TopologyEditor edits the topology file. note says what was changed, and where the backup is.
type TopologyEditor interface {
	// MarkOffline sets or clears tiup's offline flag.
	MarkOffline(nodes []string, offline bool) (note string, err error)
	RemoveNodes(nodes []string) (note string, err error)
}

// Target is a store that the user named.
type Target struct {
	StoreID cluster.StoreID
	// Node is the tiup ID (host:port) of the node in the topology, "" when the
	// store is in PD only.
	Node string
	// Marked is set if the node has tiup's offline flag in the topology.
	Marked bool
}

// Request is what the user asks for, and what it is done with.
type Request struct {
	PD      PDClient
	Targets []Target
	// Cluster names the cluster on a command line, for advice.
	Cluster string
	// EvictLeader also puts the stores under PD's evict-leader scheduler.
	EvictLeader bool
	// Risks are the names given with --accept-risk. Once a scale-in has begun, those that it
	// named may have passed.
	Risks []string
	Begun bool
	// Watched is set where the caller waits for the scale-in, and uses planUnblock meanwhile.
	Watched bool
	// Topology is the path of the topology file, "" when there is none to edit.
	Topology string
	Editor   TopologyEditor
}
