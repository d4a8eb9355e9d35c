package placement

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// forecastTime estimates the duration under the current store limits and under the highest useful ones.
func (s *Survey) forecastTime(o *Forecast) {
	// snapshotMiB is the Region size that a TiKV can receive per minute. server.snap-io-max-bytes-per-sec
	// is 100 MiB/s, and a snapshot is half the Region size that PD reports.
	const snapshotMiB = 2 * 100 * 60

	o.Cost = s.total.cost / max(s.total.regions, 1)
	o.Fastest = math.Floor(snapshotMiB * s.total.cost / max(s.total.mib, 1))

	// Exclude Regions that are already moving, which appear to need yet another store.
	queue := lists.Where(s.best.list, func(f *flow) bool {
		return !f.moving && !f.to.isEmpty()
	})

	targets := s.m.filter(s.m.all, func(one *filteredStore) bool {
		return slices.ContainsFunc(s.best.list, func(f *flow) bool {
			return f.to.contains(one) && (!f.moving || queue == nil)
		})
	})

	queue = s.m.avoidLastResorts(queue)
	own := s.allocateTime(queue, 0)

	for _, f := range s.best.list {
		if f.asked && !f.moving && !f.to.isEmpty() {
			o.TargetGroups = append(o.TargetGroups, TargetGroup{Stores: s.m.ids(f.to)})
		}
	}

	o.TargetStores = s.m.ids(targets)
	o.MinDuration = own.duration()
	o.LimitBottleneck = own.Bottleneck
	o.MaxSpeedDuration = s.allocateTime(queue, o.Fastest).duration()

	o.UnknownTimeReason = s.unknownTimeReason(o, own)
	if o.UnknownTimeReason != "" {
		o.MinDuration = 0
	}
}

// avoidLastResorts returns the flows without the stores of last resort, except where a flow depends on them.
func (m *Model) avoidLastResorts(queue []*flow) []*flow {
	lastResorts := m.filter(m.all, func(s *filteredStore) bool { return m.snap.Limits[s.ID].LastResort })
	if lastResorts.isEmpty() {
		return queue
	}

	return lists.Map(queue, func(f *flow) *flow {
		narrowed := *f
		if !f.dependsOn(lastResorts) {
			narrowed.to = f.to.without(lastResorts)
		}

		return &narrowed
	})
}

// allocateTime allocates the queue under the store limits, so that a store's fill is in minutes. Limits
// of the remaining stores below least are raised to least.
func (s *Survey) allocateTime(queue []*flow, least float64) *allocation {
	m := s.m
	if conf := m.snap.Schedule; conf != nil && conf.StoreLimitVersion == "v2" {
		return new(allocation) // v2 limits snapshots by store load instead
	}

	rate := func(s *filteredStore) float64 {
		limit := m.snap.LimitOf(s.Store).AddPeer

		return max(least, cmp.Or(limit, cluster.LimitUnlimited)) // PD treats 0 as unlimited
	}

	alloc := m.allocate(queue, rate, func(f *flow) float64 { return f.cost })

	// PD lifts the remove-peer limit when a store goes Offline, but setting the limits of all
	// stores brings it back (tikv/pd#7091).
	off := make(map[*filteredStore]amount)

	for _, f := range queue {
		sum := off[f.from]
		sum.add(f.amount)
		off[f.from] = sum

		limit := m.snap.Limits[f.from.ID].RemovePeer
		limited := f.asked && f.from.StateName == cluster.StateOffline && limit > 0

		if limited && sum.cost*alloc.Available > alloc.Required*limit {
			alloc.Bottleneck = Bottleneck{
				Stores:    []cluster.StoreID{f.from.ID},
				Required:  sum.cost,
				Available: limit,
				Regions:   int(sum.regions),
				Leaving:   true,
			}
		}
	}

	s.limitBySurplus(alloc, least)

	return alloc
}

// limitBySurplus makes a store the bottleneck if dropping its extra peers takes longer than the moves. PD
// removes the extra peers of a Region before it replaces another peer (RuleChecker.Check, PD 5.0 to master).
func (s *Survey) limitBySurplus(alloc *allocation, least float64) {
	const negligible = 10 * time.Second // a few extra peers are left by moves that have just ended

	for at, sum := range s.surplus {
		store := s.m.stores[at]

		limit := s.m.snap.Limits[store.ID].RemovePeer
		if limit <= 0 || !store.stays() || s.m.dead.contains(store) {
			continue
		}

		limit = max(limit, least)
		if sum.cost/limit > max(alloc.duration(), negligible).Minutes() {
			alloc.Bottleneck = Bottleneck{
				Stores:    []cluster.StoreID{store.ID},
				Required:  sum.cost,
				Available: limit,
				Regions:   int(math.Round(sum.regions)),
				Surplus:   true,
			}
		}
	}
}

