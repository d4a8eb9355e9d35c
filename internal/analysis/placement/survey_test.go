package placement

import (
	"fmt"
	"strings"
	"testing"

	"ebb/pdclient/cluster"
)

// forecast returns the forecast for the leaving stores with n copies of the fixture's Region.
func (s *fixture) forecast(n int, leaving ...cluster.StoreID) Forecast {
	survey := New(s.Snapshot, leaving, nil).NewSurvey()
	for _, id := range leaving {
		for range n {
			survey.Add(s.region, id)
		}
	}

	return survey.Forecast()
}

// Each store takes 40 GiB until it is low on space, and 500 Regions have 46.9 GiB.
func TestEnoughSpace(t *testing.T) {
	compressed := func(s *fixture) {
		s.Stores[0].RegionSizeMiB, s.Stores[0].Used = 48000, cluster.Size{Bytes: 24000 * cluster.MiB, Known: true}
	}

	bloated := func(s *fixture) {
		s.Stores[0].StateName = cluster.StateOffline
		s.Stores[0].RegionSizeMiB, s.Stores[0].Used = 48000, cluster.Size{Bytes: 62000 * cluster.MiB, Known: true}
		s.Stores[1].RegionSizeMiB, s.Stores[1].Used = 100, cluster.Size{Bytes: 100 * cluster.MiB, Known: true}
	}

	large := func(s *fixture) { s.Store(5).Available.Bytes, s.Store(6).Available.Bytes = 900*gib, 900*gib }

	for _, tt := range []struct {
		name             string
		forecast         Forecast
		want             cluster.Ternary
		wantMisplacedGiB int64
	}{
		{name: "too much data", forecast: newFixture("abca").forecast(500, 1), want: cluster.No},
		{name: "a small margin", forecast: newFixture("abca").forecast(400, 1), want: cluster.Inconclusive},
		{name: "compressed", forecast: newFixture("abca", compressed).forecast(500, 1), want: cluster.Yes},
		{
			name:     "only the leaving store shows that the data is not compressed",
			forecast: newFixture("abca", bloated).forecast(330, 1),
			want:     cluster.Inconclusive,
		},
		{
			name:             "the rest goes to another zone",
			forecast:         newFixture("abcab").forecast(500, 1),
			want:             cluster.Yes,
			wantMisplacedGiB: 6,
		},

		// Each of three new stores gets a replica of everything.
		{name: "three leave", forecast: newFixture("aaaaaa", large).forecast(300, 1, 2, 3), want: cluster.Yes},
		{name: "one new store is too small", forecast: newFixture("aaaaaa", large).forecast(500, 1, 2, 3), want: cluster.No},
		{
			name:     "one new store is too small, without rules",
			forecast: newFixture("aaaaaa", large, rulesOff).forecast(500, 1, 2, 3),
			want:     cluster.No,
		},
		{name: "two in each zone", forecast: newFixture("abcaabbcc", zoneIsolation).forecast(700, 1, 2, 3), want: cluster.Yes},
		{
			name:     "two in each zone are too few",
			forecast: newFixture("abcaabbcc", zoneIsolation).forecast(1000, 1, 2, 3),
			want:     cluster.No,
		},
	} {
		if tt.forecast.EnoughSpace != tt.want || tt.forecast.Misplaced/gib != tt.wantMisplacedGiB {
			t.Errorf("%s: room %v, %d bytes misplaced, full %+v", tt.name, tt.forecast.EnoughSpace, tt.forecast.Misplaced, tt.forecast.SpaceBottleneck)
		}
	}
}

// A store with little room, which takes one small Region, must not hide one that overflows.
func TestEnoughSpaceWithNearlyFullStore(t *testing.T) {
	s := newFixture("abcab", zoneIsolation)
	s.Store(5).Available.Bytes -= 40*gib - 10*cluster.MiB

	survey := New(s.Snapshot, ids{1, 2}, nil).NewSurvey()

	votersOn(1, 5, 3)(s)
	for range 1000 {
		survey.Add(s.region, 1)
	}

	votersOn(2, 4, 3)(s)
	s.region.ApproximateSizeMiB = 1
	survey.Add(s.region, 2)

	if o := survey.Forecast(); o.EnoughSpace != cluster.No {
		t.Errorf("room %v, full %+v", o.EnoughSpace, o.SpaceBottleneck)
	}
}

