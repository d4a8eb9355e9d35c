package cmd_test

import "strings"

// knownFailure is a defect of ebb that the oracle detects, and that is not fixed yet. It matches the
// violations of invariant whose rule contains rule.
type knownFailure struct{ name, invariant, rule string }

// knownFailures are logged, and fail no test. The commit that fixes a defect deletes its entry.
var knownFailures = []knownFailure{
	{"stopped-pd-member", invariantProgress, "a PD member is still stopped"},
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
