package session

import (
	"context"
	"errors"
	"slices"
	"time"

	"ebb/internal/host/statusapi"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
)

// hangIntervals is the number of successive probe intervals without a write after which a disk counts as hung.
const hangIntervals = 2

// probeNoteDelay is how long the first reading of a probe may take before the user is told what ebb waits for.
const probeNoteDelay = 2 * time.Second

// errRestarted means that a counter has fallen: a restarted process counts from 0.
var errRestarted = errors.New("the store has restarted")

// writeProbe observes the counter of a store's Raft log writes.
type writeProbe struct {
	store      *cluster.Store
	count      float64
	hasWritten bool
	// err is set if the result is unknown.
	err error
}

// ProbeWrites checks on their status ports whether the slow stores in snap still write. It returns a copy of snap with
// Hangs and MayHang set. MayHang is also set for a store that fails during a slow probe; an error means that PD could not
// be asked for those. [Session.ReadOnce] includes it.
func (sess *Session) ProbeWrites(ctx context.Context, snap *cluster.Snapshot) (*cluster.Snapshot, error) {
	began, probed := sess.Env.Now(), snap.WithStores(slices.Clone(snap.Stores))
	sess.probeWrites(ctx, probed, cluster.FilterStores(probed.Stores, func(s *cluster.Store) bool { return s.CanHang(snap.ReadAt) }))
	_, err := sess.markDegradedStores(ctx, probed, began)

	return probed, err
}

func (sess *Session) probeWrites(ctx context.Context, snap *cluster.Snapshot, stores []*cluster.Store) []*writeProbe {
	if len(stores) == 0 {
		return nil
	}

	ids := cluster.StoreIDs(stores)
	explanation := time.AfterFunc(probeNoteDelay, func() {
		if !sess.isReloaded && !sess.hasNotedSlowProbe.Swap(true) {
			sess.Env.Notef("waiting for slow status ports, to check the writes of %s", cluster.StoresText(ids))
		}
	})

	probes := parallel.Map(stores, func(s *cluster.Store) *writeProbe {
		count, err := sess.Status.Counter(ctx, s.StatusAddress, statusapi.RaftLogWrites)
		return &writeProbe{store: s, count: count, err: err}
	})

	explanation.Stop()

	for range hangIntervals {
		pending := lists.Where(probes, func(p *writeProbe) bool { return p.err == nil && !p.hasWritten })
		if len(pending) == 0 {
			break
		}

		err := sess.Env.Sleep(ctx, probeInterval)

		parallel.ForEach(len(pending), pending, func(_ int, p *writeProbe) {
			if p.err = err; err == nil {
				p.hasWritten, p.err = sess.hasWrittenSince(ctx, p.store, p.count)
			}
		})
	}

	for _, p := range probes {
		isSuspect := p.store.CanHang(snap.ReadAt) && !p.hasWritten
		p.store.Hangs = isSuspect && p.err == nil
		p.store.MayHang = isSuspect && p.err != nil
		p.store.IsWriteProbed = true
	}

	return probes
}

func (c *Conn) hasWrittenSince(ctx context.Context, s *cluster.Store, before float64) (bool, error) {
	count, err := c.Status.Counter(ctx, s.StatusAddress, statusapi.RaftLogWrites)
	if err == nil && count < before {
		err = errRestarted
	}

	return err == nil && count > before, err
}

// failedProbes counts the probes to which a store has not responded.
type failedProbes struct {
	count int
	// heartbeat is the last one that the store can have sent before the first probe.
	heartbeat time.Time
}

// probeSuspectStores probes the writes of slow and partitioned stores, and reports whether the result is final.
// A store that accepts no connection may have exited just now, so PD's view of it is trusted only after it has
// sent a newer heartbeat than the one in failed, which it updates.
func (sess *Session) probeSuspectStores(ctx context.Context, snap *cluster.Snapshot, failed map[cluster.StoreID]failedProbes) bool {
	suspects := cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool {
		return s.CanHang(snap.ReadAt) || snap.Has(s, cluster.CutOff)
	})

	settled := true

	for _, p := range sess.probeWrites(ctx, snap, suspects) {
		if p.err == nil || errors.Is(p.err, statusapi.ErrSlow) {
			continue
		}

		probes := failed[p.store.ID]
		if probes.count++; probes.count <= 2 { // the first snapshot precedes the first probe
			probes.heartbeat = p.store.LastHeartbeat
		}

		failed[p.store.ID] = probes

		if probes.heartbeat.Equal(p.store.LastHeartbeat) && probes.count < maxProbes {
			settled = false
		}
	}

	return settled
}
