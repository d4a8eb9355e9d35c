package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/finding"
	"ebb/internal/placement"
)

// inquiry is one judgement of the evidence, with what it has found so far.
type inquiry struct {
	*Evidence
	snap    *cluster.Snapshot
	now     time.Time
	release cluster.Release
	// Where these were not read, they are PD's defaults, or empty: no cause is found in them.
	schedule    *cluster.ScheduleConfig
	replication *cluster.ReplicationConfig
	stats       *cluster.RegionStats
	outlook     *placement.Outlook

	// all are the stores by id, subjects those that are asked about, and staying the other ones
	// that are Up.
	all, subjects, staying storeList
	// remaining is the number of Regions on the subjects.
	remaining int
	tracks    map[cluster.StoreID]Track
	movement  Movement

	// cause is being looked for, and judged is the answer so far.
	cause  *Cause
	judged Judged
	found  []*draft
	// stopped says why PD moves no Region at all.
	stopped *draft
}

var defaultSchedule = cluster.ScheduleConfig{
	ReplicaScheduleLimit:  64,
	ReplaceOfflineReplica: true,
	LowSpaceRatio:         0.8,
	MaxStoreDownTime:      30 * time.Minute,
}

func newInquiry(ev *Evidence) *inquiry {
	snap := ev.Snapshot
	d := &inquiry{
		Evidence:    ev,
		snap:        snap,
		now:         snap.ReadAt,
		release:     cluster.ParseRelease(snap.PDVersion),
		schedule:    cmp.Or(snap.Schedule, &defaultSchedule),
		replication: cmp.Or(snap.Replication, &cluster.ReplicationConfig{EnablePlacementRules: true}),
		stats:       cmp.Or(ev.RegionStats, new(cluster.RegionStats)),
		outlook:     cmp.Or(ev.Outlook, new(placement.Outlook)),
		tracks:      make(map[cluster.StoreID]Track),
	}

	for i := range snap.Stores {
		d.all = append(d.all, &snap.Stores[i])
	}

	slices.SortFunc(d.all, func(a, b *cluster.Store) int { return cmp.Compare(a.ID, b.ID) })

	d.subjects = d.stores(ev.Stores...)

	d.staying = d.all.that(func(s *cluster.Store) bool {
		return isUp(s) && !d.isSubject(s.ID) && s.Engine() != cluster.TiFlashCompute
	})

	for _, s := range d.subjects {
		d.remaining += d.tallyOf(s).Regions
	}

	d.follow()

	return d
}

// stores returns those of the stores that PD knows.
func (d *inquiry) stores(ids ...cluster.StoreID) (list storeList) {
	for _, id := range ids {
		if s := d.snap.Store(id); s != nil {
			list = append(list, s)
		}
	}

	return list
}

// having returns those of the stores that have a condition.
func (d *inquiry) having(c cluster.Condition, stores storeList) storeList {
	return stores.that(func(s *cluster.Store) bool { return d.snap.Has(s, c) })
}

// able returns those of the stores that have an ability.
func (d *inquiry) able(a cluster.Ability, stores storeList) storeList {
	return stores.that(func(s *cluster.Store) bool { return d.snap.Can(s, a) })
}

// unnamed returns those of the stores that no problem names yet: of all that is wrong with a
// store, the worst is said.
func (d *inquiry) unnamed(stores storeList) storeList {
	return stores.that(func(s *cluster.Store) bool {
		return !slices.ContainsFunc(d.found, func(f *draft) bool {
			return f.Result == finding.Problem && slices.Contains(f.Stores, s.ID)
		})
	})
}

func (d *inquiry) isSubject(id cluster.StoreID) bool { return slices.Contains(d.Stores, id) }

// begun reports whether a scale-in runs. Else the question is what would happen.
func (d *inquiry) begun() bool { return d.movement.State != "" }

// planned returns the subjects that are still Up.
func (d *inquiry) planned() storeList { return d.subjects.that(isUp) }

// most reports whether so many Regions are at least half of those that remain.
func (d *inquiry) most(regions int) bool { return regions > 0 && 2*regions >= d.remaining }

