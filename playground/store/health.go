package store

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"
)

// This file models the health metrics that a store reports to PD: write latency, and slow scores from 1
// (healthy) to 100 for its disk and for unreachable stores. The model is fitted to measurements of TiKV
// 8.5 on small hosts. All durations are those of a real TiKV, independent of Timing.Speed.

const (
	// snapshotRate is TiKV's maximum snapshot throughput in MiB of Region size per second: its limit is
	// 100 MiB/s, and a snapshot is half the size that PD shows. Simulated stores may be faster, but their
	// load is capped at this rate.
	snapshotRate = 200
	// snapshotShare is the utilization of a store at snapshotRate.
	snapshotShare = 0.87
	// snapshotWindow is the time constant of the moving average of the snapshot rate.
	snapshotWindow = 15 * time.Second

	// halfLoadLatency is the write latency at 50% utilization.
	halfLoadLatency = 4 * time.Millisecond
	// maxLatency is the timeout of TiKV's probes, and thus the highest reported latency.
	maxLatency = 500 * time.Millisecond
	// slowLatency is the latency above which the disk's slow score rises.
	slowLatency = 200 * time.Millisecond
	// slowScoreDelay is how long a disk can hang before its slow score rises.
	slowScoreDelay = 7500 * time.Millisecond
	// diskProbeTimeout is how long a disk can hang before TiKV exits.
	diskProbeTimeout = time.Minute

	// fullRate is the number of requests per second at 100% utilization.
	fullRate = 10_000
)

// hangLatencies contains the latencies that TiKV 8.5 reported while its disk hung.
var hangLatencies = []struct{ hanging, latency time.Duration }{
	{0, 0},
	{5 * time.Second, 6 * time.Millisecond},
	{15 * time.Second, 107 * time.Millisecond},
	{20 * time.Second, 260 * time.Millisecond},
	{30 * time.Second, maxLatency},
}

// hangLatency interpolates hangLatencies.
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

// health contains the latest metrics of a store.
type health struct {
	moved     int64         // MiB of snapshots sent or received since the last update
	snapshots float64       // moving average in MiB/s
	hanging   time.Duration // how long the disk has hung
	latency   time.Duration // of a write
	requests  float64       // served per second
	disk      slowScore
	network   map[uint64]slowScore // by ID of an unreachable store
}

// healthInput contains the inputs of the health model, other than snapshots.
type healthInput struct {
	queries float64 // utilization by clients, 0 to 1

	isOverloaded bool
	diskHangs    bool
	unreachable  []uint64 // store ids
}

// update updates the metrics for the time that has elapsed since the last update.
func (h *health) update(after time.Duration, b healthInput) {
	if after <= 0 {
		return
	}
	rate := float64(h.moved) / after.Seconds()
	h.moved = 0
	h.snapshots += (rate - h.snapshots) * (1 - math.Exp(-after.Seconds()/snapshotWindow.Seconds()))
	h.latency = writeLatency(b.queries + snapshotShare*min(h.snapshots/snapshotRate, 1))
	if b.isOverloaded {
		h.latency = max(h.latency, overloadLatency)
	}
	var slow time.Duration // how long writes were slow in this interval
	switch {
	case b.diskHangs:
		h.hanging += after
		h.latency = max(h.latency, hangLatency(h.hanging))
		slow = max(0, min(after, h.hanging-slowScoreDelay))
	case h.latency > slowLatency:
		slow = after
	}
	if !b.diskHangs {
		h.hanging = 0
	}
	// Clients are synchronous, so throughput falls as latency rises.
	h.requests = fullRate * b.queries / (1 + h.latency.Seconds()/0.025)
	h.disk = h.disk.after(cmp.Or(slow, after), slow > 0, 1900*time.Millisecond, 5*time.Minute)
	if b.isOverloaded {
		h.disk = 100
	}
	h.updateNetworkScores(after, b.unreachable)
}

// writeLatency returns the latency of a queue with the given utilization.
func writeLatency(busy float64) time.Duration {
	if busy >= 1 {
		return maxLatency
	}
	return min(time.Duration(float64(halfLoadLatency)*busy/(1-busy)), maxLatency)
}

func (h *health) updateNetworkScores(after time.Duration, unreachable []uint64) {
	before := h.network
	h.network = map[uint64]slowScore{}
	for _, id := range append(slices.Collect(maps.Keys(before)), unreachable...) {
		score := before[id].after(after, slices.Contains(unreachable, id), 5*time.Second, 500*time.Second)
		if score > 1 {
			h.network[id] = score
		}
	}
}

// slowScore ranges from 1 (healthy) to 100. The zero value is equivalent to 1.
type slowScore float64

// after returns the score after some time has passed. While slow, it grows exponentially with the doubling
// time double. Otherwise it falls linearly, from 100 to 1 within recovery.
func (s slowScore) after(passed time.Duration, slow bool, double, recovery time.Duration) slowScore {
	if slow {
		return min(100, max(1, s)*slowScore(math.Exp2(passed.Seconds()/double.Seconds())))
	}
	return max(1, s-slowScore(100*passed.Seconds()/recovery.Seconds()))
}
