package cluster

import (
	"testing"
	"time"
)

func TestWhatAStoreCan(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		store Store
		want  Ability
	}{
		"well":             {Store{LastHeartbeat: now}, Vote | Receive | Lead},
		"unheard":          {Store{}, 0},
		"silent":           {Store{LastHeartbeat: now.Add(-time.Minute)}, 0},
		"Tombstone":        {Store{LastHeartbeat: now, State: Tombstone}, 0},
		"deleted by force": {Store{LastHeartbeat: now, PhysicallyDestroyed: true}, 0},
		"hanging":          {Store{LastHeartbeat: now, Hangs: true}, 0},
		"cut off":          {Store{LastHeartbeat: now, NetworkSlowScore: map[StoreID]int{2: 100, 3: 100}}, 0},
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
	}
}
