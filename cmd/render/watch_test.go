package render

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"ebb/internal/analysis/movement"
	"ebb/internal/migration/progress"
	"ebb/internal/testing/golden"
	"ebb/pdclient/cluster"
)

// newTestWatch returns three stores: one making progress, one stalled, and one Tombstone.
func newTestWatch() *progress.Watch {
	return &progress.Watch{Stores: []progress.StoreWatch{
		{
			ID: 4, Address: "10.0.1.4:20160", Phase: progress.PhaseLeaving, State: "Offline",
			Regions: 480, InitialRegions: 1200, Leaders: 7, RegionSizeMiB: 480 * 96,
			Movement: movement.Movement{State: movement.Moving, PerSecond: 4, TimeLeft: 2 * time.Minute},
		},
		{
			ID: 15, Address: "存储节点-十五.example:20160", Phase: progress.PhaseLeaving, State: "Offline",
			Regions: 30, InitialRegions: 30, RegionSizeMiB: 2880, Blocked: new(12),
			Movement: movement.Movement{State: movement.Stalled, Stores: []cluster.StoreID{15}, Idle: 3 * time.Minute},
		},
		{ID: 200, Phase: progress.PhaseTombstone},
	}}
}

func TestWatch(t *testing.T) {
	for _, width := range []int{60, 200} {
		t.Run(fmt.Sprint(width), func(t *testing.T) {
			w := newTestWatch()
			text := strings.Join(append(WatchHeadlines(w, width), Watch(w, width, false)...), "\n") + "\n"
			golden.Check(t, fmt.Sprintf("watch-%d.txt", width), []byte(text))
		})
	}
}
