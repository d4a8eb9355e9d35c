package tune

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"ebb/internal/parallel"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
)

// LimitTTL is the TTL of a raised limit in PD. RenewInterval is the interval at which ebb renews it.
const (
	LimitTTL      = 3 * time.Minute
	RenewInterval = time.Minute
)

// key is the key of RaisedLimits in the state storage.
const key = state.Prefix + "speed"

// RaisedLimits describes the store limits that a run of ebb has raised. It is kept in the state storage, because
// PD does not report limits that have a TTL.
type RaisedLimits struct {
	// ID identifies the run.
	ID    string    `json:"id"`
	Actor string    `json:"actor"` // user@host
	Since time.Time `json:"since"`
	// Until is when the limits expire unless they are renewed.
	Until time.Time `json:"until"`
	// Speed is the multiple of PD's configured limits, or Unlimited.
	Speed float64 `json:"speed"`
	// AddPeer is the add-peer limit of each store, in Regions per minute.
	AddPeer map[cluster.StoreID]float64 `json:"add_peer,omitempty"`
	// Restoring is set while another command restores the configured limits.
	Restoring bool `json:"restoring,omitempty"`
}

// Validate implements [state.Value].
func (r *RaisedLimits) Validate(id string) error {
	if id != "" {
		return state.ErrKeyMismatch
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

// ReadRaised returns the raised limits, or nil if there are none or they have expired.
func ReadRaised(ctx context.Context, keys state.Keys, now time.Time) (raised *RaisedLimits, err error) {
	err = state.Read(ctx, keys, key, func(_ string, r RaisedLimits) {
		if r.Until.After(now) {
			raised = &r
		}
	})

	return raised, err
}

// IsAboveDefault reports whether any limit is raised. A run also stores its limits while it is at speed 1. r may be
// nil.
func (r *RaisedLimits) IsAboveDefault() bool { return r != nil && len(r.AddPeer) > 0 }

// EffectiveLimits returns the effective limits, given those that PD reports. It does not modify limits. r may be nil.
func (r *RaisedLimits) EffectiveLimits(limits cluster.StoreLimits) cluster.StoreLimits {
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

// Limiter sets store limits that expire.
type Limiter interface {
	SetStoreLimitTTL(
		ctx context.Context, id cluster.StoreID, limit cluster.LimitType, perMinute float64, ttl time.Duration,
	) error
}

// minTTL is the shortest TTL of a limit. PD has no API to delete a limit with a TTL, so ebb overwrites it
// with the configured value and lets that expire.
const minTTL = time.Second

// concurrency is the number of stores whose limits are set concurrently.
const concurrency = 8

// Errors of [RaisedLimits.Replace] and [RaisedLimits.Release]. After either, the limits of the caller are not in force.
var (
	// ErrRestored reports that another command has restored PD's own limits.
	ErrRestored = errors.New("the speed was restored by another command")
	// ErrTaken reports that another run sets the speed.
	ErrTaken = errors.New("another ebb process is controlling the speed")
)

// update replaces the stored limits with compare-and-swap. edit gets those that are in force, or nil, and
// returns nil to delete them.
func update(ctx context.Context, keys state.Keys, now time.Time, edit func(*RaisedLimits) (*RaisedLimits, error)) error {
	return state.Update(ctx, keys, key, func(stored *RaisedLimits) (*RaisedLimits, error) {
		if stored != nil && !stored.Until.After(now) {
			stored = nil
		}

		return edit(stored)
	})
}

// Replace replaces the limits of r with those of next, in the state storage and in PD. isOwner is set if
// the caller last saw the limits of r in the storage. snap has PD's configured limits.
func (r *RaisedLimits) Replace(
	ctx context.Context, next *RaisedLimits, isOwner bool, keys state.Keys, pd Limiter, snap *cluster.Snapshot,
) error {
	now := next.Until.Add(-LimitTTL)

	err := update(ctx, keys, now, func(stored *RaisedLimits) (*RaisedLimits, error) {
		switch {
		case isOwner && (stored == nil || stored.Restoring):
			return nil, ErrRestored
		case stored != nil && (stored.ID != next.ID || stored.Restoring):
			return nil, ErrTaken
		}

		return next, nil
	})
	if err != nil {
		return err
	}

	rates := r.ownRates()
	maps.Copy(rates, next.AddPeer)

	setErr := setAllLimits(ctx, pd, snap, rates)

	// PD has no compare-and-swap for limits, so this call may have overwritten a concurrent restore.
	stored, err := ReadRaised(ctx, keys, now)
	if err != nil || stored != nil && !stored.Restoring {
		return errors.Join(setErr, err)
	}

	if err := setAllLimits(ctx, pd, snap, next.ownRates()); err != nil {
		return err
	}

	return ErrRestored
}

// Release restores PD's own limits at the end of the run that has raised r.
func (r *RaisedLimits) Release(ctx context.Context, keys state.Keys, pd Limiter, snap *cluster.Snapshot, now time.Time) error {
	stored, err := ReadRaised(ctx, keys, now)
	if err != nil {
		return err
	}

	if stored != nil && stored.ID != r.ID {
		return ErrTaken
	}

	return r.release(ctx, keys, pd, snap, now)
}

// ResetStore restores PD's own limits on one store, if r has raised them. r may be nil.
func (r *RaisedLimits) ResetStore(ctx context.Context, pd Limiter, snap *cluster.Snapshot, id cluster.StoreID) error {
	if r == nil || r.AddPeer[id] == 0 {
		return nil
	}

	return setLimits(ctx, pd, snap, id, 0)
}

// release restores PD's own limits, and deletes the stored ones unless another run has replaced them.
func (r *RaisedLimits) release(ctx context.Context, keys state.Keys, pd Limiter, snap *cluster.Snapshot, now time.Time) error {
	setErr := setAllLimits(ctx, pd, snap, r.ownRates())

	return errors.Join(setErr, update(ctx, keys, now, func(stored *RaisedLimits) (*RaisedLimits, error) {
		if stored != nil && stored.ID != r.ID {
			return stored, nil
		}

		return nil, nil
	}))
}

// Restore restores PD's configured limits, regardless of which run has raised them. That run then stops
// tuning.
func Restore(ctx context.Context, keys state.Keys, pd Limiter, snap *cluster.Snapshot, now time.Time) error {
	var raised *RaisedLimits

	err := update(ctx, keys, now, func(stored *RaisedLimits) (*RaisedLimits, error) {
		if raised = stored; stored != nil {
			stored.Restoring = true
		}

		return stored, nil
	})
	if err != nil || raised == nil {
		return err
	}

	return raised.release(ctx, keys, pd, snap, now)
}

// ownRates returns the rates that restore PD's own limits on the stores of r.
func (r *RaisedLimits) ownRates() map[cluster.StoreID]float64 {
	rates := make(map[cluster.StoreID]float64)
	for id := range r.AddPeer {
		rates[id] = 0
	}

	return rates
}

// setAllLimits calls setLimits for each store. An error for one store does not stop the others.
func setAllLimits(ctx context.Context, pd Limiter, snap *cluster.Snapshot, rates map[cluster.StoreID]float64) error {
	ids := slices.Collect(maps.Keys(rates))
	failed := make([]error, len(ids))

	parallel.ForEach(concurrency, ids, func(i int, id cluster.StoreID) {
		failed[i] = setLimits(ctx, pd, snap, id, rates[id])
	})

	return cmp.Or(failed...)
}

// setLimits raises the limits of a store to rate for [LimitTTL]. A rate of 0 restores the configured limits.
// The remove-peer limit is raised too, because moving a leader leaves a learner on the target store that
// PD has to remove.
func setLimits(
	ctx context.Context, pd Limiter, snap *cluster.Snapshot, id cluster.StoreID, rate float64,
) (failed error) {
	life := LimitTTL
	if rate == 0 {
		life = minTTL
	}

	for _, limit := range []cluster.LimitType{cluster.AddPeer, cluster.RemovePeer} {
		own := ConfiguredLimit(snap, id).Rate(limit)
		if own <= 0 || snap.Store(id).Gone() {
			continue // it has no limit
		}

		if err := pd.SetStoreLimitTTL(ctx, id, limit, max(rate, own), life); err != nil {
			failed = fmt.Errorf("set the %s limit of store %d: %w", limit, id, err)
		}
	}

	return failed
}
