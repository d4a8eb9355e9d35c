package placement

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/pdclient/cluster"
)

// amount measures a set of Regions by number, size, and cost against the store limits.
type amount struct{ regions, mib, cost float64 }

// amountOf measures one Region, following PD's core.RegionInfo and storelimit (4.0 to master).
func amountOf(r *cluster.Region) amount {
	a := amount{1, float64(r.ApproximateSizeMiB), 1}
	if a.mib <= cluster.EmptyRegionMiB {
		a.cost = 0
	} else if a.mib <= cluster.SmallRegionMiB {
		a.cost = 0.2
	}

	return a
}

func (a *amount) add(more amount) {
	a.regions += more.regions
	a.mib += more.mib
	a.cost += more.cost
}

// flowKey identifies a flow.
type flowKey struct {
	from *filteredStore
	to   storeSet
	// rivals is the number of new peers that each Region needs on the target stores at the same time.
	rivals int
	// asked is set if from is a subject store. moving is set if PD has already started the moves and
	// charged them to the store limits.
	asked, moving bool
}

// flow is the Regions that have the same source store and the same target stores.
type flow struct {
	flowKey
	amount
}

// dependsOn reports whether the flow has too few target stores without the given ones.
func (f *flow) dependsOn(some storeSet) bool {
	return len([]rune(f.to.without(some))) < max(f.rivals, 1)
}

// flows keeps flows in insertion order, which makes the forecast deterministic.
type flows struct {
	list  []*flow
	index map[flowKey]*flow
}

func (f *flows) add(way flowKey, a amount) {
	if f.index == nil {
		f.index = make(map[flowKey]*flow)
	}

	same := f.index[way]
	if same == nil {
		same = &flow{flowKey: way}
		f.index[way], f.list = same, append(f.list, same)
	}

	same.add(a)
}

// Bottleneck describes the stores that limit the amount or the speed of a migration.
type Bottleneck struct {
	Stores []cluster.StoreID `json:"stores"`
	// Need is the load that only these stores can take, and Have is their capacity. For space, both are
	// bytes. For time, Need is in Regions (a small one counts as 0.2) and Have in Regions per minute.
	Need float64 `json:"need"`
	Have float64 `json:"have"`
	// Regions is the unweighted number of Regions in Need.
	Regions int `json:"regions,omitempty"`
	// Leaving is set if Stores are source stores, whose remove-peer limit is the bottleneck.
	Leaving bool `json:"leaving,omitempty"`
}

// allocation is the load that each store receives if PD always selects the emptiest eligible store. The
// slices are indexed by store position.
type allocation struct {
	capacity, load, regions []float64
	// piece is the maximum load assigned in one step.
	piece float64
	// Bottleneck describes the fullest of the stores that the subject Regions depend on.
	Bottleneck
	full storeSet
	// fullest is the highest ratio of load to capacity of any store.
	fullest float64
}

// Each round allocates a part of every flow, because PD works on all flows concurrently. With these
// values, the result is within a few percent of the optimum.
const (
	rounds = 100
	pieces = 1000
)

// allocate distributes the flows over their target stores. capacity returns the capacity of a store and
// weigh the load of a flow, in the same unit.
func (m *Model) allocate(list []*flow, capacity func(*filteredStore) float64, weigh func(*flow) float64) *allocation {
	alloc := &allocation{
		capacity: lists.Map(m.stores, capacity),
		load:     make([]float64, len(m.stores)),
		regions:  make([]float64, len(m.stores)),
	}

	list = lists.Where(list, func(f *flow) bool {
		return f.to != "" && weigh(f) > 0
	})

	given := make([]float64, len(list))
	weights := lists.Map(list, weigh)

	for _, weight := range weights {
		alloc.piece += weight / pieces
	}

	for round := 1.0; round <= rounds; round++ {
		for i, f := range list {
			for all := weights[i]; given[i] < all*(round/rounds); given[i] += alloc.piece {
				to := alloc.emptiest(f)
				part := min(alloc.piece, all-given[i]) / float64(len(to))

				for _, at := range to {
					alloc.load[at] += part
					alloc.regions[at] += part / all * f.regions
				}
			}
		}
	}

	alloc.findBottleneck(m, list)

	return alloc
}

