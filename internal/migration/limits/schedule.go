package limits

import (
	"maps"
	"slices"
	"time"

	"ebb/internal/analysis/movement"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Schedules returns how ebb restricts the scale-in of each store. A store counts as paused only if PD has the limit.
func (s *State) Schedules() map[cluster.StoreID]movement.Restriction {
	schedules := make(map[cluster.StoreID]movement.Restriction)

	for _, w := range s.inForce {
		if w.Type == cluster.RemovePeer && w.IsLowered() && w.Cause != Cordoned {
			schedules[w.Store] = movement.Restriction{PauseReason: s.DescribeStop(w.Store), IsCapped: true, Rate: s.Settings[w.Store].Rate}
		}
	}

	for id, settings := range s.Settings {
		schedule := schedules[id]
		isOverridden := settings.IsPaused(s.Now) && !s.IsStopped(id)
		hasSchedule := settings.Window != nil || settings.Pause != nil

		if hasSchedule && !isOverridden {
			schedule.Finish = func(work time.Duration) time.Time { return settings.Finish(s.Now, work).In(s.Now.Location()) }
		}

		schedules[id] = schedule
	}

	return schedules
}

// DescribeStop returns the reason for [State.IsStopped], or "".
func (s *State) DescribeStop(id cluster.StoreID) string {
	switch settings := s.Settings[id]; {
	case !s.IsStopped(id):
		return ""
	case settings.IsPaused(s.Now):
		return settings.DescribePause(s.Now)
	}

	return "paused by a limit that ebb has not restored yet"
}

// StatusOf returns the status of the pause, window or rate of a leaving store, and false if it has none.
func (s *State) StatusOf(id cluster.StoreID) (Status, bool) {
	for _, status := range s.Statuses() {
		if status.Cause != Cordoned && slices.Contains(status.Stores, id) {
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

// IsFollowed reports whether a running process applies the settings of a store.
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

// Setting names the window or the rate limit of a store.
type Setting struct {
	Store cluster.StoreID
	Cause Cause
}

// Without returns a state that has neither the wishes nor the limits of some settings, for the plan of a command
// that replaces them.
func (s *State) Without(settings []Setting) *State {
	kept := *s
	kept.wishes = lists.Without(s.wishes, func(w Wish) bool { return slices.Contains(settings, Setting{w.Store, w.Cause}) })
	kept.inForce = lists.Without(s.inForce, func(w Written) bool { return slices.Contains(settings, Setting{w.Store, w.Cause}) })
	kept.Settings = maps.Clone(s.Settings)

	for id, stored := range kept.Settings {
		if slices.Contains(settings, Setting{id, RateCapped}) {
			stored.Rate = 0
		}

		if slices.Contains(settings, Setting{id, WindowClosed}) {
			stored.Window = nil
		}

		kept.Settings[id] = stored
	}

	return &kept
}
