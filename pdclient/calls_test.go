package pdclient_test

import (
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

func TestStoresOfEveryVersion(t *testing.T) {
	for _, p := range pdtest.Profiles() {
		t.Run(p.String(), func(t *testing.T) {
			pd := newPD(t, p)
			pd.AddStores(5)

			pd.EditStore(5, func(s *cluster.Store) {
				s.State, s.Labels = cluster.Tombstone, []cluster.Label{{Key: "engine", Value: "tiflash"}}
			})

			pd.EditStore(2, func(s *cluster.Store) { s.State = cluster.Offline })
			pd.Silence(2, time.Hour)
			pd.Silence(3, time.Hour)
			pd.EditStore(4, func(s *cluster.Store) { s.LastHeartbeat, s.NodeState = pdtest.NeverBeat, cluster.Preparing })

			stores, readAt, err := newClient(t, pd.URLs()...).Stores(t.Context())
			if err != nil || len(stores) != 5 {
				t.Fatalf("%d stores, %v", len(stores), err)
			}

			if age := pd.Now().Sub(readAt); age < 0 || age > 2*time.Second {
				t.Errorf("read at %v, pd's clock says %v", readAt, pd.Now())
			}

			byID := cluster.IndexStores(stores)

			states := map[cluster.StoreID]string{1: "Up", 2: "Offline", 3: "Down", 4: "Registered", 5: "Tombstone"}
			for id, want := range states {
				if byID[id].StateName != want {
					t.Errorf("store %d is %s, want %s", id, byID[id].StateName, want)
				}
			}

			live := map[cluster.StoreID]bool{1: true}
			for id, s := range byID {
				if s.Live(readAt) != live[id] {
					t.Errorf("store %d live: %v", id, s.Live(readAt))
				}
			}

			if byID[4].Capacity.Known || !byID[1].Capacity.Known || byID[5].Engine() != cluster.TiFlash {
				t.Errorf("capacity of a silent store %+v, of a live one %+v, engine %v", byID[4].Capacity,
					byID[1].Capacity, byID[5].Engine())
			}

			if byID[1].NodeState != cluster.Serving || byID[4].NodeState != cluster.Preparing {
				t.Errorf("node states %v and %v", byID[1].NodeState, byID[4].NodeState)
			}
		})
	}
}

func TestUnknownStore(t *testing.T) {
	for _, p := range pdtest.Profiles() {
		pd := newPD(t, p)
		c := newClient(t, pd.URLs()...)
		if _, err := c.Store(t.Context(), 77); !errors.Is(err, pdclient.ErrNotFound) {
			t.Errorf("%v: read: %v, want ErrNotFound", p, err)
		}

		if err := c.DeleteStore(t.Context(), 77); !errors.Is(err, pdclient.ErrNotFound) {
			t.Errorf("%v: delete: %v, want ErrNotFound", p, err)
		}

		if err := c.SetStoreLimit(t.Context(), 77, cluster.AddPeer, 10); !errors.Is(err, pdclient.ErrNotFound) {
			t.Errorf("%v: limit: %v, want ErrNotFound", p, err)
		}
	}
}

func TestEvictLeader(t *testing.T) {
	for _, p := range []pdtest.Profile{pdtest.V6_1, pdtest.V8_5} {
		pd := newPD(t, p)
		c := newClient(t, pd.URLs()...)
		if ids, err := c.EvictLeaderStores(t.Context()); err != nil || len(ids) != 0 {
			t.Errorf("%v: without scheduler: %v, %v", p, ids, err)
		}

		for _, id := range []cluster.StoreID{4, 2, 4} {
			if err := c.AddEvictLeader(t.Context(), id); err != nil {
				t.Errorf("%v: add %d: %v", p, id, err)
			}
		}

		if ids, err := c.EvictLeaderStores(t.Context()); err != nil || !slices.Equal(ids, []cluster.StoreID{2, 4}) {
			t.Errorf("%v: got %v, %v", p, ids, err)
		}

		for range 2 { // the second is a 404
			if err := c.RemoveEvictLeader(t.Context(), 4); err != nil {
				t.Errorf("%v: remove: %v", p, err)
			}
		}

		if got := pd.EvictLeaders(); !slices.Equal(got, []cluster.StoreID{2}) {
			t.Errorf("%v: left %v", p, got)
		}
	}
}

func TestSchedulerControllerNotReady(t *testing.T) {
	pd := newPD(t, pdtest.V8_5)
	pd.Edit(func(s *pdtest.State) { s.Evicting = []cluster.StoreID{4} })
	c := newClient(t, pd.URLs()...)
	pd.Inject(pdtest.Fault{On: "GET /scheduler-config/*", Status: 406, Body: `"not ready"`, Times: 2})
	pd.Inject(pdtest.Fault{On: "DELETE /schedulers/*", Status: 406, Body: `"not ready"`, Times: 2})

	if ids, err := c.EvictLeaderStores(t.Context()); err != nil || len(ids) != 1 {
		t.Errorf("list: %v, %v", ids, err)
	}

	if err := c.RemoveEvictLeader(t.Context(), 4); err != nil {
		t.Errorf("remove: %v", err)
	}

	pd.Inject(pdtest.Fault{On: "GET /scheduler-config/*", Status: 406, Body: `"not ready"`, Times: -1})

	if _, err := c.EvictLeaderStores(t.Context()); err == nil {
		t.Error("no error although it never gets ready")
	}
}

func TestRules(t *testing.T) {
	pd := newPD(t, pdtest.V8_5)
	rule := cluster.Rule{
		GroupID: "tiflash", ID: "table-5-r", Role: cluster.RoleLearner, Count: 2, StartKey: []byte("t\x01"),
		EndKey:           []byte("t\x02"),
		LabelConstraints: []cluster.LabelConstraint{{Key: "engine", Op: "in", Values: []string{"tiflash"}}},
		LocationLabels:   []string{"zone"}, IsolationLevel: "zone", Index: 120, Override: true,
	}

	pd.SetRules(rule)

	c := newClient(t, pd.URLs()...)
	if got, err := c.Rules(t.Context()); err != nil || !reflect.DeepEqual(got, []cluster.Rule{rule}) {
		t.Errorf("got %+v, %v", got, err)
	}

	pd.SetRules()

	if _, err := c.Rules(t.Context()); !errors.Is(err, pdclient.ErrPlacementRulesDisabled) {
		t.Errorf("got %v, want ErrPlacementRulesDisabled", err)
	}
}

func TestRegionLabelRules(t *testing.T) {
	pd := newPD(t, pdtest.V6_1)
	rule := cluster.RegionLabelRule{
		ID: "br", RuleType: "key-range",
		Labels: []cluster.RegionLabel{{Key: "schedule", Value: "deny", TTL: "5m0s"}},
		Ranges: []cluster.KeyRange{{Start: []byte("t"), End: []byte("u")}},
	}

	pd.Edit(func(s *pdtest.State) { s.Labels = []cluster.RegionLabelRule{rule} })

	got, err := newClient(t, pd.URLs()...).RegionLabelRules(t.Context())
	if err != nil || !reflect.DeepEqual(got, []cluster.RegionLabelRule{rule}) || !got[0].DeniesScheduling() {
		t.Errorf("got %+v, %v", got, err)
	}
}
