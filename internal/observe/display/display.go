// Package display lists every node of a cluster with its status, and compares the topology with PD.
package display

import (
	"cmp"
	"context"
	"sync"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/loss"
	"ebb/internal/host"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/progress"
	"ebb/internal/observe/evidence"
	"ebb/internal/observe/jobview"
	"ebb/internal/observe/probe"
	"ebb/internal/observe/sampling"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Inventory is the raw data from which a Listing is built.
type Inventory struct {
	Cluster string
	// ClusterArgs are the arguments that select the cluster in suggested commands.
	ClusterArgs advice.ClusterArgs
	// Topology is nil if the cluster was named only by its PD endpoints.
	Topology *topology.Topology
	// Snapshot is nil when PD could not be read.
	Snapshot *cluster.Snapshot
	Match    topology.Match
	// PortOpen records by node ID whether a component accepts connections. Stores and PD members are not
	// probed.
	PortOpen map[string]bool
	// Probe lists the PD members that completed no test write.
	Probe probe.PDStatus
	// Limits is the state of ebb's own store limits. It is nil only if Snapshot is.
	Limits *limits.State
	// Leaving has the stores that are being scaled in. It is nil only if Snapshot is.
	Leaving *progress.Watch
	// EarlyTombstones has the Regions that each Tombstone store still has. It lacks a store whose Regions
	// could not be read.
	EarlyTombstones map[cluster.StoreID]cluster.EarlyTombstone
	// Removed has the record of the host of each store that ebb has removed.
	Removed state.RemovedHosts
	// Jobs are the unfinished jobs. They are nil if they could not be read.
	Jobs []jobview.JobView
	// Works has what the jobs and the cancellations mean for each store.
	Works advice.Works
	// Replicas counts the Regions that lack live replicas. It is nil if no store has failed.
	Replicas *loss.Replicas
	// Hosts has the state of the process of each store that sends no heartbeats.
	Hosts map[cluster.StoreID]liveness.Process
}

// Collect queries PD and probes the other components concurrently. If PD cannot be read, it returns
// the error together with an inventory of the topology. If only the jobs cannot be read, the inventory lacks only
// them. It preloads the state storage, so the command must make no check or change afterwards. The returned session has
// the snapshot, if there is one.
func Collect(ctx context.Context, sess *session.Session) (*Inventory, *session.Session, error) {
	inv := &Inventory{Cluster: sess.Name(), ClusterArgs: sess.ClusterArgs, Topology: sess.Topology}
	inv.PortOpen = make(map[string]bool)
	unread := sess.ForDisplay()

	var (
		mu sync.Mutex
		wg sync.WaitGroup
	)

	defer wg.Wait()

	// PD reports the status of its members and of the stores. For other components, probe the port.
	for _, in := range cmp.Or(sess.Topology, new(topology.Topology)).Instances {
		if in.Role.IsStore() || in.Role == topology.RolePD {
			continue
		}

		wg.Go(func() {
			state := unread.ProbePort(ctx, topology.JoinHostPort(in.Host, in.Port))

			mu.Lock()
			defer mu.Unlock()

			if state == host.PortOpen || state == host.PortClosed { // a timeout shows neither
				inv.PortOpen[in.ID] = state == host.PortOpen
			}
		})
	}

	sess, err := unread.ReadOnce(ctx)
	if err != nil {
		inv.Match = topology.MatchStores(unread.Topology, nil)
		return inv, unread, err
	}

	snap := sess.Snap
	wg.Go(func() { inv.Probe = probe.PDMembers(ctx, sess, snap) })
	wg.Go(func() { inv.EarlyTombstones = diagnose.EarlyTombstones(ctx, sess.PD, snap) })
	wg.Go(func() { inv.Hosts = probe.InspectSilentStores(ctx, sess, snap) })

	sess.State.Preload(ctx)

	inv.Snapshot, inv.Topology, inv.Match = snap, sess.Topology, *sess.Match(snap)
	inv.Limits = sess.Limits(ctx, snap)
	inv.Leaving = scaleInProgress(ctx, sess, inv.Limits)
	inv.Removed = readRemovedHosts(ctx, sess)
	inv.Works = jobview.Works(ctx, sess, snap)
	inv.Jobs, _, err = jobview.Load(ctx, sess, inv.Limits)

	inv.Replicas = countReplicas(ctx, sess, inv.Leaving.Report)

	return inv, sess, err
}

// countReplicas returns the count of the diagnosis, which can be nil, or else makes one. It returns nil without a
// request if no store has failed.
func countReplicas(ctx context.Context, sess *session.Session, diagnosis *diagnose.Report) *loss.Replicas {
	switch {
	case loss.FailedStores(sess.Snap) == nil:
		return nil
	case diagnosis != nil:
		return diagnosis.Replicas
	}

	hosts := probe.InspectSilentStores(ctx, sess, sess.Snap) // the session caches the inspection

	return diagnose.CountReplicas(ctx, sess.PD, liveness.WeighProcesses(sess.Snap, hosts))
}

// readRemovedHosts returns the records of the removed stores, or nil if they cannot be read.
func readRemovedHosts(ctx context.Context, sess *session.Session) state.RemovedHosts {
	if sess.Snap.Members == nil {
		return nil
	}

	hosts, err := sess.RemovedHosts(ctx)
	if err != nil {
		sess.Env.Warnf("%v", err)
		return nil
	}

	return hosts
}

// scaleInProgress returns the progress of all running scale-ins according to the session's snapshot, and
// records a sample of each.
func scaleInProgress(ctx context.Context, sess *session.Session, own *limits.State) *progress.Watch {
	w := &progress.Watch{PDElectedAt: sess.PDElectedAt}

	if nodes := sess.LeavingNodes(); len(nodes) > 0 {
		w.Stores = sampling.StoreWatches(ctx, sess, nodes)
		w.Pauses, w.Limits = own.PauseReasons(), own.Statuses()

		opts := diagnose.CollectOptions{Stores: session.StoreIDs(nodes), SkipsRegions: !loss.IsQuickToCount(sess.Snap)}
		w.Report, _ = evidence.Diagnose(ctx, sess, sess.Snap, opts) // nil if it cannot be read
		_, _ = w.Update(ctx, sess.PD, sess.Snap, sess.Env.Now())    // fails only for a store that has left
	}

	sampling.SampleLeavingStores(&sess.Env, sess.Snap)

	return w
}
