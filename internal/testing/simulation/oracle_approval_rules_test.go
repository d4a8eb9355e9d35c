package simulation

import (
	"slices"
	"strings"
	"testing"
)

// TestApprovalOracle verifies the oracle itself. ebb loses its records without the oracle's knowledge, and so behaves like
// an engine that ignores them.
func TestApprovalOracle(t *testing.T) {
	t.Parallel()

	const kill = "the oldest process is killed"

	for _, tc := range []struct{ name, first, second, last, want string }{
		{"queue", "-N 4,5,6 --one-by-one", kill, "-N 4,5,6 --wait", "was still Offline"},
		{"cancellation", "-N 5", "bob: ebb cancel-offline -N 5 --yes", "-N 5", "in spite of its cancellation"},
		{"stopped command", "-N 5", "bob: ebb cancel-offline -N 5 --yes", "-N 5,6", "cancelled after it had started"},
		{"left files", "-N 5 --prune --cleanup=never", kill, "-N 5 --prune", "in spite of --cleanup=never"},
		{"kept data", "-N 5 --prune --keep-data", kill, "-N 5 --prune", "in spite of --keep-data"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w := newSimulator(t).simulate(t, newSequence(false,
				"alice: ebb scale-in --yes "+tc.first, tc.second, "ebb loses its jobs and protections",
				"bob: ebb scale-in --yes "+tc.last, "3 minutes pass"))

			if !slices.ContainsFunc(w.oracle.violations, func(v violation) bool { return strings.Contains(v.rule, tc.want) }) {
				t.Errorf("violations: %v, want %q", w.oracle.violations, tc.want)
			}
		})
	}
}
