package reconcile

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient"
)

const (
	// RetryDelay is the delay before a task that has failed for a store runs again.
	RetryDelay = time.Minute
	// ProgressDeadline is how long after its first failure a store is retried at least. Retries continue
	// as long as other stores make progress.
	ProgressDeadline = 30 * time.Minute

	// ContactTimeout is how long PD may be unreachable while an operator is present. An election takes
	// seconds, so a longer outage needs attention. An unattended operation waits for ProgressDeadline.
	ContactTimeout = 5 * time.Minute
	// contactRetryDelay is the delay between two passes while PD is unreachable and no task sets one.
	contactRetryDelay = 10 * time.Second
	// escalationDelay is how long a store is retried before it needs attention.
	escalationDelay = 5 * time.Minute
	// waitingReportInterval is the time between two notes about stores that wait for a retry.
	waitingReportInterval = 5 * time.Minute
)

// errDeadline ends an operation whose remaining stores have all failed for too long.
var errDeadline = errors.New("progress deadline exceeded")

// handleResult applies the retry policy to the result of a task. It returns an error if the operation must end.
func (r *Reconciler) handleResult(ctx context.Context, task Task, stores Stores, result Result) error {
	switch err := result.err; {
	case err == nil:
	case errors.Is(err, errStoreCancelled): // the next pass plans without that store

	case isFatal(err):
		return err

	case task.Mode == Optional:
		if ctx.Err() == nil {
			r.shared.warnOnce("%s; retrying", reasonOf(err))
		}

	case ctx.Err() != nil, !r.mayRetry(stores):
		return err

	case result.kind == resultFail:
		r.ledger.fail(err, stores)

	default:
		r.ledger.requeue(err, stores, true)
	}

	return nil
}

// isFatal reports whether an error ends the operation for all stores: the approval is gone, or is for
// another cluster than the one that responds now.
func isFatal(err error) bool { return isJobLost(err) || errors.Is(err, pdclient.ErrOtherCluster) }

// mayRetry reports whether a failure is retried. A failure right after the approval and before any change ends the
// command instead, because the operator is still there to read the error. A repeated job is an exception if it has
// other stores that can continue.
func (r *Reconciler) mayRetry(failed Stores) bool {
	if !r.ledger.op.Unattended || !r.IsApproved() {
		return false
	}

	others := r.ledger.unfinished().Except(func(s Store) bool { return s.Err != nil || len(failed.WithID(s.ID)) > 0 })
	if r.isRepeated() && len(others) > 0 {
		return true
	}

	return r.HasChanged() || r.ledger.sinceApproval() >= RetryDelay
}

// requeue records a failure of stores, and schedules their retry. With announce, it warns of each first failure.
func (l *ledger) requeue(err error, stores Stores, announce bool) {
	now := l.shared.env.Now()

	var newlyFailed Stores

	l.update(stores, func(s *Store) {
		if !l.isUnfinished(*s) {
			return
		}

		if s.Err == nil || s.isWaitExpected() {
			newlyFailed = append(newlyFailed, *s)
			s.failingSince, s.waitsUntil = now, time.Time{}
		}

		s.Err = err
		if l.op.Unattended {
			s.retryAt = now.Add(RetryDelay)
		}
	})

	l.shared.env.Log.Info("postponed", "stores", stores.IDs(), "error", err)

	if announce {
		for _, s := range newlyFailed {
			l.shared.env.Warnf("%s cannot continue yet and will be retried: %s", s, reasonOf(err))
			l.showRemediation(err)
		}
	}

	if l.op.Unattended {
		l.escalate(err, stores)
	}
}

