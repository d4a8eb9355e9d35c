package store

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"ebb/playground/wait"
)

// Fleet is a running set of simulated stores. All methods are safe for
// concurrent use.
type Fleet struct {
	cfg    Config
	pd     *pdClient
	opened atomic.Bool // Start has returned

	mu  sync.Mutex // guards sim
	sim *sim

	procsMu sync.Mutex // guards procs; serialises starting and stopping stores
	procs   map[uint64]*process

	ctx    context.Context //nolint:containedctx // canceled by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// Start bootstraps an empty cluster with the stores and Regions of cfg. It returns when PD has accepted a
// heartbeat from every store and Region. ctx applies only to the startup; the fleet runs until Close.
func Start(ctx context.Context, cfg Config) (*Fleet, error) {
	client, err := newPDClient(cfg.PD, cfg.TLS)
	if err != nil {
		return nil, err
	}

	f := &Fleet{cfg: cfg, pd: client, procs: map[uint64]*process{}, sim: newSim(TimingAt(cfg.Speed), time.Now)}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	f.sim.requestSplitIDs = func(order splitRequest) { go f.split(order) }
	f.sim.fail = func(s *simStore, reason string) { go f.failOnDiskTimeout(s, reason) }
	f.wg.Go(f.runTimers)

	if err := f.open(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("start stores: %w", err), f.Close())
	}

	f.opened.Store(true)
	f.wg.Go(f.pollTombstones)

	return f, nil
}

// runTimers fires the model's timers until the fleet closes.
func (f *Fleet) runTimers() {
	for {
		f.mu.Lock()
		delay := f.sim.advance()
		f.mu.Unlock()

		select {
		case <-f.ctx.Done():
			return
		case <-f.sim.wake:
		case <-time.After(delay):
		}
	}
}

// closeTimeout limits Close, which normally takes milliseconds.
const closeTimeout = time.Minute

// Close stops all stores and frees their ports. It does not wait for PD.
func (f *Fleet) Close() error {
	f.cancel()

	if f.cfg.Processes != nil {
		f.cfg.Processes.Close()
	}

	return wait.Call("the stores to stop", closeTimeout, func() error {
		for _, s := range f.Stores() {
			f.stopProcess(s.ID)
		}

		f.wg.Wait()
		f.pd.close()

		return nil
	})
}

// withSim runs fn with the model locked.
func (f *Fleet) withSim(fn func(m *sim)) {
	f.mu.Lock()
	defer f.mu.Unlock()

	fn(f.sim)
}

// withStore runs fn on a store with the model locked.
func (f *Fleet) withStore(id uint64, fn func(s *simStore)) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	s := f.sim.stores[id]
	if s == nil {
		return fmt.Errorf("find store %d: the playground has no such store", id)
	}

	fn(s)

	return nil
}

// startProcess starts a new process for a store and stops any previous one. link is nil unless the store is
// hosted.
func (f *Fleet) startProcess(s *simStore, link *hostProcess) *process {
	f.procsMu.Lock()
	defer f.procsMu.Unlock()

	f.stopProcessLocked(f.procs[s.id])
	f.withSim(func(*sim) { s.ignoresOperators = false })

	ctx, cancel := context.WithCancel(f.ctx)
	p := &process{fleet: f, store: s, link: link, cancel: cancel}
	f.procs[s.id] = p
	p.wg.Go(func() { p.run(ctx) })

	return p
}

// stopProcess stops the process of a store, if it has one.
func (f *Fleet) stopProcess(id uint64) {
	f.procsMu.Lock()
	defer f.procsMu.Unlock()

	f.stopProcessLocked(f.procs[id])
}

// stopProcessLocked stops p and marks its store as stopped, unless p was already stopped. The caller must hold the mutex
// that guards f.procs.
func (f *Fleet) stopProcessLocked(p *process) {
	if p == nil || f.procs[p.store.id] != p {
		return
	}

	p.cancel()
	p.wg.Wait()
	delete(f.procs, p.store.id)

	f.withSim(func(m *sim) {
		if p.store.running {
			m.stop(p.store)
		}
	})
}

// process returns the process of a store, nil if there is none.
func (f *Fleet) process(id uint64) *process {
	f.procsMu.Lock()
	defer f.procsMu.Unlock()

	return f.procs[id]
}
