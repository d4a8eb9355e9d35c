package placement

import (
	"errors"
	"math"
	"reflect"
	"slices"
	"testing"
	"time"

	"ebb/internal/cluster"
)

const gib = 1 << 30

var errUnread = errors.New("timeout")

// zones is a cluster with one store for each name, in the zone of that name. The ids
// count from 1.
func zones(names ...string) *cluster.Snapshot {
	now := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	snap := &cluster.Snapshot{
		ReadAt: now, PDVersion: "v8.5.0", Limits: cluster.StoreLimits{}, Unread: cluster.Unread{},
		Schedule: &cluster.ScheduleConfig{
			ReplicaScheduleLimit: 64, MaxSnapshotCount: 64, MaxPendingPeerCount: 64,
			MaxStoreDownTime: 30 * time.Minute,
			LowSpaceRatio:    0.8, ReplaceOfflineReplica: true, MakeUpReplica: true,
		},
		Replication: &cluster.ReplicationConfig{
			MaxReplicas: 3, LocationLabels: []string{"zone"}, EnablePlacementRules: true,
		},
	}

	for i, zone := range names {
		snap.Stores = append(snap.Stores, cluster.Store{
			ID: cluster.StoreID(i + 1), StateName: cluster.StateUp, NodeState: cluster.Serving, LastHeartbeat: now,
			RegionCount: 1000,
			Labels:      []cluster.Label{{Key: "zone", Value: zone}},
			Capacity:    cluster.Size{Bytes: 100 * gib, Known: true},
			Available:   cluster.Size{Bytes: 60 * gib, Known: true},
		})
	}

	snap.Rules = []cluster.Rule{snap.Replication.DefaultRule()}

	return snap
}

// region has a voter on each store, of which the first leads.
func region(stores ...cluster.StoreID) *cluster.Region {
	r := &cluster.Region{ID: 1, ApproximateSizeMiB: 96}
	for i, id := range stores {
		r.Peers = append(r.Peers, cluster.Peer{ID: uint64(i + 1), StoreID: id})
	}

	r.Leader = r.Peers[0]

	return r
}

// outlook is that of a store with this many regions like r.
func outlook(snap *cluster.Snapshot, leaving []cluster.StoreID, n int, r *cluster.Region) Outlook {
	s := New(snap, leaving, nil).NewSurvey()
	for range n {
		s.Add(r, leaving[0])
	}

	return s.Outlook()
}

func TestRoom(t *testing.T) {
	snap := zones("a", "b", "c", "a")
	leaving, r := []cluster.StoreID{1}, region(1, 2, 3)
	// Store 4 takes 40 GiB until it is low on space, and 500 regions have 46.9 GiB.
	o := outlook(snap, leaving, 500, r)
	if o.Room != cluster.No || !slices.Equal(o.Full.Stores, []cluster.StoreID{4}) || int(o.Full.Have) != 40*gib {
		t.Errorf("room %v, full %+v, want store 4 to be too small", o.Room, o.Full)
	}

	// With another store, the rest fits next to another peer of its region.
	if o := outlook(zones("a", "b", "c", "a", "b"), leaving, 500, r); o.Room != cluster.Yes || o.Misplaced/gib != 6 ||
		!slices.Equal(o.Crowded, []cluster.StoreID{4}) {
		t.Errorf("room %v, %d bytes misplaced since stores %v are full, want 6 GiB and store 4", o.Room, o.Misplaced,
			o.Crowded)
	}

	// Compressed, they take half of that.
	snap.Stores[0].RegionSizeMiB, snap.Stores[0].Used = 48000, cluster.Size{Bytes: 24000 * cluster.MiB, Known: true}
	if o := outlook(snap, leaving, 500, r); o.Room != cluster.Yes {
		t.Errorf("room %v, full %+v, want the data to fit", o.Room, o.Full)
	}
}

// TestRoomForAll: several stores leave together, and each region needs several new peers.
func TestRoomForAll(t *testing.T) {
	leaving := []cluster.StoreID{1, 2, 3}
	all := func(snap *cluster.Snapshot, isolated bool, n int) Outlook {
		if isolated {
			snap.Replication.IsolationLevel = "zone"
			snap.Rules[0] = snap.Replication.DefaultRule()
		}

		s := New(snap, leaving, nil).NewSurvey()
		for _, id := range leaving {
			for range n {
				s.Add(region(1, 2, 3), id)
			}
		}

		return s.Outlook()
	}

	// Each of the three new stores gets a replica of everything, and store 4 takes 40 GiB.
	snap := zones("", "", "", "", "", "")
	for _, i := range []int{4, 5} {
		snap.Stores[i].Capacity.Bytes, snap.Stores[i].Available.Bytes = 1000*gib, 900*gib
	}

	for _, rules := range []bool{true, false} {
		snap.Replication.EnablePlacementRules = rules
		for n, want := range map[int]cluster.Answer{300: cluster.Yes, 500: cluster.No} {
			o := all(snap, false, n)
			if o.Room != want || o.Slowest.Regions == 0 || o.AtLeast == 0 {
				t.Errorf("rules %t, %d Regions: room %v, full %+v, slowest %+v", rules, n, o.Room, o.Full, o.Slowest)
			}
		}
	}

	// Two new stores in each zone take 80 GiB together, with or without an isolation level.
	for n, want := range map[int]cluster.Answer{700: cluster.Yes, 1000: cluster.No} {
		if o := all(zones("a", "b", "c", "a", "a", "b", "b", "c", "c"), true, n); o.Room != want ||
			o.Untimed != "" && want == cluster.Yes {
			t.Errorf("%d Regions: room %v, full %+v, %s", n, o.Room, o.Full, o.Untimed)
		}
	}
}

