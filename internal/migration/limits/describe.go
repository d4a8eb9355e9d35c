package limits

import (
	"cmp"
	"slices"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// PauseReasons returns [State.DescribeStop] for each store that is stopped. A pause counts only if PD has its limit.
func (s *State) PauseReasons() map[cluster.StoreID]string {
	reasons := make(map[cluster.StoreID]string)

	for _, w := range s.inForce {
		if s.IsStopped(w.Store) && w.Cause == Paused {
			reasons[w.Store] = s.DescribeStop(w.Store)
		}
	}

	return reasons
}

// DescribeStop returns the reason for [State.IsStopped], or "".
func (s *State) DescribeStop(id cluster.StoreID) string {
	if !s.IsStopped(id) {
		return ""
	}

	return cmp.Or(s.Pauses[id].Describe(s.Now), "paused by a limit that ebb has not restored yet")
}

// StatusOf returns the status of the pause of a leaving store, and false if it has none.
func (s *State) StatusOf(id cluster.StoreID) (Status, bool) {
	for _, status := range s.Statuses() {
		if status.Cause == Paused && slices.Contains(status.Stores, id) {
			status.Stores = []cluster.StoreID{id}
			return status, true
		}
	}

	return Status{}, false
}

// DescribeExpiry returns when PD drops the limit that stops a store, to follow the word "until".
func (s *State) DescribeExpiry(id cluster.StoreID) string {
	return FormatTime(valueOrZero(s.findInForce(Key{id, cluster.RemovePeer})).Until, s.Now)
}

// IsFollowed reports whether a running process renews the pause of a store.
func (s *State) IsFollowed(id cluster.StoreID) bool { return s.findFollower(id) != nil }

// CordonsOf returns the status of the cordons that a process has requested.
func (s *State) CordonsOf(runID string) []Status {
	i := slices.IndexFunc(s.Processes, func(process ProcessWishes) bool { return process.ID == runID })
	if i < 0 {
		return nil
	}

	process := s.Processes[i]
	isCordoned := func(id cluster.StoreID) bool { return slices.Contains(process.Cordoned, id) }

	return lists.Where(s.Statuses(), func(status Status) bool {
		return status.Cause == Cordoned && status.Actor == process.Actor && slices.ContainsFunc(status.Stores, isCordoned)
	})
}

// UnwantedStores returns the stores that still have a lowered limit which has ended, or should yield.
func (s *State) UnwantedStores() (ids []cluster.StoreID) {
	for _, status := range lists.Where(s.Statuses(), Status.IsUnwanted) {
		ids = lists.AppendNew(ids, status.Stores...)
	}

	return ids
}
