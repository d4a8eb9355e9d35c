package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// This file decides what --yes covers. It approves a first plan, and continues a job as far as both the command
// and the job go. Everything else needs a new decision; see [Reconciler.Execute].

// Selection is what a command line asks for.
type Selection struct {
	Operation string
	Target    job.Phase
	// Deletes is set if the command deletes or renames the data of its stores.
	Deletes bool
	// Names are the values of -N, or nil if the command selects its stores itself.
	Names []string
	Nodes []topology.Node
}

// JobRequest is the part of a [Selection] that a command may carry out, and the job that it belongs to.
type JobRequest struct {
	// Selection lacks the nodes that need a new decision. Its target is lowered if no job covers it.
	Selection
	// Jobs are those that the cluster had when the command started.
	Jobs *Jobs
	// Previous is the job to continue, or nil for a new job.
	Previous *job.Job
	// IsDecision is set if a person or a digest approves the plan, which may therefore widen earlier approvals.
	IsDecision bool
	// Approved is what unfinished jobs have approved. The plan adds no warning and no option to it. It is nil for a
	// first plan and for a decision.
	Approved *job.Spec
	// Preapproved is set if Approved is the whole approval, because ebb resume has verified it.
	Preapproved bool
	// IsRepair is set for a scale-in that names only dead stores. No window, pause, queue or new warning keeps them Up.
	IsRepair bool
}

// decisionError is the reason why a store needs a new decision.
type decisionError struct {
	reason         string
	isCancellation bool
}

func (e *decisionError) Error() string { return e.reason }

func needsDecision(format string, args ...any) error {
	return &decisionError{reason: fmt.Sprintf(format, args...)}
}

// NewJobRequest returns the request for a command that stores a job. It records the outcome of each store that it
// leaves out.
func (r *Reconciler) NewJobRequest(ctx context.Context, jobs *Jobs, selected Selection) (*JobRequest, error) {
	q := r.newRequest(jobs, selected)

	if len(q.Names) == 0 {
		q.Nodes = lists.Without(q.Nodes, func(n topology.Node) bool { return r.skipCancelled(q, newStore(n, 0)) })
	}

	history, err := storageOf(r.session).History(ctx)
	if err != nil {
		return nil, err
	}

	checkHistory := func(s Store) error {
		if err := q.checkNotWithdrawn(s); err != nil || q.isCovered(s) {
			return err
		}

		return q.checkNotSuccessor(r.session, history, s)
	}

	if q.IsDecision {
		q.Previous = q.findJobToReplace()

		for _, s := range q.stores() {
			if err := checkHistory(s); err != nil && r.round == deciding {
				r.env.Notef("this plan includes %s, although %v", s, err)
			}
		}

		return q, nil
	}

	if err := r.reduceToRepair(ctx, q); err != nil {
		return nil, err
	}

	r.leaveOut(q, func(s Store) error { return cmp.Or(checkHistory(s), r.checkFirstPlanAllowed(q, s)) })

	if err := r.lowerTarget(ctx, q); err != nil {
		return nil, err
	}

	r.leaveOut(q, func(s Store) error {
		_, err := q.findJobToContinue(s)
		return err
	})
	q.setApproved()

	return q, nil
}

func (r *Reconciler) newRequest(jobs *Jobs, selected Selection) *JobRequest {
	q := &JobRequest{Selection: selected, Jobs: jobs, IsDecision: r.round != continuing}
	q.Names = lists.Map(q.Names, strings.TrimSpace)
	q.IsRepair = q.Operation == change.OpScaleIn && len(q.Names) > 0 && len(r.outcomes) == 0 && q.stores().AreDead(r.session.Snap)

	return q
}

func (q *JobRequest) stores() Stores {
	return lists.Map(q.Nodes, func(n topology.Node) Store { return newStore(n, 0) })
}

// skipCancelled reports whether a store is cancelled. A command without names does not select such a store.
func (r *Reconciler) skipCancelled(q *JobRequest, s Store) bool {
	err := q.checkNotCancelled(s)
	if err == nil || q.isCovered(s) {
		return false
	}

	r.warnOnce(fmt.Sprintf("%s will not be removed: %v; to review its removal, add -N %s", s, err, session.NodeName(s.Node)))

	return true
}

// leaveOut takes the stores for which check returns an error out of a request.
func (r *Reconciler) leaveOut(q *JobRequest, check func(Store) error) {
	q.Nodes = q.stores().Except(func(s Store) bool {
		err := check(s)
		if err != nil {
			r.deferToDecision(s, err)
		}

		return err != nil
	}).Nodes()
}

