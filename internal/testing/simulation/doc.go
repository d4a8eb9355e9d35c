// Package simulation tests the commands that change a cluster against an in-memory PD and fake hosts, in virtual
// time. It contains only tests.
//
// TestSimulation runs a scenario of up to three commands, and injects events into it: a fault, or an action of another
// operator. TestSequences injects nothing, but combines the commands of two operators with failures of the cluster. In
// both, an oracle verifies the invariants of ARCHITECTURE.md. The oracle shares no code with ebb's checks.
//
// With -short, the tests run a sample. Without it they run thousands of cases, and need a longer -timeout. A failure
// prints the command that repeats its case. docs/development.md lists the flags.
//
// Read the files in this order:
//
//	scenarios_test.go   the initial states and commands of TestSimulation
//	events_test.go      the events that it injects
//	simulation_test.go  how it selects and runs cases
//	actions_test.go     the actions of TestSequences
//	sequence_test.go    how it combines them, and reduces a failure
//	inspection_test.go  how it runs the read-only commands, and tries their advice
//	oracle*_test.go     the invariants
//	invariants_test.go  a violation of each one, which impostor_test.go commits in place of ebb
//	world_test.go       the cluster; host_test.go, rebuild_test.go, pd_test.go and prometheus_test.go model its servers
//	process_test.go     one run of ebb, with its injection points
//	adapter_test.go     the call of package cmd
package simulation
