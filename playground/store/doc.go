// Package store simulates TiKV and TiFlash stores closely enough for PD to schedule them like real ones.
// They register, send heartbeats, execute operators, transfer snapshots, lose majorities and elect
// leaders.
//
// The package has two layers. The model (type sim) is a state machine with timers. It performs no I/O,
// starts no goroutines and has an injected clock, so its Raft rules are tested without waiting. The Fleet
// connects the model to PD over gRPC and opens the ports of a real store.
//
// The model keeps the current Raft group of each Region, and stale replicas on stores that missed changes.
// As in TiKV, a stale replica is destroyed when a member of the current group notifies it. Stores ignore
// IDs that PD reported as Tombstone, so that notification may never arrive, and stale replicas can elect a
// second leader.
//
// Disks, logs and data are not modeled; a Region is only its metadata. A peer is either up to date or
// pending (it needs a snapshot). A proposal that cannot commit is dropped immediately, and PD retries it.
// A peer on a store that is unknown to PD never becomes leader. A leaderless stale replica does not check
// with PD after two hours whether it was removed.
package store
