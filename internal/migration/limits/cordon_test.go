package limits

import (
	"slices"
	"testing"

	"ebb/internal/analysis/placement"
	"ebb/pdclient/cluster"
)

func TestCordonOpensNeededStores(t *testing.T) {
	type ids = []cluster.StoreID

	stores := new(cluster.Snapshot)
	for _, id := range (ids{1, 2, 3, 7}) {
		stores.Stores = append(stores.Stores, cluster.Store{ID: id, State: cluster.Up})
	}

	for name, tt := range map[string]struct {
		groups         []ids
		closed, needed ids
	}{
		"the target can take every Region":      {groups: []ids{{1, 2, 7}}, closed: ids{1, 2, 3}, needed: nil},
		"a store in another zone opens at once": {groups: []ids{{1, 7}, {2}}, closed: ids{1, 3}, needed: ids{2}},
		"a store that would compete opens last": {groups: []ids{{1, 2, 7}, {1, 2}}, closed: ids{1, 2, 3}, needed: ids{1, 2}},
		"only such Regions remain":              {groups: []ids{{1, 2}}, closed: ids{3}, needed: ids{1, 2}},
		"a queued store is not used instead":    {groups: []ids{{1, 7}, {1, 3}}, closed: ids{1, 2, 3}, needed: ids{1}},
		"only a queued store fits":              {groups: []ids{{3}}, closed: ids{1, 2}, needed: ids{3}},
	} {
		t.Run(name, func(t *testing.T) {
			var groups []placement.TargetGroup
			for _, g := range tt.groups {
				groups = append(groups, placement.TargetGroup{Stores: g})
			}

			cordon := Cordon{Queued: ids{3}, To: ids{7}}

			if closed := cordon.Stores(stores, groups); !slices.Equal(closed, tt.closed) {
				t.Errorf("closed stores = %v, want %v", closed, tt.closed)
			}

			if needed := cordon.NeededStores(stores, groups); !slices.Equal(needed, tt.needed) {
				t.Errorf("needed stores = %v, want %v", needed, tt.needed)
			}
		})
	}
}
