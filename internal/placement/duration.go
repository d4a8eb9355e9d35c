package placement

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"ebb/internal/cluster"
)

// cost returns how much a Region of this size counts against a store limit (core.RegionInfo,
// storelimit, PD 4.0 to master).
func cost(mib int64) float64 {
	switch {
	case mib <= cluster.EmptyRegionMiB:
		return 0
	case mib <= cluster.SmallRegionMiB:
		return 0.2
	}

	return 1
}

// queued reports whether the Regions have a receiver and still need their turn. PD has counted
// those against the limits that it moves already.
func (g *Group) queued() bool { return !g.moving() && g.receivers != "" }

func (s *Survey) queue() []demand {
	return s.demands(func(g *Group) float64 {
		if g.moving() {
			return 0
		}

		return g.Cost
	}, (*Group).bestStores)
}

func limitOf(s *store, limits cluster.StoreLimits) cluster.StoreLimit {
	if limit, ok := limits[s.ID]; ok {
		return limit
	}

	return cluster.DefaultStoreLimit(s.Engine())
}

// rates returns the add-peer limits by position.
func (s *Survey) rates(limits cluster.StoreLimits) (rates []float64) {
	for _, store := range s.m.stores {
		rate := limitOf(store, limits).AddPeer
		if rate <= 0 {
			rate = cluster.LimitUnlimited // as PD takes it (storelimit, 4.0 to master)
		}

		rates = append(rates, rate)
	}

	return rates
}

// TimeAt returns the time in which PD moves the Regions with these store limits, and the stores
// that set it. 0 means that no limit holds up anything.
func (s *Survey) TimeAt(limits cluster.StoreLimits) (time.Duration, Bottleneck) {
	if conf := s.m.snap.Schedule; conf != nil && conf.StoreLimitVersion == "v2" {
		return 0, Bottleneck{} // it limits snapshots by the load of the stores
	}

	d := spreadAsked(s.queue(), s.rates(limits))
	slowest := s.bottleneck(d)
	for _, g := range those(s.groups, (*Group).queued) {
		regions := demand{amount: float64(g.Regions.Count), stores: g.receivers, rivals: g.rivals}
		slowest.Regions += int(math.Ceil(regions.forcedOn(d.tight)))
	}

	// PD lifts the remove-peer limit when a store goes Offline, but setting the limits of all
	// stores brings it back (tikv/pd#7091).
	for _, store := range those(s.m.stores, func(s *store) bool { return s.StateName == cluster.StateOffline }) {
		rate := limits[store.ID].RemovePeer
		off := s.sum(func(g *Group) bool { return g.Store == store.ID && g.queued() && !g.other })
		if rate > 0 && off.Cost*slowest.Have > slowest.Need*rate {
			slowest = Bottleneck{[]cluster.StoreID{store.ID}, off.Cost, rate, off.Regions.Count, true}
		}
	}

	if slowest.Need == 0 {
		return 0, slowest
	}

	return time.Duration(slowest.Need / slowest.Have * float64(time.Minute)), slowest
}

// snapshotMiB is what a TiKV receives in a minute: server.snap-io-max-bytes-per-sec is 100
// MiB/s, and a snapshot has half the size of the Region that PD shows.
const snapshotMiB = 2 * 100 * 60

// Fastest returns the limits with the highest add-peer limits that TiKV can use, for the stores
// that the Regions go to. With larger Regions they are lower.
func (s *Survey) Fastest() cluster.StoreLimits {
	total := s.total()
	fastest := math.Floor(snapshotMiB * total.Cost / float64(max(total.MiB, 1)))

	limits := make(cluster.StoreLimits)
	maps.Copy(limits, s.m.snap.Limits)

	for _, id := range s.Targets() {
		limit := limitOf(s.m.store(id), limits)
		if limit.AddPeer > 0 { // else it is unlimited
			limit.AddPeer = max(limit.AddPeer, fastest)
		}

		limits[id] = limit
	}

	return limits
}

// Targets returns the stores that Regions can go to, by id. Some may be busy at the moment.
// Regions that PD moves already count only when there are no others: with their new peer
// they look as if they needed yet another store.
func (s *Survey) Targets() []cluster.StoreID {
	groups := those(s.groups, (*Group).queued)
	if len(groups) == 0 {
		groups = s.groups
	}

	var targets storeSet
	for _, g := range groups {
		targets = targets.with(g.receivers)
	}

	return s.m.ids(targets)
}

