//go:build !race

package cmd

const isRaceEnabled = false