func TestTime(t *testing.T) {
	snap := zones("a", "b", "c", "a", "b")
	for _, tt := range []struct {
		limit float64
		want  time.Duration
	}{{15, 4 * time.Minute}, {60, time.Minute}, {0, 0}, {cluster.LimitUnlimited, 0}} {
		snap.Limits[4] = cluster.StoreLimit{AddPeer: tt.limit}
		o := outlook(snap, []cluster.StoreID{1}, 60, region(1, 2, 3))
		if o.AtLeast.Round(time.Second) != tt.want || !slices.Equal(o.Slowest.Stores, []cluster.StoreID{4}) {
			t.Errorf("add-peer limit %g: %s, set by %v, want %s, set by store 4", tt.limit, o.AtLeast,
				o.Slowest.Stores, tt.want)
		}

		if h := o.Holds[0]; h.Reason != Waiting {
			t.Errorf("add-peer limit %g: %s", tt.limit, h.Reason)
		}
	}
}

// TestCancelCures: where two stores leave and one would take the place of the other,
// that one is the obstacle, and never the store itself.
func TestCancelCures(t *testing.T) {
	snap := zones("a", "b", "c", "a")
	leaving, r := []cluster.StoreID{1, 4}, region(1, 2, 3)
	h := outlook(snap, leaving, 1, r).Holds[0]
	if h.Reason != NoTarget || h.Filter != Removing.String() || !slices.Equal(h.Targets, []cluster.StoreID{4}) ||
		h.Missing != 1 {
		t.Errorf("%+v, want store 4 to be in the way since it leaves", h)
	}

	snap.Stores[3].StateName, snap.Stores[3].LastHeartbeat = cluster.StateDisconnected, snap.ReadAt.Add(-time.Minute)
	if h := outlook(snap, leaving, 1, r).Holds[0]; h.Filter != HasPeer.String() || len(h.Targets) > 0 {
		t.Errorf("%+v, want a store to be missing: store 4 is dead", h)
	}
}

// TestSmallRegions: a small region counts a fifth against store limits, an empty one
// nothing. All of them go there, and are counted.
func TestSmallRegions(t *testing.T) {
	snap := zones("a", "b", "c", "a")
	for _, tt := range []struct {
		mib  int64
		want time.Duration
		rate float64
	}{{0, 0, 0}, {1, 0, 0}, {2, 48 * time.Second, 75}, {20, 48 * time.Second, 75}, {21, 4 * time.Minute, 15}} {
		r := region(1, 2, 3)
		r.ApproximateSizeMiB = tt.mib
		o := outlook(snap, []cluster.StoreID{1}, 60, r)
		if o.AtLeast.Round(time.Second) != tt.want ||
			tt.want > 0 && (o.Slowest.Regions != 60 || math.Round(o.Slowest.PerMinute()) != tt.rate) {
			t.Errorf("Regions of %d MiB: %s, %+v, want %s", tt.mib, o.AtLeast, o.Slowest, tt.want)
		}
	}
}

// TestRemovePeerLimit: PD lifts the remove-peer limit of a leaving store, and a limit for all
// stores brings it back. With store-limit-version v2 there are no limits per minute.
func TestRemovePeerLimit(t *testing.T) {
	snap := zones("a", "b", "c", "a")
	snap.Limits[4], snap.Limits[1] = cluster.StoreLimit{AddPeer: 60, RemovePeer: 60}, cluster.StoreLimit{
		AddPeer: 15, RemovePeer: 15,
	}

	takes := func(want time.Duration, leaving bool) {
		t.Helper()

		if o := outlook(snap, []cluster.StoreID{1}, 60, region(1, 2, 3)); o.AtLeast.Round(time.Second) != want ||
			o.Slowest.Leaving != leaving {
			t.Errorf("%s, %+v, want %s", o.AtLeast, o.Slowest, want)
		}
	}

	takes(time.Minute, false) // store 1 is still Up
	snap.Stores[0].State, snap.Stores[0].StateName = cluster.Offline, cluster.StateOffline
	takes(4*time.Minute, true)
	snap.Limits[1] = cluster.StoreLimit{AddPeer: 15, RemovePeer: cluster.LimitUnlimited}
	takes(time.Minute, false)
	snap.Schedule.StoreLimitVersion = "v2"
	takes(0, false)
}

