package progress

import (
	"cmp"
	"context"
	"slices"
	"time"

	"ebb/internal/diagnose"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/preflight"
	"ebb/pdclient/cluster"
)

// Phase is where a watched store stands.
type Phase string

// The phases. All but PhaseLeaving are final.
const (
	PhaseLeaving Phase = "leaving"
	// PhaseTombstone: PD says Tombstone, and no Region has a peer on the store.
	PhaseTombstone Phase = "tombstone"
	// PhaseEarlyTombstone: PD is done with the store, but Regions still have a peer on it
	// (9.0-beta.2 and master decide by Region size, which is 0 after a restart).
	PhaseEarlyTombstone Phase = "tombstone-with-regions"
	// PhaseCameBack: the store is Up again; the scale-in was cancelled.
	PhaseCameBack Phase = "came-back"
	// PhaseGone: PD has no record of the store any more.
	PhaseGone Phase = "gone"
)

// IsFinal reports whether the phase ends the watching of the store.
func (p Phase) IsFinal() bool { return p != PhaseLeaving }

// Event is what has happened to a watched store.
type Event struct {
	// Type is one of those in docs/json.md: a final Phase, EventProgress, or a turn on the way.
	Type  string
	At    time.Time
	Store *StoreWatch
	// Text says it, with the store as its subject; "" for mere progress.
	Text string
}

// Types of a Event that callers act on.
const (
	EventProgress = "progress" // comes with each reading of a store that is still leaving
	EventStalled  = "stalled"  // no Region leaves the store any more
	EventMoving   = "moving"   // Regions leave it again
)

// Watch follows stores until they have left.
type Watch struct {
	Stores []StoreWatch
	// Report is the latest diagnosis of the stores, nil before the first.
	Report *diagnose.Report
}

// StoreWatch is how far one store has come.
type StoreWatch struct {
	ID      cluster.StoreID `json:"store_id"`
	Address string          `json:"address"`
	Node    string          `json:"node,omitempty"`
	Phase   Phase           `json:"phase"`
	// State is PD's own word; "" if PD has no record of the store.
	State string `json:"state"`
	// NoHeartbeat is set when PD has received none for 20 s. PD calls a dead store Offline, too.
	NoHeartbeat   bool  `json:"no_heartbeat"`
	Regions       int   `json:"regions"`
	Leaders       int   `json:"leaders"`
	RegionSizeMiB int64 `json:"region_size_mib"`
	// InitialRegions is the count when the scale-in began, or else when the watching began.
	InitialRegions int               `json:"initial_regions"`
	Movement       diagnose.Movement `json:"movement"`
	// Stuck is the number of Regions that stay until something is changed, nil when it is not known.
	Stuck *int `json:"stuck,omitempty"`

	// Remaining are the Regions of PhaseEarlyTombstone.
	Remaining cluster.EarlyTombstone `json:"-"`

	track diagnose.Track
	// perRegion is the time that the store limits need for a Region, according to report.
	perRegion time.Duration
	report    *diagnose.Report
	// seen is set after the first reading.
	seen bool
	// lastHeartbeat is the latest heartbeat that PD has shown, and forgot when it began to show an earlier one.
	lastHeartbeat, staleSince time.Time
}

// IsStalled reports whether no Region leaves the store.
func (s *StoreWatch) IsStalled() bool { return s.Movement.State == diagnose.Standing }

// Has reports whether a store is watched, or was until its end.
func (w *Watch) Has(id cluster.StoreID) bool {
	return slices.ContainsFunc(w.Stores, func(s StoreWatch) bool { return s.ID == id })
}

// Leaving returns the stores that have not come to an end.
func (w *Watch) Leaving() []StoreWatch {
	return lists.Without(w.Stores, func(s StoreWatch) bool { return s.Phase.IsFinal() })
}

// Done reports whether every store has come to an end.
func (w *Watch) Done() bool { return len(w.Leaving()) == 0 }

// Headline says what moves, and if nothing does, why not.
func (w *Watch) Headline() string {
	var moves []diagnose.Movement
	for _, s := range w.Leaving() {
		moves = append(moves, s.Movement)
	}

	report := cmp.Or(w.Report, new(diagnose.Report))

	return diagnose.Headline(diagnose.Together(moves), report.Causes)
}

