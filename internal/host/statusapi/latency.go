package statusapi

import (
	"context"
	"time"

	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
)

// TiKV sends a probe through its Raft thread and its disk at least twice a second, also if it has no Regions
// (raftstore/src/store/worker/pd.rs, 5.2 to 8.5). From 7.6 on, PD reports the mean of the same probes.
const (
	probeSecondsMetric = `tikv_raftstore_inspect_duration_seconds_sum{type="all"}`
	probeCountMetric   = `tikv_raftstore_inspect_duration_seconds_count{type="all"}`
)

const (
	// meterInterval is the least time between two requests to a store. One thread serves the port, and the metrics have megabytes.
	meterInterval = 15 * time.Second
	// meterTimeout bounds the requests, because their caller also follows the migration.
	meterTimeout = 5 * time.Second
)

// probeTotals are the number and the duration of the probes since the start of a process.
type probeTotals struct{ count, seconds float64 }

// A Meter measures the write latency of the TiKV stores for which PD has none. The zero value is ready to use. It is not
// safe for concurrent use.
type Meter struct {
	readAt time.Time
	// samples has the latest totals of each store, at most two.
	samples   map[cluster.StoreID][]probeTotals
	latencies map[cluster.StoreID]*time.Duration
}

// Fill sets the missing WriteLatency of the live TiKV stores in snap to the mean of about 30 seconds. It stays nil until a
// store was read twice, if the latest request has failed, or if the store reports itself as slow.
func (m *Meter) Fill(ctx context.Context, c Client, snap *cluster.Snapshot, now time.Time) {
	stores := cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool {
		return s.WriteLatency == nil && s.Engine() == cluster.TiKV && s.Live(snap.ReadAt) && !s.Slow()
	})

	if now.Sub(m.readAt) >= meterInterval {
		m.readAt = now
		m.read(ctx, c, stores)
	}

	for _, s := range stores {
		s.WriteLatency = m.latencies[s.ID]
	}
}

func (m *Meter) read(ctx context.Context, c Client, stores []*cluster.Store) {
	ctx, cancel := context.WithTimeout(ctx, meterTimeout)
	defer cancel()

	totals := parallel.Map(stores, func(s *cluster.Store) probeTotals {
		metrics, err := c.readMetrics(ctx, s.StatusAddress, probeCountMetric, probeSecondsMetric)
		if err != nil {
			return probeTotals{}
		}

		return probeTotals{metrics[probeCountMetric], metrics[probeSecondsMetric]}
	})

	before := m.samples
	m.samples, m.latencies = map[cluster.StoreID][]probeTotals{}, map[cluster.StoreID]*time.Duration{}

	for i, s := range stores {
		earlier, latest := before[s.ID], totals[i]

		switch n := len(earlier); {
		case latest.seconds == 0:
			m.samples[s.ID] = earlier
		case n > 0 && latest == earlier[n-1]: // no probe has ended
			m.samples[s.ID], m.latencies[s.ID] = earlier, new(meterInterval)
		case n == 0 || latest.count <= earlier[n-1].count || latest.seconds < earlier[n-1].seconds: // it has restarted
			m.samples[s.ID] = []probeTotals{latest}
		default:
			m.samples[s.ID] = []probeTotals{earlier[n-1], latest}
			mean := (latest.seconds - earlier[0].seconds) / (latest.count - earlier[0].count)
			m.latencies[s.ID] = new(time.Duration(mean * float64(time.Second)))
		}
	}
}
