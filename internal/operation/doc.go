// Package operation is the family of the commands that act on stores, with a package for each. An operation
// proposes a plan and declares its tasks; package reconcile approves and applies them. Package drain has the tasks
// that all operations share while Regions migrate.
package operation
