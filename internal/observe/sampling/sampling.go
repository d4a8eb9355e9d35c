// Package sampling records the progress of scale-ins on this machine, and summarizes what earlier commands have
// recorded. A cluster has a directory with a file for each day, and a sample on each line.
package sampling

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/movement"
	"ebb/internal/migration/progress"
	"ebb/internal/session"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Dir returns the directory that holds the progress samples of a cluster.
func Dir(env *session.Env, clusterID uint64) string {
	return filepath.Join(env.StateDir, "samples", fmt.Sprint(clusterID))
}

// A Sampler records the progress of scale-ins for ebb audit. After a write error it notifies the user
// once and stops recording. It is not safe for concurrent use.
type Sampler struct {
	env       *session.Env
	clusterID uint64 // 0 if PD did not tell it, and after a failure
	began     time.Time
	interval  time.Duration // between two readings
	latency   time.Duration // of the slowest store
	last      map[cluster.StoreID]time.Time
	// causes are the findings since the last sample of a store.
	causes map[cluster.StoreID][]StallCause
}

// NewSampler returns a Sampler for the cluster of snap, which the caller polls at the given interval.
func NewSampler(env *session.Env, snap *cluster.Snapshot, interval time.Duration) *Sampler {
	return &Sampler{
		env:       env,
		clusterID: snap.ClusterID(),
		began:     env.Now(),
		interval:  interval,
		last:      make(map[cluster.StoreID]time.Time),
		causes:    make(map[cluster.StoreID][]StallCause),
	}
}

// RecordEvent records the end of a scale-in, or its progress if a sample is due. Samples are two
// seconds apart at first, and later 1/600 of the elapsed time.
func (s *Sampler) RecordEvent(e progress.Event) {
	w, pause := e.Store, max(2*time.Second, e.At.Sub(s.began)/600)
	if s.clusterID == 0 || w == nil {
		return
	}

	due := e.Type == progress.EventProgress && e.At.Sub(s.last[w.ID]).Abs() >= pause
	if !due && !w.Phase.IsFinal() {
		return
	}

	sample := Sample{
		Measurement:    Measurement{Time: e.At, Regions: w.Regions, Latency: s.latency, Paused: w.Movement.State == movement.Paused},
		MiB:            w.RegionSizeMiB,
		InitialRegions: w.InitialRegions,
		StoreID:        w.ID,
		Address:        w.Address,
		Node:           w.Node,
		Phase:          string(w.Phase),
		Stalled:        w.IsStalled(),
		Causes:         s.causes[w.ID],
		Every:          max(pause, s.interval).Seconds(),
	}

	s.last[w.ID], s.causes[w.ID] = e.At, nil

	if err := sample.Append(Dir(s.env, s.clusterID)); err != nil {
		s.clusterID = 0
		s.env.Notef("could not record samples for ebb audit: %v", err)
	}
}

// ObserveLatency keeps the write latency of the slowest store for the next samples.
func (s *Sampler) ObserveLatency(stores []cluster.Store, at time.Time) {
	s.latency = 0

	for _, store := range stores {
		if store.WriteLatency != nil && store.Engine() == cluster.TiKV && store.Live(at) {
			s.latency = max(s.latency, *store.WriteLatency)
		}
	}
}

// ObserveDiagnosis keeps the likeliest causes of a stall for the store's next sample.
func (s *Sampler) ObserveDiagnosis(id cluster.StoreID, causes []finding.Finding) {
	for _, c := range causes {
		s.causes[id] = append(s.causes[id], StallCause{Name: c.Name, Summary: c.Summary})
	}
}

// History returns the start times of running scale-ins, and their local samples converted to PD's
// clock. Read errors are ignored.
func History(
	ctx context.Context, sess *session.Session, snap *cluster.Snapshot, ids []cluster.StoreID,
) map[cluster.StoreID]movement.History {
	past := make(map[cluster.StoreID]movement.History)
	shift := snap.ReadAt.Sub(sess.Env.Now())
	begun, _ := sess.UndoRecords(ctx)

	for _, id := range ids {
		if undo, ok := begun[id]; ok {
			past[id] = movement.History{
				StartedAt: undo.Since,
				Counts:    []movement.Sample{{At: undo.Since, Regions: undo.Regions, MiB: undo.MiB}},
			}
		}
	}

	// A scale-in can take days, but a standstill of more than one is no news.
	samples, _ := Samples(Dir(&sess.Env, snap.ClusterID()), sess.Env.Now().AddDate(0, 0, -1))

	for _, s := range samples {
		p := past[s.StoreID]

		switch at := s.Time.Add(shift); {
		case s.Phase != ScalingIn:
			p.Counts = nil // what comes next is another scale-in

		case at.After(p.StartedAt):
			p.Counts = append(p.Counts, movement.Sample{At: at, Regions: s.Regions, MiB: s.MiB})
		}

		past[s.StoreID] = p
	}

	return past
}

// SampleLeavingStores records a sample of each store that is being scaled in, for later commands.
func SampleLeavingStores(env *session.Env, snap *cluster.Snapshot) {
	leaving := cluster.FilterStores(snap.Stores, (*cluster.Store).Leaving)
	SampleStores(env, ScalingIn, snap, cluster.StoreIDs(leaving))
}

// SampleStores records a sample of the given stores with the given phase. Write errors are ignored.
func SampleStores(env *session.Env, phase string, snap *cluster.Snapshot, ids []cluster.StoreID) {
	for _, s := range snap.Stores {
		sample := Sample{
			Measurement: Measurement{Time: env.Now(), Regions: s.RegionCount},
			MiB:         s.RegionSizeMiB,
			StoreID:     s.ID,
			Address:     s.Address,
			Phase:       phase,
		}

		// After a failure the next command looks for some seconds.
		if slices.Contains(ids, s.ID) && snap.Members != nil {
			_ = sample.Append(Dir(env, snap.ClusterID()))
		}
	}
}

// StoreWatches returns a watch for each leaving node. If ebb started the scale-in, the initial Region
// count and size come from the undo record.
func StoreWatches(
	ctx context.Context, sess *session.Session, nodes []topology.Node,
) (watches []progress.StoreWatch) {
	before, _ := sess.UndoRecords(ctx) // whoever needs the record says why it cannot be read

	for _, n := range nodes {
		w := progress.StoreWatch{
			ID:             n.Store.ID,
			Phase:          progress.PhaseLeaving,
			InitialRegions: before[n.Store.ID].Regions,
			InitialMiB:     before[n.Store.ID].MiB,
		}

		if n.Instance != nil {
			w.Node = n.Instance.ID
		}

		watches = append(watches, w)
	}

	return watches
}