// TestHolds: what the regions wait for, the most first, whatever their rule.
func TestHolds(t *testing.T) {
	snap := zones("a", "b", "c", "a", "b", "c")
	snap.Rules[0].IsolationLevel = "zone"
	snap.Store(4).IsBusy, snap.Store(5).Available.Bytes = true, 10*gib
	s := New(snap, []cluster.StoreID{1, 2}, nil).NewSurvey()
	for range 3 {
		s.Add(region(1, 5, 3), 1)
	}

	s.Add(region(2, 4, 3), 2)
	s.Add(region(2, 1, 3), 2)
	got := s.Outlook().Holds

	want := []Hold{
		{
			Store:   1,
			Reason:  TargetBusy,
			Rule:    "pd/default",
			Filter:  "busy",
			Targets: []cluster.StoreID{4},
			Only:    true,
			Regions: cluster.RegionCount{Count: 3},
			MiB:     288,
		},
		{
			Store:   2,
			Reason:  NoTarget,
			Rule:    "pd/default",
			Filter:  "low-space",
			Targets: []cluster.StoreID{5},
			Missing: 1,
			Regions: cluster.RegionCount{Count: 2},
			MiB:     192,
		},
	}

	for i := range got {
		got[i].Regions.Examples = nil
	}

	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v\nwant %+v", got, want)
	}
}

// TestExposure: how many regions one zone takes the majority from, today and afterwards.
func TestExposure(t *testing.T) {
	for name, tt := range map[string]struct {
		zones        []string
		region       *cluster.Region
		today, after int
	}{
		"another zone is free":        {[]string{"a", "b", "c", "d"}, region(1, 2, 3), 0, 0},
		"two replicas share a zone":   {[]string{"a", "b", "c", "b"}, region(1, 2, 3), 0, 10},
		"they do already":             {[]string{"a", "b", "c", "b"}, region(1, 2, 4), 10, 10},
		"there is a replica too many": {[]string{"a", "b", "c", "d"}, region(1, 2, 3, 4), 0, 0},
	} {
		e := outlook(zones(tt.zones...), []cluster.StoreID{1}, 10, tt.region).Exposed
		if len(e) != 1 || e[0].Of != "zone" || e[0].Today.Count != tt.today || e[0].After.Count != tt.after {
			t.Errorf("%s: %+v, want %d Regions today and %d afterwards", name, e, tt.today, tt.after)
		}
	}
}

// TestZones: the data of a store goes to the rest of its zone, which gets fuller.
func TestZones(t *testing.T) {
	got := outlook(zones("a", "b", "c", "a", "a"), []cluster.StoreID{1}, 320, region(1, 2, 3)).Zones
	if len(got) != 3 {
		t.Fatalf("%+v, want three zones", got)
	}

	// 30 GiB go to two disks of 100 GiB.
	if a := got[0]; !a.Receives || a.Now.Stores != 3 || a.After.Stores != 2 || a.Now.Disk != 0.4 ||
		a.After.Disk != 0.55 || a.After.Regions != 1160 {
		t.Errorf("zone a: %+v", a)
	}

	if b := got[1]; b.Receives || b.After != b.Now {
		t.Errorf("zone b: %+v, want it unchanged", b)
	}

	snap := zones("a", "b", "c")
	snap.Stores[2].StateName, snap.Stores[2].LastHeartbeat = cluster.StateDown, snap.ReadAt.Add(-time.Hour)
	if got := Zones(snap); len(got) != 3 || got[2].Now != (Load{}) {
		t.Errorf("%+v, want zone c without a live store", got)
	}
}

func TestEstimate(t *testing.T) {
	for _, tt := range []struct {
		slowest Bottleneck
		want    string
	}{
		// Of 204 small Regions, 34 are empty: they count nothing.
		{
			Bottleneck{Stores: []cluster.StoreID{12}, Need: 34, Have: 15, Regions: 204},
			"store limit: store 12 takes 90 Regions a minute",
		},
		{
			Bottleneck{Stores: []cluster.StoreID{1, 2}, Need: 1, Have: 30, Regions: 1},
			"store limit: stores 1 and 2 together take 30 Regions a minute",
		},
		{
			Bottleneck{Stores: []cluster.StoreID{5}, Need: 60, Have: 15, Regions: 60, Leaving: true},
			"store limit: store 5 gives away 15 Regions a minute",
		},
	} {
		if e := EstimateOf(time.Minute, tt.slowest); e.Basis != tt.want {
			t.Errorf("%q, want %q", e.Basis, tt.want)
		}
	}

	if e := EstimateOf(0, Bottleneck{}); e != nil {
		t.Errorf("%+v where no limit holds up anything", e)
	}
}
