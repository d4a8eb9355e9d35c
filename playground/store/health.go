package store

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"
)

// This file is what a store measures of itself and reports to PD: how long a write
// takes, and scores of 1 (good) to 100 for its disk and for the stores that it cannot
// reach. It is fitted to what TiKV 8.5 did on small hosts. All times are those of a
// real TiKV, whatever Timing.Speed is.

const (
	// snapshotRate is how many MiB of Regions a TiKV sends and receives in a second at
	// most: it limits itself to 100 MiB/s, and a snapshot is half as large as the
	// Region that PD shows. Simulated stores may be faster, to save time. They are then
	// as busy as a real one at its limit.
	snapshotRate = 200
	// snapshotShare is the share of its time that this limit takes of a store.
	snapshotShare = 0.87
	// snapshotWindow is the time over which snapshots are felt.
	snapshotWindow = 15 * time.Second

	// halfBusy is the latency of a store that is busy for half of its time.
	halfBusy = 4 * time.Millisecond
	// maxLatency is the most that TiKV reports: its probes end then.
	maxLatency = 500 * time.Millisecond
	// slowLatency is what makes the score of a disk rise.
	slowLatency = 200 * time.Millisecond
	// unnoticed is how long a disk hangs until its score begins to rise.
	unnoticed = 7500 * time.Millisecond
	// diskProbeTimeout is how long a disk hangs until TiKV ends itself.
	diskProbeTimeout = time.Minute

	// fullRate is how many requests a second a store answers that is always busy with
	// them.
	fullRate = 10_000
)

// hangLatencies is what a store reports while its disk hangs, as seen with TiKV 8.5.
var hangLatencies = []struct{ hanging, latency time.Duration }{
	{0, 0},
	{5 * time.Second, 6 * time.Millisecond},
	{15 * time.Second, 107 * time.Millisecond},
	{20 * time.Second, 260 * time.Millisecond},
	{30 * time.Second, maxLatency},
}

// hangLatency is the latency that a store reports when its disk has hung for a while.
func hangLatency(hanging time.Duration) time.Duration {
	for i := 1; i < len(hangLatencies); i++ {
		from, to := hangLatencies[i-1], hangLatencies[i]
		if hanging <= to.hanging {
			share := float64(hanging-from.hanging) / float64(to.hanging-from.hanging)
			return from.latency + time.Duration(share*float64(to.latency-from.latency))
		}
	}
	return maxLatency
}

// health is what a store has measured lately.
type health struct {
	moved     int64         // MiB of snapshots, sent or received since the last look
	snapshots float64       // MiB/s of them, a fading mean
	hanging   time.Duration // how long the disk has hung
	latency   time.Duration // of a write
	requests  float64       // answered in a second
	disk      slowScore
	network   map[uint64]slowScore // of stores that it could not reach
}

// burden is what a store has to cope with besides snapshots.
type burden struct {
	queries float64 // the share of its time that clients take

	diskHangs   bool
	unreachable []uint64 // store ids
}

// look measures again, some time after the last look.
func (h *health) look(after time.Duration, b burden) {
	if after <= 0 {
		return
	}
	rate := float64(h.moved) / after.Seconds()
	h.moved = 0
	h.snapshots += (rate - h.snapshots) * (1 - math.Exp(-after.Seconds()/snapshotWindow.Seconds()))
	h.latency = writeLatency(b.queries + snapshotShare*min(h.snapshots/snapshotRate, 1))
	var slow time.Duration // for how long writes were
	switch {
	case b.diskHangs:
		h.hanging += after
		h.latency = max(h.latency, hangLatency(h.hanging))
		slow = max(0, min(after, h.hanging-unnoticed))
	case h.latency > slowLatency:
		slow = after
	}
	if !b.diskHangs {
		h.hanging = 0
	}
	// Clients wait for their answers, so they ask less while those take longer.
	h.requests = fullRate * b.queries / (1 + h.latency.Seconds()/0.025)
	h.disk = h.disk.after(cmp.Or(slow, after), slow > 0, 1900*time.Millisecond, 5*time.Minute)
	h.lookAround(after, b.unreachable)
}

// writeLatency is that of a queue, for a store that is busy for a share of its time.
func writeLatency(busy float64) time.Duration {
	if busy >= 1 {
		return maxLatency
	}
	return min(time.Duration(float64(halfBusy)*busy/(1-busy)), maxLatency)
}

func (h *health) lookAround(after time.Duration, unreachable []uint64) {
	before := h.network
	h.network = map[uint64]slowScore{}
	for _, id := range append(slices.Collect(maps.Keys(before)), unreachable...) {
		score := before[id].after(after, slices.Contains(unreachable, id), 5*time.Second, 500*time.Second)
		if score > 1 {
			h.network[id] = score
		}
	}
}

// slowScore is 1 (good) to 100; 0 is 1 as well.
type slowScore float64

// after is the score some time later: it doubles again and again while something is
// slow, and then falls from 100 to 1 within the time to recover.
func (s slowScore) after(passed time.Duration, slow bool, double, recovery time.Duration) slowScore {
	if slow {
		return min(100, max(1, s)*slowScore(math.Exp2(passed.Seconds()/double.Seconds())))
	}
	return max(1, s-slowScore(100*passed.Seconds()/recovery.Seconds()))
}
