package reconcile

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/semaphore"

	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// cleanupTimeout bounds the work that remains when a command ends.
const cleanupTimeout = 30 * time.Second

// cleanupNoticeDelay is how long that work runs before it is announced.
const cleanupNoticeDelay = time.Second

// CleanupContext returns a context for work that must be done also after an interrupt. It outlives ctx
// by a moment, because the operator is waiting, and expires after 30 seconds.
func CleanupContext(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, release := change.WithGracePeriod(ctx)
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)

	return ctx, func() {
		cancel()
		release()
	}
}

// clusterLock keeps others from changing the cluster. It is ebb's lock in etcd, and PD's maintenance
// lock where PD has one, which keeps out other tools. It is safe for concurrent use.
type clusterLock struct {
	pass           *Pass
	operation, key string
	// isUndo is set for a change that undoes a scale-in. It continues if the lock cannot be stored, or if another tool
	// has PD's maintenance lock.
	isUndo bool

	// mu guards the fields below. It is held during requests, and a wait for a sync.Mutex would stop the clock
	// of testing/synctest.
	mu *semaphore.Weighted
	// held ends when the lock is lost. held and unlock are nil while the lock is not held.
	held   context.Context
	unlock func()
	// isSkipped is set while the change runs without the lock, because its key cannot be read.
	isSkipped bool
	// hasMaintenance is set while PD can have the maintenance task of this command.
	hasMaintenance bool
}

// maintenanceType is the type of ebb's tasks in PD's maintenance lock.
const maintenanceType = "ebb"

func (p *Pass) newLock(operation, key string) *clusterLock {
	return &clusterLock{mu: semaphore.NewWeighted(1), pass: p, operation: operation, key: key}
}

// isUrgent reports whether the change continues if the key of the lock cannot be read: it undoes a scale-in, or
// its own stores are dead. Other stores of the job can be live.
func (l *clusterLock) isUrgent() bool {
	if l.isUndo {
		return true
	}

	return change.TraitsOf(l.operation).Drains && l.pass.Session.Snap.AreDead(l.pass.Stores.IDs())
}

// acquire takes the lock. If the lock is held already, it returns an error if the lock was lost.
func (l *clusterLock) acquire(ctx context.Context) error {
	_ = l.mu.Acquire(context.WithoutCancel(ctx), 1) // it fails only if the context ends
	defer l.mu.Release(1)

	if l.isSkipped && !l.isUrgent() { // a dead store has recovered
		return &state.LockedError{Key: l.key}
	}

	if l.held != nil {
		return context.Cause(l.held)
	}

	sh, sess := l.pass.shared, l.pass.Session

	if err := sh.lockTurn.Acquire(ctx, 1); err != nil {
		return err
	}

	started := sh.env.Now()
	holder := state.NewHolder(l.operation, sh.env.Actor, sh.env.PID, sess.Now())

	// A cancellation does not wait for an unreadable lock: that lock may never expire, and the store would become
	// Tombstone meanwhile. The holder of such a lock has the PID 0.
	var isUnreadable bool

	sleep := func(ctx context.Context, d time.Duration) error {
		if isUnreadable && l.isUndo {
			return &state.LockedError{Key: l.key}
		}

		return sh.env.Sleep(ctx, d)
	}

	held, unlock, err := state.Lock(ctx, sess.State, l.key, holder, sh.env.Now, sleep, func(other *state.Holder) {
		isUnreadable = other.PID == 0
		sh.env.ProgressOnce("waiting for %s", other.Describe())
	})
	sh.env.Log.InfoContext(ctx, "lock", "key", l.key, "error", err, "duration", sh.env.Now().Sub(started))

	if locked, ok := errors.AsType[*state.LockedError](err); ok && locked.Holder.PID == 0 && l.isUrgent() {
		sh.env.Warnf("%v; %s cannot wait, so it continues without the lock", err, l.operation)

		l.isSkipped = true
		held = context.WithoutCancel(ctx)
		unlock = func() {}
		err = nil
	}

	if l.isUndo && isStorageFailure(ctx, err) {
		sh.env.Warnf("%v; %s only undoes a change, so it continues", err, l.operation)
		l.held, l.unlock = context.WithoutCancel(ctx), func() {}

		return nil
	}

	if err != nil {
		sh.lockTurn.Release(1)
		return err
	}

	l.held, l.unlock = held, unlock

	if err := l.acquireMaintenance(ctx); err != nil {
		l.releaseLocked(ctx)
		return err
	}

	return nil
}

// isStorageFailure reports whether err only means that a key could not be written: no other command holds it, and
// the operation may continue.
func isStorageFailure(ctx context.Context, err error) bool {
	_, isLocked := errors.AsType[*state.LockedError](err)
	return err != nil && !isLocked && ctx.Err() == nil && !isFatal(err)
}

func (l *clusterLock) acquireMaintenance(ctx context.Context) error {
	var err error
	if l.key == state.ClusterLock {
		err = l.startMaintenance(ctx)
	} else {
		err = l.pass.Session.PD.CheckMaintenance(ctx, maintenanceType)
	}

	if _, isBusy := errors.AsType[*pdclient.MaintenanceBusyError](err); isBusy && l.isUndo {
		l.pass.shared.env.Warnf("%v; %s only undoes a change, so it continues", err, l.operation)
		return nil
	}

	if errors.Is(err, pdclient.ErrNotSupported) {
		return nil
	}

	return err
}

// startMaintenance starts a maintenance task in PD. It first ends the task of a command that was killed: the
// caller holds ebb's lock, so no command in the audit log can still need PD's.
func (l *clusterLock) startMaintenance(ctx context.Context) error {
	sh, sess := l.pass.shared, l.pass.Session
	task := cluster.MaintenanceTask{Type: maintenanceType, ID: sh.audit.id(), Description: l.operation + " by " + sh.env.Actor}

	err := sess.PD.StartMaintenance(ctx, task)

	if busy, ok := errors.AsType[*pdclient.MaintenanceBusyError](err); ok && busy.Task.Type == maintenanceType {
		isKnown, readErr := state.HasOperation(ctx, sess.State, busy.Task.ID)
		if readErr != nil {
			return readErr
		}

		if isKnown {
			if err := sess.PD.EndMaintenance(ctx, maintenanceType, busy.Task.ID); err != nil {
				return err
			}

			err = sess.PD.StartMaintenance(ctx, task)
		}
	}

	l.hasMaintenance = err == nil || errors.Is(err, pdclient.ErrOutcomeUnknown)

	return err
}

// release releases the lock if it is held.
func (l *clusterLock) release(ctx context.Context) {
	_ = l.mu.Acquire(context.WithoutCancel(ctx), 1) // it fails only if the context ends
	defer l.mu.Release(1)

	if l.held != nil {
		l.releaseLocked(ctx)
	}
}

func (l *clusterLock) releaseLocked(ctx context.Context) {
	sh := l.pass.shared

	if l.hasMaintenance {
		ctx, end := CleanupContext(ctx)
		defer end()

		if err := l.pass.Session.PD.EndMaintenance(ctx, maintenanceType, sh.audit.id()); err != nil {
			sh.env.Warnf("release PD's maintenance lock: %v", err)

			for _, hint := range failure.Hints(err) {
				sh.env.Hintf("%s", hint)
			}
		}
	}

	l.unlock()
	l.held = nil
	l.isSkipped = false
	l.hasMaintenance = false
	sh.lockTurn.Release(1)
}
