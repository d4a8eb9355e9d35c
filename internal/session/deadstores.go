package session

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// NamesOnlyDeadStores reports whether a scale-in is a removal of dead stores, which ignores pauses, queues, and the
// risks fault-tolerance and degraded. names are the values of -N, and nodes are the nodes that they select.
//
// It returns false if a selected store is Tombstone or unknown to PD. Such a command continues a queue, and must not
// skip the checks because its last store briefly sends no heartbeats. That store is ignored if -N names its host,
// and another selected store remains on that host.
func NamesOnlyDeadStores(snap *cluster.Snapshot, names []string, nodes []topology.Node) bool {
	var ids []cluster.StoreID

	for _, n := range nodes {
		host := cluster.HostOf(n.Name())
		remainsOnHost := func(other topology.Node) bool { return !other.Store.Gone() && cluster.HostOf(other.Name()) == host }

		if !n.Store.Gone() {
			ids = append(ids, n.Store.ID)
		} else if !slices.Contains(names, host) || !slices.ContainsFunc(nodes, remainsOnHost) {
			return false
		}
	}

	return snap.AreDead(ids)
}

// deadStoreProbeTime is the total time for which probes may delay a scale-in of dead stores.
const deadStoreProbeTime = 5 * time.Second

var errDeadStoreProbeTime = errors.New("a scale-in of dead stores does not wait for this probe")

// A probeBudget limits the probes of a scale-in of dead stores until they are Offline. An inconclusive probe does not
// refuse such a scale-in, so a longer wait would only delay it.
type probeBudget struct {
	// spent is in nanoseconds.
	spent atomic.Int64
	// unresponsive has the IDs of the named stores that did not respond to their last probe, as keys.
	unresponsive sync.Map
}

// recordProbe records the result of the probe of a named store's status port.
func (b *probeBudget) recordProbe(id cluster.StoreID, responds cluster.Ternary) {
	if responds == cluster.Inconclusive {
		b.unresponsive.Store(id, true)
	} else {
		b.unresponsive.Delete(id)
	}
}

func (b *probeBudget) isUnresponsive(id cluster.StoreID) bool {
	_, found := b.unresponsive.Load(id)
	return found
}

// LimitProbes returns the context for probes of the stores in snap. It has a deadline only while
// [Usage.ScaleInNames] names only dead stores. The caller must call done when the probes have ended.
func (sess *Session) LimitProbes(ctx context.Context, snap *cluster.Snapshot) (_ context.Context, done func()) {
	if sess.findDeadTargets(snap) == nil {
		return ctx, func() {}
	}

	spent, began := &sess.budget.spent, sess.Env.Now()
	ctx, cancel := context.WithTimeoutCause(ctx, deadStoreProbeTime-time.Duration(spent.Load()), errDeadStoreProbeTime)

	return ctx, func() {
		cancel()
		spent.Add(int64(sess.Env.Now().Sub(began)))
	}
}

// findDeadTargets returns the stores of the session's scale-in if it names only dead stores and one is still Up,
// or else nil.
func (sess *Session) findDeadTargets(snap *cluster.Snapshot) []cluster.StoreID {
	if len(sess.Options.ScaleInNames) == 0 {
		return nil
	}

	nodes, err := sess.Match(snap).Select(sess.Options.ScaleInNames)
	isUp := func(n topology.Node) bool { return n.Store != nil && n.Store.State == cluster.Up }

	if err != nil || !NamesOnlyDeadStores(snap, sess.Options.ScaleInNames, nodes) || !slices.ContainsFunc(nodes, isUp) {
		return nil
	}

	return StoreIDs(lists.Without(nodes, func(n topology.Node) bool { return n.Store.Gone() }))
}

// probeWithinBudget probes the stores of snap within the budget, and reports whether that applies. It
// probes the silent stores first, because a store that responds is not dead.
func (sess *Session) probeWithinBudget(ctx context.Context, snap *cluster.Snapshot) (hasProbed bool) {
	if sess.findDeadTargets(snap) == nil {
		return false
	}

	sess.probeSilentStores(ctx, snap, false)

	if sess.findDeadTargets(snap) == nil {
		return false
	}

	ctx, done := sess.LimitProbes(ctx, snap)
	defer done()

	sess.probeWrites(ctx, snap, cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool { return s.CanHang(snap.ReadAt) }))

	return true
}
