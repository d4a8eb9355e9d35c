package store

import (
	"strings"
	"testing"
	"time"
)

func TestMetricsLagBehindLeaderChange(t *testing.T) {
	w := newTestModel(t, 3)
	r, s := w.region(1, 1, 2, 3), w.stores[1]

	w.setLag(s, Lag{Metrics: 10 * time.Second})
	w.setLeader(r, r.peers[1].id)

	w.advanceClock(10 * time.Second)
	if got := w.metrics(s); !strings.Contains(got, `{type="leader"} 1`) {
		t.Errorf("within the lag, want the old leader count:\n%s", got)
	}

	w.advanceClock(gaugeInterval)
	if got := w.metrics(s); !strings.Contains(got, `{type="leader"} 0`) {
		t.Errorf("after the lag, want no leader:\n%s", got)
	}
}
