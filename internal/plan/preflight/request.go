package preflight

import (
	"ebb/internal/analysis/advice"
	"ebb/internal/plan/change"
	"ebb/pdclient/cluster"
)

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
	PD      change.PDClient
	Targets []Target
	// ClusterArgs holds the command-line arguments that select the cluster. It is used in advice.
	ClusterArgs advice.ClusterArgs
	// EvictLeader adds the stores to PD's evict-leader scheduler.
	EvictLeader bool
	// Risks are the values of --accept-risk.
	Risks []string
	// RemovesDeadStores is set if the command names only dead stores. Targets can be a subset of the named stores.
	RemovesDeadStores bool
	// Watched is set if the caller waits for the scale-in and unblocks PD while it waits. The plan then
	// has no remediation steps.
	Watched bool
	// Topology is the path of the topology file, or empty if there is no file to edit.
	Topology string
	Editor   change.TopologyEditor
	// TopologyErr is why the topology cannot be edited. Only ebb check sets it; other commands refuse.
	TopologyErr error
	// Works has what the jobs mean for each store. It can be nil if no target is Tombstone.
	Works advice.Works
}

// AdviseOnTombstone returns prune, the advice to prune a Tombstone store, unless a running job already prunes the
// store. The advice then names that job.
func (r *Request) AdviseOnTombstone(id cluster.StoreID, prune advice.Advice) advice.Advice {
	if work := r.Works[id]; work.IsPruning() {
		return advice.New("%s is pruning the store; to see its progress: %v", work.DescribeJob(), advice.Display.On(r.ClusterArgs))
	}

	return prune
}
