package cmd

import (
	"sync"
	"time"
)

// slowPD remembers how slow PD was, which is the reason why a command takes long. PD that is
// slow is not down: ebb waits for it, says so, and judges nothing by it.
type slowPD struct {
	mu      sync.Mutex
	waiting bool // that was said
	path    string
	longest time.Duration
}

// note returns what the client of PD calls for a slow answer. It can be called on nil.
func (s *slowPD) note(env *Env) func(path string, took time.Duration, answered bool) {
	if s == nil {
		return nil
	}

	return func(path string, took time.Duration, answered bool) {
		s.mu.Lock()
		defer s.mu.Unlock()

		if answered {
			if took > s.longest {
				s.path, s.longest = path, took
			}

			return
		}

		if !s.waiting {
			s.waiting = true
			env.say(kindNote, "PD has not answered for %s; ebb goes on waiting", took)
		}
	}
}

// tell says at the end of a command how long an answer took.
func (s *slowPD) tell(env *Env) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.longest > 0 {
		env.say(kindNote, "PD is slow: its answer to %s took %s", s.path, s.longest.Round(100*time.Millisecond))
	}
}