// emptiest returns the target stores for the next piece of a flow, one per new peer of a Region.
func (alloc *allocation) emptiest(f *flow) (to []rune) {
	for range max(f.rivals, 1) {
		best, least := rune(-1), 0.0
		for _, at := range f.to {
			if fill := alloc.nextFill(at); (best < 0 || fill < least) && !slices.Contains(to, at) {
				best, least = at, fill
			}
		}

		if best >= 0 {
			to = append(to, best)
		}
	}

	return to
}

// fill returns a store's ratio of load to capacity. It is 0 without load, even if the capacity is 0.
func (alloc *allocation) fill(at rune) float64 {
	if alloc.load[at] == 0 {
		return 0
	}

	return alloc.load[at] / alloc.capacity[at]
}

// nextFill returns a store's fill after one more piece.
func (alloc *allocation) nextFill(at rune) float64 {
	return (alloc.load[at] + alloc.piece) / alloc.capacity[at]
}

// findBottleneck finds the highest level to which a subject flow has filled all its target stores, and
// records the stores at that level. Fuller stores affect only other flows.
func (alloc *allocation) findBottleneck(m *Model, list []*flow) {
	const near = 1.04

	level, regions := 0.0, 0.0

	for _, f := range list {
		// Cap the level at the fullest store. Another piece may far exceed the capacity of a nearly full
		// store, even though its actual load fits.
		reached := 0.0
		for _, at := range f.to {
			reached = max(reached, alloc.fill(at))
		}

		if to := alloc.emptiest(f); f.asked {
			level = max(level, min(reached, alloc.nextFill(to[len(to)-1])))
		}
	}

	for _, s := range m.stores {
		if alloc.load[s.at] == 0 {
			continue
		}

		fill := alloc.fill(s.at)
		alloc.fullest = max(alloc.fullest, fill)

		if fill <= level*near && level <= alloc.nextFill(s.at)*near {
			alloc.full += storeSet(s.at)
			alloc.Need += alloc.load[s.at]
			alloc.Have += alloc.capacity[s.at]
			regions += alloc.regions[s.at]
		}
	}

	alloc.Stores = m.ids(alloc.full)
	alloc.Need = math.Round(alloc.Need*1000) / 1000
	alloc.Regions = int(math.Round(regions))
}

// nearlyFull is the share of the available space above which a fit is uncertain, because PD does not
// distribute Regions optimally.
const nearlyFull = 0.85

// forecastSpace determines whether the data fits. PD fills the best-isolated stores until they are low on
// space, then uses stores in the same location as another peer.
func (s *Survey) forecastSpace(o *Outlook) {
	best, crowded := s.allocateSpace(s.best)
	o.Room, o.Full = best, crowded.Bottleneck
	o.Zones = s.m.zones(crowded)

	needsOthers := func(f *flow) bool { return f.dependsOn("") }
	if crowded.fullest <= nearlyFull && !slices.ContainsFunc(s.best.list, needsOthers) {
		return
	}

	room, full := s.allocateSpace(s.anywhere)
	o.Room, o.Full = room, full.Bottleneck

	if room != cluster.Yes || best == cluster.Yes {
		return
	}

	// Other Regions may fill the only target stores of this flow.
	for _, f := range s.anywhere.list {
		if f.to != "" && f.to.isSubsetOf(crowded.full) {
			o.Room, o.Full = cluster.CannotTell, crowded.Bottleneck
		}
	}

	if best != cluster.No {
		return
	}

	// The excess puts two replicas into one location.
	o.Misplaced, o.Crowded = int64(crowded.Need-crowded.Have), crowded.Stores
	regions := math.Ceil(float64(o.Misplaced) / cluster.MiB / max(s.asked.mib, 1) * s.asked.regions)

	for i := range o.Exposed {
		if e := &o.Exposed[i]; e.Of != "host" {
			e.After.Count = max(e.After.Count, e.Today.Count+int(regions))
		}
	}
}

