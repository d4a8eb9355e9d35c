// Package operation is the family of the commands that act on stores. Each main command has a package of its
// name. An operation proposes a plan and declares its tasks; package reconcile approves and
// applies them. Package drain has the tasks of the operations that wait while Regions migrate.
package operation
