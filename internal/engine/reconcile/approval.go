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
	// operation has the traits of the command that was confirmed.
	operation change.Traits
	// shown has the steps of all confirmed plans. Only [ProposeAgain] leads to more than one plan.
	shown map[shownStep]bool
	// warnings are the warnings of the last confirmed plan.
	warnings []finding.Key
	spec     job.Spec
	// job is nil if the approval is not stored in PD. Its Spec is not used. storage has it.
	job     *job.Job
	storage job.Storage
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

// storedJob returns the ID of the job, and where it is stored. The ID is "" if the approval is not stored in PD.
func (l *ledger) storedJob() (string, job.Storage) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.approval.job == nil {
		return "", job.Storage{}
	}

	return l.approval.job.ID, l.approval.storage
}

// beginAudit writes the entry of the command in the audit log, unless it exists.
func (l *ledger) beginAudit(ctx context.Context, command string) error {
	id, _ := l.storedJob()
	return l.shared.audit.begin(ctx, command, l.op.AuditTarget, l.allStores(), id)
}

// reason returns the value of --reason, or else the reason of the job that the command continues.
func (l *ledger) reason() string {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.shared.config.Reason != "" || l.approval.job == nil {
		return l.shared.config.Reason
	}

	return l.approval.job.Reason
}

// approvedSpec returns a copy of the approval of this process.
func (l *ledger) approvedSpec() job.Spec {
	return read(l, func() job.Spec { return l.approval.spec.Clone() })
}

// confirm asks for the approval of a plan, and stores it.
func (r *Reconciler) confirm(ctx context.Context, sess *session.Session, c *Confirmation) error {
	c.Plan.View.AfterChanges = r.HasChanged()
	r.noteLimits(ctx, sess, c)

	if r.ledger.op.Job != nil {
		c.Plan.Findings = append(c.Plan.Findings, r.advisor.describeDecision(r.ledger.op.Job)...)
		c.setDigest(sess.Snap.ClusterID(), r.ledger.op.Name)
	}

	r.shared.logFindings(ctx, "confirmation", c.Plan.Findings)

	err := r.shared.config.Frontend.Confirm(ctx, c)
	r.env.Log.InfoContext(ctx, "confirmation", "operation", c.Plan.Command, "interactive", r.shared.config.Interactive, "error", err)

	if refused := r.checkDigest(c.Plan.Digest); refused != nil {
		return refused
	}

	if later := c.LaterRefusal; later != nil && errors.Is(err, ErrDryRun) {
		return r.newReport().addRiskHint(failure.Refused.New("a queued store cannot start: "+reasonOf(later), "%v", remediationOf(later)), later)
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
		return fmt.Errorf("%s: %w", c.Plan.Command, r.shared.audit.noteUnchanged(err))
	}

	r.markApproved(ctx)

	return nil
}

// setDigest sets the digest of a plan that is not refused.
func (c *Confirmation) setDigest(clusterID uint64, operation string) {
	if c.Plan.Err() != nil {
		return
	}

	var terms []string
	if !c.HasStarted {
		terms = lists.Map(warningsOf(c.Plan), func(k finding.Key) string { return fmt.Sprint(k) })
	}

	c.Plan.Digest = c.Spec.Digest(clusterID, operation, terms)
}

// checkDigest returns an error if --digest does not match the digest of a plan, or if the plan needs that flag.
func (r *Reconciler) checkDigest(digest string) error {
	if digest == "" {
		return nil
	}

	q := r.ledger.op.Job
	approve := advice.New("to approve this plan: %v", r.shared.config.SameCommand(nil, advice.Yes, advice.Digest(digest)))
	isReviewed := r.shared.config.Interactive || r.shared.config.Digest != ""

	switch {
	case r.shared.config.Digest != "" && r.shared.config.Digest != digest:
		return failure.Refused.New("the digest does not match the plan", "to review the plan: %v", r.shared.config.SameCommand(nil, advice.DryRun))
	case r.IsDryRun():
		r.approvalHint = approve
	case q.Resumed != nil && !q.isVerified && !isReviewed:
		return failure.Refused.New("job "+q.Resumed.ID+" was not approved in this form on this machine", "%v", approve)
	}

	return nil
}

// storeApproval makes a confirmed plan the approval of this process, and records it in PD and on this machine.
func (r *Reconciler) storeApproval(ctx context.Context, sess *session.Session, c *Confirmation) error {
	l, q, spec := r.ledger, r.ledger.op.Job, c.Spec.Clone()

	switch {
	case q == nil:
	case q.isVerified: // the plan omits the directories of an unreachable host, so the verified spec is used instead
		spec = q.Resumed.Spec.Clone()
	case q.Command.Traits().Destroys:
		for i := range spec.Stores {
			if planned := sess.Snap.Store(spec.Stores[i].ID); planned != nil {
				spec.Stores[i].LastHeartbeat = planned.LastHeartbeat.UTC()
			}
		}
	}

	l.write(func() {
		l.approval.addShown(c.Plan)
		l.approval.spec = spec.Clone()
	})

	if q == nil {
		return nil
	}

	storage := storageOf(sess)
	if q.isVerified {
		return r.beginJob(ctx, storage, q.Resumed)
	}

	if q.Resumed == nil {
		if err := r.shared.protectFiles(ctx, sess, q.Command.Stores); err != nil {
			return err
		}
	}

	if !c.Plan.NeedsApproval() {
		return nil
	}

	stored, err := r.storeJob(ctx, storage, &spec)
	if err != nil {
		return err
	}

	r.shared.logLocalError(LocalApprovals(r.env).Extend(stored, &spec))

	return r.beginJob(ctx, storage, stored)
}

