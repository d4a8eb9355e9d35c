package cluster

import (
	"testing"
	"time"
)

func TestStoreAbilities(t *testing.T) {
	now := testNow
	for name, c := range map[string]struct {
		store Store
		want  Ability
	}{
		"well":                         {Store{LastHeartbeat: now}, Vote | Receive | Lead},
		"unheard":                      {Store{}, 0},
		"silent":                       {Store{LastHeartbeat: now.Add(-time.Minute)}, 0},
		"PD knows better":              {Store{LastHeartbeat: now, StateName: StateDisconnected}, 0},
		"offline":                      {Store{LastHeartbeat: now.Add(-DisconnectedAfter), State: Offline}, Vote | Receive | Lead},
		"PD's clock has whole seconds": {Store{LastHeartbeat: now.Add(time.Second / 2)}, Vote | Receive | Lead},
		"by another clock":             {Store{LastHeartbeat: now.Add(time.Minute)}, 0},
		"Tombstone":                    {Store{LastHeartbeat: now, State: Tombstone}, 0},
		"deleted by force":             {Store{LastHeartbeat: now, PhysicallyDestroyed: true}, 0},
		"hanging":                      {Store{LastHeartbeat: now, Hangs: true}, 0},
		"cut off":                      {Store{LastHeartbeat: now, NetworkSlowScore: map[StoreID]int{2: 100, 3: 100}}, 0},
		"misses one of two": {
			Store{LastHeartbeat: now, NetworkSlowScore: map[StoreID]int{2: 100}}, Vote | Receive | Lead,
		},
		"full": {
			Store{LastHeartbeat: now, Capacity: Size{Bytes: 100, Known: true}, Available: Size{Known: true}},
			Vote | Lead,
		},
		"slow": {Store{LastHeartbeat: now, SlowScore: 100}, Vote | Lead},
		"was slow, and is no more": {
			Store{LastHeartbeat: now, SlowScore: 100, WriteLatency: new(time.Millisecond)},
			Vote | Receive | Lead,
		},
		"evicted": {Store{ID: 9, LastHeartbeat: now}, Vote | Receive},
	} {
		snap := &Snapshot{
			ReadAt: now, Schedule: &ScheduleConfig{LowSpaceRatio: 0.8}, EvictLeader: []StoreID{9},
			Stores: []Store{c.store, {ID: 2, LastHeartbeat: now}, {ID: 3, LastHeartbeat: now}},
		}

		for _, a := range []Ability{Vote, Receive, Lead} {
			if got := snap.Can(&snap.Stores[0], a); got != (c.want&a != 0) {
				t.Errorf("%s: ability %d is %t", name, a, got)
			}
		}

		// The majority rule looks at the network by pairs of stores.
		if got := c.store.canVote(now); got != (c.want&Vote != 0 || name == "cut off") {
			t.Errorf("%s: its vote counts: %t", name, got)
		}
	}
}

func TestLowSpace(t *testing.T) {
	const gib = 1 << 30
	exactly := func(bytes uint64) Size { return Size{Bytes: bytes, Known: true} }
	about := func(bytes, precision uint64) Size { return Size{Bytes: bytes, Precision: precision, Known: true} }

	conf := &ScheduleConfig{LowSpaceRatio: 0.75} // a quarter is to stay free
	for _, tt := range []struct {
		name                string
		regions             int
		capacity, available Size
		conf                *ScheduleConfig
		want                Ternary
	}{
		{"at the threshold", 1000, exactly(400 * gib), exactly(100 * gib), conf, No},
		{"a byte below it", 1000, exactly(400 * gib), exactly(100*gib - 1), conf, Yes},

		{"within the rounding of what is available", 1000, exactly(400 * gib), about(100*gib, 1), conf, Inconclusive},
		{"within the rounding of the capacity", 1000, about(400*gib, 4), exactly(100 * gib), conf, Inconclusive},
		{"rounded, below", 1000, about(400*gib, 4*gib), about(97*gib, gib), conf, Yes},

		{"few Regions and 8 GiB", 99, exactly(400 * gib), exactly(8*gib + 1), conf, No},
		{"few Regions, not above 8 GiB", 99, exactly(400 * gib), exactly(8 * gib), conf, Yes},
		{"100 Regions are not few", 100, exactly(400 * gib), exactly(8*gib + 1), conf, Yes},
		{"few Regions, 8 GiB within the rounding", 99, exactly(400 * gib), about(8*gib, 1), conf, Inconclusive},
		{"few Regions, less than 8 GiB is enough", 0, exactly(16 * gib), exactly(4 * gib), conf, No},

		{"no capacity", 1000, exactly(0), exactly(0), conf, Inconclusive},
		{"what is available not known", 1000, exactly(400 * gib), Size{}, conf, Inconclusive},
		{"ratio not known", 1000, exactly(400 * gib), exactly(200 * gib), nil, Inconclusive},
		{"ratio not known, few Regions and 8 GiB", 99, exactly(400 * gib), exactly(9 * gib), nil, No},
	} {
		s := &Store{RegionCount: tt.regions, Capacity: tt.capacity, Available: tt.available}
		if got := s.LowSpace(tt.conf); got != tt.want {
			t.Errorf("%s: LowSpace = %v, want %v", tt.name, got, tt.want)
		}
	}
}
