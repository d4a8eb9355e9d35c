package store

import (
	"errors"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// reaches reports whether the network connects two stores, regardless of whether they are running.
func reaches(a, b *simStore) bool { return a == b || !a.cutOff && !b.cutOff }

// isIgnoring reports whether s drops messages to id. Once TiKV has resolved a store as Tombstone, it does so
// until it restarts, even if the store's record changes.
func (m *sim) isIgnoring(s *simStore, id uint64) bool { return m.tombstones[id].After(s.startedAt) }

// canExchange reports whether s and the store id exchange Raft messages in both directions.
func (m *sim) canExchange(s *simStore, id uint64) bool {
	other := m.stores[id]
	switch {
	case !s.running || !m.isAlive(id):
		return false
	case other == nil: // a running store that PD has no record of
		return !s.cutOff
	case other == s:
		return true
	}
	return reaches(s, other) && !m.isIgnoring(s, id) && !m.isIgnoring(other, s.id)
}

// recordTombstones records the Tombstone stores that are stopped or partitioned. TiKV resolves a store only
// when it reconnects, so a Tombstone store that keeps running keeps its connections.
func (m *sim) recordTombstones(tombstones []uint64) {
	for _, id := range tombstones {
		if s := m.stores[id]; s != nil && (!s.running || s.cutOff) {
			m.tombstones[id] = m.now()
		}
	}
}

// pollTombstones polls PD for Tombstone stores until the fleet closes.
func (f *Fleet) pollTombstones() {
	for sleep(f.ctx, f.sim.timing.StoreHeartbeat) == nil {
		stores, err := f.pd.allStores(f.ctx)
		if err != nil {
			continue // retry in the next interval
		}
		var tombstones []uint64
		for _, s := range stores {
			if s.GetState() == metapb.StoreState_Tombstone {
				tombstones = append(tombstones, s.GetId())
			}
		}
		f.withSim(func(m *sim) { m.recordTombstones(tombstones) })
	}
}

// staleLeaderTime is how long a partitioned store keeps reporting its former leaders. They commit nothing during
// that time.
const staleLeaderTime = 40 * time.Second

// reportedLeaders returns the leader count that a store reports in its metrics.
func (m *sim) reportedLeaders(s *simStore) int {
	cutFor := time.Duration(float64(m.now().Sub(s.lostAt)) * m.timing.Speed)
	if s.cutOff && cutFor < staleLeaderTime {
		return max(len(s.led), s.ledBefore)
	}
	return len(s.led)
}

// setPartitioned partitions a store from the others, or reconnects it.
func (m *sim) setPartitioned(s *simStore, off bool) {
	if s.cutOff == off {
		return
	}
	s.cutOff, s.ledBefore = off, len(s.led)
	if off {
		m.handleDisconnect(s)
	} else {
		m.handleReconnect(s)
	}
}

// CutOff partitions a store from the other stores, or reconnects it. The store can still reach PD, so PD
// considers it healthy.
func (f *Fleet) CutOff(id uint64, off bool) error {
	return f.withStore(id, func(s *simStore) { f.sim.setPartitioned(s, off) })
}

// SetReconnectDelay sets how long a store needs to reach PD's leader after each change of the leader. Until
// then it sends no heartbeats, but it serves and votes. A real TiKV waits for its calls to the old leader to
// time out, which took 10 seconds and more when the disk of that leader froze (8.5.7). The delay is not
// scaled by Timing.Speed, and also applies to the latest change. 0 clears the fault.
func (f *Fleet) SetReconnectDelay(id uint64, delay time.Duration) error {
	return f.withStore(id, func(s *simStore) { s.reconnectDelay = delay })
}

var errLeaderNotReached = errors.New("has not reached the new PD leader yet")

// hasReached reports whether the reconnect delay of the store has passed since t became PD's leader.
func (p *process) hasReached(t leaderConn) (reached bool) {
	p.fleet.withSim(func(*sim) { reached = time.Since(t.foundAt) >= p.store.reconnectDelay })

	return reached
}
