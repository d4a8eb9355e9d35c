package session

import (
	"context"
	"iter"

	"ebb/internal/migration/limits"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// Limits returns the state of ebb's own store limits, which PD does not show. After an error it has Err set.
func (c *Conn) Limits(ctx context.Context, snap *cluster.Snapshot) *limits.State {
	if snap.Members == nil {
		return &limits.State{Now: c.Now()}
	}

	return limits.Read(ctx, c.PD, c.State, snap)
}

// LimitsConfig returns the dependencies of a controller of the store limits. It sends no request.
func (c *Conn) LimitsConfig() limits.Config {
	return limits.Config{
		PD:   c.PD,
		Keys: c.State,
		Regions: func(ctx context.Context) iter.Seq2[cluster.Region, error] {
			return c.PD.Regions(ctx, pdclient.RegionScan{})
		},
		IsLeaderNew: func(ctx context.Context, snap *cluster.Snapshot) bool {
			return c.IsPDLeaderNew(ctx, snap.ClusterID(), snap.ReadAt)
		},
		HasSchedulingService: c.PD.HasSchedulingService,
		Warn:                 c.Env.Warnf,
	}
}
