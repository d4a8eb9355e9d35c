package evidence

import (
	"context"
	"errors"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// ReadRegion reads one Region. Some PD versions panic on a request for a Region without a leader, so it
// falls back to scanning all Regions.
func ReadRegion(ctx context.Context, sess *session.Session, id cluster.RegionID) (*cluster.Region, error) {
	r, ok, err := sess.PD.Region(ctx, id)

	if errors.Is(err, pdclient.ErrPanicked) {
		for r, err = range sess.PD.Regions(ctx, pdclient.RegionScan{}) {
			ok = r.ID == id
			if ok || err != nil {
				break
			}
		}
	}

	switch {
	case err != nil || ok:
	case sess.Snap.Store(cluster.StoreID(id)) != nil: // stores and Regions share one ID space
		err = failure.InvalidInput.New("this is a store ID, not a Region ID",
			"%v", advice.Diagnose.On(sess.ClusterArgs, cluster.StoreID(id)))
	default:
		err = failure.Inconclusive.New("not found in PD",
			"it may have been merged into another Region; if the PD leader has just changed, retry in a minute")
	}

	return &r, err
}
