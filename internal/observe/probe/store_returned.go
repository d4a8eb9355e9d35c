package probe

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/liveness"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

const (
	// contradictionWindow is how long a store must contradict PD before it counts as returned without a
	// record of its removal. TiKV's metrics and PD's counts lag independently by ten seconds or more, and
	// a partitioned store reports its former leaders for 40 seconds (measured on TiKV 8.5).
	contradictionWindow = 45 * time.Second

	// contradictionInterval is the time between two observations within contradictionWindow.
	contradictionInterval = 3 * time.Second
)

// returnedCache is the result of ReturnedStores in a session.
type returnedCache struct {
	leaders atomic.Pointer[map[cluster.StoreID]int]
}

// ReturnedStores finds removed stores that are running again with their old data: those whose removal
// is on record, and those that keep claiming to lead Regions for which PD has other leaders. The map
// values are the leader counts that the stores report. Verifying such a claim blocks for up to
// contradictionWindow. A store that cannot be read is omitted. The result is cached.
func ReturnedStores(ctx context.Context, sess *session.Session) map[cluster.StoreID]int {
	cache := session.Cache(sess, func() *returnedCache { return new(returnedCache) })
	if cached := cache.leaders.Load(); cached != nil && *cached != nil {
		return *cached
	}

	leaders := findReturnedStores(ctx, sess, false)
	cache.leaders.Store(&leaders)

	return leaders
}

// findReturnedStores implements [ReturnedStores]. If needsRecord is set, it queries only the stores whose removal is
// on record. It returns nil if PD's members are unknown.
func findReturnedStores(ctx context.Context, sess *session.Session, needsRecord bool) map[cluster.StoreID]int {
	if sess.Snap.Members == nil {
		return nil
	}

	hosts, _ := sess.RemovedHosts(ctx)

	ctx, done := sess.LimitProbes(ctx, sess.Snap)
	defer done()

	isRecorded := func(s *cluster.Store) bool {
		return hosts.Of(s.ID).ID != 0 || slices.Contains(sess.Snap.Recovered, s.ID)
	}
	leaders := make(map[cluster.StoreID]int)
	stats := sync.OnceValues(func() (*cluster.RegionStats, error) { return sess.PD.RegionStats(ctx) })

	suspects := cluster.FilterStores(sess.Snap.Stores, func(s *cluster.Store) bool {
		if needsRecord && !isRecorded(s) {
			return false
		}

		return mayHaveReturned(sess.Snap, hosts, s) && topology.Successor(sess.Snap.Stores, s) == nil // which would answer for it
	})

	var unverified []*cluster.Store

	for i, claim := range readClaims(ctx, sess, suspects) {
		s := suspects[i]
		switch {
		case isSeenAfterRemoval(sess.Snap, hosts, s) && !s.Gone(), claim.leaders > 0 && isRecorded(s):
			leaders[s.ID] = claim.leaders
		case claim.leaders > 0 && !s.Hangs && !s.MayHang: // the metrics of a hung store can stay stale indefinitely
			if counts, err := stats(); err == nil && claim.contradicts(counts, s.ID) {
				unverified = append(unverified, s)
			}
		}
	}

	maps.Copy(leaders, verifyContradictions(ctx, sess, unverified))

	return leaders
}

// verifyContradictions returns the leader counts of the stores that contradict PD in every observation
// during contradictionWindow. It returns early when no such store is left, and warns of each store that
// it could not observe.
func verifyContradictions(ctx context.Context, sess *session.Session, stores []*cluster.Store) map[cluster.StoreID]int {
	if len(stores) == 0 {
		return nil
	}

	sess.Env.Notef("PD does not list the leaders reported by %s; checking for up to %s whether the counts are only out of date",
		cluster.StoresText(cluster.StoreIDs(stores)), contradictionWindow)

	leaders := make(map[cluster.StoreID]int)

	for waited := time.Duration(0); waited < contradictionWindow && len(stores) > 0; waited += contradictionInterval {
		if sess.Env.Sleep(ctx, contradictionInterval) != nil {
			return nil
		}

		counts, err := sess.PD.RegionStats(ctx)

		var remaining []*cluster.Store

		clear(leaders)

		for i, claim := range readClaims(ctx, sess, stores) {
			switch s := stores[i]; {
			case err != nil:
				warnUnverified(sess, s, err.Error())
			case !claim.read:
				warnUnverified(sess, s, "its status port did not respond")
			case claim.contradicts(counts, s.ID):
				remaining = append(remaining, s)
				leaders[s.ID] = claim.leaders
			}
		}

		stores = remaining
	}

	return leaders
}

