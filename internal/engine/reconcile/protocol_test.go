package reconcile_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

func TestProposal(t *testing.T) {
	for name, answer := range map[string]error{"declined": failure.ErrDeclined, "in a dry run": reconcile.ErrDryRun} {
		runInWorld(t, "changes nothing if "+name, func(w *world) {
			w.onConfirm = func() error { return answer }

			w.wantError(w.run(w.queueOperation(), 4), answer.Error())
			w.wantTrace()

			if keys := w.pd.DurableValues(state.Prefix); len(keys) > 0 {
				w.Errorf("stored %v", keys)
			}
		})
	}

	runInWorld(t, "cannot apply even a step that needs no approval", func(w *world) {
		op := operation(job.Offline)
		op.Propose = func(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
			return nil, p.Apply(ctx, &reconcile.Change{Plan: newPlan(p, w.step(change.StepStopEviction, 4))})
		}

		w.wantError(w.run(op, 4), "no plan was approved")
		w.wantTrace()
	})
}

func TestProtocol(t *testing.T) {
	// leave returns the change that starts store 4. recheck runs under the lock.
	leave := func(w *world, recheck func() []finding.Finding) func(*reconcile.Pass) *reconcile.Change {
		return func(p *reconcile.Pass) *reconcile.Change {
			plan := newPlan(p, w.step(change.StepSetOffline, 4))
			plan.Stores = []change.PlannedStore{{ID: 4}}
			plan.Recheck = func(context.Context) (*change.Plan, error) { return plan.WithFindings(recheck()), nil }

			return &reconcile.Change{Plan: plan}
		}
	}
	hasUndoRecord := func(w *world) bool { return w.pd.Value(state.UndoPrefix+"4") != nil }

	runInWorld(t, "locks, rechecks, writes the undo record, runs the step, unlocks and verifies", func(w *world) {
		observe := func(stage string) { w.addTrace("%s: lock %v, undo %v", stage, w.isLocked(), hasUndoRecord(w)) }

		w.must(w.apply(func(p *reconcile.Pass) *reconcile.Change {
			observe("plan")

			c := leave(w, func() []finding.Finding { observe("recheck"); return nil })(p)
			c.Plan.Steps[0].Do = func(context.Context) (string, error) { observe("step"); return "", nil }
			c.Verify = func(context.Context) error { observe("verify"); return nil }

			return c
		}))
		w.wantTrace("plan: lock false, undo false", "recheck: lock true, undo false", "step: lock true, undo true",
			"verify: lock false, undo true")
	})

	runInWorld(t, "compares with the job after the recheck, and before the undo record", func(w *world) {
		w.wantKind(w.apply(leave(w, func() []finding.Finding { w.cancel(4); return nil })), failure.Cancelled)
		w.wantTrace()

		if hasUndoRecord(w) {
			w.Error("a store that has not started has an undo record")
		}
	})

	runInWorld(t, "runs nothing while another process has the lock", func(w *world) {
		w.lockAsOther()
		w.wantError(w.apply(leave(w, func() []finding.Finding { w.addTrace("recheck"); return nil })), "prune of bob@ops")
		w.wantTrace()
	})

	runInWorld(t, "releases the lock and does not verify after a failed step", func(w *world) {
		w.wantError(w.apply(func(p *reconcile.Pass) *reconcile.Change {
			step := w.step(change.StepSetOffline, 4)
			step.Do = func(context.Context) (string, error) { return "", errBroken }

			return &reconcile.Change{Plan: newPlan(p, step), Verify: func(context.Context) error { w.addTrace("verify"); return nil }}
		}), "broken")
		w.wantTrace()

		if w.isLocked() {
			w.Error("the lock is still held")
		}
	})

	runInWorld(t, "fails if the verification fails", func(w *world) {
		w.wantError(w.apply(func(p *reconcile.Pass) *reconcile.Change {
			return &reconcile.Change{Plan: newPlan(p, w.step(change.StepSetOffline, 4)), Verify: func(context.Context) error { return errBroken }}
		}), "broken")
	})

	for name, refused := range map[string]change.Step{
		"of an unknown kind":      {Kind: "unknown", StoreID: 4},
		"for another store":       {Kind: change.StepSetOffline, StoreID: 5},
		"without a store":         {Kind: change.StepSetOffline},
		"beyond the target phase": {Kind: change.StepStopUnit, StoreID: 4},
	} {
		runInWorld(t, "refuses a step "+name+", and reports the earlier steps", func(w *world) {
			err := w.apply(func(p *reconcile.Pass) *reconcile.Change {
				return &reconcile.Change{Plan: newPlan(p,
					w.step(change.StepSetOffline, 4), w.step(refused.Kind, refused.StoreID), w.step(change.StepEvictLeader, 4))}
			})

			w.wantKind(err, failure.Partial)
			w.wantError(err, "1 of 3 steps completed")
			w.wantTrace(string(change.StepSetOffline) + " 4")

			got := lists.Map(eventsOf[reconcile.StepFinished](w), func(e reconcile.StepFinished) change.StepResult { return e.Outcome.Result })
			if want := []change.StepResult{change.Done, change.Failed, change.Pending}; !slices.Equal(got, want) {
				w.Errorf("results = %v, want %v", got, want)
			}
		})
	}

	shown := finding.Finding{Name: "space", Result: finding.Warning, Stores: []cluster.StoreID{1}}
	moved := finding.Finding{Name: "space", Result: finding.Warning, Stores: []cluster.StoreID{2}}
	added := finding.Finding{Name: "quorum", Result: finding.Warning}
	slow := finding.Finding{Name: "slow", Result: finding.Warning, SpeedOnly: true}

	for name, test := range map[string]struct {
		command   string
		found     finding.Finding
		isBlocked bool
	}{
		"a scale-in continues under a new warning": {command: change.OpScaleIn, found: added, isBlocked: false},
		"a prune continues under a new warning":    {command: change.OpPrune, found: added, isBlocked: false},
		"a scale-in stops at an inconclusive check": {
			command: change.OpScaleIn, found: finding.Finding{Name: "space", Result: finding.Inconclusive}, isBlocked: true,
		},
		"a fence stops at a new warning":                   {command: change.OpFence, found: added, isBlocked: true},
		"force-remove stops at a new warning":              {command: change.OpForceRemove, found: added, isBlocked: true},
		"force-remove stops at the warning of a new store": {command: change.OpForceRemove, found: moved, isBlocked: true},
		"force-remove continues under an approved warning": {command: change.OpForceRemove, found: shown, isBlocked: false},
		"force-remove continues under a warning of speed":  {command: change.OpForceRemove, found: slow, isBlocked: false},
	} {
		runInWorld(t, name, func(w *world) {
			op := operation(job.Offline, pendingTask(func(ctx context.Context, p *reconcile.Pass) error {
				c := leave(w, func() []finding.Finding { return []finding.Finding{test.found} })(p)
				c.Plan.Command = test.command

				return p.Apply(ctx, c)
			}))

			propose := op.Propose
			op.Propose = func(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
				c, err := propose(ctx, p)
				c.Plan.Findings = []finding.Finding{shown}

				return c, err
			}

			err := w.run(op, 4)
			_, isStale := errors.AsType[*reconcile.StalePlanError](err)

			if isBlocked := isStale || failure.KindOf(err) == failure.Refused; isBlocked != test.isBlocked || isBlocked != (w.trace == nil) {
				w.Errorf("error = %v, trace = %q", err, w.trace)
			}
		})
	}
}
