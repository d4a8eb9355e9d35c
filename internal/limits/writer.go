package limits

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"ebb/internal/lists"
	"ebb/internal/parallel"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
)

const (
	// TTL is how long PD keeps a limit that a running process has lowered.
	TTL = 3 * time.Minute
	// renewAfter is the age at which such a limit is set again.
	renewAfter = time.Minute
	// liftTTL is the TTL with which PD's own rate replaces a lowered one. PD cannot drop a limit on request.
	liftTTL = time.Second
	// concurrentStores is the number of limits that are set concurrently.
	concurrentStores = 8
)

// RiskPermanent names the risk of lowering a limit on a PD without TTLs.
const RiskPermanent = "permanent-limit"

// ErrNoTTL is returned by [CheckSupported] for a PD on which a lowered limit stays until it is restored.
var ErrNoTTL = errors.New("store limits cannot expire in this PD version: if ebb is killed, a lowered limit remains and can block repairs")

// CheckSupported returns an error if ebb cannot lower a limit with a TTL. Only [ErrNoTTL] can be overridden.
func CheckSupported(snap *cluster.Snapshot) error {
	switch {
	case snap.Schedule != nil && snap.Schedule.StoreLimitVersion == "v2":
		return errors.New("with store-limit-version v2, PD has no store limits that ebb can lower")
	case !cluster.ParseRelease(snap.PDVersion).HasLimitTTL():
		return ErrNoTTL
	}

	return nil
}

// PD has the requests that a [Writer] needs.
type PD interface {
	Stores(ctx context.Context) ([]cluster.Store, time.Time, error)
	Operator(ctx context.Context, id cluster.RegionID) (cluster.Operator, bool, error)
	TransferLeader(ctx context.Context, id cluster.RegionID, to cluster.StoreID) error
	StoreLimits(ctx context.Context) (cluster.StoreLimits, error)
	SetStoreLimit(ctx context.Context, id cluster.StoreID, t cluster.LimitType, perMinute float64) error
	SetStoreLimitTTL(ctx context.Context, id cluster.StoreID, t cluster.LimitType, perMinute float64, ttl time.Duration) error
}

// Writer lowers and lifts limits, and keeps the record in step.
type Writer struct {
	PD   PD
	Keys state.Keys
	// Regions returns all Regions. Only the first ones are read, as a rule.
	Regions func(context.Context) iter.Seq2[cluster.Region, error]
	// Permanent is set for a PD without TTLs.
	Permanent bool
	Now       time.Time
}

// NeedsWrite reports whether a running process has to set a limit: it is not in force, is about to expire,
// or is a pause that no process guards yet.
func (r *Record) NeedsWrite(want Limit, now time.Time) bool {
	have := r.Find(want.Store, want.Type)
	if have == nil || have.Unconfirmed || have.Rate != want.Rate || have.Cause != want.Cause {
		return true
	}

	return have.Owner == "" || !have.IsPermanent() && have.Until.Sub(now) <= TTL-renewAfter
}

// Lower sets limits until their Until. It never raises one: the rate is at most PD's own.
func (w Writer) Lower(ctx context.Context, limits []Limit) error {
	if len(limits) == 0 {
		return nil
	}

	own, err := w.PD.StoreLimits(ctx)
	if err != nil {
		return fmt.Errorf("read the store limits: %w", err)
	}

	limits = slices.Clone(limits)

	err = Update(ctx, w.Keys, w.Now, func(r *Record) {
		for i := range limits {
			l := &limits[i]
			have := r.Find(l.Store, l.Type)

			l.Original = rateOf(own, *l)
			if have != nil && have.IsPermanent() {
				l.Original = have.Original

				if rate := rateOf(own, *l); have.isInForce(rate) {
					l.Replaces = rate
				}
			}

			if w.Permanent {
				l.Until = time.Time{}
			}

			l.Unconfirmed = have == nil || have.Unconfirmed || have.Rate != l.Rate
			r.put(*l)
		}
	})
	if err != nil {
		return err
	}

	errs := forEach(limits, func(l Limit) error { return w.set(ctx, l, min(l.Rate, l.Original), l.Until.Sub(w.Now)) })

	// Writing each limit again also records those that a concurrent Lift has removed too early.
	err = Update(ctx, w.Keys, w.Now, func(r *Record) {
		for i, l := range limits {
			l.Unconfirmed = errs[i] != nil
			r.put(l)
		}
	})

	return errors.Join(append(errs, err)...)
}

