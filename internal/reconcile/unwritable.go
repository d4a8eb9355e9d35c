package reconcile

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"ebb/internal/change"
	"ebb/internal/state"
)

// ApplyToUnwritablePD is like [Pass.Apply] for a change that makes PD accept writes again. PD can store
// neither the lock nor the audit entry before that. The lock is therefore a local one, which excludes only
// the commands on this machine, and the entry is written only after the last step has succeeded.
//
// It uses only Plan, Confirmation and OnStep of c. The steps must repeat the preflight checks themselves.
func (p *Pass) ApplyToUnwritablePD(ctx context.Context, c *Change) error {
	if err := p.approve(ctx, c); err != nil {
		return err
	}

	p.Report(ChangeStarted{c.Plan})
	defer p.Report(ChangeFinished{c.Plan})

	r := p.r
	keys := &state.FileKeys{Path: filepath.Join(r.env.StateDir, "record", fmt.Sprint(c.Plan.ClusterID))}
	holder := state.NewHolder(c.Plan.Command, r.env.Actor, r.env.PID, r.env.Now())

	held, unlock, err := state.Lock(ctx, keys, state.ClusterLock, holder, r.env.Now, r.env.Sleep, func(other *state.Holder) {
		r.ReportOnce(fmt.Sprintf("waiting for %s of %s", other.Command, other.Actor))
	})
	if err != nil {
		return err
	}
	defer unlock()

	checkLock := func(*change.Step) error { return context.Cause(held) }

	_, err = c.Plan.Run(ctx, checkLock, func(o change.Outcome) { p.finishStep(c, o) })
	if err := p.recordOutcome(err); err != nil {
		return err
	}

	if err := r.audit.begin(ctx, c.Plan.Command, r.op.Target, nil, ""); err != nil {
		r.env.Warnf("ebb audit will not show this command: %v", errors.Unwrap(err))
	}

	r.audit.setNote("ran without the cluster lock, because PD could not write")

	return nil
}
