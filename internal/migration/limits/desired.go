package limits

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Wish is a limit that someone wants.
type Wish struct {
	Limit
	// Process is the process that guards the limit, or nil if none does. Only a pause applies without one.
	Process *ProcessWishes
}

// Cluster is the state of the cluster that decides about the wishes.
type Cluster struct {
	// Snapshot has the configured limits, without those of ebb.
	*cluster.Snapshot
	// Repair is nil unless PD may have to repair Regions.
	Repair *Override
	// Starting are the stores that are about to be set Offline.
	Starting []cluster.StoreID
}

// Priority is a reason to override a wish.
type Priority string

// The priorities, and the lack of a process.
const (
	ForRepair   Priority = "repair"
	ForLowSpace Priority = "low-space"
	ForScaleIn  Priority = "scale-in"
	NoProcess   Priority = "no-process"
)

// Override is why a wish does not apply.
type Override struct {
	Priority Priority
	// Reason is a clause such as "store 3 is low on space".
	Reason string
}

// Desired returns the limits that should be in force, ordered by store. Repairs come first, then pauses, windows and
// rates, then the relief of full disks and other scale-ins, then cordons, and speed last.
func Desired(wishes []Wish, c Cluster) []Limit {
	desired := make(map[Key]Limit)
	overrides := c.overrides(wishes)

	for i, w := range wishes {
		other, isTaken := desired[w.Key]
		isOutranked := isTaken && slices.Index(causes, other.Cause) <= slices.Index(causes, w.Cause)

		if overrides[i] != nil || !c.applies(w) || isOutranked {
			continue
		}

		if configured := c.configuredRate(w.Key); w.IsLowered() {
			w.Rate = min(w.Rate, configured)
		} else if w.Rate <= configured {
			continue
		}

		desired[w.Key] = w.Limit
	}

	return slices.SortedFunc(maps.Values(desired), func(a, b Limit) int {
		return cmp.Or(cmp.Compare(a.Store, b.Store), cmp.Compare(a.Type, b.Type))
	})
}

// applies reports whether the store of a wish is in the state that the wish is meant for. When a store goes Offline,
// PD saves the limits that it has, and stores them without a TTL if the store is set Up again (RemoveStore and UpStore
// in server/cluster/cluster.go, 8.1). So a store has none before it starts.
func (c Cluster) applies(w Wish) bool {
	switch s := c.Store(w.Store); {
	case s.Gone():
		return false
	case w.Cause == Cordoned, w.Cause == Tuned:
		return s.State == cluster.Up && !slices.Contains(c.Starting, s.ID)
	default:
		return s.Leaving()
	}
}

// overrides returns for each wish why it does not apply, or nil if it does.
func (c Cluster) overrides(wishes []Wish) []*Override {
	domains := NewDomains(c.Snapshot, nil)

	held := make(map[cluster.StoreID]bool)
	for _, w := range wishes {
		if w.stops() && (w.Process != nil || w.Cause == Paused) {
			held[w.Store] = true
		}
	}

	full := lists.Where(c.With(cluster.Full), func(s *cluster.Store) bool { return s.State == cluster.Up && s.RegionCount > 0 })
	moving := cluster.FilterStores(c.Stores, func(s *cluster.Store) bool { return s.Leaving() && s.RegionCount > 0 && !held[s.ID] })

	return lists.Map(wishes, func(w Wish) *Override {
		switch {
		case w.Process == nil && w.Cause != Paused:
			return &Override{NoProcess, "no ebb process is running the scale-in"}
		case w.IsLowered() && c.Repair != nil:
			return c.Repair
		case w.Cause != Cordoned || !c.applies(w):
			return nil
		}

		sharesRegions := func(other *cluster.Store) bool { return domains.Of(other) == domains.Of(c.Store(w.Store)) }

		if i := slices.IndexFunc(full, sharesRegions); i >= 0 {
			return &Override{ForLowSpace, fmt.Sprintf("store %d is low on space", full[i].ID)}
		}

		for _, s := range moving {
			if sharesRegions(s) && !slices.Contains(w.Process.Stores, s.ID) {
				return &Override{ForScaleIn, fmt.Sprintf("store %d is being scaled in too, and needs target stores", s.ID)}
			}
		}

		return nil
	})
}

