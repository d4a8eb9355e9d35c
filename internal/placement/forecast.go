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

// amount is some Regions: their number, their size, and how much they count against store limits.
type amount struct{ regions, mib, cost float64 }

// amountOf goes by core.RegionInfo and storelimit of PD (4.0 to master).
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

// flowKey is what the Regions of a flow have in common.
type flowKey struct {
	from *filteredStore
	to   storeSet
	// rivals is how many new peers each Region needs at once from these stores.
	rivals int
	// asked is set if from is a store that is asked about, and moving if PD has begun with the
	// Regions, and counted them against the limits already.
	asked, moving bool
}

// flow is the Regions that leave one store, and can go to the same stores.
type flow struct {
	flowKey
	amount
}

// needs reports whether the flow has too few stores without some.
func (f *flow) needs(some storeSet) bool {
	return len([]rune(f.to.without(some))) < max(f.rivals, 1)
}

// flows are listed in the order in which they came, so that the same Regions give the same answer.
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

// Bottleneck are the stores that limit how much can move, or how fast.
type Bottleneck struct {
	Stores []cluster.StoreID `json:"stores"`
	// Need is what can go only to these stores, and Have what they can take: bytes, or
	// Regions (a small one counts a fifth) and Regions a minute.
	Need float64 `json:"need"`
	Have float64 `json:"have"`
	// Regions is how many Regions that are, whatever they count.
	Regions int `json:"regions,omitempty"`
	// Leaving is set if the Regions leave these stores, and do not go there: the
	// remove-peer limit is the lower one.
	Leaving bool `json:"leaving,omitempty"`
}

// deal is what each store gets, by position, if PD always takes the emptiest one that it may.
type deal struct {
	capacity, load, regions []float64
	// piece is the most load that is given at a time.
	piece float64
	// Bottleneck are the stores that end fullest of those that the asked Regions depend on.
	Bottleneck
	full storeSet
	// fullest is the largest share of its capacity that any store gets.
	fullest float64
}

// The flows are dealt out in rounds, each a part of every flow, because PD works on all at the
// same time. With so many rounds and pieces, the result is within a few percent of the best.
const (
	rounds = 100
	pieces = 1000
)

// deal gives out the flows. capacity returns what a store takes, and weigh the load of a flow.
func (m *Model) deal(list []*flow, capacity func(*filteredStore) float64, weigh func(*flow) float64) *deal {
	d := &deal{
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
		d.piece += weight / pieces
	}

	for round := 1.0; round <= rounds; round++ {
		for i, f := range list {
			for all := weights[i]; given[i] < all*(round/rounds); given[i] += d.piece {
				to := d.emptiest(f)
				part := min(d.piece, all-given[i]) / float64(len(to))

				for _, at := range to {
					d.load[at] += part
					d.regions[at] += part / all * f.regions
				}
			}
		}
	}

	d.findBottleneck(m, list)

	return d
}

// emptiest returns the stores for the next piece of a flow: one for each new peer of a Region.
func (d *deal) emptiest(f *flow) (to []rune) {
	for range max(f.rivals, 1) {
		best, least := rune(-1), 0.0
		for _, at := range f.to {
			if fill := d.next(at); (best < 0 || fill < least) && !slices.Contains(to, at) {
				best, least = at, fill
			}
		}

		if best >= 0 {
			to = append(to, best)
		}
	}

	return to
}

// fill returns how full a store is. One without load is empty, also if it has no capacity.
func (d *deal) fill(at rune) float64 {
	if d.load[at] == 0 {
		return 0
	}

	return d.load[at] / d.capacity[at]
}

// next returns how full a store would be with one more piece.
func (d *deal) next(at rune) float64 {
	return (d.load[at] + d.piece) / d.capacity[at]
}

// findBottleneck finds the highest level to which an asked flow has filled all its stores, and
// takes the stores at that level. Fuller ones are only the matter of other flows.
func (d *deal) findBottleneck(m *Model, list []*flow) {
	const near = 1.04

	level, regions := 0.0, 0.0

	for _, f := range list {
		// The level is never above the fullest store: one more piece can be far too much for a
		// store that is nearly full, though the little that it gets fits.
		reached := 0.0
		for _, at := range f.to {
			reached = max(reached, d.fill(at))
		}

		if to := d.emptiest(f); f.asked {
			level = max(level, min(reached, d.next(to[len(to)-1])))
		}
	}

	for _, s := range m.stores {
		if d.load[s.at] == 0 {
			continue
		}

		fill := d.fill(s.at)
		d.fullest = max(d.fullest, fill)

		if fill <= level*near && level <= d.next(s.at)*near {
			d.full += storeSet(s.at)
			d.Need += d.load[s.at]
			d.Have += d.capacity[s.at]
			regions += d.regions[s.at]
		}
	}

	d.Stores = m.ids(d.full)
	d.Need = math.Round(d.Need*1000) / 1000
	d.Regions = int(math.Round(regions))
}

// nearlyFull is how much of their room stores can get until it is close: PD does not deal out
// the Regions as well as can be.
const nearlyFull = 0.85

