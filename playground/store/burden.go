package store

import (
	"errors"
	"time"
)

// idleClients is the share of the time of all stores that clients take at first.
const idleClients = 0.03

// measure lets a store look at itself, as it does before each heartbeat to PD.
func (m *sim) measure(s *member) {
	now := m.now()
	after := time.Duration(float64(now.Sub(s.measuredAt)) * m.timing.Speed)
	s.measuredAt = now
	s.health.look(after, burden{
		queries: m.queries(s), diskHangs: s.diskHangs, unreachable: m.unreachable(s),
	})
	if s.health.hanging >= diskProbeTimeout && !s.gaveUp && m.fail != nil {
		s.gaveUp = true
		m.fail(s, "disk probe timed out")
	}
}

// queries is the share of its time that clients take of a store. They ask leaders.
func (m *sim) queries(s *member) float64 {
	stores, leaders := 0, 0
	for _, other := range m.stores {
		if other.spec.Engine == TiKV {
			stores++
		}
		leaders += len(other.led)
	}
	return m.clients * float64(stores) * float64(len(s.led)) / float64(max(leaders, 1))
}

// unreachable lists the stores that a store tries to speak to in vain. It speaks to
// those that have replicas.
func (m *sim) unreachable(s *member) []uint64 {
	var ids []uint64
	for id, other := range m.stores {
		if other.peers > 0 && !(other.running && reaches(s, other)) {
			ids = append(ids, id)
		}
	}
	return ids
}

// BusyClients sets the share of the time of all stores, 0 to 1, that clients take.
func (f *Fleet) BusyClients(share float64) {
	f.withSim(func(m *sim) { m.clients = share })
}

// HangDisk makes the disk of a store hang, or go on. The store stays Up, reports ever
// longer latencies and keeps its leaders, but changes nothing any more: clients wait. After a minute
// its process ends, and cannot start until the disk goes on.
//
// The host of a hosted store starts it again, unless its unit was stopped.
func (f *Fleet) HangDisk(id uint64, hang bool) error {
	if err := f.setDisk(id, DiskHangs, hang); err != nil {
		return err
	}

	var ended, hosted bool

	err := f.withStore(id, func(s *member) {
		ended, hosted = s.gaveUp && !hang, s.spec.Hosted
		s.diskHangs, s.gaveUp = hang, s.gaveUp && hang

		if ended {
			s.failure = ""
		}

		f.sim.pumpSnapshots()
		f.sim.after(f.sim.timing.ElectionTimeout, func() { f.sim.electOn(id) })
	})
	if !ended || hosted {
		return err
	}

	return f.StartStore(id)
}

// setDisk tells the host of a hosted store.
func (f *Fleet) setDisk(id uint64, fault DiskFault, has bool) error {
	s, err := f.Store(id)
	if !s.Hosted {
		return err
	}

	return f.cfg.Machines.SetDisk(s.Spec, fault, has)
}

// FullDisk fills the disk of a store up, or makes room again. The store ends, at every start.
func (f *Fleet) FullDisk(id uint64, full bool) error {
	used, message := 0.0, ""
	if full {
		used, message = 0.94, fullDiskMessage // TiKV still reports some space
	}
	return errors.Join(f.setDisk(id, DiskFull, full), f.FillStore(id, used), f.FailStart(id, message))
}

// DamageLog takes away the newest file of a store's Raft log, as a power cut can do. The store
// ends, at every start.
func (f *Fleet) DamageLog(id uint64) error { return f.FailStart(id, damagedLogMessage) }

// fail ends the process of a store that gave up, unless its disk has gone on meanwhile.
func (f *Fleet) fail(s *member, reason string) {
	if !f.state(s).DiskHangs {
		return
	}

	if p := f.process(s.id); p != nil {
		p.say(fatalLine(s.spec.Engine, errors.New(reason)))
	}

	_ = f.FailStart(s.id, reason) // the store is there
}
