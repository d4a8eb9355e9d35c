package tune

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/lists"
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

// Validate implements [record.Value].
func (r *Raised) Validate(id string) error {
	if id != "" {
		return record.ErrKeyMismatch
	}

	if r.Speed < 0 {
		return fmt.Errorf("invalid speed %v", r.Speed)
	}

	for store, rate := range r.AddPeer {
		if rate < 0 {
			return fmt.Errorf("invalid limit %v for store %d", rate, store)
		}
	}

	return nil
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
	if r == nil || limits == nil { // they could not be read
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
	SetStoreLimitTTL(
		ctx context.Context, id cluster.StoreID, limit cluster.LimitType, perMinute float64, ttl time.Duration,
	) error
}

// shortest is the shortest life of a limit. PD cannot drop one when it is asked, so a limit returns
// to PD's own by being that for a moment.
const shortest = time.Second

// storesAtOnce is the number of stores whose limits are set at the same time.
const storesAtOnce = 8

// Replace puts the limits of next in the place of those of r, in the record and in PD. next is
// nil for PD's own limits, which are in the snapshot. An error for one store does not stop the others.
func (r *Raised) Replace(
	ctx context.Context, next *Raised, keys record.Keys, pd Limiter, snap *cluster.Snapshot,
) error {
	rates := make(map[cluster.StoreID]float64)

	for id := range r.AddPeer {
		rates[id] = 0
	}

	if next != nil {
		if err := record.Write(ctx, keys, key, next); err != nil {
			return err
		}

		maps.Copy(rates, next.AddPeer)
	}

	ids := slices.Collect(maps.Keys(rates))
	failed := make([]error, len(ids))

	lists.SideBySide(storesAtOnce, len(ids), func(i int) {
		failed[i] = setLimits(ctx, pd, snap, ids[i], rates[ids[i]])
	})

	if next == nil {
		failed = append(failed, record.Delete(ctx, keys, key))
	}

	return cmp.Or(failed...)
}

// setLimits raises the limits of a store to a rate for [Life], or with 0 restores PD's own. Moved
// leaders leave learners behind on the receivers, which are removed by the remove-peer limit: so that
// one is raised as well.
func setLimits(
	ctx context.Context, pd Limiter, snap *cluster.Snapshot, id cluster.StoreID, rate float64,
) (failed error) {
	life := Life
	if rate == 0 {
		life = shortest
	}

	for _, limit := range []cluster.LimitType{cluster.AddPeer, cluster.RemovePeer} {
		own := OwnLimit(snap, id).Rate(limit)
		if own <= 0 || snap.Store(id).Gone() {
			continue // it has no limit
		}

		if err := pd.SetStoreLimitTTL(ctx, id, limit, max(rate, own), life); err != nil {
			failed = fmt.Errorf("set the %s limit of store %d: %w", limit, id, err)
		}
	}

	return failed
}
