package session

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/machine"
	"ebb/internal/host"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/progress"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

const (
	// inspectTimeout bounds the connection to the host of a silent store.
	inspectTimeout = 3 * time.Second
	// inspectCacheTTL is how long a polling command reuses the result of an inspection.
	inspectCacheTTL = 30 * time.Second
	// maxStopDuration is the longest time between the start of a command and the stop of a unit by it.
	maxStopDuration = 5 * time.Minute
)

// InspectSilentStores inspects the hosts of stores that send no heartbeats. The result for a host that
// cannot be reached has Err set. Results are cached for 30 seconds.
func (sess *Session) InspectSilentStores(
	ctx context.Context, snap *cluster.Snapshot,
) map[cluster.StoreID]diagnose.Process {
	nodes := slices.DeleteFunc(sess.Match(snap).All(), func(n topology.Node) bool {
		s := n.Store

		overdue := snap.Has(s, cluster.Unheard) && snap.ReadAt.Sub(s.StartTime) > cluster.DisconnectedAfter

		return !snap.Has(s, cluster.Silent) && !overdue || s.PhysicallyDestroyed
	})
	if len(nodes) == 0 {
		return nil
	}

	if sess.inspected.turn.Acquire(ctx, 1) != nil { // concurrent calls would log in twice
		return nil
	}
	defer sess.inspected.turn.Release(1)

	ids := StoreIDs(nodes)
	if slices.Equal(ids, sess.inspected.of) && sess.Env.Now().Sub(sess.inspected.at) <= inspectCacheTTL {
		return sess.inspected.hosts
	}

	var dialer Dialer
	if sess.Topology != nil {
		dialer = sess.inspectionDialer(sess.SSH)
		defer dialer.Close()
	}

	answers := parallel.Map(nodes, func(n topology.Node) diagnose.Process {
		p := inspectProcess(ctx, dialer, sess, n.Instance, snap.ReadAt)
		if sess.onInspected != nil {
			sess.onInspected(n.Store.ID, p)
		}

		return p
	})

	sess.inspected.of = ids
	sess.inspected.at = sess.Env.Now()
	sess.inspected.hosts = map[cluster.StoreID]diagnose.Process{}

	history := sync.OnceValues(func() ([]state.Operation, error) {
		return state.Operations(ctx, sess.State)
	})

	for i, h := range answers {
		if h.IsDown() {
			operations, _ := history() // without it the name is missing
			h.StoppedBy = findStopper(ids[i], h.Since, operations)
		}

		sess.inspected.hosts[ids[i]] = h
	}

	return sess.inspected.hosts
}

// InspectUnjoinedNodes inspects the hosts of those nodes that PD has no record of, and that are not marked as
// offline. The process of a node whose host cannot be reached has Err set. The result is never nil.
func (sess *Session) InspectUnjoinedNodes(ctx context.Context, nodes []topology.Node, ssh SSHOptions) []diagnose.UnjoinedNode {
	nodes = lists.Where(nodes, func(n topology.Node) bool {
		return n.Missing() && n.Instance.Role.IsStore() && !n.Instance.Offline
	})
	if len(nodes) == 0 {
		return []diagnose.UnjoinedNode{}
	}

	dialer := sess.inspectionDialer(ssh)
	defer dialer.Close()

	return parallel.Map(nodes, func(n topology.Node) diagnose.UnjoinedNode {
		return diagnose.UnjoinedNode{Address: n.Instance.ID, Process: inspectProcess(ctx, dialer, sess, n.Instance, sess.Env.Now())}
	})
}

// inspectionDialer returns a quiet dialer with a short timeout, for an inspection that only explains a fault.
func (sess *Session) inspectionDialer(opts SSHOptions) Dialer {
	opts.ConnectTimeout = min(cmp.Or(opts.ConnectTimeout, inspectTimeout), inspectTimeout)
	opts.Quiet = true

	return sess.Env.Hosts(sess, &opts)
}

// inspectProcess returns the state of an instance's process on its host. The instance can be nil.
func inspectProcess(
	ctx context.Context, dialer Dialer, sess *Session, in *topology.Instance, now time.Time,
) diagnose.Process {
	if in == nil {
		return diagnose.Process{
			Err: "its host was not inspected: ebb needs a topology that lists the store (-t) to log in",
		}
	}

	var answer diagnose.Process

	runner, err := dialer.Host(ctx, SSHAddress(in), false)
	if err == nil {
		answer, err = host.InspectProcess(ctx, runner, sess.Topology, in, now)
	}

	if err != nil {
		return diagnose.Process{Name: in.ManageHost, Unit: in.Unit, Err: err.Error()}
	}

	return answer
}

