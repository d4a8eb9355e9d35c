package store

import "slices"

// This file models stale replicas. A store that is stopped or partitioned keeps its replicas with their
// old configuration and epoch. When a stale replica reaches a peer with a newer configuration, it catches
// up or, if it was removed, is destroyed. Otherwise stale replicas can form a majority of the old
// configuration and elect a second leader.

// known returns the state of a Region as seen by the replica on s, or nil if that replica has no data.
func (m *sim) known(s *member, id uint64) *region {
	if old, outdated := s.outdated[id]; outdated {
		return old
	}
	return m.regions[id]
}

// follows reports whether the replica on store is no newer than r, and thus would vote for and follow a
// candidate of r.
func (m *sim) follows(store uint64, r *region) bool {
	if m.regions[r.id] == r {
		return true
	}
	s := m.stores[store]
	if s == nil {
		return false
	}
	old := s.outdated[r.id]
	return old != nil && old.confVer <= r.confVer && old.version <= r.version
}

// leaveBehind must be called before the configuration or range of r changes. It saves the current state
// for replicas that will miss the change.
func (m *sim) leaveBehind(r *region) {
	var old *region
	for _, p := range r.peers {
		s := m.stores[p.store]
		if s == nil || m.responds(r, p) {
			continue
		}
		if _, outdated := s.outdated[r.id]; outdated {
			continue
		}
		if old == nil {
			old = &region{
				id: r.id, start: r.start, end: r.end, version: r.version, confVer: r.confVer, term: r.term,
				peers: slices.Clone(r.peers), size: r.size, ledAt: -1,
			}
		}
		if p.dead || p.pending {
			s.outdated[r.id] = nil
		} else {
			s.outdated[r.id] = old
		}
	}
}

// catchUp updates the stale replicas that the leader of r can reach.
func (m *sim) catchUp(r *region) {
	if m.regions[r.id] != r {
		return // a stale leader does not update other stale replicas
	}
	for _, p := range r.peers {
		if s := m.stores[p.store]; s != nil && len(s.outdated) > 0 && m.responds(r, p) {
			m.discard(s, r.id)
		}
	}
}

// tell destroys the stale replica on s if it can reach a peer with a newer configuration that excludes it.
// This also applies to a stale leader, because any message reveals its epoch.
func (m *sim) tell(s *member, old *region) {
	for _, p := range old.peers {
		other := m.stores[p.store]
		if other == nil || m.follows(p.store, old) || !m.talk(s, p.store) {
			continue
		}
		newer := m.known(other, old.id)
		if newer == nil && m.regions[old.id] == nil || newer != nil && peerOnStore(newer.peers, s.id) < 0 {
			m.discard(s, old.id)
			return
		}
	}
}

// discard deletes the stale state of a Region on s.
func (m *sim) discard(s *member, id uint64) {
	old := s.outdated[id]
	delete(s.outdated, id)
	if old != nil && m.leaderStore(old) == s {
		m.lead(old, 0)
	}
}

// eachOld calls fn for every stale replica whose configuration has a peer on store.
func (m *sim) eachOld(store uint64, fn func(*member, *region)) {
	for _, s := range m.stores {
		for _, old := range s.outdated {
			if old != nil && peerOnStore(old.peers, store) >= 0 {
				fn(s, old)
			}
		}
	}
}

// retire removes a Region from the model. Its surviving replicas become stale.
func (m *sim) retire(r *region) {
	for _, p := range r.peers {
		if s := m.stores[p.store]; s != nil && m.known(s, r.id) == r && !p.dead && !p.pending {
			s.outdated[r.id] = r
		}
	}
	m.dropRegion(r)
}

// held returns the number and size of the replicas on a store's disk, including stale replicas that were
// removed from their Region.
func (m *sim) held(s *member) (replicas int, mib int64) {
	replicas, mib = s.peers, s.size
	for id, old := range s.outdated {
		if now := m.regions[id]; old != nil && (now == nil || peerOnStore(now.peers, s.id) < 0) {
			replicas++
			mib += old.size
		}
	}
	return replicas, mib
}