// Stranded says which Regions wait for dead stores, "" where none does.
func (s *Survey) Stranded() string {
	var regions int
	var dead storeSet
	for _, g := range s.groups {
		if g.Place != nil && g.Place.best != "" && g.receivers == "" {
			regions += g.Regions.Count
			dead = dead.with(g.Place.best)
		}
	}

	if regions == 0 {
		return ""
	}

	return fmt.Sprintf("%s for %s, which cannot receive Regions now",
		cluster.Agree(regions, "Region", "waits", "wait"), cluster.StoresText(s.m.ids(dead)))
}

// maxElsewhere is how many Regions PD may move for other reasons until that is felt.
const maxElsewhere = 8

// untimed returns why the store limits do not tell the time, "" where they do.
func (s *Survey) untimed(o *Outlook) string {
	total := s.total()
	many := total.Regions.Count / 5
	twice := s.regions(func(g *Group) bool { return g.Place != nil && g.Place.movesTwice() })
	awaitPeer := s.regions(func(g *Group) bool { return g.Reason == OtherPeer })
	elsewhere := len(s.m.running) - s.regions((*Group).moving)

	isBusy := func(id cluster.StoreID) bool { return s.m.store(id).IsBusy }
	isSilent := func(s *store) bool { return s.fails.has(Disconnected) && !s.fails.has(Down) }

	atOnce := 0
	if conf := s.m.snap.Schedule; conf != nil {
		atOnce = conf.ReplicaScheduleLimit
	}

	switch stranded := s.Stranded(); {
	case total.Regions.Count == 0 || stranded != "":
		return stranded
	case total.unsized > many:
		return "PD has no size yet of " + cluster.Plural(total.unsized, "Region")
	case o.Misplaced > 0:
		return cluster.StoresText(o.Crowded) + " will fill up on the way"
	case slices.ContainsFunc(s.Targets(), isBusy):
		return "a store that can take Regions is busy, and PD sends it none"
	case awaitPeer > 0 && slices.ContainsFunc(s.m.stores, isSilent):
		return cluster.Agree(awaitPeer, "Region", "waits", "wait") + " for a replica on a store that is silent"
	case twice > many:
		return fmt.Sprintf("PD can move %s twice, to keep the peers of several rules apart",
			cluster.Plural(twice, "Region"))
	case atOnce > 0 && o.Slowest.Need > 0 && o.Slowest.PerMinute() > float64(60*atOnce): // each takes a second or more
		return fmt.Sprintf("PD moves only %s at the same time (replica-schedule-limit)",
			cluster.Plural(atOnce, "Region"))
	case elsewhere > maxElsewhere:
		return fmt.Sprintf("PD moves %s elsewhere at the same time", cluster.Plural(elsewhere, "other Region"))
	case s.othersNeedLonger(o.AtLeast):
		return "stores that are leaving already need the same limits"
	}

	return ""
}

// othersNeedLonger reports whether the Regions of other leaving stores keep the receivers
// occupied for much longer than own.
func (s *Survey) othersNeedLonger(own time.Duration) bool {
	if !slices.ContainsFunc(s.groups, func(g *Group) bool { return g.other }) {
		return false
	}

	all := spread(s.queue(), s.rates(s.m.snap.Limits))

	return all.fill() > max(own*5/4, own+10*time.Second).Minutes()
}

// Estimate is the time that PD needs by the store limits to move all Regions off the stores.
type Estimate struct {
	Left  time.Duration `json:"left_ns"`
	Basis string        `json:"basis"`
}

// EstimateOf words the time by the store limits; nil when they hold up nothing.
func EstimateOf(d time.Duration, slowest Bottleneck) *Estimate {
	if d = d.Round(time.Second); d == 0 {
		return nil
	}

	verb := cluster.Word(len(slowest.Stores), "takes", "together take")
	if slowest.Leaving {
		verb = "gives away"
	}

	return &Estimate{
		d,
		fmt.Sprintf("store limit: %s %s %s a minute", cluster.StoresInWords(slowest.Stores), verb, slowest.Rate()),
	}
}
