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
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/x/lists"
)

// approval is the only source of approval in a process. Only a confirmation widens it.
type approval struct {
	// operation is the command of the confirmed plans, and shown has their steps.
	operation string
	shown     map[shownStep]bool
	spec      job.Spec
	// job is nil if the approval is not stored in PD. Its Spec is not used.
	job *job.Job
	// created is set if this process has created the job.
	created bool
	// status is the status that this process last stored, by the key of the store.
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

// approvedJob returns a copy of the job with the spec that this process has approved, or nil if the approval
// is not stored in PD.
func (r *Reconciler) approvedJob() *job.Job {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.approval.job == nil {
		return nil
	}

	approved := *r.approval.job
	approved.Spec = r.approval.spec

	return &approved
}

// confirm asks for the approval of a plan, and stores it.
func (r *Reconciler) confirm(ctx context.Context, sess *session.Session, c *Confirmation) error {
	c.Plan.View.AfterChanges = r.HasChanged()
	r.noteLimits(ctx, sess, c.Plan, c.Leaving)
	r.logFindings(ctx, "confirmation", c.Plan.Findings)

	r.setDigest(sess, c)

	// A digest approves only its own plan. Without a match, only the stores of earlier jobs continue.
	needsMatch := r.config.Digest != "" && r.op.Job != nil && !r.IsDryRun() &&
		(r.round == deciding || r.op.Job.Approved == nil && c.Plan.NeedsApproval())
	if needsMatch && r.digest != r.config.Digest {
		return errDigestMismatch
	}

	c.IsReview = r.round == reviewing

	err := r.config.Frontend.Confirm(ctx, c)
	r.log.InfoContext(ctx, "confirmation", "operation", c.Plan.Command, "interactive", r.config.Interactive, "error", err)

	if err != nil {
		return err
	}

	if c.OnApproved != nil {
		if err := c.OnApproved(ctx); err != nil {
			return err
		}
	}

	if err := r.extendApproval(ctx, sess, c); err != nil {
		return fmt.Errorf("%s: %w", c.Plan.Command, r.audit.noteUnchanged(err))
	}

	r.markApproved(ctx)

	return nil
}

// setDigest computes the digest of a plan that can be approved as a decision.
func (r *Reconciler) setDigest(sess *session.Session, c *Confirmation) {
	if r.digest = ""; r.op.Job == nil || !r.op.Job.IsDecision || c.Plan.Err() != nil {
		return
	}

	spec := r.confirmedSpec(c)
	if c.HasStarted {
		spec.AcceptedWarnings = nil
	}

	r.digest = spec.Digest(sess.Snap.ClusterID(), r.op.Name, append(r.op.Job.liftedStops(), c.Terms...))
	c.Plan.Digest = r.digest
}

// extendApproval adds a confirmed plan to the approval, here and in PD.
func (r *Reconciler) extendApproval(ctx context.Context, sess *session.Session, c *Confirmation) error {
	request, a := r.op.Job, &r.approval // no background task runs during a confirmation
	a.addShown(c.Plan)

	if request != nil && request.Preapproved {
		if a.job == nil {
			r.jobs, a.job, a.spec = storageOf(sess), request.Previous, request.Approved.Clone()
		}

		return r.beginJob(ctx)
	}

	confirmed := r.confirmedSpec(c)
	a.spec = overlay(a.spec, confirmed)

	if confirmed.Cleanup == job.CleanupNever {
		if err := request.Jobs.holdDeletion(ctx, sess, r.Stores(), r.env.Actor+" chose to leave its files, with --cleanup=never"); err != nil {
			return err
		}
	}

	if request == nil || a.job == nil && !c.Plan.NeedsApproval() {
		return nil
	}

	r.jobs = storageOf(sess)

	if err := r.jobs.AddToHistory(ctx, &confirmed); err != nil {
		return err
	}

	if err := r.storeJob(ctx, confirmed); err != nil {
		return err
	}

	if err := r.shareKeepData(ctx, confirmed); err != nil {
		return err
	}

	return r.beginJob(ctx)
}

// confirmedSpec returns the spec that a confirmation approves.
func (r *Reconciler) confirmedSpec(c *Confirmation) job.Spec {
	request, spec := r.op.Job, c.Spec.Clone()

	for _, f := range c.Plan.Findings {
		if isNewWarning(&spec, &f) {
			spec.AcceptedWarnings = append(spec.AcceptedWarnings, f.Key())
		}
	}

	if request == nil {
		return spec
	}

	if request.Approved != nil {
		spec.AcceptedWarnings = request.Approved.AcceptedWarnings
	}

	for i := range spec.Stores {
		s := &spec.Stores[i]

		// A store keeps the ID and the node that it has in the job, also if PD or the topology has dropped it.
		if request.Previous != nil {
			merged := overlay(request.Previous.Spec, spec)
			*s = *merged.Store(s.ID, s.Node)
		}

		// The request has a cancelled store only if this decision, or an earlier one, has seen that cancellation.
		seen := request.Jobs.Cancelled.Of(*s)
		s.Lifts, s.LiftsStop = seen.ID, seen.StopID

		if request.Deletes && (request.IsDecision || !request.Jobs.isHeld(*s)) {
			s.LiftsHold = seen.Hold.ID
		}
	}

	return spec
}

// overlay returns the spec top, together with those stores of base that top does not have.
func overlay(base, top job.Spec) job.Spec {
	result := top.Clone()
	result.Stores = slices.Clone(base.Stores)

	for _, s := range top.Stores {
		result.Put(s)
	}

	return result
}

// storeJob creates the job, or puts a confirmed spec into the job that this process continues.
func (r *Reconciler) storeJob(ctx context.Context, confirmed job.Spec) error {
	request, a := r.op.Job, &r.approval

	if a.job == nil && request.Previous == nil {
		j := job.New(r.jobs.ClusterID, r.op.Name, r.env.Actor, r.session.Now())
		j.Reason = r.config.Reason
		j.Spec = a.spec

		if err := r.jobs.Create(ctx, j); err != nil {
			return err
		}

		a.job, a.created = j, true
		r.saveLocalApproval()
		r.deleteOldJobs(ctx)

		return nil
	}

	seen := cmp.Or(a.job, request.Previous)

	edit := func(stored *job.Job) { completeEntries(stored, confirmed) }
	if request.IsDecision {
		edit = func(stored *job.Job) { r.reapprove(stored, confirmed) }
	}

	if err := r.jobs.Update(ctx, seen.ID, edit); err != nil {
		return err
	}

	if a.job = seen; request.IsDecision {
		r.saveLocalApproval()
	} else {
		r.logLocalError(LocalApprovals(&r.env).Update(seen, edit))
	}

	return nil
}

// completeEntries adds to a job what its first plan could not show: the node if that command had no topology, and
// the directories if the host did not respond.
func completeEntries(stored *job.Job, confirmed job.Spec) {
	for _, s := range confirmed.Stores {
		entry := stored.Spec.Store(s.ID, s.Node)
		if entry == nil {
			continue
		}

		if entry.Node = cmp.Or(entry.Node, s.Node); entry.Host == "" {
			entry.Host, entry.Deletions = s.Host, s.Deletions
		}
	}
}

// reapprove replaces the spec of a stored job after a decision.
func (r *Reconciler) reapprove(stored *job.Job, confirmed job.Spec) {
	before := stored.Spec
	stored.Spec = overlay(before, confirmed)
	stored.Reason = cmp.Or(r.config.Reason, stored.Reason)

	for _, old := range before.Stores {
		entry := stored.Spec.Store(old.ID, old.Node)
		entry.KeepData = entry.KeepData || old.KeepData
		entry.LiftsStop = r.op.Job.Jobs.Cancelled.Of(old).StopID // the queue continues, with or without the store

		if entry.Lifts != old.Lifts {
			stored.SetStatus(entry, job.StoreStatus{})
		}
	}
}

// beginJob marks the job as run by this process.
func (r *Reconciler) beginJob(ctx context.Context) error {
	if err := r.audit.begin(ctx, r.op.Name, r.op.AuditTarget, r.Stores(), r.jobID()); err != nil {
		return err
	}

	r.log.InfoContext(ctx, "job", "id", r.jobID(), "spec", r.approval.spec)

	return nil
}

// holdAfterRepair makes the approved deletion of stores wait for a new decision.
func (p *Pass) holdAfterRepair(ctx context.Context) error {
	request := p.r.op.Job
	deleted := p.Stores.Where(func(s Store) bool {
		return request.Deletes || slices.ContainsFunc(request.Jobs.Containing(s.Node), (*job.Job).Deletes)
	})

	return request.Jobs.holdDeletion(ctx, p.Session, deleted, "it was set Offline for a repair, despite a warning that nobody has approved")
}

// shareKeepData applies the choice to keep the data of a store to every unfinished job, including the job of this process.
func (r *Reconciler) shareKeepData(ctx context.Context, confirmed job.Spec) error {
	stores := lists.Where(confirmed.Stores, func(s job.StoreSpec) bool { return s.KeepData })

	for _, one := range lists.AppendNew(r.op.Job.Jobs.Unfinished(), r.approval.job) {
		if !slices.ContainsFunc(stores, func(s job.StoreSpec) bool { return one.Spec.Store(s.ID, s.Node) != nil }) {
			continue
		}

		err := r.jobs.Update(ctx, one.ID, func(stored *job.Job) {
			for _, s := range stores {
				if entry := stored.Spec.Store(s.ID, s.Node); entry != nil {
					entry.KeepData = true
				}
			}
		})
		if err != nil && !isJobLost(err) {
			return err
		}
	}

	return nil
}

// saveLocalApproval lets this machine resume the job without a confirmation.
func (r *Reconciler) saveLocalApproval() {
	r.logLocalError(LocalApprovals(&r.env).Save(r.approvedJob()))
}

func (r *Reconciler) logLocalError(err error) {
	if err != nil {
		r.log.Warn("save the approval on this machine", "error", err) // ebb resume then asks again
	}
}

// deleteOldJobs deletes the oldest finished jobs, and the cancellations of stores that no longer exist. A job stays
// while one of its stores is leaving, because the job may have lifted its cancellation.
func (r *Reconciler) deleteOldJobs(ctx context.Context) {
	jobs := r.op.Job.Jobs
	finished := lists.Where(jobs.All, func(j *job.Job) bool { return len(jobs.Remaining(j)) == 0 })
	isLeaving := func(s job.StoreSpec) bool { return !jobs.Stores[s.ID].Gone() && jobs.Stores[s.ID].Leaving() }

	for _, j := range finished[:max(0, len(finished)-keptJobs)] {
		if !slices.ContainsFunc(j.Spec.Stores, isLeaving) {
			r.deleteJob(ctx, j)
		}
	}

	for _, c := range jobs.Cancelled {
		isListed := slices.ContainsFunc(jobs.All, func(j *job.Job) bool { return j.Spec.Store(c.Store.ID, c.Store.Node) != nil })
		hasData := jobs.Hosts.Of(c.Store.ID).Instance != nil

		if !isListed && !hasData && c.InvalidKey == "" && jobs.Stores[c.Store.ID] == nil && jobs.IsRemoved(&c.Store) {
			_ = r.jobs.DeleteCancellation(ctx, c.Store) // the next job tries again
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

	stored, records, err := r.jobs.Get(ctx, id)
	if isJobLost(err) {
		return failure.WithHint(fmt.Errorf("%w; ebb cannot continue without the approved job", err),
			"unless PD was restored from an older backup, find out who changed the key, and delete it if it is invalid; then run the command again")
	}

	if err != nil {
		return err
	}

	narrowed, cancelled := r.narrow(stored, records)
	if narrowed { // so that a replay of the earlier records cannot undo this
		r.logLocalError(LocalApprovals(&r.env).Update(stored, func(local *job.Job) { local.Spec = local.Spec.Narrow(&stored.Spec) }))
	}

	for _, entry := range cancelled {
		r.env.Warnf("%s cancelled %s; the job continues without it", actorOf(entry.Cancelled), &entry)
	}

	return nil
}

// otherTool is the actor of a conflict.
const otherTool = "another tool"

func actorOf(c *job.Cancellation) string { return cmp.Or(c.Actor, otherTool) }

// narrow applies a stored job to the approval and to the stores. It reports whether the approval has
// changed, and returns the queued stores that were cancelled.
func (r *Reconciler) narrow(stored *job.Job, records job.CancelledStores) (narrowed bool, cancelled []job.StoreSpec) {
	r.mu.Lock()
	defer r.mu.Unlock()

	before := r.approval.spec
	r.approval.spec = before.Narrow(&stored.Spec)
	records.Apply(&r.approval.spec) // a later decision in the same job does not revive the approval of this process

	for i := range r.stores {
		s := &r.stores[i]

		switch entry := s.In(&r.approval.spec); {
		case !r.isUnfinished(*s):

		case entry == nil || !entry.Target.HasReached(r.op.Target):
			r.failLocked(s, fmt.Errorf("job %s was modified and no longer includes the store", stored.ID))

		case entry.Cancelled == nil:
			if entry.DeletionHeld && r.op.Job.Deletes && (s.Phase == job.Tombstone || s.HasLeft()) {
				r.failLocked(s, needsDecision("%s", cmp.Or(records.Of(*entry).Hold.Reason, "its deletion was withdrawn")))
			}

		case s.Phase == job.Offline: // it is watched until it is Up again, or Tombstone after all
			s.cancelled = true

			if r.stopQueueLocked() {
				r.halted = cmp.Or(r.halted, r.cancelledError(entry))
			}

		case s.isUnstarted() && !entry.Cancelled.StopsQueue && r.op.SkipsCancelled:
			s.cancelled, s.dropped = true, true
			cancelled = append(cancelled, *entry)

		default:
			r.haltLocked(s, r.cancelledError(entry))
		}
	}

	// The store can have been cancelled before this process started.
	if stopper := stored.Spec.QueueStopper(); stopper != nil && !r.op.Job.IsRepair && r.stopQueueLocked() {
		r.halted = cmp.Or(r.halted, r.cancelledError(stopper))
	}

	return !r.approval.spec.Covers(&before), cancelled
}

// cancelledError reports the cancellation that stops a job. The hint is not ebb resume, because the job may
// be finished or deleted when this run ends; ebb display prints that command for a job that remains.
func (r *Reconciler) cancelledError(entry *job.StoreSpec) error {
	return failure.Cancelled.Wrap(
		fmt.Errorf("%s cancelled %s, which stopped the job", actorOf(entry.Cancelled), entry),
		advice.New("to resume any queued stores, see: %v", advice.Display.On(r.clusterArgs)).Line())
}

func (r *Reconciler) haltLocked(s *Store, err error) {
	r.log.Warn("halted", "store", s.String(), "error", err)

	s.dropped = true
	s.cancelled = s.cancelled || failure.KindOf(err) == failure.Cancelled
	r.stopQueueLocked()

	if r.halted == nil || errors.Is(r.halted, errStoresFailed) || failure.KindOf(err) != failure.Cancelled {
		r.halted = err
	}
}

// stopQueueLocked drops the stores that have not started to leave, and reports whether there were any.
func (r *Reconciler) stopQueueLocked() (dropped bool) {
	for i := range r.stores {
		if s := &r.stores[i]; s.isUnstarted() && s.IsUp() && !s.dropped {
			s.dropped, dropped = true, true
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
		if now := all[s.index]; now.dropped || now.cancelled {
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
	id, stores, status := r.jobID(), r.Stores(), make(map[string]job.StoreStatus)
	if id == "" {
		return
	}

	for _, s := range stores {
		status[s.String()] = statusOf(s)
	}

	isInitial := r.approval.status == nil && !slices.ContainsFunc(stores, hasStatus)
	if isInitial || maps.Equal(status, r.approval.status) {
		return
	}

	now := r.session.Now().UTC().Truncate(time.Second)

	own := r.approvedJob().Spec

	err := r.jobs.Update(ctx, id, func(stored *job.Job) {
		for _, s := range stores {
			// After a new decision, the status belongs to the process that has made it.
			if entry, approved := s.In(&stored.Spec), s.In(&own); entry != nil && approved != nil && entry.Lifts == approved.Lifts {
				setStatus(stored, entry, statusOf(s), now)
			}
		}
	})

	for _, s := range stores {
		if entry := s.In(&own); s.cancelled && s.Phase != job.Pending && entry != nil && entry.Cancelled == nil {
			err = errors.Join(err, r.jobs.SaveConflict(ctx, *entry, now)) // another tool has set it Up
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
	case s.cancelled:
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
	isWorthResuming := r.HasChanged() || r.op.Unattended || isUnapproved(cause) // else a restart would accept the warning

	if a.created && hasFailed && !isWorthResuming {
		r.deleteJob(ctx, a.job)
		return
	}

	r.saveStatus(ctx)
}