// isCovered reports whether a job takes a store as far as the command does, or nothing remains to be done.
func (q *JobRequest) isCovered(s Store) bool {
	needed := q.Target

	switch {
	case q.Target == job.Removed:
	case s.HasLeft():
		return true
	case !s.IsUp(): // waiting changes nothing
		needed = job.Offline
	}

	return slices.ContainsFunc(q.Jobs.Having(s.Node), func(one *job.Job) bool {
		entry := EntryOf(&one.Spec, s.Node)
		isSameKind := (one.Command == change.OpForceRemove) == (q.Operation == change.OpForceRemove)
		// An approval that was carried out covers neither a store that is Up again nor a node that has returned.
		isSpent := q.Jobs.isFinished(one, entry) && (s.IsUp() || s.ID == 0)

		return isSameKind && !isSpent && entry.Cancelled == nil && entry.Target.HasReached(needed)
	})
}

// checkNotWithdrawn returns an error if a cancellation or a hold keeps the command from working on a store now.
func (q *JobRequest) checkNotWithdrawn(s Store) error {
	// The job of a repair lifts an unreadable cancellation without a decision, and the store can have revived since.
	mayBeCancelled := s.IsUp() && q.invalidCancellationKey(s) != ""

	if err := q.checkNotCancelled(s); err != nil && (mayBeCancelled || !q.isCovered(s)) {
		return err
	}

	if entry := s.Spec(q.Target); q.Deletes && s.HasLeft() && q.Jobs.isHeld(entry) {
		return needsDecision("%s", q.Jobs.Cancelled.Of(entry).Hold.Reason)
	}

	return nil
}

func (q *JobRequest) checkNotCancelled(s Store) error {
	c := q.Jobs.Cancelled.Of(s.Spec(q.Target))

	for _, one := range q.Jobs.Having(s.Node) { // only the job may have the ID of a store that PD has dropped
		if c.ID == "" {
			c = q.Jobs.Cancelled.Of(*EntryOf(&one.Spec, s.Node))
		}
	}

	switch {
	case c.ID == "", c.InvalidKey != "" && q.IsRepair && q.Target != job.Removed:
		return nil
	case c.InvalidKey != "":
		return &decisionError{"ebb cannot read the record of its cancellation, " + c.InvalidKey, true}
	}

	return &decisionError{cmp.Or(c.Actor, otherTool) + " cancelled it", true}
}

// checkNotSuccessor returns an error if the name of a store has meant another store in an earlier approval.
func (q *JobRequest) checkNotSuccessor(sess *session.Session, history []job.FirstApproval, s Store) error {
	if slices.Contains(q.Names, s.ID.String()) {
		return nil
	}

	match := sess.Match(sess.Snap)
	match.IncludeTombstones = true

	var places []string

	if s.ID == 0 && len(q.Names) > 0 { // the ID of an earlier store can have selected the node
		places = append(places, s.Node.Name(), s.Node.Address())
	}

	for _, name := range q.Names {
		selected, _ := match.Select([]string{name}) // the name of a removed store selects nothing
		if !slices.ContainsFunc(selected, s.matches) {
			continue
		}

		places = append(places, name, s.Node.Name(), s.Node.Address())

		if _, _, err := net.SplitHostPort(name); err != nil {
			places = append(places, cluster.HostOf(s.Node.Name()), cluster.HostOf(s.Node.Address()))
		}
	}

	for _, first := range history {
		isSame := first.Store.ID == s.ID || slices.Contains(first.Plan, s.ID)
		if s.ID == 0 { // PD has dropped the old store, unless ebb has already cleaned up after it
			isSame = !q.Jobs.Hosts.Find(first.Store.ID, first.Store.Address).Clean
		}

		if !isSame && slices.ContainsFunc(places, first.Store.HasName) {
			return needsDecision("it was not in the earlier plan that removed %s", &first.Store)
		}
	}

	return nil
}

// checkFirstPlanAllowed returns an error for the first plan of a store if the command has a digest. The digest has
// not matched, or the plan would be a decision.
func (r *Reconciler) checkFirstPlanAllowed(q *JobRequest, s Store) error {
	entry := s.Spec(q.Target)
	isDone := q.isCovered(s) && (q.Target != job.Removed || s.Node.Instance == nil && !q.Deletes || q.Jobs.IsRemoved(&entry))

	if r.config.Digest == "" || isDone || len(q.jobsOf(s)) > 0 {
		return nil
	}

	return errDigestMismatch
}