// passing returns the result for something that passes by itself, and holds some Regions until then.
func (d *inquiry) passing(regions int) finding.Result {
	if d.begun() && d.most(regions) {
		return finding.Problem
	}

	return finding.Warning
}

// tallyOf returns what is on a store: as counted, else as PD has it.
func (d *inquiry) tallyOf(s *cluster.Store) Tally {
	if t := d.Tallies[s.ID]; t != nil && d.Unread[FieldRegions] == "" {
		return *t
	}

	return Tally{Regions: s.RegionCount, Leaders: s.LeaderCount, SizeMiB: s.RegionSizeMiB}
}

// counted adds up one count over the subjects.
func (d *inquiry) counted(pick func(Tally) cluster.RegionCount) (sum cluster.RegionCount) {
	for _, s := range d.subjects {
		sum = sum.Plus(pick(d.tallyOf(s)))
	}

	return sum
}

// held returns the Regions that wait for one of some reasons.
func (d *inquiry) held(reasons ...placement.Reason) holdList {
	return holdList(d.outlook.Holds).because(reasons...)
}

// share returns "all 77 Regions", or "12 of 77 Regions".
func (d *inquiry) share(holds holdList) string {
	n := holds.regions().Count
	switch {
	case slices.ContainsFunc(holds, func(h placement.Hold) bool { return !d.isSubject(h.Store) }):
		return regions(n) // also on stores that are leaving already
	case n == 1 && d.remaining == 1:
		return "the only Region"
	case n >= d.remaining:
		return "all " + regions(n)
	}

	return fmt.Sprintf("%d of %s", n, regions(d.remaining))
}

// holdList is groups of Regions that wait, the largest first.
type holdList []placement.Hold

func (l holdList) that(keep func(placement.Hold) bool) holdList { return filter(l, keep) }

func (l holdList) because(reasons ...placement.Reason) holdList {
	return l.that(func(h placement.Hold) bool { return slices.Contains(reasons, h.Reason) })
}

func (l holdList) on(stores ...*cluster.Store) holdList {
	ids := cluster.StoreIDs(stores)
	return l.that(func(h placement.Hold) bool { return slices.Contains(ids, h.Store) })
}

func (l holdList) regions() (sum cluster.RegionCount) {
	for _, h := range l {
		sum = sum.Plus(h.Regions)
	}

	return sum
}

// missing returns how many stores too few there are.
func (l holdList) missing() int {
	n := 1
	for _, h := range l {
		n = max(n, h.Missing)
	}

	return n
}

// storeList is stores that a sentence speaks of together.
type storeList []*cluster.Store

func (l storeList) that(keep func(*cluster.Store) bool) storeList { return filter(l, keep) }

func (l storeList) without(others ...*cluster.Store) storeList {
	return l.that(func(s *cluster.Store) bool { return !slices.Contains(others, s) })
}

func (l storeList) of(engine cluster.Engine) storeList {
	return l.that(func(s *cluster.Store) bool { return s.Engine() == engine })
}

func (l storeList) ids() []cluster.StoreID { return cluster.StoreIDs(l) }

// String names one store with its address, and several by their ids.
func (l storeList) String() string {
	const most = 6
	switch n := len(l); {
	case n == 0:
		return "no store"
	case n == 1:
		return l[0].String()
	case n > most:
		return fmt.Sprintf("%d stores (%s, ...)", n, cluster.IDList(l[:most-1].ids()))
	default:
		return fmt.Sprintf("stores %s and %d", cluster.IDList(l[:n-1].ids()), l[n-1].ID)
	}
}

// verb returns the form that goes with their number.
func (l storeList) verb(one, many string) string { return cluster.Word(len(l), one, many) }

// are returns "store 2 (10.0.1.2:20160) is" or "stores 2 and 3 are".
func (l storeList) are() string { return l.String() + l.verb(" is", " are") }

func isUp(s *cluster.Store) bool { return s.State == cluster.Up }

// filter returns a new list of the items that keep accepts.
func filter[T any](list []T, keep func(T) bool) (kept []T) {
	for _, item := range list {
		if keep(item) {
			kept = append(kept, item)
		}
	}

	return kept
}
