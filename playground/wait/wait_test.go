package wait

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestPollReportsLastCompletedCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0

		err := Poll(t.Context(), "a leader", time.Second, time.Minute, func(ctx context.Context) error {
			if calls++; calls <= 2 {
				return fmt.Errorf("attempt %d failed", calls)
			}

			<-ctx.Done()

			return ctx.Err()
		})

		if want := "wait for a leader: timed out after 1m0s: attempt 2 failed"; fmt.Sprint(err) != want {
			t.Errorf("got %v, want %s", err, want)
		}
	})
}

func TestPollStopsWhenCanceled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	err := Poll(ctx, "a leader", time.Second, time.Minute, func(context.Context) error { return io.EOF })
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want a cancellation", err)
	}
}

func TestCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if err := Call("PD to stop", time.Minute, func() error { return io.EOF }); !errors.Is(err, io.EOF) {
			t.Errorf("got %v, want the error of the function", err)
		}

		blocked := make(chan error)
		defer close(blocked)

		err := Call("PD to stop", time.Minute, func() error { return <-blocked })
		if want := "wait for PD to stop: timed out after 1m0s"; fmt.Sprint(err) != want {
			t.Errorf("got %v, want %s", err, want)
		}
	})
}