// escalate reports [NeedsAttention] for the failed stores that a retry is unlikely to help.
func (l *ledger) escalate(err error, stores Stores) {
	now, isRefused := l.shared.env.Now(), failure.KindOf(err) == failure.Refused

	var due Stores

	l.update(stores, func(s *Store) {
		needsPerson := isRefused || s.isDropped || now.Sub(s.failingSince) >= escalationDelay
		if s.Err != nil && needsPerson && !s.isEscalated {
			s.isEscalated = true
			due = append(due, *s)
		}
	})

	for _, s := range due {
		l.shared.config.Frontend.Report(NeedsAttention{Text: s.String() + " cannot continue: " + reasonOf(err)})
	}
}

// fail drops stores that cannot make progress. If the operation continues, it reports them now.
func (l *ledger) fail(err error, stores Stores) {
	l.update(stores, func(s *Store) { l.failLocked(s, err) })
	l.escalate(err, stores)

	if len(l.unfinished()) == 0 {
		return
	}

	for _, s := range stores {
		l.shared.env.Warnf("%s cannot continue: %s", s, reasonOf(err))
	}

	l.showRemediation(err)
}

func (l *ledger) showRemediation(err error) {
	if hint := remediationOf(err); !hint.IsZero() {
		l.shared.env.Hintf("%s", hint)
	}
}

func (sh *shared) warnOnce(format string, args ...any) {
	text := advice.New(format, args...)
	if _, shown := sh.warned.LoadOrStore(text.String(), true); !shown {
		sh.env.Notifier.Warn(text)
	}
}

func (r *Reconciler) setContact(err error) {
	isReachable, wasReachable := err == nil, r.run.contactErr == nil
	if isReachable != wasReachable {
		r.run.lostAt = r.env.Now()
		r.shared.config.Frontend.Report(ContactChanged{err})
	}

	r.run.contactErr = err
}

// awaitNextPass waits until the next pass is due. delay is the one that the tasks requested, or 0. It returns an
// error if there is nothing to wait for, or no time left.
func (r *Reconciler) awaitNextPass(ctx context.Context, delay time.Duration) error {
	if err := r.checkDeadlines(ctx); err != nil {
		return err
	}

	onlyRetriesRemain := !r.isWaitingForOthers() && r.run.contactErr == nil
	if delay == 0 || onlyRetriesRemain {
		delay = shorterDelay(delay, r.idleDelay())
	}

	if r.ledger.op.Timeout > 0 {
		delay = min(delay, r.ledger.op.Timeout-r.ledger.sinceApproval())
	}

	if r.run.detached == 0 {
		if r.env.Sleep(ctx, delay) != nil {
			return r.explainEarlyExit(context.Canceled, "interrupted")
		}

		return nil
	}

	select {
	case f := <-r.run.results:
		return r.finishDetached(ctx, f)
	case <-time.After(delay):
		return nil
	case <-ctx.Done():
		return r.explainEarlyExit(context.Canceled, "interrupted")
	}
}

// isWaitingForOthers reports whether the operation waits for PD or for a person, so that no deadline applies.
func (r *Reconciler) isWaitingForOthers() bool {
	return r.ledger.isDraining() || r.run.hasDelayedStores || r.restore.awaitsResume
}

// idleDelay returns the time until the next retry, and reports the waiting stores every few minutes.
func (r *Reconciler) idleDelay() time.Duration {
	if r.run.contactErr != nil {
		return contactRetryDelay
	}

	waiting, now := r.waitingStores(), r.env.Now()
	if len(waiting) == 0 {
		return RetryDelay
	}

	if now.Sub(r.run.waitingReportedAt) >= waitingReportInterval {
		r.run.waitingReportedAt = now
		r.env.Notef("retrying %s until %s: %s",
			humanize.AbbreviateList(lists.Map(waiting, Store.String)), deadlineOf(waiting).Format("15:04"), reasonOf(waiting[0].Err))
	}

	next := slices.MinFunc(waiting, func(a, b Store) int { return a.retryAt.Compare(b.retryAt) })

	return max(next.retryAt.Sub(now), time.Second)
}

// waitingStores returns the stores that wait for a retry.
func (r *Reconciler) waitingStores() Stores {
	return r.ledger.unfinished().Where(func(s Store) bool { return s.Err != nil && !s.Busy })
}

