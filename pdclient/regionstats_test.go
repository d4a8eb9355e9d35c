package pdclient_test

import (
	"testing"

	"ebb/internal/cluster"
	"ebb/pdclient/pdtest"
)

// PD counts in pages of 1000 and starts over after the last region. With these numbers of
// regions, a real PD hangs if the range has no end.
func TestRegionStats(t *testing.T) {
	for _, n := range []int{0, 1, 2, 999, 1000, 1001, 2000} {
		pd := pdtest.New(t, pdtest.V26_3) // an unbounded request is a violation
		pd.AddStores(1, 2, 3)

		if n > 0 {
			pd.AddRegions(n, 1, 2, 99)
		}

		got, err := newClient(t, pd.URLs()...).RegionStats(t.Context())
		if err != nil {
			t.Fatalf("%d Regions: %v", n, err)
		}

		leaders := 0
		for _, l := range got.LeaderCount {
			leaders += l
		}

		if got.Regions != n || got.PeerCount[99] != n || leaders != n {
			t.Errorf("%d Regions: got %+v", n, got)
		}

		for _, call := range pd.Calls() {
			if call.Path == "/stats/region" && call.Query.Get("end_key") == "" {
				t.Errorf("%d Regions: %s", n, call)
			}
		}
	}
}

func TestRegionStatsOfLeaderlessRegions(t *testing.T) {
	pd := newPD(t, pdtest.V8_5)
	for _, id := range []cluster.RegionID{1000, 1039} {
		pd.EditRegion(id, func(r *cluster.Region) { r.Leader = cluster.Peer{} })
	}

	got, err := newClient(t, pd.URLs()...).RegionStats(t.Context())
	if err != nil || got.LeaderCount[0] != 0 || got.Regions != 40 {
		t.Errorf("got %+v, %v", got, err)
	}
}
