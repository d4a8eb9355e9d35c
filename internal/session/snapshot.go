package session

import (
	"cmp"
	"context"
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

	// The probes of a slow store can take minutes. After maxSnapshotAge, Snapshot checks that no store has failed
	// in the meantime. If one has, Snapshot starts again, for at most snapshotAttempts in total.
	maxSnapshotAge, snapshotAttempts = 5 * time.Second, 3

	// A new PD leader has only the persisted heartbeats until each store sends its next one. A stable
	// leader receives them long before heartbeatTimeout.
	heartbeatInterval, heartbeatTimeout = 10 * time.Second, time.Minute

	// For a second or two after a leader change, PD reports healthy members as unhealthy (seen with
	// 8.1), so Refresh retries.
	refreshAttempts, refreshInterval = 4, time.Second
)

// Refresh replaces Snap with a new snapshot. It retries a few times while PD reports an unhealthy
// member. After an error, Snap keeps its last value, which the cleanup of an operation relies on.
func (sess *Session) Refresh(ctx context.Context) error {
	return sess.refresh(ctx, func() bool { return true })
}

// RefreshWithoutDelay is like Refresh, but retries only after a recent election. It is for commands that
// report an unhealthy member and do not refuse because of it.
func (sess *Session) RefreshWithoutDelay(ctx context.Context) error {
	return sess.refresh(ctx, func() bool { return sess.IsPDLeaderNew(ctx, sess.Snap.ClusterID(), sess.Snap.ReadAt) })
}

// refresh replaces Snap. While PD reports an unhealthy member, it retries if mayRecover returns true.
func (sess *Session) refresh(ctx context.Context, mayRecover func() bool) error {
	for attempt := 1; ; attempt++ {
		snap, err := sess.Snapshot(ctx)
		if err != nil {
			return err
		}

		sess.Snap = snap

		hasUnhealthyMember := slices.ContainsFunc(sess.Snap.Health, func(m cluster.MemberHealth) bool { return !m.Healthy })
		if !hasUnhealthyMember || attempt >= refreshAttempts || !mayRecover() {
			return nil
		}

		if err := sess.Env.Sleep(ctx, refreshInterval); err != nil {
			return err
		}
	}
}

// Snapshot reads the cluster from PD without changing Snap. It waits until a new PD leader has
// received the heartbeats of the stores, and probes stores that are silent or may hang. Every command that
// evaluates stores uses it, so that all report the same health for a store, and warn of an unfinished restore.
func (sess *Session) Snapshot(ctx context.Context) (*cluster.Snapshot, error) {
	for attempt := 1; ; attempt++ {
		began := sess.Env.Now()

		snap, err := sess.readSnapshot(ctx, true)
		if err != nil {
			return nil, err
		}

		if found, err := sess.markDegradedStores(ctx, snap, began); err != nil {
			return nil, err
		} else if !found || attempt == snapshotAttempts {
			return snap, nil
		}
	}
}

