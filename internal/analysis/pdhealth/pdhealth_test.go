package pdhealth

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"ebb/internal/analysis/advice"
)

// probes maps the letters in the test cases to members.
var probes = map[rune]Probe{
	'U': {State: Up},
	'W': {State: Up, Write: 2 * time.Second},
	'D': {State: Down},
	'H': {State: NoResponse},
	'C': {State: NoResponse, IsConfirmed: true},
	'O': {State: WriteTimeout},
	'X': {State: Unreachable},
	'T': {State: Untested},
	'R': {State: ReadOnly},
	'L': {State: ReadOnly, Leader: true},
	'S': {State: ReadOnly, NoSpace: true},
}

// In a test case, + means that the clock advances, ? that it was not read, and < that it is a minute behind.
func TestJudge(t *testing.T) {
	for letters, want := range map[string]string{
		"U+":     "ok healthy",
		"UUW+":   "warning slow: PD works, but slowly: a write through pd-3 took 2.0s",
		"HHR+":   "warning slow",
		"UTD+":   "problem member-failed: PD works, but without pd-3; start pd-3",
		"UUH+":   "inconclusive timeout",
		"UUX+":   "inconclusive timeout",
		"UOO+":   "inconclusive timeout",
		"OOO+":   "warning slow",
		"UUU?":   "inconclusive clock-unknown",
		"UUUCC+": "problem member-failed: PD works, but without pd-4 and pd-5; 2 of these",
		"UHX+":   "inconclusive unreached: PD works, but ebb could not reach pd-2 and pd-3",
		"UTT+":   "inconclusive untested: PD works",
		"T+":     "inconclusive untested: ebb could not check",
		"RHX":    "problem no-quorum: PD cannot write: 2 of its 3 members do not respond; start pd-2; or start pd-3",
		"RRHX":   "problem no-quorum",
		"DDD":    "problem no-quorum: PD does not respond; 2 of these",
		"RRD":    "problem no-leader",
		"RLR":    "problem write-hangs: PD cannot write: its leader pd-2",
		"SSS":    "problem no-space",
		"UUD":    "problem clock: PD can write, but the TSO does not advance",
		"UUU<":   "warning clock-behind: PD works, but its clock is 1m0s behind",
	} {
		var h Health

		for i, letter := range strings.TrimRight(letters, "+<?") {
			m := probes[letter]
			m.Name, m.Fix = fmt.Sprint("pd-", i+1), advice.New("start pd-%d", i+1)
			h.Members = append(h.Members, m)
		}

		h.Clock.Advances = strings.HasSuffix(letters, "+")
		h.Clock.Behind = time.Duration(strings.Count(letters, "<")) * time.Minute
		h.Clock.IsUnknown = strings.HasSuffix(letters, "?")
		h.Evaluate()

		if got := fmt.Sprintf("%s %s: %s; %s", h.Result, h.Name, h.Summary, h.Hint()); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %s\nwant %s", letters, got, want)
		}
	}
}
