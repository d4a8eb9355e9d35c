package scalein

import (
	"context"
	"errors"

	"ebb/internal/change"
	"ebb/internal/drain"
	"ebb/internal/limits"
	"ebb/internal/lists"
	"ebb/internal/session"
	"ebb/internal/tune"
	"ebb/pdclient/cluster"
)

// This file keeps a cancellation from making a temporary store limit permanent.

// withConfiguredLimits returns the snapshot of a session without the limits that ebb has lowered. A PD without TTLs
// reports them, and they must not enter an undo record.
func withConfiguredLimits(ctx context.Context, sess *session.Session) (*cluster.Snapshot, error) {
	if !errors.Is(limits.CheckSupported(sess.Snap), limits.ErrNoTTL) || sess.Snap.Members == nil {
		return sess.Snap, nil
	}

	record, err := limits.Read(ctx, sess.State, sess.Env.Now())
	if err != nil {
		return nil, err
	}

	snap := *sess.Snap
	snap.Limits = record.ConfiguredLimits(snap.Limits)

	return &snap, nil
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
	raised, err := tune.ReadRaised(ctx, sess.State, sess.Env.Now())
	if err != nil {
		return err
	}

	if err := raised.ResetStore(ctx, sess.PD, sess.Snap, id); err != nil {
		return err
	}

	record, err := limits.Read(ctx, sess.State, sess.Env.Now())
	if err != nil {
		return err
	}

	return drain.NewWriter(sess).LiftBeforeOffline(ctx, lists.Where(record.Lowered, func(l limits.Limit) bool { return l.Store == id }))
}
