package session

import (
	"context"
	"iter"

	"ebb/internal/migration/limits"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// Limits returns the state of ebb's own store limits, which PD does not show. After an error it has Err set.
func (sess *Session) Limits(ctx context.Context, snap *cluster.Snapshot) *limits.State {
	if snap.Members == nil {
		return &limits.State{Now: sess.Now()}
	}

	return limits.Read(ctx, sess.PD, sess.State, snap)
}

// LimitsConfig returns the dependencies of a controller of the store limits. It sends no request.
func (sess *Session) LimitsConfig() limits.Config {
	return limits.Config{
		PD:   sess.PD,
		Keys: sess.State,
		Regions: func(ctx context.Context) iter.Seq2[cluster.Region, error] {
			return sess.PD.Regions(ctx, pdclient.RegionScan{})
		},
		IsLeaderNew: func(ctx context.Context, snap *cluster.Snapshot) bool {
			return sess.IsPDLeaderNew(ctx, snap.ClusterID(), snap.ReadAt)
		},
		HasSchedulingService: sess.PD.HasSchedulingService,
		Warn:                 sess.Env.Notifier.Warn,
	}
}
