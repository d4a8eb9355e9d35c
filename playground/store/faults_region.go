package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// LoseMajority destroys peers of up to count Regions until they cannot commit, and returns the Region IDs.
// All stores keep running, and the peer on the given store survives. After the election timeout these
// Regions stop sending heartbeats, and PD keeps its last view of them.
func (f *Fleet) LoseMajority(store uint64, count int) ([]uint64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	var ids []uint64

	for _, r := range f.sim.sortedRegions() {
		if len(ids) >= count || peerOnStore(r.peers, store) < 0 || !f.sim.canCommit(r) {
			continue
		}

		for i := range r.peers {
			if p := &r.peers[i]; f.sim.canCommit(r) && p.store != store && p.role != metapb.PeerRole_Learner {
				p.dead, p.silentSince = true, f.sim.now()
			}
		}

		f.sim.scheduleElection(r)
		ids = append(ids, r.id)
	}

	if len(ids) == 0 {
		return nil, errors.New("destroy majority: no matching Region has a majority")
	}

	return ids, nil
}

// MakePeerPending makes the peer of a region on a store fall so far behind that it
// needs a snapshot, which never arrives. Its vote is lost meanwhile.
func (f *Fleet) MakePeerPending(region, store uint64) error {
	return f.onPeer(region, store, func(p *peer) { p.pending, p.stuck = true, true })
}

// MakePeerDown makes one peer unresponsive while its store keeps running. The leader reports it as down
// immediately.
func (f *Fleet) MakePeerDown(region, store uint64) error {
	return f.onPeer(region, store, func(p *peer) {
		p.dead, p.silentSince = true, time.Now().Add(-f.sim.timing.DownPeerAfter)
	})
}

func (f *Fleet) onPeer(regionID, store uint64, change func(*peer)) error {
	return f.onRegion(regionID, func(m *sim, r *region) error {
		at := peerOnStore(r.peers, store)
		if at < 0 {
			return fmt.Errorf("find peer of Region %d on store %d: no such peer", regionID, store)
		}

		change(&r.peers[at])
		m.scheduleElection(r)
		return nil
	})
}

// onRegion changes one region under the lock and reports it to PD.
func (f *Fleet) onRegion(id uint64, change func(*sim, *region) error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := f.sim.regions[id]
	if r == nil {
		return fmt.Errorf("find Region %d: the playground has no such Region", id)
	}
	if err := change(f.sim, r); err != nil {
		return err
	}
	f.sim.queueHeartbeat(r)
	return nil
}

// ResizeRegion sets the size of a region in MiB, here and in all its peers.
func (f *Fleet) ResizeRegion(id uint64, mib int64) error {
	return f.onRegion(id, func(m *sim, r *region) error {
		m.resize(r, mib)
		return nil
	})
}

// HealRegion clears the faults of one Region: dead and pending peers recover, and the Region may leave its
// joint state. Orphan peers remain.
func (f *Fleet) HealRegion(id uint64) error {
	return f.onRegion(id, func(m *sim, r *region) error {
		for i := range r.peers {
			p := &r.peers[i]
			if p.stuck {
				p.pending = false
			}
			p.dead, p.stuck = false, false
		}
		r.jointStuck = false
		m.scheduleElection(r)
		return nil
	})
}

// HoldJointState puts a Region into a joint state in which one voter is being replaced by a new peer. PD's
// requests to leave that state are dropped until HealRegion is called.
func (f *Fleet) HoldJointState(ctx context.Context, id uint64) error {
	peerID, err := f.pd.allocID(ctx)
	if err != nil {
		return err
	}
	return f.onRegion(id, func(m *sim, r *region) error {
		var target *simStore
		for _, s := range m.stores {
			if s.running && s.spec.Engine == TiKV && peerOnStore(r.peers, s.id) < 0 {
				target = s
			}
		}

		if target == nil || !m.canCommit(r) || isJoint(r.peers) {
			return fmt.Errorf("hold Region %d in a joint state: it needs a majority, and a running TiKV store that has no peer of the Region", id)
		}
		next := slices.Clone(r.peers)
		if at := m.findReplaceablePeer(r, Orphan{}); at >= 0 {
			next[at].role = metapb.PeerRole_DemotingVoter
		}
		m.setPeers(r, append(next, peer{id: peerID, store: target.id, role: metapb.PeerRole_IncomingVoter}))
		r.confVer += 3 // the learner's addition, and two changes on entering
		r.jointStuck = true
		return nil
	})
}
