package change

import (
	"context"

	"ebb/pdclient/cluster"
)

// Kind names a kind of step.
type Kind string

// NoUndo is the Undo of a step that cannot be taken back.
const NoUndo = "none"

// Step is one change of a plan, with what it takes to make it.
type Step struct {
	Kind    Kind            `json:"kind"`
	StoreID cluster.StoreID `json:"store_id,omitempty"` // 0 for steps about the topology
	Nodes   []string        `json:"nodes,omitempty"`    // of steps about the topology
	// Text says what the step does, without full stop.
	Text string `json:"text"`
	// Object is what the step removes, for a list of such steps: "store 4 from PD". It can be empty.
	Object string `json:"-"`
	// Undo says how and until when the step can be taken back.
	Undo string `json:"undo,omitempty"`
	// Done is set when there is nothing left to do for the step.
	Done bool `json:"already_done,omitempty"`
	// Regions are those whose operators a cancel-operators step cancels, or that a move-region
	// step moves.
	Regions []cluster.RegionID `json:"regions,omitempty"`
	// Limit is the value that a restore-limit step sets.
	Limit *cluster.StoreLimit `json:"limit,omitempty"`
	// Host, Unit, Path and To are set for steps on a machine: which one, the unit,
	// the file or directory, and its new name when it is renamed. Bytes is its size.
	Host  string `json:"host,omitempty"`
	Unit  string `json:"unit,omitempty"`
	Path  string `json:"path,omitempty"`
	To    string `json:"to,omitempty"`
	Bytes uint64 `json:"bytes,omitempty"`
	// Guessed is set when the old limit is not known and Limit is that of the
	// other stores: it is set only where PD left the store unlimited.
	Guessed bool `json:"guessed,omitempty"`

	// Before is what has to be known to take the step back later.
	Before any `json:"-"`
	// Guard, if set, checks once more whether the step can be made. On an error it is not.
	Guard func(context.Context) error `json:"-"`
	// Do makes the step. What has begun is seen through if that takes only a moment after an
	// interrupt; see SeeThrough. A step that Waits ends at once. note is what else is worth knowing.
	Do func(context.Context) (note string, err error) `json:"-"`
	// Waits is set for a step that mostly waits, so that an interrupt ends it.
	Waits bool `json:"-"`
	// Aside is set for a step that can take hours, and during which others may change the
	// cluster.
	Aside bool `json:"-"`
	// Group is that of steps which depend on each other, such as those on one host.
	Group string `json:"-"`
	// Always is set for a step that is made also after others have failed.
	Always bool `json:"-"`
}

// SkipError says why a step was not made. That is no failure. Guard and Do return it.
type SkipError struct{ Why string }

func (e *SkipError) Error() string { return e.Why }

// HalfError is a step that failed or was skipped, and has changed something all the same.
type HalfError struct{ Err error }

func (e *HalfError) Error() string { return e.Err.Error() }
func (e *HalfError) Unwrap() error { return e.Err }

// StopError ends a run, also the groups beside the one that failed: the others would fail
// in the same way.
type StopError struct{ Err error }

func (e *StopError) Error() string { return e.Err.Error() }
func (e *StopError) Unwrap() error { return e.Err }

// StepResult is what came of a step.
type StepResult string

// Results of a step.
const (
	Done     StepResult = "done"
	Already  StepResult = "already" // nothing was left to do
	Skipped  StepResult = "skipped" // not made, and that is no failure; the note says why
	Failed   StepResult = "failed"  // PD or the file said no; nothing changed
	Unknown  StepResult = "unknown" // sent, but it is not known whether it was done
	NotTried StepResult = "left"    // not tried, because an earlier step failed
)

// Outcome is a step and what came of it.
type Outcome struct {
	Step   Step       `json:"step"`
	Result StepResult `json:"result"`
	Err    error      `json:"-"`
	Note   string     `json:"note,omitempty"`
	half   bool       // see HalfError
}
