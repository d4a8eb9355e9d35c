package store

import (
	"context"
	"errors"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
)

// process is one run of a store, with its listeners and PD streams. Each start creates a new process.
type process struct {
	fleet  *Fleet
	store  *simStore
	meta   *metapb.Store
	link   *hostProcess // nil for a store without a host
	cancel context.CancelFunc
	wg     sync.WaitGroup
	joined atomic.Bool // PD has accepted a heartbeat
}

// run runs the process until ctx is canceled. A failed start is retried after RestartAfter; for a hosted
// store, live returns and systemd restarts it.
func (p *process) run(ctx context.Context) {
	if p.link != nil {
		defer p.link.Close()
	}

	for p.start(ctx) != nil {
		if p.link != nil || sleep(ctx, p.fleet.sim.timing.RestartAfter) != nil {
			return
		}
	}

	// Keep running after heartbeat errors, as TiKV does when it becomes Tombstone. A store whose record
	// was removed does not register again until it restarts.
	for {
		err := p.heartbeat(ctx)
		if ctx.Err() != nil {
			return
		}

		p.recordError(err)

		// Open the Region stream only now, because PD closes the stream of an unknown store.
		if err == nil && !p.joined.Swap(true) {
			p.wg.Go(func() { p.runRegionStream(ctx) })
		}

		if sleep(ctx, p.fleet.sim.timing.StoreHeartbeat) != nil {
			return
		}
	}
}

// start registers the store with PD first, as TiKV does, and retries while PD is unavailable. On success
// it opens the ports and starts the store in the model.
func (p *process) start(ctx context.Context) error {
	f, s := p.fleet, p.store
	engine := s.spec.Engine

	var failure string

	f.withSim(func(*sim) { failure = s.failure })
	p.meta = f.storeMeta(s)

	p.logConfig()

	err := errors.New(failure)

	switch {
	case failure == "":
		p.writeLog(putStoreLines(engine, p.meta))
		err = f.pd.putStore(ctx, p.meta)
	case isRaftstoreFailure(failure):
		p.writeLog(putStoreLines(engine, p.meta) + raftstoreLines(s.id))
	}

	if err == nil {
		p.writeLog(raftstoreLines(s.id))
		err = p.listen(ctx)
	}

	if ctx.Err() != nil {
		return ctx.Err()
	}

	p.recordError(err)

	if err != nil {
		p.writeLog(fatalLine(engine, err))
		f.withSim(func(*sim) { s.failedStarts++ })

		return err
	}

	p.writeLog(readyLine(engine))
	p.logOtherStores()
	f.withSim(func(m *sim) {
		s.failedStarts = 0
		m.start(s)
	})

	return nil
}

// writeLog appends to the store's log on its host, if it has one.
func (p *process) writeLog(line string) {
	if p.link != nil {
		_, _ = io.WriteString(p.link, line) // the process at the other end may have been killed
	}
}

// recordError records err as the store's last error, and logs it if it has changed.
func (p *process) recordError(err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}

	p.fleet.withSim(func(*sim) {
		if text != "" && text != p.store.lastError {
			p.fleet.cfg.Log.Warn("store failed", "store", p.store.id, "err", text)
		}

		p.store.lastError = text
	})
}

// storeMeta returns the metadata for PutStore. As the deploy path, a store reports the directory of its
// binary. tiup 1.16 installs TiFlash as bin/tiflash/tiflash (embed/templates/scripts/run_tiflash.sh.tpl).
func (f *Fleet) storeMeta(s *simStore) *metapb.Store {
	spec := f.state(s).Spec
	labels, binDir := map[string]string{}, "bin"
	maps.Copy(labels, spec.Labels)

	if spec.Engine == TiFlash {
		labels["engine"], binDir = TiFlash, "bin/tiflash"
	}

	meta := &metapb.Store{
		Id:             s.id,
		Address:        spec.address(),
		StatusAddress:  spec.at(spec.StatusPort),
		PeerAddress:    spec.peerAddress(),
		Version:        f.cfg.Version,
		StartTimestamp: time.Now().Unix(),
		GitHash:        "simulated",
	}

	// Register the initial stores as Serving. Otherwise they would be Preparing for ten seconds, and PD
	// can revert a scale-in that starts just as that state ends (tikv/pd#8997).
	if !f.opened.Load() {
		meta.NodeState = metapb.NodeState_Serving
	}

	if spec.DeployDir != "" {
		meta.DeployPath = filepath.Join(spec.DeployDir, binDir)
	}

	for _, key := range slices.Sorted(maps.Keys(labels)) {
		meta.Labels = append(meta.Labels, &metapb.StoreLabel{Key: key, Value: labels[key]})
	}

	return meta
}

// stats updates the health metrics and returns the content of a store heartbeat.
func (f *Fleet) stats(s *simStore, meta *metapb.Store) *pdpb.StoreStats {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sim.updateHealth(s)
	now := uint64(time.Now().Unix())
	used := f.sim.usedBytes(s)
	replicas, _ := f.sim.diskUsage(s)
	return &pdpb.StoreStats{
		StoreId: s.id, Capacity: s.spec.Capacity, UsedSize: used, Available: s.spec.Capacity - used,
		RegionCount: uint32(replicas), SendingSnapCount: uint32(s.sending), ReceivingSnapCount: uint32(s.receiving),
		ApplyingSnapCount: uint32(s.applying), StartTime: uint32(meta.GetStartTimestamp()),
		IsBusy: s.busy, SlowScore: s.slowScore(),
		// TiKV averages each latency, in microseconds, with a constant 500 ms.
		SlowTrend: &pdpb.SlowTrend{CauseValue: float64(s.health.latency.Microseconds()+500_000) / 2, ResultValue: s.health.requests},
		Interval:  &pdpb.TimeInterval{StartTimestamp: now - uint64(f.sim.timing.StoreHeartbeat/time.Second), EndTimestamp: now},

		XXX_unrecognized: encodeNetworkSlowScores(s.health.network),
	}
}
