package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/topology"
)

// Change is a plan to apply. The kinds of its steps decide which lock and which approval it needs.
type Change struct {
	Plan *change.Plan
	// Verify, if set, is called after the last step has succeeded, also after an interrupt. It returns an error
	// if the change had no effect, and otherwise records the progress of the stores.
	Verify func(context.Context) error
	// IsPDUnwritable is set for a change that makes PD accept writes again; see [ApplyWithoutPD].
	IsPDUnwritable bool
}

// ErrPaused is returned by a [change.Plan.Recheck] if a pause delays its stores. A task starts them later.
var ErrPaused = errors.New("the scale-in is paused")

// ApplyOnce runs a command that makes one change, and has neither a job nor tasks. nodes can be nil.
func (r *Reconciler) ApplyOnce(ctx context.Context, nodes []topology.Node, c *Confirmation) error {
	return r.Run(ctx, Operation{Propose: func(context.Context, *Pass) (*Confirmation, error) { return c, nil }}, nodes)
}

// ApplyBeforeJob is like [Reconciler.ApplyOnce] for a command that can continue with a job. The change gets its own
// entry in the audit log, and approves nothing of what follows.
func (r *Reconciler) ApplyBeforeJob(ctx context.Context, nodes []topology.Node, c *Confirmation) error {
	err := r.ApplyOnce(ctx, nodes, c)
	if err == nil {
		r.Close(ctx, string(Reached), nil)
		r.start(Operation{}, nil)
		r.outcomes = nil
	}

	return err
}

// Apply makes a change, if its checks pass and the approval covers each of its steps. No prompt and no wait for
// the lock comes between the checks and the steps.
func (p *Pass) Apply(ctx context.Context, c *Change) error {
	if !p.ledger.isApproved() {
		return fmt.Errorf("%s: no plan was approved", c.Plan.Command)
	}

	p.shared.logFindings(ctx, "plan", c.Plan.Findings)

	if err := c.Plan.Err(); err != nil {
		return err
	}

	apply := p.applyPlan
	if c.IsPDUnwritable {
		apply = p.applyToUnwritablePD
	}

	if c.Plan.PendingSteps() > 0 {
		if err := apply(ctx, c.Plan); err != nil {
			return err
		}
	}

	if c.Verify == nil {
		return nil
	}

	ctx, end := CleanupContext(ctx)
	defer end()

	return c.Verify(ctx)
}

// applyPlan implements the protocol of every change.
func (p *Pass) applyPlan(ctx context.Context, plan *change.Plan) error {
	p.Report(ChangeStarted{plan})
	defer p.Report(ChangeFinished{plan})

	isUndo := hasStep(plan, func(r rule) bool { return r.isUndo })

	if err := p.ledger.beginAudit(ctx, cmp.Or(p.ledger.op.Name, plan.Command)); err != nil {
		if !isUndo || ctx.Err() != nil || isFatal(err) {
			return err
		}

		p.shared.env.Warnf("ebb audit will not show this command: %v", errors.Unwrap(err))
	}

	lock := p.newLock(plan.Command, lockKeyOf(plan))
	lock.isUndo = isUndo

	defer lock.release(ctx)

	if hasStep(plan, func(r rule) bool { return r.lock != unlocked }) {
		if err := lock.acquireAfterTiup(ctx, hasStep(plan, func(r rule) bool { return r.awaitsTiup })); err != nil {
			return err
		}
	}

	if !p.isBackedUp() && hasStep(plan, func(r rule) bool { return r.isIrreversible }) {
		p.shared.config.Backup.SaveBeforeChange(ctx, p.Session)
		p.ledger.update(p.Stores, func(s *Store) { s.isBackedUp = true })
	}

	rechecked := *plan
	rechecked.Recheck = func(ctx context.Context) (*change.Plan, error) { return p.recheck(ctx, plan) }

	admit := func(step *change.Step) error { return p.admitStep(ctx, lock, plan, step) }
	_, err := rechecked.Run(ctx, admit, func(o change.Outcome) {
		logStep(p.shared.env.Log, o)
		p.ledger.noteStart(o)
		p.Report(StepFinished{plan, o})
	})

	return p.recordChange(err)
}

// isBackedUp reports whether an earlier attempt has saved PD's metadata for all stores of the pass.
func (p *Pass) isBackedUp() bool {
	needsBackup := func(s Store) bool { return !s.isBackedUp }
	return len(p.Stores) > 0 && !slices.ContainsFunc(p.Stores, needsBackup)
}

func lockKeyOf(plan *change.Plan) string {
	if hasStep(plan, func(r rule) bool { return r.lock == lockedOrphans }) {
		return state.OrphansLock
	}

	return state.ClusterLock
}

// recheck refreshes the state, runs the preflight checks and compares the result with the spec.
func (p *Pass) recheck(ctx context.Context, plan *change.Plan) (*change.Plan, error) {
	if err := p.Session.CheckTopologyUnchanged(plan); err != nil {
		return nil, fmt.Errorf("%s: %w", plan.Command, p.shared.audit.noteUnchanged(err))
	}

	if hasStep(plan, func(r rule) bool { return r.covers != nil }) {
		if err := p.ledger.checkCovered(ctx, p.Stores); err != nil {
			return nil, err
		}
	}

	if plan.Recheck == nil {
		return nil, nil
	}

	fresh, err := plan.Recheck(ctx)
	if err != nil || fresh == nil {
		return nil, err
	}

	p.shared.logFindings(ctx, "recheck", fresh.Findings)

	findings := fresh.Findings
	if !change.TraitsOf(plan.Command).AllowsNewWarnings {
		findings = p.RejectNewWarnings(findings)
	}

	if err := change.CheckFindings(plan.Command, findings); err != nil {
		return nil, &StalePlanError{err}
	}

	for _, f := range findings {
		if p.isNewWarning(&f) {
			p.WarnOnce("%s", f.Summary)
		}
	}

	return fresh, nil
}