// 60 Regions leave store 1.
func TestDuration(t *testing.T) {
	given := func(zones, want string, edits ...edit) {
		o := newFixture(zones, edits...).forecast(60, 1)

		got := o.UnknownTimeReason
		if e := EstimateOf(o.MinDuration, o.LimitBottleneck); e != nil {
			got = fmt.Sprint(e.TimeLeft, ", ", e.Basis)
		}

		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}

	limit := func(id cluster.StoreID, add, remove float64) edit {
		return func(s *fixture) { s.Limits[id] = cluster.StoreLimit{AddPeer: add, RemovePeer: remove} }
	}

	size := func(mib int64) edit { return func(s *fixture) { s.region.ApproximateSizeMiB = mib } }
	offline := func(s *fixture) { s.Store(1).State, s.Store(1).StateName = cluster.Offline, cluster.StateOffline }

	given("abcab", "4m0s, store limit: store 4 accepts 15 Regions per minute")
	given("abcaa", "1m0s, store limit: stores 4 and 5 together accept 60 Regions per minute", limit(4, 45, 15))
	given("abcaa", "4m0s, store limit: store 4 accepts 15 Regions per minute", storeInState(5, cluster.StateDisconnected))
	given("abca", "48s, store limit: store 4 accepts 75 Regions per minute (the limit is 15, but small Regions count less)", size(20))
	given("abca", "6m0s, store limit: store 1 releases 10 Regions per minute", limit(1, 15, 10), offline)
	given("abca", "4m0s, store limit: store 4 accepts 15 Regions per minute", limit(1, 15, 10))

	given("abca", "", size(1))
	given("abca", "", func(s *fixture) { s.Schedule.StoreLimitVersion = "v2" })
	given("abca", "PD moves only 64 Regions at a time (replica-schedule-limit)", limit(4, 0, 0))
	given("abca", "PD does not yet know the size of 60 Regions", size(0))
	given("abca", "60 Regions are waiting for store 4, which cannot receive Regions now", storeInState(4, cluster.StateDisconnected))

	// Without placement rules, PD waits for a learner. Only its own store can be the reason.
	given("abcab", "Regions are waiting for a replica on a disconnected store",
		rulesOff, learnerOn(4), storeInState(4, cluster.StateDisconnected))
	given("abcab", "", rulesOff, learnerOn(4), storeInState(5, cluster.StateDisconnected))

	// The only target store has an extra peer, which PD keeps while the leaving store is disconnected.
	given("abca", "Regions are waiting for a replica on a disconnected store",
		votersOn(2, 1, 3), learnerOn(4), storeInState(1, cluster.StateDisconnected))
}

// The duration is unknown if it depends on PD's other work.
func TestDurationWithOtherWork(t *testing.T) {
	swaps := func(s *fixture) { s.running = []cluster.Operator{{RegionID: 7, Desc: "replace-rule-swap-fit-peer"}} }

	for _, tt := range []struct {
		subjectRegions int
		otherRegions   int
		edits          []edit
		want           string
	}{
		{subjectRegions: 40, otherRegions: 40, want: ""},
		{subjectRegions: 2, otherRegions: 40, want: "other stores that are being scaled in share the same store limits"},
		{
			subjectRegions: 40,
			otherRegions:   0,
			edits:          []edit{swaps},
			want:           "PD is moving replicas back and forth because a placement rule lacks a store",
		},
	} {
		s := newFixture("abcaa", tt.edits...)
		s.Store(4).State = cluster.Offline

		survey := New(s.Snapshot, ids{1}, s.running).NewSurvey()
		for range tt.subjectRegions {
			survey.Add(s.region, 1)
		}

		votersOn(4, 2, 3)(s)
		for range tt.otherRegions {
			survey.AddOther(s.region, 4, New(s.Snapshot, nil, nil))
		}

		if got := survey.Forecast().UnknownTimeReason; got != tt.want {
			t.Errorf("%d beside %d: %q, want %q", tt.subjectRegions, tt.otherRegions, got, tt.want)
		}
	}
}

// The reported filter is the only one that rejects a target store.
func TestBlockedRegions(t *testing.T) {
	given := func(want string, edits ...edit) {
		h := newFixture("abca", edits...).forecast(1, 1).Blocked[0]
		if got := fmt.Sprint(h.Reason, " ", h.Filter, " ", h.Targets, h.Missing); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}

	leaves := func(s *fixture) { s.Store(4).State = cluster.Offline }

	given("target-busy busy [4] 0", busyStore4)
	given("no-target low-space [4] 1", fullStore4)
	given("no-target removing [4] 1", leaves)
	given("no-target has-peer [] 1", leaves, storeInState(4, cluster.StateDisconnected)) // it cannot stay
}

func TestLackingReplicas(t *testing.T) {
	for _, edits := range [][]edit{{votersOn(1)}, {votersOn(1), rulesOff}} {
		s := newFixture("a", edits...)
		survey := New(s.Snapshot, nil, nil).NewSurvey()
		survey.AddLacking(s.region)

		if h := survey.Forecast().Blocked[0]; h.Reason != NoTarget || h.Missing != 2 {
			t.Errorf("%+v, want 2 stores to be missing", h)
		}
	}
}

