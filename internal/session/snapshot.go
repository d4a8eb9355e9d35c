package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/state/pdkeys"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

const (
	// probeInterval is the time between two snapshots, or two reads of a counter, of a suspect store.
	probeInterval = time.Second
	// maxProbes bounds the wait for a heartbeat of a suspect store that does not respond. It lasts until PD reports
	// a stopped store as disconnected, 20 seconds after a heartbeat that can be as late as the second snapshot.
	maxProbes = int(cluster.DisconnectedAfter/probeInterval) + 3

	// The probes of a slow store can take minutes. After maxSnapshotAge, ReadOnce checks that no store has failed
	// in the meantime. If one has, it starts again, for at most snapshotAttempts in total.
	maxSnapshotAge, snapshotAttempts = 5 * time.Second, 3

	// A new PD leader has only the persisted heartbeats until each store sends its next one. A stable
	// leader receives them long before heartbeatTimeout.
	heartbeatInterval, heartbeatTimeout = 10 * time.Second, time.Minute

	// For a second or two after a leader change, PD reports healthy members as unhealthy (seen with
	// 8.1), so Read retries.
	readAttempts, readInterval = 4, time.Second
)

// Read returns a session with a new snapshot. It retries a few times while PD reports an unhealthy member.
func (sess *Session) Read(ctx context.Context) (*Session, error) {
	return sess.readUntilHealthy(ctx, func(*cluster.Snapshot) bool { return true })
}

// ReadWithoutDelay is like Read, but retries only after a recent election. It is for commands that
// report an unhealthy member and do not refuse because of it.
func (sess *Session) ReadWithoutDelay(ctx context.Context) (*Session, error) {
	return sess.readUntilHealthy(ctx, func(snap *cluster.Snapshot) bool { return sess.IsPDLeaderNew(ctx, snap.ClusterID(), snap.ReadAt) })
}

// readUntilHealthy retries while PD reports an unhealthy member, if mayRecover returns true.
func (sess *Session) readUntilHealthy(ctx context.Context, mayRecover func(*cluster.Snapshot) bool) (_ *Session, err error) {
	for attempt := 1; ; attempt++ {
		if sess, err = sess.ReadOnce(ctx); err != nil {
			return nil, err
		}

		hasUnhealthyMember := slices.ContainsFunc(sess.Snap.Health, func(m cluster.MemberHealth) bool { return !m.Healthy })
		if !hasUnhealthyMember || attempt >= readAttempts || !mayRecover(sess.Snap) {
			return sess, nil
		}

		if err := sess.Env.Sleep(ctx, readInterval); err != nil {
			return nil, err
		}
	}
}

// ReadOnce returns a session with a new snapshot. It waits until a new PD leader has
// received the heartbeats of the stores, and probes stores that are silent or may hang. Every command that
// evaluates stores uses it, so that all report the same health for a store, and warn of an unfinished restore.
func (sess *Session) ReadOnce(ctx context.Context) (_ *Session, err error) {
	for attempt := 1; ; attempt++ {
		began := sess.Env.Now()

		if sess, err = sess.readAndProbe(ctx); err != nil || sess.isHurried {
			return sess, err
		}

		if found, err := sess.markDegradedStores(ctx, sess.Snap, began); err != nil {
			return nil, err
		} else if !found || attempt == snapshotAttempts {
			return sess, nil
		}
	}
}

// markDegradedStores sets MayHang for the live stores of snap that have become silent or slow during probes that
// started at began, so that their votes do not count. It reports whether there are any.
func (c *Conn) markDegradedStores(ctx context.Context, snap *cluster.Snapshot, began time.Time) (bool, error) {
	if c.Env.Now().Sub(began) < maxSnapshotAge {
		return false, nil
	}

	stores, now, err := c.PD.Stores(ctx)
	if err != nil {
		return false, err
	}

	current := cluster.IndexStores(stores)
	degraded := cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool {
		latest := current[s.ID]
		return s.Live(snap.ReadAt) && (!latest.Live(now) || latest.CanHang(now) && !s.CanHang(snap.ReadAt))
	})

	for _, s := range degraded {
		s.MayHang = !s.Hangs
	}

	return len(degraded) > 0, nil
}

