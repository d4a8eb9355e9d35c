package host

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/humanize"
	"ebb/internal/parallel"
	"ebb/internal/preflight"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

// Runner runs commands on one machine, and returns their standard output.
type Runner interface {
	Run(ctx context.Context, c sshexec.Cmd) (string, error)
}

// MaxConcurrency is how many hosts are worked on at the same time.
const MaxConcurrency = 16

func ForEach[T any](ctx context.Context, list []T, do func(T, context.Context)) {
	parallel.ForEach(MaxConcurrency, list, func(_ int, item T) { do(item, ctx) })
}

// Site is a cluster with its hosts: what prune, fence and force-remove work on.
type Site struct {
	Request preflight.Request
	Snap    *cluster.Snapshot

	// Inventory is the topology of the cluster, and Tenants are those of the other clusters of
	// this tiup. TenantsErr says why they are not known.
	Inventory  *topology.Topology
	Tenants    []*topology.Topology
	TenantsErr error

	// State is where ebb keeps its notes, in the name of Actor. Removed are those on the hosts
	// of stores that have left the topology.
	State   state.Keys
	Actor   string
	Removed state.RemovedHosts

	// LogIn connects to "host:port". It is nil without a topology, which says how.
	LogIn func(ctx context.Context, address string, sudo bool) (Runner, error)
	// PruneWith is the command that prunes this cluster with the same login, for advice.
	PruneWith advice.Command

	Now    func() time.Time
	Sleep  func(context.Context, time.Duration) error
	Notify func(text string)
}

// StoreList is one reading of PD's stores.
type StoreList struct {
	Stores cluster.Stores
	ReadAt time.Time // PD's clock
	Err    error
}

func (s *Site) ReadStores(ctx context.Context) StoreList {
	stores, readAt, err := s.Request.PD.Stores(ctx)
	if err != nil {
		return StoreList{Err: err}
	}

	return StoreList{Stores: cluster.IndexStores(stores), ReadAt: readAt}
}

// AddTopologyRemoval plans to take nodes out of the topology: those that are finished by then, unless
// another store is there.
func (s *Site) AddTopologyRemoval(p *preflight.Builder, when string, list []*Deployment) {
	step := change.Step{
		Kind:   change.StepRemoveFromTopology,
		Undo:   "from the backup that is made beside it",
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
			return "", fmt.Errorf("read the stores before the topology is changed: %w", now.Err)
		}

		var nodes []string

		for _, d := range list {
			if d.Finished && d.CheckAddressFree(now.Stores, "") == nil {
				nodes = append(nodes, d.Node)
			}
		}

		if nodes == nil {
			return "", &change.SkipError{
				Why: "the topology stays as it is: no host is clean, or other stores are there by now",
			}
		}

		return s.Request.Editor.RemoveNodes(nodes)
	}

	if len(list) > 0 {
		p.Plan.Add(step)
	}
}

// PDEndpoints returns the addresses by which a store of this cluster knows PD. PD's own member list counts
// only if the topology names none of the members: a client of PD can add a member with any URL.
func (s *Site) PDEndpoints() []string {
	var endpoints []string
	for _, pd := range s.Inventory.WithRole(topology.RolePD) {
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

// SnapshotStores returns the stores of the snapshot that the plan is made from.
func (s *Site) SnapshotStores() StoreList {
	return StoreList{Stores: cluster.IndexStores(s.Snap.Stores), ReadAt: s.Snap.ReadAt}
}

// Occupants is what a fence hook would switch off together with a store.
type Occupants struct {
	// Obstacles describe the stores and PD members that forbid switching the machine off.
	Obstacles []string
	// Stores are the other stores there that are no obstacle. A store without heartbeats can still
	// vote, so the majority check counts them as lost.
	Stores []cluster.StoreID
	// Services are the other instances of the topology there, such as TiDB servers.
	Services []*topology.Instance
}

// HeartbeatAdvance returns how much later the last heartbeat of a store is than in an earlier reading; 0 if
// one of them does not have the store.
func (l StoreList) HeartbeatAdvance(earlier StoreList, id cluster.StoreID) time.Duration {
	if l.Stores[id] == nil || earlier.Stores[id] == nil {
		return 0
	}

	return l.Stores[id].LastHeartbeat.Sub(earlier.Stores[id].LastHeartbeat)
}

// IsUnreachable reports whether an error says that a host is down or hangs, which can pass.
func IsUnreachable(err error) bool {
	return errors.Is(err, sshexec.ErrUnreachable) || errors.Is(err, sshexec.ErrNoAnswer)
}
