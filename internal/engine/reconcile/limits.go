package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// LimitsRole is what a command does about the store limits that ebb has changed, whichever process has set them.
type LimitsRole int

// The roles.
const (
	ReconcilesLimits LimitsRole = iota // it sets the desired limits and restores the others
	LiftsLimits                        // it only restores the limits that are not desired
	LeavesLimits                       // it writes none
)

// maxUnmetTime is how long a pause may be out of force before a person has to know.
const maxUnmetTime = 3 * time.Minute

// limitRunner runs the controller of the store limits from the approval of an operation to its end, and reports
// what becomes of them. It waits for no task and no lock, because a repair can depend on it. It is safe for concurrent use.
type limitRunner struct {
	shared     *shared
	controller *limits.Controller

	// mu guards the fields below.
	mu sync.Mutex
	// own are the wishes of this process.
	own limits.ProcessWishes
	// isRepairing is set while limits yield to a repair that was reported.
	isRepairing bool
	// unmetSince has the stores whose pause is not in force. The time is zero once that was reported.
	unmetSince map[cluster.StoreID]time.Time
}

func newLimitRunner(sh *shared, conn *session.Conn) *limitRunner {
	config := conn.LimitsConfig()
	config.Warn, config.OnlyLifts = sh.warnOnce, sh.config.Limits == LiftsLimits

	return &limitRunner{shared: sh, controller: limits.NewController(config)}
}

// startLimits has no effect if the controller is running.
func (r *Reconciler) startLimits(ctx context.Context) {
	lr, l := r.shared.limits, r.ledger
	if r.run.stopLimits != nil || !lr.mayWrite() {
		return
	}

	r.run.limitsProgress = -1
	r.run.stopLimits = r.env.Every(ctx, limits.Interval, func(ctx context.Context) {
		lr.report(ctx, l, lr.controller.Reconcile(ctx))
		lr.shared.audit.keepRunning(ctx) // other processes discard the wishes of a process that is not marked as running
	})
}

// releaseLimits stops the controller, and ends the wishes of this process. cause is why the operation ends.
func (r *Reconciler) releaseLimits(ctx context.Context, cause error) {
	if r.run.stopLimits != nil {
		r.run.stopLimits()
	}

	r.run.stopLimits, r.hasReleasedLimits = nil, true
	r.shared.limits.release(ctx, cause)
}

func (lr *limitRunner) ownWishes() limits.ProcessWishes {
	lr.mu.Lock()
	defer lr.mu.Unlock()

	return lr.own
}

func (lr *limitRunner) mayWrite() bool {
	return lr.shared.config.Limits != LeavesLimits && !lr.shared.config.DryRun
}

func (lr *limitRunner) state() *limits.State { return cmp.Or(lr.controller.State(), new(limits.State)) }

// isIdle reports whether the last reconciliation has found neither a wish nor a limit.
func (lr *limitRunner) isIdle() bool { return lr.controller.State() != nil && lr.state().IsEmpty() }

// Limits returns the state of ebb's store limits. The state is at most a few seconds old, and is refreshed whenever
// a store has changed its phase.
func (p *Pass) Limits(ctx context.Context) *limits.State {
	lr, run := p.shared.limits, &p.foreground.run

	if progress := p.ledger.progress(); run.stopLimits != nil && progress != run.limitsProgress {
		run.limitsProgress = progress
		lr.report(ctx, p.ledger, lr.controller.Reconcile(ctx))
	}

	return lr.state()
}

// RefreshLimits makes the next call of [Pass.Limits] read the cluster again.
func (p *Pass) RefreshLimits() { p.foreground.run.limitsProgress = -1 }

// Wish changes the store limits that this process wants until the operation ends. It drops a speed that is not
// approved. After an error, which is reported as a warning, the wish is applied as soon as possible.
func (p *Pass) Wish(ctx context.Context, edit func(*limits.ProcessWishes)) error {
	sh, lr := p.shared, p.shared.limits

	// The wishes last as long as the audit log shows this process as running.
	err := p.ledger.beginAudit(ctx, p.ledger.op.Name)
	if err == nil {
		id, mayTune := sh.audit.id(), p.Spec().Speed != job.DefaultSpeed

		err = lr.controller.Wish(ctx, func(run *limits.ProcessWishes) {
			run.ID, run.Actor = id, sh.env.Actor
			edit(run)

			if !mayTune {
				run.Speed = nil
			}

			lr.mu.Lock()
			defer lr.mu.Unlock()

			lr.own = *run
		})
	}

	if err != nil {
		lr.report(ctx, p.ledger, err)
	}

	return err
}

// LimitController returns the controller of the store limits, for the steps of a plan.
func (r *Reconciler) LimitController() *limits.Controller { return r.shared.limits.controller }

// LimitController returns the controller of the store limits, for the steps of a plan.
func (p *Pass) LimitController() *limits.Controller { return p.shared.limits.controller }

// noteLimits adds the state of the lowered limits to the first plan of a command, whose approval starts the runner.
func (r *Reconciler) noteLimits(ctx context.Context, sess *session.Session, c *Confirmation) {
	plan := c.Plan
	startsRunner := r.shared.config.Limits == ReconcilesLimits && !r.IsApproved()

	if !startsRunner || change.TraitsOf(plan.Command).ShowsLimits || sess.Snap == nil || plan.Err() != nil {
		return
	}

	plan.LimitNotes = sess.Limits(ctx, sess.Snap).Forecast(c.Leaving)
}