// judgeRoom says whether the data fits. It goes to the stores at the best location until these
// are low on space, and then next to another peer of its Region.
func (s *Survey) judgeRoom(o *Outlook) {
	best, crowded := s.fits(s.best)
	o.Room, o.Full = best, crowded.Bottleneck
	o.Zones = s.m.zones(crowded)

	needsOthers := func(f *flow) bool { return f.needs("") }
	if crowded.fullest <= nearlyFull && !slices.ContainsFunc(s.best.list, needsOthers) {
		return
	}

	room, full := s.fits(s.anywhere)
	o.Room, o.Full = room, full.Bottleneck

	if room != cluster.Yes || best == cluster.Yes {
		return
	}

	// Other Regions can fill the only stores that some have.
	for _, f := range s.anywhere.list {
		if f.to != "" && f.to.within(crowded.full) {
			o.Room, o.Full = cluster.CannotTell, crowded.Bottleneck
		}
	}

	if best != cluster.No {
		return
	}

	// What does not fit gets two replicas into one place.
	o.Misplaced, o.Crowded = int64(crowded.Need-crowded.Have), crowded.Stores
	regions := math.Ceil(float64(o.Misplaced) / cluster.MiB / max(s.asked.mib, 1) * s.asked.regions)

	for i := range o.Exposed {
		if e := &o.Exposed[i]; e.Of != "host" {
			e.After.Count = max(e.After.Count, e.Today.Count+int(regions))
		}
	}
}

// fits deals out the bytes of the flows until PD calls the stores low on space, and says whether
// they fit; CannotTell where it is close.
func (s *Survey) fits(all flows) (cluster.Answer, *deal) {
	tikv, tiflash := s.m.density(cluster.TiKV), s.m.density(cluster.TiFlash)

	d := s.m.deal(all.list, s.room, func(f *flow) float64 {
		bytes := max(f.mib*cluster.MiB, 1)
		if f.from.Engine() == cluster.TiKV {
			return bytes * tikv
		}

		return bytes * tiflash
	})

	// The last Region of each store may exceed its room, and can be larger than others. And the data
	// can need less room than it does today.
	last := 2 * s.total.mib / s.total.regions * cluster.MiB

	switch {
	case d.Need <= d.Have*nearlyFull:
		return cluster.Yes, d
	case d.Need/max(1, tikv, tiflash) > d.Have+last*float64(len(d.Stores)):
		return cluster.No, d
	}

	return cluster.CannotTell, d
}

