package diagnose

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/finding"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// MovementState describes whether Regions are leaving the stores being scaled in.
type MovementState string

// Values of MovementState.
const (
	// Stalled means that the scale-in has stalled; see [StallThreshold]. This is always a problem.
	Stalled MovementState = "stalled"

	// Moving means that a Region left recently.
	Moving MovementState = "moving"

	// NoProgress means that no Region has left recently, but the scale-in does not count as stalled yet:
	// there is no earlier history, the pause is long for the previous rate, operators are still advancing, or
	// PD has a new leader.
	NoProgress MovementState = "no-progress"

	// Started means that the scale-in just started and no Region has left yet.
	Started MovementState = "started"

	// Paused means that ebb has stopped the migration on request.
	Paused MovementState = "paused"

	// Drained means that no Region is left and PD is about to set Tombstone.
	Drained MovementState = "drained"
)

const (
	// StallThreshold is the time without progress after which a scale-in counts as stalled. PD's checkers
	// visit each Region within seconds.
	StallThreshold = time.Minute

	// maxStallThreshold bounds the longer time that low store limits and advancing operators are allowed.
	maxStallThreshold = 5 * StallThreshold

	// rateWarmup is how long the rate must be measured before it is trusted, because PD starts with a
	// burst or a pause.
	rateWarmup = 30 * time.Second

	// MinPause is the shortest time without progress that is reported as a standstill. It exceeds the lag
	// of PD's Region counts.
	MinPause = 20 * time.Second

	// sampleInterval is the default delay before a second sample of the Region counts.
	sampleInterval = 3 * time.Second

	// longStep is the time within which healthy stores finish an operator step.
	longStep = 30 * time.Second

	// electionSetback is how long a change of the PD leader can interrupt the moves: the election, the reconnect of
	// the stores, and one step that cleans up after the previous leader.
	electionSetback = 3 * longStep
)

// Movement is the progress of a scale-in. All commands print it with [Movement.String].
type Movement struct {
	State  MovementState     `json:"state"`
	Stores []cluster.StoreID `json:"stores"`

	// Idle is the time since a Region last left, or since the first sample.
	Idle time.Duration `json:"idle_ns"`

	// PerSecond is the rate at which Regions left during the last minute, or since a standstill ended. It is 0
	// unless State is Moving.
	PerSecond float64 `json:"regions_per_second"`

	// TimeLeft is the estimated remaining time, or 0 if unknown.
	TimeLeft time.Duration `json:"time_left_ns"`

	// PauseReason describes who paused the scale-in and until when, if State is Paused.
	PauseReason string `json:"pause_reason,omitempty"`

	// Unlimited is the number of Regions that are too small for the pause to stop them, if State is Paused.
	Unlimited int `json:"unlimited_regions,omitempty"`

	// FinishAt is the estimated end of a scale-in that has a window or a pause.
	FinishAt time.Time `json:"finish_at,omitzero"`
}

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

// isConclusive reports whether the track is long enough to show whether Regions are leaving.
func (t *Track) isConclusive() bool {
	return t.moved || !t.late || t.counts[len(t.counts)-1].At.Sub(t.since) >= sampleInterval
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
	if gone := first.Regions - last.Regions; gone > 0 && span >= sampleInterval { // a shorter span gives no meaningful rate
		m.PerSecond = float64(gone) / span.Seconds()

		if limits == 0 || span >= rateWarmup {
			m.TimeLeft = span / time.Duration(gone) * time.Duration(last.Regions)
		}
	}

	m.TimeLeft = max(m.TimeLeft, limits).Round(time.Second)

	return m
}

// MayBeAdvancing reports whether the result of [Movement.WithOperators] depends on its arguments.
func (m Movement) MayBeAdvancing() bool { return m.State == Stalled && m.Idle < maxStallThreshold }

// WithOperators returns the movement of one store, given the operators that run now, and the time of the last
// change of the PD leader (zero if unknown). Both times are on PD's clock.
//
// The store is not stalled while all operators that move its Regions advance: a move has about five steps, and each
// waits for a heartbeat of the Region. The first step also waits until the store has a stream to PD's leader.
//
// Nor is it stalled shortly after an election that interrupted the moves. The new leader inherits no operators. It
// first removes the learners and ends the joint states that they left, and then starts the moves again (8.5.7).
func (m Movement) WithOperators(running []cluster.Operator, elected, now time.Time) Movement {
	moves := lists.Where(running, func(op cluster.Operator) bool { return op.RemovesPeerFrom(m.Stores[0]) })
	isLate := func(op cluster.Operator) bool {
		return now.Sub(op.StartedAt) >= time.Duration(op.CurrentStep+2)*longStep
	}

	isAdvancing := len(moves) > 0 && !slices.ContainsFunc(moves, isLate)
	wasInterrupted := !elected.IsZero() && now.Sub(elected).Abs() < min(m.Idle, electionSetback)

	if m.MayBeAdvancing() && (isAdvancing || wasInterrupted) {
		m.State = NoProgress
	}

	return m
}

