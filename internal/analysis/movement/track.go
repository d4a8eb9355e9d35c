package movement

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Sample is a sample of the number of Regions on a store.
type Sample struct {
	At      time.Time `json:"at"`
	Regions int       `json:"regions"`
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
func (t Track) With(at time.Time, regions int) Track {
	at = at.Add(-t.ahead)

	if n := len(t.counts); n == 0 || regions < t.counts[n-1].Regions {
		t = t.withoutIdleTime(Sample{at, regions})
		t.since, t.moved = at, n > 0
	}

	from := max(len(t.counts)-1, 0)
	for from > 0 && at.Sub(t.counts[from].At) < StallThreshold {
		from--
	}

	t.counts = append(slices.Clone(t.counts[from:]), Sample{at, regions})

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
func (t Track) withSparseSample(at time.Time, regions int) Track {
	if n := len(t.counts); n > 0 {
		last := t.counts[n-1]
		hasDropped := regions < last.Regions && at.Sub(last.At) > StallThreshold
		wasRefilled := regions > last.Regions+max(last.Regions/10, 1)

		if hasDropped || wasRefilled {
			t = Track{late: true}
		}
	}

	return t.With(at, regions)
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
// store.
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

	if m.State != Started && m.State != Moving {
		return m
	}

	if first.At.Before(t.rateFrom.At) {
		first = t.rateFrom
	}

	span := last.At.Sub(first.At)
	if gone := first.Regions - last.Regions; gone > 0 && span >= SampleInterval { // a shorter span gives no meaningful rate
		m.PerSecond = float64(gone) / span.Seconds()

		if limits == 0 || span >= rateWarmup {
			m.TimeLeft = span / time.Duration(gone) * time.Duration(last.Regions)
		}
	}

	m.IsMinimum = limits > m.TimeLeft*5/4 // a migration that runs at its limit is measured slightly above or below it
	m.TimeLeft = max(m.TimeLeft, limits).Round(time.Second)

	return m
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

// BuildTrack reconstructs the track of a store from its current Region count. PD's operator records cover
// the last ten minutes, and ebb's own samples the time before.
func (r *Records) BuildTrack(id cluster.StoreID, regions int) Track {
	past := r.Past
	first := r.ReadAt

	var moves []time.Time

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
			moves = append(moves, op.FinishedAt)
		}
	}

	moves = slices.DeleteFunc(moves, first.After)
	slices.SortFunc(moves, time.Time.Compare)

	if r.hasHiddenMoves(id, moves) {
		return r.buildTrackFromSamples(past, regions, moves)
	}

	seen := first.Before(r.ReadAt)
	t := Track{late: !seen && past.StartedAt.IsZero()}

	for _, c := range past.Counts {
		if c.At.Before(first) {
			t = t.withSparseSample(c.At, c.Regions)
		}
	}

	if seen {
		t = t.withSparseSample(first, regions+len(moves))
	}

	for i, at := range moves {
		before := regions + len(moves) - i // the records prove that no Region left in between
		t = t.With(at, before).With(at, before-1)
	}

	t = t.withSparseSample(r.ReadAt, regions)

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
func (r *Records) hasHiddenMoves(id cluster.StoreID, moves []time.Time) bool {
	isRecent := func(at time.Time) bool { return r.ReadAt.Sub(at) < StallThreshold }

	transfers := lists.Where(r.Finished, func(op cluster.Operator) bool {
		var from, to cluster.StoreID

		_, err := fmt.Sscanf(op.Brief, "transfer leader: store %d to %d", &from, &to)

		return err == nil && isRecent(op.FinishedAt) && from != id && slices.Contains(r.TargetStores, to)
	})

	return len(transfers) > len(lists.Where(moves, isRecent))
}

// buildTrackFromSamples is BuildTrack for incomplete records. These prove progress, but neither a rate nor a stall.
func (r *Records) buildTrackFromSamples(past History, regions int, moves []time.Time) Track {
	t := Track{late: past.StartedAt.IsZero()}
	for _, c := range past.Counts {
		t = t.withSparseSample(c.At, c.Regions)
	}

	t = t.withSparseSample(r.ReadAt, regions)

	if n := len(moves); n > 0 && !t.moved && r.ReadAt.Sub(moves[n-1]) < MinPause {
		t.since, t.moved = moves[n-1], true
	}

	return t
}

// HasMovedSince reports whether a Region has left at or after a time.
func (t *Track) HasMovedSince(at time.Time) bool { return t.moved && !t.since.Before(at) }
