package reconcile

import (
	"cmp"
	"errors"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Outcome is the result of a command for one of the stores that it names.
type Outcome struct {
	// StoreID is omitted for a node that PD has no record of.
	StoreID cluster.StoreID `json:"store_id,omitempty"`
	Address string          `json:"address"`
	// Result is done, cancelled, needs-approval or unfinished.
	Result StoreResult `json:"result"`
	// Reason is why the store has not reached the target phase.
	Reason string `json:"reason,omitempty"`

	name string
}

// StoreResult classifies an [Outcome].
type StoreResult string

// The results.
const (
	Reached       StoreResult = "done"           // the store has reached the target phase
	Cancelled     StoreResult = "cancelled"      // a cancellation has withdrawn its approval, or stopped its queue
	NeedsApproval StoreResult = "needs-approval" // it needs a new decision for another reason
	Unfinished    StoreResult = "unfinished"     // it was refused, has failed, or is still in progress
)

// Outcomes returns the result for each store of the command.
func (r *Reconciler) Outcomes() []Outcome { return r.outcomes }

// noteRemoved records that a named store was removed before this command, and shows a note.
func (r *Reconciler) noteRemoved(store job.StoreSpec, note string) {
	if _, shown := r.warned.LoadOrStore(store.Key()+" removed", true); !shown && r.round != reviewing {
		r.env.Notef("%s", note)
	}

	r.setOutcome(store, nil)
}

// NoteUnreached records that the command cannot take a named store to its target phase.
func (r *Reconciler) NoteUnreached(store job.StoreSpec, reason error) { r.setOutcome(store, reason) }

// deferToDecision records that a store cannot reach the target phase of the command without a new decision.
func (r *Reconciler) deferToDecision(s Store, reason error) {
	r.setOutcome(s.Spec(job.Pending), reason)
	r.deferred = append(r.deferred, s)
}

// warnOfDeferred names the stores that are left out, before the work on the others, which can take days.
func (r *Reconciler) warnOfDeferred() {
	if r.round != continuing || len(r.deferred) == 0 {
		return
	}

	for _, o := range r.outcomes {
		if o.Result != Reached {
			r.env.Warnf("%s will not be removed: %s", o.name, o.Reason)
		}
	}

	r.env.Hintf("to review the whole plan: %s", r.config.SameCommand(advice.DryRun))
}

// recordOutcomes records the results of an operation that has ended with err.
func (r *Reconciler) recordOutcomes(err error) {
	for _, s := range r.Stores() {
		reason := r.findShortfall(s, err)

		// A deferred store has run toward an earlier target phase, which does not make it done.
		if reason != nil || !slices.ContainsFunc(r.deferred, func(other Store) bool { return other.matches(s.Node) }) {
			r.setOutcome(s.Spec(job.Pending), reason)
		}
	}
}

// findShortfall returns why a store has not reached the target phase, or nil if it has.
func (r *Reconciler) findShortfall(s Store, err error) error {
	entry := s.In(&r.approval.spec)

	switch {
	case s.HasRetainedFiles && !r.config.Interactive: // a person is offered their deletion
		return needsDecision("its job does not list all of its directories")
	case r.op.Target == job.Pending: // the operation has no phases
		return err
	case s.Phase.HasReached(r.op.Target):
		return nil
	case s.dropped && entry != nil && entry.Cancelled != nil:
		return &decisionError{actorOf(entry.Cancelled) + " cancelled it", true}
	case s.dropped && s.Err == nil && failure.KindOf(r.halted) == failure.Cancelled:
		return &decisionError{reasonOf(r.halted), true}
	case s.Err == nil && errors.Is(err, failure.ErrDeclined) && r.HasChanged():
		return errors.New("its plan was declined")
	}

	return cmp.Or(s.Err, err, errStoresFailed)
}

func (r *Reconciler) setOutcome(store job.StoreSpec, shortfall error) {
	if r.round == reviewing {
		return
	}

	o := Outcome{StoreID: store.ID, Address: store.Address, Result: Unfinished, name: store.String()}

	switch decision, ok := errors.AsType[*decisionError](shortfall); {
	case shortfall == nil:
		o.Result = Reached
	case ok && decision.isCancellation:
		o.Result = Cancelled
	case isUnapproved(shortfall):
		o.Result = NeedsApproval
	}

	if shortfall != nil {
		o.Reason = reasonOf(shortfall)
	}

	r.outcomes = append(lists.Without(r.outcomes, func(other Outcome) bool { return other.name == o.name }), o)
}
