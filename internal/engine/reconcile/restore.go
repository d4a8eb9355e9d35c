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

// restoreWatch is what the foreground has seen of restores of PD.
type restoreWatch struct {
	// awaitsResume is set between ebb pd restore and ebb pd resume. resumedAt is the time when it was last cleared.
	awaitsResume bool
	resumedAt    time.Time
	// remindedAt is the time when the operation last said that it waits for ebb pd resume.
	remindedAt time.Time
	// mark identifies the last restore of PD before the operation.
	mark string
}

// checkRestore reads whether PD awaits ebb pd resume, and reports when that begins and ends.
func (r *Reconciler) checkRestore(ctx context.Context) error {
	awaits, err := r.session.ReadAwaitsResume(ctx)
	if err != nil {
		return err
	}

	if awaits == r.restore.awaitsResume {
		r.remindOfResume()
		return nil
	}

	r.restore.awaitsResume, r.restore.remindedAt = awaits, r.env.Now()

	if !awaits {
		r.restore.resumedAt = r.env.Now()
		r.env.Progressf("PD has resumed after its restore; continuing")
		return nil
	}

	text := advice.New("PD was restored from a backup; waiting until scheduling is resumed with: %v", advice.PDResume.On(r.advisor.clusterArgs))
	r.env.Warnf("%s", text)
	r.shared.config.Frontend.Report(NeedsAttention{Text: text.String()})

	return nil
}

func (r *Reconciler) remindOfResume() {
	if r.restore.awaitsResume && r.env.Now().Sub(r.restore.remindedAt) >= restoreReminderInterval {
		r.restore.remindedAt = r.env.Now()
		r.env.Progressf("still waiting until scheduling is resumed with: %v", advice.PDResume.On(r.advisor.clusterArgs))
	}
}

// awaitResume delays the plan of a job that is continued until PD has resumed.
func (r *Reconciler) awaitResume(ctx context.Context) error {
	started := r.env.Now()

	if err := r.checkRestore(ctx); err != nil || !r.restore.awaitsResume {
		return err
	}

	for r.restore.awaitsResume {
		if r.ledger.op.Timeout > 0 && r.env.Now().Sub(started) >= r.ledger.op.Timeout {
			return r.explainEarlyExit(nil, "not finished in time")
		}

		if err := r.env.Sleep(ctx, restorePollInterval); err != nil {
			return r.explainEarlyExit(err, "stopped waiting")
		}

		if err := r.checkRestore(ctx); isFatal(err) {
			return err
		}
	}

	if err := r.Reload(ctx); err != nil {
		return err
	}

	r.ledger.resolve(r.session, r.Stores())

	return nil
}

// AwaitsResume reads whether PD awaits ebb pd resume. A task calls it before it concludes anything from a store that
// is Up again, because PD can have been restored since the pass began.
func (p *Pass) AwaitsResume(ctx context.Context) (bool, error) {
	err := p.foreground.checkRestore(ctx)
	return p.foreground.restore.awaitsResume, err
}

// ResumedAt returns the local time at which the operation last saw the end of a restore; zero if it has seen none.
func (p *Pass) ResumedAt() time.Time { return p.foreground.restore.resumedAt }

// HaltReturned ends the work on a store that had started to leave and is Up again, and stops the queue. Unless a
// restore explains that, it is a conflict, which withdraws the approval of the store.
func (p *Pass) HaltReturned(ctx context.Context, stores Stores) {
	r := p.foreground
	mark, err := p.Session.ReadRestoreMark(ctx)
	wasRestored := err == nil && mark != r.restore.mark

	r.ledger.update(stores, func(s *Store) {
		if s.isCancelled || !wasRestored {
			r.ledger.haltLocked(s, failure.Cancelled.Wrap(fmt.Errorf("%s is Up again: its scale-in was cancelled", s),
				"%v shows who cancelled it", advice.Audit.On(p.Session.ClusterArgs)))

			return
		}

		s.Phase = job.Pending
		r.ledger.haltLocked(s, failure.Partial.Wrap(errors.New(s.String()+" is Up since PD was restored from a backup"),
			"to see which jobs the backup has, and how to resume them: %v", advice.Display.On(r.advisor.clusterArgs)))
	})
}

// checkNotRestored returns an error if PD was restored after the approval of a job, and awaits ebb pd resume.
func (p *Pass) checkNotRestored(ctx context.Context, plan *change.Plan) error {
	if p.ledger.op.Job == nil || p.startedBeforeResume {
		return nil
	}

	if awaits, err := p.Session.ReadAwaitsResume(ctx); err != nil || !awaits {
		return err
	}

	return &change.ClusterChangedError{Command: plan.Command, Changes: []string{"PD was restored from a backup"}}
}
