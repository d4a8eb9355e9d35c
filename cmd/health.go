package cmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/metadata"
)

// What PD shows of a store's health can be true or not. These are the looks that tell; a cluster
// that is well needs none of them.
const (
	healthPause = time.Second
	// healthLooks bounds the wait for a heartbeat: PD misses it after 20 seconds.
	healthLooks = 20
)

// snapshot reads PD. Every verb that judges stores reads it here, so that all of them say the
// same of a store.
func (e *Env) snapshot(ctx context.Context, t *target) (*cluster.Snapshot, error) {
	snap, err := e.readSettled(ctx, t)
	if err != nil {
		return nil, err
	}

	doubted := snap // the first reading after a store gave rise to doubts
	for look := 1; ; look++ {
		silent, err := e.askDoubtful(ctx, t, snap)
		if err != nil {
			return nil, err
		}

		doubtful := slices.DeleteFunc(silent, func(s *cluster.Store) bool { return !canHaveEnded(doubted, s) })
		for _, s := range doubtful {
			s.Hangs = false
		}

		if len(doubtful) == 0 || look == healthLooks {
			return snap, nil
		}

		if err := e.Sleep(ctx, healthPause); err != nil {
			return nil, err
		}

		if snap, err = e.readSettled(ctx, t); err != nil {
			return nil, err
		}

		if look == 1 {
			doubted = snap
		}
	}
}

// readSettled reads PD once its leader has had the time to receive a heartbeat of each store.
func (e *Env) readSettled(ctx context.Context, t *target) (*cluster.Snapshot, error) {
	said, began := false, e.Now()
	for {
		snap, err := t.pd.Snapshot(ctx)
		switch {
		case err != nil || !t.awaitsHeartbeats(ctx, snap):
			return snap, err
		case e.Now().Sub(began) >= heartbeatsLimit:
			err := fmt.Errorf("PD's leader has changed again and again for %s, and lacks heartbeats of stores",
				heartbeatsLimit)
			return nil, &codedError{&hintedError{err, "find out why with: ebb pd health " + t.flags}, ExitUnreachable}
		case !said:
			said = true
			e.say(kindNote, "PD's leader is new: waiting for the heartbeats of the stores, %s at most", heartbeatsLimit)
		}

		if err := e.Sleep(ctx, healthPause); err != nil {
			return nil, err
		}
	}
}

// A new PD leader knows the heartbeats of the stores as they were last saved, every 5 minutes,
// until each store has sent the next one, after 10 seconds.
const heartbeatsSaved, heartbeatEvery = 5 * time.Minute, 10 * time.Second

// heartbeatsLimit is how long ebb waits for them: a leader that stays has them in a few seconds.
const heartbeatsLimit = time.Minute

// awaitsHeartbeats reports whether stores seem silent only because PD's leader is new.
func (t *target) awaitsHeartbeats(ctx context.Context, snap *cluster.Snapshot) bool {
	silent := cluster.StoresThat(snap.Stores, func(s *cluster.Store) bool {
		age, heard := s.HeartbeatAge(snap.ReadAt)
		return s.State != cluster.Tombstone && !s.Live(snap.ReadAt) &&
			!(heard && age > heartbeatsSaved+2*heartbeatEvery)
	})
	if len(silent) == 0 || snap.Members == nil {
		return false
	}

	// PD saves its time every few seconds, so that of the leader's election is in etcd.
	etcd, id := t.pd.Keys(), snap.Members.ClusterID
	leader, _, err := etcd.Range(ctx, fmt.Sprintf("/pd/%d/leader", id), "", 0)
	if err != nil || len(leader) == 0 {
		return false
	}

	clock, _, err := etcd.Range(ctx, metadata.TimestampKey(id), "", leader[0].ModRevision)

	return err == nil && len(clock) > 0 &&
		snap.ReadAt.Sub(metadata.Timestamp(clock[0].Value)).Abs() < heartbeatEvery+2*time.Second
}

// canHaveEnded reports whether a store has sent no heartbeat since an earlier reading. If its process
// has ended just now, PD still shows what it said last.
func canHaveEnded(earlier *cluster.Snapshot, s *cluster.Store) bool {
	before := earlier.Store(s.ID)
	return before != nil && before.LastHeartbeat.Equal(s.LastHeartbeat)
}

// askDoubtful asks the status ports of stores that can hang whether they write, and of those that
// the others do not reach whether they run. It returns the stores that do not tell: these are taken
// at PD's word once they have sent another heartbeat.
func (e *Env) askDoubtful(ctx context.Context, t *target, snap *cluster.Snapshot) (silent []*cluster.Store, err error) {
	suspects := cluster.StoresThat(snap.Stores, func(s *cluster.Store) bool {
		return s.CanHang(snap.ReadAt) || snap.Has(s, cluster.CutOff)
	})
	if len(suspects) == 0 {
		return nil, nil
	}

	addresses := make(map[cluster.StoreID]string)
	for _, s := range suspects {
		addresses[s.ID] = s.StatusAddress
	}

	before := t.counters(ctx, addresses, raftLogWrites)
	var after map[cluster.StoreID]float64

	if len(before) > 0 {
		if err := e.Sleep(ctx, healthPause); err != nil {
			return nil, err
		}

		after = t.counters(ctx, addresses, raftLogWrites)
	}

	for _, s := range suspects {
		was, answered := before[s.ID]
		is, answers := after[s.ID]
		s.Hangs = s.CanHang(snap.ReadAt) && is <= was
		if !answered || !answers || is < was { // another process counts anew
			silent = append(silent, s)
		}
	}

	return silent, nil
}