// Schedule is how ebb restricts the scale-in of one store. The zero value is no restriction.
type Schedule struct {
	// PauseReason is the reason why no Region may leave now; "" if they may.
	PauseReason string `json:"pause_reason,omitempty"`
	// IsCapped is set if ebb has lowered the remove-peer limit.
	IsCapped bool `json:"capped,omitempty"`
	// Rate is the cap that is in force, in Regions per minute; 0 if there is none.
	Rate float64 `json:"rate,omitempty"`
	// Finish, if set, returns when an amount of work ends, given the window and the pause.
	Finish func(work time.Duration) time.Time `json:"-"`
}

// Under returns the movement under a schedule. work is the least time that the remaining Regions need, and
// unlimited is the number of those to which no store limit applies.
func (m Movement) Under(s Schedule, work time.Duration, unlimited int) Movement {
	if s.PauseReason != "" && m.State != Drained {
		m = Movement{State: Paused, Stores: m.Stores, PauseReason: s.PauseReason, Unlimited: unlimited, TimeLeft: work.Round(time.Second)}
	}

	if s.Finish != nil && m.TimeLeft > 0 {
		m.FinishAt = s.Finish(m.TimeLeft).Truncate(time.Second)
	}

	return m
}

// CombineMovements combines the progress of several stores. It includes only the stores in the most significant
// state; a stalled store takes precedence.
func CombineMovements(moves []Movement) (all Movement) {
	for _, state := range []MovementState{Stalled, Moving, Paused, NoProgress, Started, Drained} {
		for _, m := range moves {
			switch {
			case m.State != state:
			case all.State == "":
				all = m
			case all.State == state:
				all.Stores = slices.Concat(all.Stores, m.Stores)
				all.PerSecond += m.PerSecond
				all.Unlimited += m.Unlimited
				all.Idle = min(all.Idle, m.Idle)
				all.TimeLeft = max(all.TimeLeft, m.TimeLeft)

				if m.FinishAt.After(all.FinishAt) {
					all.FinishAt = m.FinishAt
				}
			}
		}
	}

	return all
}

// DescribePause returns PauseReason, followed by the Regions that it does not stop.
func (m Movement) DescribePause() string {
	if m.Unlimited == 0 {
		return m.PauseReason
	}

	return fmt.Sprintf("%s, except for %s of at most %d MiB", m.PauseReason, humanize.CountWithNoun(m.Unlimited, "Region"), cluster.EmptyRegionMiB)
}

// String summarizes the progress in a sentence without a final period.
func (m Movement) String() string {
	stores := cluster.StoresText(m.Stores)
	span := humanize.FormatDuration(m.Idle)
	text := "the scale-in of " + stores + " has just started"

	switch {
	case m.State == Drained:
		return "no Region is left on " + stores + "; PD will set Tombstone within ten seconds"
	case m.State == Paused:
		text = "the scale-in of " + stores + " is " + m.DescribePause()
	case m.State == NoProgress:
		return "no Region has left " + stores + " for " + span
	case m.State == Stalled:
		if m.Idle < time.Hour {
			span = fmt.Sprint(int(m.Idle.Minutes()), " min")
		}

		return stores + inflect(len(m.Stores), " {has|have} been stalled for ") + span

	case m.State == Moving && m.PerSecond > 0:
		text = PerMinute(m.PerSecond) + " Regions per minute are leaving " + stores
	case m.State == Moving:
		text = "Regions are leaving " + stores
	}

	if !m.FinishAt.IsZero() {
		return text + "; expected to finish around " + m.FinishAt.Format("Mon 2006-01-02 15:04 MST")
	}

	if m.TimeLeft > 0 {
		text += "; " + humanize.FormatEstimate(m.TimeLeft) + " remaining"
	}

	return text
}

