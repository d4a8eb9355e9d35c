package reconcile

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/state"
)

// ApplyWithoutPD is the protocol for a confirmed plan that makes PD available or writable again. PD can store
// neither the lock nor the audit entry before that. The lock is therefore a local one, which excludes only the
// commands on this machine, and the caller writes the audit entry afterwards.
func ApplyWithoutPD(ctx context.Context, env *session.Env, frontend Frontend, plan *change.Plan) error {
	frontend.Report(ChangeStarted{plan})
	defer frontend.Report(ChangeFinished{plan})

	keys := &state.FileKeys{Path: filepath.Join(env.StateDir, "record", fmt.Sprint(plan.ClusterID))}
	holder := state.NewHolder(plan.Command, env.Actor, env.PID, env.Now())

	held, unlock, err := state.Lock(ctx, keys, state.ClusterLock, holder, env.Now, env.Sleep, func(other *state.Holder) {
		env.ProgressOnce("waiting for %s", other.Describe())
	})
	if err != nil {
		return err
	}
	defer unlock()

	var approved approval

	approved.addShown(plan)

	admit := func(step *change.Step) error {
		if !approved.covers(step, nil) {
			return errNotCovered
		}

		return context.Cause(held)
	}

	_, err = plan.Run(held, admit, func(o change.Outcome) {
		logStep(env.Log, o)
		frontend.Report(StepFinished{plan, o})
	})

	return err
}

func (p *Pass) applyToUnwritablePD(ctx context.Context, plan *change.Plan) error {
	sh := p.shared

	if err := p.recordChange(ApplyWithoutPD(ctx, sh.env, sh.config.Frontend, plan)); err != nil {
		return err
	}

	if err := sh.audit.begin(ctx, plan.Command, p.ledger.op.AuditTarget, nil, ""); err != nil {
		sh.env.Warnf("ebb audit will not show this command: %v", errors.Unwrap(err))
	}

	sh.audit.setNote("ran without the cluster lock, because PD could not write")

	return nil
}
