// Package engine is the family that decides whether a change may run, and runs it. Package job stores what is
// approved, and package reconcile applies only that. Neither imports an operation or uses the terminal.
package engine
