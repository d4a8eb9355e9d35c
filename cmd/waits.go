package cmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"ebb/internal/lists"
)

// silenceLimit is how long a command may wait for hosts without a word.
const silenceLimit = 2 * time.Second

// waits says for which hosts a command waits, and what for, once that takes long: again and again,
// in ever longer intervals.
type waits struct {
	say func(text string)

	mu   sync.Mutex
	open []*openWait
	// runs is set while there is a timer, said is the time of the last line.
	runs bool
	said time.Time
}

type openWait struct {
	host, doing string
	since       time.Time
}

// begin notes that the command waits for a host to do something, until end is called.
func (w *waits) begin(host, doing string) (end func()) {
	w.mu.Lock()
	defer w.mu.Unlock()

	one := &openWait{host, doing, time.Now()}
	w.open = append(w.open, one)
	if !w.runs {
		w.runs = true
		time.AfterFunc(silenceLimit, w.tick)
	}

	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.open = slices.DeleteFunc(w.open, func(o *openWait) bool { return o == one })
	}
}

// tick says what is late, if that is due.
func (w *waits) tick() {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.runs = len(w.open) > 0; !w.runs {
		w.said = time.Time{}
		return
	}

	time.AfterFunc(silenceLimit/4, w.tick)
	oldest := w.open[0]
	age := time.Since(oldest.since)
	if age < silenceLimit || time.Since(w.said) < min(max(age/2, 5*time.Second), 30*time.Second) {
		return
	}

	w.said = time.Now()
	w.say(w.text(oldest, age))
}

func (w *waits) text(oldest *openWait, age time.Duration) string {
	var hosts []string
	for _, o := range w.open {
		if o.doing == oldest.doing {
			hosts = lists.AppendNew(hosts, o.host)
		}
	}

	names := strings.Join(hosts, ", ")
	if len(hosts) > 3 {
		names = fmt.Sprintf("%s and %d more hosts", strings.Join(hosts[:2], ", "), len(hosts)-2)
	}

	doing := cmp.Or(oldest.doing, "answer")

	return fmt.Sprintf("waiting for %s to %s (%s)", names, doing, age.Round(time.Second))
}
