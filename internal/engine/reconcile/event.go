package reconcile

import (
	"time"

	"ebb/internal/analysis/diagnose"
	"ebb/internal/engine/job"
	"ebb/internal/migration/progress"
	"ebb/internal/plan/change"
	"ebb/pdclient/cluster"
)

// Event is one of the types below. The linter verifies that a type switch over it handles all of them.
//
//sumtype:decl
type Event interface{ isEvent() }

// The events of the reconciler.
type (
	// ChangeStarted precedes the steps of a plan, and ChangeFinished follows them.
	ChangeStarted struct{ Plan *change.Plan }
	// ChangeFinished follows the steps of a plan, also after a failure.
	ChangeFinished struct{ Plan *change.Plan }

	// StepFinished is the outcome of one step of a plan.
	StepFinished struct {
		Plan    *change.Plan
		Outcome change.Outcome
	}

	// NeedsAttention reports that a store is unlikely to continue without a person: it was refused, has
	// failed for good, or has been retried for some minutes. That is sent once in each phase of the store.
	// It also reports a store that does not follow its schedule.
	NeedsAttention struct{ Text string }

	// ContactChanged reports that PD has become unreachable or, if Err is nil, reachable again.
	ContactChanged struct{ Err error }

	// Progress is the result of one poll of the leaving stores.
	Progress struct {
		Watch  *progress.Watch
		Events []progress.Event
		// Queued names the stores that have not started yet, in the order of their job.
		Queued []string
		// WithoutEbb is [change.View.WithoutEbb].
		WithoutEbb []string
	}

	// Stalled reports the likely causes for a store from which no Region leaves.
	Stalled struct {
		Store  *progress.StoreWatch
		Report *diagnose.Report
	}

	// SpeedChanged reports a new speed: Times as fast as PD's own, or tune.Unlimited.
	SpeedChanged struct {
		Times float64
		Why   string
	}

	// Resuming introduces the plan of a job that is resumed.
	Resuming struct {
		Job *job.Job
		Now time.Time // on PD's clock
	}

	// Finished is the last event of an operation. Err is nil if no failure has ended it.
	Finished struct {
		Err error
		// Removals has how far the removal of each drained store is.
		Removals map[cluster.StoreID]job.Removal
	}
)

func (ChangeStarted) isEvent()  {}
func (ChangeFinished) isEvent() {}
func (StepFinished) isEvent()   {}
func (NeedsAttention) isEvent() {}
func (ContactChanged) isEvent() {}
func (Progress) isEvent()       {}
func (Stalled) isEvent()        {}
func (SpeedChanged) isEvent()   {}
func (Resuming) isEvent()       {}
func (Finished) isEvent()       {}
