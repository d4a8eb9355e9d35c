package reconcile

import (
	"context"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
)

// Operation describes the work of a command on its stores.
type Operation struct {
	// Name is the command, for the audit log. It is "" for a command that only watches.
	Name string
	// Target is the phase that the stores are to reach.
	Target job.Phase
	// AuditTarget names Target in the audit log. It is "" for a command that has only one target.
	AuditTarget string

	// Propose runs before all tasks, and changes nothing. It returns the plan to approve, or nil if there is nothing
	// to do. It is nil for an operation that needs no approval; its stores start as Offline.
	Propose func(context.Context, *Pass) (*Confirmation, error)
	// Tasks run in this order in each pass, as far as they are due.
	Tasks []Task
	// Finish, if set, runs once no store can make further progress, while the approval still applies.
	Finish func(context.Context, *Pass)

	// Job, if set, stores the approval in PD, so that others can see, cancel and resume the operation.
	Job *JobRequest
	// Unattended retries the failures of a store while the other stores continue, instead of aborting.
	Unattended bool
	// SkipsCancelled lets the operation continue without a store that was cancelled before it started.
	// Otherwise every cancellation halts the operation.
	SkipsCancelled bool
	// Timeout ends the operation that long after its approval; 0 means never.
	Timeout time.Duration
	// Resume describes how to continue after an interrupt. The zero value means to run the command again.
	Resume advice.Advice
}

// Task is one kind of work of an operation.
type Task struct {
	// Name identifies the task in the log.
	Name string
	// Due selects the stores to run the task for, from those that have not reached the target.
	// The reconciler leaves out stores that are waiting for a retry or are busy in the background.
	Due func(Stores) Stores
	Run func(context.Context, *Pass) Result
	// Refresh gives the task a session that has just read the topology and PD.
	Refresh bool
	Mode    Mode
}

// ProposeAgain returns a task that obtains another approval for the stores that the last plan has left out.
func ProposeAgain(name string) Task {
	run := func(ctx context.Context, p *Pass) error { return p.foreground.proposeAndApply(ctx, p) }
	return Task{Name: name, Due: InPhase(job.Pending), Run: Retrying(run), Refresh: true}
}

// Mode is how the reconciler runs a task, and how it treats a failure.
type Mode int

// The modes.
const (
	// Foreground is for a short change. Its failure is a failure of its stores.
	Foreground Mode = iota
	// Background is for work on hosts, which can take hours. It is like Foreground, but the other
	// tasks continue meanwhile. It implies Refresh, and starts when tiup is idle; see [Pass.AwaitTiup].
	Background
	// Monitor is for the task that follows the migration. It also runs while PD counts as unreachable.
	Monitor
	// Optional is for a change that only saves time. Its failure is a warning.
	Optional
)

// InPhase returns a [Task.Due] that selects the stores in a phase.
func InPhase(phase job.Phase) func(Stores) Stores {
	return func(stores Stores) Stores { return stores.In(phase) }
}

// Result is the outcome of one run of a task. The zero value means [Done].
type Result struct {
	kind  resultKind
	delay time.Duration
	err   error
}

type resultKind int

const (
	resultDone resultKind = iota
	resultWait
	resultRetry
	resultFail
	resultNoContact
)

func (k resultKind) String() string {
	return [...]string{"done", "wait", "retry", "fail", "no-contact"}[k]
}

// Done reports that the task has done its work.
func Done() Result { return Result{kind: resultDone} }

// Wait reports that the cluster is still working, or that stores are delayed on purpose, as by a pause.
// The next pass starts after at most delay.
func Wait(delay time.Duration) Result { return Result{kind: resultWait, delay: delay} }

// Retry reports a failure that can be temporary. An unattended operation runs the task again after a
// delay; any other operation ends with err.
func Retry(err error) Result { return Result{kind: resultRetry, err: err} }

// NoContact reports that PD could not be read. The tasks that need PD wait until it responds again.
func NoContact(err error) Result { return Result{kind: resultNoContact, err: err} }

// After sets the longest time until the next pass.
func (r Result) After(delay time.Duration) Result {
	r.delay = delay
	return r
}

// Retrying adapts a function to [Task.Run]. Its result is [Done], or [Retry] after an error.
func Retrying(run func(context.Context, *Pass) error) func(context.Context, *Pass) Result {
	return func(ctx context.Context, p *Pass) Result {
		if err := run(ctx, p); err != nil {
			return Retry(err)
		}

		return Done()
	}
}

// Fail reports a failure that a retry cannot resolve. The stores of the task make no further progress.
func Fail(err error) Result { return Result{kind: resultFail, err: err} }