// markDegradedStores sets MayHang for the live stores of snap that have become silent or slow during probes that
// started at began, so that their votes do not count. It reports whether there are any.
func (sess *Session) markDegradedStores(ctx context.Context, snap *cluster.Snapshot, began time.Time) (bool, error) {
	if sess.Env.Now().Sub(began) < maxSnapshotAge {
		return false, nil
	}

	stores, now, err := sess.PD.Stores(ctx)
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

// SnapshotForDisplay is like [Session.Snapshot], but does not wait to find out whether the disks of slow stores hang.
// No check may use the result. It still probes if a store seems to be cut off, because so does one that has just died.
func (sess *Session) SnapshotForDisplay(ctx context.Context) (*cluster.Snapshot, error) {
	return sess.readSnapshot(ctx, false)
}

// readSnapshot implements [Session.Snapshot].
func (sess *Session) readSnapshot(ctx context.Context, awaitsSlowStores bool) (*cluster.Snapshot, error) {
	began, failed := sess.Env.Now(), make(map[cluster.StoreID]failedProbes)
	silence := silenceProber{sess: sess}

	for first := true; ; first = false {
		snap, err := sess.PD.Snapshot(ctx)
		if err == nil && first {
			// A diagnosis reports an unsafe recovery instead of the restore.
			sess.setRestored(sess.IsAwaitingResume(ctx, snap), sess.ShowsDiagnosis && snap.UnsafeRecovery == "")
		}

		switch {
		case err != nil:
			return nil, err

		case !sess.isAwaitingHeartbeats(ctx, snap):
			sess.MatchAddresses(ctx, snap)
			sess.addHostAliases(snap)
			sess.noteUntested(snap)

			if sess.probeForRepair(ctx, snap) {
				return snap, ctx.Err()
			}

			needsProbes := awaitsSlowStores || snap.With(cluster.CutOff) != nil
			silence.isPreliminary = !awaitsSlowStores && slices.ContainsFunc(snap.With(cluster.Silent), wasOverloaded)

			if !needsProbes || sess.probeSuspectStores(ctx, snap, failed) {
				if isFinal, err := silence.probe(ctx, snap); err != nil {
					return nil, err
				} else if isFinal {
					return snap, ctx.Err()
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

func (sess *Session) changingLeaderError() error {
	err := fmt.Errorf("the PD leader has kept changing for %s and is missing store heartbeats", heartbeatTimeout)
	return failure.Unreachable.Wrap(err, "to find the cause: "+advice.PDHealth.On(sess.ClusterArgs).String())
}

// PreliminarySnapshot is a fast form of [Session.Snapshot] that lacks the health of PD's members, and does not wait
// for a new PD leader. isComplete is false if that leader may still lack the heartbeats of live stores.
func (sess *Session) PreliminarySnapshot(ctx context.Context) (_ *cluster.Snapshot, isComplete bool, _ error) {
	silence := silenceProber{sess: sess, isPreliminary: true}

	for {
		// To report the health of its members, PD waits for each one that hangs.
		snap, err := sess.PD.SnapshotWithout(ctx, cluster.FieldHealth)
		if err != nil {
			return nil, false, err
		}

		if sess.isAwaitingHeartbeats(ctx, snap) {
			return snap, false, nil
		}

		if isFinal, err := silence.probe(ctx, snap); err != nil {
			return nil, false, err
		} else if isFinal {
			return snap, true, nil
		}
	}
}

// isAwaitingHeartbeats reports whether stores may appear silent only because PD's leader is new.
func (sess *Session) isAwaitingHeartbeats(ctx context.Context, snap *cluster.Snapshot) bool {
	if snap.With(cluster.Silent) == nil && snap.With(cluster.Unheard) == nil {
		return false
	}

	return sess.IsPDLeaderNew(ctx, snap.ClusterID(), snap.ReadAt)
}

// IsPDLeaderNew reports whether, at the time now on PD's clock, the leader of cluster id is too new to have a
// heartbeat from every live store. It is false if that cannot be read.
func (sess *Session) IsPDLeaderNew(ctx context.Context, id uint64, now time.Time) bool {
	return sess.isPDLeaderNewerThan(ctx, id, now, heartbeatInterval+2*time.Second)
}

// isPDLeaderNewerThan reports whether the previous leader of cluster id was working less than age before now.
// The election can have ended much later.
func (sess *Session) isPDLeaderNewerThan(ctx context.Context, id uint64, now time.Time, age time.Duration) bool {
	elected, hasLeader := sess.readElection(ctx, id)
	if !hasLeader {
		return false
	}

	if !elected.IsZero() && now.Sub(elected).Abs() < age {
		return true
	}

	// After all members were down, that time is an old one, and the stores have to connect first.
	status, _ := sess.PD.Status(ctx)

	return now.Sub(status.StartTime).Abs() < max(age, cluster.DisconnectedAfter)
}

// PDElectedAt returns the last time that PD saved before the leader of cluster id was elected. That is a few
// seconds before or after the previous leader stopped working. It returns the zero time if that cannot be read.
func (sess *Session) PDElectedAt(ctx context.Context, id uint64) time.Time {
	elected, _ := sess.readElection(ctx, id)
	return elected
}

// readElection implements [Session.PDElectedAt]. hasLeader is false if the key of the leader cannot be read.
func (sess *Session) readElection(ctx context.Context, id uint64) (elected time.Time, hasLeader bool) {
	etcd := sess.PD.Keys()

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
func (sess *Session) RetryOnRegionGap(ctx context.Context, read func() error) error {
	for start, told := sess.Env.Now(), false; ; told = true {
		var gap error
		var wg sync.WaitGroup
		wg.Go(func() { gap = sess.PD.CheckRegionGaps(ctx) })
		err := read()
		wg.Wait()

		err = cmp.Or(gap, err)
		if !hasError[*pdclient.RegionGapError](err) || sess.Env.Now().Sub(start) >= regionGapTimeout {
			return err
		}

		if !told {
			sess.Env.Notef(
				"PD has not loaded all Regions yet (normal after an unsafe recovery or a restore): waiting up to %s",
				regionGapTimeout)
		}

		if err := sess.Env.Sleep(ctx, 5*time.Second); err != nil {
			return err
		}
	}
}

// regionGapTimeout bounds the wait for PD to know all Regions. Leaders report their Regions once a
// minute.
const regionGapTimeout = 90 * time.Second

// AllRegions iterates over all Regions once PD knows them, and reports its progress to the Notifier.
func (sess *Session) AllRegions(ctx context.Context) iter.Seq2[cluster.Region, error] {
	return func(yield func(cluster.Region, error) bool) {
		if err := sess.RetryOnRegionGap(ctx, func() error { return nil }); err != nil {
			yield(cluster.Region{}, err)
			return
		}

		update, done := sess.Env.Notifier.StartRegionScan()
		defer done()

		n := 0

		shown := sess.Env.Now()
		// The largest pages take the least time.
		for r, err := range sess.PD.Regions(ctx, pdclient.RegionScan{PageSize: 10240}) {
			n++
			if n%1024 == 0 && sess.Env.Now().Sub(shown) >= time.Second {
				shown = sess.Env.Now()
				update(n)
			}

			if !yield(r, err) {
				return
			}
		}
	}
}