// storeJob creates the job, or adds the approval of this process to the job that it repeats.
func (r *Reconciler) storeJob(ctx context.Context, storage job.Storage, spec *job.Spec) (*job.Job, error) {
	q := r.ledger.op.Job

	if err := storage.AddToHistory(ctx, spec); err != nil {
		return nil, err
	}

	if q.Resumed != nil { // ebb resume adds nothing
		return q.Resumed, nil
	}

	if repeated := q.Decision.Job; repeated != nil {
		return repeated, storage.Update(ctx, repeated.ID, func(stored *job.Job) {
			stored.Spec.Extend(spec)
			stored.Reason = cmp.Or(r.shared.config.Reason, stored.Reason)
		})
	}

	j := job.New(storage.ClusterID, r.ledger.op.Name, r.env.Actor, r.session.Now())
	j.Reason, j.Spec = r.shared.config.Reason, *spec

	if err := storage.Create(ctx, j); err != nil {
		return nil, err
	}

	r.run.newJob = j
	r.deleteOldJobs(ctx, storage)

	return j, nil
}

// beginJob marks a job as run by this process.
func (r *Reconciler) beginJob(ctx context.Context, storage job.Storage, j *job.Job) error {
	l := r.ledger
	l.write(func() { l.approval.job, l.approval.storage = j, storage })

	if err := l.beginAudit(ctx, l.op.Name); err != nil {
		return err
	}

	r.env.Log.InfoContext(ctx, "job", "id", j.ID, "spec", l.approvedSpec())

	return nil
}

func (sh *shared) logLocalError(err error) {
	if err != nil {
		sh.env.Log.Warn("save the approval on this machine", "error", err) // ebb resume then asks again
	}
}

// deleteOldJobs deletes the oldest finished jobs, and the protections of stores that no longer exist. A job stays
// while one of its stores is leaving, because the job may have overridden its cancellation.
func (r *Reconciler) deleteOldJobs(ctx context.Context, storage job.Storage) {
	jobs := r.ledger.op.Job.Jobs
	finished := lists.Where(jobs.All, func(j *job.Job) bool { return len(jobs.Remaining(j)) == 0 })
	isLeaving := func(s job.StoreSpec) bool { return !jobs.Stores[s.ID].Gone() && jobs.Stores[s.ID].Leaving() }

	for _, j := range finished[:max(0, len(finished)-keptJobs)] {
		if !slices.ContainsFunc(j.Spec.Stores, isLeaving) {
			r.deleteJob(ctx, storage, j)
		}
	}

	for _, p := range lists.Where(jobs.Protections, job.Protection.IsReadable) {
		store := p.Store.Spec()
		isListed := slices.ContainsFunc(jobs.All, func(j *job.Job) bool { return j.Spec.Store(store.ID, store.Node) != nil })
		hasData := jobs.Hosts.Of(store.ID).Instance != nil

		if !isListed && !hasData && jobs.Stores[store.ID] == nil && jobs.IsRemoved(store) {
			_ = storage.DeleteProtection(ctx, p) // the next job tries again
		}
	}
}

func (r *Reconciler) deleteJob(ctx context.Context, storage job.Storage, j *job.Job) {
	if err := errors.Join(storage.Delete(ctx, j), LocalApprovals(r.env).Delete(j)); err != nil {
		r.env.Log.WarnContext(ctx, "delete job", "id", j.ID, "error", err) // it stays listed
	}
}

// compareWithJob reads the job, narrows the approval with it, and drops the stores that it no longer covers.
func (l *ledger) compareWithJob(ctx context.Context) error {
	id, storage := l.storedJob()
	if id == "" {
		return nil
	}

	stored, protections, err := storage.Get(ctx, id)
	if isJobLost(err) {
		return failure.WithHint(fmt.Errorf("%w; ebb cannot continue without the approved job", err),
			"unless PD was restored from an older backup, find out who changed the key, and delete it if it is invalid; then run the command again")
	}

	if err != nil {
		return err
	}

	narrowed, cancelled := l.narrow(stored, protections)
	if narrowed { // otherwise someone could store the earlier job in PD again, and ebb resume would trust it
		l.shared.logLocalError(LocalApprovals(l.shared.env).Update(stored, func(local *job.Job) { local.Spec = local.Spec.Narrow(&stored.Spec) }))
	}

	for _, entry := range cancelled {
		l.shared.env.Warnf("%s cancelled %s; the job continues without it", entry.Cancellation().Who(), &entry)
	}

	return nil
}

