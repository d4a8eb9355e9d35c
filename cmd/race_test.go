//go:build race

package cmd

const isRaceEnabled = true
