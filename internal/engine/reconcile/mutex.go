package reconcile

import "context"

// Mutex is a mutual exclusion lock that may be held during a request. Unlike a wait for a sync.Mutex, a
// wait for it can be cancelled, and lets the clock of testing/synctest advance. The zero value is not usable.
type Mutex chan struct{}

// NewMutex returns an unlocked mutex.
func NewMutex() Mutex { return make(Mutex, 1) }

// Lock locks m.
func (m Mutex) Lock() { m <- struct{}{} }

// LockContext locks m, or returns the error of ctx if that ends first.
func (m Mutex) LockContext(ctx context.Context) error {
	select {
	case m <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Unlock unlocks m.
func (m Mutex) Unlock() { <-m }