// Update takes a reading of the stores at the time now, by the watcher's own clock, and returns what
// has happened. The error says that the Regions of a store that PD is done with could not be
// read; that store is still leaving then.
func (w *Watch) Update(ctx context.Context, pd preflight.PDClient, snap *cluster.Snapshot, now time.Time) (events []Event, err error) {
	for i := range w.Stores {
		s := &w.Stores[i]
		store, before := snap.Store(s.ID), *s

		if s.Phase.IsFinal() || s.isStale(store, now) {
			continue
		}

		s.seen, s.State = true, ""

		if store != nil {
			s.Address, s.State, s.NoHeartbeat = store.Address, store.StateName, store.Silent(snap.ReadAt)
			s.Regions, s.Leaders, s.RegionSizeMiB = store.RegionCount, store.LeaderCount, store.RegionSizeMiB
		}

		switch {
		case store.Gone():
			err = cmp.Or(err, s.finish(ctx, pd, snap))
		case store.State == cluster.Up:
			s.Phase = PhaseCameBack
		default:
			s.measure(w.Report, now, !before.seen)
		}

		if kind, text := s.describeTransition(&before); kind != "" {
			events = append(events, Event{kind, now, s, text})
		}

		switch {
		case s.Phase.IsFinal():
			continue
		case s.IsStalled() && !before.IsStalled():
			text := "is standing still with " + humanize.Plural(s.Regions, "Region")
			events = append(events, Event{EventStalled, now, s, text})
		case before.IsStalled() && !s.IsStalled():
			events = append(events, Event{EventMoving, now, s, "is moving Regions again"})
		}

		events = append(events, Event{EventProgress, now, s, ""})
	}

	return events, err
}

// newLeaderDelay is how long a new PD leader may take to receive a heartbeat of each store.
const newLeaderDelay = 30 * time.Second

// isStale reports whether PD knows less of the store than before: after a change of its leader, the
// store seems to be silent and empty until its next heartbeat.
func (s *StoreWatch) isStale(store *cluster.Store, now time.Time) bool {
	switch {
	case store.Gone():
		return false
	case !store.LastHeartbeat.Before(s.lastHeartbeat):
		s.lastHeartbeat, s.staleSince = store.LastHeartbeat, time.Time{}
		return false
	case s.staleSince.IsZero():
		s.staleSince = now
	}

	return now.Sub(s.staleSince) < newLeaderDelay
}

// finish finds out whether Regions still have a peer on a store that PD is done with.
func (s *StoreWatch) finish(ctx context.Context, pd preflight.PDClient, snap *cluster.Snapshot) (err error) {
	s.Movement, s.Stuck = diagnose.Movement{}, nil

	regions := pd.RegionsOfStore(ctx, s.ID)

	s.Remaining, err = cluster.JudgeTombstone(regions, s.ID, cluster.IndexStores(snap.Stores), snap.ReadAt)
	if err != nil {
		return err
	}

	s.Regions, s.Leaders, s.RegionSizeMiB = s.Remaining.Regions, 0, 0

	switch {
	case s.Regions > 0:
		s.Phase = PhaseEarlyTombstone
	case s.State == "":
		s.Phase = PhaseGone
	default:
		s.Phase = PhaseTombstone
	}

	return nil
}

// measure follows the number of Regions. At first, the report says how they have left so far.
func (s *StoreWatch) measure(r *diagnose.Report, now time.Time, first bool) {
	if first {
		s.InitialRegions = max(s.InitialRegions, s.Regions)

		if r != nil {
			s.track = r.Tracks[s.ID].Shift(now.Sub(r.ReadAt))
		}
	}

	if r != s.report && r.Outlook != nil {
		s.report, s.Stuck = r, new(r.Outlook.Stay(s.ID))
		s.perRegion = r.Outlook.AtLeast / time.Duration(max(s.Regions, 1))
	}

	s.track = s.track.With(now, s.Regions)
	s.Movement = s.track.Movement(s.ID, s.perRegion*time.Duration(s.Regions))
}

// describeTransition returns the Type and Text of a change of state since the reading before; "" if there is none.
func (s *StoreWatch) describeTransition(before *StoreWatch) (kind, text string) {
	switch {
	case s.Phase == PhaseTombstone:
		return string(s.Phase), "is Tombstone, and no Region has a peer on it"
	case s.Phase == PhaseGone:
		return string(s.Phase), "was removed from PD, and no Region has a peer on it"
	case s.Phase == PhaseEarlyTombstone:
		state := cmp.Or(s.State, "not known to PD")
		return string(s.Phase), "is " + state + ", but still has peers of " + humanize.Plural(s.Regions, "Region")
	case s.Phase == PhaseCameBack:
		return string(s.Phase), "is " + s.State + " again"
	case !before.seen:
		return "watching", ""
	case s.NoHeartbeat && !before.NoHeartbeat:
		return "state", "is " + s.State + " now, and PD receives no heartbeat from it"
	case s.State != before.State, s.NoHeartbeat != before.NoHeartbeat:
		return "state", "is " + s.State + " now"
	}

	return "", ""
}
