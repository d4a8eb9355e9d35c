package store

// start marks a store as running. Its peers can vote immediately. Regions that regain their majority elect
// a leader after the election timeout.
func (m *sim) start(s *simStore) {
	s.running = true
	s.generation++
	s.startedAt = m.now()
	s.measuredAt, s.health = s.startedAt, health{}
	term := s.generation
	m.after(m.timing.RegionHeartbeat/reportSlices, func() { m.keepReporting(s, term) })
	m.handleReconnect(s)
}

// stop marks a store as stopped and drops its queued heartbeats.
func (m *sim) stop(s *simStore) {
	s.running = false
	for _, r := range s.queue {
		r.queued = r.queued && m.leaderStore(r) != s
	}
	s.queue = nil
	s.sending, s.receiving, s.applying = 0, 0, 0
	m.handleDisconnect(s)
}

// handleDisconnect is called when the other stores stop receiving messages from s. After the election timeout, each of
// its Regions elects a new leader or, without a majority, stops sending heartbeats.
func (m *sim) handleDisconnect(s *simStore) {
	at := m.now()
	s.lostAt = at
	m.after(m.timing.ElectionTimeout, func() { m.electOn(s.id) })
	m.after(m.timing.DownPeerAfter, func() {
		if s.lostAt.Equal(at) {
			m.reportPeersOn(s.id)
		}
	})
}

// handleReconnect is called when the other stores receive messages from a store again.
func (m *sim) handleReconnect(s *simStore) {
	m.after(m.timing.ElectionTimeout, func() { m.electOn(s.id) })
	// Leaders report to PD that the peers on this store respond again.
	m.after(m.timing.OperatorDelay, func() { m.reportPeersOn(s.id); m.startSnapshots() })
}

// electOn runs elections in all Regions and stale replicas that have a peer on store.
func (m *sim) electOn(store uint64) {
	for _, r := range m.regions {
		if peerOnStore(r.peers, store) >= 0 {
			m.elect(r)
		}
	}
	m.forEachStale(store, m.destroyIfRemoved)
	m.forEachStale(store, func(_ *simStore, old *region) { m.elect(old) })
}

// reportPeersOn queues heartbeats for all Regions with a peer on store, after that peer went down or
// recovered.
func (m *sim) reportPeersOn(store uint64) {
	for _, r := range m.regions {
		if peerOnStore(r.peers, store) >= 0 {
			m.queueHeartbeat(r)
		}
	}
}

// elect determines the leader of r. A leader with a majority stays. One without a majority steps down
// (TiKV's check-quorum); the Region then sends no heartbeats, and PD keeps its last view. Otherwise an
// eligible voter is elected, preferring Voter to IncomingVoter.
func (m *sim) elect(r *region) {
	if lead := r.leaderPeer(); lead != nil && m.hasQuorum(r, *lead) {
		m.catchUp(r)
		return
	}
	best := -1
	for i, n := m.rng.IntN(len(r.peers)), 0; n < len(r.peers); i, n = (i+1)%len(r.peers), n+1 {
		if (best < 0 || r.peers[i].role < r.peers[best].role) && m.canLead(r, r.peers[i]) {
			best = i
		}
	}
	if best < 0 {
		m.setLeader(r, 0)
		return
	}
	r.term++
	m.setLeader(r, r.peers[best].id)
	m.catchUp(r)
	m.after(m.timing.DownPeerAfter, func() { m.queueHeartbeat(r) })
	m.startSnapshots()
}

// scheduleElection schedules an election after a fault has changed the voters of r. If the heartbeat with that
// change is still queued, as on a busy machine, it waits one more election timeout.
func (m *sim) scheduleElection(r *region) {
	m.after(m.timing.ElectionTimeout, func() {
		if r.queued {
			m.after(m.timing.ElectionTimeout, func() { m.elect(r) })
			return
		}
		m.elect(r)
	})
	m.after(m.timing.DownPeerAfter, func() { m.queueHeartbeat(r) })
}

// canVote reports whether a peer has the log and can write to it.
func (m *sim) canVote(p peer) bool {
	s := m.stores[p.store]
	return !p.dead && !p.pending && (s == nil || !s.diskHangs)
}

// hasQuorum reports whether a majority of the voters can reach p and would follow it.
func (m *sim) hasQuorum(r *region, p peer) bool {
	s := m.stores[p.store]
	if s == nil || !s.running || p.dead || p.pending || m.replicaState(s, r.id) != r {
		return false
	}
	if r.forced {
		return p.id == r.leader
	}
	return hasMajority(r.peers, func(voter peer) bool {
		return m.canVote(voter) && m.canExchange(s, voter.store) && m.wouldFollow(voter.store, r)
	})
}

// canCommit reports whether r can commit, possibly after electing another leader.
func (m *sim) canCommit(r *region) bool {
	for _, p := range r.peers {
		if m.hasQuorum(r, p) {
			return true
		}
	}
	return false
}

// canLead reports whether p can be elected. It must be a voter in the incoming configuration, and on a
// simulated store, because only those have a heartbeat stream to PD.
func (m *sim) canLead(r *region, p peer) bool {
	return m.canVote(p) && inNewHalf(p.role) && m.hasQuorum(r, p)
}

// isResponsive reports whether p responds to its leader or, if there is none, whether p is alive.
func (m *sim) isResponsive(r *region, p peer) bool {
	if s := m.leaderStore(r); s != nil && s.running {
		return !p.dead && m.canExchange(s, p.store)
	}
	return !p.dead && m.isAlive(p.store)
}
