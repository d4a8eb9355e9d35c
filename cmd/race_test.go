//go:build race

package cmd_test

const isRaceEnabled = true
