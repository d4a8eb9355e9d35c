package store

import (
	"context"
	"fmt"
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// Orphan describes peers on a store id that PD has no record of, as they remain
// when a store's record was removed while regions still named it.
type Orphan struct {
	Store uint64 // the unknown id, or that of a stopped store which PD calls Tombstone
	// Region names one region instead of the first that qualify.
	Region uint64
	// Learner makes the orphan a learner instead of a voter.
	Learner bool
	// Replace puts the orphan in the place of a peer that does not lead;
	// otherwise it is one peer more than the region had.
	Replace bool
	// Alive says that the process behind the id still runs: the peers vote.
	Alive bool
}

// OrphanPeers gives regions with a working leader an orphan peer each and
// returns their ids. PD learns of it from their heartbeats.
func (f *Fleet) OrphanPeers(ctx context.Context, o Orphan, count int) ([]uint64, error) {
	if s, _ := f.Store(o.Store); o.Store == 0 || s.Running {
		return nil, fmt.Errorf("make orphan peers: %d is no id of a store that is gone", o.Store)
	}

	var ids []uint64

	for range count {
		peerID, err := f.pd.allocID(ctx)
		if err != nil {
			return ids, err
		}

		var r *region

		f.withSim(func(m *sim) {
			r = m.orphanable(o)
			if r != nil {
				m.ghosts[o.Store] = o.Alive
				m.addOrphan(r, o, peerID)
			}
		})

		if r == nil {
			return ids, fmt.Errorf("make orphan peers: only %d of %d Regions could take one", len(ids), count)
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
		meant := r.id == o.Region || o.Region == 0 && !slices.ContainsFunc(r.peers, m.isOrphan) && m.canCommit(r)
		hasRoom := peerOnStore(r.peers, o.Store) < 0 && (!o.Replace || m.replaceable(r, o) >= 0)

		if meant && hasRoom && r.leader != 0 && !isJoint(r.peers) {
			return r
		}
	}

	return nil
}

func (m *sim) isOrphan(p peer) bool {
	_, ghost := m.ghosts[p.store]
	return ghost
}

// replaceable is the index of the peer an orphan takes the place of: one of the
// orphan's role that is no orphan itself and does not lead.
func (m *sim) replaceable(r *region, o Orphan) int {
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
