package store

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
)

// reportBatch is how many region heartbeats are built per turn of the model's
// lock. Small enough that other stores are not held up, large enough that bulk
// loading is not spent on locking.
const reportBatch = 256

// runRegionStream keeps the store's region heartbeat stream to PD's leader open, and
// opens a new one when the leader changes or the stream breaks.
func (p *process) runRegionStream(ctx context.Context) {
	for {
		_ = p.stream(ctx) // the store heartbeat already records PD errors

		if sleep(ctx, retryDelay) != nil {
			return
		}

		p.fleet.pd.refreshLeader(ctx)
	}
}

// stream runs one region heartbeat stream until it ends.
func (p *process) stream(ctx context.Context) error {
	t, err := p.fleet.pd.currentLeader()
	if err != nil {
		return err
	}

	for !p.hasReached(t) {
		if err := sleep(ctx, retryDelay); err != nil {
			return err
		}
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	stream, err := t.RegionHeartbeat(ctx)
	if err != nil {
		return err
	}

	p.wg.Go(func() {
		defer cancel()
		p.receive(stream)
	})

	// PD may have no Regions after a restart or restore. Report a third of them now; the rest follow
	// within one heartbeat interval.
	p.fleet.withSim(func(m *sim) { m.reportNext(p.store, 3) })

	for {
		if err := p.send(stream, t.header.GetClusterId()); err != nil {
			return err
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.leaderChanged:
			return nil
		case <-p.store.notify:
		}

		var lag time.Duration

		p.fleet.withSim(func(*sim) { lag = p.store.lag.Heartbeats })

		if lag == 0 {
			continue
		}

		if err := sleep(ctx, lag); err != nil {
			return err
		}
	}
}

// send writes heartbeats until the store's queue is empty.
func (p *process) send(stream pdpb.PD_RegionHeartbeatClient, clusterID uint64) error {
	for {
		var batch []*pdpb.RegionHeartbeatRequest

		p.fleet.withSim(func(m *sim) {
			for _, r := range m.takeHeartbeats(p.store, reportBatch) {
				batch = append(batch, m.heartbeat(r, clusterID))
			}
		})

		if len(batch) == 0 {
			return nil
		}

		for _, heartbeat := range batch {
			if err := stream.Send(heartbeat); err != nil {
				return err
			}
		}
	}
}

// receive passes operator steps to the model until the stream ends. Keepalives and error responses match
// no Region and are ignored.
func (p *process) receive(stream pdpb.PD_RegionHeartbeatClient) {
	for {
		order, err := stream.Recv()
		if err != nil {
			return
		}

		p.fleet.withSim(func(m *sim) { m.executeStep(p.store, order) })
	}
}

// split allocates IDs for a split and completes it. It runs in its own goroutine, because the model must
// not block on PD. PD learns of the new Regions from their heartbeats.
func (f *Fleet) split(order splitRequest) {
	ctx, cancel := context.WithTimeout(f.ctx, 10*time.Second)
	defer cancel()

	ids, err := f.pd.splitIDs(ctx, order.region, len(order.keys))
	if err != nil {
		f.cfg.Log.Warn("split refused", "region", order.region.GetId(), "err", err)
	}

	f.withSim(func(m *sim) { m.finishSplit(order, ids) })
}
