package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// hostTimeout limits the wait for a host to start or stop a process. It allows for a busy machine.
const hostTimeout = time.Minute

// pollInterval is the interval at which the state of a store is polled.
const pollInterval = 5 * time.Millisecond

// await polls done until it returns true or hostTimeout expires.
func await(what string, done func() bool) error {
	for deadline := time.Now().Add(hostTimeout); !done(); time.Sleep(pollInterval) {
		if time.Now().After(deadline) {
			return fmt.Errorf("wait for %s: timed out after %v", what, hostTimeout)
		}
	}

	return nil
}

// StopStore simulates kill -9: the store's ports close and its heartbeats stop, but its state is kept. Its
// Regions elect new leaders after the election timeout if they have a majority. Stopping a stopped store
// does nothing.
//
// The unit of a hosted store is also stopped, so it is not restarted.
func (f *Fleet) StopStore(id uint64) error {
	s, err := f.Store(id)
	if err != nil || !s.Hosted {
		f.stopProcess(id)
		return err
	}

	if err := f.cfg.Machines.KillStore(s.Spec); err != nil {
		return err
	}

	return await("the store to exit", func() bool { return f.process(id) == nil })
}

// StartStore restarts a stopped store with its previous state. The store registers with PD (PutStore),
// then sends heartbeats and votes. If PD rejects it, as it does a Tombstone store, the start is retried
// indefinitely. StartStore returns when PD has responded or the request has timed out. Starting a running
// store does nothing.
func (f *Fleet) StartStore(id uint64) error {
	s, err := f.usableStore(id)
	if err != nil {
		return err
	}

	before := f.state(s)

	switch {
	case before.Running:
		return nil
	case before.Hosted:
		err = f.cfg.Machines.StartStore(before.Spec)
	default:
		f.startProcess(s, nil)
	}

	if err != nil {
		return err
	}

	return f.awaitStart(s, before.Refused)
}

// usableStore returns a store, or an error if its disk was replaced or prevents it from starting.
func (f *Fleet) usableStore(id uint64) (found *simStore, err error) {
	missing := f.withStore(id, func(s *simStore) {
		found = s
		switch {
		case s.replaced:
			err = fmt.Errorf("use store %d: its disk was replaced", id)
		case s.diskHangs && !s.running:
			err = fmt.Errorf("use store %d: its disk hangs", id)
		}
	})

	return found, cmp.Or(missing, err)
}

// awaitStart waits until the store runs, has failed more than refused times, or has waited rpcTimeout for
// PD.
func (f *Fleet) awaitStart(s *simStore, refused int) error {
	began := time.Now()

	return await("the store to start", func() bool {
		now := f.state(s)
		return now.Running || now.Refused > refused || time.Since(began) > rpcTimeout && f.process(s.id) != nil
	})
}

// FailStart terminates a store and makes every later start fail with message in its log. An empty message
// clears the fault.
func (f *Fleet) FailStart(id uint64, message string) error {
	var failing *simStore

	err := f.withStore(id, func(s *simStore) { failing, s.failure = s, message })

	switch {
	case err != nil || message == "":
	case f.state(failing).Hosted:
		f.stopProcess(id) // the host starts it again
	default:
		f.startProcess(failing, nil)
	}

	return err
}

// ReplaceDisk replaces the disk of a store with an empty one and returns the new store ID. PD rejects the new
// store as a duplicate address until the old one is Tombstone.
func (f *Fleet) ReplaceDisk(ctx context.Context, id uint64) (uint64, error) {
	old, err := f.usableStore(id)
	if err != nil {
		return 0, err
	}

	next, err := f.restartOnEmptyDisk(ctx, old)
	if err != nil {
		return 0, fmt.Errorf("empty the disk of store %d: %w", id, err)
	}

	return next.id, f.awaitStart(next, 0)
}

