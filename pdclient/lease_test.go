package pdclient

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// A lock is not lost with a slow PD, nor with one request that gets no answer.
func TestKeep(t *testing.T) {
	for name, tt := range map[string]struct {
		first, later time.Duration // that a renewal takes
		answer       error
		lost         bool
	}{
		"slow":           {8 * time.Second, 8 * time.Second, nil, false},
		"one is silent":  {time.Hour, 8 * time.Second, nil, false},
		"all are silent": {time.Hour, time.Hour, nil, true},
		"it has expired": {0, 0, errLeaseGone, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			takes := tt.first
			renew := func(ctx context.Context) error {
				defer func() { takes = tt.later }()

				if err := Sleep(ctx, takes); err != nil {
					return err
				}

				return tt.answer
			}

			stop, lost := make(chan struct{}), false
			time.AfterFunc(10*holdTTL, func() { close(stop) })
			keep(t.Context(), renew, time.Now(), stop, func() { lost = true })

			if lost != tt.lost {
				t.Errorf("%s: lost: %v", name, lost)
			}
		})
	}
}
