package movement

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Sample is a sample of the Regions on a store.
type Sample struct {
	At      time.Time `json:"at"`
	Regions int       `json:"regions"`
	// MiB is the size of the Regions, or 0 if it is unknown.
	MiB int64 `json:"region_size_mib,omitempty"`
}

// Work returns the effort to migrate Regions with a total size of mib. Each Region adds a fixed amount, so that a
// small one counts about a fifth of one with 96 MiB, as it does for PD's store limits.
func Work(regions int, mib int64) float64 {
	return float64(mib) + float64(regions)*cluster.SmallRegionMiB
}

// History is ebb's own history of a scale-in: its start time and earlier samples.
type History struct {
	StartedAt time.Time `json:"started_at,omitzero"`
	Counts    []Sample  `json:"counts,omitempty"`
}

// Track is the recent history of a store's Region count. It is immutable; With returns an updated copy.
type Track struct {
	counts []Sample      // samples of the last minute, plus the one before
	since  time.Time     // when a Region last left, or the time of the first sample
	moved  bool          // a Region has left since the first sample
	late   bool          // the samples do not reach back to the start of the scale-in
	ahead  time.Duration // clock offset of new samples relative to the first

	rateFrom Sample        // the rate excludes the time before this sample
	gap      time.Duration // the last wait for a Region that exceeded MinPause
	gapEnd   time.Time
}

// With returns the track with a sample added.
func (t Track) With(s Sample) Track {
	s.At = s.At.Add(-t.ahead)

	if n := len(t.counts); n == 0 || s.Regions < t.counts[n-1].Regions {
		t = t.withoutIdleTime(s)
		t.since, t.moved = s.At, n > 0
	}

	from := max(len(t.counts)-1, 0)
	for from > 0 && s.At.Sub(t.counts[from].At) < StallThreshold {
		from--
	}

	t.counts = append(slices.Clone(t.counts[from:]), s)

	return t
}

// withoutIdleTime restarts the measurement of the rate at drop, a sample with fewer Regions, if it ends a standstill.
// A wait that closely follows a similar one is no standstill: it is the pace of a slow migration.
func (t Track) withoutIdleTime(drop Sample) Track {
	if len(t.counts) == 0 {
		return t
	}

	end := t.counts[len(t.counts)-1].At
	if drop.At.Sub(end) > StallThreshold { // the time without samples can hide a stall
		end = drop.At
	}

	gap := end.Sub(t.since)
	if gap <= MinPause {
		return t
	}

	if isUsual := gap < max(2*t.gap, StallThreshold) && t.since.Sub(t.gapEnd) < rateWarmup; !isUsual {
		t.rateFrom = drop
	}

	t.gap, t.gapEnd = gap, drop.At

	return t
}

// withSparseSample is like With for a sample that has no matching operator record. The track restarts if the
// count dropped during a long gap, because the time of the drop is unknown. It also restarts if the count rose
// by more than splits explain: the store was Up in between, and the earlier samples are of a cancelled scale-in.
func (t Track) withSparseSample(s Sample) Track {
	if n := len(t.counts); n > 0 {
		last := t.counts[n-1]
		hasDropped := s.Regions < last.Regions && s.At.Sub(last.At) > StallThreshold
		wasRefilled := s.Regions > last.Regions+max(last.Regions/10, 1)

		if hasDropped || wasRefilled {
			t = Track{late: true}
		}
	}

	return t.With(s)
}

// Shift returns a track that accepts samples from a clock that is ahead by the given duration.
func (t Track) Shift(by time.Duration) Track {
	t.ahead += by
	return t
}

// IsConclusive reports whether the track is long enough to show whether Regions are leaving.
func (t *Track) IsConclusive() bool {
	return t.moved || !t.late || t.counts[len(t.counts)-1].At.Sub(t.since) >= SampleInterval
}

// isPaused reports whether no Region has left within the track's last minute, or for three times the
// previous interval between two Regions and at least MinPause.
func (t *Track) isPaused() bool {
	first, last := t.counts[0], t.counts[len(t.counts)-1]
	pause := last.At.Sub(t.since)

	if pause < MinPause {
		return false
	}

	gone := first.Regions - last.Regions

	return gone <= 0 || pause >= 3*t.since.Sub(first.At)/time.Duration(gone)
}

// Movement returns the progress of store id. limits is the minimum remaining time under the store limits.
// It bounds the estimate, because most Regions may leave quickly while the last ones queue for one target
// store. There is no estimate before a Region has left, because ebb may be about to raise the limits.
func (t *Track) Movement(id cluster.StoreID, limits time.Duration) Movement {
	m := Movement{State: Started, Stores: []cluster.StoreID{id}}
	if len(t.counts) == 0 {
		return m
	}

	first := t.counts[0]
	last := t.counts[len(t.counts)-1]
	m.Idle = max(last.At.Sub(t.since), 0) // the first samples may come from another clock

	// A store with few Regions loses one only occasionally while other stores lose many.
	threshold := min(max(StallThreshold, 5*limits/time.Duration(max(last.Regions, 1))), maxStallThreshold)

	switch {
	case last.Regions == 0 && m.Idle < StallThreshold:
		m.State = Drained
	case m.Idle >= threshold:
		m.State = Stalled
	case t.moved && !t.isPaused():
		m.State = Moving
	case t.moved, t.late:
		m.State = NoProgress
	}

	if m.State != Moving {
		return m
	}

	if first.At.Before(t.rateFrom.At) {
		first = t.rateFrom
	}

	span := last.At.Sub(first.At)
	if gone := first.Regions - last.Regions; gone > 0 && span >= SampleInterval { // a shorter span gives no meaningful rate
		m.PerSecond = float64(gone) / span.Seconds()

		if limits == 0 || span >= rateWarmup {
			m.TimeLeft = extrapolate(first, last, limits)
		}
	}

	m.IsFromLimits = limits > m.TimeLeft*5/4 // a migration that runs at its limit is measured slightly above or below it
	m.TimeLeft = max(m.TimeLeft, limits).Round(time.Second)

	return m
}