// The cases count how many of 10 Regions lose quorum if a zone fails, before and after the scale-in.
func TestExposure(t *testing.T) {
	unlabelled := func(s *fixture) { s.Rules[0].LocationLabels, s.Replication.LocationLabels = nil, []string{"zone"} }

	for _, tt := range []struct {
		name      string
		cluster   *fixture
		wantNow   int
		wantAfter int
	}{
		{name: "another zone is free", cluster: newFixture("abcd"), wantNow: 0, wantAfter: 0},
		{name: "two replicas share a zone", cluster: newFixture("abcb"), wantNow: 0, wantAfter: 10},
		{name: "two replicas share a zone already", cluster: newFixture("abcb", votersOn(1, 2, 4)), wantNow: 10, wantAfter: 10},
		{name: "a replica too many", cluster: newFixture("abcd", votersOn(1, 2, 3, 4)), wantNow: 0, wantAfter: 0},
		{
			name:      "PD removes the extra replica, and then selects either store",
			cluster:   newFixture("abcdb", votersOn(1, 2, 3, 4), unlabelled),
			wantNow:   0,
			wantAfter: 10,
		},
	} {
		if e := tt.cluster.forecast(10, 1).Exposed[0]; e.Now.Count != tt.wantNow || e.After.Count != tt.wantAfter {
			t.Errorf("%s: %+v, want %d and %d", tt.name, e, tt.wantNow, tt.wantAfter)
		}
	}
}

// A Region's target stores are based on its current peers, even while PD moves another of them.
func TestExposureOfMovingRegion(t *testing.T) {
	s := newFixture("abcabc", runningOperator("mv peer: store [2] to [5]", "region"))

	survey := New(s.Snapshot, ids{1}, s.running).NewSurvey()
	survey.Add(s.region, 1)

	if e := survey.Forecast().Exposed[0]; e.After.Count != 0 {
		t.Errorf("%+v", e)
	}
}

// 30 GiB go to the two other disks of the zone. A dead store does not count.
func TestZones(t *testing.T) {
	zones := newFixture("abcaad", storeInState(6, cluster.StateDown)).forecast(320, 1).Zones
	a, b, d := zones[0], zones[1], zones[3]

	if !a.IsTarget || a.Now.Stores != 3 || a.After.Stores != 2 || a.After.Disk != 0.55 || a.After.Regions != 1160 {
		t.Errorf("zone a = %+v, want its two remaining stores to share the Regions", a)
	}

	if b.IsTarget || b.After != b.Now {
		t.Errorf("zone b = %+v, want no change", b)
	}

	if d.Now.Stores != 0 {
		t.Errorf("zone d = %+v, want no live store", d)
	}
}

// A store that receives nothing must not hide the load of the store that receives everything.
func TestZoneForecastCountsOnlyTargetStores(t *testing.T) {
	s := newFixture("abcaa")
	s.Store(5).RegionCount = 0
	s.Store(5).Labels = append(s.Store(5).Labels, cluster.Label{Key: "specialUse", Value: "reserved"})

	if after := s.forecast(320, 1).Zones[0].After; after.Stores != 2 || after.Regions != 1320 {
		t.Errorf("got %+v, want 2 stores and 1320 Regions", after)
	}
}

// A zone has one peer of each of the 300 Regions, however high the weights of its stores are.
func TestWeightsKeepZonesApart(t *testing.T) {
	s := newFixture("abcadd")
	for i, regions := range []int{300, 150, 150, 0, 150, 150} {
		s.Stores[i].RegionCount, s.Stores[i].LeaderCount = regions, regions/3
		s.Stores[i].Capacity.Bytes, s.Stores[i].Available.Bytes = 2000*gib, 1900*gib
	}

	s.Store(5).RegionWeight, s.Store(6).RegionWeight = new(10.0), new(10.0)

	zones := s.forecast(300, 1).Zones
	if a, d := zones[0], zones[3]; a.After.Regions != 300 || d.After.Regions != 150 {
		t.Errorf("%+v", zones)
	}
}

// BenchmarkSurvey evaluates 30,000 Regions of one store among 90 in three zones.
func BenchmarkSurvey(b *testing.B) {
	s := newFixture(strings.Repeat("abc", 30))

	for b.Loop() {
		survey := New(s.Snapshot, ids{1}, nil).NewSurvey()
		for i := range cluster.StoreID(30_000) {
			votersOn(1, i%30*3+2, i/30%30*3+3)(s)
			survey.Add(s.region, 1)
		}
	}
}