func warnUnverified(sess *session.Session, s *cluster.Store, reason string) {
	sess.Env.Warnf("could not verify the leaders of %s: %s", s, reason)
	sess.Env.Hintf("check again in a minute: %v", advice.Diagnose.On(sess.ClusterArgs))
}

// isSeenAfterRemoval reports whether a store has sent a heartbeat since ebb removed it, or is still
// listed after an unsafe recovery removed it.
func isSeenAfterRemoval(snap *cluster.Snapshot, hosts state.RemovedHosts, s *cluster.Store) bool {
	h := hosts.Of(s.ID)
	return h.ID != 0 && s.LastHeartbeat.After(h.Since) || slices.Contains(snap.Recovered, s.ID)
}

// mayHaveReturned reports whether a store is suspect enough to query its status port.
func mayHaveReturned(snap *cluster.Snapshot, hosts state.RemovedHosts, s *cluster.Store) bool {
	switch {
	case s.Gone(): // PD ignores its heartbeats
		return isSeenAfterRemoval(snap, hosts, s)
	case !s.Live(snap.ReadAt):
		return false
	case isSeenAfterRemoval(snap, hosts, s):
		return true
	}

	// A store that loses its leaders can still lead some by its own word.
	drains := s.RegionCount > 0 && (s.State != cluster.Up || slices.Contains(snap.EvictLeader, s.ID))

	return s.Engine() == cluster.TiKV && s.LeaderCount == 0 && !drains
}

// regionClaim holds the replica and leader counts that a store reports about itself.
type regionClaim struct {
	replicas, leaders int
	read              bool // the status port responded
}

// readClaims queries the status ports of the stores. The claim of a store that does not respond is
// zero.
func readClaims(ctx context.Context, sess *session.Session, stores []*cluster.Store) []regionClaim {
	return parallel.Map(stores, func(s *cluster.Store) regionClaim {
		status, err := sess.Status.StoreStatus(ctx, s.StatusAddress)
		if err != nil {
			return regionClaim{}
		}

		return regionClaim{replicas: status.Regions, leaders: status.Leaders, read: true}
	})
}

// contradicts reports whether a store leads Regions in addition to the leaders that PD reports. PD's
// per-store counts can be wrong for minutes. Its Region statistics are correct, except for Regions
// whose leader a new PD leader does not know yet.
func (c regionClaim) contradicts(stats *cluster.RegionStats, id cluster.StoreID) bool {
	if stats.LeaderCount[id] > 0 || stats.Regions-stats.Leaders() >= c.leaders {
		return false
	}

	// A store that was removed has replicas that PD does not list there. Without any, these are
	// leaders that have not noticed that others were elected: for 40 s, if the network is broken.
	return c.replicas-stats.PeerCount[id] >= c.leaders
}

// WarnReturnedStores warns of each removed store that is running again.
func WarnReturnedStores(ctx context.Context, sess *session.Session) {
	warnReturned(sess, ReturnedStores(ctx, sess))
}

// WarnReturnedStoresOnRecord is like [WarnReturnedStores], but covers only the stores whose removal is on record. It
// does not wait for other stores without leaders, which are often overloaded.
func WarnReturnedStoresOnRecord(ctx context.Context, sess *session.Session) {
	warnReturned(sess, findReturnedStores(ctx, sess, true))
}

func warnReturned(sess *session.Session, back map[cluster.StoreID]int) {
	for _, id := range slices.Sorted(maps.Keys(back)) {
		sess.Env.Warnf("%s", liveness.DescribeReturnedStore(sess.Snap.Store(id), back[id]))
		sess.Env.Hintf("to remove it again: %s", liveness.RemovalAdvice(sess.Snap.Store(id), back[id], sess.ClusterArgs))
	}
}
