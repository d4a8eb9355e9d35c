package limits

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// newZonedCluster returns a healthy cluster with one voter of each Region in each zone. Zone a has the stores 1, 4
// and 7, zone b has 2, 5 and 8, and zone c has 3, 6 and 9. Store 10 is TiFlash. All limits are 15.
func newZonedCluster() *Cluster {
	snap := &cluster.Snapshot{
		ReadAt:    time.Now(),
		PDVersion: "v8.5.7",
		Limits:    make(cluster.StoreLimits),
		Schedule:  &cluster.ScheduleConfig{LowSpaceRatio: 0.8},
		Rules:     []cluster.Rule{{GroupID: "pd", ID: "default", Role: cluster.RoleVoter, Count: 3, LocationLabels: []string{"zone", "host"}}},
	}

	for id := cluster.StoreID(1); id <= 10; id++ {
		snap.Limits[id] = cluster.StoreLimit{AddPeer: 15, RemovePeer: 15}
		snap.Stores = append(snap.Stores, cluster.Store{
			ID: id, State: cluster.Up, RegionCount: 100, LastHeartbeat: snap.ReadAt,
			Labels:   []cluster.Label{{Key: "zone", Value: []string{"c", "a", "b"}[id%3]}},
			Capacity: cluster.Size{Bytes: 2 << 40, Known: true}, Available: cluster.Size{Bytes: 1 << 40, Known: true},
		})
	}

	snap.Store(10).Labels = []cluster.Label{{Key: "engine", Value: "tiflash"}}

	return &Cluster{Snapshot: snap}
}

func withOffline(id cluster.StoreID) func(*Cluster) {
	return func(c *Cluster) {
		c.Store(id).State, c.Limits[id] = cluster.Offline, cluster.StoreLimit{AddPeer: 15, RemovePeer: cluster.LimitUnlimited}
	}
}

func withFull(id cluster.StoreID) func(*Cluster) {
	return func(c *Cluster) { c.Store(id).Available.Bytes = 1 << 30 }
}

// TestDesired documents the priorities. In each case, store 1 is leaving, and one process runs its scale-in.
func TestDesired(t *testing.T) {
	process := &ProcessWishes{Stores: []cluster.StoreID{1}}
	wish := func(process *ProcessWishes, cause Cause, id cluster.StoreID, t cluster.LimitType, rate float64) Wish {
		return Wish{Limit{Key: Key{id, t}, Rate: rate, Cause: cause}, process}
	}

	var (
		pause  = wish(process, Paused, 1, cluster.RemovePeer, Stopped)
		cordon = wish(process, Cordoned, 4, cluster.AddPeer, lowCordonRate)
		speed  = wish(process, Tuned, 4, cluster.AddPeer, 60)

		pauseWithoutProcess = wish(nil, Paused, 1, cluster.RemovePeer, Stopped)
		otherPause          = wish(nil, Paused, 7, cluster.RemovePeer, Stopped)

		repair    = func(c *Cluster) { c.Repair = &Override{ForRepair, "a store is down"} }
		starting  = func(c *Cluster) { c.Starting = []cluster.StoreID{4} }
		setUp     = func(c *Cluster) { c.Store(1).State = cluster.Up }
		tombstone = func(c *Cluster) { c.Store(1).State = cluster.Tombstone }
		dropped   = func(c *Cluster) { c.Stores = c.Stores[4:] }
		drained   = func(c *Cluster) { withOffline(7)(c); c.Store(7).RegionCount = 0 }
		noZones   = func(c *Cluster) { withOffline(2)(c); c.Rules[0].LocationLabels = nil }
		noTTL     = func(c *Cluster) { c.PDVersion = "v26.3.0" }
		healthy   = func(*Cluster) {}

		configured = func(rate float64) func(*Cluster) {
			return func(c *Cluster) { c.Limits[4] = cluster.StoreLimit{AddPeer: rate} }
		}
	)

	type wishes = []Wish

	for _, tt := range []struct {
		name         string
		state        func(*Cluster)
		wishes, want wishes
	}{
		{name: "a PD without TTLs gets no limit", state: noTTL, wishes: wishes{pause, cordon, speed}, want: nil},

		{name: "a repair overrides a pause", state: repair, wishes: wishes{pause}, want: nil},
		{name: "a repair overrides a pause without a process", state: repair, wishes: wishes{pauseWithoutProcess}, want: nil},
		{name: "a repair overrides a cordon", state: repair, wishes: wishes{cordon}, want: nil},
		{name: "a repair keeps the speed", state: repair, wishes: wishes{cordon, speed}, want: wishes{speed}},

		{name: "a cordon precedes the speed", state: healthy, wishes: wishes{speed, cordon}, want: wishes{cordon}},
		{
			name:   "limits of different stores are independent",
			state:  healthy,
			wishes: wishes{speed, pause},
			want:   wishes{pause, speed},
		},

		{
			name:   "low space ends the cordon of the store, but no pause",
			state:  withFull(4),
			wishes: wishes{pause, cordon},
			want:   wishes{pause},
		},
		{name: "low space ends a cordon in the same zone", state: withFull(7), wishes: wishes{cordon}, want: nil},
		{name: "low space keeps a cordon in another zone", state: withFull(2), wishes: wishes{cordon}, want: wishes{cordon}},
		{
			name:   "low space on TiFlash keeps a cordon of TiKV",
			state:  withFull(10),
			wishes: wishes{cordon},
			want:   wishes{cordon},
		},
		{
			name:   "low space on the leaving store keeps the cordon",
			state:  withFull(1),
			wishes: wishes{cordon},
			want:   wishes{cordon},
		},

		{
			name:   "another scale-in in the zone ends a cordon, but no pause",
			state:  withOffline(7),
			wishes: wishes{pause, cordon},
			want:   wishes{pause},
		},
		{name: "another scale-in ends a cordon in a cluster without zones", state: noZones, wishes: wishes{cordon}, want: nil},
		{
			name:   "a scale-in in another zone keeps a cordon",
			state:  withOffline(2),
			wishes: wishes{cordon},
			want:   wishes{cordon},
		},
		{name: "a scale-in without Regions keeps a cordon", state: drained, wishes: wishes{cordon}, want: wishes{cordon}},
		{
			name:   "a paused scale-in keeps a cordon",
			state:  withOffline(7),
			wishes: wishes{cordon, otherPause},
			want:   wishes{cordon, otherPause},
		},

		{
			name:   "a pause needs no process",
			state:  healthy,
			wishes: wishes{pauseWithoutProcess},
			want:   wishes{pauseWithoutProcess},
		},
		{name: "a pause does not apply to a store that is Up", state: setUp, wishes: wishes{pause}, want: nil},
		{name: "a Tombstone store has no limit", state: tombstone, wishes: wishes{pause}, want: nil},
		{name: "an unknown store has no limit", state: dropped, wishes: wishes{pause, cordon, speed}, want: nil},
		{name: "a store that is about to start has no limit", state: starting, wishes: wishes{cordon, speed}, want: nil},
		{
			name:   "a leaving store is neither cordoned nor tuned",
			state:  withOffline(4),
			wishes: wishes{cordon, speed},
			want:   nil,
		},

		{
			name:   "a cordon never raises a limit",
			state:  configured(0.01),
			wishes: wishes{cordon},
			want:   wishes{wish(process, Cordoned, 4, cluster.AddPeer, 0.01)},
		},
		{name: "the speed never lowers a limit", state: configured(100), wishes: wishes{speed}, want: nil},
		{name: "the speed never limits an unlimited store", state: configured(0), wishes: wishes{speed}, want: nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := newZonedCluster()
			withOffline(1)(c)
			tt.state(c)

			want := lists.Map(tt.want, func(w Wish) Limit { return w.Limit })

			for range 2 {
				if got := Desired(tt.wishes, *c); !slices.Equal(got, want) {
					t.Errorf("Desired = %v, want %v", got, want)
				}

				slices.Reverse(tt.wishes)
			}
		})
	}
}

