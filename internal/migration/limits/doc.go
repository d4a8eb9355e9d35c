// Package limits owns the store limits that ebb changes temporarily, for the whole cluster.
//
// A wish is a request for a limit: a pause, a cordon or a speed. Commands store their wishes in one
// [Record], and write no limit themselves. [Desired] turns all wishes and the state of the cluster into limits, and a
// [Controller] changes the limits in PD that differ. Every process computes the same limits from the same record, so
// none undoes the writes of another, and none needs a lock. Commands that only read use the same [State].
//
// The configured limit is the limit that a store has without ebb. To lift a limit of ebb means to restore the
// configured limit.
//
// PD applies the same limits to the repair of Regions (ExceedStoreLimit in operator_controller.go, 8.5.7), so every
// lowered limit yields to a repair, and has a TTL. On a PD whose limits cannot expire, every wish is overridden.
//
// # The protocol between processes
//
// There are two shared states. The record is one key in etcd, which has compare-and-swap. The limits are in PD, where
// the last write wins. No transaction covers both, a process can be killed between any two requests, and a lock
// would let one stuck process delay a repair. The protocol keeps two properties instead:
//
//   - A limit has an entry in Record.Written before PD can have it, so that any process can lift it.
//   - A process reads again after it has written, so the last writer corrects a write that was out of date.
//
// One round of [Controller.Reconcile] reads the state, and then writes the difference in four steps:
//
//	           record in etcd          Controller            limits in PD
//	                 |                      |                      |
//	read             |-- wishes, entries -->|<-- stores, limits ---|
//	                 |                      |                      |
//	1. restore       |                      |-- configured rates ->|
//	                 |                      |                      |
//	2. record        |<- delete old entries,|                      |
//	                 |   add Unconfirmed    |                      |
//	                 |                      |                      |
//	3. apply         |                      |-- desired rates ---->|
//	                 |                      |                      |
//	4. confirm       |<- clear Unconfirmed -|                      |
//	                 |                      |                      |
//	read again       |--------------------->|<---------------------|
//
// The steps are in write.go:
//
//  1. Restore: lift each limit that has an entry and is not desired. This step comes first and does not write to etcd,
//     because a repair may be waiting. For a cordon, it also refreshes PD's token bucket, which can take a leader
//     transfer or a permanent write of the configured limit (refreshBuckets).
//  2. Record: in one compare-and-swap, delete the entries of the lifted limits, and add an Unconfirmed entry for each
//     limit to set. If that fails, the round ends.
//  3. Apply: set the limits in PD.
//  4. Confirm: write their entries again, and clear Unconfirmed where PD has accepted the limit.
//
// The rounds repeat until nothing differs. After an error or maxRounds, the next reconciliation continues the work.
//
// Each field of [Written] resolves one race between the processes A and B:
//
//   - A is killed after step 2, or loses the response in step 3. PD can have the new rate, the earlier rate (Replaces)
//     or neither, so B compares both rates with PD. B lifts an Unconfirmed limit even if PD does not
//     show it, because A's request can still arrive.
//   - A lifts a limit while B sets an equal one. The Nonce differs, so A keeps B's entry in step 2. If the entry that A
//     has read is already B's, and A deletes it before B's step 3, B adds the entry again in step 4.
//   - A and B both set a limit. The later process would not know the other's rate for Replaces. Step 2 therefore skips
//     a limit whose entry has changed since the read (hasChangedSince).
//
// Four more rules limit the damage of a failure:
//
//   - PD makes the current limits of a store permanent if it is set Offline and then Up. [Controller.PrepareOffline]
//     lists the store in Record.Starting first, which lifts its limits and makes every process skip it in step 2.
//     It does nothing if the record has neither a process nor a limit.
//   - A process that cannot read the whole state lifts limits, but sets and renews none, so they expire.
//   - A process raises a limit only for a wish that it has in its own memory.
//   - The limits of a record that is damaged, or from a newer ebb, stay until a repair is needed or a process has to
//     replace the record. That process then lifts every lowered limit with a TTL, also one of another tool (invalid.go).
//
// Two gaps remain, in which PD has a limit without an entry: A deletes B's entry as above, and B is killed between
// steps 3 and 4; or the record becomes invalid during a round. The limit lasts until its TTL ends.
//
// TestProcessesAgree and TestNoLimitWithoutUndoRecord test these interleavings, and TestSequences in package simulation
// runs several processes with kills.
//
// This package continues after most errors, so that a failed request does not delay a repair, and then reports the
// first one.
package limits
