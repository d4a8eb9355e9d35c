package diagnose

import (
	"fmt"
	"slices"

	"ebb/internal/analysis/placement"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// blockedList lists groups of blocked Regions, largest first.
type blockedList []placement.BlockedRegions

// withReason returns the groups blocked for any of the reasons.
func (l blockedList) withReason(reasons ...placement.Reason) blockedList {
	return lists.Where(l, func(h placement.BlockedRegions) bool {
		return slices.Contains(reasons, h.Reason)
	})
}

// onStores returns the groups on any of the stores.
func (l blockedList) onStores(stores ...cluster.StoreID) blockedList {
	return lists.Where(l, func(h placement.BlockedRegions) bool {
		return slices.Contains(stores, h.Store)
	})
}

// countRegions counts the Regions that are blocked for any of the reasons, or all Regions if no reason is given.
func (l blockedList) countRegions(reasons ...placement.Reason) cluster.RegionCount {
	if reasons == nil {
		return placement.CountRegions(l)
	}

	return placement.CountRegions(l.withReason(reasons...))
}

// storeList is a list of stores that can be filtered and formatted for a message.
type storeList []*cluster.Store

func (l storeList) filter(keep func(*cluster.Store) bool) storeList {
	return lists.Where(l, keep)
}

func (l storeList) without(others storeList) storeList {
	return lists.Where(l, func(s *cluster.Store) bool {
		return !slices.Contains(others, s)
	})
}

func (l storeList) withEngine(engine cluster.Engine) storeList {
	return lists.Where(l, func(s *cluster.Store) bool {
		return s.Engine() == engine
	})
}

func (l storeList) ids() []cluster.StoreID {
	return cluster.StoreIDs(l)
}

// format inflects format and formats the stores with it. It returns "" for a nil list.
func (l storeList) format(format string) string {
	if l == nil {
		return ""
	}

	return fmt.Sprintf(humanize.Inflect(len(l), format), l)
}

// String formats a single store with its address, and several stores by ID.
func (l storeList) String() string {
	const most = 6

	switch n := len(l); {
	case n <= 1:
		return humanize.Join(l, "")
	case n > most:
		return fmt.Sprintf("%d stores (%s, ...)", n, cluster.IDList(l[:most-1].ids()))
	default:
		return fmt.Sprintf("stores %s and %d", cluster.IDList(l[:n-1].ids()), l[n-1].ID)
	}
}

func isUp(s *cluster.Store) bool {
	return s.State == cluster.Up
}
