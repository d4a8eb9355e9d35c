// Package evidence collects the input of a diagnosis and of the preflight checks, from PD, the probes, TiDB and the
// topology. A bundle stores it in a file, so that it can be diagnosed on another machine.
package evidence

import (
	"context"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/machine"
	"ebb/internal/analysis/movement"
	"ebb/internal/migration/limits"
	"ebb/internal/observe/jobview"
	"ebb/internal/observe/probe"
	"ebb/internal/observe/sampling"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Collect gathers the input of a diagnosis from PD, the hosts, TiDB and the topology.
func Collect(ctx context.Context, sess *session.Session, snap *cluster.Snapshot, opts diagnose.CollectOptions) (*diagnose.Evidence, error) {
	var own *limits.State

	opts.Sleep = sess.Env.Sleep
	opts.Limits = func() (cluster.StoreLimits, []movement.OwnLimit, error) {
		own = sess.Limits(ctx, snap)
		return own.EffectiveLimits(snap.Limits), own.OwnLimits(), own.Err
	}

	if begun := cluster.LeavingStores(snap); len(begun) > 0 {
		opts.Past = sampling.History(ctx, sess, snap, begun)
	}

	// The processes decide which stores count as dead, so the Regions are evaluated afterwards.
	hosts := probe.InspectSilentStores(ctx, sess, snap)
	snap = liveness.WeighProcesses(snap, hosts)

	var members probe.PDStatus
	if snap.With(cluster.Unconfirmed) != nil {
		members = probe.PDMembers(ctx, sess, snap)
	}

	components := make(chan *machine.Cluster, 1)
	go func() { components <- probe.Cluster(ctx, sess, snap, false) }()

	ev, err := diagnose.Collect(ctx, sess.PD, snap, opts)
	if err != nil {
		return nil, err
	}

	ev.Hosts = hosts
	ev.Unwritable, ev.WriteTimeouts = members.Unwritable, members.TimedOut
	ev.Components = <-components
	ev.Pauses = own.PauseReasons()
	ev.Tuned = own.Speed() != nil
	ev.Restored = sess.IsAwaitingResume(ctx, snap)
	Describe(ctx, sess, ev)

	if !opts.Preflight { // a command that runs preflight checks reports jobs and protections itself
		ev.Works = jobview.Works(ctx, sess, snap)
		ev.NewStores = inspectNewStores(ctx, sess, snap, ev.Works)
	}

	if ev.MayBeAdvancing() {
		ev.PDElected = sess.PDElectedAt(ctx, snap.ClusterID())
	}

	return ev, nil
}

// inspectNewStores returns the processes of the new stores that rebuilds are waiting for, by the IDs of the old stores.
func inspectNewStores(ctx context.Context, sess *session.Session, snap *cluster.Snapshot, works advice.Works) map[cluster.StoreID]liveness.Process {
	processes := make(map[cluster.StoreID]liveness.Process)

	for id, work := range works {
		old := snap.Store(id)
		if !work.Rebuilds || old == nil || !old.PhysicallyDestroyed {
			continue
		}

		if successor := topology.Successor(snap.Stores, old); successor == nil || successor.Unheard() {
			processes[id] = probe.InspectAddress(ctx, sess, old.Address)
		}
	}

	return processes
}

// Describe adds the names of the cluster, its nodes and its tables to the evidence.
func Describe(ctx context.Context, sess *session.Session, ev *diagnose.Evidence) {
	ev.Tool = "ebb " + sess.Env.Version
	ev.ClusterArgs = sess.ClusterArgs
	ev.Certificates = sess.CertificateFlags()

	if sess.Topology == nil {
		return
	}

	ev.Tables = TableNames(ctx, sess, diagnose.NamedTables(ev))
	ev.Nodes = []diagnose.TopologyNode{}

	for _, n := range topology.MatchStores(sess.Topology, ev.Stores).Nodes {
		listed := diagnose.TopologyNode{Address: n.Instance.ID,
			Offline: n.Instance.Offline, Restart: sess.RestartAdvice(&n)}
		if n.Store != nil {
			listed.StoreID = n.Store.ID
		}

		if n.Instance.Role.IsStore() {
			ev.Nodes = append(ev.Nodes, listed)
		}

		for _, s := range n.Candidates {
			listed.StoreID = s.ID
			ev.Nodes = append(ev.Nodes, listed)
		}
	}
}

// Diagnose collects the evidence and analyzes it.
func Diagnose(ctx context.Context, sess *session.Session, snap *cluster.Snapshot, opts diagnose.CollectOptions) (*diagnose.Report, error) {
	ev, err := Collect(ctx, sess, snap, opts)
	if err != nil {
		return nil, err
	}

	return diagnose.Run(ev), nil
}

// TableNames resolves table IDs through the TiDB servers of the topology. It returns nil without a
// topology, and omits tables that no server resolves in time.
func TableNames(ctx context.Context, sess *session.Session, tables []cluster.Table) map[cluster.Table]cluster.TableInfo {
	if sess.Topology == nil {
		return nil
	}

	servers := lists.Map(sess.Topology.WithRole(topology.RoleTiDB), func(in *topology.Instance) string {
		return in.StatusAddress
	})

	return sess.Status.TableNames(ctx, servers, tables, sess.PD.Keyspace)
}