// duration returns the time that the bottleneck needs, or 0 if no limit applies.
func (alloc *allocation) duration() time.Duration {
	return time.Duration(alloc.Required / cmp.Or(alloc.Available, 1) * float64(time.Minute)).Round(time.Millisecond)
}

// unknownTimeReason explains why the store limits do not predict the duration, or returns "" if they do.
func (s *Survey) unknownTimeReason(o *Forecast, schedule *allocation) string {
	const maxElsewhere = 8 // unrelated operators that have no noticeable effect

	many := int(s.total.regions) / 5
	elsewhere := len(s.m.running) - s.moving
	atOnce := cmp.Or(s.m.snap.Schedule, new(cluster.ScheduleConfig)).ReplicaScheduleLimit

	isBusy := func(id cluster.StoreID) bool { return s.m.store(id).IsBusy }

	awaitsPeer := func(h BlockedRegions) bool { return len(h.Awaited) > 0 }

	swaps := func(op *cluster.Operator) bool {
		return strings.Contains(op.Desc, "swap-fit")
	}

	switch {
	case s.total.regions == 0:
	case s.stranded > 0:
		return fmt.Sprintf("%s for %s, which cannot receive Regions now",
			humanize.PluralWithVerb(s.stranded, "Region", "is waiting", "are waiting"),
			cluster.StoresText(s.m.ids(s.awaited)))
	case s.unsized > many:
		return "PD does not yet know the size of " + humanize.Plural(s.unsized, "Region")
	case o.Misplaced > 0:
		return cluster.StoresText(o.LowSpaceStores) + " will fill up during the migration"
	case slices.ContainsFunc(o.TargetStores, isBusy):
		return "a target store is busy, so PD sends it no Regions"
	case slices.ContainsFunc(o.Blocked, awaitsPeer):
		return "Regions are waiting for a replica on a disconnected store"
	case s.twice > many:
		return "PD may move " + humanize.Plural(s.twice, "Region") +
			" twice, to keep the peers of several rules apart"
	case atOnce > 0 && o.LimitBottleneck.PerMinute() > float64(60*atOnce): // each takes a second or more
		return "PD moves only " + humanize.Plural(atOnce, "Region") +
			" at a time (replica-schedule-limit)"
	case elsewhere > maxElsewhere:
		return "PD is also moving " + humanize.Plural(elsewhere, "other Region")
	case slices.ContainsFunc(slices.Collect(maps.Values(s.m.running)), swaps):
		return "PD is moving replicas back and forth because a placement rule lacks a store"
	case s.total != s.asked && s.dependsOnOrder(schedule):
		return "other stores that are being scaled in share the same store limits"
	}

	return ""
}

// dependsOnOrder reports whether the duration depends on when PD schedules the Regions of other stores. It
// does if those take longer, or if only a few subject Regions are queued among them.
func (s *Survey) dependsOnOrder(schedule *allocation) bool {
	const few = 10

	waiting := 0.0

	for _, f := range s.best.list {
		if f.asked && !f.to.isEmpty() && f.dependsOn(schedule.full) {
			waiting += f.regions
		}
	}

	longer := schedule.fullest > max(schedule.duration()*5/4, schedule.duration()+10*time.Second).Minutes()

	return longer || !schedule.Leaving && waiting < min(few, float64(schedule.Regions)*4/5)
}

// PerMinute returns the Regions per minute that the store limits allow, given the Regions' sizes.
func (b *Bottleneck) PerMinute() float64 {
	return float64(b.Regions) * b.Available / b.Required
}

// Rate formats PerMinute, for example as "45 Regions".
func (b *Bottleneck) Rate() string {
	if rate := b.PerMinute(); rate >= 1 {
		return fmt.Sprintf("%.0f Regions", rate)
	}

	return "less than one Region"
}

// Estimate is the time needed to drain the stores under the store limits, with an explanation.
type Estimate struct {
	TimeLeft time.Duration `json:"time_left_ns"`
	Basis    string        `json:"basis"`
}

// EstimateOf returns the estimate for duration d and its bottleneck, or nil if d rounds to zero seconds.
func EstimateOf(d time.Duration, slowest Bottleneck) *Estimate {
	d = d.Round(time.Second)
	if d == 0 {
		return nil
	}

	verb := humanize.PluralWord(len(slowest.Stores), "accepts", "together accept")
	if slowest.Leaving {
		verb = "releases"
	} else if slowest.Surplus {
		verb = "removes the surplus peers of"
	}

	stores := cluster.StoresText(slowest.Stores)

	limit := "store limit"
	if slowest.IsRateLimit {
		limit = "rate limit"
	}

	return &Estimate{d, fmt.Sprintf("%s: %s %s %s per minute", limit, stores, verb, slowest.Rate())}
}