// allocateSpace allocates the bytes of the flows and reports whether they fit before the stores are low on
// space. It returns CannotTell if the margin is small.
func (s *Survey) allocateSpace(all flows) (cluster.Answer, *allocation) {
	tikv, tiflash := s.m.density(cluster.TiKV), s.m.density(cluster.TiFlash)

	alloc := s.m.allocate(all.list, s.usableSpace, func(f *flow) float64 {
		bytes := max(f.mib*cluster.MiB, 1)
		if f.from.Engine() == cluster.TiKV {
			return bytes * tikv
		}

		return bytes * tiflash
	})

	// The last Region on each store may exceed the threshold and be larger than average. The data may also
	// need less space after the move.
	last := 2 * s.total.mib / s.total.regions * cluster.MiB

	switch {
	case alloc.Need <= alloc.Have*nearlyFull:
		return cluster.Yes, alloc
	case alloc.Need/max(1, tikv, tiflash) > alloc.Have+last*float64(len(alloc.Stores)):
		return cluster.No, alloc
	}

	return cluster.CannotTell, alloc
}

// usableSpace returns a lower bound on the bytes a store can receive, since PD rounds its figures. PD's
// filter accepts a store that reports no capacity, and one with few Regions while it has some free space.
func (s *Survey) usableSpace(one *filteredStore) float64 {
	conf := s.m.snap.Schedule
	if one.DiskUsed(0) == 0 || conf == nil {
		return math.MaxInt64
	}

	reserve := float64(one.Capacity.AtMost()) * (1 - conf.LowSpaceRatio)
	if one.RegionCount+int(s.total.regions) < cluster.FewRegions {
		reserve = min(reserve, cluster.FewRegionsSpace)
	}

	return max(0, float64(one.Available.AtLeast())-reserve)
}

// density returns the ratio of disk usage to Region size, which PD reports uncompressed, for an engine.
// Offline stores are only a fallback because they retain files of migrated Regions.
func (m *Model) density(engine cluster.Engine) float64 {
	const (
		muchData   = 10 << 30 // above this many bytes per store, other files are negligible
		maxDensity = 1.3      // the highest ratio measured on a real TiKV
	)

	most := 0.0

	for _, without := range []string{cluster.StateOffline, cluster.StateTombstone} {
		var size, used, much float64

		for _, s := range m.stores {
			if s.Used.Known && !s.Gone() && s.StateName != without && s.Engine() == engine {
				size += float64(s.RegionSizeMiB) * cluster.MiB
				used += float64(s.Used.AtMost())
				much += muchData
			}
		}

		switch {
		case size == 0 || used == 0:
		case size < much:
			most = cmp.Or(most, min(used/size, 1))
		default:
			return max(most, min(used/size, maxDensity))
		}
	}

	return cmp.Or(most, 1)
}

// Zone describes the live stores of one engine that share their top-level location label.
type Zone struct {
	// Name is "" for stores without location labels.
	Name   string         `json:"zone"`
	Engine cluster.Engine `json:"engine"`
	Now    Load           `json:"now"`
	// After is a forecast in which stores receive data in proportion to their free space.
	After Load `json:"afterwards"`
	// Receives is set if Regions move to its stores.
	Receives bool `json:"receives"`
}

// Load describes the data on the stores of a zone.
type Load struct {
	Stores int `json:"stores"`
	// Regions is the mean number of Regions per store.
	Regions int `json:"regions_per_store"`
	// Disk is the used fraction of the fullest disk, and Fullest is its store. Both are 0 if unknown.
	Disk    float64         `json:"disk_used"`
	Fullest cluster.StoreID `json:"fullest_store,omitempty"`

	regions float64 // total over all stores
}

// add includes a store that receives the given number of additional Regions and bytes.
func (l *Load) add(s *filteredStore, regions, bytes float64) {
	l.Stores++
	l.regions += float64(s.RegionCount) + regions
	l.Regions = int(math.Round(l.regions / float64(l.Stores)))

	if disk := s.DiskUsed(bytes); disk > l.Disk {
		l.Disk, l.Fullest = disk, s.ID
	}
}

