package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// hostTimeout bounds what a host takes to start or end a process, on a busy machine.
const hostTimeout = time.Minute

// pollPause is the wait between two looks at a store.
const pollPause = 5 * time.Millisecond

// await waits for something that a host or a process does.
func await(what string, done func() bool) error {
	for deadline := time.Now().Add(hostTimeout); !done(); time.Sleep(pollPause) {
		if time.Now().After(deadline) {
			return fmt.Errorf("wait for %s: it has not come after %v", what, hostTimeout)
		}
	}

	return nil
}

// StopStore ends a store's process as kill -9 would: its ports close, its
// heartbeats stop, its state stays. Regions it led elect new leaders after the
// election timeout if a majority is left. Stopping a stopped store does nothing.
//
// Nothing starts the store again: the unit of a hosted one is stopped.
func (f *Fleet) StopStore(id uint64) error {
	s, err := f.Store(id)
	if err != nil || !s.Hosted {
		f.halt(id)
		return err
	}

	if err := f.cfg.Machines.KillStore(s.Spec); err != nil {
		return err
	}

	return await("the end of the store's process", func() bool { return f.process(id) == nil })
}

// StartStore starts a stopped store again, with the state it had: it registers
// with PD (PutStore), and once PD has taken it, it heartbeats and its peers vote.
// A store that PD refuses, as it does with a Tombstone one, is started again and
// again. StartStore returns when PD has answered, or is silent. Starting a running
// store does nothing.
func (f *Fleet) StartStore(id uint64) error {
	s, err := f.usable(id)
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
		f.launch(s, nil)
	}

	if err != nil {
		return err
	}

	return f.awaitStart(s, before.Refused)
}

// usable returns a store whose disk is there and answers.
func (f *Fleet) usable(id uint64) (found *member, err error) {
	missing := f.withStore(id, func(s *member) {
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

// awaitStart returns when a store runs, has been refused once more, or waits for a PD that does
// not answer.
func (f *Fleet) awaitStart(s *member, refused int) error {
	began := time.Now()

	return await("the start of the store's process", func() bool {
		now := f.state(s)
		return now.Running || now.Refused > refused || time.Since(began) > rpcTimeout && f.process(s.id) != nil
	})
}

// FailStart ends a store's process, which then ends at every start with a message in its
// log. With an empty message, the next start succeeds.
func (f *Fleet) FailStart(id uint64, message string) error {
	var failing *member

	err := f.withStore(id, func(s *member) { failing, s.failure = s, message })

	switch {
	case err != nil || message == "":
	case f.state(failing).Hosted:
		f.halt(id) // the host starts it again
	default:
		f.launch(failing, nil)
	}

	return err
}

// NewDisk replaces the disk of a store by an empty one. The TiKV that starts on it is
// another store for PD, which refuses it for as long as the old one has the address:
// until that is Tombstone. NewDisk returns the id of the new store.
func (f *Fleet) NewDisk(ctx context.Context, id uint64) (uint64, error) {
	old, err := f.usable(id)
	if err != nil {
		return 0, err
	}

	var next *member

	if spec := f.state(old).Spec; spec.Hosted {
		err = errors.Join(f.StopStore(id), f.cfg.Machines.EmptyDisk(spec), f.cfg.Machines.StartStore(spec))
		err = cmp.Or(err, await("a new store", func() bool {
			next = f.storeAt(spec.at(spec.Port))
			return err != nil || next != nil && next != old
		}))
	} else if next, err = f.succeed(ctx, old); err == nil {
		f.launch(next, nil)
	}

	if err != nil {
		return 0, fmt.Errorf("empty the disk of store %d: %w", id, err)
	}

	return next.id, f.awaitStart(next, 0)
}

// NewAddress restarts a TiKV that then has another address in PD, as after a change of its
// machine's IP address. It goes on listening at the old one, which the topology has.
func (f *Fleet) NewAddress(id uint64, host string) error {
	s, err := f.usable(id)
	if err != nil {
		return err
	}

	if f.state(s).Engine != TiKV {
		return fmt.Errorf("give store %d another address: it is no TiKV", id)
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

// AddStore starts one more store, empty and without a host, and returns its id when PD has taken
// its first heartbeat.
func (f *Fleet) AddStore(ctx context.Context, spec Spec) (uint64, error) {
	spec.Hosted = false

	s, err := f.enlist(ctx, spec)
	if err != nil {
		return 0, err
	}

	return s.id, f.join(ctx, s)
}

// RegisterStore lets one more store join that has only begun to start: PD knows it, but
// has no heartbeat of it. StartStore lets it go on.
func (f *Fleet) RegisterStore(ctx context.Context) (uint64, error) {
	s, err := f.enlist(ctx, Spec{Host: f.cfg.SpareHost})
	if err != nil {
		return 0, err
	}

	return s.id, f.pd.putStore(ctx, f.storeMeta(s))
}

// BusyStore lets a store report is_busy, so that PD sends it no new peers, or no longer.
func (f *Fleet) BusyStore(id uint64, busy bool) error {
	return f.withStore(id, func(s *member) { s.busy = busy })
}

// FillStore makes a store report that this fraction (0 to 1) of its capacity is
// used, by putting something beside its regions. It never goes below what the
// regions take; above 0.8 PD calls the store low on space.
func (f *Fleet) FillStore(id uint64, fraction float64) error {
	return f.withStore(id, func(s *member) {
		want := int64(float64(s.spec.Capacity)*fraction) >> 20
		s.ballast = max(0, want-s.size-baseSize)
	})
}

// IgnoreOperators makes the leaders on a store, or with 0 on all, deaf to PD's orders until the
// store starts anew; operators then run into PD's timeouts.
func (f *Fleet) IgnoreOperators(id uint64, ignore bool) {
	f.withSim(func(m *sim) {
		for _, s := range m.stores {
			if id == 0 || id == s.id {
				s.ignore = ignore
			}
		}
	})
}
