package probe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"ebb/internal/analysis/liveness"
	"ebb/internal/host"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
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

// inspection is the latest result of InspectSilentStores in a session.
type inspection struct {
	// turn is held during an inspection, and guards the other fields.
	turn   *semaphore.Weighted
	stores []cluster.StoreID
	at     time.Time
	hosts  map[cluster.StoreID]liveness.Process
}

// InspectSilentStores inspects the hosts of stores that send no heartbeats. The result for a host that
// cannot be reached has Err set. Results are cached for 30 seconds.
func InspectSilentStores(
	ctx context.Context, sess *session.Session, snap *cluster.Snapshot,
) map[cluster.StoreID]liveness.Process {
	return StreamSilentStores(ctx, sess, snap, func(cluster.StoreID, liveness.Process) {})
}

// StreamSilentStores is like [InspectSilentStores], but also passes the result of each host to each as it arrives,
// unless the results are cached. Calls of each can overlap.
func StreamSilentStores(
	ctx context.Context, sess *session.Session, snap *cluster.Snapshot, each func(cluster.StoreID, liveness.Process),
) map[cluster.StoreID]liveness.Process {
	nodes := slices.DeleteFunc(sess.Match(snap).All(), func(n topology.Node) bool {
		s := n.Store

		overdue := snap.Has(s, cluster.Unheard) && snap.ReadAt.Sub(s.StartTime) > cluster.DisconnectedAfter

		return !snap.Has(s, cluster.Silent) && !overdue || s.PhysicallyDestroyed
	})
	if len(nodes) == 0 {
		return nil
	}

	last := session.Cache(sess, func() *inspection { return &inspection{turn: semaphore.NewWeighted(1)} })

	if last.turn.Acquire(ctx, 1) != nil { // concurrent calls would log in twice
		return nil
	}
	defer last.turn.Release(1)

	ids := session.StoreIDs(nodes)
	if slices.Equal(ids, last.stores) && sess.Env.Now().Sub(last.at) <= inspectCacheTTL {
		return last.hosts
	}

	var dialer session.Dialer
	if sess.Topology != nil {
		dialer = inspectionDialer(sess, !sess.Options.Mutating) // a prompt would hold up a job
		defer dialer.Close()
	}

	limited, done := sess.LimitProbes(ctx, snap)
	defer done()

	answers := parallel.Map(nodes, func(n topology.Node) liveness.Process {
		p := inspectProcess(limited, dialer, sess, n.Instance, snap.ReadAt)
		each(n.Store.ID, p)

		return p
	})

	last.stores = ids
	last.at = sess.Env.Now()
	last.hosts = map[cluster.StoreID]liveness.Process{}

	history := sync.OnceValues(func() ([]state.Operation, error) {
		return state.Operations(ctx, sess.State)
	})

	for i, h := range answers {
		if h.IsDown() {
			operations, _ := history() // without it the name is missing
			h.StoppedBy = findStopper(ids[i], h.Since, operations)
		}

		last.hosts[ids[i]] = h
	}

	return last.hosts
}

// InspectUnjoinedNodes inspects the hosts of those nodes that PD has no record of, and that are not marked as
// offline. The process of a node whose host cannot be reached has Err set. The result is never nil.
func InspectUnjoinedNodes(ctx context.Context, sess *session.Session, nodes []topology.Node) []liveness.UnjoinedNode {
	nodes = lists.Where(nodes, func(n topology.Node) bool {
		return n.Missing() && n.Instance.Role.IsStore() && !n.Instance.Offline
	})
	if len(nodes) == 0 {
		return []liveness.UnjoinedNode{}
	}

	dialer := inspectionDialer(sess, true)
	defer dialer.Close()

	return parallel.Map(nodes, func(n topology.Node) liveness.UnjoinedNode {
		return liveness.UnjoinedNode{Address: n.Instance.ID, Process: inspectProcess(ctx, dialer, sess, n.Instance, sess.Env.Now())}
	})
}

