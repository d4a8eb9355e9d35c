package store

import "time"

// snapshot is the copy of a region on its way to a new peer.
type snapshot struct {
	region, peer uint64
}

// sendSnapshot queues the snapshot a pending peer waits for.
func (m *sim) sendSnapshot(r *region, peerID uint64) {
	m.snapshots = append(m.snapshots, &snapshot{region: r.id, peer: peerID})
	m.pumpSnapshots()
}

// pumpSnapshots starts every waiting snapshot whose sender (the leader's store)
// and receiver talk to each other and have a free slot. Those that have no purpose any
// more, because the peer was removed, are dropped.
func (m *sim) pumpSnapshots() {
	waiting := m.snapshots[:0]
	for _, s := range m.snapshots {
		r := m.regions[s.region]
		if r == nil {
			continue
		}
		at := peerByID(r.peers, s.peer)
		if at < 0 || !r.peers[at].pending {
			continue
		}
		if r.peers[at].stuck || !m.transfer(s, r, r.peers[at]) {
			waiting = append(waiting, s)
		}
	}
	clear(m.snapshots[len(waiting):])
	m.snapshots = waiting
}

// transfer starts one snapshot if both ends can take it. The bandwidth of a
// store is shared by what is in flight there when the snapshot starts.
func (m *sim) transfer(s *snapshot, r *region, p peer) bool {
	from, to := m.leaderStore(r), m.stores[p.store]
	if from == nil || to == nil || !from.works() || !to.works() || p.dead || !m.talk(from, p.store) {
		return false
	}
	if from.sending >= m.timing.SnapshotLimit || to.receiving >= m.timing.SnapshotLimit {
		return false
	}
	from.sending++
	to.receiving++
	rate := m.timing.SnapshotBandwidth / float64(max(from.sending, to.receiving))
	took := time.Duration(float64(r.size) / rate * float64(time.Second))
	fromTerm, toTerm := from.term, to.term
	m.after(took, func() {
		sent, received := from.running && from.term == fromTerm, to.running && to.term == toTerm
		if sent {
			from.sending--
			from.health.moved += r.size
		}
		if received {
			to.receiving--
			to.health.moved += r.size
		}
		if sent && received && from.works() && to.works() && reaches(from, to) {
			m.apply(s, to)
		} else {
			m.snapshots = append(m.snapshots, s) // interrupted: begin again
		}
		m.pumpSnapshots()
	})
	return true
}

// apply ingests an arrived snapshot; then the peer is a full replica, and the
// leader tells PD that it is no longer pending.
func (m *sim) apply(s *snapshot, to *member) {
	to.applying++
	term := to.term
	m.after(m.timing.OperatorDelay, func() {
		if to.running && to.term == term {
			to.applying--
		}
		if !to.works() || to.term != term {
			m.snapshots = append(m.snapshots, s)
			m.pumpSnapshots()
			return
		}
		r := m.regions[s.region]
		if r == nil {
			return
		}
		if at := peerByID(r.peers, s.peer); at >= 0 && r.peers[at].store == to.id && !r.peers[at].stuck {
			r.peers[at].pending = false
			m.discard(to, r.id)
			m.report(r)
		}
	})
}
