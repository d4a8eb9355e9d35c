// Package diagnose says what is wrong with a cluster, and why Regions do not leave a store.
//
// [Collect] reads the evidence, and [Run] judges it by two ideas. A store has conditions, such
// as a disk that hangs; they are in conditions.go. A Region passes gates, and waits at the first
// one that is closed; each has a file gate_NAME.go. The same evidence gives the same report
// wherever it is judged.
package diagnose