// InspectAddress inspects the process of the instance that has a store address. The result has Err set if there is none.
func InspectAddress(ctx context.Context, sess *session.Session, address string) liveness.Process {
	if sess.Topology != nil {
		for _, in := range sess.Topology.Stores() {
			if topology.SameAddress(in.StoreAddress, address) {
				dialer := inspectionDialer(sess, false)
				defer dialer.Close()

				return inspectProcess(ctx, dialer, sess, in, sess.Env.Now())
			}
		}
	}

	return liveness.Process{Err: "the topology has no store at " + address}
}

// inspectionDialer returns a quiet dialer with a short timeout, for an inspection that only explains a fault.
func inspectionDialer(sess *session.Session, mayPrompt bool) session.Dialer {
	opts := sess.Options.SSH
	opts.MayPrompt = opts.MayPrompt && mayPrompt
	opts.ConnectTimeout = min(cmp.Or(opts.ConnectTimeout, inspectTimeout), inspectTimeout)
	opts.Quiet = true

	return sess.Env.Hosts(sess, &opts)
}

// inspectProcess returns the state of an instance's process on its host. The instance can be nil.
func inspectProcess(
	ctx context.Context, dialer session.Dialer, sess *session.Session, in *topology.Instance, now time.Time,
) liveness.Process {
	if in == nil {
		return liveness.Process{
			Err: "its host was not inspected: ebb needs a topology that lists the store (-t) to log in",
		}
	}

	if sess.IsHurried() && isHostSilent(ctx, sess, in) {
		return liveness.Process{Name: in.ManageHost, Unit: in.Unit, Err: fmt.Sprint("no response within ", session.HurriedDialTimeout)}
	}

	var answer liveness.Process

	runner, err := dialer.Host(ctx, session.SSHAddress(in), false)
	if err == nil {
		answer, err = host.InspectProcess(ctx, runner, sess.Topology, in, now)
	}

	if err != nil {
		isReachable := runner != nil || errors.Is(err, sshexec.ErrNoKey)
		return liveness.Process{Name: in.ManageHost, Unit: in.Unit, LogDir: in.LogDir, Err: err.Error(), IsReachable: isReachable}
	}

	return answer
}

// FindSilentTombstoneHosts returns the Tombstone stores of the topology whose hosts accept no connection.
func FindSilentTombstoneHosts(ctx context.Context, sess *session.Session, snap *cluster.Snapshot) []cluster.StoreID {
	nodes := lists.Where(sess.Match(snap).Nodes, func(n topology.Node) bool { return n.Store != nil && n.Store.Gone() })
	isSilent := parallel.Map(nodes, func(n topology.Node) bool { return isHostSilent(ctx, sess, n.Instance) })

	var ids []cluster.StoreID

	for i, n := range nodes {
		if isSilent[i] {
			ids = append(ids, n.Store.ID)
		}
	}

	return ids
}

// isHostSilent reports whether neither the SSH port nor the status port of an instance accepts or refuses a
// connection. One port is not enough, because a firewall can drop either. It returns false if a live store is silent
// too, as behind a jump host.
func isHostSilent(ctx context.Context, sess *session.Session, in *topology.Instance) bool {
	live := LiveAddresses(sess)
	addresses := append([]string{session.SSHAddress(in), in.StatusAddress}, live[:min(len(live), 1)]...)

	isSilent := parallel.Map(addresses, func(address string) bool { return sess.ProbePort(ctx, address) == host.PortSilent })

	return isSilent[0] && isSilent[1] && !slices.Contains(isSilent[2:], true)
}

// findStopper returns who stopped a store's unit with ebb at the given time, or "" if the audit log
// has no such operation.
func findStopper(id cluster.StoreID, at time.Time, history []state.Operation) (who string) {
	for _, o := range history {
		stops := o.Command == change.OpFence ||
			o.Command == change.OpForceRemove

		after := at.Sub(o.StartedAt)

		for _, s := range o.Stores {
			if stops && s.ID == id && after > -time.Second && after < maxStopDuration {
				who = fmt.Sprintf("%s (ebb %s)", o.Actor, o.Command)
			}
		}
	}

	return who
}
