package store

import (
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// reaches reports whether messages between two stores arrive. It speaks of the
// network alone: both processes may be stopped.
func reaches(a, b *member) bool { return a == b || !a.cutOff && !b.cutOff }

// ignores reports whether a store sends nothing to an id. A TiKV that looked up the
// address of a store and was told "tombstone" does so until its own process ends,
// whatever becomes of the store and its record.
func (m *sim) ignores(s *member, id uint64) bool { return m.tombstones[id].After(s.startedAt) }

// talk reports whether the process of a store and that behind an id exchange Raft
// messages, in both directions.
func (m *sim) talk(s *member, id uint64) bool {
	other := m.stores[id]
	switch {
	case !s.running || !m.alive(id):
		return false
	case other == nil: // a process behind an id that PD does not know
		return !s.cutOff
	case other == s:
		return true
	}
	return reaches(s, other) && !m.ignores(s, id) && !m.ignores(other, s.id)
}

// noteTombstones notes which store ids PD calls Tombstone. The stores look up an address when
// a connection has ended, so they learn it of those that do not answer: a Tombstone
// store whose process runs on keeps its connections.
func (m *sim) noteTombstones(tombstones []uint64) {
	for _, id := range tombstones {
		if s := m.stores[id]; s != nil && (!s.running || s.cutOff) {
			m.tombstones[id] = m.now()
		}
	}
}

// followTombstones reads PD's Tombstone stores for the whole fleet until it closes.
func (f *Fleet) followTombstones() {
	for sleep(f.ctx, f.sim.timing.StoreHeartbeat) == nil {
		stores, err := f.pd.allStores(f.ctx)
		if err != nil {
			continue // PD is asked again soon
		}
		var tombstones []uint64
		for _, s := range stores {
			if s.GetState() == metapb.StoreState_Tombstone {
				tombstones = append(tombstones, s.GetId())
			}
		}
		f.withSim(func(m *sim) { m.noteTombstones(tombstones) })
	}
}

// unaware is how long the leaders on a store that was cut off take themselves for leaders.
// They commit nothing meanwhile.
const unaware = 40 * time.Second

// claims is how many Regions a store leads by its own word.
func (m *sim) claims(s *member) int {
	cutFor := time.Duration(float64(m.now().Sub(s.lostAt)) * m.timing.Speed)
	if s.cutOff && cutFor < unaware {
		return max(len(s.led), s.ledBefore)
	}
	return len(s.led)
}

// cut parts a store from the others, or joins it to them again.
func (m *sim) cut(s *member, off bool) {
	if s.cutOff == off {
		return
	}
	s.cutOff, s.ledBefore = off, len(s.led)
	if off {
		m.lost(s)
	} else {
		m.found(s)
	}
}

// CutOff parts a store from the other stores, or joins it to them again. It
// reaches PD all the time, so PD takes it for well.
func (f *Fleet) CutOff(id uint64, off bool) error {
	return f.withStore(id, func(s *member) { f.sim.cut(s, off) })
}
