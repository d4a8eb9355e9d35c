package advice

import (
	"ebb/internal/text/shellword"
	"ebb/pdclient/cluster"
)

// DeleteOldCopy returns the advice to delete the directories to which a rebuild has moved the data of a store. That data
// can have the last copy of a write, so the advice is only for two cases: PD has replaced all peers of the store, or
// the old copy blocks that repair while every Region has a majority.
func DeleteOldCopy(id cluster.StoreID, host string, dirs []string) Advice {
	return New("to delete the old data of store %d, run on %s: %v", id, host, Run(DeleteCommand(dirs)))
}

// DeleteCommand returns the shell command of [DeleteOldCopy].
func DeleteCommand(dirs []string) string { return "rm -rf " + shellword.Join(dirs...) }