// restartOnEmptyDisk deletes the data of old and returns the store that starts in its place.
func (f *Fleet) restartOnEmptyDisk(ctx context.Context, old *simStore) (*simStore, error) {
	spec := f.state(old).Spec
	if !spec.Hosted {
		next, err := f.replaceStore(ctx, old)
		if err != nil {
			return nil, err
		}
		f.startProcess(next, nil)

		return next, nil
	}

	err := errors.Join(f.StopStore(old.id), f.cfg.Machines.EmptyDisk(spec), f.cfg.Machines.StartStore(spec))
	if err != nil {
		return nil, err
	}

	var next *simStore
	err = await("a new store", func() bool {
		next = f.storeAt(spec.at(spec.Port))

		return next != nil && next != old
	})

	return next, err
}

// ChangeAddress restarts a TiKV with a different advertised address, as after a change of its IP address. It
// keeps listening on the address in the topology.
func (f *Fleet) ChangeAddress(id uint64, host string) error {
	s, err := f.usableStore(id)
	if err != nil {
		return err
	}

	if f.state(s).Engine != TiKV {
		return fmt.Errorf("change the address of store %d: not a TiKV store", id)
	}

	if err := f.StopStore(id); err != nil {
		return err
	}

	f.withSim(func(*sim) { s.spec.Advertised = host })

	if spec := f.state(s).Spec; spec.Hosted {
		err = f.cfg.Machines.Advertise(spec)
	}

	return errors.Join(err, f.StartStore(id))
}

// AddStore starts an empty store without a host. It returns the store ID after PD has accepted the first
// heartbeat.
func (f *Fleet) AddStore(ctx context.Context, spec Spec) (uint64, error) {
	spec.Hosted = false

	s, err := f.allocStore(ctx, spec)
	if err != nil {
		return 0, err
	}

	return s.id, f.join(ctx, s)
}

// AddHostedStore is like AddStore for a store on a host. It calls deploy, which must start the store's process.
func (f *Fleet) AddHostedStore(ctx context.Context, spec Spec, deploy func() error) (uint64, error) {
	spec.Hosted = true

	s, err := f.allocStore(ctx, spec)
	if err != nil {
		return 0, err
	}

	if err := deploy(); err != nil {
		return 0, err
	}

	return s.id, f.join(ctx, s)
}

// RegisterStore registers a new store with PD without starting it, so PD has no heartbeat from it.
// StartStore completes the start.
func (f *Fleet) RegisterStore(ctx context.Context) (uint64, error) {
	s, err := f.allocStore(ctx, Spec{Host: f.cfg.SpareHost})
	if err != nil {
		return 0, err
	}

	return s.id, f.pd.putStore(ctx, f.storeMeta(s))
}

// SetDownPeerAfter changes [Timing.DownPeerAfter], as raftstore.max-peer-down-duration does in TiKV.
func (f *Fleet) SetDownPeerAfter(silence time.Duration) {
	f.withSim(func(m *sim) { m.timing.DownPeerAfter = silence })
}

// SetStoreBusy sets whether a store reports is_busy. PD schedules no new peers to a busy store.
func (f *Fleet) SetStoreBusy(id uint64, busy bool) error {
	return f.withStore(id, func(s *simStore) { s.busy = busy })
}

// FillStore adds ballast so that a store reports the given fraction (0 to 1) of its capacity as used, but
// never less than its Regions need. Above 0.8, PD considers the store low on space.
func (f *Fleet) FillStore(id uint64, fraction float64) error {
	return f.withStore(id, func(s *simStore) {
		want := int64(float64(s.spec.Capacity)*fraction) >> 20
		s.ballast = max(0, want-s.size-baseSize)
	})
}

// IgnoreOperators sets whether the leaders on a store ignore operators, which then time out in PD. ID 0
// selects all stores. Restarting a store clears the fault.
func (f *Fleet) IgnoreOperators(id uint64, ignore bool) {
	f.withSim(func(m *sim) {
		for _, s := range m.stores {
			if id == 0 || id == s.id {
				s.ignoresOperators = ignore
			}
		}
	})
}
