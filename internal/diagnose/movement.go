package diagnose

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/cluster"
)

// State says whether Regions leave the stores that are being scaled in.
type State string

// The states.
const (
	// Begun: no Region has left yet, and it is too early to say more.
	Begun State = "begun"
	// Unmoved: none has left while ebb looked, and nothing is known of the time before.
	Unmoved State = "unmoved"
	// Moving: a Region has left lately; see [Standstill].
	Moving State = "moving"
	// Standing: none has. That is a problem, whatever else is known.
	Standing State = "standing-still"
	// Emptied: no Region is left, and PD will set Tombstone.
	Emptied State = "emptied"
)

// Standstill is how long no Region may leave: PD's checkers find each Region within seconds.
// Where the store limits let few of them leave, it is up to five times as long.
const Standstill = time.Minute

// settledAfter is how long the rate is measured until it counts: PD begins with a burst,
// or with a pause.
const settledAfter = 30 * time.Second

// Movement is what moves off stores that are being scaled in. All commands say it in the same
// words; see String.
type Movement struct {
	State  State             `json:"state"`
	Stores []cluster.StoreID `json:"stores"`
	// For is the time since a Region left last, or since the beginning.
	For time.Duration `json:"for_ns"`
	// PerSecond is the number of Regions that leave in a second, over the last minute.
	PerSecond float64 `json:"regions_per_second"`
	// Left is the time until all have left; 0 if it is not known.
	Left time.Duration `json:"left_ns"`
}

// Count is the number of Regions on a store at some time.
type Count struct {
	At      time.Time `json:"at"`
	Regions int       `json:"regions"`
}

// Track follows how the Regions leave a store. It is a value: With returns the next one.
type Track struct {
	counts []Count   // of the last minute, and the last one before
	since  time.Time // when a Region left last, or the first count
	left   bool      // a Region has left since the first count
	late   bool      // the first count is not from the beginning of the scale-in
}

// With adds a count.
func (t Track) With(at time.Time, regions int) Track {
	n := len(t.counts)
	switch {
	case n == 0:
		t.since = at
	case regions < t.counts[n-1].Regions:
		t.since, t.left = at, true
	}

	from := max(n-1, 0)
	for from > 0 && t.counts[from].At.After(at.Add(-Standstill)) {
		from--
	}

	t.counts = append(slices.Clone(t.counts[from:]), Count{at, regions})

	return t
}

// read adds a count that PD keeps no record of. Between two that lie far apart, the Regions can
// have left at any time.
func (t Track) read(at time.Time, regions int) Track {
	if n := len(t.counts); n > 0 && regions < t.counts[n-1].Regions && at.Sub(t.counts[n-1].At) > Standstill {
		t = Track{late: true}
	}

	return t.With(at, regions)
}

// Shift is the track by another clock.
func (t Track) Shift(by time.Duration) Track {
	t.counts = slices.Clone(t.counts)
	for i := range t.counts {
		t.counts[i].At = t.counts[i].At.Add(by)
	}

	t.since = t.since.Add(by)

	return t
}

// Tells reports whether the track is long enough to say whether Regions leave.
func (t *Track) Tells() bool {
	n := len(t.counts)
	return n > 0 && (t.left || !t.late || t.counts[n-1].At.Sub(t.since) >= secondLook)
}

// Movement judges the track of a store. The store limits allow no less time than limits: most
// Regions can leave quickly while the last ones wait for one store.
func (t *Track) Movement(id cluster.StoreID, limits time.Duration) Movement {
	m := Movement{State: Begun, Stores: []cluster.StoreID{id}}
	if len(t.counts) == 0 {
		return m
	}

	first, last := t.counts[0], t.counts[len(t.counts)-1]
	m.For = max(last.At.Sub(t.since), 0) // the track may begin with counts by another clock

	// A store with few Regions loses one now and then while others lose many.
	patience := min(max(Standstill, 5*limits/time.Duration(max(last.Regions, 1))), 5*Standstill)
	switch {
	case last.Regions == 0 && m.For < Standstill:
		m.State = Emptied
	case m.For >= patience:
		m.State = Standing
	case t.left:
		m.State = Moving
	case t.late:
		m.State = Unmoved
	}

	if m.State != Begun && m.State != Moving {
		return m
	}

	m.Left = limits

	span := last.At.Sub(first.At)
	if gone := first.Regions - last.Regions; gone > 0 && span >= secondLook { // less is no rate
		m.PerSecond = float64(gone) / span.Seconds()
		if limits == 0 || span >= settledAfter {
			m.Left = max(limits, time.Duration(float64(last.Regions)/m.PerSecond*float64(time.Second)))
		}
	}

	m.Left = m.Left.Round(time.Second)

	return m
}

