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

// unrest is what happens to every cluster: stores restart, PD elects leaders, clients come and go.
type unrest struct {
	*bench
	t *testing.T

	mu   sync.Mutex
	away map[uint64]time.Time // since when a store runs again; zero while it does not

}

// lingers is how long PD can still show that a store was away, or slow.
const lingers = 15 * time.Second

func (u *unrest) run(ctx context.Context) {
	for wait(ctx, time.Duration(5+rand.IntN(20))*time.Second) {
		switch rand.IntN(4) {
		case 0, 1:
			u.restart(ctx)
		case 2:
			u.PD.TransferLeader(ctx, "")
		case 3: // from idle to far more than the disks can take
			u.Fleet.BusyClients([]float64{0.03, 0.5, 0.9, 0.97, 0.99}[rand.IntN(5)])

		}
	}
}

// restart takes a store away for up to 40 seconds, as a large TiKV needs to start.
func (u *unrest) restart(ctx context.Context) {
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

func (u *unrest) note(id uint64, back time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.away[id] = back
}

// wasAway reports whether a store was away when ebb began to look, or shortly before.
func (u *unrest) wasAway(id uint64, began time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()

	back, restarted := u.away[id]

	return restarted && (back.IsZero() || began.Sub(back) < lingers)
}

// isTrue reports whether a cause is there: a store is away that is said to be silent, or slow that
// is said to be slow.
func (u *unrest) isTrue(c *namedCause, began time.Time) bool {
	return len(c.Stores) > 0 && !slices.ContainsFunc(c.Stores, func(id uint64) bool {
		switch c.ID {
		case "D20", "D23":
			return !u.wasAway(id, began)
		case "D18":
			return u.store(fmt.Sprint(id)).SlowScore == 1 && !u.wasAway(id, began) // it was slow when it ended
		}

		return true
	})
}

// Nothing is wrong with a cluster whose stores restart one by one, whose PD elects leaders, and
// whose clients sometimes ask for more than it can do. Whoever is called out of bed for that
// switches the alarm off. EBB_SOAK is how long to look, such as 1h.
func TestNoFalseAlarm(t *testing.T) {
	long := sure(time.ParseDuration(cmp.Or(os.Getenv("EBB_SOAK"), "3m")))

	journey(t, "--pd-count 3 --stores 4 --speed 1", func(b *bench) {
		u := &unrest{bench: b, t: t, away: make(map[uint64]time.Time)}

		var wg sync.WaitGroup
		defer wg.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), long)
		defer cancel()

		wg.Go(func() { u.run(ctx) })

		for wait(ctx, 3*time.Second) {
			began := time.Now()
			d := b.diagnosis()

			wrong := func(c namedCause) bool { return c.Result != "note" && !u.isTrue(&c, began) }
			if d.Result == "unknown" || slices.ContainsFunc(d.Causes, wrong) {
				t.Errorf("false alarm at %s: %+v", began.Format(time.TimeOnly), d)
			}
		}
	})
}