// extrapolate returns the time that the Regions of last need at the pace since first, which has more Regions.
func extrapolate(first, last Sample, limits time.Duration) time.Duration {
	span := last.At.Sub(first.At)
	gone, goneMiB := first.Regions-last.Regions, first.MiB-last.MiB

	byCount := span / time.Duration(gone) * time.Duration(last.Regions)
	if goneMiB < int64(gone) || last.MiB < int64(last.Regions) { // a Region whose size is known has at least 1 MiB
		return byCount
	}

	byWork := time.Duration(float64(span) * Work(last.Regions, last.MiB) / Work(gone, goneMiB))
	if byCount <= limits*5/4 { // the limits set the pace, and they charge the same for all large Regions
		return min(byCount, byWork)
	}

	return byWork
}

// Records are what PD and ebb have recorded about the migration off one store.
type Records struct {
	// ReadAt is the time of the snapshot, on PD's clock.
	ReadAt time.Time
	// Running and Finished are the operators of all stores.
	Running, Finished []cluster.Operator
	// TargetStores can receive the Regions of the store.
	TargetStores []cluster.StoreID
	Past         History
}

// BuildTrack reconstructs the track of a store from its current Regions. PD's operator records cover
// the last ten minutes, and ebb's own samples the time before.
func (r *Records) BuildTrack(id cluster.StoreID, regions int, mib int64) Track {
	past := r.Past
	first := r.ReadAt
	now := Sample{At: r.ReadAt, Regions: regions, MiB: mib}

	var moves []cluster.Operator

	for _, op := range slices.Concat(r.Finished, r.Running) {
		if op.CreatedAt.IsZero() || !op.RemovesPeerFrom(id) ||
			op.CreatedAt.Before(past.StartedAt) {
			continue
		}

		// Balance operators run at any time, so they do not mark the start of a scale-in.
		empties := strings.Contains(op.Desc, "offline") ||
			strings.Contains(op.Desc, "-down-")
		if empties && op.CreatedAt.Before(first) {
			first = op.CreatedAt
		}

		if op.Status == "SUCCESS" {
			moves = append(moves, op)
		}
	}

	moves = slices.DeleteFunc(moves, func(op cluster.Operator) bool { return op.FinishedAt.Before(first) })
	slices.SortFunc(moves, func(a, b cluster.Operator) int { return a.FinishedAt.Compare(b.FinishedAt) })

	if r.hasHiddenMoves(id, moves) {
		return r.buildTrackFromSamples(past, now, moves)
	}

	seen := first.Before(r.ReadAt)
	t := Track{late: !seen && past.StartedAt.IsZero()}

	for _, c := range past.Counts {
		if c.At.Before(first) {
			t = t.withSparseSample(c)
		}
	}

	before := Sample{At: first, Regions: regions + len(moves), MiB: mib}
	for _, op := range moves {
		before.MiB += op.RegionSizeMiB
	}

	if seen {
		t = t.withSparseSample(before)
	}

	for _, op := range moves {
		before.At = op.FinishedAt // the records prove that no Region left in between
		after := Sample{At: op.FinishedAt, Regions: before.Regions - 1, MiB: before.MiB - op.RegionSizeMiB}
		t, before = t.With(before).With(after), after
	}

	t = t.withSparseSample(now)

	recorded := t.since

	// A Region can leave long before its operator ends, so a sample can prove later progress than the records.
	for _, c := range past.Counts {
		if c.Regions > regions && c.At.After(t.since) {
			t.since, t.moved = c.At, true

			if c.At.Sub(recorded) > MinPause {
				t.rateFrom = c
			}
		}
	}

	return t
}

// hasHiddenMoves reports whether PD's records may lack most of the recent moves off a store. PD keeps one
// record for each Region, and it often transfers the leader of a Region to a new store as soon as the peer has
// arrived there.
func (r *Records) hasHiddenMoves(id cluster.StoreID, moves []cluster.Operator) bool {
	isRecent := func(op cluster.Operator) bool { return r.ReadAt.Sub(op.FinishedAt) < StallThreshold }

	transfers := lists.Where(r.Finished, func(op cluster.Operator) bool {
		var from, to cluster.StoreID

		_, err := fmt.Sscanf(op.Brief, "transfer leader: store %d to %d", &from, &to)

		return err == nil && isRecent(op) && from != id && slices.Contains(r.TargetStores, to)
	})

	return len(transfers) > len(lists.Where(moves, isRecent))
}

// buildTrackFromSamples is BuildTrack for incomplete records. These prove progress, but neither a rate nor a stall.
func (r *Records) buildTrackFromSamples(past History, now Sample, moves []cluster.Operator) Track {
	t := Track{late: past.StartedAt.IsZero()}
	for _, c := range past.Counts {
		t = t.withSparseSample(c)
	}

	t = t.withSparseSample(now)

	if n := len(moves); n > 0 && !t.moved && r.ReadAt.Sub(moves[n-1].FinishedAt) < MinPause {
		t.since, t.moved = moves[n-1].FinishedAt, true
	}

	return t
}

// HasMovedSince reports whether a Region has left at or after a time.
func (t *Track) HasMovedSince(at time.Time) bool { return t.moved && !t.since.Before(at) }
