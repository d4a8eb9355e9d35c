package cmd_test

import "strings"

// knownFailure is a defect of ebb that the oracle detects, and that is not fixed yet. It matches the
// violations of invariant whose rule contains rule.
type knownFailure struct{ name, invariant, rule string }

// knownFailures are logged, and fail no test. The commit that fixes a defect deletes its entry.
var knownFailures = []knownFailure{
	{"E1", invariantApproval, "a repeated command set store"},
	{"E1", invariantApproval, "of store %d, which was cancelled"},
	{"E2", invariantApproval, "the end of a restore set store"},
	{"E4", invariantApproval, "of the new store"},
	{"E4", invariantApproval, "it stopped store %d without approval"},
	{"E6", invariantTruth, "a cancellation that nobody has made"},
	{"L1", invariantRestore, "PD still applies the lifted"},
	{"L1", invariantPriority, "PD still applies the lifted"},
	{"L2", invariantPriority, "to delay a repair"},
	{"L3", invariantPriority, "delays a scale-in"},
	{"L4", invariantPriority, "keeps Regions on a full store"},
	{"L5", invariantTruth, "is paused, but PD has no such limit"},
	{"L6", invariantRestore, "limit of an earlier process"},
	{"local-clocks", invariantTruth, "does not say that a limit of ebb stops"},
	{"E5", invariantSuccess, "is left, and another machine has its address"},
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
