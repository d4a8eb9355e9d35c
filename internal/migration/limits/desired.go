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
	// Process is the running process that maintains the limit, or nil. Only a pause applies without one.
	Process *ProcessWishes
}

// Cluster is the state of the cluster that determines which wishes apply.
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

// The reasons. Unsupported means that [CheckSupported] fails, for example because PD was upgraded after the wish
// was stored.
const (
	ForRepair   Priority = "repair"
	ForLowSpace Priority = "low-space"
	ForScaleIn  Priority = "scale-in"
	Unsupported Priority = "unsupported"
)

// Override is why a wish does not apply.
type Override struct {
	Priority Priority
	// Reason is a clause such as "store 3 is low on space".
	Reason string
}

// Desired returns the limits that should be in force, ordered by store. Repairs come first, then pauses, then the relief
// of full disks and other scale-ins, then cordons, and speed last.
func Desired(wishes []Wish, c Cluster) []Limit {
	desired := make(map[Key]Limit)
	overrides := c.overrides(wishes)

	for i, w := range wishes {
		other, isTaken := desired[w.Key]
		isOutranked := isTaken && slices.Index(causes, other.Cause) <= slices.Index(causes, w.Cause)

		if overrides[i] != nil || !c.applies(w) || isOutranked {
			continue
		}

		// A speed never lowers the configured limit, and no other wish raises it.
		configured := c.configuredRate(w.Key)
		if w.IsLowered() {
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
// in server/cluster/cluster.go, 8.1). A store that is about to go Offline must therefore have no limit of ebb.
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
	if err := CheckSupported(c.Snapshot); err != nil {
		return slices.Repeat([]*Override{{Unsupported, err.Error()}}, len(wishes))
	}

	domains := NewDomains(c.Snapshot, nil)

	isStopped := make(map[cluster.StoreID]bool)
	for _, w := range wishes {
		if w.Cause == Paused {
			isStopped[w.Store] = true
		}
	}

	full := lists.Where(c.With(cluster.Full), func(s *cluster.Store) bool { return s.State == cluster.Up && s.RegionCount > 0 })
	moving := cluster.FilterStores(c.Stores, func(s *cluster.Store) bool { return s.Leaving() && s.RegionCount > 0 && !isStopped[s.ID] })

	return lists.Map(wishes, func(w Wish) *Override {
		switch {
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

// configuredRate returns the rate that a limit has without ebb. PD treats 0 as unlimited.
func (c Cluster) configuredRate(k Key) float64 {
	return cmp.Or(c.LimitOf(c.Store(k.Store)).Rate(k.Type), cluster.LimitUnlimited)
}

// wishes returns the limits that the pauses and the processes of r request now. r must contain no dead process.
func (r *Record) wishes(snap *cluster.Snapshot, now time.Time) (wishes []Wish) {
	add := func(process *ProcessWishes, id cluster.StoreID, t cluster.LimitType, rate float64, cause Cause, until time.Time) {
		limit := Limit{Key: Key{id, t}, Rate: rate, Cause: cause, Until: until}
		wishes = append(wishes, Wish{Limit: limit, Process: process})
	}

	for _, id := range slices.Sorted(maps.Keys(r.Pauses)) {
		process, until := r.findFollower(id), now.Add(TTL)
		if process == nil { // nobody renews the limit, so its TTL covers the whole pause
			until = r.Pauses[id].Until
		}

		add(process, id, cluster.RemovePeer, Stopped, Paused, until)
	}

	for i := range r.Processes {
		process := &r.Processes[i]

		for _, id := range process.neededCordon(snap) {
			rate := cordonRate(snap, snap.Store(id))
			add(process, id, cluster.AddPeer, rate, Cordoned, now.Add(TTL))

			// A cordoned store that stays in the cluster must not lose Regions either. PD would balance them to the empty
			// stores, and move others back when the cordon ends.
			if !slices.Contains(process.Stores, id) {
				add(process, id, cluster.RemovePeer, rate, Cordoned, now.Add(TTL))
			}
		}

		if !process.Speed.isActive(now) {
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

// neededCordon returns the cordoned stores that exist. It returns nil once all stores of the process are Tombstone.
// That also ends the cordon of a process that was killed, but appears alive until its lease ends.
func (r *ProcessWishes) neededCordon(snap *cluster.Snapshot) []cluster.StoreID {
	hasStoresLeft := slices.ContainsFunc(r.Stores, func(id cluster.StoreID) bool { return !snap.Store(id).Gone() })
	if !hasStoresLeft {
		return nil
	}

	return lists.Without(r.Cordoned, func(id cluster.StoreID) bool { return snap.Store(id) == nil })
}

// findFollower returns a process that runs the scale-in of a store, or nil.
func (r *Record) findFollower(id cluster.StoreID) *ProcessWishes {
	for i := range r.Processes {
		if slices.Contains(r.Processes[i].Stores, id) {
			return &r.Processes[i]
		}
	}

	return nil
}
