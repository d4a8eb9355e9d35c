// Package finding defines the result of a preflight check or a diagnosis: a reason why an operation is
// unsafe, blocked or slow, with its evidence and remediation.
package finding

import (
	"cmp"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/pdclient/cluster"
)

// Result is the outcome of a check. The zero value is Inconclusive, so that a check that sets no result never
// counts as passed.
type Result int

// The results of a check.
const (
	Inconclusive  Result = iota // the check was inconclusive
	OK                          // the check passed
	NotApplicable               // the check does not apply to this PD or cluster
	Note                        // for information only
	Warning                     // the operation is slower or riskier
	Problem                     // the check failed
)

var resultNames = []string{"inconclusive", "ok", "n/a", "note", "warning", "problem"}

func (r Result) String() string { return resultNames[r] }

// MarshalText encodes the result as its name.
func (r Result) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// VariantUnread is the Variant of a finding whose check could not read its input.
const VariantUnread = "inconclusive"

// Finding is the result of one check.
type Finding struct {
	// Name is the stable name of the check, such as "low-space".
	Name   string `json:"name"`
	Result Result `json:"result"`
	// Blocked is the number of Regions that cannot leave for this reason. It is 0 if there are none or
	// they were not counted.
	Blocked int `json:"blocked_regions,omitempty"`
	// Summary is one sentence without a final period.
	Summary string `json:"summary"`
	// Evidence lists the facts that support the summary, each with its source.
	Evidence []string           `json:"evidence,omitempty"`
	Stores   []cluster.StoreID  `json:"stores,omitempty"`
	Regions  []cluster.RegionID `json:"regions,omitempty"` // examples, at most cluster.MaxExamples
	// Remediation is the advice, if there is any. Danger describes its risks, and can be empty.
	Remediation advice.Advice `json:"remediation,omitzero"`
	Danger      advice.Advice `json:"danger,omitzero"`
	// Risk is the value of --accept-risk that overrides a Problem or Inconclusive result. It is empty if the
	// finding cannot be overridden.
	Risk string `json:"risk,omitempty"`
	// Accepted is set if the user has accepted the risk. Result does not change.
	Accepted bool `json:"accepted,omitempty"`
	// Help is the command that explains the cause, such as "ebb help low-space". It is empty if the check has no
	// help topic.
	Help string `json:"help,omitempty"`

	// Detail is the rest of a Summary that starts with the name of a node and a colon, for a text that has named the
	// node. It is "" for any other Summary.
	Detail string `json:"-"`
	// Variant distinguishes the dangers that one check can report. It is part of the Key, which is stored
	// with an approval, so it must stay stable.
	Variant string `json:"-"`
	// Concerns are the stores that belong to the Key in addition to Stores.
	Concerns []cluster.StoreID `json:"-"`
	// SpeedOnly is set if the finding reports no danger, only that Regions will move slowly.
	SpeedOnly bool `json:"-"`
}

// WithoutNode returns Detail, or else Summary.
func (f *Finding) WithoutNode() string { return cmp.Or(f.Detail, f.Summary) }

// Hint returns Remediation with its alternatives on one line.
func (f *Finding) Hint() advice.Advice { return f.Remediation.Inline() }

// Key identifies the danger that a finding reports, independently of its wording and its numbers.
type Key struct {
	// Kind is the name of the check, followed by "/" and a variant if the check has several.
	Kind string `json:"kind"`
	// Stores lists the affected stores in ascending order. It is empty if the warning applies to the whole
	// cluster.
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

// Verdict combines findings. It returns Problem if one blocks, otherwise Inconclusive if one is inconclusive
// and not accepted, otherwise OK.
func Verdict(findings []Finding) Result {
	verdict := OK
	for i := range findings {
		switch {
		case findings[i].Blocks():
			return Problem
		case findings[i].Result == Inconclusive && !findings[i].Accepted:
			verdict = Inconclusive
		}
	}

	return verdict
}

// RiskLowSpace is the risk that the replicas which PD will copy do not fit within low-space-ratio. Both a scale-in
// and a rebuild can have it.
const RiskLowSpace = "low-space"