// readAndProbe implements one attempt of [Session.ReadOnce]. It records the results of the probes in the new snapshot,
// which no other code has yet. A hurried session still probes a store that seems to be cut off, because so does one that
// has just died.
func (sess *Session) readAndProbe(ctx context.Context) (*Session, error) {
	began, failed := sess.Env.Now(), make(map[cluster.StoreID]failedProbes)
	silence := silenceProber{}

	for first := true; ; first = false {
		snap, err := sess.PD.Snapshot(ctx)
		if err == nil && first {
			// A diagnosis reports an unsafe recovery instead of the restore.
			sess.setRestored(sess.IsAwaitingResume(ctx, snap), sess.Options.ShowsDiagnosis && snap.UnsafeRecovery == "")
		}

		switch {
		case err != nil:
			return nil, err

		case !sess.isAwaitingHeartbeats(ctx, snap):
			sess = sess.WithSnapshot(ctx, snap)
			sess.addHostAliases(snap)
			sess.noteUntested(snap)

			if sess.probeWithinBudget(ctx, snap) {
				return sess, ctx.Err()
			}

			needsProbes := !sess.isHurried || snap.With(cluster.CutOff) != nil
			silence.isPreliminary = sess.isHurried && slices.ContainsFunc(snap.With(cluster.Silent), wasOverloaded)

			if !needsProbes || sess.probeSuspectStores(ctx, snap, failed) {
				if isFinal, err := silence.probe(ctx, sess, snap); err != nil {
					return nil, err
				} else if isFinal {
					return sess, ctx.Err()
				}
			}

		case sess.Env.Now().Sub(began) >= heartbeatTimeout:
			return nil, sess.changingLeaderError()

		case first:
			sess.Env.Notef("the PD leader is new: waiting up to %s for store heartbeats", heartbeatTimeout)
		}

		if err := sess.Env.Sleep(ctx, probeInterval); err != nil {
			return nil, err
		}
	}
}

func (c *Conn) changingLeaderError() error {
	err := fmt.Errorf("the PD leader has kept changing for %s and is missing store heartbeats", heartbeatTimeout)
	return failure.Unreachable.Wrap(err, "to find the cause: %v", advice.PDHealth.On(c.ClusterArgs))
}

// PreliminarySnapshot is a fast form of [Session.ReadOnce] that lacks the health of PD's members, and does not wait
// for a new PD leader. isComplete is false if that leader may still lack the heartbeats of live stores.
func (sess *Session) PreliminarySnapshot(ctx context.Context) (_ *cluster.Snapshot, isComplete bool, _ error) {
	silence := silenceProber{isPreliminary: true}

	for {
		// To report the health of its members, PD waits for each one that hangs.
		snap, err := sess.PD.SnapshotWithout(ctx, cluster.FieldHealth)
		if err != nil {
			return nil, false, err
		}

		if sess.isAwaitingHeartbeats(ctx, snap) {
			return snap, false, nil
		}

		if isFinal, err := silence.probe(ctx, sess, snap); err != nil {
			return nil, false, err
		} else if isFinal {
			return snap, true, nil
		}
	}
}

// isAwaitingHeartbeats reports whether stores may appear silent only because PD's leader is new.
func (c *Conn) isAwaitingHeartbeats(ctx context.Context, snap *cluster.Snapshot) bool {
	if snap.With(cluster.Silent) == nil && snap.With(cluster.Unheard) == nil {
		return false
	}

	return c.IsPDLeaderNew(ctx, snap.ClusterID(), snap.ReadAt)
}

// IsPDLeaderNew reports whether, at the time now on PD's clock, the leader of cluster id is too new to have a
// heartbeat from every live store. It is false if that cannot be read.
func (c *Conn) IsPDLeaderNew(ctx context.Context, id uint64, now time.Time) bool {
	return c.isPDLeaderNewerThan(ctx, id, now, heartbeatInterval+2*time.Second)
}

