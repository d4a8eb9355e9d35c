package diagnose

import (
	"context"
	"iter"
	"testing"

	"ebb/internal/analysis/advice"
	"ebb/pdclient/cluster"
)

// PD needs 0.36 s to count the peers of a million Regions, so all lists share one count. Tombstone stores
// without peers are not listed.
func TestPeersAreCountedOnce(t *testing.T) {
	f := newHealthyCluster(5, 0)
	ev := f.collect(t, singleRegionOn(5, 1, 2), addRegionOn(8, 1, 2), addRegionOn(9, 1, 2), noHeartbeatFor(hour, 2), regionListFails(9),
		editStores(func(s *cluster.Store) { s.State = cluster.Tombstone }, 7, 8, 9))

	for store, want := range map[id]any{5: 1, 2: 3, 8: 1, 9: 1, 7: nil, 1: nil} {
		if got, _ := f.lists.Load(store); got != want {
			t.Errorf("the list of store %d was asked for with %v peers, want %v", store, got, want)
		}
	}

	if _, read := ev.EarlyTombstones[9]; read || len(ev.EarlyTombstones) != 2 || ev.EarlyTombstones[8].Regions != 1 {
		t.Errorf("found %v, want stores 7 and 8 and not store 9", ev.EarlyTombstones)
	}
}

// After max-replicas is raised in a large cluster, nearly every Region is under-replicated for hours. PD
// would build that whole list in memory.
func TestLongRegionListIsSkipped(t *testing.T) {
	const million = 1_000_000
	for _, tt := range []struct {
		name     string
		regions  int
		replicas int // total over all stores
		long     bool
	}{
		{"a small cluster", 1000, 1000, false},
		{"a few replicas are missing", million, 3*million - 50, false},
		{"none is missing, but TiFlash can lack many", million, 3 * million, true},
		{"the replicas of all were raised", million, 2 * million, true},
	} {
		c := newCollector(nil, newHealthyCluster(5, 0).snap, CollectOptions{})
		c.Stats = cluster.RegionStats{Regions: tt.regions, PeerCount: map[cluster.StoreID]int{1: tt.replicas}}
		c.readLacking(newHealthyCluster(5, 0).RegionsMissingPeers(t.Context()))

		if got := c.Absent[fieldLacking] != ""; got != tt.long {
			t.Errorf("%s: long %t, want %t", tt.name, got, tt.long)
		}
	}
}

// listCountingPD counts how often the under-replicated Regions are read.
type listCountingPD struct {
	*fakePD
	lists int
}

func (pd *listCountingPD) RegionsMissingPeers(context.Context) iter.Seq2[cluster.Region, error] {
	return func(func(cluster.Region, error) bool) { pd.lists++ }
}

func TestCheckUnderReplicatedSkipsLongList(t *testing.T) {
	for regions, want := range map[int]int{1000: 1, 1_000_000: 0} {
		pd := &listCountingPD{fakePD: newHealthyCluster(5, 0)}
		stats := &cluster.RegionStats{Regions: regions, PeerCount: map[cluster.StoreID]int{1: 2 * regions}}
		CheckUnderReplicated(t.Context(), pd, pd.snap, stats, advice.ClusterArgs{})

		if pd.lists != want {
			t.Errorf("%d Regions: read the list %d times, want %d", regions, pd.lists, want)
		}
	}
}
