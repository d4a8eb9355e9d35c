package e2e

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"
)

// disturber generates the normal disturbances of a cluster: store restarts, PD elections and changing load.
type disturber struct {
	*bench
	t *testing.T

	mu   sync.Mutex
	away map[uint64]time.Time // when a store came back; zero while it is down

}

// recoveryLag is how long PD may still show a recovered store as down or slow.
const recoveryLag = 15 * time.Second

func (u *disturber) run(ctx context.Context) {
	for wait(ctx, time.Duration(5+rand.IntN(20))*time.Second) {
		switch rand.IntN(4) {
		case 0, 1:
			u.restart(ctx)
		case 2:
			u.PD.TransferLeader(ctx, "")
		case 3: // from idle to far more than the disks can take
			u.Fleet.SetClientLoad([]float64{0.03, 0.5, 0.9, 0.97, 0.99}[rand.IntN(5)])

		}
	}
}

// restart stops a store for up to 40 seconds, the startup time of a large TiKV.
func (u *disturber) restart(ctx context.Context) {
	s := u.Fleet.Stores()[rand.IntN(4)]
	u.note(s.ID, time.Time{})

	if err := u.Fleet.StopStore(s.ID); err != nil {
		u.t.Error(err)
	}

	wait(ctx, time.Duration(rand.IntN(40))*time.Second)

	if err := u.Fleet.StartStore(s.ID); err != nil && ctx.Err() == nil {
		u.t.Error(err)
	}

	u.note(s.ID, time.Now())
}

func wait(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

func (u *disturber) note(id uint64, back time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.away[id] = back
}

// wasDown reports whether a store was down when the diagnosis started, or shortly before.
func (u *disturber) wasDown(id uint64, began time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()

	back, restarted := u.away[id]

	return restarted && (back.IsZero() || began.Sub(back) < recoveryLag)
}

// isRealCause reports whether a cause is real: the store that it calls silent is down, or the one that it calls
// slow is slow.
func (u *disturber) isRealCause(c *namedCause, began time.Time) bool {
	return len(c.Stores) > 0 && !slices.ContainsFunc(c.Stores, func(id uint64) bool {
		switch c.ID {
		case "D20", "D23":
			return !u.wasDown(id, began)
		case "D18":
			return u.store(fmt.Sprint(id)).SlowScore == 1 && !u.wasDown(id, began) // it was slow when it ended
		}

		return true
	})
}

// Rolling restarts, PD elections and temporary overload are not problems. Users disable an alert that
// fires for them. EBB_SOAK is the duration of the test, such as 1h.
func TestNoFalseAlarm(t *testing.T) {
	long := sure(time.ParseDuration(cmp.Or(os.Getenv("EBB_SOAK"), "3m")))

	runOnPlayground(t, "--pd-count 3 --stores 4 --speed 1", func(b *bench) {
		u := &disturber{bench: b, t: t, away: make(map[uint64]time.Time)}

		var wg sync.WaitGroup
		defer wg.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), long)
		defer cancel()

		wg.Go(func() { u.run(ctx) })

		for wait(ctx, 3*time.Second) {
			began := time.Now()
			d := b.diagnosis()

			wrong := func(c namedCause) bool { return c.Result != "note" && !u.isRealCause(&c, began) }
			if d.Result == "unknown" || slices.ContainsFunc(d.Causes, wrong) {
				t.Errorf("false alarm at %s: %+v", began.Format(time.TimeOnly), d)
			}
		}
	})
}
