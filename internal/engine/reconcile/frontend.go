package reconcile

import (
	"context"
	"errors"

	"ebb/internal/engine/job"
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
	"ebb/pdclient/cluster"
)

// Frontend is the user interface of a reconciler.
type Frontend interface {
	// Report shows an event. It must be safe for concurrent use, and must not keep pointers of an event
	// for use on another goroutine.
	Report(Event)
	// Confirm shows a plan and asks the operator. It returns nil if the plan is approved or changes
	// nothing. Otherwise it returns the refusal of the plan, failure.ErrDeclined or [ErrDryRun].
	Confirm(ctx context.Context, c *Confirmation) error
}

// ErrDryRun ends an operation after its plan. It is not a failure.
var ErrDryRun = errors.New("dry run")

// Confirmation is a plan that needs the approval of an operator.
type Confirmation struct {
	Plan *change.Plan
	// Document, if set, is shown in place of Plan. It contains the plan and more.
	Document any
	// Question is answered with yes or no, unless Phrases is set.
	Question string
	// Phrases must all be typed to confirm an irreversible change.
	Phrases []Phrase
	// Spec is what the approval covers.
	Spec job.Spec
	// HasStarted is set if all stores are already leaving. The warnings then change while Regions migrate,
	// so they are not part of the digest.
	HasStarted bool
	// Leaving are the stores that the command scales in. The notes on store limits count them as Offline.
	Leaving []cluster.StoreID
	// LaterRefusal is a *change.RefusedError with which a task will fail a store, while the others continue. A dry
	// run ends with it. It can be nil.
	LaterRefusal error
	// Change is applied right after the approval. It is nil if only tasks make changes.
	Change *Change
	// OnApproved, if set, is called after the approval and before the job is stored. A job that can be resumed
	// therefore never lacks what OnApproved writes.
	OnApproved func(context.Context) error
}

// NewConfirmation returns a confirmation for a plan that is applied as it is shown.
func NewConfirmation(plan *change.Plan, question string) *Confirmation {
	return &Confirmation{Plan: plan, Question: question, Change: &Change{Plan: plan}}
}

// Phrase is a text that the operator types in order to confirm an action.
type Phrase struct {
	// Action completes the sentence "Type TEXT to ...".
	Action string
	// Text is the object of the action: its name, or a number with a noun, such as "3 nodes".
	Text string
}

// NewNodePhrase returns the phrase for an action on the nodes with these addresses.
func NewNodePhrase(action string, addresses ...string) Phrase {
	if len(addresses) == 1 {
		return Phrase{Action: action, Text: addresses[0]}
	}

	return Phrase{Action: action, Text: humanize.Plural(len(addresses), "node")}
}
