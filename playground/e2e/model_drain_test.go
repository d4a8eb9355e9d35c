package e2e

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tikv/pd/pkg/core"
	"github.com/tikv/pd/pkg/core/constant"
	"github.com/tikv/pd/pkg/core/storelimit"
	"github.com/tikv/pd/pkg/schedule/operator"

	"ebb/pdclient/cluster"
)

// patrol is how often PD looks for Regions to move, by the clock of these tests.
const patrol = time.Second / 5

func (w *world) checker(t *testing.T) *realChecker {
	pd, err := newRealChecker(t.Context(), w.generated)
	if err != nil {
		t.Fatal(err)
	}

	return pd
}

// account adds a peer of the Region to the figures of a store, or with -1 takes one away.
func (w *world) account(pd *realChecker, id cluster.StoreID, r *cluster.Region, peers int) {
	s, sizeMiB := w.snap.Store(id), int64(peers)*r.ApproximateSizeMiB
	s.RegionCount += peers
	s.RegionSizeMiB += sizeMiB

	capacity := w.space[id][0]
	used := min(capacity, uint64(s.RegionSizeMiB)<<20)
	w.space[id] = [2]uint64{capacity, capacity - used}
	s.Used = cluster.Size{Bytes: used, Known: true}
	s.Available = cluster.Size{Bytes: capacity - used, Known: true}

	pd.change(id,
		core.SetRegionCount(s.RegionCount),
		core.SetRegionSize(s.RegionSizeMiB),
		core.SetStoreStats(w.pdStore(s).GetStoreStats()))
}

func (c *realChecker) change(id cluster.StoreID, options ...core.StoreCreateOption) {
	c.pd.PutStore(c.pd.GetStore(uint64(id)).Clone(options...))
}

// peersOn counts the peers on the stores.
func (w *world) peersOn(ids ...cluster.StoreID) (n int) {
	for i := range w.regions {
		for _, id := range ids {
			if w.regions[i].PeerOn(id) != nil {
				n++
			}
		}
	}

	return n
}

// drainer is PD at work on a world, under the add-peer limits of its stores.
type drainer struct {
	*world
	pd        *realChecker
	buckets   map[uint64]*bucket
	operators map[cluster.RegionID]int

	now  time.Duration
	took time.Duration // when a peer left the leaver last
	stay int           // peers on all Offline stores
	// waited is set if PD could go on only after it had given up a silent store.
	waited bool
}

// drain has PD move Regions until the Offline stores are empty, or it finds nothing to do.
func (w *world) drain(t *testing.T) *drainer {
	d := &drainer{
		world: w, pd: w.checker(t),
		buckets:   make(map[uint64]*bucket),
		operators: make(map[cluster.RegionID]int),
	}

	for id, limit := range w.snap.Limits {
		d.buckets[uint64(id)] = &bucket{perSecond: limit.AddPeer / 60 * regionCost}
		d.pd.change(id, core.SetStoreLimit(d.buckets[uint64(id)]))
	}

	for _, id := range w.snap.EvictLeader {
		d.pd.change(id, core.PauseLeaderTransfer())
	}

	offline := cluster.StoreIDs(cluster.StoresThat(w.snap.Stores, (*cluster.Store).Leaving))
	d.stay = w.peersOn(offline...)

	// Buckets only fill while nothing moves, so PD need not look again until one more is open.
	for inVain := -1; d.stay > 0 && d.now < 2*time.Hour; d.now += patrol {
		open := d.fill()

		switch {
		case open == inVain:
		case d.patrol():
			inVain, d.stay = -1, w.peersOn(offline...)
		case open < len(d.buckets):
			inVain = open
		case !d.giveUpSilent():
			return d
		}
	}

	return d
}

// fill lets the time of one patrol pass, and returns how many stores can take a Region.
func (d *drainer) fill() (open int) {
	for _, b := range d.buckets {
		b.tokens = min(b.tokens+b.perSecond*patrol.Seconds(), max(b.perSecond, regionCost))

		if b.has(regionCost) {
			open++
		}
	}

	return open
}

// patrol has PD look at each Region, and reports whether it changed any.
func (d *drainer) patrol() (changed bool) {
	held := make(map[string]bool) // Regions that lie alike are held alike

	for i := range d.regions {
		r := &d.regions[i]
		kind := fmt.Sprint(string(r.StartKey) < string(policyStart), r.Leader.StoreID, storesOf(r))
		if held[kind] || d.operators[r.ID] >= maxOperators {
			continue
		}

		held[kind] = !d.operate(r)
		changed = changed || !held[kind]
	}

	return changed
}

// operate carries out PD's operator for a Region, if there is one and the limits let it pass.
func (d *drainer) operate(r *cluster.Region) bool {
	region := pdRegion(r)
	ops := d.pd.checker.CheckRegion(region)
	if len(ops) == 0 {
		return false
	}

	influence := operator.NewOpInfluence()
	ops[0].TotalInfluence(*influence, region)

	for id, s := range influence.StoresInfluence {
		if !d.buckets[id].has(s.GetStepCost(storelimit.AddPeer)) {
			return false
		}
	}

	for id, s := range influence.StoresInfluence {
		d.buckets[id].tokens -= float64(s.GetStepCost(storelimit.AddPeer))
	}

	var did move
	for i := range ops[0].Len() {
		carryOut(r, ops[0].Step(i), &did)
	}

	d.operators[r.ID]++

	if did.adds != 0 {
		d.account(d.pd, did.adds, r, +1)
	}

	if did.removes != 0 {
		d.account(d.pd, did.removes, r, -1)
	}

	if did.removes == d.leaver {
		d.took = d.now
	}

	return true
}

// giveUpSilent skips the half hour after which PD replaces the peers of a silent store. It
// reports whether there is one.
func (d *drainer) giveUpSilent() bool {
	for i := range d.snap.Stores {
		if s := &d.snap.Stores[i]; s.StateName == cluster.StateDisconnected {
			d.silence(s.ID, 35*time.Minute)
			d.pd.change(s.ID, core.SetLastHeartbeatTS(s.LastHeartbeat))
			d.waited = true

			return true
		}
	}

	return false
}

func storesOf(r *cluster.Region) (ids []cluster.StoreID) {
	for _, p := range r.Peers {
		ids = append(ids, p.StoreID)
	}

	slices.Sort(ids)

	return ids
}

// regionCost is what a Region of normal size takes from a limit. PD gives a store a Region
// only while that much is left, also a small one.
const regionCost = 1000

// bucket is PD's add-peer limit by the clock of these tests. A rate of 0 is no limit.
type bucket struct {
	storelimit.StoreLimit // nil: the checker only asks

	perSecond, tokens float64
}

func (b *bucket) has(cost int64) bool { return b.perSecond == 0 || b.tokens >= float64(cost) }

func (b *bucket) Available(cost int64, typ storelimit.Type, _ constant.PriorityLevel) bool {
	return typ != storelimit.AddPeer || b.has(cost)
}
