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
