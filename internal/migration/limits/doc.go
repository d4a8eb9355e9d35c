// Package limits owns the store limits that ebb changes temporarily, for the whole cluster.
//
// Pauses, windows, rates, cordons and speeds are wishes. Commands store them in one [Record], and write no limit
// themselves. [Desired] turns all wishes and the state of the cluster into limits, and a [Controller] applies the
// difference to what PD has. Every process computes the same limits from the same record, so none undoes the
// writes of another, and none needs a lock. Commands that only read use the same [State].
//
// PD applies the same limits to the repair of Regions (ExceedStoreLimit in operator_controller.go, 8.5.7), so every
// lowered limit yields to a repair, and has a TTL where PD supports that.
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
// One round of [Controller.Reconcile] has these steps:
//
//  1. Read the record, the live processes, the stores and PD's limits, and compute the difference (read, diff).
//  2. Lift each limit that has an entry and is not desired. This needs no write to etcd, because a repair may be
//     waiting. For a cordon, also refresh PD's token bucket, which can take a leader transfer or a permanent write
//     of the configured limit (refreshBuckets).
//  3. In one compare-and-swap, delete the entries of the lifted limits, and add an Unconfirmed entry for each limit
//     to set. If that fails, set nothing.
//  4. Set the limits in PD.
//  5. Write their entries again, confirmed if PD has accepted the limit.
//  6. Return to step 1, until nothing differs. After an error or maxRounds, the next reconciliation continues.
//
// Each field of [Written] resolves one race between the processes A and B:
//
//   - A is killed after step 3, or loses the response in step 4. PD can have the new rate, the earlier one (Replaces)
//     or neither. B compares both with PD. It lifts an Unconfirmed limit with a TTL in any case, because the request can
//     still arrive.
//   - A lifts a limit while B sets an equal one. The Nonce differs, so A's step 3 keeps the entry of B. If A has read
//     that very entry, and deletes it before B's step 4, B's step 5 adds it again.
//   - A and B both set a limit on a PD without TTLs. The later one could save the other's rate as Original. Step 3
//     therefore skips a limit whose entry has changed since step 1 (hasChangedSince).
//
// Four more rules limit the damage of a failure:
//
//   - PD makes the current limits of a store permanent if it is set Offline and then Up. [Controller.PrepareOffline]
//     lists the store in Record.Starting first, which lifts its limits and makes step 3 of all processes skip it.
//     It does nothing if the record has neither a process nor a limit.
//   - A process that cannot read everything in step 1 lifts limits, but sets and renews none, so they expire.
//   - Only the process that has a wish in its own memory raises a limit, or sets one without a TTL other than a pause.
//   - The limits of a record that is damaged, or from a newer ebb, stay until a repair is needed or a process has to
//     replace the record. That process then lifts every lowered limit with a TTL, also one of another tool (invalid.go).
//
// Two gaps remain, in which PD has a limit without an entry: A deletes B's entry as above, and B is killed between
// steps 4 and 5; or the record becomes invalid between steps 1 and 5. The limit lasts until its TTL ends; on a PD
// without TTLs, that is part of [RiskPermanent].
//
// TestProcessesAgree and TestNoLimitWithoutUndoRecord test these interleavings, and TestSequences in package simulation
// runs several processes with kills.
package limits