// report describes the latest reconciliation, which has ended with err, for the stores in l.
func (lr *limitRunner) report(ctx context.Context, l *ledger, err error) {
	if ctx.Err() != nil {
		return
	}

	var problem string

	if err != nil && !lr.isIdle() {
		problem = describeLimitError(err)
		lr.shared.warnOnce("%s; retrying", problem)
	}

	stores := l.allStores()

	lr.mu.Lock()
	defer lr.mu.Unlock()

	statuses := lr.state().Statuses()
	lr.reportOverridesLocked(statuses, err == nil)
	lr.reportUnmetLocked(stores, statuses, problem)
}

func describeLimitError(err error) string {
	first, _, _ := strings.Cut(err.Error(), "\n")
	return "could not update the store limits: " + first
}

// reportOverridesLocked reports why limits are overridden. isCurrent is false if the statuses can be outdated.
func (lr *limitRunner) reportOverridesLocked(statuses []limits.Status, isCurrent bool) {
	i := slices.IndexFunc(statuses, func(s limits.Status) bool { return s.YieldsTo == limits.ForRepair })

	switch {
	case i >= 0 && !lr.isRepairing:
		lr.isRepairing = true
		lr.shared.env.Warnf("%s, so ebb is restoring all lowered store limits to allow repairs", statuses[i].Reason)
	case i < 0 && lr.isRepairing && isCurrent:
		lr.isRepairing = false

		if len(statuses) > 0 { // otherwise the controller has not checked for repairs
			lr.shared.env.Progressf("no Region needs repair anymore")
		}
	}

	for _, s := range statuses {
		yieldsToOtherStore := s.YieldsTo == limits.ForLowSpace || s.YieldsTo == limits.ForScaleIn
		if s.Effect == limits.Overridden && yieldsToOtherStore {
			lr.shared.env.ProgressOnce("%s", s)
		}
	}
}

// reportUnmetLocked reports the stores of the operation whose pause has been out of force for too long. problem is
// why the limits cannot be renewed, or "".
func (lr *limitRunner) reportUnmetLocked(stores Stores, statuses []limits.Status, problem string) {
	now, before := lr.shared.env.Now(), lr.unmetSince
	lr.unmetSince = make(map[cluster.StoreID]time.Time)

	for _, status := range statuses {
		isMet := status.Effect == limits.InForce && problem == ""
		if isMet || status.Cause == limits.Cordoned {
			continue
		}

		for _, s := range stores.Where(func(s Store) bool { return slices.Contains(status.Stores, s.ID) }) {
			since, ok := before[s.ID]

			switch {
			case !ok:
				since = now
			case !since.IsZero() && now.Sub(since) >= maxUnmetTime:
				since = time.Time{}
				text := fmt.Sprintf("the pause of %s is not in force: %s", s, cmp.Or(problem, status.Reason))
				lr.shared.config.Frontend.Report(NeedsAttention{Text: text})
			}

			lr.unmetSince[s.ID] = since
		}
	}
}

// release ends the wishes of this process, and reconciles the limits for the last time. cause is why the
// operation ends.
func (lr *limitRunner) release(ctx context.Context, cause error) {
	if !lr.mayWrite() {
		return
	}

	// Even without known limits, another process may have stored a pause since the last reconciliation. That
	// possibility does not justify a wait for an unreachable PD.
	hasKnownLimits := lr.controller.State() != nil && !lr.isIdle()
	if !hasKnownLimits && failure.KindOf(cause) == failure.Unreachable {
		return
	}

	// An interrupt does not shorten the restoring of known limits. A second interrupt kills the process.
	if hasKnownLimits {
		ctx = context.WithoutCancel(ctx)

		notice := time.AfterFunc(cleanupNoticeDelay, func() { lr.shared.env.Notef("restoring the store limits; to abort that, press Ctrl-C again") })
		defer notice.Stop()
	}

	ctx, end := CleanupContext(ctx)
	defer end()

	speed := lr.state().Speed()

	if err := lr.controller.Release(ctx); err != nil && !lr.isIdle() {
		lr.shared.warnOnce("%s", describeLimitError(err))
	} else if speed.IsAboveDefault() && speed.ID == lr.ownWishes().ID {
		lr.shared.config.Frontend.Report(SpeedChanged{Times: 1, Why: "this command is exiting"})
	}

	lr.mu.Lock()
	defer lr.mu.Unlock()

	lr.reportOverridesLocked(lr.state().Statuses(), false)
	lr.reportUnfollowedLocked()
}

// reportUnfollowedLocked reports the pauses of stores that no process follows once this one exits.
func (lr *limitRunner) reportUnfollowedLocked() {
	s := lr.state()

	for _, id := range lists.Without(lr.own.Stores, s.IsFollowed) {
		if status, _ := s.StatusOf(id); status.Effect == limits.InForce {
			lr.shared.env.Remarkf("the pause continues without ebb, and can delay repairs until %s", s.DescribeExpiry(id))
		}
	}
}

// IsPaused reports whether the pause of a store is in force. It stays in force after this process.
func (r *Reconciler) IsPaused(s Store) bool {
	status, _ := r.shared.limits.state().StatusOf(s.ID)
	return status.Effect == limits.InForce
}