// isPDLeaderNewerThan reports whether the previous leader of cluster id was working less than age before now.
// The election can have ended much later.
func (c *Conn) isPDLeaderNewerThan(ctx context.Context, id uint64, now time.Time, age time.Duration) bool {
	elected, hasLeader := c.readElection(ctx, id)
	if !hasLeader {
		return false
	}

	if !elected.IsZero() && now.Sub(elected).Abs() < age {
		return true
	}

	// After all members were down, that time is an old one, and the stores have to connect first.
	status, _ := c.PD.Status(ctx)

	return now.Sub(status.StartTime).Abs() < max(age, cluster.DisconnectedAfter)
}

// PDElectedAt returns the last time that PD saved before the leader of cluster id was elected. That is a few
// seconds before or after the previous leader stopped working. It returns the zero time if that cannot be read.
func (c *Conn) PDElectedAt(ctx context.Context, id uint64) time.Time {
	elected, _ := c.readElection(ctx, id)
	return elected
}

// readElection implements [Conn.PDElectedAt]. hasLeader is false if the key of the leader cannot be read.
func (c *Conn) readElection(ctx context.Context, id uint64) (elected time.Time, hasLeader bool) {
	etcd := c.PD.Keys()

	leader, _, _ := etcd.Range(ctx, fmt.Sprintf("/pd/%d/leader", id), "", 0)
	if len(leader) == 0 {
		return time.Time{}, false
	}

	// PD saves its time every few seconds, so that of the leader's election is in etcd.
	clock, _, _ := etcd.Range(ctx, pdkeys.TimestampKey(id), "", leader[0].ModRevision)
	if len(clock) == 0 {
		return time.Time{}, true
	}

	return pdkeys.Timestamp(clock[0].Value), true
}

// RetryOnRegionGap calls read until PD knows all Regions, for at most 90 seconds. PD lacks Regions for
// about a minute after an unsafe recovery or a restore. On timeout it returns a
// *pdclient.RegionGapError.
func (c *Conn) RetryOnRegionGap(ctx context.Context, read func() error) error {
	for start, told := c.Env.Now(), false; ; told = true {
		var gap error
		var wg sync.WaitGroup
		wg.Go(func() { gap = c.PD.CheckRegionGaps(ctx) })
		err := read()
		wg.Wait()

		err = cmp.Or(gap, err)
		if !errors.As(err, new(*pdclient.RegionGapError)) || c.Env.Now().Sub(start) >= regionGapTimeout {
			return err
		}

		if !told {
			c.Env.Notef(
				"PD has not loaded all Regions yet (normal after an unsafe recovery or a restore): waiting up to %s",
				regionGapTimeout)
		}

		if err := c.Env.Sleep(ctx, 5*time.Second); err != nil {
			return err
		}
	}
}

// regionGapTimeout bounds the wait for PD to know all Regions. Leaders report their Regions once a
// minute.
const regionGapTimeout = 90 * time.Second

// AllRegions iterates over all Regions once PD knows them, and reports its progress to the Notifier.
func (c *Conn) AllRegions(ctx context.Context) iter.Seq2[cluster.Region, error] {
	return func(yield func(cluster.Region, error) bool) {
		if err := c.RetryOnRegionGap(ctx, func() error { return nil }); err != nil {
			yield(cluster.Region{}, err)
			return
		}

		update, done := c.Env.Notifier.StartRegionScan()
		defer done()

		n := 0

		shown := c.Env.Now()
		// The largest pages take the least time.
		for r, err := range c.PD.Regions(ctx, pdclient.RegionScan{PageSize: 10240}) {
			n++
			if n%1024 == 0 && c.Env.Now().Sub(shown) >= time.Second {
				shown = c.Env.Now()
				update(n)
			}

			if !yield(r, err) {
				return
			}
		}
	}
}
