package store

import (
	"context"
	"fmt"
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// Orphan describes peers on a store ID that PD has no record of. Such peers remain when a store record is
// removed while Regions still refer to it.
type Orphan struct {
	Store uint64 // an unknown ID, or the ID of a stopped Tombstone store
	// Region selects one Region. Zero selects the first eligible Regions.
	Region uint64
	// Learner makes the orphan a learner instead of a voter.
	Learner bool
	// Replace makes the orphan replace a follower. Otherwise it is an additional peer.
	Replace bool
	// Alive means that the store's process is still running, so its peers vote.
	Alive bool
}

// AddOrphanPeers adds an orphan peer to count Regions that have a leader, and returns their IDs. PD learns of
// the peers from heartbeats.
func (f *Fleet) AddOrphanPeers(ctx context.Context, o Orphan, count int) ([]uint64, error) {
	if s, _ := f.Store(o.Store); o.Store == 0 || s.Running {
		return nil, fmt.Errorf("add orphan peers: %d is not the ID of an unknown or stopped store", o.Store)
	}

	var ids []uint64

	for range count {
		peerID, err := f.pd.allocID(ctx)
		if err != nil {
			return ids, err
		}

		var r *region

		f.withSim(func(m *sim) {
			r = m.findOrphanRegion(o)
			if r != nil {
				m.unknownStores[o.Store] = o.Alive
				m.addOrphan(r, o, peerID)
			}
		})

		if r == nil {
			return ids, fmt.Errorf("add orphan peers: only %d of %d Regions are suitable", len(ids), count)
		}

		ids = append(ids, r.id)
	}

	return ids, nil
}

// findOrphanRegion returns the first Region that can commit, is not in a joint state and has no peer on the
// orphan's store, or nil. A Region that already has an orphan must be selected explicitly, because a
// second dead voter may cost it its majority.
func (m *sim) findOrphanRegion(o Orphan) *region {
	for _, r := range m.sortedRegions() {
		meant := r.id == o.Region || o.Region == 0 && !slices.ContainsFunc(r.peers, m.isOrphan) && m.canCommit(r)
		hasRoom := peerOnStore(r.peers, o.Store) < 0 && (!o.Replace || m.findReplaceablePeer(r, o) >= 0)

		if meant && hasRoom && r.leader != 0 && !isJoint(r.peers) {
			return r
		}
	}

	return nil
}

func (m *sim) isOrphan(p peer) bool {
	_, ghost := m.unknownStores[p.store]
	return ghost
}

// findReplaceablePeer returns the index of a peer that the orphan can replace, or -1. That peer has the same role
// and is neither the leader nor an orphan.
func (m *sim) findReplaceablePeer(r *region, o Orphan) int {
	return slices.IndexFunc(r.peers, func(p peer) bool {
		return p.id != r.leader && !m.isOrphan(p) && p.role == o.role()
	})
}

func (o Orphan) role() metapb.PeerRole {
	if o.Learner {
		return metapb.PeerRole_Learner
	}
	return metapb.PeerRole_Voter
}

func (m *sim) addOrphan(r *region, o Orphan, peerID uint64) {
	next := slices.Clone(r.peers)
	orphan := peer{id: peerID, store: o.Store, role: o.role(), silentSince: m.now()}
	changes := uint64(1)
	if o.Replace {
		next[m.findReplaceablePeer(r, o)] = orphan
		changes++ // one more for the removal
	} else {
		next = append(next, orphan)
	}
	m.setPeers(r, next)
	r.confVer += changes
	m.queueHeartbeat(r)
	m.scheduleElection(r)
}
