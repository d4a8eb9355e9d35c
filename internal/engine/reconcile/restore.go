package reconcile

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
)

// Between ebb pd restore and ebb pd resume, PD shows the leaving stores as Up, and may lack Regions. That state is
// not reliable, so operations wait.

const (
	// restorePollInterval is the time between two checks whether a restored PD has resumed.
	restorePollInterval = 10 * time.Second
	// restoreReminderInterval is the time after which a waiting operation says again what it waits for.
	restoreReminderInterval = 15 * time.Minute
)

// checkRestore reads whether PD awaits ebb pd resume, and reports when that begins and ends.
func (r *Reconciler) checkRestore(ctx context.Context) error {
	awaits, err := r.session.ReadAwaitsResume(ctx)
	if err != nil {
		return err
	}

	if awaits == r.awaitsResume {
		r.remindOfResume()
		return nil
	}

	r.awaitsResume, r.remindedAt = awaits, r.env.Now()

	if !awaits {
		r.resumedAt = r.env.Now()
		r.env.Progressf("PD has resumed after its restore; continuing")
		return nil
	}

	text := fmt.Sprintf("PD was restored from a backup; waiting until scheduling is resumed with: %v", advice.PDResume.On(r.clusterArgs))
	r.env.Warnf("%s", text)
	r.config.Frontend.Report(NeedsAttention{Text: text})

	return nil
}

func (r *Reconciler) remindOfResume() {
	if r.awaitsResume && r.env.Now().Sub(r.remindedAt) >= restoreReminderInterval {
		r.remindedAt = r.env.Now()
		r.env.Progressf("still waiting until scheduling is resumed with: %v", advice.PDResume.On(r.clusterArgs))
	}
}

// awaitResume delays the plan of a job that is continued until PD has resumed.
func (r *Reconciler) awaitResume(ctx context.Context) error {
	started := r.env.Now()

	if err := r.checkRestore(ctx); err != nil || !r.awaitsResume {
		return err
	}

	for r.awaitsResume {
		if r.op.Timeout > 0 && r.env.Now().Sub(started) >= r.op.Timeout {
			return r.explainEarlyExit(nil, "not finished in time")
		}

		if err := r.env.Sleep(ctx, restorePollInterval); err != nil {
			return r.explainEarlyExit(err, "stopped waiting")
		}

		if err := r.checkRestore(ctx); isFatal(err) {
			return err
		}
	}

	if err := r.Reopen(ctx); err != nil {
		return err
	}

	r.resolve(r.session, r.Stores())

	return nil
}

// AwaitsResume reads whether PD awaits ebb pd resume. A task calls it before it concludes anything from a store that
// is Up again, because PD can have been restored since the pass began.
func (p *Pass) AwaitsResume(ctx context.Context) (bool, error) {
	err := p.r.checkRestore(ctx)
	return p.r.awaitsResume, err
}

// ResumedAt returns the local time at which the operation last saw the end of a restore; zero if it has seen none.
func (p *Pass) ResumedAt() time.Time { return p.r.resumedAt }

// HaltReturned ends the work on a store that had started to leave and is Up again, and stops the queue. Unless a
// restore explains that, it is a conflict, which withdraws the approval of the store.
func (p *Pass) HaltReturned(ctx context.Context, stores Stores) {
	r := p.r
	mark, err := p.Session.ReadRestoreMark(ctx)
	wasRestored := err == nil && mark != r.restoreMark

	r.update(stores, func(s *Store) {
		if s.isCancelled || !wasRestored {
			r.haltLocked(s, failure.Cancelled.Wrap(fmt.Errorf("%s is Up again: its scale-in was cancelled", s),
				advice.New("%v shows who cancelled it", advice.Audit.On(p.Session.ClusterArgs)).Line()))

			return
		}

		s.Phase = job.Pending
		r.haltLocked(s, failure.Partial.Wrap(errors.New(s.String()+" is Up since PD was restored from a backup"),
			advice.New("to see which jobs the backup has, and how to resume them: %v", advice.Display.On(r.clusterArgs)).Line()))
	})
}

// checkNotRestored returns an error if PD was restored after the approval of a job, and awaits ebb pd resume.
func (p *Pass) checkNotRestored(ctx context.Context, plan *change.Plan) error {
	if p.r.op.Job == nil || p.r.startedBeforeResume {
		return nil
	}

	if awaits, err := p.Session.ReadAwaitsResume(ctx); err != nil || !awaits {
		return err
	}

	return &change.ClusterChangedError{Command: plan.Command, Changes: []string{"PD was restored from a backup"}}
}
