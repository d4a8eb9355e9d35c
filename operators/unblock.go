package operators

import (
	"context"

	"ebb/pdclient/cluster"
)

// A Canceler cancels the running operator of a Region. [ebb/pdclient.Client] implements it.
type Canceler interface {
	CancelOperator(ctx context.Context, id cluster.RegionID) error
}

// CancelAll cancels the running operators of the Regions in order, and stops at the first error.
// PD creates new operators for the Regions that still need one.
func CancelAll(ctx context.Context, pd Canceler, regions []cluster.RegionID) error {
	for _, id := range regions {
		if err := pd.CancelOperator(ctx, id); err != nil {
			return err
		}
	}

	return nil
}

// A Mover creates an operator that moves a peer to another store. [ebb/pdclient.Client] implements it.
type Mover interface {
	MoveRegion(ctx context.Context, id cluster.RegionID, from, to cluster.StoreID) error
}

// A PeerMove describes an operator that moves the peer of a Region from one store to another.
type PeerMove struct {
	Region   cluster.RegionID
	From, To cluster.StoreID
}

// Create submits the operator to PD. It does not wait for the operator to finish.
func (m PeerMove) Create(ctx context.Context, pd Mover) error {
	return pd.MoveRegion(ctx, m.Region, m.From, m.To)
}
