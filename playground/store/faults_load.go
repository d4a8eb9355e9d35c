package store

import (
	"errors"
	"time"
)

// initialClientLoad is the initial client load, as a fraction of the total capacity of the stores.
const initialClientLoad = 0.03

// updateHealth updates the health metrics of a store before each store heartbeat.
func (m *sim) updateHealth(s *simStore) {
	now := m.now()
	after := time.Duration(float64(now.Sub(s.measuredAt)) * m.timing.Speed)
	s.measuredAt = now
	s.health.update(after, healthInput{
		queries: m.clientUtilization(s), isOverloaded: s.isOverloaded, diskHangs: s.diskHangs, unreachable: m.unreachableStores(s),
	})
	if s.health.hanging >= diskProbeTimeout && !s.diskTimedOut && m.fail != nil {
		s.diskTimedOut = true
		m.fail(s, "disk probe timed out")
	}
}

// clientUtilization returns the fraction of a store's capacity that clients use. Only leaders serve requests.
func (m *sim) clientUtilization(s *simStore) float64 {
	stores, leaders := 0, 0
	for _, other := range m.stores {
		if other.spec.Engine == TiKV {
			stores++
		}
		leaders += len(other.led)
	}
	return m.clientLoad * float64(stores) * float64(len(s.led)) / float64(max(leaders, 1))
}

// unreachableStores returns the IDs of the stores that have peers and that s cannot reach.
func (m *sim) unreachableStores(s *simStore) []uint64 {
	var ids []uint64
	for id, other := range m.stores {
		if other.peers > 0 && !(other.running && reaches(s, other)) {
			ids = append(ids, id)
		}
	}
	return ids
}

// SetClientLoad sets the client load as a fraction (0 to 1) of the total capacity of the stores.
func (f *Fleet) SetClientLoad(share float64) {
	f.withSim(func(m *sim) { m.clientLoad = share })
}

// HangDisk sets whether the disk of a store hangs. The store stays Up, keeps its leaders and reports
// rising latency, but commits nothing, so clients block. After one simulated minute its process exits, and
// it cannot start until the disk recovers.
//
// A hosted store is then restarted by systemd, unless its unit was stopped.
func (f *Fleet) HangDisk(id uint64, hang bool) error {
	if err := f.setDisk(id, DiskHangs, hang); err != nil {
		return err
	}

	var ended, hosted bool

	err := f.withStore(id, func(s *simStore) {
		ended, hosted = s.diskTimedOut && !hang, s.spec.Hosted
		s.diskHangs, s.diskTimedOut = hang, s.diskTimedOut && hang

		if ended {
			s.failure = ""
		}

		f.sim.startSnapshots()
		f.sim.after(f.sim.timing.ElectionTimeout, func() { f.sim.electOn(id) })
	})
	if !ended || hosted {
		return err
	}

	return f.StartStore(id)
}

// setDisk forwards a disk fault to the store's host, if it has one.
func (f *Fleet) setDisk(id uint64, fault DiskFault, has bool) error {
	s, err := f.Store(id)
	if !s.Hosted {
		return err
	}

	return f.cfg.Machines.SetDisk(s.Spec, fault, has)
}

// SetDiskFull sets whether the disk of a store is full. While it is, the store fails at every start.
func (f *Fleet) SetDiskFull(id uint64, full bool) error {
	used, message := 0.0, ""
	if full {
		used, message = 0.94, fullDiskMessage // TiKV still reports some space
	}
	return errors.Join(f.setDisk(id, DiskFull, full), f.FillStore(id, used), f.FailStart(id, message))
}

// DamageLog simulates losing the newest Raft log file, as after a power failure. The store then fails at
// every start.
func (f *Fleet) DamageLog(id uint64) error { return f.FailStart(id, damagedLogMessage) }

// failOnDiskTimeout terminates a store whose disk probe timed out, unless the disk has recovered since.
func (f *Fleet) failOnDiskTimeout(s *simStore, reason string) {
	if !f.state(s).DiskHangs {
		return
	}

	if p := f.process(s.id); p != nil {
		p.writeLog(fatalLine(s.spec.Engine, errors.New(reason)))
	}

	_ = f.FailStart(s.id, reason) // the store exists
}
