package topology

import (
	"testing"
	"time"

	"ebb/pdclient/cluster"
)

func TestIsRival(t *testing.T) {
	var never time.Time

	earlier, later := time.Unix(1000, 0), time.Unix(2000, 0)

	store := func(id cluster.StoreID, heartbeat time.Time) *cluster.Store {
		return &cluster.Store{ID: id, State: cluster.Up, LastHeartbeat: heartbeat}
	}
	destroyed := func(id cluster.StoreID, heartbeat time.Time) *cluster.Store {
		return &cluster.Store{ID: id, State: cluster.Offline, PhysicallyDestroyed: true, LastHeartbeat: heartbeat}
	}
	tombstone := func(id cluster.StoreID, heartbeat time.Time) *cluster.Store {
		return &cluster.Store{ID: id, State: cluster.Tombstone, LastHeartbeat: heartbeat}
	}

	for name, test := range map[string]struct {
		other, self *cluster.Store
		want        bool
	}{
		"the store itself":                       {store(4, later), store(4, later), false},
		"a second store that is Up":              {store(9, earlier), store(4, later), true},
		"a live successor":                       {store(9, later), destroyed(4, earlier), true},
		"a Tombstone successor":                  {tombstone(9, later), tombstone(4, earlier), false},
		"a destroyed predecessor":                {destroyed(4, earlier), store(9, never), false},
		"the predecessor of a destroyed store":   {destroyed(4, earlier), destroyed(9, later), false},
		"the predecessor of a Tombstone store":   {destroyed(4, earlier), tombstone(9, later), false},
		"a destroyed successor":                  {destroyed(9, later), tombstone(4, earlier), true},
		"a destroyed store without a heartbeat":  {destroyed(9, never), tombstone(4, earlier), true},
		"a destroyed store of the same age":      {destroyed(9, later), destroyed(4, later), true},
		"a destroyed store and a dropped record": {destroyed(9, earlier), nil, true},
	} {
		if got := IsRival(test.other, test.self); got != test.want {
			t.Errorf("%s: got %t, want %t", name, got, test.want)
		}
	}
}
