package e2e

import (
	"context"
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
	mu   sync.Mutex
	away map[uint64]time.Time // since when a store runs again; zero while it does not

	restarts, elections, loads int
}

// lingers is how long PD can still show that a store was away, or slow.
const lingers = 15 * time.Second

func (u *unrest) run(ctx context.Context) {
	for wait(ctx, time.Duration(5+rand.IntN(20))*time.Second) {
		switch rand.IntN(4) {
		case 0, 1:
			u.restart(ctx)
		case 2:
			if u.Members().TransferLeader(ctx, "") == nil {
				u.elections++
			}
		case 3: // from idle to far more than the disks can take
			u.Fleet().BusyClients([]float64{0.03, 0.5, 0.9, 0.97, 0.99}[rand.IntN(5)])
			u.loads++
		}
	}
}

// restart takes a store away for up to 40 seconds, as a large TiKV needs to start.
func (u *unrest) restart(ctx context.Context) {
	s := u.tikv()[rand.IntN(len(u.tikv()))]
	u.note(s.ID, time.Time{})
	u.restarts++

	if err := u.Fleet().StopStore(s.ID); err != nil {
		u.Error(err)
	}

	wait(ctx, time.Duration(rand.IntN(40))*time.Second)

	if err := u.Fleet().StartStore(s.ID); err != nil && ctx.Err() == nil {
		u.Error(err)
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
			return u.truth(id).SlowScore == 1 && !u.wasAway(id, began) // it was slow when it ended
		}

		return true
	})
}

// Nothing is wrong with a cluster whose stores restart one by one, whose PD elects leaders, and
// whose clients sometimes ask for more than it can do. Whoever is called out of bed for that
// switches the alarm off. EBB_SOAK is how long to look, such as 1h.
func TestNoFalseAlarm(t *testing.T) {
	long := 3 * time.Minute

	if text := os.Getenv("EBB_SOAK"); text != "" {
		var err error
		if long, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
	}

	b := newBench(t, setup{members: 3, tikv: 4, regions: 60, speed: 1})
	u := &unrest{bench: b, away: make(map[uint64]time.Time)}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { u.run(ctx) })

	looks, alarms := 0, 0
	for end := time.Now().Add(long); time.Now().Before(end); looks++ {
		began := time.Now()
		d := b.diagnose()

		wrong := slices.DeleteFunc(slices.Clone(d.Causes), func(c namedCause) bool {
			return c.Result == "note" ||
				u.isTrue(&c, began)
		})
		if len(wrong) > 0 || d.Result == "unknown" {
			alarms++
			t.Errorf("false alarm %d, %s after the start:\n%s", alarms,
				time.Since(end.Add(-long)).Round(time.Second), d.brief())
		}

		time.Sleep(time.Until(began.Add(3 * time.Second)))
	}

	cancel()
	wg.Wait()

	t.Logf("%d false alarms at %d looks in %v, with %d restarts, %d elections, %d changes of load", alarms, looks,
		long, u.restarts, u.elections, u.loads)
}
