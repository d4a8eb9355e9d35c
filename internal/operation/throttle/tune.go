package throttle

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/tune"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// followerPrefix begins the name under which the audit log shows a tune that keeps running. Its flag follows.
const followerPrefix = change.OpTune + " --"

// TuneOptions configure [Tune].
type TuneOptions struct {
	// Names select the stores; nil for all.
	Names []string
	// Resets also restores the limits that a killed process has left.
	Resets bool
}

// Tune returns to PD's configured speed, whichever process has raised it.
func Tune(ctx context.Context, r *reconcile.Reconciler, opts TuneOptions) error {
	sess := r.Session()
	own := sess.Limits(ctx, sess.Snap)

	if own.Err != nil && own.IsEmpty() {
		return failure.Inconclusive.Wrap(own.Err, "")
	}

	if err := CheckRecord(sess, own); err != nil && !opts.Resets {
		return err
	}

	sess.State.WarnIfLocal()

	nodes, err := sess.FindStores(opts.Names)
	if err != nil {
		return err
	}

	plan := change.NewPlan(change.OpTune, sess.Snap)
	plan.View.Title = "restore the configured speed"
	nothing := "ebb has not raised the speed"

	addSpeedRestore(r, plan, own.Speed())

	if opts.Resets {
		plan.View.Title = "restore the configured store limits"
		nothing = "ebb has not raised the speed, and no process has left a limit"

		addReset(r, plan, own, session.StoreIDs(nodes))
	}

	switch {
	case plan.NeedsApproval():
	case own.Err != nil:
		return failure.Inconclusive.Wrap(own.Err, "")
	default:
		r.Env().Resultf("nothing to restore: %s", nothing)
		return nil
	}

	if len(nodes) == 0 {
		nodes = sess.LeavingNodes()
	}

	if err := r.ApplyOnce(ctx, nodes, reconcile.NewConfirmation(plan, "Restore the store limits?")); err != nil {
		return err
	}

	r.Env().Resultf("restored the store limits")

	return nil
}

// CheckRecord returns an error if the record of the limits is invalid, so that it is unknown which limits are ebb's.
func CheckRecord(sess *session.Session, own *limits.State) error {
	if !own.IsInvalid {
		return nil
	}

	return failure.Inconclusive.New("read ebb's store limits: their record is damaged, or from a newer ebb",
		"to lift the limits and delete the record: %v", advice.ResetLimits(sess.ClusterArgs))
}

// addSpeedRestore adds the step that ends a speed, unless raised is nil.
func addSpeedRestore(r *reconcile.Reconciler, plan *change.Plan, raised *limits.Speed) {
	if raised == nil {
		return
	}

	speed := fmt.Sprintf("%s, set by %s", tune.DescribeSpeed(raised.Speed), raised.Actor)

	plan.Add(change.Step{
		Kind: change.StepSetSpeed,
		Text: fmt.Sprintf("return to the configured speed (was: %s)", speed),
		Do: func(ctx context.Context) (string, error) {
			r.Note("was " + speed)
			return "", r.LimitController().Edit(ctx, (*limits.Record).RestoreSpeed)
		},
	})
}

// addReset adds the steps that restore the lowered limits of the named stores; without names, of all.
func addReset(r *reconcile.Reconciler, plan *change.Plan, own *limits.State, named []cluster.StoreID) {
	sess := r.Session()
	isSelected := func(id cluster.StoreID) bool { return len(named) == 0 || slices.Contains(named, id) }

	paused := lists.Where(slices.Sorted(maps.Keys(own.Pauses)), func(id cluster.StoreID) bool { return isSelected(id) && !sess.Snap.Store(id).Gone() })
	if len(paused) > 0 {
		sess.Env.Notef("%v does not end the pause of %s; to end it: %v", advice.Reset, cluster.StoresText(paused), advice.Resume.On(sess.ClusterArgs, paused...))
	}

	if own.IsInvalid {
		plan.Add(change.Step{
			Kind: change.StepSetThrottle,
			Text: "delete the unreadable record of the limits, and lift all temporarily lowered limits of all stores, including pauses",
			Do: func(ctx context.Context) (string, error) {
				return "", r.LimitController().Edit(ctx, func(*limits.Record) {}) // any edit replaces an invalid record
			},
		})
	}

	if unwanted := lists.Where(own.UnwantedStores(), isSelected); len(unwanted) > 0 {
		plan.Add(change.Step{
			Kind: change.StepSetThrottle,
			Text: "restore the store limits of " + cluster.StoresText(unwanted),
			Do:   func(ctx context.Context) (string, error) { return "", r.LimitController().Reconcile(ctx) },
		})
	}
}