// Lift restores the configured limits. A limit that could not be restored stays in the record.
func (w Writer) Lift(ctx context.Context, limits []Limit) error {
	return w.lift(ctx, limits, true)
}

// LiftBeforeOffline is like Lift for the limits of a store that is about to leave. It does not wait for PD to
// make the store a target again.
func (w Writer) LiftBeforeOffline(ctx context.Context, limits []Limit) error {
	return w.lift(ctx, limits, false)
}

func (w Writer) lift(ctx context.Context, limits []Limit, refresh bool) error {
	if len(limits) == 0 {
		return nil
	}

	own, err := w.PD.StoreLimits(ctx)
	if err != nil {
		return fmt.Errorf("read the store limits: %w", err)
	}

	errs := forEach(limits, func(l Limit) error {
		switch _, exists := own[l.Store]; {
		case !exists: // it is Tombstone
			return nil
		case !l.IsPermanent():
			return w.set(ctx, l, rateOf(own, l), liftTTL)
		case !l.isInForce(rateOf(own, l)):
			return nil
		case rateOf(own, l) >= l.Original: // anyone can write the record, and lifting must never lower
			return nil
		}

		return w.set(ctx, l, l.Original, 0)
	})

	var refreshErr error
	if refresh {
		refreshErr = w.refreshCordoned(ctx, limits)
	}

	err = Update(ctx, w.Keys, w.Now, func(r *Record) {
		for i, l := range limits {
			if errs[i] == nil {
				r.Lowered = lists.Without(r.Lowered, l.isSame)
			}
		}
	})

	return errors.Join(append(errs, refreshErr, err)...)
}

// refreshCordoned refreshes the token buckets of the stores that the limits have cordoned.
func (w Writer) refreshCordoned(ctx context.Context, limits []Limit) error {
	stale := make(map[cluster.StoreID]bool)

	for _, l := range limits {
		if l.Cause == Cordoned {
			stale[l.Store] = true
		}
	}

	if len(stale) == 0 {
		return nil
	}

	if err := w.refreshBuckets(ctx, stale); err != nil {
		return fmt.Errorf("make PD apply the restored limits: %w", err)
	}

	return nil
}

func (w Writer) set(ctx context.Context, l Limit, rate float64, ttl time.Duration) error {
	var err error
	if l.IsPermanent() {
		err = w.PD.SetStoreLimit(ctx, l.Store, l.Type, rate)
	} else {
		err = w.PD.SetStoreLimitTTL(ctx, l.Store, l.Type, rate, ttl)
	}

	if err != nil {
		return fmt.Errorf("set the %s limit of store %d: %w", l.Type, l.Store, err)
	}

	return nil
}

func forEach(limits []Limit, do func(Limit) error) []error {
	errs := make([]error, len(limits))
	parallel.ForEach(concurrentStores, limits, func(i int, l Limit) { errs[i] = do(l) })

	return errs
}

// rateOf returns PD's own rate for a limit. PD takes 0 for unlimited.
func rateOf(own cluster.StoreLimits, l Limit) float64 {
	if rate := own[l.Store].Rate(l.Type); rate > 0 {
		return rate
	}

	return cluster.LimitUnlimited
}

func (r *Record) put(l Limit) { r.Lowered = append(lists.Without(r.Lowered, l.isSame), l) }
