package placement

import (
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

// DefaultSnapshotMiB is the default of TiKV's server.snap-io-max-bytes-per-sec, in MiB. A new forecast assumes it.
const DefaultSnapshotMiB = 100

// ScaleBandwidth adapts the forecast to target stores that receive snapshots factor times as fast as it assumes.
func (fc *Forecast) ScaleBandwidth(factor float64) {
	fc.Fastest = math.Floor(fc.Fastest * factor)

	if !fc.LimitBottleneck.Leaving { // no speed raises a remove-peer limit
		fc.MaxSpeedDuration = min(fc.MinDuration, time.Duration(float64(fc.MaxSpeedDuration)/factor))
	}
}

// forecastTime estimates the duration under the current store limits and under the highest useful ones.
func (s *Survey) forecastTime(forecast *Forecast) {
	// snapshotMiB is the Region size that a TiKV can receive per minute. A snapshot is half the size that PD reports.
	const snapshotMiB = 2 * DefaultSnapshotMiB * 60

	forecast.Cost = s.total.cost / max(s.total.regions, 1)
	forecast.Fastest = math.Floor(snapshotMiB * s.total.cost / max(s.total.mib, 1))

	// Exclude Regions that are already moving, which appear to need yet another store.
	queue := lists.Where(s.best.list, func(f *flow) bool {
		return !f.isMoving && !f.to.isEmpty()
	})

	var targets storeSet

	for _, f := range s.best.list {
		// The targets of moving Regions count only if no other Regions are left.
		if !f.isMoving || len(queue) == 0 {
			targets = targets.union(f.to)
		}
	}

	queue = s.m.avoidLastResorts(queue)
	current := s.allocateTime(queue, 0)

	for _, f := range s.best.list {
		if f.isSubject && !f.isMoving && !f.to.isEmpty() {
			forecast.TargetGroups = append(forecast.TargetGroups, TargetGroup{Stores: s.m.ids(f.to)})
		}
	}

	forecast.TargetStores = s.m.ids(targets)
	forecast.MinDuration = current.duration()
	forecast.LimitBottleneck = current.Bottleneck
	forecast.MaxSpeedDuration = s.allocateTime(queue, forecast.Fastest).duration()

	forecast.UnknownTimeReason = s.unknownTimeReason(forecast, current)
	if forecast.UnknownTimeReason != "" {
		forecast.MinDuration = 0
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
// of the remaining stores are raised to at least minLimit.
func (s *Survey) allocateTime(queue []*flow, minLimit float64) *allocation {
	m := s.m
	if conf := m.snap.Schedule; conf != nil && conf.StoreLimitVersion == "v2" {
		return new(allocation) // v2 limits snapshots by store load instead
	}

	rate := func(s *filteredStore) float64 {
		limit := m.snap.LimitOf(s.Store).AddPeer
		if limit == 0 { // PD treats 0 as unlimited
			limit = cluster.LimitUnlimited
		}

		return max(minLimit, limit)
	}

	alloc := m.allocate(queue, rate, func(f *flow) float64 { return f.cost })

	// PD removes the remove-peer limit when a store goes Offline, but setting the limits of all
	// stores brings it back (tikv/pd#7091).
	bySource := make(map[*filteredStore]amount)

	for _, f := range queue {
		sum := bySource[f.from]
		sum.add(f.amount)
		bySource[f.from] = sum

		limit := m.snap.Limits[f.from.ID].RemovePeer
		isLimited := f.isSubject && f.from.StateName == cluster.StateOffline && limit > 0

		// This compares the durations sum.cost/limit and Required/Available, without dividing by zero.
		isSlower := sum.cost*alloc.Available > alloc.Required*limit

		if isLimited && isSlower {
			alloc.Bottleneck = Bottleneck{
				Stores:    []cluster.StoreID{f.from.ID},
				Required:  sum.cost,
				Available: limit,
				Regions:   int(sum.regions),
				Leaving:   true,
			}
		}
	}

	s.limitBySurplus(alloc, minLimit)

	return alloc
}

// limitBySurplus makes a store the bottleneck if dropping its extra peers takes longer than the moves. PD
// removes the extra peers of a Region before it replaces another peer (RuleChecker.Check, PD 5.0 to master).
func (s *Survey) limitBySurplus(alloc *allocation, minLimit float64) {
	const negligible = 10 * time.Second // a few extra peers are left by moves that have just ended

	for pos, sum := range s.surplus {
		store := s.m.stores[pos]

		limit := s.m.snap.Limits[store.ID].RemovePeer
		if limit <= 0 || !store.stays() || s.m.dead.contains(store) {
			continue
		}

		limit = max(limit, minLimit)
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
func (b *Bottleneck) duration() time.Duration {
	minutes := b.Required
	if b.Available != 0 {
		minutes /= b.Available
	}

	return time.Duration(minutes * float64(time.Minute)).Round(time.Millisecond)
}

// unknownTimeReason explains why the store limits do not predict the duration, or returns "" if they do.
func (s *Survey) unknownTimeReason(forecast *Forecast, alloc *allocation) string {
	const maxOtherOperators = 8 // unrelated operators that have no noticeable effect

	if s.total.regions == 0 {
		return ""
	}

	significant := int(s.total.regions) / 5 // up to this many Regions do not invalidate the estimate
	otherOperators := len(s.m.running) - s.moving

	concurrency := 0
	if conf := s.m.snap.Schedule; conf != nil {
		concurrency = conf.ReplicaScheduleLimit
	}

	isBusy := func(id cluster.StoreID) bool { return s.m.store(id).IsBusy }

	awaitsPeer := func(group BlockedRegions) bool { return len(group.Awaited) > 0 }

	isSwap := func(op *cluster.Operator) bool {
		return strings.Contains(op.Desc, "swap-fit")
	}

	switch {
	case s.stranded > 0:
		return fmt.Sprintf("%s for %s, which cannot receive Regions now",
			humanize.PluralWithVerb(s.stranded, "Region", "is waiting", "are waiting"),
			cluster.StoresText(s.m.ids(s.awaited)))
	case s.unsized > significant:
		return "PD does not yet know the size of " + humanize.Plural(s.unsized, "Region")
	case forecast.Misplaced > 0:
		return cluster.StoresText(forecast.LowSpaceStores) + " will fill up during the migration"
	case slices.ContainsFunc(forecast.TargetStores, isBusy):
		return "a target store is busy, so PD sends it no Regions"
	case slices.ContainsFunc(forecast.Blocked, awaitsPeer):
		return "Regions are waiting for a replica on a disconnected store"
	case s.movedTwice > significant:
		return "PD may move " + humanize.Plural(s.movedTwice, "Region") +
			" twice, to keep the peers of several rules apart"
	case concurrency > 0 && forecast.LimitBottleneck.PerMinute() > float64(60*concurrency): // a move takes a second or more
		return "PD moves only " + humanize.Plural(concurrency, "Region") +
			" at a time (replica-schedule-limit)"
	case otherOperators > maxOtherOperators:
		return "PD is also moving " + humanize.Plural(otherOperators, "other Region")
	case slices.ContainsFunc(slices.Collect(maps.Values(s.m.running)), isSwap):
		return "PD is moving replicas back and forth because a placement rule lacks a store"
	case s.total != s.subject && s.dependsOnOrder(alloc):
		return "other stores that are being scaled in share the same store limits"
	}

	return ""
}

// dependsOnOrder reports whether the duration depends on when PD schedules the Regions of other stores. It
// does if those take longer, or if only a few subject Regions are queued among them.
func (s *Survey) dependsOnOrder(alloc *allocation) bool {
	const few = 10

	waiting := 0.0

	for _, f := range s.best.list {
		if f.isSubject && !f.to.isEmpty() && f.dependsOn(alloc.full) {
			waiting += f.regions
		}
	}

	durationWithMargin := max(alloc.duration()*5/4, alloc.duration()+10*time.Second)
	othersTakeLonger := alloc.fullest > durationWithMargin.Minutes()
	hasFewInQueue := !alloc.Leaving && waiting < min(few, float64(alloc.Regions)*4/5)

	return othersTakeLonger || hasFewInQueue
}

// PerMinute returns the Regions per minute that the store limits allow, given the Regions' sizes.
func (b *Bottleneck) PerMinute() float64 {
	return float64(b.Regions) * b.Available / b.Required
}

// Rate formats PerMinute, for example as "45 Regions per minute". It explains a rate that exceeds the limit.
func (b *Bottleneck) Rate() string {
	rate := b.PerMinute()

	switch {
	case rate < 1:
		return "less than one Region per minute"
	case math.Round(rate) > math.Ceil(b.Available):
		return fmt.Sprintf("%.0f Regions per minute (the limit is %g, but small Regions count less)", rate, b.Available)
	}

	return fmt.Sprintf("%.0f Regions per minute", rate)
}

// Estimate is the time needed to drain the stores under the store limits, with an explanation.
type Estimate struct {
	TimeLeft time.Duration `json:"time_left_ns"`
	Basis    string        `json:"basis"`
}

// RepairEstimate returns the estimate even if there is an UnknownTimeReason: the operator of a repair has to choose
// a speed with whatever is known. It returns nil if no store limit applies, or if Regions are blocked.
func (fc *Forecast) RepairEstimate() *Estimate {
	if fc.CountBlocked(0) > 0 {
		return nil
	}

	return EstimateOf(fc.LimitBottleneck.duration(), fc.LimitBottleneck)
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
	if len(slowest.Stores) == 0 { // one of them has not registered yet, and has no ID
		stores, verb = "the target stores", "accept"
	}

	return &Estimate{TimeLeft: d, Basis: fmt.Sprintf("store limit: %s %s %s", stores, verb, slowest.Rate())}
}