// StalePlanError reports checks that passed for the plan, and refuse immediately before the change.
type StalePlanError struct {
	// Err is a *change.RefusedError.
	Err error
}

func (e *StalePlanError) Error() string { return fmt.Sprintf("%v: %s", e.Err, reasonOf(e.Err)) }
func (e *StalePlanError) Unwrap() error { return e.Err }

// RejectNewWarnings returns the findings, with a problem in place of each warning and each accepted risk that the
// confirmed plan did not show. See also [change.Traits.AllowsNewWarnings].
func (p *Pass) RejectNewWarnings(findings []finding.Finding) []finding.Finding {
	findings = slices.Clone(findings)

	for i := range findings {
		f := &findings[i]
		if !p.isNewWarning(f) {
			continue
		}

		f.Result = finding.Problem
		f.Accepted = false
		f.Risk = ""
		f.Evidence = []string{"the approved plan did not have this warning"}
		f.Remediation = advice.Text("run the command again to review and approve the new warning")
	}

	return findings
}

func (p *Pass) isNewWarning(f *finding.Finding) bool {
	approved := read(p.ledger, func() []finding.Key { return p.ledger.approval.warnings })
	wasShown := slices.ContainsFunc(approved, func(shown finding.Key) bool { return shown.Covers(f.Key()) })

	return isDanger(f) && !wasShown
}

// isDanger reports whether a finding is an accepted risk, or a warning about more than the speed.
func isDanger(f *finding.Finding) bool { return f.IsWarning() && !f.SpeedOnly }

func warningsOf(plan *change.Plan) (keys []finding.Key) {
	for _, f := range plan.Findings {
		if isDanger(&f) {
			keys = append(keys, f.Key())
		}
	}

	return keys
}

// admitStep holds the lock if the step needs it, compares the step with the approval, and writes its undo record.
func (p *Pass) admitStep(ctx context.Context, lock *clusterLock, plan *change.Plan, step *change.Step) error {
	switch rules[step.Kind].lock {
	case unlocked:
	case lockedChecks:
		lock.release(ctx)
	default:
		if err := lock.acquireAfterTiup(ctx, rules[step.Kind].awaitsTiup); err != nil {
			return err
		}
	}

	if rules[step.Kind].isIrreversible {
		if err := p.checkNotRestored(ctx, plan); err != nil {
			return err
		}
	}

	if err := p.ledger.checkStepCovered(ctx, step); err != nil {
		return err
	}

	if rules[step.Kind].needsSilence {
		if err := p.checkSilentSinceApproval(ctx); err != nil {
			return err
		}
	}

	// A removal of dead stores must not wait for tiup, so the edit of the topology is skipped, and repeated later.
	if step.Kind == change.StepMarkOffline {
		if err := p.Session.CheckTiupIdle(ctx); err != nil {
			return &change.SkipError{Reason: advice.Text(err.Error())}
		}
	}

	if i := slices.Index(plan.StoreIDs(), step.StoreID); i >= 0 && step.Kind == change.StepSetOffline {
		return p.writeUndoRecord(ctx, &plan.Stores[i])
	}

	return nil
}

// writeUndoRecord stores the settings of a store that is about to leave.
func (p *Pass) writeUndoRecord(ctx context.Context, s *change.PlannedStore) error {
	ctx, end := CleanupContext(ctx)
	defer end()

	undo := state.UndoRecord{
		StoreID:     s.ID,
		Address:     s.Address,
		State:       s.StateName,
		Limit:       s.Limit,
		EvictLeader: s.EvictLeader,
		Regions:     s.Regions,
		MiB:         s.RegionSizeMiB,
		Actor:       p.shared.env.Actor,
		Reason:      p.ledger.reason(),
		Since:       p.Session.Now().UTC().Truncate(time.Second),
	}

	return undo.Write(ctx, p.Session.State)
}

func logStep(log *slog.Logger, o change.Outcome) {
	log.Info("step", "kind", string(o.Step.Kind), "text", o.Step.Text, "result", string(o.Result), "error", o.Err)
}

// recordChange notes whether the steps of a plan have changed something, and returns their error.
func (p *Pass) recordChange(err error) error {
	_, isPartial := errors.AsType[*change.PartialError](err)
	stale, isStale := errors.AsType[*change.ClusterChangedError](err)

	switch {
	case err == nil, isPartial:
		p.shared.audit.setChanged()
	case isStale && !p.shared.audit.hasChanged():
		return failure.WithHint(err, "%v; nothing was changed", stale.Hint())
	}

	return err
}

// JobID returns the ID of the job that the operation runs, or "" if it has none.
func (p *Pass) JobID() string {
	id, _ := p.ledger.storedJob()
	return id
}

// WithLock calls do with the lock of the cluster held, if the spec still covers the stores of the task.
// It is for a long step that needs the lock only for a short part of its work.
func (p *Pass) WithLock(ctx context.Context, operation string, do func(context.Context)) error {
	lock := p.newLock(operation, state.ClusterLock)
	defer lock.release(ctx)

	if err := lock.acquire(ctx); err != nil {
		return err
	}

	if err := p.ledger.checkCovered(ctx, p.Stores); err != nil {
		return err
	}

	do(ctx)

	return nil
}

func (sh *shared) logFindings(ctx context.Context, stage string, findings []finding.Finding) {
	for _, f := range findings {
		sh.env.Log.DebugContext(ctx, "check", "stage", stage, "name", f.Name, "result", f.Result.String(),
			"stores", f.Stores, "summary", f.Summary, "evidence", f.Evidence)
	}
}
