package limits

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
)

// write applies a difference in four steps: restore, record, apply and confirm. The package comment explains their
// order. A limit that fails does not stop the others.
func (c *Controller) write(ctx context.Context, s *State, d difference) error {
	if err := c.prepareToReplace(ctx, c.record); err != nil {
		return err
	}

	lifted, restoreErr := c.restoreLimits(ctx, s, d.toLift)

	recorded, recordErr := c.recordLimits(ctx, s, lifted, d.toSet)
	if recordErr != nil || len(recorded) == 0 {
		return cmp.Or(restoreErr, recordErr)
	}

	applyErrs := c.applyLimits(ctx, s, recorded)
	confirmErr := c.confirmLimits(ctx, s, recorded, applyErrs)

	return cmp.Or(restoreErr, cmp.Or(applyErrs...), confirmErr)
}

// restoreLimits restores the configured limits in PD. It returns the entries that are no longer needed, also after
// an error.
func (c *Controller) restoreLimits(ctx context.Context, s *State, entries []Written) (lifted []Written, err error) {
	liftErrs := writeConcurrently(entries, func(w Written) error { return c.lift(ctx, s, w) })

	for i, w := range entries {
		if liftErrs[i] == nil {
			lifted = append(lifted, w)
		}
	}

	refreshErr := c.refreshBuckets(ctx, s, lifted)
	if refreshErr != nil {
		// The cordons stay in the record, so that the next reconciliation retries the refresh.
		lifted = lists.Without(lifted, func(w Written) bool { return w.Cause == Cordoned })
	}

	return lifted, cmp.Or(cmp.Or(liftErrs...), refreshErr)
}

// recordLimits updates the wishes in the record, deletes the entries of the lifted limits, and adds the entries of the
// limits to set. It returns the entries that it has added. Only those may be applied.
func (c *Controller) recordLimits(ctx context.Context, s *State, lifted, toSet []Written) (recorded []Written, err error) {
	err = updateRecord(ctx, c.config.Keys, s.Now, func(r *Record) {
		// A limit that another process has changed since the read waits for the next round. Its Replaces would
		// not be the rate that PD has.
		recorded = lists.Without(toSet, func(w Written) bool { return r.hasChangedSince(&s.Record, w.Key) })

		c.mergeOwnWishes(r, s.dead, s.Now)

		if s.Err == nil {
			maps.DeleteFunc(r.Pauses, func(id cluster.StoreID, _ *Pause) bool { return s.cluster.Store(id).Gone() })
		}

		// An entry that another process has replaced meanwhile stays.
		r.Written = lists.Without(r.Written, func(w Written) bool { return slices.ContainsFunc(lifted, w.isSameWrite) })

		for _, w := range recorded {
			r.putWritten(w)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("update the record of the store limits: %w", err)
	}

	return recorded, nil
}

// applyLimits sets the limits in PD, and returns one result for each entry.
func (c *Controller) applyLimits(ctx context.Context, s *State, entries []Written) []error {
	return writeConcurrently(entries, func(w Written) error { return c.set(ctx, w.Limit, w.Until.Sub(s.Now)) })
}

// confirmLimits marks the entries whose limits PD has accepted. It also writes the other entries again, because another
// process may have deleted them before the requests reached PD.
func (c *Controller) confirmLimits(ctx context.Context, s *State, entries []Written, applyErrs []error) error {
	return updateRecord(ctx, c.config.Keys, s.Now, func(r *Record) {
		for i, w := range entries {
			if applyErrs[i] == nil {
				w.Unconfirmed, w.Replaces = false, 0
			}

			r.putWritten(w)
		}
	})
}

// isSameWrite reports whether an entry has not been written again since the other copy was read.
func (w Written) isSameWrite(other Written) bool {
	return w.Key == other.Key && w.Nonce == other.Nonce
}

// hasChangedSince reports whether a limit was written or lifted, or its store was added to Starting, after old was read.
func (r *Record) hasChangedSince(old *Record, k Key) bool {
	before, now := valueOrZero(old.findWritten(k)), valueOrZero(r.findWritten(k))
	return !before.isSameWrite(now) || r.Starting[k.Store].After(old.Starting[k.Store])
}

// lift restores the configured limit. It sends no request if ebb's limit is known to have ended.
func (c *Controller) lift(ctx context.Context, s *State, w Written) error {
	store := s.cluster.Store(w.Store)

	// A write with an unknown outcome can still arrive, and overwriting it with the configured rate does no harm.
	mayStillArrive := w.Unconfirmed && w.Until.After(s.Now) && CheckSupported(s.cluster.Snapshot) == nil
	mayBeInForce := s.findInForce(w.Key) != nil || mayStillArrive

	if store.Gone() || !mayBeInForce {
		return nil
	}

	if s.cluster.Limits == nil {
		return errors.New("could not read the configured store limits")
	}

	w.Rate = s.cluster.configuredRate(w.Key)

	return c.set(ctx, w.Limit, liftTTL)
}

// set writes one limit with a TTL to PD.
func (c *Controller) set(ctx context.Context, l Limit, ttl time.Duration) error {
	if err := c.config.PD.SetStoreLimitTTL(ctx, l.Store, l.Type, l.Rate, ttl); err != nil {
		return fmt.Errorf("set the %s limit of store %d: %w", l.Type, l.Store, err)
	}

	return nil
}

// writeConcurrently calls do for each limit, and returns the results in the same order.
func writeConcurrently(limits []Written, do func(Written) error) []error {
	errs := make([]error, len(limits))
	parallel.ForEach(concurrentWrites, limits, func(i int, w Written) { errs[i] = do(w) })

	return errs
}
