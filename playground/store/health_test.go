package store

import (
	"math"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
)

// simulateSeconds updates the metrics once per second for n seconds.
func (h *health) simulateSeconds(n int, b healthInput, mib func(second int) int64) {
	for i := range n {
		if mib != nil {
			h.moved += mib(i)
		}

		h.update(time.Second, b)
	}
}

// perMinute is a stream of Regions of 96 MiB, evenly spread.
func perMinute(regions int) func(second int) int64 {
	return func(i int) int64 { return int64((i+1)*regions/60-i*regions/60) * 96 }
}

// The latencies were measured on a real cluster with add-peer limits of 0, 15, 40 and 100, and on one with
// overloaded target stores.
func TestLatencyGrowsWithSnapshots(t *testing.T) {
	for _, row := range []struct {
		regions     int // a minute
		queries     float64
		least, most time.Duration
	}{
		{0, initialClientLoad, 0, time.Millisecond},
		{15, initialClientLoad, 0, time.Millisecond},
		{40, initialClientLoad, time.Millisecond, 6 * time.Millisecond},
		{100, initialClientLoad, 7 * time.Millisecond, 13 * time.Millisecond},
		{1000, initialClientLoad, 30 * time.Millisecond, 54 * time.Millisecond},
		{1000, 0.2, maxLatency, maxLatency},
		{0, 0.2, 0, time.Millisecond},
	} {
		var h health
		h.simulateSeconds(120, healthInput{queries: row.queries}, perMinute(row.regions))

		if h.latency < row.least || h.latency > row.most {
			t.Errorf("%d Regions a minute and %g of queries: %v, want %v to %v", row.regions, row.queries, h.latency,
				row.least, row.most)
		}
	}
}

func TestRequestsFallWithLatency(t *testing.T) {
	var idle, busy health
	idle.simulateSeconds(60, healthInput{queries: initialClientLoad}, nil)
	busy.simulateSeconds(60, healthInput{queries: initialClientLoad}, perMinute(1000))

	if idle.requests < 250 || idle.requests > 300 || busy.requests > idle.requests/2 {
		t.Errorf("%.0f requests a second, and %.0f at %v", idle.requests, busy.requests, busy.latency)
	}
}

// The score does not move below 200 ms, is 100 soon after, and takes minutes to fall.
func TestSlowScore(t *testing.T) {
	var h health
	h.simulateSeconds(60, healthInput{queries: 0.97}, nil)

	if h.latency > slowLatency || h.disk != 1 {
		t.Fatalf("at %v the score is %v", h.latency, h.disk)
	}

	h.simulateSeconds(14, healthInput{queries: 0.99}, nil)

	if h.disk != 100 {
		t.Errorf("at %v the score is %v", h.latency, h.disk)
	}

	h.simulateSeconds(60, healthInput{}, nil)

	if math.Round(float64(h.disk)) != 80 {
		t.Errorf("a minute later the score is %v", h.disk)
	}

	h.simulateSeconds(240, healthInput{}, nil)

	if h.disk != 1 {
		t.Errorf("five minutes later the score is %v", h.disk)
	}
}

func TestHangingDisk(t *testing.T) {
	var h health
	for _, want := range []struct {
		seconds, milliseconds int
		score                 float64
	}{{5, 6, 1}, {15, 107, 16}, {20, 260, 96}, {30, 500, 100}, {60, 500, 100}} {
		h.simulateSeconds(want.seconds-int(h.hanging.Seconds()), healthInput{diskHangs: true}, nil)

		if off := math.Abs(float64(h.disk) - want.score); int(h.latency.Milliseconds()) != want.milliseconds ||
			off > 5 {
			t.Errorf("after %v: %v and score %v, want %d ms and about %v", h.hanging, h.latency, h.disk,
				want.milliseconds, want.score)
		}
	}

	if h.hanging < diskProbeTimeout {
		t.Errorf("TiKV still runs after %v", h.hanging)
	}

	h.simulateSeconds(1, healthInput{}, nil)

	if h.latency > time.Millisecond || h.hanging != 0 {
		t.Errorf("the disk works again, and the latency is %v", h.latency)
	}
}

func TestUnreachableStores(t *testing.T) {
	var h health
	h.simulateSeconds(1, healthInput{unreachable: []uint64{7}}, nil)

	if got := NetworkSlowScores(&pdpb.StoreStats{XXX_unrecognized: encodeNetworkSlowScores(h.network)}); len(got) != 0 {
		t.Errorf("after a moment it reports %v", got)
	}

	h.simulateSeconds(39, healthInput{unreachable: []uint64{7}}, nil)

	if got := NetworkSlowScores(&pdpb.StoreStats{XXX_unrecognized: encodeNetworkSlowScores(h.network)}); len(got) != 1 ||
		got[7] != 100 {
		t.Errorf("after 40 s it reports %v", got)
	}

	h.simulateSeconds(50, healthInput{}, nil)

	if got := h.network[7]; math.Round(float64(got)) != 90 {
		t.Errorf("50 s later the score is %v", got)
	}

	h.simulateSeconds(600, healthInput{}, nil)

	if len(h.network) != 0 {
		t.Errorf("ten minutes later it reports %v", h.network)
	}
}

// A store with a hanging disk commits nothing and cannot transfer its leaders.
func TestHangingDiskChangesNothing(t *testing.T) {
	w := newTestModel(t, 4)
	r, other := w.region(1, 1, 2, 3), w.region(2, 2, 1, 3)
	w.stores[1].diskHangs = true
	w.change(r, addLearner(r, 4))

	if len(r.peers) != 3 {
		t.Error("its leader changed the Region")
	}

	w.change(other, remove(other, 1))
	w.change(other, addLearner(other, 1))
	w.advanceClock(time.Minute)

	if at := peerOnStore(other.peers, 1); at < 0 || !other.peers[at].pending {
		t.Errorf("it received a snapshot, or another leader cannot change its Region: %+v", other.peers)
	}

	w.sendStep(r, transferTo(r, 2))
	w.wantLeader(r, 1)
	w.sendStep(other, transferTo(other, 1))
	w.wantLeader(other, 2)
	w.stores[1].diskHangs = false
	w.startSnapshots()
	w.awaitSnapshot(other, 1)
}

// A PD without Regions receives a third of them when a store connects, and the rest within one heartbeat
// interval.
func TestRegionsAreReportedGradually(t *testing.T) {
	w := newTestModel(t, 1)
	for id := range uint64(90) {
		w.region(id+1, 1)
	}

	s := w.stores[1]
	w.takeHeartbeats(s, 90)
	w.reportNext(s, 3)
	known := map[uint64]bool{}

	update := func() {
		for _, r := range w.takeHeartbeats(s, 90) {
			known[r.id] = true
		}
	}

	if update(); len(known) != 30 {
		t.Errorf("PD knows %d Regions at first", len(known))
	}

	w.advanceClock(w.timing.RegionHeartbeat)

	if update(); len(known) != 90 {
		t.Errorf("PD knows %d Regions after an interval", len(known))
	}
}
