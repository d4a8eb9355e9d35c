package decommission

import (
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/placement"
)

// limitedTo is what an observation says of the time by the limits.
func limitedTo(left time.Duration) *diagnose.Report {
	return &diagnose.Report{Outlook: &placement.Outlook{AtLeast: left}}
}

func TestWatchEstimate(t *testing.T) {
	// A store with 300 regions, of which some leave every ten seconds.
	leaves := func(each, times int, limits time.Duration) []Observation {
		var list []Observation
		for i := range times {
			list = append(list, leavingWith(300-i*each))
		}

		if limits > 0 {
			list[0].Report = limitedTo(limits)
		}

		return list
	}

	for _, tt := range []struct {
		name  string
		seen  []Observation
		left  time.Duration // 0: not known
		state diagnose.State
	}{
		{"nothing to go by", leaves(0, 1, 0), 0, diagnose.Begun},
		{"the limits", leaves(10, 1, 20*time.Minute), 20 * time.Minute, diagnose.Begun},
		{"too early to measure", leaves(10, 3, 20*time.Minute), 20 * time.Minute * 280 / 300, diagnose.Moving},
		{"slower than the limits", leaves(1, 7, 20*time.Minute), 2940 * time.Second, diagnose.Moving},
		{"the rest waits for one store", leaves(30, 5, 20*time.Minute), 20 * time.Minute * 180 / 300, diagnose.Moving},
		{"no limits", leaves(30, 2, 0), 90 * time.Second, diagnose.Moving},
		{"it grows", leaves(-10, 5, 0), 0, diagnose.Begun},
		{"the last has left", leaves(100, 4, 20*time.Minute), 0, diagnose.Emptied},
		{"standing still", leaves(0, 7, 20*time.Minute), 0, diagnose.Standing},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, _ := script(NewWatch([]cluster.StoreID{4}, nil), 10*time.Second, tt.seen...)
			if m := w.Stores[0].Movement; m.Left != tt.left || m.State != tt.state {
				t.Errorf("%+v, want %s, %s", m, tt.left, tt.state)
			}
		})
	}
}

func TestWatchCountsStuckRegions(t *testing.T) {
	o := leavingWith(10)
	o.Report = limitedTo(time.Minute)
	o.Report.Outlook.Regions = 14
	for reason, regions := range map[placement.Reason]int{
		placement.NoTarget: 2, placement.NoLeader: 1, placement.TargetBusy: 4,
	} {
		h := placement.Hold{Store: 4, Reason: reason}
		h.Regions.Count = regions
		o.Report.Outlook.Holds = append(o.Report.Outlook.Holds, h,
			placement.Hold{Store: 5, Reason: reason, Regions: h.Regions})
	}

	w, _ := script(NewWatch([]cluster.StoreID{4}, nil), time.Second, o)
	if n := w.Stores[0].Stuck; n == nil || *n != 3 {
		t.Errorf("stuck %v, want 3", n)
	}
}
