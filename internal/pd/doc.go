// Package pd is the family of the commands that act on PD's own metadata: backup, restore and defragmentation.
// Only cmd imports them. The engine saves the metadata before an irreversible step through reconcile.Backup.
package pd
