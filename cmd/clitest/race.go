//go:build race

package clitest

// IsRaceEnabled reports whether the race detector is on.
const IsRaceEnabled = true
