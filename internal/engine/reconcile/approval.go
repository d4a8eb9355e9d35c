package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/x/lists"
)

// approval is what this process may do. Only a confirmation widens it.
type approval struct {
	// operation is the command that was confirmed.
	operation string
	// shown has the steps of all confirmed plans. Only [ProposeAgain] leads to more than one plan.
	shown map[shownStep]bool
	// warnings are the warnings of the last confirmed plan.
	warnings []finding.Key
	spec     job.Spec
	// job is nil if the approval is not stored in PD. Its Spec is not used.
	job *job.Job
	// isNewJob is set if this process has created the job.
	isNewJob bool
	// status is the status that this process last stored, by the name of the store.
	status map[string]job.StoreStatus
}

// keptJobs is how many finished jobs stay in PD.
const keptJobs = 20

// errStoreCancelled stops a change because one of its stores was taken out of the job.
var errStoreCancelled = failure.Cancelled.New("the store was cancelled in the job", "")

// isJobLost reports whether err indicates that PD responds, and no longer has a valid job.
func isJobLost(err error) bool {
	_, isInvalid := errors.AsType[*state.InvalidKeyError](err)
	return isInvalid || errors.Is(err, job.ErrNotFound)
}

func (r *Reconciler) jobID() string {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.approval.job == nil {
		return ""
	}

	return r.approval.job.ID
}

// reason returns the value of --reason, or else the reason of the job that the command continues.
func (r *Reconciler) reason() string {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.config.Reason != "" || r.approval.job == nil {
		return r.config.Reason
	}

	return r.approval.job.Reason
}

// approvedSpec returns a copy of the approval of this process.
func (r *Reconciler) approvedSpec() job.Spec {
	r.mu.Lock()
	defer r.mu.Unlock()

	return r.approval.spec.Clone()
}

// confirm asks for the approval of a plan, and stores it.
func (r *Reconciler) confirm(ctx context.Context, sess *session.Session, c *Confirmation) error {
	c.Plan.View.AfterChanges = r.HasChanged()
	r.noteLimits(ctx, sess, c)

	if r.op.Job != nil {
		c.Plan.Findings = append(c.Plan.Findings, r.describeDecision(r.op.Job)...)
		c.setDigest(sess.Snap.ClusterID(), r.op.Name)
	}

	r.logFindings(ctx, "confirmation", c.Plan.Findings)

	err := r.config.Frontend.Confirm(ctx, c)
	r.log.InfoContext(ctx, "confirmation", "operation", c.Plan.Command, "interactive", r.config.Interactive, "error", err)

	if refused := r.checkDigest(c.Plan.Digest); refused != nil {
		return refused
	}

	if later := c.LaterRefusal; later != nil && errors.Is(err, ErrDryRun) {
		return r.addRiskHint(failure.Refused.New("a queued store cannot start: "+reasonOf(later), remediationOf(later)), later)
	}

	if err != nil {
		return err
	}

	if c.OnApproved != nil {
		if err := c.OnApproved(ctx); err != nil {
			return err
		}
	}

	if err := r.storeApproval(ctx, sess, c); err != nil {
		return fmt.Errorf("%s: %w", c.Plan.Command, r.audit.noteUnchanged(err))
	}

	r.markApproved(ctx)

	return nil
}

// setDigest sets the digest of a plan that is not refused.
func (c *Confirmation) setDigest(clusterID uint64, operation string) {
	if c.Plan.Err() != nil {
		return
	}

	terms := c.Terms
	if !c.HasStarted {
		terms = slices.Concat(terms, lists.Map(warningsOf(c.Plan), func(k finding.Key) string { return fmt.Sprint(k) }))
	}

	c.Plan.Digest = c.Spec.Digest(clusterID, operation, terms)
}

// checkDigest returns an error if --digest does not match the digest of a plan, or if the plan needs that flag.
func (r *Reconciler) checkDigest(digest string) error {
	if digest == "" {
		return nil
	}

	q := r.op.Job
	approve := "to approve this plan: " + r.config.SameCommand(nil, advice.Yes, advice.Digest(digest))
	isReviewed := r.config.Interactive || r.config.Digest != ""

	switch {
	case r.config.Digest != "" && r.config.Digest != digest:
		return failure.Refused.New("the digest does not match the plan", "to review the plan: "+r.config.SameCommand(nil, advice.DryRun))
	case r.IsDryRun():
		r.approvalHint = approve
	case q.Resumed != nil && !q.isVerified && !isReviewed:
		return failure.Refused.New("job "+q.Resumed.ID+" was not approved in this form on this machine", approve)
	}

	return nil
}

