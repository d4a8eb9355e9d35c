package prune

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// An oldCopy is the data of a store that a rebuild has moved aside. No prune deletes it.
type oldCopy struct {
	storeID cluster.StoreID
	dirs    []string
	// isUnneeded is set if the store is Tombstone or unknown to PD, and no Region has a peer on it.
	isUnneeded bool
}

// recordedOldCopies returns the directories that rebuilds at the address of the store have recorded.
func (td *teardown) recordedOldCopies() (dirs []string) {
	for _, id := range slices.Sorted(maps.Keys(td.planner.Disks)) {
		if disk := td.planner.Disks[id]; topology.SameAddress(disk.Address, td.Address) {
			dirs = append(dirs, disk.OldCopy...)
		}
	}

	return dirs
}

// findOldCopies returns the old copies of the store and of its predecessors. The host reports those at the directories
// of the store, because an interrupted rebuild has recorded nothing. If it was not inspected, the records count.
func (td *teardown) findOldCopies(ctx context.Context) (copies []oldCopy) {
	dirs := td.recordedOldCopies()
	if td.inspectErr == nil {
		exists := func(dir string) bool { return td.facts.Dirs[dir].Exists }
		dirs = lists.AppendNew(lists.Where(dirs, exists), td.facts.Lines["old-copy"]...)
	}

	dirsOf := make(map[cluster.StoreID][]string)

	for _, dir := range dirs {
		if id := state.OldCopyOwner(td.Cluster.Snap.ClusterID(), dir); id != 0 {
			dirsOf[id] = append(dirsOf[id], dir)
		}
	}

	if len(dirsOf) == 0 {
		return nil
	}

	counts := td.planner.countPeers(ctx, td.planner.counts.StoreList) // a preview has no counts yet
	areCountsReliable := counts.Err == nil && counts.Regions > 0 && !td.planner.AwaitsResume

	for _, id := range slices.Sorted(maps.Keys(dirsOf)) {
		isUnneeded := areCountsReliable && counts.Stores[id].Gone() && counts.PeerCount[id] == 0
		copies = append(copies, oldCopy{storeID: id, dirs: dirsOf[id], isUnneeded: isUnneeded})
	}

	return copies
}

// ownOldCopy returns the directories of the old copy of the store itself, or nil.
func (td *teardown) ownOldCopy() []string {
	for _, c := range td.oldCopies {
		if c.storeID == td.StoreID {
			return c.dirs
		}
	}

	return nil
}

// warnOfOldCopies returns a warning for each old copy, for the plan and for the result.
func (td *teardown) warnOfOldCopies() []finding.Finding {
	return lists.Map(td.oldCopies, func(c oldCopy) finding.Finding {
		next := advice.New("keep the old data until store %d is Tombstone, and no Region has a peer on it", c.storeID)
		if c.isUnneeded {
			next = advice.DeleteOldCopy(c.storeID, td.Instance.ManageHost, c.dirs)
		}

		return finding.Finding{
			Name:   "old-copy",
			Result: finding.Warning,
			Stores: []cluster.StoreID{td.StoreID},
			Summary: fmt.Sprintf("ebb does not delete the old data of store %d on %s, which a rebuild has moved to %s",
				c.storeID, td.Instance.ManageHost, strings.Join(c.dirs, ", ")),
			Remediation: next,
		}
	})
}
