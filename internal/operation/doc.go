// Package operation is the family of the commands that act on stores. Most commands have a package of their
// name. An operation proposes a plan and declares its tasks; package reconcile approves and
// applies them. Package drain has the tasks of the operations that wait while Regions migrate.
package operation