// jobsOf returns the unfinished jobs of the operation that approve a store, the newest first.
func (q *JobRequest) jobsOf(s Store) (found []*job.Job) {
	for _, one := range slices.Backward(q.Jobs.Unfinished()) {
		if entry := s.In(&one.Spec); one.Command == q.Operation && entry != nil && entry.Cancelled == nil {
			found = append(found, one)
		}
	}

	return found
}

// reduceToRepair ends a repair at the phase Tombstone if a record that ebb cannot read may forbid the removal. Such a
// record never keeps a dead store Up.
func (r *Reconciler) reduceToRepair(ctx context.Context, q *JobRequest) error {
	key := cmp.Or(lists.Map(q.stores(), q.invalidCancellationKey)...)
	if q.Deletes {
		key = cmp.Or(key, cmp.Or(q.Jobs.Invalid...))
	}

	if !q.IsRepair || q.Target != job.Removed || key == "" {
		return nil
	}

	// The job will not record --keep-data or --cleanup=never, so a later prune must not count as a first plan. An
	// unreadable cancellation already has that effect, and a hold would replace it.
	unheld := q.stores().Where(func(s Store) bool {
		return q.invalidCancellationKey(s) == "" && !q.Jobs.isHeld(s.Spec(q.Target))
	})
	if err := q.Jobs.holdDeletion(ctx, r.session, unheld, "it was repaired while a record was unreadable"); err != nil {
		return err
	}

	for _, s := range q.stores() {
		r.deferToDecision(s, needsDecision("ebb cannot read the key %s, which may restrict its removal", key))
	}

	q.Target = job.Tombstone
	q.Deletes = false

	return nil
}

// invalidCancellationKey returns the key of a store's cancellation if ebb cannot read it, or "".
func (q *JobRequest) invalidCancellationKey(s Store) string {
	return q.Jobs.Cancelled.Of(s.Spec(q.Target)).InvalidKey
}

// lowerTarget lets a command that goes further than the jobs of its stores continue as far as they do. If the command
// has other stores, it leaves out the former instead, unless they need a repair.
func (r *Reconciler) lowerTarget(ctx context.Context, q *JobRequest) error {
	var approved job.Spec

	short := q.stores().Where(func(s Store) bool {
		jobs := q.jobsOf(s)
		if len(jobs) == 0 || slices.ContainsFunc(jobs, func(one *job.Job) bool { return q.checkTarget(one, s) == nil }) {
			return false
		}

		approved.Put(*s.In(&jobs[0].Spec))

		return true
	})

	// Once the job has finished, a restart of this command would otherwise count as a first plan.
	unheld := short.Where(func(s Store) bool { return q.Deletes && !q.Jobs.isHeld(s.Spec(q.Target)) })
	if err := q.Jobs.holdDeletion(ctx, r.session, unheld, "its scale-in was approved without --prune"); err != nil {
		return err
	}

	if len(short) == 0 || len(short) < len(q.Nodes) && !q.IsRepair {
		return nil
	}

	for _, s := range q.stores() {
		reason := needsDecision("it was repaired together with a store whose job ends at the phase %s", approved.Target())
		if s.In(&approved) != nil {
			reason = q.checkTarget(q.jobsOf(s)[0], s)
		}

		r.deferToDecision(s, reason)
	}

	q.Target = approved.Target()
	q.Deletes = false

	return nil
}

// findJobToContinue returns the job under which the command may work on a store, or nil for a first plan.
func (q *JobRequest) findJobToContinue(s Store) (_ *job.Job, first error) {
	for _, one := range q.jobsOf(s) {
		err := q.checkMayContinue(one, s)
		if err == nil {
			return one, nil
		}

		first = cmp.Or(first, err)
	}

	return nil, first
}

func (q *JobRequest) checkTarget(one *job.Job, s Store) error {
	if target := s.In(&one.Spec).Target; !target.HasReached(q.Target) {
		return needsDecision("job %s takes it only to the phase %s", one.ID, target)
	}

	return nil
}

// checkMayContinue returns an error unless a job, which lists a store, lets the command work on that store.
func (q *JobRequest) checkMayContinue(one *job.Job, s Store) error {
	if err := q.checkTarget(one, s); err != nil {
		return err
	}

	switch stopper := one.Spec.QueueStopper(); {
	case !s.IsUp() || q.IsRepair:
		return nil
	case stopper != nil:
		return &decisionError{fmt.Sprintf("%s cancelled %s, which stopped the job", actorOf(stopper.Cancelled), stopper), true}
	case one.Spec.OneByOne:
		return q.checkTurn(one, s)
	}

	return nil
}

