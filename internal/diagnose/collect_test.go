package diagnose

import (
	"context"
	"errors"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"ebb/internal/cluster"
)

// slowLists needs a second for the regions of a store, and fails for store 9.
type slowLists struct{}

func (slowLists) RegionsOfStore(_ context.Context, id cluster.StoreID) iter.Seq2[cluster.Region, error] {
	return func(yield func(cluster.Region, error) bool) {
		time.Sleep(time.Second)

		if id == 9 {
			yield(cluster.Region{}, errors.New("cut off"))
			return
		}

		yield(cluster.Region{ID: 1, Peers: []cluster.Peer{{ID: 2, StoreID: id}}}, nil)
	}
}

func TestEarlyTombstones(t *testing.T) {
	snap := &cluster.Snapshot{Stores: []cluster.Store{{ID: 100, State: cluster.Up}}}
	for id := range cluster.StoreID(20) {
		snap.Stores = append(snap.Stores, cluster.Store{ID: id + 1, State: cluster.Tombstone})
	}

	for _, c := range []struct {
		stats *cluster.RegionStats
		took  time.Duration
		found int
	}{
		{nil, 20 * time.Second / maxStreams, 19},
		{&cluster.RegionStats{PeerCount: map[cluster.StoreID]int{3: 7, 100: 7}}, time.Second, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			found := EarlyTombstones(t.Context(), slowLists{}, snap, c.stats)
			if _, failed := found[9]; len(found) != c.found || failed || found[3].Regions != 1 {
				t.Errorf("found %v, want %d stores and not store 9", found, c.found)
			}

			if took := time.Since(began); took != c.took {
				t.Errorf("the lists took %s, want %s with %d at once", took, c.took, maxStreams)
			}
		})
	}
}

// When a big cluster gets more replicas, nearly every Region lacks some for hours. PD would make
// the list of them in its memory, as a whole.
func TestLongListIsNotAskedFor(t *testing.T) {
	const million = 1_000_000
	for _, tt := range []struct {
		name     string
		regions  int
		replicas int // that the stores have together
		long     bool
	}{
		{"a small cluster", 1000, 1000, false},
		{"a few replicas are missing", million, 3*million - 50, false},
		{"none is missing, but TiFlash can lack many", million, 3 * million, true},
		{"the replicas of all were raised", million, 2 * million, true},
	} {
		c := newCollector(nil, healthy(5, 0).snap, CollectOptions{})
		c.Stats = cluster.RegionStats{Regions: tt.regions, PeerCount: map[cluster.StoreID]int{1: tt.replicas}}
		c.today = c.model()
		c.readLacking(healthy(5, 0).LackingPeers(t.Context()))

		if got := c.Absent[fieldLacking] != ""; got != tt.long {
			t.Errorf("%s: long %t, want %t", tt.name, got, tt.long)
		}
	}
}
