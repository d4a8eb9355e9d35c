// Package cli is the family of what the program needs apart from a cluster: the terminal, the log of a run, and
// its version.
package cli