// checkTurn returns an error if a queued store is behind a store that the command does not wait for.
func (q *JobRequest) checkTurn(one *job.Job, s Store) error {
	isBefore := true

	for _, other := range q.Jobs.Remaining(one) {
		phase := q.Jobs.Phase(one, &other)
		isAwaited := q.Target.HasReached(job.Tombstone) && len(q.stores().WithID(other.ID)) > 0

		switch {
		case other.ID == s.ID:
			isBefore = false
		case !isAwaited && (phase == job.Offline || phase == job.Pending && isBefore):
			return needsDecision("it is queued behind store %d in job %s", other.ID, one.ID)
		}
	}

	return nil
}

// setApproved sets Approved, and Previous if one job covers all stores. The stores of several jobs get a new job, with
// the warnings and the options that those jobs have in common.
func (q *JobRequest) setApproved() {
	var entries []job.StoreSpec

	for _, s := range q.stores() {
		jobs := q.jobsOf(s)
		if i := slices.IndexFunc(jobs, q.mayContinueAll); i >= 0 {
			q.Previous = jobs[i]
			q.Approved = &q.Previous.Spec

			break
		}

		if one, _ := q.findJobToContinue(s); one != nil {
			entries = append(entries, *s.In(&one.Spec))
			q.Approved = new(cmp.Or(q.Approved, &one.Spec).Narrow(&one.Spec))
			q.Approved.Stores = entries
		}
	}

	if q.Previous != nil && q.Approved.OneByOne { // two processes of one job must start the same store next
		position := func(n topology.Node) int {
			return slices.IndexFunc(q.Approved.Stores, func(s job.StoreSpec) bool { return s.Key() == session.NodeName(n) })
		}

		slices.SortStableFunc(q.Nodes, func(a, b topology.Node) int { return position(a) - position(b) })
	}
}

func (q *JobRequest) mayContinueAll(one *job.Job) bool {
	if q.Target == job.Removed && !q.Deletes && one.Deletes() { // ebb resume must find the choice to leave the files
		return false
	}

	return !slices.ContainsFunc(q.stores(), func(s Store) bool {
		return !slices.Contains(q.jobsOf(s), one) || q.checkMayContinue(one, s) != nil
	})
}

// findJobToReplace returns the unfinished job whose spec a decision replaces, or nil. A decision about only a part
// of a job gets a job of its own, so that it leaves the rest alone.
func (q *JobRequest) findJobToReplace() *job.Job {
	for _, one := range slices.Backward(q.Jobs.Unfinished()) {
		entries := lists.Map(q.Nodes, func(n topology.Node) *job.StoreSpec { return EntryOf(&one.Spec, n) })
		isBeyondCommand := func(s job.StoreSpec) bool {
			return !slices.Contains(entries, one.Spec.Store(s.ID, s.Node)) || !q.Target.HasReached(s.Target)
		}

		if one.Command == q.Operation && !slices.Contains(entries, nil) && !slices.ContainsFunc(q.Jobs.Remaining(one), isBeyondCommand) {
			return one
		}
	}

	return nil
}

// liftedStops names the stopped queues that a decision overrides, and the earlier teardown of a node without
// a store ID. They are part of its digest, so that an older digest does not match.
func (q *JobRequest) liftedStops() (terms []string) {
	for _, s := range q.stores() {
		if earlier := q.Jobs.Hosts[s.Node.Address()]; s.ID == 0 && earlier.Clean {
			terms = append(terms, "cleaned "+earlier.Since.String())
		}

		for _, one := range q.Jobs.Containing(s.Node) {
			for _, entry := range one.Spec.Stores {
				if entry.Cancelled != nil && entry.Cancelled.StopsQueue {
					terms = append(terms, "stopped "+q.Jobs.Cancelled.Of(entry).StopID)
				}
			}
		}
	}

	return terms
}

// CheckWarnings returns an error if the plan of a continued job has a warning that needs a new decision.
func (q *JobRequest) CheckWarnings(findings []finding.Finding) error {
	for _, f := range findings {
		if q.Approved != nil && isNewWarning(q.Approved, &f) {
			return needsDecision("%s: %s", f.Summary, newWarningReason)
		}
	}

	return nil
}
