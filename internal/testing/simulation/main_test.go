package simulation

import (
	"os"
	"runtime/debug"
	"strings"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the tests allocate much and retain little

	// The clusters of the developer must not affect the tests.
	for _, pair := range os.Environ() {
		name, _, _ := strings.Cut(pair, "=")
		if name == "EBB_CLUSTER" || strings.HasPrefix(name, "TIUP_") {
			os.Unsetenv(name)
		}
	}

	m.Run()
}

// defaultCoverage returns the selection of cases if no flag names one: "sample" with -short, and otherwise exhaustive.
func defaultCoverage(exhaustive string) string {
	if testing.Short() {
		return "sample"
	}

	return exhaustive
}
