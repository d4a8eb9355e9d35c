package reconcile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/session"
)

// A ledger has the state of one operation that its tasks share. It is safe for concurrent use. A method whose name ends
// in Locked needs mu to be held.
type ledger struct {
	// These fields do not change.
	op      Operation
	shared  *shared
	advisor advisor // a copy of the reconciler's, from the start of the operation

	// mu guards the fields below.
	mu     sync.Mutex
	stores Stores
	// approval is the spec that this process may act on.
	approval approval
	// approvedAt is zero until the operation is approved.
	approvedAt time.Time
	// draining is set while PD migrates Regions, so that the operation continues without this process.
	draining bool
	// stalled is set if all leaving stores were stalled in the last [Progress].
	stalled bool
	// finalErr is the error with which the operation will end once its remaining stores have finished, or nil.
	finalErr error
}

// read returns a field of a ledger, or a value that get derives from several.
func read[T any](l *ledger, get func() T) T {
	l.mu.Lock()
	defer l.mu.Unlock()

	return get()
}

// write calls edit with mu held.
func (l *ledger) write(edit func()) {
	l.mu.Lock()
	defer l.mu.Unlock()

	edit()
}

func (l *ledger) allStores() Stores { return read(l, func() Stores { return slices.Clone(l.stores) }) }

func (l *ledger) isApproved() bool { return read(l, func() bool { return !l.approvedAt.IsZero() }) }

func (l *ledger) finalError() error { return read(l, func() error { return l.finalErr }) }

// sinceApproval returns how long the operation has been approved.
func (l *ledger) sinceApproval() time.Duration {
	return l.shared.env.Now().Sub(read(l, func() time.Time { return l.approvedAt }))
}

// isTimedOut reports whether the operation has used up [Operation.Timeout].
func (l *ledger) isTimedOut() bool { return l.op.Timeout > 0 && l.sinceApproval() >= l.op.Timeout }

// isHalt reports whether the final error of an operation has stopped it as a whole. The failure of single stores does not count.
func isHalt(finalErr error) bool { return finalErr != nil && !errors.Is(finalErr, errStoresFailed) }

// update calls edit for the current state of each of the stores, with l.mu held.
func (l *ledger) update(stores Stores, edit func(*Store)) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, s := range stores {
		edit(&l.stores[s.index])
	}
}

func (l *ledger) isUnfinished(s Store) bool {
	return !s.isDropped && !s.Phase.HasReached(l.op.Target)
}

func (l *ledger) unfinished() Stores { return l.allStores().Where(l.isUnfinished) }

// progress returns a number that grows whenever a store advances or is dropped.
func (l *ledger) progress() (sum int) {
	for _, s := range l.allStores() {
		sum += s.Phase.Position()
		if s.isDropped { // the sum must grow even if a restore of PD has also reset the store to Pending
			sum += job.Removed.Position() + 1
		}
	}

	return sum
}

// isDraining reports whether PD is still migrating the Regions of a store.
func (l *ledger) isDraining() bool {
	offline := l.unfinished().In(job.Offline)

	l.mu.Lock()
	defer l.mu.Unlock()

	return l.draining && len(offline) > 0
}

// resolve finds stores in a new session, and returns those that are still the same stores.
func (l *ledger) resolve(sess *session.Session, stores Stores) (resolved Stores) {
	nodes := sess.Match(sess.Snap).All()

	l.update(stores, func(s *Store) {
		// No monitor watches a Pending store yet, so only this function can see that it has returned.
		wasLeavingUnwatched := s.Phase == job.Pending && s.Node.Store != nil && s.Node.Store.Leaving()

		switch err := s.resolve(sess, nodes, l.op.Target); {
		case err != nil:
			l.failLocked(s, err)

		case wasLeavingUnwatched && s.IsUp() && l.op.Target.HasReached(job.Offline):
			s.Phase = job.Offline
			l.haltLocked(s, failure.Cancelled.Wrap(fmt.Errorf("%s is Up again: its scale-in was cancelled", s), ""))

		default:
			resolved = append(resolved, *s)
		}
	})

	return resolved
}

// noteStart records that a step has set a store Offline. From now on, its cancellation stops the queue.
func (l *ledger) noteStart(o change.Outcome) {
	if o.Step.Kind == change.StepSetOffline && o.Result == change.Done {
		l.update(l.allStores().WithID(o.Step.StoreID), func(s *Store) { s.hasStarted = true })
	}
}

// failLocked drops a store that cannot make progress. The operation fails when the others have finished.
func (l *ledger) failLocked(s *Store, err error) {
	l.shared.env.Log.Warn("store failed", "store", s.String(), "error", err)

	s.Err, s.isDropped = err, true

	l.finalErr = cmp.Or(l.finalErr, errStoresFailed)
}

// haltLocked implements [Pass.Halt] for one store.
func (l *ledger) haltLocked(s *Store, err error) {
	l.shared.env.Log.Warn("halted", "store", s.String(), "error", err)

	isCancellation := failure.KindOf(err) == failure.Cancelled
	s.isCancelled = s.isCancelled || isCancellation
	s.isDropped = true
	l.stopQueueLocked()

	// A cancellation must not hide the reason of an earlier halt.
	if !isCancellation || !isHalt(l.finalErr) {
		l.finalErr = err
	}
}

// stopQueueLocked drops the stores that have not started to leave, and reports whether there were any.
func (l *ledger) stopQueueLocked() (dropped bool) {
	for i := range l.stores {
		if s := &l.stores[i]; s.isQueued() && !s.isDropped {
			s.isDropped, dropped = true, true
		}
	}

	return dropped
}

// cancelQueueLocked drops the queued stores because stopper was cancelled. If there are any, the operation will fail.
func (l *ledger) cancelQueueLocked(stopper *job.StoreSpec) {
	hadQueue := l.stopQueueLocked()
	if hadQueue && l.finalErr == nil {
		l.finalErr = l.cancelledErrorLocked(stopper)
	}
}

// cancelledErrorLocked reports the cancellation that stops a job.
func (l *ledger) cancelledErrorLocked(stopper *job.StoreSpec) error {
	rest := l.stores.Where(func(s Store) bool {
		entry := s.In(&l.approval.spec)
		return entry != nil && s.knownPhase() == job.Pending && entry.Protections.Find(job.Protection.IsCancellation) == nil
	})
	stopped := l.advisor.newStoppedError(stopper, session.NodeNames(rest.Nodes()))

	return stopped.kind.New(stopped.reason, "%v", stopped.hint)
}

// checkAllFinished returns nil only if each store has reached the target, or is protected.
func (l *ledger) checkAllFinished() error {
	l.mu.Lock()
	defer l.mu.Unlock()

	fallsShort := func(s Store) bool { return !s.Phase.HasReached(l.op.Target) && !s.isSkipped() && !isRefusal(s.Err) }

	if l.finalErr == nil && slices.ContainsFunc(l.stores, fallsShort) {
		l.finalErr = errStoresFailed

		// A cancellation stops the queue even if it came too late to keep its own store from becoming Tombstone.
		if stopper := l.approval.spec.QueueStopper(); stopper != nil {
			l.finalErr = l.cancelledErrorLocked(stopper)
		}
	}

	return l.finalErr
}
