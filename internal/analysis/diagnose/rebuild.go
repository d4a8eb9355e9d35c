package diagnose

import (
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/placement"
	"ebb/pdclient/cluster"
)

// findAwaitedRebuild returns the rebuild whose new store the Regions lack as a target, or nil. After a second failure on
// the host, that is the rebuild of the source store's successor.
func (a *analyzer) findAwaitedRebuild(h placement.BlockedRegions) *advice.RebuildStatus {
	for _, rebuild := range a.Works.Rebuilds(a.clusterArgs()) {
		old := a.Store(rebuild.StoreID)
		isAtSource := old != nil && old.PhysicallyDestroyed && old.Address == a.sourceStore(h).Address

		if h.Reason == placement.NoTarget && isAtSource && rebuild.NewStoreID == 0 {
			return &rebuild
		}
	}

	return nil
}

// reportFailingNewStores reports the rebuilds whose new store fails to start.
func (a *analyzer) reportFailingNewStores() {
	for _, old := range a.all {
		if process := a.NewStores[old.ID]; process.IsFailing() {
			explained := process.Explain(fmt.Sprintf("the new store in place of store %d", old.ID), a.clusterArgs())
			f := a.report(problem, "%s", explained.Summary).withBlocked(a.blocked.onStores(old.ID).countRegions().Count)
			f.withAdvice(explained.Remediation).Evidence = explained.Evidence
		}
	}
}

// isRebuilt reports whether the unit of a store belongs to a new store, so that the operator cannot start the old one.
func (a *analyzer) isRebuilt(s *cluster.Store) bool {
	return s.PhysicallyDestroyed && a.Works[s.ID].Rebuilds
}

// adviseOnOldCopies adds to a finding about full stores the old copies that rebuilds have left on their disks. blocked
// are the stores whose Regions cannot leave without that space. The deletion must be the last remediation of f.
func (a *analyzer) adviseOnOldCopies(f *findingBuilder, full storeList, blocked []cluster.StoreID) {
	for _, old := range a.all {
		dirs, host := a.Works[old.ID].OldCopy, cluster.HostOf(old.Address)
		hasAddressOfOld := func(s *cluster.Store) bool { return s.Address == old.Address }

		if dirs == nil || !slices.ContainsFunc(full, hasAddressOfOld) {
			continue
		}

		// Only the record of the rebuild is known. A diagnosis does not log in to the host of a live store.
		f.Summary += fmt.Sprintf("; the old data of store %d is also there, unless it was deleted after its rebuild started", old.ID)
		f.withEvidence("the old data of store %d was moved to %s on %s", old.ID, strings.Join(dirs, ", "), host)

		isRepaired := old.Gone() && a.wasRead(fieldStats) && a.Stats.PeerCount[old.ID] == 0
		blocksRepair := slices.Contains(blocked, old.ID)

		if isRepaired || blocksRepair && a.isEveryRegionAvailable() {
			f.withAdvicef("if it is still there, %v", advice.DeleteOldCopy(old.ID, host, dirs))
		}

		if !isRepaired {
			f.withDanger("until the rebuild has finished, the old data can have the last copy of a write if another store fails")
		}
	}
}

// isEveryRegionAvailable reports whether every Region was seen to have a leader and a live majority.
func (a *analyzer) isEveryRegionAvailable() bool {
	return a.Region == 0 && a.canSpareDeadStores() && !a.hasOutage() &&
		a.blocked.withReason(placement.MajorityUnknown, placement.Unknown) == nil
}
