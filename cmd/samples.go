package cmd

import (
	"context"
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

// sampler records what a wait sees, for ebb report. It never disturbs the wait: after
// a failure it says so once and stops.
type sampler struct {
	env      *Env
	recorder *report.Recorder // nil after a failure
	sample   report.Sample    // what all samples have in common
	// causes are what was found since the last sample of a store.
	causes map[cluster.StoreID][]report.Cause
}

// samplesDir holds the samples of all clusters.
func (e *Env) samplesDir() string { return filepath.Join(e.stateDir(), "samples") }

// newSampler records for the cluster of a snapshot.
func newSampler(env *Env, t *target, snap *cluster.Snapshot, interval time.Duration) *sampler {
	s := &sampler{env: env, causes: make(map[cluster.StoreID][]report.Cause)}
	if snap.Members == nil {
		s.fail(snap.Unread["members"])
		return s
	}

	s.recorder = report.NewRecorder(env.samplesDir(), snap.Members.ClusterID)
	s.sample = report.Sample{Cluster: t.name(), PDVersion: snap.PDVersion, Every: interval.Seconds()}

	return s
}

// event records the stores of progress and of ends.
func (s *sampler) event(e decommission.Event) {
	if s.recorder == nil || e.Store == nil {
		return
	}

	w := e.Store
	if !w.Phase.Final() && (e.Type != decommission.EventProgress) {
		return
	}

	sample := s.sample
	sample.Time, sample.StoreID, sample.Address, sample.Node = e.At.UTC().Truncate(time.Millisecond), w.ID, w.Address, w.Node
	sample.Phase, sample.Regions, sample.Stalled, sample.Causes = report.Phase(w.Phase), w.Regions, w.Stands(), s.causes[w.ID]
	switch written, err := s.recorder.Add(sample); {
	case err != nil:
		s.fail(err)
	case written:
		delete(s.causes, w.ID)
	}
}

// read notes how long the slowest store takes to write.
func (s *sampler) read(stores []cluster.Store, at time.Time) {
	if latencies, _ := tune.Latencies(stores, at); len(latencies) > 0 {
		s.sample.Latency = slices.Max(slices.Collect(maps.Values(latencies)))
	}
}

// diagnosed keeps the causes of a stall for the next sample.
func (s *sampler) diagnosed(id cluster.StoreID, found *diagnose.Report) {
	s.causes[id] = nil
	for _, c := range render.Likeliest(found, likeliest).Causes {
		s.causes[id] = append(s.causes[id], report.Cause{ID: c.ID, Name: c.Name, Sentence: c.Summary})
	}
}

func (s *sampler) fail(err error) {
	s.recorder = nil
	s.env.say(kindNote, "ebb report will not show this: %v", err)
}

// memory is how far back readings are of use: a scale-in can take days, a standstill of more
// than one is no news.
const memory = 24 * time.Hour

// past is what is known of scale-ins that are running, by PD's clock: when ebb began them, and
// what this machine has read since. What cannot be read is not known.
func (e *Env) past(
	ctx context.Context, t *target, snap *cluster.Snapshot, ids []cluster.StoreID,
) map[cluster.StoreID]diagnose.Past {
	past := make(map[cluster.StoreID]diagnose.Past)
	if snap.Members == nil {
		return past
	}

	shift := snap.ReadAt.Sub(e.Now())

	if before, err := e.leaving(ctx, t, snap.Members.ClusterID); err == nil {
		for _, id := range ids {
			if undo, ok := before[id]; ok {
				began := undo.Since.Add(shift)
				past[id] = diagnose.Past{Began: began, Counts: []diagnose.Count{{At: began, Regions: undo.Regions}}}
			}
		}
	}

	samples, _ := report.Samples(e.samplesDir(), snap.Members.ClusterID, e.Now().Add(-memory))
	for i := range samples {
		s, p := &samples[i], past[samples[i].StoreID]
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

// remember keeps a reading for the next command. back are stores whose scale-in was cancelled
// since it was read.
func (e *Env) remember(t *target, snap *cluster.Snapshot, back ...cluster.StoreID) {
	if snap.Members == nil {
		return
	}

	recorder := report.NewRecorder(e.samplesDir(), snap.Members.ClusterID)
	for i := range snap.Stores {
		if s := &snap.Stores[i]; s.Leaving() {
			phase := report.ScalingIn
			if slices.Contains(back, s.ID) {
				phase = report.Phase(decommission.PhaseCameBack)
			}

			_, _ = recorder.Add(report.Sample{ // the next command then looks for some seconds
				Time:      e.Now().UTC().Truncate(time.Millisecond),
				Cluster:   t.name(),
				PDVersion: snap.PDVersion,
				StoreID:   s.ID,
				Address:   s.Address,
				Phase:     phase,
				Regions:   s.RegionCount,
			})
		}
	}
}