// Zones returns the current load of each zone, TiKV first.
func Zones(snap *cluster.Snapshot) []Zone {
	return New(snap, nil, nil).NewSurvey().Outlook().Zones
}

func (m *Model) zones(alloc *allocation) (zones []Zone) {
	for _, s := range lists.Where(m.stores, func(s *filteredStore) bool { return !s.Gone() }) {
		name, _, _ := strings.Cut(m.snap.Zone(s.Store), "/")

		i := slices.IndexFunc(zones, func(z Zone) bool {
			return z.Name == name && z.Engine == s.Engine()
		})
		if i < 0 {
			i, zones = len(zones), append(zones, Zone{Name: name, Engine: s.Engine()})
		}

		if m.dead.contains(s) {
			continue // its statistics are stale
		}

		z := &zones[i]
		z.Now.add(s, 0, 0)

		if s.stays() {
			z.After.add(s, alloc.regions[s.at], alloc.load[s.at])
			z.Receives = z.Receives || alloc.regions[s.at] > 0
		}
	}

	slices.SortFunc(zones, func(a, b Zone) int {
		return cmp.Or(cmp.Compare(b.Engine, a.Engine), cmp.Compare(a.Name, b.Name))
	})

	return zones
}

// TiFlash counts the live TiFlash stores in zones where TiFlash has replicas.
func (o *Outlook) TiFlash() (now, after int) {
	for _, z := range o.Zones {
		if z.Engine == cluster.TiFlash && z.Now.Regions+z.After.Regions > 0 {
			now += z.Now.Stores
			after += z.After.Stores
		}
	}

	return now, after
}

// forecastTime estimates the duration under the current store limits and under the highest useful ones.
func (s *Survey) forecastTime(o *Outlook) {
	// snapshotMiB is the Region size that a TiKV can receive per minute. server.snap-io-max-bytes-per-sec
	// is 100 MiB/s, and a snapshot is half the Region size that PD reports.
	const snapshotMiB = 2 * 100 * 60

	o.Cost = s.total.cost / max(s.total.regions, 1)
	o.Fastest = math.Floor(snapshotMiB * s.total.cost / max(s.total.mib, 1))

	// Exclude Regions that are already moving, which appear to need yet another store.
	queue := lists.Where(s.best.list, func(f *flow) bool {
		return !f.moving && f.to != ""
	})

	targets := s.m.filter(s.m.all, func(one *filteredStore) bool {
		return slices.ContainsFunc(s.best.list, func(f *flow) bool {
			return f.to.contains(one) && (!f.moving || queue == nil)
		})
	})

	own := s.m.allocateTime(queue, 0)

	o.Receivers = s.m.ids(targets)
	o.AtLeast = own.duration()
	o.Slowest = own.Bottleneck
	o.AtBest = s.m.allocateTime(queue, o.Fastest).duration()

	o.Untimed = s.unknownTimeReason(o, own)
	if o.Untimed != "" {
		o.AtLeast = 0
	}
}

// allocateTime allocates the queue under the store limits, so that a store's fill is in minutes. Add-peer
// limits below least are raised to least.
func (m *Model) allocateTime(queue []*flow, least float64) *allocation {
	if conf := m.snap.Schedule; conf != nil && conf.StoreLimitVersion == "v2" {
		return new(allocation) // v2 limits snapshots by store load instead
	}

	rate := func(s *filteredStore) float64 {
		limit := m.snap.Limits.Of(s.Store).AddPeer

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

		if limited && sum.cost*alloc.Have > alloc.Need*limit {
			alloc.Bottleneck = Bottleneck{
				Stores:  []cluster.StoreID{f.from.ID},
				Need:    sum.cost,
				Have:    limit,
				Regions: int(sum.regions),
				Leaving: true,
			}
		}
	}

	return alloc
}

// duration returns the time that the bottleneck needs, or 0 if no limit applies.
func (alloc *allocation) duration() time.Duration {
	return time.Duration(alloc.Need / cmp.Or(alloc.Have, 1) * float64(time.Minute)).Round(time.Millisecond)
}

