package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/failure"
	"ebb/internal/finding"
	"ebb/internal/state"
)

// Change is a plan together with the conditions under which it may be applied.
type Change struct {
	// Plan is nil to obtain only the approval, for changes that tasks will make later.
	Plan *change.Plan
	// Confirmation is nil if the approved spec has to cover the change.
	Confirmation *Confirmation
	// Announce, if set, is reported before the first step.
	Announce string

	// Recheck runs the preflight checks again on a new snapshot of the cluster, with the lock held. The
	// change is refused if a check fails, is inconclusive, or has a warning that the spec does not accept.
	// It is nil if the steps repeat the checks themselves, as those on hosts do.
	Recheck func(context.Context) ([]finding.Finding, error)
	// Replan, if set, returns the steps to run in place of those of Plan. It is called with the lock held.
	// It is for an undo, which also has to cover the changes that were made while it waited.
	Replan func(context.Context) ([]change.Step, error)
	// Irreversible saves PD's metadata first.
	Irreversible bool
	// Housekeeping is set for a change that needs no approval for its stores, such as the removal of a
	// scheduler that ebb has added.
	Housekeeping bool
	// Temporary is set for a change that the operation undoes at its end. It does not count for [Pass.HasChanged].
	Temporary bool
	// Unlocked is set for a change that has to work immediately, even during another operation.
	Unlocked bool
	// LockKey, if set, replaces the lock of the cluster.
	LockKey string

	// OnStep, if set, is called with the outcome of each step.
	OnStep func(change.Outcome)
	// Verify, if set, reads the cluster after the last step, and returns an error if the change had no effect.
	Verify func(context.Context) error
}

// Apply makes a change, if its checks pass and it is approved. No prompt and no wait for the lock comes
// between the checks and the steps. The lock is not held during steps on hosts.
func (p *Pass) Apply(ctx context.Context, c *Change) error {
	if err := p.approve(ctx, c); err != nil {
		return err
	}

	if c.Plan == nil || c.Plan.PendingSteps() == 0 {
		return nil
	}

	p.Report(ChangeStarted{c.Plan})
	defer p.Report(ChangeFinished{c.Plan})

	r := p.r
	if err := r.audit.begin(ctx, cmp.Or(r.op.Name, c.Plan.Command), r.op.Target, r.Stores(), r.jobID()); err != nil {
		return err
	}

	if c.Announce != "" {
		p.Reportf("%s", c.Announce)
	}

	lock := p.newLock(c.Plan.Command, c.LockKey)
	defer lock.release(ctx)

	if !c.Unlocked {
		if err := lock.acquire(ctx); err != nil {
			return err
		}
	}

	if c.Irreversible {
		p.Session.BackUpBeforeChange(ctx)
	}

	err := p.runSteps(ctx, c, lock)
	if !c.Temporary {
		err = p.recordOutcome(err)
	}

	if err != nil || c.Verify == nil {
		return err
	}

	ctx, end := CleanupContext(ctx)
	defer end()

	return c.Verify(ctx)
}

// runSteps runs the preflight checks, and then the steps.
func (p *Pass) runSteps(ctx context.Context, c *Change, lock *clusterLock) error {
	if err := p.preflight(ctx, c); err != nil {
		return cmp.Or(ctx.Err(), err) // a check that was interrupted says nothing about the cluster
	}

	plan := *c.Plan
	plan.Revalidate = nil
	plan.BeforePrecondition = func(step *change.Step) error { return p.admitStep(ctx, c, lock, step) }

	if c.Replan != nil {
		var err error
		if plan.Steps, err = c.Replan(ctx); err != nil {
			return err
		}
	}

	begin := func(step *change.Step) error {
		if err := p.admitStep(ctx, c, lock, step); err != nil {
			return err
		}

		return p.writeUndoRecord(ctx, step)
	}

	_, err := plan.Run(ctx, begin, func(o change.Outcome) { p.finishStep(c, o) })

	return err
}

// approve returns nil if no check of the plan refuses the change, and the operator has confirmed it
// where that is needed.
func (p *Pass) approve(ctx context.Context, c *Change) error {
	switch {
	case c.Confirmation != nil:
		p.r.logFindings(ctx, "plan", c.Confirmation.Plan.Findings)
		return p.r.confirm(ctx, p.Session, c.Confirmation)
	case c.Plan != nil:
		p.r.logFindings(ctx, "plan", c.Plan.Findings)
		return c.Plan.Err()
	}

	return nil
}

