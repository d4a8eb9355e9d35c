// Package pd is the family of the commands that act on PD's own metadata: backup, restore and defragmentation.
// A scale-in needs none of them, and only cmd imports them.
package pd