// room returns the bytes that a store takes at the least, since PD rounds its figures. PD lets a store
// pass that reported no capacity, and one with few Regions as long as there is some space.
func (s *Survey) room(one *filteredStore) float64 {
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

// density returns the bytes on disk that the stores of an engine use for a byte of their Regions,
// which PD adds up before compression. Offline stores count only for want of others: they keep files
// of Regions that have left.
func (m *Model) density(engine cluster.Engine) float64 {
	const (
		muchData   = 10 << 30 // from so many bytes on a store, its other files no longer matter
		maxDensity = 1.3      // the most that real TiKV used for a byte of its Regions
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

// Zone is the stores of one engine that share their widest location label. Only live ones count.
type Zone struct {
	// Name is "" for stores without location labels.
	Name   string         `json:"zone"`
	Engine cluster.Engine `json:"engine"`
	Now    Load           `json:"now"`
	// After is a forecast: the more room a store has, the more it receives.
	After Load `json:"afterwards"`
	// Receives is set if Regions move to its stores.
	Receives bool `json:"receives"`
}

// Load is how much the stores of a zone hold.
type Load struct {
	Stores int `json:"stores"`
	// Regions is the mean number on a store.
	Regions int `json:"regions_per_store"`
	// Disk is the used share of the fullest disk, and Fullest its store; 0 if PD does not tell.
	Disk    float64         `json:"disk_used"`
	Fullest cluster.StoreID `json:"fullest_store,omitempty"`

	regions float64 // on all stores
}

// add counts a store that gets so many more Regions and bytes.
func (l *Load) add(s *filteredStore, regions, bytes float64) {
	l.Stores++
	l.regions += float64(s.RegionCount) + regions
	l.Regions = int(math.Round(l.regions / float64(l.Stores)))

	if disk := s.DiskUsed(bytes); disk > l.Disk {
		l.Disk, l.Fullest = disk, s.ID
	}
}

// Zones returns the zones as they are, TiKV first.
func Zones(snap *cluster.Snapshot) []Zone {
	return New(snap, nil, nil).NewSurvey().Outlook().Zones
}

func (m *Model) zones(d *deal) (zones []Zone) {
	for _, s := range lists.Where(m.stores, func(s *filteredStore) bool { return !s.Gone() }) {
		name, _, _ := strings.Cut(m.snap.Zone(s.Store), "/")

		i := slices.IndexFunc(zones, func(z Zone) bool {
			return z.Name == name && z.Engine == s.Engine()
		})
		if i < 0 {
			i, zones = len(zones), append(zones, Zone{Name: name, Engine: s.Engine()})
		}

		if m.dead.has(s) {
			continue // its figures are old
		}

		z := &zones[i]
		z.Now.add(s, 0, 0)

		if s.stays() {
			z.After.add(s, d.regions[s.at], d.load[s.at])
			z.Receives = z.Receives || d.regions[s.at] > 0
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

// judgeTime says how long PD needs by the store limits, as they are and as high as TiKV can use.
func (s *Survey) judgeTime(o *Outlook) {
	// What a TiKV receives in a minute: server.snap-io-max-bytes-per-sec is 100 MiB/s, and a
	// snapshot has half the size of the Region that PD shows.
	const snapshotMiB = 2 * 100 * 60

	o.Cost = s.total.cost / max(s.total.regions, 1)
	o.Fastest = math.Floor(snapshotMiB * s.total.cost / max(s.total.mib, 1))

	// Regions that PD moves already look as if they needed yet another store.
	queue := lists.Where(s.best.list, func(f *flow) bool {
		return !f.moving && f.to != ""
	})

	receivers := s.m.those(s.m.all, func(one *filteredStore) bool {
		return slices.ContainsFunc(s.best.list, func(f *flow) bool {
			return f.to.has(one) && (!f.moving || queue == nil)
		})
	})

	own := s.m.pace(queue, 0)

	o.Receivers = s.m.ids(receivers)
	o.AtLeast = own.time()
	o.Slowest = own.Bottleneck
	o.AtBest = s.m.pace(queue, o.Fastest).time()

	o.Untimed = s.untimed(o, own)
	if o.Untimed != "" {
		o.AtLeast = 0
	}
}

// pace deals out the queue under the store limits, so that the fill of a store is minutes. Lower
// add-peer limits are taken as raised to least.
func (m *Model) pace(queue []*flow, least float64) *deal {
	if conf := m.snap.Schedule; conf != nil && conf.StoreLimitVersion == "v2" {
		return new(deal) // it limits snapshots by the load of the stores
	}

	rate := func(s *filteredStore) float64 {
		limit := m.snap.Limits.Of(s.Store).AddPeer

		return max(least, cmp.Or(limit, cluster.LimitUnlimited)) // so PD takes 0
	}

	d := m.deal(queue, rate, func(f *flow) float64 { return f.cost })

	// PD lifts the remove-peer limit when a store goes Offline, but setting the limits of all
	// stores brings it back (tikv/pd#7091).
	off := make(map[*filteredStore]amount)

	for _, f := range queue {
		sum := off[f.from]
		sum.add(f.amount)
		off[f.from] = sum

		limit := m.snap.Limits[f.from.ID].RemovePeer
		limited := f.asked && f.from.StateName == cluster.StateOffline && limit > 0

		if limited && sum.cost*d.Have > d.Need*limit {
			d.Bottleneck = Bottleneck{
				Stores:  []cluster.StoreID{f.from.ID},
				Need:    sum.cost,
				Have:    limit,
				Regions: int(sum.regions),
				Leaving: true,
			}
		}
	}

	return d
}

// time is 0 if no limit holds up anything.
func (d *deal) time() time.Duration {
	return time.Duration(d.Need / cmp.Or(d.Have, 1) * float64(time.Minute)).Round(time.Millisecond)
}

// untimed returns why the store limits do not tell the time, "" where they do.
func (s *Survey) untimed(o *Outlook, pace *deal) string {
	const maxElsewhere = 8 // so many Regions PD may move for other reasons until that is felt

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
	case s.total != s.asked && s.dependsOnOrder(pace):
		return "stores that are leaving already need the same limits"
	}

	return ""
}

// dependsOnOrder reports whether it matters when PD takes the Regions that are not asked about:
// these need longer, or only a few asked ones wait among them, and can be early or late.
func (s *Survey) dependsOnOrder(pace *deal) bool {
	const few = 10

	waiting := 0.0

	for _, f := range s.best.list {
		if f.asked && f.to != "" && f.needs(pace.full) {
			waiting += f.regions
		}
	}

	longer := pace.fullest > max(pace.time()*5/4, pace.time()+10*time.Second).Minutes()

	return longer || !pace.Leaving && waiting < min(few, float64(pace.Regions)*4/5)
}

// PerMinute is how many Regions a minute the store limits allow, by the size of these.
func (b *Bottleneck) PerMinute() float64 {
	return float64(b.Regions) * b.Have / b.Need
}

// Rate is PerMinute in words: "45 Regions".
func (b *Bottleneck) Rate() string {
	if rate := b.PerMinute(); rate >= 1 {
		return fmt.Sprintf("%.0f Regions", rate)
	}

	return "less than one Region"
}

// Estimate is the time that PD needs by the store limits to move all Regions off the stores.
type Estimate struct {
	TimeLeft time.Duration `json:"left_ns"`
	Basis    string        `json:"basis"`
}

// EstimateOf words the time by the store limits; nil when they hold up nothing.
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
