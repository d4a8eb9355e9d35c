package tune

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/record"
)

// Life is how long PD keeps a raised limit, and RenewEvery how often it is raised again.
const (
	Life       = 3 * time.Minute
	RenewEvery = time.Minute
)

// key is where the record has the limits that are raised.
const key = record.Prefix + "speed"

// Raised are the limits that a run of ebb has raised. PD does not show them.
type Raised struct {
	// ID is of the run.
	ID    string    `json:"id"`
	Actor string    `json:"actor"` // user@host
	Since time.Time `json:"since"`
	// Until is when PD drops the limits, unless they are raised again.
	Until time.Time `json:"until"`
	// Speed is how many times faster than PD's own speed they are. It is 0 for max.
	Speed float64 `json:"speed"`
	// AddPeer are the limits by store.
	AddPeer map[cluster.StoreID]float64 `json:"add_peer,omitempty"`
}

// ReadRaised returns the limits that are raised at the moment, or nil.
func ReadRaised(ctx context.Context, keys record.Keys, now time.Time) (raised *Raised, err error) {
	err = record.Read(ctx, keys, key, func(_ string, r Raised) {
		if r.Until.After(now) {
			raised = &r
		}
	})

	return raised, err
}

// Faster reports whether the speed is above PD's own. A run also holds the record while it is not.
func (r *Raised) Faster() bool { return r != nil && len(r.AddPeer) > 0 }

// In returns the limits that are in force.
func (r *Raised) In(limits cluster.StoreLimits) cluster.StoreLimits {
	if r == nil {
		return limits
	}

	limits = maps.Clone(limits)
	for id, rate := range r.AddPeer {
		limit := limits[id]
		limit.AddPeer = rate
		limits[id] = limit
	}

	return limits
}

// Limiter sets a limit of a store for some time.
type Limiter interface {
	SetStoreLimitTTL(ctx context.Context, id cluster.StoreID, limit cluster.LimitType, perMinute float64, ttl time.Duration) error
}

// Raise records the limits and raises them for [Life]. What before has raised and r has not
// returns to PD's own limits, which are in the snapshot.
func (r *Raised) Raise(
	ctx context.Context, keys record.Keys, pd Limiter, snap *cluster.Snapshot, before *Raised,
) error {
	if err := record.Write(ctx, keys, key, r); err != nil {
		return err
	}

	dropped := make(map[cluster.StoreID]float64)

	if before != nil {
		for id := range before.AddPeer {
			if _, still := r.AddPeer[id]; !still {
				dropped[id] = 0
			}
		}
	}

	return cmp.Or(set(ctx, pd, snap, dropped, shortest), set(ctx, pd, snap, r.AddPeer, Life))
}

// Restore returns to PD's own limits, which are in the snapshot.
func (r *Raised) Restore(ctx context.Context, keys record.Keys, pd Limiter, snap *cluster.Snapshot) error {
	own := make(map[cluster.StoreID]float64)
	for id := range r.AddPeer {
		own[id] = 0
	}

	return cmp.Or(set(ctx, pd, snap, own, shortest), record.Delete(ctx, keys, key))
}

// shortest is the shortest life of a limit. PD cannot drop one when it is asked, so a limit
// returns to PD's own by being that for a moment.
const shortest = time.Second

// parallel is the number of stores whose limits are set at the same time.
const parallel = 8

// set sets limits that are not below PD's own. Moved leaders leave learners behind on the
// receivers, which are removed by the remove-peer limit: so that one is raised as well. An
// error does not stop the others.
func set(
	ctx context.Context,
	pd Limiter,
	snap *cluster.Snapshot,
	rates map[cluster.StoreID]float64,
	ttl time.Duration,
) error {
	var mu sync.Mutex
	var failed error
	ids := slices.Collect(maps.Keys(rates))
	ids = slices.DeleteFunc(ids, func(id cluster.StoreID) bool { return snap.Store(id).Gone() })

	change.SideBySide(parallel, len(ids), func(i int) {
		id := ids[i]
		own := OwnLimit(snap, id)
		for _, limit := range []cluster.LimitType{cluster.AddPeer, cluster.RemovePeer} {
			now := own.Rate(limit)
			if now <= 0 {
				continue // unlimited
			}

			if err := pd.SetStoreLimitTTL(ctx, id, limit, max(rates[id], now), ttl); err != nil {
				mu.Lock()
				failed = cmp.Or(failed, fmt.Errorf("set the %s limit of store %d: %w", limit, id, err))
				mu.Unlock()
			}
		}
	})

	return failed
}
