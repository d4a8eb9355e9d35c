package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"

	"ebb/playground/wait"
)

// joinTimeout limits the wait for the first store heartbeats. PD may reject a store permanently, for
// example because of its version.
const joinTimeout = time.Minute

// regionsTimeout limits the wait for PD to receive the Regions of one store. It allows for a large cluster.
const regionsTimeout = 10 * time.Minute

// open allocates store IDs, bootstraps the cluster, starts the stores and loads the Regions.
func (f *Fleet) open(ctx context.Context) error {
	members := make([]*simStore, len(f.cfg.Stores))

	for i, spec := range f.cfg.Stores {
		var err error

		spec.Hosted = f.cfg.Machines != nil
		if members[i], err = f.allocStore(ctx, spec); err != nil {
			return err
		}
	}

	first, err := f.bootstrap(ctx, members[0])
	if err != nil {
		return fmt.Errorf("bootstrap cluster: %w", err)
	}

	if f.cfg.Machines != nil {
		f.wg.Go(f.acceptProcesses)
	}

	if err := f.join(ctx, members...); err != nil {
		return err
	}

	return f.loadRegions(ctx, first)
}

// allocStore adds a store to the model, with an id from PD.
func (f *Fleet) allocStore(ctx context.Context, spec Spec) (s *simStore, err error) {
	id, err := f.pd.allocID(ctx)
	if err != nil {
		return nil, fmt.Errorf("allocate a store ID: %w", err)
	}

	spec.Engine = cmp.Or(spec.Engine, TiKV)
	spec.Capacity = cmp.Or(spec.Capacity, f.cfg.Capacity)

	f.withSim(func(m *sim) {
		if spec.Port == 0 { // below the ephemeral port range
			spec.Port = 30000 + 3*len(m.stores)
			spec.StatusPort, spec.PeerPort = spec.Port+1, spec.Port+2
		}

		s = m.addStore(id, spec)
	})

	return s, nil
}

// bootstrap creates the cluster with one region on a store, and returns that region.
func (f *Fleet) bootstrap(ctx context.Context, s *simStore) (*metapb.Region, error) {
	regionID, regionErr := f.pd.allocID(ctx)
	peerID, peerErr := f.pd.allocID(ctx)

	if err := errors.Join(regionErr, peerErr); err != nil {
		return nil, err
	}

	region := &metapb.Region{
		Id:          regionID,
		RegionEpoch: &metapb.RegionEpoch{ConfVer: 1, Version: 1},
		Peers:       []*metapb.Peer{{Id: peerID, StoreId: s.id}},
	}

	resp, err := callWithRetry(ctx, f.pd, func(ctx context.Context, t leaderConn) (*pdpb.BootstrapResponse, error) {
		return t.Bootstrap(ctx, &pdpb.BootstrapRequest{Header: t.header, Store: f.storeMeta(s), Region: region})
	})
	if resp.GetHeader().GetError().GetType() == pdpb.ErrorType_ALREADY_BOOTSTRAPPED {
		return region, nil // an earlier attempt succeeded but timed out
	}

	return region, err
}

// join starts the stores that have no host, and waits until PD has accepted a heartbeat from every store.
// On timeout, the error includes PD's last error.
func (f *Fleet) join(ctx context.Context, members ...*simStore) error {
	ctx, cancel := wait.WithTimeout(ctx, joinTimeout)
	defer cancel()

	for _, s := range members {
		if !s.spec.Hosted {
			f.startProcess(s, nil)
		}
	}

	for _, s := range members {
		// Look up the process each time, because a rejected process is restarted.
		for p := f.process(s.id); p == nil || !p.joined.Load(); p = f.process(s.id) {
			if err := sleep(ctx, pollInterval); err != nil {
				return fmt.Errorf("join store %d: %w: PD returned %q", s.id, context.Cause(ctx), f.state(s).LastError)
			}
		}
	}

	return nil
}

// awaitRegions waits until PD has received all Regions. PD handles the heartbeats of a store in order, so
// it is enough to check the last Region of each store.
func (f *Fleet) awaitRegions(ctx context.Context, last map[uint64]*metapb.Region) error {
	for _, region := range last {
		err := wait.Poll(ctx, "PD to receive all Regions", 20*time.Millisecond, regionsTimeout, func(ctx context.Context) error {
			return f.checkRegionReceived(ctx, region)
		})
		if err != nil {
			return err
		}
	}

	return nil
}

// checkRegionReceived returns an error unless PD has this version of the Region, or a later one.
func (f *Fleet) checkRegionReceived(ctx context.Context, region *metapb.Region) error {
	known, err := callOnce(ctx, f.pd, func(ctx context.Context, t leaderConn) (*pdpb.GetRegionResponse, error) {
		return t.GetRegionByID(ctx, &pdpb.GetRegionByIDRequest{Header: t.header, RegionId: region.GetId()})
	})
	if err != nil {
		return err
	}

	if known.GetRegion().GetRegionEpoch().GetVersion() < region.GetRegionEpoch().GetVersion() {
		return fmt.Errorf("PD has no current heartbeat of Region %d", region.GetId())
	}

	return nil
}
