package preflight

import (
	"context"
	"iter"
	"time"

	"ebb/internal/analysis/advice"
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

// Target is a store that the user named.
type Target struct {
	StoreID cluster.StoreID
	// Node is the tiup ID (host:port) of the store, or empty if the store is not in the topology.
	Node string
	// Marked is set if the node has tiup's offline flag in the topology.
	Marked bool
}

// A Request holds the user's choices for an operation, and the clients that its steps use.
type Request struct {
	PD      PDClient
	Targets []Target
	// ClusterArgs holds the command-line arguments that select the cluster. It is used in advice.
	ClusterArgs string
	// EvictLeader adds the stores to PD's evict-leader scheduler.
	EvictLeader bool
	// Risks are the values of --accept-risk. Started is set if the scale-in has already started; a risk that
	// no longer applies is then not an error.
	Risks   []string
	Started bool
	// Watched is set if the caller waits for the scale-in and unblocks PD while it waits. The plan then
	// has no remediation steps.
	Watched bool
	// Topology is the path of the topology file, or empty if there is no file to edit.
	Topology string
	Editor   TopologyEditor
	// TopologyErr is why the topology cannot be edited. Only ebb check sets it; other commands refuse.
	TopologyErr error
	// Teardowns has the running job that will prune each store. It can be nil if no target is Tombstone.
	Teardowns map[cluster.StoreID]advice.RunningJob
}

// AdviseOnTombstone returns prune, the advice to prune a Tombstone store, unless a running job already prunes the
// store. The advice then names that job.
func (r *Request) AdviseOnTombstone(id cluster.StoreID, prune advice.Advice) advice.Advice {
	if running, ok := r.Teardowns[id]; ok {
		return advice.New("%s is pruning the store; to see its progress: %v", running.String(), advice.Display.On(r.ClusterArgs))
	}

	return prune
}
