package forceremove

import (
	"testing"

	"ebb/internal/host/hosttest"
	"ebb/internal/operation/fence"
	"ebb/internal/operation/fence/fencetest"
)

const (
	refused      = hosttest.Refused
	inconclusive = hosttest.Inconclusive
	stopped      = hosttest.Stopped
	done         = hosttest.Done

	unfenced = string(fence.NotFenced)
)

type fixture = fencetest.Fixture

// A testCase modifies the initial state of the bench, and describes the expected result.
type testCase struct {
	name  string
	setup func(*fixture)
	// See [hosttest.Bench.Expect].
	outcome, changes, output string
}

// runCases runs command once for each case, on a new bench that prepare has set up.
func runCases(t *testing.T, prepare func(*hosttest.Bench) *fixture, command func(*fixture) (outcome, output string), cases []testCase) {
	t.Parallel()

	for _, tt := range cases {
		t.Run(tt.name, func(t *testing.T) {
			b := prepare(hosttest.NewBench(t))
			tt.setup(b)
			b.Expect(func() (string, string) { return command(b) }, tt.outcome, tt.changes, tt.output)
		})
	}
}