// preflight refreshes the state, runs the checks and compares the result with the spec.
func (p *Pass) preflight(ctx context.Context, c *Change) error {
	if err := p.Session.CheckTopologyUnchanged(c.Plan); err != nil {
		return fmt.Errorf("%s: %w", c.Plan.Command, p.r.audit.noteUnchanged(err))
	}

	if !c.Housekeeping {
		if err := p.r.checkCovered(ctx, p.Stores); err != nil {
			return err
		}
	}

	if c.Plan.Revalidate != nil && c.Replan == nil {
		if err := c.Plan.Revalidate(ctx); err != nil {
			return err
		}
	}

	if c.Recheck == nil {
		return nil
	}

	findings, err := c.Recheck(ctx)
	if err != nil {
		return err
	}

	p.r.logFindings(ctx, "recheck", findings)

	if err := change.CheckFindings(c.Plan.Command, p.RejectNewWarnings(findings)); err != nil {
		return &StalePlanError{err}
	}

	return nil
}

// StalePlanError reports checks that passed for the plan, and refuse immediately before the change.
type StalePlanError struct {
	// Err is a *change.RefusedError.
	Err error
}

func (e *StalePlanError) Error() string { return fmt.Sprintf("%v: %s", e.Err, reasonOf(e.Err)) }
func (e *StalePlanError) Unwrap() error { return e.Err }

// RejectNewWarnings returns the findings, with a problem in place of each warning and each accepted risk
// that the spec does not list. A warning that only concerns the speed needs no approval.
func (p *Pass) RejectNewWarnings(findings []finding.Finding) []finding.Finding {
	spec := p.Spec()
	findings = slices.Clone(findings)

	next := advice.Text("run the command again to review and approve the new warning")
	if j := p.r.approvedJob(); j != nil && p.r.op.Unattended {
		next = advice.New("to review and approve the new warning: %v", j.ResumeCommand(p.Session.Flags))
	}

	for i := range findings {
		if f := &findings[i]; f.IsWarning() && !f.SpeedOnly && !spec.Accepts(f.Key()) {
			f.Result, f.Accepted, f.Risk = finding.Problem, false, ""
			f.Evidence, f.Next = []string{"the approved plan did not have this warning"}, next
		}
	}

	return findings
}

// admitStep holds the lock if the step needs it, and compares the step with the spec.
func (p *Pass) admitStep(ctx context.Context, c *Change, lock *clusterLock, step *change.Step) error {
	if step.ReleasesLock {
		lock.release(ctx)
	} else if err := lock.acquire(ctx); err != nil {
		return err
	}

	if c.Housekeeping {
		return nil
	}

	return p.r.checkStepCovered(ctx, p.Stores, step)
}

func (p *Pass) writeUndoRecord(ctx context.Context, step *change.Step) error {
	undo, ok := step.Before.(state.UndoRecord)
	if !ok {
		return nil
	}

	ctx, end := CleanupContext(ctx)
	defer end()

	undo.Actor, undo.Since = p.r.env.Actor, p.r.env.Now().UTC().Truncate(time.Second)

	return undo.Write(ctx, p.Session.State)
}

func (p *Pass) finishStep(c *Change, o change.Outcome) {
	p.r.log.Info("step", "kind", string(o.Step.Kind), "text", o.Step.Text, "result", string(o.Result), "error", o.Err)

	if c.OnStep != nil {
		c.OnStep(o)
	}

	p.Report(StepFinished{c.Plan, o})
}

// recordOutcome notes whether the steps of a plan have changed something, and returns their error.
func (p *Pass) recordOutcome(err error) error {
	_, isPartial := errors.AsType[*change.PartialError](err)
	moved, isMoved := errors.AsType[*change.ClusterChangedError](err)

	switch {
	case err == nil, isPartial:
		p.r.audit.setChanged()
	case isMoved && !p.HasChanged():
		return failure.WithHint(err, moved.Hint()+"; nothing was changed")
	}

	return err
}

// JobID returns the ID of the job that the operation runs, or "" if it has none.
func (p *Pass) JobID() string { return p.r.jobID() }

// WithLock calls do with the lock of the cluster held, if the spec still covers the stores of the task.
// It is for a step that mostly waits, and makes its change in between. The step must set ReleasesLock.
func (p *Pass) WithLock(ctx context.Context, operation string, do func(context.Context)) error {
	lock := p.newLock(operation, "")
	defer lock.release(ctx)

	if err := lock.acquire(ctx); err != nil {
		return err
	}

	if err := p.r.checkCovered(ctx, p.Stores); err != nil {
		return err
	}

	do(ctx)

	return nil
}

func (r *Reconciler) logFindings(ctx context.Context, stage string, findings []finding.Finding) {
	for _, f := range findings {
		r.log.DebugContext(ctx, "check", "stage", stage, "name", f.Name, "result", f.Result.String(),
			"stores", f.Stores, "summary", f.Summary, "evidence", f.Evidence)
	}
}
