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

// maxUnmetTime is how long a pause, a window or a rate may be out of force before a person has to know.
const maxUnmetTime = 3 * time.Minute

// limitRunner runs the controller of the store limits from the approval of an operation to its end, and reports
// what becomes of them. It waits for no task and no lock, because a repair can depend on it.
type limitRunner struct {
	r          *Reconciler
	controller *limits.Controller
	// stop is nil unless the runner is running. hasRun is set once it has ended.
	stop   func()
	hasRun bool
	// progress is the result of Reconciler.progress at the last call of Pass.Limits, or -1.
	progress int

	mu sync.Mutex
	// own are the wishes of this process.
	own limits.ProcessWishes
	// isRepairing is set while limits yield to a repair that was reported.
	isRepairing bool
	// unmetSince has the stores whose schedule is not in force. The time is zero once that was reported.
	unmetSince map[cluster.StoreID]time.Time
}

func newLimitRunner(r *Reconciler) *limitRunner {
	config := r.session.LimitsConfig()
	config.Warn, config.OnlyLifts = r.warnOnce, r.config.Limits == LiftsLimits

	return &limitRunner{r: r, controller: limits.NewController(config)}
}

// start has no effect if the runner is running.
func (lr *limitRunner) start(ctx context.Context) {
	if lr.stop != nil || !lr.mayWrite() {
		return
	}

	lr.progress = -1
	lr.stop = lr.r.env.Every(ctx, limits.Interval, func(ctx context.Context) {
		lr.report(ctx, lr.controller.Reconcile(ctx))
		lr.r.audit.keepRunning(ctx) // other processes discard the wishes of a process that is not marked as running
	})
}

func (lr *limitRunner) mayWrite() bool {
	return lr.r.config.Limits != LeavesLimits && !lr.r.config.DryRun
}

func (lr *limitRunner) state() *limits.State { return cmp.Or(lr.controller.State(), new(limits.State)) }

// isIdle reports whether the last reconciliation has found neither a wish nor a limit.
func (lr *limitRunner) isIdle() bool { return lr.controller.State() != nil && lr.state().IsEmpty() }

// Limits returns the state of ebb's store limits. The state is at most a few seconds old, and is refreshed whenever
// a store has changed its phase. It must be called in the foreground.
func (p *Pass) Limits(ctx context.Context) *limits.State {
	lr := p.r.limits

	if progress := p.r.progress(); lr.stop != nil && progress != lr.progress {
		lr.progress = progress
		lr.report(ctx, lr.controller.Reconcile(ctx))
	}

	return lr.state()
}

// RefreshLimits makes the next call of [Pass.Limits] read the cluster again.
func (p *Pass) RefreshLimits() { p.r.limits.progress = -1 }

