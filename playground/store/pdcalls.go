package store

import (
	"context"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
)

// The calls that stores make to PD in more than one place.

func (c *pdClient) allocID(ctx context.Context) (uint64, error) {
	resp, err := callWithRetry(ctx, c, func(ctx context.Context, t leaderConn) (*pdpb.AllocIDResponse, error) {
		return t.AllocID(ctx, &pdpb.AllocIDRequest{Header: t.header})
	})

	return resp.GetId(), err
}

func (c *pdClient) putStore(ctx context.Context, store *metapb.Store) error {
	// A TiKV that starts waits for PD indefinitely. Fleet.join and Fleet.awaitStart have the deadlines.
	_, err := callUntilCanceled(ctx, c, func(ctx context.Context, t leaderConn) (*pdpb.PutStoreResponse, error) {
		return t.PutStore(ctx, &pdpb.PutStoreRequest{Header: t.header, Store: store})
	})

	return err
}

func (c *pdClient) allStores(ctx context.Context) ([]*metapb.Store, error) {
	resp, err := callWithRetry(ctx, c, func(ctx context.Context, t leaderConn) (*pdpb.GetAllStoresResponse, error) {
		return t.GetAllStores(ctx, &pdpb.GetAllStoresRequest{Header: t.header})
	})

	return resp.GetStores(), err
}

// splitIDs allocates the IDs for n Regions with as many peers as region. TiKV makes this call before a
// split, and it is the only one that allocates IDs in bulk.
func (c *pdClient) splitIDs(ctx context.Context, region *metapb.Region, n int) ([]*pdpb.SplitID, error) {
	resp, err := callWithRetry(ctx, c, func(ctx context.Context, t leaderConn) (*pdpb.AskBatchSplitResponse, error) {
		return t.AskBatchSplit(ctx, &pdpb.AskBatchSplitRequest{Header: t.header, Region: region, SplitCount: uint32(n)})
	})

	return resp.GetIds(), err
}