// findStopper returns who stopped a store's unit with ebb at the given time, or "" if the audit log
// has no such operation.
func findStopper(id cluster.StoreID, at time.Time, history []state.Operation) (who string) {
	for _, o := range history {
		stops := o.Command == change.OpFence ||
			o.Command == change.OpForceRemove

		after := at.Sub(o.Began)

		for _, s := range o.Stores {
			if stops && s.ID == id && after > -time.Second && after < maxStopDuration {
				who = fmt.Sprintf("%s (ebb %s)", o.Actor, o.Command)
			}
		}
	}

	return who
}

// CollectEvidence gathers the input of a diagnosis from PD, the hosts, TiDB and the topology.
func (sess *Session) CollectEvidence(
	ctx context.Context, snap *cluster.Snapshot, opts diagnose.CollectOptions,
) (*diagnose.Evidence, error) {
	var own *limits.State

	opts.Sleep = sess.Env.Sleep
	opts.Limits = func() (cluster.StoreLimits, []diagnose.OwnLimit, error) {
		own = sess.Limits(ctx, snap)
		return own.EffectiveLimits(snap.Limits), own.OwnLimits(), own.Err
	}

	if begun := diagnose.LeavingStores(snap); len(begun) > 0 {
		opts.Past = sess.scaleInHistory(ctx, snap, begun)
	}

	// The processes decide which stores count as dead, so the Regions are evaluated afterwards.
	hosts := sess.InspectSilentStores(ctx, snap)
	snap = diagnose.WeighProcesses(snap, hosts)

	var probe MemberProbe
	if snap.With(cluster.Unconfirmed) != nil {
		probe = sess.ProbeMembers(ctx, snap)
	}

	components := make(chan *machine.Cluster, 1)
	go func() { components <- sess.SurveyCluster(ctx, snap, false) }()

	ev, err := diagnose.Collect(ctx, sess.PD, snap, opts)
	if err != nil {
		return nil, err
	}

	ev.Hosts, ev.Unwritable = hosts, probe.Unwritable
	ev.Components = <-components
	ev.Schedules = own.Schedules()
	ev.Tuned = own.Speed().IsAboveDefault()
	ev.Restored = sess.IsAwaitingResume(ctx, snap)
	sess.Describe(ctx, ev)

	if ev.MayBeAdvancing() {
		ev.PDElected = sess.PDElectedAt(ctx, snap.ClusterID())
	}

	return ev, nil
}

// Describe adds the names of the cluster, its nodes and its tables to the evidence.
func (sess *Session) Describe(ctx context.Context, ev *diagnose.Evidence) {
	ev.Tool = "ebb " + sess.Env.Version
	ev.Cluster = sess.Flags
	ev.Certificates = certificateFlags(sess.TLS)

	if sess.Topology == nil {
		return
	}

	ev.Tables = sess.TableNames(ctx, diagnose.NamedTables(ev))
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

// DiagnoseLeaving reports why Regions remain on the given leaving stores.
func (sess *Session) DiagnoseLeaving(
	ctx context.Context, snap *cluster.Snapshot, leaving []cluster.StoreID,
) (*diagnose.Report, error) {
	ev, err := sess.CollectEvidence(ctx, snap, diagnose.CollectOptions{Stores: leaving})
	if err != nil {
		return nil, err
	}

	return diagnose.Run(ev), nil
}

// StoreWatches returns a watch for each leaving node. If ebb started the scale-in, the initial Region
// count comes from the undo record.
func (sess *Session) StoreWatches(
	ctx context.Context, nodes []topology.Node,
) (watches []progress.StoreWatch) {
	before, _ := sess.UndoRecords(ctx) // whoever needs the record says why it cannot be read

	for _, n := range nodes {
		w := progress.StoreWatch{
			ID:             n.Store.ID,
			Phase:          progress.PhaseLeaving,
			InitialRegions: before[n.Store.ID].Regions,
		}

		if n.Instance != nil {
			w.Node = n.Instance.ID
		}

		watches = append(watches, w)
	}

	return watches
}

// ScaleInProgress returns the progress of all running scale-ins according to Snap, and records a
// sample of each.
func (sess *Session) ScaleInProgress(ctx context.Context) *progress.Watch {
	w := &progress.Watch{PDElectedAt: sess.PDElectedAt}

	if nodes := sess.LeavingNodes(); len(nodes) > 0 {
		w.Stores = sess.StoreWatches(ctx, nodes)
		own := sess.Limits(ctx, sess.Snap)
		w.Schedules, w.Limits = own.Schedules(), own.Statuses()
		w.Report, _ = sess.DiagnoseLeaving(ctx, sess.Snap, StoreIDs(nodes)) // nil if it cannot be read
		_, _ = w.Update(ctx, sess.PD, sess.Snap, sess.Env.Now())            // fails only for a store that has left
	}

	sess.Env.SampleLeavingStores(sess.Snap)

	return w
}
