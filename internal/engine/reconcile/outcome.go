package reconcile

import (
	"context"
	"errors"
	"slices"
	"strings"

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
	// Result is done, cancelled, refused or unfinished.
	Result StoreResult `json:"result"`
	// Reason is why the store has not reached the target phase.
	Reason string `json:"reason,omitempty"`
	// Overrides are the values of --override with which the store would continue.
	Overrides []string `json:"overrides,omitempty"`
	// Rebuild is set once force-remove --rebuild has started a new store in place of this one.
	Rebuild *Rebuild `json:"rebuild,omitempty"`

	name    string
	refusal *refusalError
}

// Rebuild is the result of force-remove --rebuild on the host of a store.
type Rebuild struct {
	// NewStoreID is omitted until the new store has registered with PD.
	NewStoreID cluster.StoreID `json:"new_store_id,omitempty"`
	Host       string          `json:"host"`
	// OldCopy are the directories to which ebb has moved the data. It is omitted if ebb has moved nothing.
	OldCopy []string `json:"old_copy,omitempty"`
	// DeleteCommand is the shell command that deletes those directories on the host. It is omitted until the rebuild
	// has finished, and unless ebb has then found them there.
	DeleteCommand string `json:"delete_command,omitempty"`
}

// StoreResult classifies an [Outcome].
type StoreResult string

// The results.
const (
	Reached    StoreResult = "done"       // the store has reached the target phase
	Cancelled  StoreResult = "cancelled"  // a cancellation has withdrawn its approval, or stopped its queue
	Refused    StoreResult = "refused"    // another protection, or the queue of a job, keeps it from the target phase
	Unfinished StoreResult = "unfinished" // a check or a step has failed, or it is still in progress
)

// Execute runs a command, and returns nil only if every store that it names has reached the target phase. A dry run
// returns [ErrDryRun] if no store would be refused.
func (r *Reconciler) Execute(ctx context.Context, command func(context.Context, *Reconciler) error) error {
	err := command(ctx, r)
	if err != nil && !errors.Is(err, ErrDryRun) {
		return err
	}

	var (
		lines    []string
		kinds    []failure.Kind
		refusals []*refusalError
	)

	for _, o := range r.outcomes {
		switch {
		case o.refusal != nil:
			lines = append(lines, o.describeShortfall())
			kinds = append(kinds, o.refusal.kind)
			refusals = append(refusals, o.refusal)

		case o.Result == Unfinished && !r.IsDryRun():
			lines = append(lines, o.describeShortfall())
			kinds = append(kinds, failure.Partial)
		}
	}

	if len(lines) == 0 {
		if !r.approvalHint.IsZero() {
			r.env.NextStepf("%s", r.approvalHint)
		}

		return err
	}

	err = errors.New(strings.Join(lines, "\n"))
	for _, hint := range r.advisor.adviseOn(refusals...) {
		err = failure.AddHint(err, "%v", hint)
	}

	return combineKinds(kinds, r.HasChanged()).Wrap(err, "")
}

// describeShortfall returns the line of an error for a store that has not reached the target phase.
func (o *Outcome) describeShortfall() string {
	switch {
	case o.refusal == nil:
		return o.name + " has not finished: " + o.Reason
	case o.refusal.isProtected:
		return o.name + " is protected: " + o.Reason
	}

	return o.name + " cannot start: " + o.Reason
}

// combineKinds returns the kind of error for a command whose stores have failed with kinds.
func combineKinds(kinds []failure.Kind, hasChanged bool) failure.Kind {
	mayHaveChanged := func(k failure.Kind) bool { return k != failure.Refused && k != failure.Inconclusive }

	switch {
	case slices.Contains(kinds, failure.Cancelled):
		return failure.Cancelled
	case hasChanged, len(kinds) == 0, slices.ContainsFunc(kinds, mayHaveChanged):
		return failure.Partial
	case slices.Contains(kinds, failure.Refused):
		return failure.Refused
	}

	return failure.Inconclusive
}

// ReportRemoved adds the removal of stores to the result of the command.
func (r *Reconciler) ReportRemoved(stores Stores) {
	if len(stores) == 0 {
		return
	}

	name := "the cluster"
	if t := r.session.Topology; t != nil && t.ClusterName != "" {
		name = t.ClusterName
	}

	r.env.Resultf("removed %s from %s", stores, name)
}

// Outcomes returns the result for each store of the command.
func (r *Reconciler) Outcomes() []Outcome { return r.outcomes }

// noteRemoved records that a named store was removed before this command, and shows a note.
func (r *Reconciler) noteRemoved(store job.StoreSpec, note string) {
	if _, shown := r.shared.warned.LoadOrStore(store.Key()+" removed", true); !shown {
		r.env.Notef("%s", note)
	}

	r.setOutcome(store, nil)
}

// NoteRebuild adds the result of a rebuild, which can be nil, to the outcome of a store. Call it after [Reconciler.Run].
func (r *Reconciler) NoteRebuild(id cluster.StoreID, result *Rebuild) {
	for i := range r.outcomes {
		if r.outcomes[i].StoreID == id {
			r.outcomes[i].Rebuild = result
		}
	}
}

// NoteUnreached records that the command cannot take a named store to its target phase.
func (r *Reconciler) NoteUnreached(store job.StoreSpec, reason error) { r.setOutcome(store, reason) }

// recordOutcomes records the results of an operation that has ended with err.
func (r *Reconciler) recordOutcomes(rep *report, err error) {
	for _, s := range rep.stores {
		r.setOutcome(s.Spec(job.Pending), rep.findShortfall(s, err))
	}
}

// findShortfall returns why a store has not reached the target phase, or nil if it has.
func (rep *report) findShortfall(s Store, err error) error {
	entry := s.In(&rep.spec)

	switch {
	case len(s.unlisted) > 0:
		return newProtectedError(s.unlisted)
	case rep.op.Target == job.Pending: // the operation has no phases
		return err
	case s.Phase.HasReached(rep.op.Target):
		return nil
	case rep.isDryRun && rep.op.Job != nil && len(rep.op.Job.DecisionFor(s).Blockers) > 0:
		return rep.advisor.refusalOf(rep.op.Job.DecisionFor(s))
	case s.isDropped && entry != nil && entry.IsCancelled():
		return newProtectedError(lists.Where(entry.Protections, job.Protection.IsCancellation))
	case s.isDropped && s.Err == nil && failure.KindOf(rep.finalErr) == failure.Cancelled:
		return &refusalError{kind: failure.Cancelled, reason: reasonOf(rep.finalErr)}
	case s.Err == nil && errors.Is(err, failure.ErrDeclined) && rep.hasChanged:
		return errors.New("its plan was declined")
	case s.Err != nil:
		return s.Err
	case err != nil:
		return err
	}

	return errStoresFailed
}

func (r *Reconciler) setOutcome(store job.StoreSpec, shortfall error) {
	o := Outcome{StoreID: store.ID, Address: store.Address, Result: Reached, name: store.String()}

	if shortfall != nil {
		o.Result = Unfinished
		o.Reason = reasonOf(shortfall)
	}

	if errors.As(shortfall, &o.refusal) {
		o.Overrides = o.refusal.overrides

		o.Result = Refused
		if o.refusal.kind == failure.Cancelled {
			o.Result = Cancelled
		}
	}

	r.outcomes = append(lists.Without(r.outcomes, func(other Outcome) bool { return other.name == o.name }), o)
}
