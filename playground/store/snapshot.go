package store

import "time"

// snapshot is the copy of a region on its way to a new peer.
type snapshot struct {
	region, peer uint64
}

// sendSnapshot queues the snapshot a pending peer waits for.
func (m *sim) sendSnapshot(r *region, peerID uint64) {
	m.snapshots = append(m.snapshots, &snapshot{region: r.id, peer: peerID})
	m.startSnapshots()
}

// startSnapshots starts each waiting snapshot whose sender (the leader's store) and receiver are connected
// and have a free slot. It drops snapshots that are no longer needed.
func (m *sim) startSnapshots() {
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
		if r.peers[at].stuck || !m.startTransfer(s, r, r.peers[at]) {
			waiting = append(waiting, s)
		}
	}
	clear(m.snapshots[len(waiting):])
	m.snapshots = waiting
}

// startTransfer starts one snapshot if both stores can take it, and reports whether it did. The duration
// depends on the number of snapshots in flight at the start, which share the bandwidth.
func (m *sim) startTransfer(s *snapshot, r *region, p peer) bool {
	from, to := m.leaderStore(r), m.stores[p.store]
	if from == nil || to == nil || !from.canWrite() || !to.canWrite() || p.dead || !m.canExchange(from, p.store) {
		return false
	}
	if from.sending >= m.timing.SnapshotLimit || to.receiving >= m.timing.SnapshotLimit {
		return false
	}
	from.sending++
	to.receiving++
	rate := m.timing.SnapshotBandwidth / float64(max(from.sending, to.receiving))
	took := time.Duration(float64(r.size) / rate * float64(time.Second))
	fromTerm, toTerm := from.generation, to.generation
	m.after(took, func() {
		sent, received := from.running && from.generation == fromTerm, to.running && to.generation == toTerm
		if sent {
			from.sending--
			from.health.moved += r.size
		}
		if received {
			to.receiving--
			to.health.moved += r.size
		}
		if sent && received && from.canWrite() && to.canWrite() && reaches(from, to) {
			m.applySnapshot(s, to)
		} else {
			m.snapshots = append(m.snapshots, s) // interrupted; retry
		}
		m.startSnapshots()
	})
	return true
}

// applySnapshot ingests a received snapshot. The leader then reports that the peer is no longer pending.
func (m *sim) applySnapshot(s *snapshot, to *simStore) {
	to.applying++
	term := to.generation
	m.after(m.timing.OperatorDelay, func() {
		if to.running && to.generation == term {
			to.applying--
		}
		if !to.canWrite() || to.generation != term {
			m.snapshots = append(m.snapshots, s)
			m.startSnapshots()
			return
		}
		r := m.regions[s.region]
		if r == nil {
			return
		}
		if at := peerByID(r.peers, s.peer); at >= 0 && r.peers[at].store == to.id && !r.peers[at].stuck {
			r.peers[at].pending = false
			m.discardStale(to, r.id)
			m.queueHeartbeat(r)
		}
	})
}
