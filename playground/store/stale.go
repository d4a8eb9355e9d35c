package store

import "slices"

// This file models stale replicas. A store that is stopped or partitioned keeps its replicas with their
// old configuration and epoch. When a stale replica reaches a peer with a newer configuration, it catches
// up or, if it was removed, is destroyed. Otherwise stale replicas can form a majority of the old
// configuration and elect a second leader.

// replicaState returns the state of a Region as seen by the replica on s, or nil if that replica has no data.
func (m *sim) replicaState(s *simStore, id uint64) *region {
	if old, isStale := s.stale[id]; isStale {
		return old
	}
	return m.regions[id]
}

// wouldFollow reports whether the replica on store is no newer than r, and thus would vote for and follow a
// candidate of r.
func (m *sim) wouldFollow(store uint64, r *region) bool {
	if m.regions[r.id] == r {
		return true
	}
	s := m.stores[store]
	if s == nil {
		return false
	}
	old := s.stale[r.id]
	return old != nil && old.confVer <= r.confVer && old.version <= r.version
}

// saveStaleReplicas must be called before the configuration or range of r changes. It saves the current state
// for replicas that will miss the change.
func (m *sim) saveStaleReplicas(r *region) {
	var old *region
	for _, p := range r.peers {
		s := m.stores[p.store]
		if s == nil || m.isResponsive(r, p) {
			continue
		}
		if _, isStale := s.stale[r.id]; isStale {
			continue
		}
		if old == nil {
			old = &region{
				id: r.id, start: r.start, end: r.end, version: r.version, confVer: r.confVer, term: r.term,
				peers: slices.Clone(r.peers), size: r.size, ledAt: -1,
			}
		}
		if p.dead || p.pending {
			s.stale[r.id] = nil
		} else {
			s.stale[r.id] = old
		}
	}
}

// catchUp updates the stale replicas that the leader of r can reach.
func (m *sim) catchUp(r *region) {
	if m.regions[r.id] != r {
		return // a stale leader does not update other stale replicas
	}
	for _, p := range r.peers {
		if s := m.stores[p.store]; s != nil && len(s.stale) > 0 && m.isResponsive(r, p) {
			m.discardStale(s, r.id)
		}
	}
}

// destroyIfRemoved destroys the stale replica on s if it can reach a peer with a newer configuration that excludes it.
// This also applies to a stale leader, because any message reveals its epoch.
func (m *sim) destroyIfRemoved(s *simStore, old *region) {
	for _, p := range old.peers {
		other := m.stores[p.store]
		if other == nil || m.wouldFollow(p.store, old) || !m.canExchange(s, p.store) {
			continue
		}
		newer := m.replicaState(other, old.id)
		if newer == nil && m.regions[old.id] == nil || newer != nil && peerOnStore(newer.peers, s.id) < 0 {
			m.discardStale(s, old.id)
			return
		}
	}
}

// discardStale deletes the stale state of a Region on s.
func (m *sim) discardStale(s *simStore, id uint64) {
	old := s.stale[id]
	delete(s.stale, id)
	if old != nil && m.leaderStore(old) == s {
		m.setLeader(old, 0)
	}
}

// forEachStale calls fn for every stale replica whose configuration has a peer on store.
func (m *sim) forEachStale(store uint64, fn func(*simStore, *region)) {
	for _, s := range m.stores {
		for _, old := range s.stale {
			if old != nil && peerOnStore(old.peers, store) >= 0 {
				fn(s, old)
			}
		}
	}
}

// retire removes a Region from the model. Its surviving replicas become stale.
func (m *sim) retire(r *region) {
	for _, p := range r.peers {
		if s := m.stores[p.store]; s != nil && m.replicaState(s, r.id) == r && !p.dead && !p.pending {
			s.stale[r.id] = r
		}
	}
	m.dropRegion(r)
}

// diskUsage returns the number and size of the replicas on a store's disk, including stale replicas that were
// removed from their Region.
func (m *sim) diskUsage(s *simStore) (replicas int, mib int64) {
	replicas, mib = s.peers, s.size
	for id, old := range s.stale {
		if now := m.regions[id]; old != nil && (now == nil || peerOnStore(now.peers, s.id) < 0) {
			replicas++
			mib += old.size
		}
	}
	return replicas, mib
}
