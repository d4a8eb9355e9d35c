package scalein

import (
	"context"
	"errors"

	"ebb/internal/change"
	"ebb/internal/drain"
	"ebb/internal/lists"
	"ebb/internal/session"
	"ebb/internal/throttle"
	"ebb/pdclient/cluster"
)

// This file keeps a cancellation from making a temporary store limit permanent.

// withConfiguredLimits returns the snapshot of a session without the limits that ebb has lowered. A PD without TTLs
// reports them, and they must not enter an undo record.
func withConfiguredLimits(ctx context.Context, sess *session.Session) *cluster.Snapshot {
	if !errors.Is(throttle.CheckSupported(sess.Snap), throttle.ErrNoTTL) {
		return sess.Snap
	}

	snap := *sess.Snap
	snap.Limits = sess.Throttles(ctx, sess.Snap).ConfiguredLimits(snap.Limits)

	return &snap
}

// resetLimitsFirst makes each step that takes a store offline first end the temporary limits of that store, whichever
// process has set them. PD saves the limits that are in effect at that moment, and stores them without a TTL if the
// store is set Up again (RemoveStore and UpStore in server/cluster/cluster.go, 8.1).
func resetLimitsFirst(plan *change.Plan, sess *session.Session) {
	for i, step := range plan.Steps {
		if step.Kind != change.StepDeleteStore {
			continue
		}

		plan.Steps[i].Do = func(ctx context.Context) (string, error) {
			if err := resetLimits(ctx, sess, step.StoreID); err != nil {
				return "", err
			}

			return step.Do(ctx)
		}
	}
}

func resetLimits(ctx context.Context, sess *session.Session, id cluster.StoreID) error {
	if err := sess.RaisedLimits(ctx, sess.Snap).ResetStore(ctx, sess.PD, sess.Snap, id); err != nil {
		return err
	}

	lowered := lists.Where(sess.Throttles(ctx, sess.Snap).Lowered, func(l throttle.Limit) bool { return l.Store == id })

	return drain.NewWriter(sess).LiftBeforeOffline(ctx, lowered)
}
