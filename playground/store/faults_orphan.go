package store

import (
	"context"
	"fmt"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// Orphan describes peers on a store id that PD has no record of, as they remain
// when a store's record was removed while regions still named it.
type Orphan struct {
	Count int    // regions
	Store uint64 // the unknown id
	// Region names one region instead of the first Count that qualify.
	Region uint64
	// Learner makes the orphan a learner instead of a voter.
	Learner bool
	// Replace puts the orphan in the place of a peer that does not lead;
	// otherwise it is one peer more than the region had.
	Replace bool
	// Alive says that the process behind the id still runs: the peers vote.
	Alive bool
	// Tombstone says that the id is that of a stopped store which PD calls Tombstone, as
	// when PD did not know of a region there.
	Tombstone bool
}

// OrphanPeers gives regions with a working leader an orphan peer each and
// returns their ids. PD learns of it from their heartbeats.
func (f *Fleet) OrphanPeers(ctx context.Context, o Orphan) ([]uint64, error) {
	if s, err := f.Store(o.Store); o.Store == 0 || err == nil && (s.Running || !o.Tombstone) {
		return nil, fmt.Errorf("make orphan peers: %d is no id of a store that is gone", o.Store)
	}

	if o.Region != 0 {
		o.Count = 1
	}

	var ids []uint64

	for range o.Count {
		peerID, err := f.pd.allocID(ctx)
		if err != nil {
			return ids, err
		}

		var r *region

		f.withSim(func(m *sim) {
			if r = m.orphanable(o); r != nil {
				m.ghosts[o.Store] = o.Alive
				m.addOrphan(r, o, peerID)
			}
		})

		if r == nil {
			return ids, fmt.Errorf("make orphan peers: only %d of %d Regions could take one", len(ids), o.Count)
		}

		ids = append(ids, r.id)
	}

	return ids, nil
}

// orphanable returns the first region that works, is in no joint state and has no peer on
// the orphans' store. A region that has an orphan already gets another only when
// it is named, for a second dead voter may cost it its majority.
func (m *sim) orphanable(o Orphan) *region {
	for _, r := range m.sorted() {
		meant := r.id == o.Region || o.Region == 0 && !m.hasOrphan(r) && m.canCommit(r)
		hasRoom := peerOnStore(r.peers, o.Store) < 0 && (!o.Replace || m.replaceable(r, o) >= 0)

		if meant && hasRoom && r.leader != 0 && !isJoint(r.peers) {
			return r
		}
	}

	return nil
}

func (m *sim) hasOrphan(r *region) bool {
	for _, p := range r.peers {
		if _, ghost := m.ghosts[p.store]; ghost {
			return true
		}
	}
	return false
}

// replaceable is the index of the peer an orphan takes the place of: one of the
// orphan's role that is no orphan itself and does not lead.
func (m *sim) replaceable(r *region, o Orphan) int {
	for i, p := range r.peers {
		_, ghost := m.ghosts[p.store]
		if p.id != r.leader && !ghost && p.role == o.role() {
			return i
		}
	}
	return -1
}

func (o Orphan) role() metapb.PeerRole {
	if o.Learner {
		return metapb.PeerRole_Learner
	}
	return metapb.PeerRole_Voter
}

func (m *sim) addOrphan(r *region, o Orphan, peerID uint64) {
	next := append([]peer(nil), r.peers...)
	orphan := peer{id: peerID, store: o.Store, role: o.role(), silentSince: m.now()}
	changes := uint64(1)
	if o.Replace {
		next[m.replaceable(r, o)] = orphan
		changes++ // a peer went
	} else {
		next = append(next, orphan)
	}
	m.setPeers(r, next)
	r.confVer += changes
	m.report(r)
	m.disturb(r)
}