func TestDomains(t *testing.T) {
	const byZone, byEngine = "[[1 4 7] [2 5 8] [3 6 9] [10]]", "[[1 2 3 4 5 6 7 8 9] [10]]"

	withSilent := func(d time.Duration, regions int) func(*Cluster) {
		return func(c *Cluster) { c.Store(1).LastHeartbeat, c.Store(1).RegionCount = c.ReadAt.Add(-d), regions }
	}

	for _, tt := range []struct {
		name   string
		state  func(*Cluster)
		queued []cluster.StoreID
		want   string
	}{
		{name: "one voter in each zone", want: byZone},
		{name: "a zone keeps one target store", state: withOffline(1), queued: []cluster.StoreID{4}, want: byZone},
		{name: "a zone is leaving", state: withOffline(1), queued: []cluster.StoreID{4, 7}, want: byEngine},
		{name: "the rest of a zone is full", state: withFull(1), queued: []cluster.StoreID{4, 7}, want: byEngine},
		{name: "the rest of a zone is dead", state: withSilent(time.Hour, 0), queued: []cluster.StoreID{4, 7}, want: byEngine},
		{name: "an empty store is restarting", state: withSilent(time.Minute, 0), queued: []cluster.StoreID{4, 7}, want: byZone},
		{name: "a new PD leader has an old heartbeat", state: withSilent(time.Hour, 100), queued: []cluster.StoreID{4, 7}, want: byZone},
		{name: "a store has no zone", state: func(c *Cluster) { c.Store(9).Labels = nil }, want: byEngine},
		{name: "more zones than voters", state: func(c *Cluster) { c.Store(9).Labels[0].Value = "d" }, want: byEngine},
		{name: "more voters than zones", state: func(c *Cluster) { c.Rules[0].Count = 5 }, want: byEngine},
		{name: "no location labels", state: func(c *Cluster) { c.Rules[0].LocationLabels = nil }, want: byEngine},
		{name: "the rules could not be read", state: func(c *Cluster) { c.Rules = nil }, want: byEngine},
		{name: "a second rule", state: func(c *Cluster) { c.Rules = append(c.Rules, cluster.Rule{GroupID: "db"}) }, want: byEngine},
		{
			name:  "a rule of TiFlash",
			state: func(c *Cluster) { c.Rules = append(c.Rules, cluster.Rule{GroupID: cluster.TiFlashRuleGroup}) },
			want:  byZone,
		},
		{
			name: "placement rules are off",
			state: func(c *Cluster) {
				c.Rules, c.Replication = nil, &cluster.ReplicationConfig{MaxReplicas: 3, LocationLabels: []string{"zone"}}
			},
			want: byZone,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := newZonedCluster()
			if tt.state != nil {
				tt.state(c)
			}

			domains := NewDomains(c.Snapshot, tt.queued)
			groups := lists.Groups([]cluster.StoreID{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}, func(id cluster.StoreID) string {
				return fmt.Sprint(domains.Of(c.Store(id)))
			})

			if got := fmt.Sprint(groups); got != tt.want {
				t.Errorf("domains = %s, want %s", got, tt.want)
			}
		})
	}
}