// unknownTimeReason explains why the store limits do not predict the duration, or returns "" if they do.
func (s *Survey) unknownTimeReason(o *Outlook, schedule *allocation) string {
	const maxElsewhere = 8 // unrelated operators that have no noticeable effect

	many := int(s.total.regions) / 5
	elsewhere := len(s.m.running) - s.moving
	atOnce := cmp.Or(s.m.snap.Schedule, new(cluster.ScheduleConfig)).ReplicaScheduleLimit

	isBusy := func(id cluster.StoreID) bool { return s.m.store(id).IsBusy }

	isSilent := func(s *filteredStore) bool {
		return s.fails&(Disconnected|Down) == Disconnected
	}

	awaitsPeer := func(h Hold) bool { return h.Reason == OtherPeer }

	swaps := func(op *cluster.Operator) bool {
		return strings.Contains(op.Desc, "swap-fit")
	}

	switch {
	case s.total.regions == 0:
	case s.stranded > 0:
		return fmt.Sprintf("%s for %s, which cannot receive Regions now",
			humanize.Agree(s.stranded, "Region", "waits", "wait"),
			cluster.StoresText(s.m.ids(s.awaited)))
	case s.unsized > many:
		return "PD has no size yet of " + humanize.Plural(s.unsized, "Region")
	case o.Misplaced > 0:
		return cluster.StoresText(o.Crowded) + " will fill up on the way"
	case slices.ContainsFunc(o.Receivers, isBusy):
		return "a store that can take Regions is busy, and PD sends it none"
	case slices.ContainsFunc(o.Holds, awaitsPeer) && slices.ContainsFunc(s.m.stores, isSilent):
		return "Regions wait for a replica on a store that is silent"
	case s.twice > many:
		return "PD can move " + humanize.Plural(s.twice, "Region") +
			" twice, to keep the peers of several rules apart"
	case atOnce > 0 && o.Slowest.PerMinute() > float64(60*atOnce): // each takes a second or more
		return "PD moves only " + humanize.Plural(atOnce, "Region") +
			" at the same time (replica-schedule-limit)"
	case elsewhere > maxElsewhere:
		return "PD moves " + humanize.Plural(elsewhere, "other Region") + " elsewhere at the same time"
	case slices.ContainsFunc(slices.Collect(maps.Values(s.m.running)), swaps):
		return "PD moves replicas back and forth, because a placement rule lacks a store"
	case s.total != s.asked && s.dependsOnOrder(schedule):
		return "stores that are leaving already need the same limits"
	}

	return ""
}

// dependsOnOrder reports whether the duration depends on when PD schedules the Regions of other stores. It
// does if those take longer, or if only a few subject Regions are queued among them.
func (s *Survey) dependsOnOrder(schedule *allocation) bool {
	const few = 10

	waiting := 0.0

	for _, f := range s.best.list {
		if f.asked && f.to != "" && f.dependsOn(schedule.full) {
			waiting += f.regions
		}
	}

	longer := schedule.fullest > max(schedule.duration()*5/4, schedule.duration()+10*time.Second).Minutes()

	return longer || !schedule.Leaving && waiting < min(few, float64(schedule.Regions)*4/5)
}

// PerMinute returns the Regions per minute that the store limits allow, given the Regions' sizes.
func (b *Bottleneck) PerMinute() float64 {
	return float64(b.Regions) * b.Have / b.Need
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
	TimeLeft time.Duration `json:"left_ns"`
	Basis    string        `json:"basis"`
}

// EstimateOf returns the estimate for duration d and its bottleneck, or nil if d rounds to zero seconds.
func EstimateOf(d time.Duration, slowest Bottleneck) *Estimate {
	d = d.Round(time.Second)
	if d == 0 {
		return nil
	}

	verb := humanize.Word(len(slowest.Stores), "takes", "together take")
	if slowest.Leaving {
		verb = "gives away"
	}

	stores := cluster.StoresText(slowest.Stores)

	return &Estimate{d, fmt.Sprintf("store limit: %s %s %s a minute", stores, verb, slowest.Rate())}
}
