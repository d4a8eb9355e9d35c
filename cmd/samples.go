package cmd

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"ebb/cmd/render"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/report"
	"ebb/internal/tune"
)

// samplesDir holds the samples of a cluster.
func (e *Env) samplesDir(clusterID uint64) string {
	return filepath.Join(e.stateDir(), "samples", fmt.Sprint(clusterID))
}

// sampler records what a wait sees, for ebb report. It never disturbs the wait: after
// a failure it says so once and stops.
type sampler struct {
	env       *Env
	clusterID uint64 // 0 if PD did not tell it, and after a failure
	began     time.Time
	interval  time.Duration // between two readings
	latency   time.Duration // of the slowest store
	last      map[cluster.StoreID]time.Time
	// causes are what was found since the last sample of a store.
	causes map[cluster.StoreID][]report.StallCause
}

func newSampler(env *Env, snap *cluster.Snapshot, interval time.Duration) *sampler {
	return &sampler{
		env:       env,
		clusterID: snap.ClusterID(),
		began:     env.Now(),
		interval:  interval,
		last:      make(map[cluster.StoreID]time.Time),
		causes:    make(map[cluster.StoreID][]report.StallCause),
	}
}

// event records the end of a scale-in, and its progress: every two seconds at first, later once in every
// 600th part of the time so far.
func (s *sampler) event(e decommission.WatchEvent) {
	w, pause := e.Store, max(2*time.Second, e.At.Sub(s.began)/600)
	if s.clusterID == 0 || w == nil {
		return
	}

	due := e.Type == decommission.EventProgress && e.At.Sub(s.last[w.ID]).Abs() >= pause
	if !due && !w.Phase.Final() {
		return
	}

	sample := report.Sample{
		Measurement: report.Measurement{Time: e.At, Regions: w.Regions, Latency: s.latency},
		StoreID:     w.ID,
		Address:     w.Address,
		Node:        w.Node,
		Phase:       string(w.Phase),
		Stalled:     w.Stands(),
		Causes:      s.causes[w.ID],
		Every:       max(pause, s.interval).Seconds(),
	}

	s.last[w.ID], s.causes[w.ID] = e.At, nil

	if err := sample.Append(s.env.samplesDir(s.clusterID)); err != nil {
		s.clusterID = 0
		s.env.say(kindNote, "ebb report will not show this: record samples: %v", err)
	}
}

// read notes how long the slowest store takes to write.
func (s *sampler) read(stores []cluster.Store, at time.Time) {
	if latencies, _ := tune.Latencies(stores, at); len(latencies) > 0 {
		s.latency = slices.Max(slices.Collect(maps.Values(latencies)))
	}
}

// diagnosed keeps the causes of a stall for the next sample.
func (s *sampler) diagnosed(id cluster.StoreID, found *diagnose.Report) {
	for _, c := range render.Likeliest(found, likeliest).Causes {
		s.causes[id] = append(s.causes[id], report.StallCause{ID: c.ID, Sentence: c.Summary})
	}
}

// past is what is known of scale-ins that are running, by PD's clock: when ebb began them, and
// what this machine has read since. What cannot be read is not known.
func (t *target) past(
	ctx context.Context, snap *cluster.Snapshot, ids []cluster.StoreID,
) map[cluster.StoreID]diagnose.Past {
	past := make(map[cluster.StoreID]diagnose.Past)
	shift := snap.ReadAt.Sub(t.Now())
	begun, _ := t.leaving(ctx)

	for _, id := range ids {
		if undo, ok := begun[id]; ok {
			began := undo.Since.Add(shift)
			past[id] = diagnose.Past{
				Began:  began,
				Counts: []diagnose.Count{{At: began, Regions: undo.Regions}},
			}
		}
	}

	// A scale-in can take days, but a standstill of more than one is no news.
	samples, _ := report.Samples(t.samplesDir(snap.ClusterID()), t.Now().AddDate(0, 0, -1))

	for _, s := range samples {
		p := past[s.StoreID]

		switch at := s.Time.Add(shift); {
		case s.Phase != report.ScalingIn:
			p.Counts = nil // what comes next is another scale-in

		case at.After(p.Began):
			p.Counts = append(p.Counts, diagnose.Count{At: at, Regions: s.Regions})
		}

		past[s.StoreID] = p
	}

	return past
}

// remember keeps a reading of the stores that are being scaled in, for the next command.
func (e *Env) remember(snap *cluster.Snapshot) {
	leaving := cluster.StoresThat(snap.Stores, (*cluster.Store).Leaving)
	e.rememberAs(report.ScalingIn, snap, cluster.StoreIDs(leaving))
}

// rememberAs keeps a reading of some stores, with the phase that they have come to since.
func (e *Env) rememberAs(phase string, snap *cluster.Snapshot, ids []cluster.StoreID) {
	for _, s := range snap.Stores {
		sample := report.Sample{
			Measurement: report.Measurement{Time: e.Now(), Regions: s.RegionCount},
			StoreID:     s.ID,
			Address:     s.Address,
			Phase:       phase,
		}

		// After a failure the next command looks for some seconds.
		if slices.Contains(ids, s.ID) && snap.Members != nil {
			_ = sample.Append(e.samplesDir(snap.ClusterID()))
		}
	}
}
