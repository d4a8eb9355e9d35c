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

// pumpSnapshots starts each waiting snapshot whose sender (the leader's store) and receiver are connected
// and have a free slot. It drops snapshots that are no longer needed.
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

// transfer starts one snapshot if both stores can take it, and reports whether it did. The duration
// depends on the number of snapshots in flight at the start, which share the bandwidth.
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
			m.snapshots = append(m.snapshots, s) // interrupted; retry
		}
		m.pumpSnapshots()
	})
	return true
}

// apply ingests a received snapshot. The leader then reports that the peer is no longer pending.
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
