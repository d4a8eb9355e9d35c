// Package host inspects and controls the deployment of a store on its machine: its systemd unit, processes,
// ports and directories. Packages prune and fence evaluate these facts.
package host

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

// A Runner runs commands on one machine and returns their standard output.
type Runner interface {
	Run(ctx context.Context, c sshexec.Cmd) (string, error)
}

// MaxConcurrency is the maximum number of hosts that ebb works on concurrently.
const MaxConcurrency = 16

// ForEach calls do for each item, at most MaxConcurrency at a time, and waits for all calls.
func ForEach[T any](list []T, do func(T)) {
	parallel.ForEach(MaxConcurrency, list, func(_ int, item T) { do(item) })
}

// A Cluster is a cluster together with access to its hosts. It is the common input of prune, fence and
// force-remove.
type Cluster struct {
	Request preflight.Request
	Snap    *cluster.Snapshot

	// Topology is the topology of the cluster. Tenants are the topologies of the other clusters that the
	// same tiup manages, and TenantsErr is the error from reading them.
	Topology   *topology.Topology
	Tenants    []*topology.Topology
	TenantsErr error

	// ReloadTopology returns the topology as its file has it now, or Topology if there is no readable file.
	ReloadTopology func() *topology.Topology

	// State is the state storage, and Actor the user@host that is written to its records. Removed holds
	// the host records of stores that have left the topology.
	State   state.Keys
	Actor   string
	Removed state.RemovedHosts
	// Reason is the value of --reason, for the host records.
	Reason string

	// LogIn connects to "host:port". It is nil without a topology, which supplies the SSH settings.
	LogIn func(ctx context.Context, address string, sudo bool) (Runner, error)
	// PruneWith is the prune command with the current cluster and SSH flags. It is used in advice.
	PruneWith advice.Command

	// Now returns the local time, for timeouts. PDNow returns the time on PD's clock, for shared records.
	Now, PDNow func() time.Time
	Sleep      func(context.Context, time.Duration) error
	Notify     func(format string, args ...any)
}

// A StoreList is the result of one request for PD's stores.
type StoreList struct {
	Stores cluster.Stores
	ReadAt time.Time // on PD's clock
	Err    error
}

// ReadStores reads the current stores from PD. An error is returned in the Err field.
func (s *Cluster) ReadStores(ctx context.Context) StoreList {
	stores, readAt, err := s.Request.PD.Stores(ctx)
	if err != nil {
		return StoreList{Err: err}
	}

	return StoreList{Stores: cluster.IndexStores(stores), ReadAt: readAt}
}

// AddTopologyRemoval adds a step that removes nodes from the topology file. When it runs, the step skips
// deployments that are not Finished or whose address another store has taken. when is a prefix for the
// text of the step.
func (s *Cluster) AddTopologyRemoval(plan *change.Plan, when string, list []*Deployment) {
	step := change.Step{
		Kind:   change.StepRemoveFromTopology,
		Undo:   advice.Text("from the backup that ebb saves next to the file"),
		Always: true,
	}

	for _, d := range list {
		step.Nodes = append(step.Nodes, d.Node)
	}

	step.Text = fmt.Sprintf("%sremove %s from %s",
		when, humanize.Plural(len(list), "node"), change.TopologyName(s.Request.Topology))

	step.Do = func(ctx context.Context) (string, error) {
		now := s.ReadStores(ctx)
		if now.Err != nil {
			return "", fmt.Errorf("read the stores before changing the topology: %w", now.Err)
		}

		var nodes []string

		for _, d := range list {
			if d.Finished && d.CheckAddressFree(now.Stores, "") == nil {
				nodes = append(nodes, d.Node)
			}
		}

		if nodes == nil {
			return "", &change.SkipError{
				Reason: advice.Text("the topology is unchanged: no host is clean, or other stores now use the addresses"),
			}
		}

		return s.Request.Editor.RemoveNodes(nodes)
	}

	if len(list) > 0 {
		plan.Add(step)
	}
}

// PDEndpoints returns the addresses by which a store of this cluster reaches PD. PD's own member list counts
// only if the topology names none of the members: a client of PD can add a member with any URL.
func (s *Cluster) PDEndpoints() []string {
	var endpoints []string
	for _, pd := range s.Topology.WithRole(topology.RolePD) {
		endpoints = append(endpoints, pd.ID)
	}

	if s.Snap.Members == nil || s.Snap.Members.Has(endpoints) {
		return endpoints
	}

	for _, m := range s.Snap.Members.Members {
		for _, url := range m.ClientURLs {
			_, address, _ := strings.Cut(url, "://")
			endpoints = append(endpoints, address)
		}
	}

	return endpoints
}

// SnapshotStores returns the stores in Snap.
func (s *Cluster) SnapshotStores() StoreList {
	return StoreList{Stores: cluster.IndexStores(s.Snap.Stores), ReadAt: s.Snap.ReadAt}
}

// Occupants describes the components that a fence hook would power off together with a store.
type Occupants struct {
	// Obstacles describe the stores and PD members that forbid powering off the machine.
	Obstacles []string
	// Stores are the other stores on the machine that are not obstacles. A store without heartbeats can
	// still vote, so the majority check counts them as lost.
	Stores []cluster.StoreID
	// Services are the other instances on the machine, such as TiDB servers.
	Services []*topology.Instance
}

// HeartbeatAdvance returns how far the last heartbeat of a store has advanced since an earlier list. It
// can be negative after a PD leader change, and is 0 if either list lacks the store.
func (l StoreList) HeartbeatAdvance(earlier StoreList, id cluster.StoreID) time.Duration {
	if l.Stores[id] == nil || earlier.Stores[id] == nil {
		return 0
	}

	return l.Stores[id].LastHeartbeat.Sub(earlier.Stores[id].LastHeartbeat)
}

// IsUnreachable reports whether err means that a host is down or not responding, which may be temporary.
func IsUnreachable(err error) bool {
	return errors.Is(err, sshexec.ErrUnreachable) || errors.Is(err, sshexec.ErrNoResponse)
}
