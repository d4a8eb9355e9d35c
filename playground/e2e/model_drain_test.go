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

// patrol is the interval of PD's Region patrol, in simulated time.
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

// drainer simulates PD draining stores of a world under the add-peer limits.
type drainer struct {
	*world
	pd        *realChecker
	buckets   map[uint64]*bucket
	operators map[cluster.RegionID]int

	now  time.Duration
	took time.Duration // when the last peer left the leaving store
	stay int           // peers on all Offline stores
	// waited is set if PD had to wait until a silent store counted as down.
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

	offline := cluster.StoreIDs(cluster.FilterStores(w.snap.Stores, (*cluster.Store).Leaving))
	d.stay = w.peersOn(offline...)

	// While nothing moves, buckets only fill, so PD need not patrol until another one opens.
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

// fill advances the clock by one patrol and returns how many stores can accept a Region.
func (d *drainer) fill() (open int) {
	for _, b := range d.buckets {
		b.tokens = min(b.tokens+b.perSecond*patrol.Seconds(), max(b.perSecond, regionCost))

		if b.has(regionCost) {
			open++
		}
	}

	return open
}

// patrol runs PD's checker on each Region and reports whether any changed.
func (d *drainer) patrol() (changed bool) {
	isBlocked := make(map[string]bool) // Regions with the same placement are blocked alike

	for i := range d.regions {
		r := &d.regions[i]
		kind := fmt.Sprint(string(r.StartKey) < string(policyStart), r.Leader.StoreID, storesOf(r))
		if isBlocked[kind] || d.operators[r.ID] >= maxOperators {
			continue
		}

		isBlocked[kind] = !d.operate(r)
		changed = changed || !isBlocked[kind]
	}

	return changed
}

// operate executes PD's operator for a Region, if there is one and the limits allow it.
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
		applyStep(r, ops[0].Step(i), &did)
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

// regionCost is the number of tokens that a normal-sized Region takes from a limit. PD requires that many
// tokens to be available even for a small Region.
const regionCost = 1000

// bucket is PD's add-peer limit in simulated time. A rate of 0 means unlimited.
type bucket struct {
	storelimit.StoreLimit // nil: the checker only queries availability

	perSecond, tokens float64
}

func (b *bucket) has(cost int64) bool { return b.perSecond == 0 || b.tokens >= float64(cost) }

func (b *bucket) Available(cost int64, typ storelimit.Type, _ constant.PriorityLevel) bool {
	return typ != storelimit.AddPeer || b.has(cost)
}
