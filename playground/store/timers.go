package store

import (
	"slices"
	"sort"
	"time"
)

// timer is a scheduled event of the model.
type timer struct {
	at  time.Time
	run func()
}

// after runs fn when d has passed on the model's clock. Timers that are due at the same moment
// run in the order in which they were set, so that a run repeats.
func (m *sim) after(d time.Duration, fn func()) {
	at := m.now().Add(d)
	i := sort.Search(len(m.timers), func(i int) bool { return m.timers[i].at.After(at) })
	m.timers = slices.Insert(m.timers, i, timer{at: at, run: fn})

	if i == 0 {
		signal(m.wake)
	}
}

// advance runs every timer that is due and returns the time to the next one.
func (m *sim) advance() time.Duration {
	for len(m.timers) > 0 {
		next := m.timers[0]
		if wait := next.at.Sub(m.now()); wait > 0 {
			return wait
		}

		m.timers = m.timers[1:]
		next.run()
	}

	return time.Hour
}
