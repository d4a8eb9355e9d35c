package cmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"ebb/internal/x/lists"
)

// slowPDTracker records slow responses from PD, to explain why a command takes long. It only informs the
// user: a slow PD is not treated as down.
type slowPDTracker struct {
	mu        sync.Mutex
	hasWarned bool // the note about waiting was printed
	path      string
	longest   time.Duration
}

// newCallback returns the function that the PD client calls for a slow request.
func (s *slowPDTracker) newCallback(env *Env) func(path string, took time.Duration, answered bool) {
	return func(path string, took time.Duration, answered bool) {
		if !env.ReportsSlowPD {
			return
		}

		s.mu.Lock()
		defer s.mu.Unlock()

		if answered {
			if took > s.longest {
				s.path, s.longest = path, took
			}

			return
		}

		if !s.hasWarned {
			s.hasWarned = true
			env.printMessage(kindNote, "no response from PD for %s; still waiting", took)
		}
	}
}

// printSummary reports the slowest response, if there was a slow one.
func (s *slowPDTracker) printSummary(env *Env) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.longest > 0 {
		env.printMessage(kindNote, "PD is slow: its response to %s took %s", s.path, s.longest.Round(100*time.Millisecond))
	}
}

// hostWaitNoticeDelay is how long a command waits for a host before it prints a notice.
const hostWaitNoticeDelay = 2 * time.Second

// hostWaitTracker prints which hosts a command is waiting for, and why. It repeats the notice at growing
// intervals.
type hostWaitTracker struct {
	notify func(text string)

	mu      sync.Mutex
	pending []*hostWait
	// hasTimer is set while a tick is scheduled.
	hasTimer   bool
	lastNotice time.Time
}

type hostWait struct {
	host, action string
	since        time.Time
}

// track records that the command is waiting for host to complete action, until end is called.
func (w *hostWaitTracker) track(host, action string) (end func()) {
	w.mu.Lock()
	defer w.mu.Unlock()

	one := &hostWait{host: host, action: action, since: time.Now()}
	w.pending = append(w.pending, one)
	if !w.hasTimer {
		w.hasTimer = true
		time.AfterFunc(hostWaitNoticeDelay, w.tick)
	}

	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.pending = slices.DeleteFunc(w.pending, func(o *hostWait) bool { return o == one })
	}
}

// tick prints a notice about the oldest wait if one is due, and reschedules itself while any wait is
// pending.
func (w *hostWaitTracker) tick() {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.hasTimer = len(w.pending) > 0
	if !w.hasTimer {
		w.lastNotice = time.Time{}
		return
	}

	time.AfterFunc(hostWaitNoticeDelay/4, w.tick)
	oldest := w.pending[0]
	age := time.Since(oldest.since)
	if age < hostWaitNoticeDelay || time.Since(w.lastNotice) < min(max(age/2, 5*time.Second), 30*time.Second) {
		return
	}

	w.lastNotice = time.Now()
	w.notify(w.formatNotice(oldest, age))
}

func (w *hostWaitTracker) formatNotice(oldest *hostWait, age time.Duration) string {
	var hosts []string
	for _, o := range w.pending {
		if o.action == oldest.action {
			hosts = lists.AppendNew(hosts, o.host)
		}
	}

	names := strings.Join(hosts, ", ")
	if len(hosts) > 3 {
		names = fmt.Sprintf("%s and %d more hosts", strings.Join(hosts[:2], ", "), len(hosts)-2)
	}

	action := cmp.Or(oldest.action, "respond")

	return fmt.Sprintf("waiting for %s to %s (%s)", names, action, age.Round(time.Second))
}
