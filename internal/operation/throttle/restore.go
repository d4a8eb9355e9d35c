package throttle

import (
	"context"
	"fmt"

	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/tune"
	"ebb/internal/plan/change"
)

// opTuneRestore is the command of [RestoreSpeed].
const opTuneRestore = "tune restore"

// RestorePlan is the plan of [RestoreSpeed].
type RestorePlan struct {
	*change.Plan
	Raised *limits.Speed `json:"-"`
}

// RestoreSpeed returns to PD's own speed, whichever process has raised it.
func RestoreSpeed(ctx context.Context, r *reconcile.Reconciler) error {
	sess := r.Session()

	own := sess.Limits(ctx, sess.Snap)
	sess.State.WarnIfLocal()

	raised := own.Speed()
	if raised == nil && own.Err != nil {
		return failure.Inconclusive.Wrap(own.Err, "")
	}

	if raised == nil {
		r.Reportf("nothing to restore: ebb has not raised the speed")
		return nil
	}

	plan := change.NewPlan(opTuneRestore, sess.Snap)
	plan.Add(change.Step{
		Kind: change.StepSetSpeed,
		Text: "restore PD's default speed",
		Do: func(ctx context.Context) (string, error) {
			r.Note(fmt.Sprintf("was %s, set by %s", tune.DescribeSpeed(raised.Speed), raised.Actor))
			return "", r.LimitController().Edit(ctx, (*limits.Record).RestoreSpeed)
		},
	})

	confirmation := reconcile.NewConfirmation(plan, "Restore PD's default speed?")
	confirmation.Document = RestorePlan{plan, raised}

	if err := r.ApplyOnce(ctx, sess.LeavingNodes(), confirmation); err != nil {
		return err
	}

	r.Reportf("restored PD's default speed")

	return nil
}
