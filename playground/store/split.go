package store

import (
	"bytes"
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
)

// splitRequest is a split that is waiting for new Region IDs from PD.
type splitRequest struct {
	region *metapb.Region // as it was when the split was ordered
	leader *metapb.Peer
	keys   [][]byte
}

// beginSplit begins a split at PD's keys, or in the middle when PD leaves the
// place to the store (policies SCAN and APPROXIMATE).
func (m *sim) beginSplit(r *region, order *pdpb.SplitRegion) {
	keys := order.GetKeys()
	if order.GetPolicy() != pdpb.CheckPolicy_USEKEY {
		keys = [][]byte{keyBetween(r.start, r.end)}
	}
	keys = insideKeys(r, keys)
	if len(keys) == 0 || m.requestSplitIDs == nil {
		return
	}
	r.proposing = true // until the ids are here
	m.requestSplitIDs(splitRequest{region: r.meta(), leader: r.leaderPeer().meta(), keys: keys})
}

// insideKeys returns the keys strictly inside r, sorted and without duplicates.
func insideKeys(r *region, keys [][]byte) [][]byte {
	var inside [][]byte
	for _, k := range keys {
		if bytes.Compare(k, r.start) > 0 && (len(r.end) == 0 || bytes.Compare(k, r.end) < 0) {
			inside = append(inside, k)
		}
	}

	slices.SortFunc(inside, bytes.Compare)

	return slices.CompactFunc(inside, bytes.Equal)
}

// finishSplit applies a split whose ids have arrived; no ids mean that PD
// refused. The original region keeps the right end (TiKV's
// right-derive-when-split), each new one has the same stores and leader store,
// and all get the same, higher version.
func (m *sim) finishSplit(order splitRequest, ids []*pdpb.SplitID) {
	r := m.regions[order.region.GetId()]
	if r == nil {
		return
	}
	r.proposing = false
	if len(ids) != len(order.keys) || !r.hasEpoch(order.region.GetRegionEpoch()) || r.leader != order.leader.GetId() || !m.hasQuorum(r, *r.leaderPeer()) {
		return
	}
	m.saveStaleReplicas(r)
	r.version += uint64(len(ids))
	part := r.size / int64(len(ids)+1)
	for i, id := range ids {
		m.splitOffLeft(r, order.keys[i], part, id)
	}
	m.resize(r, r.size-part*int64(len(ids)))
	m.queueHeartbeat(r)
}

// splitOffLeft splits the range before key off r into a new Region.
func (m *sim) splitOffLeft(r *region, key []byte, size int64, id *pdpb.SplitID) {
	left := &region{
		id: id.GetNewRegionId(), start: r.start, end: key, version: r.version, confVer: r.confVer,
		term: r.term, size: size,
	}
	for i, p := range r.peers {
		p.id = id.GetNewPeerIds()[i]
		left.peers = append(left.peers, p)
		if r.peers[i].id == r.leader {
			left.leader = p.id
		}
		if s := m.stores[p.store]; s != nil && m.replicaState(s, r.id) != r {
			s.stale[left.id] = nil // its replica of r still has both parts
		}
	}
	r.start = key
	m.addRegion(left)
	for _, p := range left.peers {
		if p.pending {
			m.sendSnapshot(left, p.id)
		}
	}
}
