package store

import "time"

// Lag is how far the two views of a store's Regions trail its actual state. The views are independent, so
// they can contradict each other. The durations are not scaled by Timing.Speed. The zero value is no lag.
type Lag struct {
	// Metrics is the age of the Region and leader counts in /metrics. TiKV refreshes these gauges about
	// every ten seconds.
	Metrics time.Duration
	// Heartbeats is how long the store holds back Region heartbeats, from which PD derives its counts.
	Heartbeats time.Duration
}

// gauges are the Region counts that a store publishes in /metrics.
type gauges struct{ replicas, leaders int }

// gaugeInterval is the time between two samples of the gauges of a lagging store.
const gaugeInterval = time.Second

// SetLag sets the lag of a store. The lag survives restarts.
func (f *Fleet) SetLag(id uint64, lag Lag) error {
	return f.withStore(id, func(s *simStore) { f.sim.setLag(s, lag) })
}

func (m *sim) setLag(s *simStore, lag Lag) {
	s.lag = lag

	if s.published == nil {
		s.published = new(m.currentGauges(s))
		m.sampleGauges(s)
	}
}

// sampleGauges samples the gauges of s periodically, and publishes each sample after the lag.
func (m *sim) sampleGauges(s *simStore) {
	sample := m.currentGauges(s)

	m.after(s.lag.Metrics, func() { s.published = &sample })
	m.after(gaugeInterval, func() { m.sampleGauges(s) })
}

func (m *sim) currentGauges(s *simStore) gauges {
	replicas, _ := m.diskUsage(s)

	return gauges{replicas: replicas, leaders: m.reportedLeaders(s)}
}

// publishedGauges returns the counts that /metrics shows now.
func (m *sim) publishedGauges(s *simStore) gauges {
	if s.lag.Metrics == 0 {
		return m.currentGauges(s)
	}

	return *s.published
}
