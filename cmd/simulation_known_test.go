package cmd_test

import "strings"

// knownFailure is a defect of ebb that the oracle detects, and that is not fixed yet. It matches the
// violations of invariant whose rule contains rule.
type knownFailure struct{ name, invariant, rule string }

// knownFailures are logged, and fail no test. The commit that fixes a defect deletes its entry.
var knownFailures = []knownFailure{
	{"L1", invariantRestore, "PD still applies the lifted"},
	{"L1", invariantPriority, "PD still applies the lifted"},
	{"L2", invariantPriority, "to delay a repair"},
	{"L3", invariantPriority, "delays a scale-in"},
	{"L4", invariantPriority, "keeps Regions on a full store"},
	{"L5", invariantTruth, "is paused, but PD has no such limit"},
	{"L6", invariantRestore, "limit of an earlier process"},
	{"local-clocks", invariantTruth, "does not say that a limit of ebb stops"},
}

// knownAs returns the name of the known failure that matches the violation.
func (v violation) knownAs() (name string, ok bool) {
	for _, known := range knownFailures {
		if v.invariant == known.invariant && strings.Contains(v.rule, known.rule) {
			return known.name, true
		}
	}

	return "", false
}
