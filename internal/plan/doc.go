// Package plan is the family that describes a change: its findings and steps (change), and the checks that the
// plans of several operations share (preflight). It reaches PD and the hosts only through interfaces.
package plan