// Headline combines the progress with the first cause, if that is a problem. The cause comes first if it
// endangers data or availability, or blocks no Region.
func Headline(m Movement, causes []finding.Finding) string {
	if len(causes) == 0 || causes[0].Result != problem && causes[0].Name != UnconfirmedName {
		if m.State == NoProgress {
			return m.String() + "; check again in a minute"
		}

		return m.String()
	}

	m.TimeLeft, m.FinishAt = 0, time.Time{} // some Regions may never leave

	switch top := causes[0]; {
	case m.State == Paused && top.Name == OwnLimitName:
		return top.Summary
	case !IsBlocking(&top) || slices.Contains(harmfulCauses, top.Name):
		return top.Summary + "; " + m.String()
	case m.State == Stalled || m.State == NoProgress:
		return m.String() + ": " + top.Summary
	default:
		return m.String() + ", but " + top.Summary
	}
}

// PerMinute formats a per-second rate as a per-minute number, with one decimal below 10: "45", "2.9".
func PerMinute(perSecond float64) string {
	if rate := perSecond * 60; rate < 10 {
		return strings.TrimSuffix(fmt.Sprintf("%.1f", rate), ".0")
	}

	return fmt.Sprintf("%.0f", perSecond*60)
}

// MayBeAdvancing reports whether a store counts as stalled, but would not after a recent change of the PD leader.
func (ev *Evidence) MayBeAdvancing() bool {
	_, m := ev.buildTracks()
	return m.MayBeAdvancing()
}

// buildTracks returns the track of each subject store being scaled in, and their combined progress.
func (ev *Evidence) buildTracks() (map[cluster.StoreID]Track, Movement) {
	var limits time.Duration
	if ev.Limits != nil {
		limits = ev.Forecast.MinDuration
	}

	var moves []Movement
	tracks := map[cluster.StoreID]Track{}

	for _, sum := range ev.Summaries {
		s := ev.Store(sum.ID)
		if s == nil || !s.Leaving() {
			continue
		}

		if ev.Region != 0 {
			sum.Regions = s.RegionCount
		}

		t := ev.buildTrack(s.ID, sum.Regions)
		if later, ok := ev.Later[s.ID]; ok {
			t = t.With(later.At, max(sum.Regions+later.Regions-s.RegionCount, 0))
		}

		tracks[s.ID] = t
		m := t.Movement(s.ID, limits).WithOperators(ev.Running, ev.PDElected, ev.ReadAt)
		moves = append(moves, m.Under(ev.Schedules[s.ID], limits, ev.Forecast.CountUnlimited(s.ID)))
	}

	return tracks, CombineMovements(moves)
}

// buildTrack reconstructs the track of a store from its current Region count. PD's operator records cover
// the last ten minutes, and ebb's own samples the time before.
func (ev *Evidence) buildTrack(id cluster.StoreID, regions int) Track {
	past, first := ev.Past[id], ev.ReadAt

	var moves []time.Time

	for _, op := range slices.Concat(ev.Records, ev.Running) {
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

	if ev.hasHiddenMoves(id, moves) {
		return ev.buildTrackFromSamples(past, regions, moves)
	}

	seen := first.Before(ev.ReadAt)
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

	t = t.withSparseSample(ev.ReadAt, regions)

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
func (ev *Evidence) hasHiddenMoves(id cluster.StoreID, moves []time.Time) bool {
	isRecent := func(at time.Time) bool { return ev.ReadAt.Sub(at) < StallThreshold }

	transfers := lists.Where(ev.Records, func(op cluster.Operator) bool {
		var from, to cluster.StoreID

		_, err := fmt.Sscanf(op.Brief, "transfer leader: store %d to %d", &from, &to)

		return err == nil && isRecent(op.FinishedAt) && from != id && slices.Contains(ev.Forecast.TargetStores, to)
	})

	return len(transfers) > len(lists.Where(moves, isRecent))
}

// buildTrackFromSamples is buildTrack for incomplete records. These prove progress, but neither a rate nor a stall.
func (ev *Evidence) buildTrackFromSamples(past History, regions int, moves []time.Time) Track {
	t := Track{late: past.StartedAt.IsZero()}
	for _, c := range past.Counts {
		t = t.withSparseSample(c.At, c.Regions)
	}

	t = t.withSparseSample(ev.ReadAt, regions)

	if n := len(moves); n > 0 && !t.moved && ev.ReadAt.Sub(moves[n-1]) < MinPause {
		t.since, t.moved = moves[n-1], true
	}

	return t
}
