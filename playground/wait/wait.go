// Package wait limits the time that the playground waits for PD, a store or a host. Each error names the event
// that did not happen.
package wait

import (
	"context"
	"fmt"
	"time"
)

// Poll calls check at every interval until it returns nil. If the timeout expires or ctx is canceled first, the
// error includes the last result of check. event completes the phrase "wait for", as in "a PD leader".
func Poll(ctx context.Context, event string, interval, timeout time.Duration, check func(context.Context) error) error {
	ctx, cancel := WithTimeout(ctx, timeout)
	defer cancel()

	var last error

	for {
		err := check(ctx)
		if err == nil {
			return nil
		}

		// A check that ctx has interrupted reports only the interruption.
		if last == nil || ctx.Err() == nil {
			last = err
		}

		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w: %w", event, context.Cause(ctx), last)
		case <-time.After(interval):
		}
	}
}

// Call returns the result of a function that cannot be canceled. If the timeout expires first, Call returns an
// error, and the function continues in the background.
func Call(event string, timeout time.Duration, fn func() error) error {
	done := make(chan error, 1)
	go func() { done <- fn() }()

	select {
	case err := <-done:
		return err
	case <-time.After(timeout):
		return fmt.Errorf("wait for %s: timed out after %v", event, timeout)
	}
}

// WithTimeout is like context.WithTimeout, but context.Cause reports the length of the timeout.
func WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, timeout, fmt.Errorf("timed out after %v", timeout))
}
