// Package reconcile takes stores to the target phase of an operation.
//
// An [Operation] declares its tasks in one list. The [Reconciler] obtains the approval, and then repeats
// one pass until every store has reached the target: it reads the job from PD, compares it with the
// approved spec, and runs each task that is due. A task returns a [Result]; retries and deadlines belong to
// the reconciler, and are tracked for each store.
//
// A task changes the cluster only through [Pass.Apply], which implements the protocol of every change:
//
//	acquire the lock → refresh → run the preflight checks → compare with the spec
//	                 → write the undo record → apply → release the lock → verify
//
// The Reconciler and its runState belong to the goroutine of the command. A [Background] task and the controller of
// the store limits run concurrently with it, and get only two things: shared, which lasts for the command, and the
// ledger of the operation, whose mutex guards the stores and the approval. Each task has a [Pass] of its own.
//
// The package has no user interface. It reports events to a [Frontend], which also asks for confirmation,
// and it returns errors that package failure classifies.
package reconcile