// storeApproval makes a confirmed plan the approval of this process, and records it in PD and on this machine.
func (r *Reconciler) storeApproval(ctx context.Context, sess *session.Session, c *Confirmation) error {
	q, a := r.op.Job, &r.approval // no background task runs during a confirmation
	a.addShown(c.Plan)
	a.spec = c.Spec.Clone()

	if q == nil {
		return nil
	}

	r.jobs = storageOf(sess)

	if q.isVerified { // the plan omits the directories of an unreachable host, so the verified spec is used instead
		a.job, a.spec = q.Resumed, q.Resumed.Spec.Clone()
		return r.beginJob(ctx)
	}

	if r.op.Name == change.OpForceRemove {
		for i := range a.spec.Stores {
			a.spec.Stores[i].ApprovedAt = sess.Now().UTC().Truncate(time.Second)
		}
	}

	if q.Resumed == nil {
		if err := r.protectFiles(ctx, sess, q.Command.Stores); err != nil {
			return err
		}
	}

	if !c.Plan.NeedsApproval() {
		return nil
	}

	stored, err := r.storeJob(ctx, q)
	if err != nil {
		return err
	}

	a.job = stored
	r.logLocalError(LocalApprovals(&r.env).Extend(a.job, &a.spec))

	return r.beginJob(ctx)
}

// storeJob creates the job, or adds the approval of this process to the job that it repeats.
func (r *Reconciler) storeJob(ctx context.Context, q *JobRequest) (*job.Job, error) {
	a := &r.approval

	if err := r.jobs.AddToHistory(ctx, &a.spec); err != nil {
		return nil, err
	}

	if q.Resumed != nil { // ebb resume adds nothing
		return q.Resumed, nil
	}

	if repeated := q.Decision.Job; repeated != nil {
		return repeated, r.jobs.Update(ctx, repeated.ID, func(stored *job.Job) {
			stored.Spec.Extend(&a.spec)
			stored.Reason = cmp.Or(r.config.Reason, stored.Reason)
		})
	}

	j := job.New(r.jobs.ClusterID, r.op.Name, r.env.Actor, r.session.Now())
	j.Reason, j.Spec = r.config.Reason, a.spec

	if err := r.jobs.Create(ctx, j); err != nil {
		return nil, err
	}

	a.isNewJob = true
	r.deleteOldJobs(ctx)

	return j, nil
}

// beginJob marks the job as run by this process.
func (r *Reconciler) beginJob(ctx context.Context) error {
	if err := r.audit.begin(ctx, r.op.Name, r.op.AuditTarget, r.Stores(), r.jobID()); err != nil {
		return err
	}

	r.log.InfoContext(ctx, "job", "id", r.jobID(), "spec", r.approval.spec)

	return nil
}

func (r *Reconciler) logLocalError(err error) {
	if err != nil {
		r.log.Warn("save the approval on this machine", "error", err) // ebb resume then asks again
	}
}

// deleteOldJobs deletes the oldest finished jobs, and the protections of stores that no longer exist. A job stays
// while one of its stores is leaving, because the job may have overridden its cancellation.
func (r *Reconciler) deleteOldJobs(ctx context.Context) {
	jobs := r.op.Job.Jobs
	finished := lists.Where(jobs.All, func(j *job.Job) bool { return len(jobs.Remaining(j)) == 0 })
	isLeaving := func(s job.StoreSpec) bool { return !jobs.Stores[s.ID].Gone() && jobs.Stores[s.ID].Leaving() }

	for _, j := range finished[:max(0, len(finished)-keptJobs)] {
		if !slices.ContainsFunc(j.Spec.Stores, isLeaving) {
			r.deleteJob(ctx, j)
		}
	}

	for _, p := range lists.Where(jobs.Protections, job.Protection.IsReadable) {
		store := p.Store.Spec()
		isListed := slices.ContainsFunc(jobs.All, func(j *job.Job) bool { return j.Spec.Store(store.ID, store.Node) != nil })
		hasData := jobs.Hosts.Of(store.ID).Instance != nil

		if !isListed && !hasData && jobs.Stores[store.ID] == nil && jobs.IsRemoved(store) {
			_ = r.jobs.DeleteProtection(ctx, p) // the next job tries again
		}
	}
}

