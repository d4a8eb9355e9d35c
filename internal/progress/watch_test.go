package progress

import (
	"testing"
	"time"

	"ebb/internal/diagnose"
	"ebb/internal/placement"
	"ebb/pdclient/cluster"
)

// The store starts with 300 Regions and is polled every ten seconds.
func TestWatchEstimatesTimeLeft(t *testing.T) {
	const limits = 20 * time.Minute

	for _, tt := range []struct {
		name           string
		each, readings int
		limits, left   time.Duration // 0 if unknown
		state          diagnose.MovementState
	}{
		{"nothing to go by", 0, 1, 0, 0, diagnose.Started},
		{"the limits", 10, 1, limits, limits, diagnose.Started},
		{"too early to measure", 10, 3, limits, limits * 280 / 300, diagnose.Moving},
		{"slower than the limits", 1, 7, limits, 2940 * time.Second, diagnose.Moving},
		{"the rest waits for one store", 30, 5, limits, limits * 180 / 300, diagnose.Moving},
		{"no limits", 30, 2, 0, 90 * time.Second, diagnose.Moving},
		{"it grows", -10, 5, 0, 0, diagnose.Started},
		{"the last has left", 100, 4, limits, 0, diagnose.Emptied},
		{"standing still", 0, 7, limits, 0, diagnose.Stalled},
	} {
		w := Watch{
			Stores: []StoreWatch{{ID: 4, Phase: PhaseLeaving}},
			Report: &diagnose.Report{Forecast: &placement.Forecast{AtLeast: tt.limits}},
		}

		for i := range tt.readings {
			stores := []cluster.Store{{ID: 4, State: cluster.Offline, RegionCount: 300 - i*tt.each}}
			w.Update(t.Context(), nil, &cluster.Snapshot{Stores: stores}, time.Unix(int64(10*i), 0))
		}

		if m := w.Stores[0].Movement; m.TimeLeft != tt.left || m.State != tt.state {
			t.Errorf("%s: %+v, want %s, %s", tt.name, m, tt.left, tt.state)
		}
	}
}
