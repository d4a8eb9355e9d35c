package session

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"ebb/internal/analysis/liveness"
	"ebb/internal/host"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
)

const (
	// silenceProbeTimeout bounds the probes of silent stores. It allows for one lost packet.
	silenceProbeTimeout = 1500 * time.Millisecond
	// preliminarySilenceTimeout is silenceProbeTimeout for a preliminary diagnosis.
	preliminarySilenceTimeout = 400 * time.Millisecond
	// maxControlStores is the number of live stores that are probed for comparison.
	maxControlStores = 3
	// maxOutdatedSnapshots is how often a read of the cluster is repeated because a silent store has returned.
	maxOutdatedSnapshots = 5

	// reconnectTime is how long stores can need to reach a new PD leader, counted from the last write of the
	// previous one. With a frozen disk, the election took up to 20 seconds, and the stores 10 more (8.5.7).
	reconnectTime = time.Minute
)

// silenceProber probes the silent stores in the successive snapshots of one read of the cluster.
type silenceProber struct {
	isPreliminary bool
	// outdated counts the snapshots that probe has rejected.
	outdated int
}

// probe probes the silent stores of snap. isFinal is false if the caller must take a new snapshot, because a store
// has returned since. After maxOutdatedSnapshots, a store that keeps returning stays [cluster.Unconfirmed], so that
// no check takes it for dead or for healthy.
func (p *silenceProber) probe(ctx context.Context, sess *Session, snap *cluster.Snapshot) (isFinal bool, _ error) {
	sess.probeSilentStores(ctx, snap, p.isPreliminary)

	if p.outdated >= maxOutdatedSnapshots {
		return true, nil
	}

	hasReturned, err := sess.hasStoreReturned(ctx, snap)
	if hasReturned {
		p.outdated++
	}

	return !hasReturned, err
}

// probeSilentStores asks the status ports of the stores that send no heartbeats, and sets their Doubt and
// snap.HasRecentElection.
func (sess *Session) probeSilentStores(ctx context.Context, snap *cluster.Snapshot, isPreliminary bool) {
	silent := snap.With(cluster.Silent)
	if len(silent) == 0 {
		return
	}

	live := cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool { return s.Live(snap.ReadAt) })
	if prompt := lists.Without(live, wasOverloaded); len(prompt) > 0 {
		live = prompt // the others may not respond in time
	}

	stores := slices.Concat(silent, live[:min(len(live), maxControlStores)])

	timeout := silenceProbeTimeout
	if isPreliminary {
		timeout = preliminarySilenceTimeout
	}

	snap.HasRecentElection = sess.isPDLeaderNewerThan(ctx, snap.ClusterID(), snap.ReadAt, reconnectTime)

	brief, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	limited, done := sess.LimitProbes(ctx, snap)
	defer done()

	targets := sess.findDeadTargets(snap)

	var mu sync.Mutex
	responds := map[cluster.StoreID]cluster.Ternary{}

	parallel.ForEach(len(stores), stores, func(_ int, s *cluster.Store) {
		// Fast responses of other stores do not show how long an overloaded store needs.
		responding := brief
		isTarget := slices.Contains(targets, s.ID)

		switch {
		case isPreliminary, !snap.Has(s, cluster.Silent), !wasOverloaded(s):
		case isTarget && sess.budget.isUnresponsive(s.ID): // it has had its time
		case isTarget: // this probe decides whether the store is dead
			responding = ctx
		default:
			responding = limited
		}

		answer := sess.probeStatusPort(brief, responding, s.StatusAddress)
		if isTarget {
			sess.budget.recordProbe(s.ID, answer)
		}

		mu.Lock()
		defer mu.Unlock()

		responds[s.ID] = answer

		if answer == cluster.Inconclusive && errors.Is(context.Cause(responding), errDeadStoreProbeTime) {
			s.Doubt = cluster.DoubtUnverified
		}
	})

	liveness.WeighStatusPorts(snap, responds, isPreliminary)
}

// wasOverloaded reports whether a store was slow or busy at its last heartbeat.
func wasOverloaded(s *cluster.Store) bool { return s.Slow() || s.IsBusy }

// hasStoreReturned reports whether a silent store that responded to its probe has registered with PD, or sent a
// heartbeat, since snap was read. The snapshot is then outdated, and would show the store as cut off from PD.
func (c *Conn) hasStoreReturned(ctx context.Context, snap *cluster.Snapshot) (bool, error) {
	responding := cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool { return s.Doubt == cluster.DoubtResponds })
	if len(responding) == 0 {
		return false, nil
	}

	stores, _, err := c.PD.Stores(ctx)
	current := cluster.IndexStores(stores)

	return slices.ContainsFunc(responding, func(s *cluster.Store) bool {
		now := current[s.ID]
		return now != nil && (now.LastHeartbeat.After(s.LastHeartbeat) || now.StartTime.After(s.StartTime))
	}), err
}

// probeStatusPort returns Yes if a status port responds, and No if its host refuses the connection. An open
// port is not enough, because the kernel accepts connections for a frozen process. The contexts bound the
// connection and the response.
func (sess *Session) probeStatusPort(connecting, responding context.Context, address string) cluster.Ternary {
	if address == "" {
		return cluster.Inconclusive
	}

	switch state := sess.ProbePort(connecting, address); {
	case state == host.PortClosed:
		return cluster.No
	case state == host.PortOpen && sess.ProbeClient().IsResponding(responding, address):
		return cluster.Yes
	}

	return cluster.Inconclusive
}
