package reconcile

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/semaphore"

	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/x/lists"
)

// auditEntry is the entry of one command in the audit log. It is written before the first change, and
// again when the command ends. It is safe for concurrent use.
type auditEntry struct {
	conn   *session.Conn
	reason string

	// mu guards the fields below. It is held during requests, and a wait for a sync.Mutex would stop the clock
	// of testing/synctest.
	mu *semaphore.Weighted
	// operation is nil before the first change.
	operation *state.Operation
	holder    state.Holder
	// A key in PD marks the operation as running. release deletes that key, and running ends if PD loses it.
	running context.Context
	release func()
	changed bool
}

func (a *auditEntry) lock()   { _ = a.mu.Acquire(context.Background(), 1) } // it fails only if the context ends
func (a *auditEntry) unlock() { a.mu.Release(1) }

// begin writes the entry, unless it exists. Stores that are added later are written at the end.
func (a *auditEntry) begin(ctx context.Context, name, target string, stores Stores, jobID string) error {
	a.lock()
	defer a.unlock()

	refs := lists.Map(stores, func(s Store) state.StoreRef { return state.StoreRef{ID: s.ID, Address: s.Node.Address()} })

	if a.operation != nil {
		a.operation.Stores = lists.AppendNew(a.operation.Stores, refs...)
		return nil
	}

	holder := state.NewHolder(name, a.conn.Env.Actor, a.conn.Env.PID, a.conn.Now())
	if next := a.holder.Since.Add(time.Millisecond); holder.Since.Before(next) { // the ID must differ from that of the last entry
		holder.Since = next
	}

	operation := state.NewOperation(holder, refs)
	operation.Job, operation.Reason, operation.TargetPhase = jobID, a.reason, target

	running, release, err := operation.Begin(ctx, a.conn.State, holder)

	switch {
	case err != nil && a.changed:
		return fmt.Errorf("%s: %w", name, err)
	case err != nil:
		return fmt.Errorf("%s: nothing was changed: %w", name, err)
	}

	a.operation, a.holder = operation, holder
	a.running, a.release = running, release

	return nil
}

// keepRunning marks the entry as running again if PD has lost that key, as in an outage or a restore.
func (a *auditEntry) keepRunning(ctx context.Context) {
	a.lock()
	defer a.unlock()

	if a.operation == nil || a.running.Err() == nil {
		return
	}

	a.release()
	a.release = func() {}

	if running, release, err := a.operation.Begin(ctx, a.conn.State, a.holder); err == nil { // else the next pass tries again
		a.running, a.release = running, release
	}
}

// id returns the ID of the entry, or a constant if it could not be written.
func (a *auditEntry) id() string {
	a.lock()
	defer a.unlock()

	if a.operation == nil {
		return "unaudited"
	}

	return a.operation.ID
}

func (a *auditEntry) setNote(text string) {
	a.lock()
	defer a.unlock()

	if a.operation != nil {
		a.operation.Note = text
	}
}

func (a *auditEntry) setChanged() {
	a.lock()
	defer a.unlock()

	a.changed = true
}

func (a *auditEntry) hasChanged() bool {
	a.lock()
	defer a.unlock()

	return a.changed
}

// noteUnchanged adds to an error that nothing was changed, if that is true of the whole command.
func (a *auditEntry) noteUnchanged(err error) error {
	if a.hasChanged() {
		return err
	}

	return fmt.Errorf("nothing was changed: %w", err)
}

// Close records in the audit log how the command has ended, if it has attempted a change.
// result is the name of its exit status. A command that had nothing to do still reconciles the store limits.
func (r *Reconciler) Close(ctx context.Context, result string, cause error) {
	if cause == nil && !r.hasReleasedLimits {
		r.releaseLimits(ctx, nil)
	}

	a := r.shared.audit

	a.lock()
	defer a.unlock()

	if a.operation == nil {
		return
	}

	ctx, end := CleanupContext(ctx)
	defer end()

	if err := a.operation.End(ctx, a.conn.State, a.conn.Now(), result, cause); err != nil {
		a.conn.Env.Warnf("ebb audit will not show the result of this command: %v", err)
	}

	a.release()
	a.operation = nil
}
