// Package operation is the family of the commands that act on stores. Related commands share a package, such as
// fence and force-remove. An operation proposes a plan and declares its tasks; package reconcile approves and
// applies them. Package drain has the tasks of the operations that wait while Regions migrate.
package operation