func (r *Reconciler) deleteJob(ctx context.Context, j *job.Job) {
	if err := errors.Join(r.jobs.Delete(ctx, j), LocalApprovals(&r.env).Delete(j)); err != nil {
		r.log.WarnContext(ctx, "delete job", "id", j.ID, "error", err) // it stays listed
	}
}

// compareWithJob reads the job, narrows the approval with it, and drops the stores that it no longer covers.
func (r *Reconciler) compareWithJob(ctx context.Context) error {
	id := r.jobID()
	if id == "" {
		return nil
	}

	stored, protections, err := r.jobs.Get(ctx, id)
	if isJobLost(err) {
		return failure.WithHint(fmt.Errorf("%w; ebb cannot continue without the approved job", err),
			"unless PD was restored from an older backup, find out who changed the key, and delete it if it is invalid; then run the command again")
	}

	if err != nil {
		return err
	}

	narrowed, cancelled := r.narrow(stored, protections)
	if narrowed { // otherwise someone could store the earlier job in PD again, and ebb resume would trust it
		r.logLocalError(LocalApprovals(&r.env).Update(stored, func(local *job.Job) { local.Spec = local.Spec.Narrow(&stored.Spec) }))
	}

	for _, entry := range cancelled {
		r.env.Warnf("%s cancelled %s; the job continues without it", entry.Cancellation().Who(), &entry)
	}

	return nil
}

// narrow applies a stored job to the approval and to the stores. It reports whether the approval has
// changed, and returns the queued stores that were cancelled.
func (r *Reconciler) narrow(stored *job.Job, protections job.Protections) (narrowed bool, cancelled []job.StoreSpec) {
	r.mu.Lock()
	defer r.mu.Unlock()

	before := r.approval.spec
	r.approval.spec = before.Narrow(&stored.Spec)
	protections.Apply(&r.approval.spec) // an override that was added to the job does not apply to this process

	for i := range r.stores {
		s := &r.stores[i]
		if !r.isUnfinished(*s) {
			continue
		}

		switch entry := s.In(&r.approval.spec); {
		case entry == nil || !entry.Target.HasReached(r.op.Target):
			r.failLocked(s, fmt.Errorf("job %s was modified and no longer includes the store", stored.ID))

		case !entry.IsCancelled():
			if blockers := r.op.Job.Command.Blockers(entry, s.knownPhase()); len(blockers) > 0 {
				s.Err, s.isDropped = newProtectedError(blockers), true
			}

		// In the remaining cases, the store was cancelled.
		case s.Phase == job.Offline: // the monitor follows it until it is either Up or Tombstone
			s.isCancelled = true
			r.cancelQueueLocked(entry)

		case s.isUnstarted() && !entry.StopsQueue() && r.op.SkipsCancelled:
			s.isCancelled, s.isDropped = true, true
			cancelled = append(cancelled, *entry)

		default:
			r.haltLocked(s, r.cancelledError(entry))
		}
	}

	// The loop misses a store of the job that was cancelled before this process started.
	if stopper := stored.Spec.QueueStopper(); stopper != nil && !r.op.Job.Command.IsRepair {
		r.cancelQueueLocked(stopper)
	}

	return !r.approval.spec.Covers(&before), cancelled
}

// cancelQueueLocked drops the queued stores because stopper was cancelled. If there are any, the operation will fail.
func (r *Reconciler) cancelQueueLocked(stopper *job.StoreSpec) {
	hadQueue := r.stopQueueLocked()
	if hadQueue && r.finalErr == nil {
		r.finalErr = r.cancelledError(stopper)
	}
}

// cancelledError reports the cancellation that stops a job. r.mu must be held.
func (r *Reconciler) cancelledError(stopper *job.StoreSpec) error {
	rest := r.stores.Where(func(s Store) bool {
		entry := s.In(&r.approval.spec)
		return entry != nil && s.knownPhase() == job.Pending && entry.Protections.Find(job.Protection.IsCancellation) == nil
	})
	stopped := r.newStoppedError(stopper, session.NodeNames(rest.Nodes()))

	return stopped.kind.New(stopped.reason, stopped.hint)
}

// haltLocked implements [Pass.Halt] for one store.
func (r *Reconciler) haltLocked(s *Store, err error) {
	r.log.Warn("halted", "store", s.String(), "error", err)

	isCancellation := failure.KindOf(err) == failure.Cancelled
	s.isCancelled = s.isCancelled || isCancellation
	s.isDropped = true
	r.stopQueueLocked()

	// A cancellation must not hide the reason of an earlier halt.
	if !isCancellation || !r.isHalted() {
		r.finalErr = err
	}
}

