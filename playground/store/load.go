package store

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikv/pd/pkg/codec"
)

// span is the key range of an initial Region and whether it has a TiFlash replica.
type span struct {
	start, end []byte
	flash      bool
}

// keyRange is the range of one TiFlash placement rule.
type keyRange struct {
	table      int64
	start, end []byte
}

// tables is the maximum number of simulated tables. The first quarter of them have TiFlash replicas.
const tables = 8

// rowsPerRegion spaces the row keys at which a table's regions meet.
const rowsPerRegion = 1_000_000

// keyspaceEdges are the boundaries of the default keyspace, raw and transactional
// (PD's pkg/keyspace MakeRegionBound). PD splits there a few seconds after the
// cluster's bootstrap; a cluster that has aged a little has these regions.
var keyspaceEdges = [][]byte{
	codec.EncodeBytes([]byte("r\x00\x00\x00")), codec.EncodeBytes([]byte("r\x00\x00\x01")),
	codec.EncodeBytes([]byte("x\x00\x00\x00")), codec.EncodeBytes([]byte("x\x00\x00\x01")),
}

// minRegionsForKeyspace is the minimum Region count at which the layout includes the keyspace boundaries. Smaller
// layouts contain only tables, so small tests get predictable counts until PD splits.
const minRegionsForKeyspace = 16

// layout divides the key space as TiDB and PD would: regions at the edges of the
// default keyspace, one region before all tables, and for each table one for its
// indexes and the others for its rows. Placement rules and keyspaces begin and
// end at region boundaries, so PD has nothing to split.
func layout(regions int, flash bool) (spans []span, rules []keyRange) {
	var before, behind [][]byte
	if regions >= minRegionsForKeyspace {
		before, behind = keyspaceEdges[:2], keyspaceEdges[2:]
	}
	spans = append(spans, span{})
	for _, key := range before {
		spans = append(spans, span{start: key})
	}
	rows, rules := layoutTables(regions-1-len(before)-len(behind), flash)
	spans = append(spans, rows...)
	for _, key := range behind {
		spans = append(spans, span{start: key})
	}
	for i := 1; i < len(spans); i++ {
		spans[i-1].end = spans[i].start
	}
	return spans, rules
}

// layoutTables spreads the given number of regions over the tables.
func layoutTables(rest int, flash bool) (spans []span, rules []keyRange) {
	count := max(1, min(tables, rest/2))
	for t := 0; t < count && rest > 0; t++ {
		id := int64(firstTable + t)
		n := (rest + count - t - 1) / (count - t)
		replicated := flash && t < (count+3)/4
		if replicated {
			rules = append(rules, keyRange{table: id, start: recordKey(id), end: tableKey(id + 1)})
		}
		spans = append(spans, span{start: tableKey(id)})
		for i := 1; i < n; i++ {
			key := recordKey(id)
			if i > 1 {
				key = codec.EncodeBytes(codec.GenerateRowKey(id, int64(i-1)*rowsPerRegion))
			}
			spans = append(spans, span{start: key, flash: replicated})
		}
		rest -= n
	}
	return spans, rules
}

// idBatch is the number of IDs per request to PD, which logs them all on one line.
const idBatch = 2000

// loadRegions distributes cfg.Regions Regions over the stores and waits until PD has received them. The bootstrap
// Region becomes the first one.
func (f *Fleet) loadRegions(ctx context.Context, first *metapb.Region) error {
	flash := slices.ContainsFunc(f.cfg.Stores, func(s Spec) bool { return s.Engine == TiFlash })
	spans, rules := layout(f.cfg.Regions, flash)

	if err := f.writeTiFlashRules(ctx, rules); err != nil {
		return err
	}

	each := 1 + f.cfg.Replicas // ids of a region
	if flash {
		each++
	}

	ids, err := f.loadIDs(ctx, first, len(spans)*each)
	if err != nil {
		return err
	}

	ids[0] = first.Id
	last := map[uint64]*metapb.Region{} // by the store that leads it

	f.withSim(func(m *sim) {

		for i, sp := range spans {
			r := f.newRegion(sp, ids[i*each:], uint64(len(spans)))
			m.addRegion(r)
			last[r.leaderPeer().store] = r.meta()
		}
	})

	return f.awaitRegions(ctx, last)
}

// loadIDs allocates at least n IDs. AllocID returns only one per call, but AskBatchSplit returns one per
// peer, so loadIDs requests a split of a Region with many peers. Requesting many splits instead would make
// PD treat them all as suspect Regions and check each every 10 ms for three minutes. It must be called
// before the first Region heartbeat, because PD requires the request to match its view of the bootstrap
// Region.
func (f *Fleet) loadIDs(ctx context.Context, first *metapb.Region, n int) ([]uint64, error) {
	ask := &metapb.Region{Id: first.Id, RegionEpoch: first.RegionEpoch}
	for range min(n, idBatch) {
		ask.Peers = append(ask.Peers, first.Peers[0])
	}
	var ids []uint64
	for len(ids) < n {
		split, err := f.pd.splitIDs(ctx, ask, 1)
		if err != nil {
			return nil, err
		}
		for _, s := range split {
			ids = append(append(ids, s.GetNewRegionId()), s.GetNewPeerIds()...)
		}
	}
	return ids, nil
}

// newRegion creates the Region for a span. ids contains the Region ID followed by the peer IDs. The epoch
// matches a real cluster: each split increments the version, and each added replica takes two conf changes
// (add and promote).
func (f *Fleet) newRegion(sp span, ids []uint64, version uint64) *region {
	r := &region{
		id: ids[0], start: sp.start, end: sp.end, size: f.cfg.RegionSize,
		version: version, confVer: uint64(1 + 2*(f.cfg.Replicas-1)), term: 6,
	}
	voters := f.sim.place(TiKV, f.cfg.Replicas)
	for i, s := range voters {
		r.peers = append(r.peers, peer{id: ids[1+i], store: s.id})
	}
	leader := slices.MinFunc(voters, func(a, b *simStore) int { return len(a.led) - len(b.led) })
	r.leader = r.peers[peerOnStore(r.peers, leader.id)].id

	if sp.flash {
		r.peers = append(r.peers, peer{id: ids[1+f.cfg.Replicas], store: f.sim.place(TiFlash, 1)[0].id, role: metapb.PeerRole_Learner})
		r.confVer++
	}

	return r
}

// place chooses n stores of one engine as PD would: by label isolation first, then by peer count. Any
// other layout would trigger PD's balancers immediately.
func (m *sim) place(engine string, n int) (chosen []*simStore) {
	var free []*simStore
	for _, id := range slices.Sorted(maps.Keys(m.stores)) { // sorted, for a reproducible layout
		if s := m.stores[id]; s.spec.Engine == engine {
			free = append(free, s)
		}
	}

	m.rng.Shuffle(len(free), reflect.Swapper(free))

	for range n {
		best := slices.MinFunc(free, func(a, b *simStore) int {
			return cmp.Or(distance(b, chosen)-distance(a, chosen), a.peers-b.peers)
		})

		chosen = append(chosen, best)
		free = slices.DeleteFunc(free, func(s *simStore) bool { return s == best })
	}

	return chosen
}

// distance counts the labels in which a store differs from those chosen before.
func distance(s *simStore, chosen []*simStore) (n int) {
	for _, other := range chosen {
		for key, value := range s.spec.Labels {
			if other.spec.Labels[key] != value {
				n++
			}
		}
	}

	return n
}
