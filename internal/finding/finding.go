// Package finding has what a check before a change finds, and what diagnose finds
// afterwards. They are the same thing: a reason why something cannot happen, or happens
// slowly, with the next command.
package finding

import (
	"slices"

	"ebb/internal/advice"
	"ebb/pdclient/cluster"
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

// Inconclusive is the Variant of a finding whose check could not read its input.
const Inconclusive = "inconclusive"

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
	// Next is what to type or do next, absent when there is nothing to do. Danger is what that could
	// harm, "" for nothing.
	Next   advice.Advice `json:"next,omitzero"`
	Danger string        `json:"danger,omitempty"`
	// Risk names the risk that --accept-risk takes to go on in spite of a Problem or of a
	// check that could not look; "" when nothing can override it.
	Risk string `json:"risk,omitempty"`
	// Accepted is set when the risk was accepted; the result stays.
	Accepted bool `json:"accepted,omitempty"`
	// Doc is the page about it, "" when there is none.
	Doc string `json:"doc,omitempty"`

	// Variant tells apart the dangers that one check can report. It is part of the Key, which is
	// stored with an approval, so it must stay stable.
	Variant string `json:"-"`
	// Concerns are the stores that belong to the Key in addition to Stores.
	Concerns []cluster.StoreID `json:"-"`
	// SpeedOnly is set if the finding reports no danger, only that Regions will move slowly.
	SpeedOnly bool `json:"-"`
}

// Hint returns Next on one line.
func (f *Finding) Hint() string { return f.Next.Line() }

// Key identifies the danger that a finding reports, independently of its wording and its numbers.
type Key struct {
	// Kind is the name of the check, followed by "/" and a variant if the check has several.
	Kind string `json:"kind"`
	// Stores are the stores that the danger concerns, in ascending order; none for the whole cluster.
	Stores []cluster.StoreID `json:"stores,omitempty"`
}

// Key returns the key of the finding.
func (f *Finding) Key() Key {
	key := Key{Kind: f.Name}
	if f.Variant != "" {
		key.Kind += "/" + f.Variant
	}

	key.Stores = slices.Concat(f.Stores, f.Concerns)
	slices.Sort(key.Stores)
	key.Stores = slices.Compact(key.Stores)

	return key
}

// Covers reports whether an operator who accepted k has also accepted other: both are of the same
// kind, and other concerns no further store.
func (k Key) Covers(other Key) bool {
	isNew := func(id cluster.StoreID) bool { return !slices.Contains(k.Stores, id) }

	return k.Kind == other.Kind && !slices.ContainsFunc(other.Stores, isNew)
}

// IsWarning reports whether the finding is a warning or an accepted risk.
func (f *Finding) IsWarning() bool { return f.Result == Warning || f.Accepted }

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
