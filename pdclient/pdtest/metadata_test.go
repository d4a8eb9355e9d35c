package pdtest

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"ebb/pdclient/cluster"
)

func TestRestartFromLoadsOnlyTheSavedMetadata(t *testing.T) {
	t.Parallel()

	for _, profile := range []Profile{V8_5, V26_3} {
		pd := New(t, profile, InMemory("http://pd:2379"))
		pd.StopClock()
		pd.AddStores(1, 2, 3, 4)
		pd.AddRegions(2, 1, 2, 3)
		pd.EditStore(4, func(s *cluster.Store) {
			s.State, s.PhysicallyDestroyed, s.Labels = cluster.Offline, true, []cluster.Label{{Key: "zone", Value: "z1"}}
		})
		pd.Edit(func(s *State) { s.Evicting = []cluster.StoreID{2} })
		pd.Put("/other/key", []byte("saved"))
		pd.SaveMetadata()

		restored := pd.StartEmpty("http://pd:12379")
		if err := pd.RestartFrom(restored); err == nil {
			t.Fatal("PD restarted from empty members")
		}

		for key, value := range pd.DurableValues("/") {
			restored.Put(key, []byte(value))
		}

		rules, limit := pd.rules, pd.Limit(1)
		saved, _ := pd.Store(4)

		pd.DeleteStore(1)
		pd.DropStore(4)
		pd.AddStores(5)
		pd.MoveRegions(3, 1)
		pd.SetRules()
		pd.SetConfig("max-snapshot-count", 1.0)
		pd.Edit(func(s *State) { s.Evicting = nil })
		pd.Put("/other/key", []byte("lost"))
		pd.temporary["add-peer-1"] = temporary{1, pd.Now().Add(time.Hour)}

		if err := pd.RestartFrom(restored); err != nil {
			t.Fatal(err)
		}

		first, _ := pd.Store(1)
		dropped, _ := pd.Store(4)
		region, _ := pd.Region(1000)

		for name, values := range map[string][2]any{
			"stores":               {pd.storeIDs(), []cluster.StoreID{1, 2, 3, 4}},
			"state of store 1":     {first.State, cluster.Up},
			"limit of store 1":     {pd.EffectiveLimit(1), limit},
			"store 4":              {withoutTimes(dropped), withoutTimes(saved)},
			"heartbeat of store 4": {dropped.LastHeartbeat.UnixNano(), saved.LastHeartbeat.UnixNano()},
			"peer on store 5":      {slices.ContainsFunc(region.Peers, func(p cluster.Peer) bool { return p.StoreID == 5 }), true},
			"rules":                {pd.rules, rules},
			"settings":             {pd.config, defaultConfig(profile)},
			"evicted stores":       {pd.EvictLeaders(), []cluster.StoreID{2}},
			"other key":            {string(pd.Value("/other/key")), "saved"},
		} {
			if !reflect.DeepEqual(values[0], values[1]) {
				t.Errorf("PD %s: %s: got %v, want %v", profile, name, values[0], values[1])
			}
		}
	}
}

func withoutTimes(s cluster.Store) cluster.Store {
	s.StartTime, s.LastHeartbeat = time.Time{}, time.Time{}
	return s
}