// deadlineOf returns the time at which all the waiting stores have exceeded their progress deadline.
func deadlineOf(waiting Stores) time.Time {
	return slices.MaxFunc(lists.Map(waiting, Store.deadline), time.Time.Compare)
}

// checkDeadlines returns why the operation must not wait any longer, or nil.
func (r *Reconciler) checkDeadlines(ctx context.Context) error {
	now := r.env.Now()
	outage := now.Sub(r.run.lostAt).Round(time.Second)

	maxOutage := ContactTimeout
	if r.ledger.op.Unattended {
		maxOutage = ProgressDeadline
	}

	switch waiting := r.waitingStores(); {
	case ctx.Err() != nil:
		return r.explainEarlyExit(context.Canceled, "interrupted")

	case r.ledger.isTimedOut():
		return r.explainEarlyExit(errTimeout, "timed out")

	case r.run.contactErr != nil && outage >= maxOutage:
		return failure.Unreachable.Wrap(fmt.Errorf("watch: no response from PD for %s: %w", outage, r.run.contactErr), "")

	case r.run.contactErr != nil, r.isWaitingForOthers(), r.run.detached > 0, slices.ContainsFunc(waiting, Store.isWaitExpected):
		return nil //nolint:nilerr // an outage is an error only once it has lasted too long

	case len(waiting) == 0 || !now.Before(deadlineOf(waiting)):
		return errDeadline
	}

	return nil
}

// explainEarlyExit returns the error of an operation that ends early. If work is still in progress, or only
// lacks time, the error starts with why and describes that work. Otherwise it is err.
func (r *Reconciler) explainEarlyExit(err error, why string) error {
	switch {
	case r.restore.awaitsResume:
		return failure.InProgress.New(why+"; the job is waiting for ebb pd resume", "")
	case r.ledger.isDraining() && r.run.contactErr != nil:
		r.env.NextStepf("to check PD: %v", advice.PDHealth.On(r.advisor.clusterArgs))
		return failure.InProgress.New(why+"; PD does not respond, so the state of the migration is unknown", "")
	case r.ledger.isDraining() && len(r.ledger.unfinished().In(job.Offline).Except(r.IsPaused)) == 0:
		return failure.InProgress.New(why+"; the scale-in stays paused", "")
	case r.ledger.isDraining() && read(r.ledger, func() bool { return r.ledger.stalled }):
		r.env.NextStepf("for the causes and their remediation: %v", advice.Diagnose.On(r.session.ClusterArgs))
		return failure.InProgress.New(why+"; the migration is stalled", "")
	case r.ledger.isDraining():
		return failure.InProgress.New(why+"; PD continues the migration", "")
	case r.run.hasDelayedStores:
		return failure.InProgress.New(why+"; the queued stores are still waiting", "")
	case r.hasFailedStores():
		return err
	case !errors.Is(err, errTimeout) && !slices.ContainsFunc(r.ledger.unfinished(), Store.isWaitExpected): // Ctrl-C has aborted a task
		return err
	case len(r.ledger.unfinished().In(job.Tombstone)) > 0:
		return failure.InProgress.New(why+"; the teardown continues only when you run the command again", "")
	}

	return failure.InProgress.New(why+"; the job continues only when you run the command again", "")
}

// hasFailedStores reports whether a store of the command has failed, or was refused or cancelled. A store that waits
// for TiKV or for tiup has not failed.
func (r *Reconciler) hasFailedStores() bool {
	hasFailed := func(s Store) bool {
		isWaiting := s.isWaitExpected() || failure.KindOf(s.Err) == failure.InProgress
		return s.isDropped || len(s.unlisted) > 0 || s.Err != nil && !isWaiting
	}

	return slices.ContainsFunc(r.Stores(), hasFailed) || slices.ContainsFunc(r.outcomes, func(o Outcome) bool { return o.refusal != nil })
}
