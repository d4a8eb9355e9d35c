package render

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/golden"
	"ebb/internal/placement"
)

// watching has three stores after three minutes: one that leaves steadily, one
// that stands still, one that is Tombstone.
func watching() *decommission.Watch {
	w := decommission.NewWatch([]cluster.StoreID{4, 15, 200}, nil)
	for second := 0; second <= 180; second += 2 {
		o := decommission.Observation{
			At: time.Unix(int64(second), 0), Remaining: map[cluster.StoreID]cluster.EarlyTombstone{200: {}},
			Stores: []cluster.Store{
				{
					ID:            4,
					Address:       "10.0.1.4:20160",
					State:         cluster.Offline,
					StateName:     "Offline",
					RegionCount:   1200 - 4*second,
					LeaderCount:   7,
					RegionSizeMiB: int64(1200-4*second) * 96,
				},
				{
					ID:            15,
					Address:       "存储节点-十五.example:20160",
					State:         cluster.Offline,
					StateName:     "Offline",
					RegionCount:   30,
					RegionSizeMiB: 2880,
				},
				{ID: 200, Address: "10.0.1.6:20160", State: cluster.Tombstone, StateName: "Tombstone"},
			},
		}

		if second%60 == 0 {
			o.Report = &diagnose.Report{Outlook: &placement.Outlook{
				Regions: 30, AtLeast: time.Duration(200-second) * time.Second,
				Holds: []placement.Hold{{Store: 15, Reason: placement.NoTarget, Regions: cluster.RegionCount{Count: 12}}},
			}}
		}

		w, _ = w.Step(o)
	}

	return &w
}

func TestWatch(t *testing.T) {
	for _, width := range []int{60, 200} {
		t.Run(fmt.Sprint(width), func(t *testing.T) {
			text := strings.Join(Watch(watching(), width, false), "\n") + "\n"
			golden.Check(t, fmt.Sprintf("watch-%d.txt", width), []byte(text))
		})
	}
}
