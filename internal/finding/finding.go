// Package finding has what a check before a change finds, and what diagnose finds
// afterwards. They are the same thing: a reason why something cannot happen, or happens
// slowly, with the next command.
package finding

import (
	"cmp"
	"fmt"
	"strings"

	"ebb/internal/cluster"
	"ebb/internal/lists"
)

// Result is what a check says. The zero value is Unknown, so that a check that forgets
// to answer is never taken for a yes.
type Result int

// The results.
const (
	Unknown       Result = iota // the check could not look
	OK                          // looked, and it is fine
	NotApplicable               // this PD or this cluster has no such thing
	Note                        // worth knowing
	Warning                     // makes it slower, or could go wrong
	Problem                     // looked, and the answer is no
)

var resultNames = []string{"unknown", "ok", "n/a", "note", "warning", "problem"}

func (r Result) String() string { return resultNames[r] }

// MarshalText writes the result by name.
func (r Result) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// Finding is what one check found.
type Finding struct {
	// ID is the number of the check's page, such as "D10"; "" for the checks of verbs that
	// delete.
	ID string `json:"id,omitempty"`
	// Name is the check, such as "low-space". It is stable.
	Name   string `json:"name"`
	Result Result `json:"result"`
	// Blocked is the number of regions that it keeps on the stores; 0 when that is not
	// what it does, or it was not counted.
	Blocked int `json:"regions_blocked,omitempty"`
	// Summary is one sentence without full stop.
	Summary string `json:"summary"`
	// Evidence lists the facts behind the summary, each with where it came from.
	Evidence []string           `json:"evidence,omitempty"`
	Stores   []cluster.StoreID  `json:"stores,omitempty"`
	Regions  []cluster.RegionID `json:"regions,omitempty"` // examples, at most cluster.MaxExamples
	// Next is what to type or do next, "" when there is nothing to do; see Choose for
	// several ways. Danger is what that could harm, "" for nothing.
	Next   string `json:"next,omitempty"`
	Danger string `json:"danger,omitempty"`
	// Risk names the risk that --accept-risk takes to go on in spite of a Problem or of a
	// check that could not look; "" when nothing can override it.
	Risk string `json:"risk,omitempty"`
	// Accepted is set when the risk was accepted; the result stays.
	Accepted bool `json:"accepted,omitempty"`
	// Doc is the page about it, "" when there is none.
	Doc string `json:"doc,omitempty"`
}

const oneOf = "one of these:"

// Choose lists ways forward, of which n are needed, one in a line. A way can be such a list itself.
// An empty one is left out.
func Choose(n int, ways ...string) string {
	ways = lists.Without(ways, func(way string) bool { return way == "" })
	if len(ways) < 2 {
		return cmp.Or(ways...)
	}

	text := oneOf
	if n > 1 {
		text = fmt.Sprintf("%d of these:", n)
	}

	for _, way := range ways {
		text += "\n- " + strings.TrimPrefix(way, oneOf+"\n- ")
	}

	return text
}

// Hint is Next on one line.
func (f *Finding) Hint() string {
	text := strings.TrimPrefix(f.Next, oneOf+"\n- ")
	return strings.ReplaceAll(strings.Replace(text, ":\n- ", ": ", 1), "\n- ", "; or ")
}

// Blocks reports whether the finding stops a change.
func (f *Finding) Blocks() bool { return f.Result == Problem && !f.Accepted }

// Verdict is the weight of all findings together: Problem if one blocks, else Unknown if
// one could not look, else OK.
func Verdict(findings []Finding) Result {
	verdict := OK
	for i := range findings {
		switch {
		case findings[i].Blocks():
			return Problem
		case findings[i].Result == Unknown && !findings[i].Accepted:
			verdict = Unknown
		}
	}

	return verdict
}
