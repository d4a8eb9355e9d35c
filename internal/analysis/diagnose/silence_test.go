package diagnose

import (
	"testing"

	"ebb/pdclient/cluster"
)

func TestSilenceIsDescribedWithoutGuess(t *testing.T) {
	for doubt, want := range map[cluster.Doubt]string{
		cluster.DoubtUnverified: "PD receives no heartbeats from store 1, which may be running or down",
		cluster.DoubtStarting:   "store 1 has restarted, and has sent no heartbeat since",
	} {
		snap := &cluster.Snapshot{ReadAt: noon, Stores: []cluster.Store{{ID: 1, LastHeartbeat: noon.Add(-hour), Doubt: doubt}}}
		if got := DescribeUnconfirmed(snap, nil); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