// configuredRate returns PD's own rate for a limit. PD takes 0 for unlimited.
func (c Cluster) configuredRate(k Key) float64 {
	return cmp.Or(c.LimitOf(c.Store(k.Store)).Rate(k.Type), cluster.LimitUnlimited)
}

// wishes returns what the settings and the processes of a record want at a time. The processes must be alive.
func (r *Record) wishes(snap *cluster.Snapshot, now time.Time) (wishes []Wish) {
	if isVersion2(snap) {
		return nil
	}

	hasTTL := CheckSupported(snap) == nil

	add := func(process *ProcessWishes, id cluster.StoreID, t cluster.LimitType, rate float64, cause Cause, until time.Time) {
		if !hasTTL {
			until = time.Time{}
		}

		wishes = append(wishes, Wish{Limit{Key{id, t}, rate, cause, until}, process})
	}

	for _, id := range slices.Sorted(maps.Keys(r.Settings)) {
		s, process, until := r.Settings[id], r.findFollower(id), now.Add(TTL)

		switch {
		case !CanLower(snap, s.AcceptsPermanent):
		case s.Pause != nil && process == nil: // it outlasts the processes
			add(nil, id, cluster.RemovePeer, Stopped, Paused, s.Pause.Until)
		case s.Pause != nil:
			add(process, id, cluster.RemovePeer, Stopped, Paused, until)
		case !s.Window.IsOpen(now):
			add(process, id, cluster.RemovePeer, Stopped, WindowClosed, until)
		case s.Rate > 0:
			add(process, id, cluster.RemovePeer, s.Rate, RateCapped, until)
		}
	}

	for i := range r.Processes {
		process := &r.Processes[i]

		for _, id := range process.neededCordon(snap) {
			rate := cordonRate(snap, snap.Store(id))
			add(process, id, cluster.AddPeer, rate, Cordoned, now.Add(TTL))

			// PD would balance Regions from a store that stays to the empty ones, and move others back afterwards.
			if !slices.Contains(process.Stores, id) {
				add(process, id, cluster.RemovePeer, rate, Cordoned, now.Add(TTL))
			}
		}

		if !hasTTL || !process.Speed.isActive(now) {
			continue
		}

		// Moving a leader leaves a learner on the target store, which PD has to remove.
		for _, id := range slices.Sorted(maps.Keys(process.Speed.AddPeer)) {
			add(process, id, cluster.AddPeer, process.Speed.AddPeer[id], Tuned, process.Speed.Until)
			add(process, id, cluster.RemovePeer, process.Speed.AddPeer[id], Tuned, process.Speed.Until)
		}
	}

	return wishes
}

// neededCordon returns the cordoned stores that exist. A cordon ends with the last store of its process, also if
// the process was killed and appears alive until its lease ends.
func (r *ProcessWishes) neededCordon(snap *cluster.Snapshot) []cluster.StoreID {
	if !slices.ContainsFunc(r.Stores, func(id cluster.StoreID) bool { return !snap.Store(id).Gone() }) {
		return nil
	}

	return lists.Without(r.Cordoned, func(id cluster.StoreID) bool { return snap.Store(id) == nil })
}

// findFollower returns a process that has a store, or nil.
func (r *Record) findFollower(id cluster.StoreID) *ProcessWishes {
	if i := slices.IndexFunc(r.Processes, func(process ProcessWishes) bool { return slices.Contains(process.Stores, id) }); i >= 0 {
		return &r.Processes[i]
	}

	return nil
}