// narrow applies a stored job to the approval and to the stores. It reports whether the approval has
// changed, and returns the queued stores that were cancelled.
func (l *ledger) narrow(stored *job.Job, protections job.Protections) (narrowed bool, cancelled []job.StoreSpec) {
	l.mu.Lock()
	defer l.mu.Unlock()

	before := l.approval.spec
	l.approval.spec = before.Narrow(&stored.Spec)
	protections.Apply(&l.approval.spec) // an override that was added to the job does not apply to this process

	for i := range l.stores {
		s := &l.stores[i]
		if !l.isUnfinished(*s) {
			continue
		}

		switch entry := s.In(&l.approval.spec); {
		case entry == nil || !entry.Target.HasReached(l.op.Target):
			l.failLocked(s, fmt.Errorf("job %s was modified and no longer includes the store", stored.ID))

		case !entry.IsCancelled():
			if blockers := l.op.Job.Command.Blockers(entry, s.knownPhase()); len(blockers) > 0 {
				s.Err, s.isDropped = newProtectedError(blockers), true
			}

		// In the remaining cases, the store was cancelled.
		case s.Phase == job.Offline: // the monitor follows it until it is either Up or Tombstone
			s.isCancelled = true
			l.cancelQueueLocked(entry)

		case s.isUnstarted() && !entry.StopsQueue() && l.op.SkipsCancelled:
			s.isCancelled, s.isDropped = true, true
			cancelled = append(cancelled, *entry)

		default:
			l.haltLocked(s, l.cancelledErrorLocked(entry))
		}
	}

	// The loop misses a store of the job that was cancelled before this process started.
	if stopper := stored.Spec.QueueStopper(); stopper != nil && !l.op.Job.Command.RemovesDeadStores {
		l.cancelQueueLocked(stopper)
	}

	return !l.approval.spec.Covers(&before), cancelled
}

// checkCovered reads the job, and returns an error unless the approval still covers all the stores.
func (l *ledger) checkCovered(ctx context.Context, stores Stores) error {
	if err := l.compareWithJob(ctx); err != nil {
		return err
	}

	all := l.allStores()

	for _, s := range stores {
		if now := all[s.index]; now.isDropped || now.isCancelled {
			return fmt.Errorf("%s: %w", s, errStoreCancelled)
		}
	}

	return nil
}

// checkStepCovered reads the job, and returns an error unless the approval covers a step.
func (l *ledger) checkStepCovered(ctx context.Context, step *change.Step) error {
	if rules[step.Kind].covers != nil {
		changed := l.allStores().Where(func(s Store) bool {
			return slices.ContainsFunc(refsOf(step), func(ref storeRef) bool { return ref.is(s) })
		})

		if err := l.checkCovered(ctx, changed); err != nil {
			return err
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	if !l.approval.covers(step, l.stores) {
		return errNotCovered
	}

	return nil
}

// saveStatus stores the phase and the error of each store, if they have changed. A failure is only
// logged: progress follows from the cluster, and the next pass retries.
func (r *Reconciler) saveStatus(ctx context.Context) {
	id, storage := r.ledger.storedJob()
	if id == "" {
		return
	}

	stores := r.Stores()
	status := make(map[string]job.StoreStatus)

	for _, s := range stores {
		status[s.String()] = statusOf(s)
	}

	isInitial := r.run.savedStatus == nil && !slices.ContainsFunc(stores, hasStatus)
	if isInitial || maps.Equal(status, r.run.savedStatus) {
		return
	}

	now := r.session.Now().UTC().Truncate(time.Second)
	own := r.ledger.approvedSpec()

	err := storage.Update(ctx, id, func(stored *job.Job) {
		for _, s := range stores {
			if entry := s.In(&stored.Spec); entry != nil && s.In(&own) != nil {
				setStatus(stored, entry, statusOf(s), now)
			}
		}
	})

	for _, s := range stores {
		hasReturned := s.isCancelled && s.Phase != job.Pending
		if entry := s.In(&own); hasReturned && entry != nil && !entry.IsCancelled() {
			err = errors.Join(err, storage.SaveConflict(ctx, entry, now)) // another tool has set it Up
		}
	}

	if err != nil {
		r.env.Log.WarnContext(ctx, "save the status of the job", "error", err)
		return
	}

	r.run.savedStatus = status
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
	hasFailed := cause != nil && failure.KindOf(cause) != failure.InProgress
	isWorthResuming := r.HasChanged() || r.ledger.op.Unattended

	if r.run.newJob != nil && hasFailed && !isWorthResuming {
		_, storage := r.ledger.storedJob()
		r.deleteJob(ctx, storage, r.run.newJob)

		return
	}

	r.saveStatus(ctx)
}