// isHalted reports whether the operation as a whole was stopped. The failure of single stores does not count.
func (r *Reconciler) isHalted() bool {
	return r.finalErr != nil && !errors.Is(r.finalErr, errStoresFailed)
}

// stopQueueLocked drops the stores that have not started to leave, and reports whether there were any.
func (r *Reconciler) stopQueueLocked() (dropped bool) {
	for i := range r.stores {
		if s := &r.stores[i]; s.isQueued() && !s.isDropped {
			s.isDropped, dropped = true, true
		}
	}

	return dropped
}

// checkCovered reads the job, and returns an error unless the approval still covers all the stores.
func (r *Reconciler) checkCovered(ctx context.Context, stores Stores) error {
	if err := r.compareWithJob(ctx); err != nil {
		return err
	}

	all := r.Stores()

	for _, s := range stores {
		if now := all[s.index]; now.isDropped || now.isCancelled {
			return fmt.Errorf("%s: %w", s, errStoreCancelled)
		}
	}

	return nil
}

// checkStepCovered reads the job, and returns an error unless the approval covers a step.
func (r *Reconciler) checkStepCovered(ctx context.Context, step *change.Step) error {
	if rules[step.Kind].covers != nil {
		changed := r.Stores().Where(func(s Store) bool {
			return slices.ContainsFunc(refsOf(step), func(ref storeRef) bool { return ref.is(s) })
		})

		if err := r.checkCovered(ctx, changed); err != nil {
			return err
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.approval.covers(step, r.stores) {
		return errNotCovered
	}

	return nil
}

// saveStatus stores the phase and the error of each store, if they have changed. A failure is only
// logged: progress follows from the cluster, and the next pass retries.
func (r *Reconciler) saveStatus(ctx context.Context) {
	id, stores := r.jobID(), r.Stores()
	if id == "" {
		return
	}

	status := make(map[string]job.StoreStatus)

	for _, s := range stores {
		status[s.String()] = statusOf(s)
	}

	isInitial := r.approval.status == nil && !slices.ContainsFunc(stores, hasStatus)
	if isInitial || maps.Equal(status, r.approval.status) {
		return
	}

	now := r.session.Now().UTC().Truncate(time.Second)
	own := r.approvedSpec()

	err := r.jobs.Update(ctx, id, func(stored *job.Job) {
		for _, s := range stores {
			if entry := s.In(&stored.Spec); entry != nil && s.In(&own) != nil {
				setStatus(stored, entry, statusOf(s), now)
			}
		}
	})

	for _, s := range stores {
		hasReturned := s.isCancelled && s.Phase != job.Pending
		if entry := s.In(&own); hasReturned && entry != nil && !entry.IsCancelled() {
			err = errors.Join(err, r.jobs.SaveConflict(ctx, entry, now)) // another tool has set it Up
		}
	}

	if err != nil {
		r.log.WarnContext(ctx, "save the status of the job", "error", err)
		return
	}

	r.approval.status = status
}

func hasStatus(s Store) bool { return statusOf(s) != job.StoreStatus{} }

func statusOf(s Store) job.StoreStatus {
	switch {
	case s.leftover != "":
		return job.StoreStatus{Phase: job.Tombstone, Error: s.leftover}
	case s.isCancelled:
		return job.StoreStatus{Phase: s.Phase, Error: "cancelled"}
	case s.Err != nil:
		return job.StoreStatus{Phase: s.Phase, Error: fmt.Sprintf("%.300s", reasonOf(s.Err))}
	}

	return job.StoreStatus{Phase: s.Phase}
}

func setStatus(stored *job.Job, entry *job.StoreSpec, status job.StoreStatus, now time.Time) {
	status.Since = now
	if before := stored.Status.Stores[entry.Key()]; before.Phase.HasReached(status.Phase) { // another process can have come further
		status.Phase, status.Since = before.Phase, before.Since
	}

	stored.SetStatus(entry, status)
}

// closeJob stores the last status. It deletes a new job that has failed before its first change, because
// the command then reports that nothing was changed.
func (r *Reconciler) closeJob(ctx context.Context, cause error) {
	a := &r.approval

	hasFailed := cause != nil && failure.KindOf(cause) != failure.InProgress
	isWorthResuming := r.HasChanged() || r.op.Unattended

	if a.isNewJob && hasFailed && !isWorthResuming {
		r.deleteJob(ctx, a.job)
		return
	}

	r.saveStatus(ctx)
}