// Together is the movement off several stores: one that stands still is what matters.
func Together(moves []Movement) Movement {
	var all Movement
	for _, state := range []State{Standing, Moving, Unmoved, Begun, Emptied} {
		for i := range moves {
			m := &moves[i]
			if m.State != state {
				continue
			}

			if len(all.Stores) == 0 || m.For < all.For {
				all.For = m.For
			}

			all.State, all.Stores = state, append(all.Stores, m.Stores...)
			all.PerSecond, all.Left = all.PerSecond+m.PerSecond, max(all.Left, m.Left)
		}

		if len(all.Stores) > 0 {
			break
		}
	}

	return all
}

// String is the first thing that is said of a scale-in, without a full stop.
func (m Movement) String() string {
	stores := cluster.StoresInWords(m.Stores)
	var text string
	switch m.State {
	case Emptied:
		return "no Region is left on " + stores + ", and PD sets Tombstone within ten seconds"
	case Unmoved:
		return fmt.Sprintf("no Region has left %s for %s", stores, cluster.FormatDuration(m.For))
	case Standing:
		return fmt.Sprintf("%s %s been standing still for %s", stores, cluster.Word(len(m.Stores), "has", "have"),
			span(m.For))
	case Moving:
		text = "Regions are leaving " + stores
		if m.PerSecond > 0 {
			text = PerMinute(m.PerSecond) + " Regions a minute leave " + stores
		}
	case Begun:
		text = "the scale-in of " + stores + " has just begun"
	}

	if m.Left > 0 {
		text += "; " + cluster.FormatEstimate(m.Left) + " left"
	}

	return text
}

// PerMinute writes how many that is in a minute: "45", or "2.9" for few.
func PerMinute(perSecond float64) string {
	if rate := perSecond * 60; rate < 10 {
		return strings.TrimSuffix(fmt.Sprintf("%.1f", rate), ".0")
	}

	return fmt.Sprintf("%.0f", perSecond*60)
}

// span is a time in minutes, hours or days: "4 min".
func span(d time.Duration) string {
	if d < time.Hour {
		return fmt.Sprintf("%d min", int(d.Minutes()))
	}

	return cluster.FormatDuration(d)
}

// Past is what ebb itself knows of a scale-in: when it was begun from this machine, if it was,
// and earlier readings.
type Past struct {
	Began  time.Time `json:"began,omitzero"`
	Counts []Count   `json:"counts,omitempty"`
}

// newTrack is the track of a store that has so many Regions now. PD remembers which Region left
// it, and when, for ten minutes; what ebb has read itself goes back further.
func newTrack(id cluster.StoreID, now Count, past Past, operators []cluster.Operator) Track {
	first, seen := now.At, false
	var left []time.Time
	for _, op := range operators {
		if op.CreatedAt.IsZero() || !op.TakesOff(id) || op.CreatedAt.Before(past.Began) {
			continue
		}

		// Others move Regions at all times.
		if (strings.Contains(op.Desc, "offline") || strings.Contains(op.Desc, "-down-")) &&
			op.CreatedAt.Before(first) {
			first, seen = op.CreatedAt, true
		}

		if op.Status == "SUCCESS" {
			left = append(left, op.FinishedAt)
		}
	}

	left = slices.DeleteFunc(left, func(at time.Time) bool { return at.Before(first) })
	slices.SortFunc(left, time.Time.Compare)

	t := Track{late: !seen && past.Began.IsZero()}
	for _, c := range past.Counts {
		if c.At.Before(first) {
			t = t.read(c.At, c.Regions)
		}
	}

	regions := now.Regions + len(left)
	if seen {
		t = t.read(first, regions)
	}

	for _, at := range left {
		regions--
		t = t.With(at, regions)
	}

	return t.read(now.At, now.Regions)
}

// follow reads from the evidence how the Regions leave each store that is being scaled in.
func (d *inquiry) follow() {
	var limits time.Duration
	if d.snap.Limits != nil {
		limits = d.outlook.AtLeast
	}

	var moves []Movement
	for _, s := range d.subjects.that((*cluster.Store).Leaving) {
		regions := d.tallyOf(s).Regions
		if d.Region != 0 {
			regions = s.RegionCount
		}

		t := newTrack(s.ID, Count{d.now, regions}, d.Past[s.ID], slices.Concat(d.Records, d.Running))
		if count, ok := d.Later.Regions[s.ID]; ok {
			t = t.With(d.now.Add(d.Later.After), max(regions+count-s.RegionCount, 0))
		}

		d.tracks[s.ID] = t
		moves = append(moves, t.Movement(s.ID, limits))
	}

	d.movement = Together(moves)
	slices.Sort(d.movement.Stores)
}

// stands reports whether the stores have been standing still.
func (d *inquiry) stands() bool { return d.movement.State == Standing }