// Wish changes the store limits that this process wants until the operation ends. It drops a speed that is not
// approved. After an error, which is reported as a warning, the wish is applied as soon as possible.
func (p *Pass) Wish(ctx context.Context, edit func(*limits.ProcessWishes)) error {
	r, lr := p.r, p.r.limits

	// The wishes last as long as the audit log shows this process as running.
	err := r.audit.begin(ctx, r.op.Name, r.op.AuditTarget, r.Stores(), r.jobID())
	if err == nil {
		id, mayTune := r.audit.id(), p.Spec().Speed != job.DefaultSpeed

		err = lr.controller.Wish(ctx, func(run *limits.ProcessWishes) {
			run.ID, run.Actor = id, r.env.Actor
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
		lr.report(ctx, err)
	}

	return err
}

// LimitController returns the controller of the store limits, for the steps of a plan.
func (r *Reconciler) LimitController() *limits.Controller { return r.limits.controller }

// LimitController returns the controller of the store limits, for the steps of a plan.
func (p *Pass) LimitController() *limits.Controller { return p.r.limits.controller }

// noteLimits adds the state of the lowered limits to the first plan of a command, whose approval starts the runner.
func (r *Reconciler) noteLimits(ctx context.Context, sess *session.Session, c *Confirmation) {
	plan := c.Plan
	startsRunner := r.config.Limits == ReconcilesLimits && !r.IsApproved()
	isAboutLimits := plan.Command == change.OpResume // the notes would repeat the plan

	if !startsRunner || isAboutLimits || sess.Snap == nil || plan.Err() != nil {
		return
	}

	plan.LimitNotes = sess.Limits(ctx, sess.Snap).Without(c.Replaces).Forecast(c.Leaving)
}

// report describes the latest reconciliation, which has ended with err.
func (lr *limitRunner) report(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}

	var problem string

	if err != nil && !lr.isIdle() {
		problem = describeLimitError(err)
		lr.r.warnOnce(problem + "; retrying")
	}

	lr.mu.Lock()
	defer lr.mu.Unlock()

	statuses := lr.state().Statuses()
	lr.reportOverrides(statuses, err == nil)
	lr.reportUnmet(statuses, problem)
}

func describeLimitError(err error) string {
	first, _, _ := strings.Cut(err.Error(), "\n")
	return "could not update the store limits: " + first
}

// reportOverrides reports why limits are overridden. isCurrent is false if the statuses can be outdated.
func (lr *limitRunner) reportOverrides(statuses []limits.Status, isCurrent bool) {
	i := slices.IndexFunc(statuses, func(s limits.Status) bool { return s.YieldsTo == limits.ForRepair })

	switch {
	case i >= 0 && !lr.isRepairing:
		lr.isRepairing = true
		lr.r.env.Warnf("%s, so ebb is restoring all lowered store limits to allow repairs", statuses[i].Reason)
	case i < 0 && lr.isRepairing && isCurrent:
		lr.isRepairing = false

		if len(statuses) > 0 { // otherwise the controller has not checked for repairs
			lr.r.env.Progressf("no Region needs repair anymore")
		}
	}

	for _, s := range statuses {
		yieldsToOtherStore := s.YieldsTo == limits.ForLowSpace || s.YieldsTo == limits.ForScaleIn
		if s.Effect == limits.Overridden && yieldsToOtherStore {
			lr.r.env.ProgressOnce(s.String())
		}
	}
}

// reportUnmet reports the stores of the operation whose schedule has been out of force for too long. problem is
// why the limits cannot be renewed, or "".
func (lr *limitRunner) reportUnmet(statuses []limits.Status, problem string) {
	now, before := lr.r.env.Now(), lr.unmetSince
	lr.unmetSince = make(map[cluster.StoreID]time.Time)

	for _, status := range statuses {
		isMet := status.Effect == limits.InForce && problem == ""
		if isMet || status.Cause == limits.Cordoned {
			continue
		}

		for _, s := range lr.r.Stores().Where(func(s Store) bool { return slices.Contains(status.Stores, s.ID) }) {
			since, ok := before[s.ID]

			switch {
			case !ok:
				since = now
			case !since.IsZero() && now.Sub(since) >= maxUnmetTime:
				since = time.Time{}
				text := fmt.Sprintf("the %s of %s is not in force: %s", status.Cause.Noun(), s, cmp.Or(problem, status.Reason))
				lr.r.config.Frontend.Report(NeedsAttention{Text: text})
			}

			lr.unmetSince[s.ID] = since
		}
	}
}

// release ends the wishes of this process, and reconciles the limits for the last time. cause is why the
// operation ends.
func (lr *limitRunner) release(ctx context.Context, cause error) {
	if lr.stop != nil {
		lr.stop()
	}

	lr.stop, lr.hasRun = nil, true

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

		notice := time.AfterFunc(cleanupNoticeDelay, func() { lr.r.env.Notef("restoring the store limits; to abort that, press Ctrl-C again") })
		defer notice.Stop()
	}

	ctx, end := CleanupContext(ctx)
	defer end()

	speed := lr.state().Speed()

	if err := lr.controller.Release(ctx); err != nil && !lr.isIdle() {
		lr.r.warnOnce(describeLimitError(err))
	} else if speed.IsAboveDefault() && speed.ID == lr.own.ID {
		lr.r.config.Frontend.Report(SpeedChanged{Times: 1, Why: "this command is exiting"})
	}

	lr.reportOverrides(lr.state().Statuses(), false)
	lr.reportUnfollowed()
}

// reportUnfollowed reports the pauses and windows of stores that no process follows once this one exits.
func (lr *limitRunner) reportUnfollowed() {
	s := lr.state()

	for _, id := range lists.Without(lr.own.Stores, s.IsFollowed) {
		status, _ := s.StatusOf(id)

		switch {
		case status.Cause == limits.Paused && status.Effect == limits.InForce:
			lr.r.env.Remarkf("the pause continues without ebb, and can delay repairs until %s", s.DescribeExpiry(id))
		case status.YieldsTo == limits.NoProcess && status.Effect == limits.Overridden:
			lr.r.env.Remarkf("no window or rate limit applies without ebb, so PD now migrates at the configured speed")
		}
	}
}

// IsPaused reports whether a limit keeps the Regions of a store from leaving, and stays in force after this process: a
// pause, or a closed window that another process applies.
func (r *Reconciler) IsPaused(s Store) bool {
	status, _ := r.limits.state().StatusOf(s.ID)
	isWindowOfOthers := status.Cause == limits.WindowClosed && !slices.Contains(r.limits.own.Stores, s.ID)

	return status.Effect == limits.InForce && (status.Cause == limits.Paused || isWindowOfOthers)
}
