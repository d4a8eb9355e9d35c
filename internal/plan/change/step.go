package change

import (
	"context"

	"ebb/internal/analysis/advice"
	"ebb/pdclient/cluster"
)

// Kind identifies the type of a step.
type Kind string

// NoUndo is the Undo of an irreversible step.
var NoUndo = advice.Text("none")

// Step is one change in a plan, with the functions that apply it.
type Step struct {
	Kind    Kind            `json:"kind"`
	StoreID cluster.StoreID `json:"store_id,omitempty"` // 0 for topology steps
	Nodes   []string        `json:"nodes,omitempty"`    // set for topology steps
	// Text describes the step, without a final period.
	Text string `json:"text"`
	// Object names what the step acts on, such as "store 4 from PD", for lists and reports. It can be
	// empty.
	Object string `json:"-"`
	// Undo describes how and until when the step can be reverted.
	Undo advice.Advice `json:"undo,omitzero"`
	// Done is set if the step was already applied.
	Done bool `json:"already_done,omitempty"`
	// Regions lists the Regions of a cancel-operators or move-region step.
	Regions []cluster.RegionID `json:"regions,omitempty"`
	// Limit is the value that a restore-limit step sets.
	Limit *cluster.StoreLimit `json:"limit,omitempty"`
	// Host, Unit, Path, NewPath and Bytes describe a step on a host: the host, the systemd unit, the file or
	// directory, its new name after a rename, and its size.
	Host    string `json:"host,omitempty"`
	Unit    string `json:"unit,omitempty"`
	Path    string `json:"path,omitempty"`
	NewPath string `json:"new_path,omitempty"`
	Bytes   uint64 `json:"bytes,omitempty"`
	// Kept lists what stays in Path, or behind links there, because ebb does not recognize it as the store's. The path of
	// a subdirectory ends with a slash. A path with blanks or unprintable characters is quoted as in Go.
	Kept []string `json:"kept,omitempty"`
	// RenamedEarlier are the values of NewPath that earlier runs have created for the same store.
	RenamedEarlier []string `json:"-"`
	// Guessed is set if the previous limit is unknown and Limit was copied from the other stores. Such a
	// limit is applied only if PD has left the store unlimited.
	Guessed bool `json:"guessed,omitempty"`

	// Node identifies the store if PD has no record of it, so that StoreID is 0.
	Node string `json:"-"`
	// Recheck is like [Plan.Recheck] for a step whose checks can only run when its turn comes. If it returns an
	// error, the step does not run.
	Recheck func(context.Context) error `json:"-"`
	// Do applies the step, and can return a note for the user. Unless Waits is set, its context has a
	// grace period after an interrupt; see [WithGracePeriod].
	Do func(context.Context) (note string, err error) `json:"-"`
	// Waits is set for a step that mostly waits. An interrupt cancels such a step immediately.
	Waits bool `json:"-"`
	// Group names a sequence of dependent steps, such as those on one host; see [Plan.Run].
	Group string `json:"-"`
	// Always is set for a step that runs even after earlier steps have failed.
	Always bool `json:"-"`
}

// SkipError is returned by Recheck or Do to skip a step without failing the run.
type SkipError struct{ Reason advice.Advice }

func (e *SkipError) Error() string { return e.Reason.String() }

// PartialStepError wraps the error of a step that has changed something although it failed or was skipped.
type PartialStepError struct{ Err error }

func (e *PartialStepError) Error() string { return e.Err.Error() }
func (e *PartialStepError) Unwrap() error { return e.Err }

// StopError wraps an error that stops all groups of a run, because they would fail in the same way.
type StopError struct{ Err error }

func (e *StopError) Error() string { return e.Err.Error() }
func (e *StopError) Unwrap() error { return e.Err }

// StepResult is the result of a step.
type StepResult string

// Results of a step.
const (
	Done        StepResult = "done"
	AlreadyDone StepResult = "already" // the step was done before the run
	Skipped     StepResult = "skipped" // not applied, but not a failure; the note has the reason
	Failed      StepResult = "failed"  // the step returned an error
	Unknown     StepResult = "unknown" // the request was sent, but may not have been applied
	Pending     StepResult = "pending" // an earlier step failed, or the run was interrupted
)

// Outcome is a step with its result.
type Outcome struct {
	Step   Step       `json:"step"`
	Result StepResult `json:"result"`
	Err    error      `json:"-"`
	Note   string     `json:"note,omitempty"`
	// SkipReason is the Note of a skipped step, with its commands.
	SkipReason advice.Advice `json:"-"`

	partlyApplied bool // see PartialStepError
}
