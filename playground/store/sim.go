package store

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"time"
)

// sim is the model: all stores, Regions and pending timers. It is not safe for concurrent use; Fleet
// guards it with a mutex.
type sim struct {
	now    func() time.Time
	wake   chan struct{} // signals that a timer became the next one
	timing Timing
	rng    *rand.Rand

	timers []timer // sorted by due time

	stores  map[uint64]*simStore
	regions map[uint64]*region
	// unknownStores contains the store IDs that PD has no record of. The value is true if the store is still
	// running and its peers vote.
	unknownStores map[uint64]bool
	// tombstones records when PD last reported each store ID as Tombstone.
	tombstones map[uint64]time.Time
	snapshots  []*snapshot // waiting for a free slot at both ends, in order
	clientLoad float64     // client load as a fraction of the capacity of all stores

	// fail terminates a store with the reason that TiKV would log. If it is nil, the store keeps running.
	fail func(s *simStore, reason string)
	// requestSplitIDs allocates IDs for new Regions without holding the model's lock, and then calls
	// sim.finishSplit. If it is nil, splits are dropped.
	requestSplitIDs func(order splitRequest)
}

// simStore is the state of one store in the model.
type simStore struct {
	id         uint64
	spec       Spec
	running    bool
	replaced   bool // a new store with an empty disk has its address
	startedAt  time.Time
	lostAt     time.Time // when the other stores last lost touch with it
	generation uint64    // counts starts, to invalidate the timers of earlier runs

	peers   int   // replicas here
	size    int64 // MiB in them
	ballast int64 // MiB that FillStore put here
	led     []*region
	cursor  int // index in led of the last periodic heartbeat
	// stale contains the stale replicas on this store, by Region ID. The value is the Region as the
	// replica last saw it, or nil if the replica has no data.
	stale map[uint64]*region

	queue  []*region     // to be reported now
	notify chan struct{} // signals the store's stream that queue has work

	sending, receiving, applying int

	// reconnectDelay is how long the store needs to reach a new PD leader; see SetReconnectDelay.
	reconnectDelay time.Duration

	lag       Lag
	published *gauges // the delayed counts in /metrics; nil before the first setLag

	health       health
	measuredAt   time.Time
	isOverloaded bool
	diskHangs    bool
	diskTimedOut bool // the process exited because its disk hung

	busy             bool
	ignoresOperators bool   // operators are ignored
	cutOff           bool   // reaches PD, but no other store
	ledBefore        int    // Regions that it led when it was cut off
	failure          string // makes every start fail with this message; see FailStart
	lastError        string
	failedStarts     int   // consecutive failed starts
	received         int64 // Raft messages; see metrics
	written          int64 // to its Raft log; see metrics
}

func newSim(t Timing, now func() time.Time) *sim {
	return &sim{
		now: now, wake: make(chan struct{}, 1), timing: t, rng: rand.New(rand.NewPCG(0, 0)),
		stores: map[uint64]*simStore{}, regions: map[uint64]*region{}, unknownStores: map[uint64]bool{},
		tombstones: map[uint64]time.Time{},
		clientLoad: initialClientLoad,
	}
}

func (m *sim) addStore(id uint64, spec Spec) *simStore {
	s := &simStore{id: id, spec: spec, notify: make(chan struct{}, 1), stale: map[uint64]*region{}}
	m.stores[id] = s
	return s
}

// addRegion puts a complete region into the model. A region without a leader
// gets one as soon as elections are held.
func (m *sim) addRegion(r *region) {
	r.ledAt = -1
	leader := r.leader
	r.leader = 0
	m.regions[r.id] = r
	m.account(r, 1)
	if leader != 0 {
		m.setLeader(r, leader)
	}
}

// dropRegion takes a region out, as a merge does with the source.
func (m *sim) dropRegion(r *region) {
	m.setLeader(r, 0)
	m.account(r, -1)
	delete(m.regions, r.id)
}

// account adds (sign 1) or subtracts (sign -1) a Region in the peer counts and sizes of its stores.
func (m *sim) account(r *region, sign int) {
	for _, p := range r.peers {
		if s := m.stores[p.store]; s != nil {
			s.peers += sign
			s.size += int64(sign) * r.size
		}
	}
}

// setPeers replaces a region's configuration, before its epoch grows.
func (m *sim) setPeers(r *region, peers []peer) {
	m.saveStaleReplicas(r)
	m.account(r, -1)
	r.peers = peers
	m.account(r, 1)
}

func (m *sim) resize(r *region, size int64) {
	m.account(r, -1)
	r.size = size
	m.account(r, 1)
}

// setLeader hands the leadership of r to a peer (0: to none) and reports it.
func (m *sim) setLeader(r *region, peerID uint64) {
	if old := m.leaderStore(r); old != nil && r.ledAt >= 0 {
		last := len(old.led) - 1
		old.led[r.ledAt] = old.led[last]
		old.led[r.ledAt].ledAt = r.ledAt
		old.led[last] = nil
		old.led = old.led[:last]
	}
	r.leader, r.ledAt, r.queued, r.forced = peerID, -1, false, false
	if peerID == 0 {
		return
	}
	r.leaderSince = m.now()
	if s := m.leaderStore(r); s != nil {
		r.ledAt = len(s.led)
		s.led = append(s.led, r)
	}
	m.queueHeartbeat(r)
}

func (m *sim) leaderStore(r *region) *simStore {
	if p := r.leaderPeer(); p != nil {
		return m.stores[p.store]
	}
	return nil
}

// queueHeartbeat queues a heartbeat of r at its leader's store.
func (m *sim) queueHeartbeat(r *region) {
	s := m.leaderStore(r)
	if s == nil || !s.running || r.queued {
		return
	}
	r.queued = true
	s.queue = append(s.queue, r)
	signal(s.notify)
}

// signal sends a non-blocking notification on a buffered channel.
func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// takeHeartbeats removes up to n regions from a store's heartbeat queue, leaving out those
// that it no longer leads.
func (m *sim) takeHeartbeats(s *simStore, n int) []*region {
	var out []*region
	for len(s.queue) > 0 && len(out) < n {
		r := s.queue[0]
		s.queue[0] = nil
		s.queue = s.queue[1:]
		if m.leaderStore(r) != s {
			continue // merged away, or queued again at its new leader
		}
		r.queued = false
		out = append(out, r)
	}
	if len(s.queue) == 0 {
		s.queue = nil
	}
	return out
}

// reportSlices is the number of batches per Region heartbeat interval, which spreads the heartbeats of a
// store over time.
const reportSlices = 32

// reportNext queues heartbeats for the next 1/parts of the Regions that s leads.
func (m *sim) reportNext(s *simStore, parts int) {
	for range (len(s.led) + parts - 1) / parts {
		s.cursor = (s.cursor + 1) % len(s.led)
		m.queueHeartbeat(s.led[s.cursor])
	}
}

// keepReporting queues periodic Region heartbeats until the store stops.
func (m *sim) keepReporting(s *simStore, term uint64) {
	if !s.running || s.generation != term {
		return
	}
	m.reportNext(s, reportSlices)
	m.after(m.timing.RegionHeartbeat/reportSlices, func() { m.keepReporting(s, term) })
}

// sortedRegions returns the regions in key order.
func (m *sim) sortedRegions() []*region {
	return slices.SortedFunc(maps.Values(m.regions), func(a, b *region) int { return bytes.Compare(a.start, b.start) })
}

// isAlive reports whether a store, which may be unknown to PD, is running.
func (m *sim) isAlive(store uint64) bool {
	if s := m.stores[store]; s != nil {
		return s.running
	}
	return m.unknownStores[store]
}
