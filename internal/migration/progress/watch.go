// Package progress tracks leaving stores from one PD snapshot to the next, and turns the differences into
// events.
package progress

import (
	"cmp"
	"context"
	"slices"
	"time"

	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/loss"
	"ebb/internal/analysis/movement"
	"ebb/internal/migration/limits"
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// A Phase is the state of a watched store. The summary of a command also uses the values of job.Removal.
type Phase string

// All phases except PhaseLeaving are final.
const (
	PhaseLeaving Phase = cluster.StateOffline
	// PhaseTombstone means that the store is Tombstone and no Region has a peer on it.
	PhaseTombstone Phase = cluster.StateTombstone
	// PhaseEarlyTombstone means that the store is Tombstone or unknown to PD although Regions still have a
	// peer on it. PD 9.0-beta.2 and master decide by Region size, which is 0 after a restart.
	PhaseEarlyTombstone Phase = "Tombstone with Regions"
	// PhaseUpAgain means that the store is Up again because the scale-in was cancelled.
	PhaseUpAgain Phase = "Up"
	// PhaseNotInPD means that PD no longer has a record of the store.
	PhaseNotInPD Phase = "not in PD"
)

// IsFinal reports whether a store in this phase is no longer polled.
func (p Phase) IsFinal() bool { return p != PhaseLeaving }

// An Event reports the progress or a state change of a watched store.
type Event struct {
	// Type is one of the event types listed in docs/json.md.
	Type  string
	At    time.Time
	Store *StoreWatch
	// Text is a sentence without its subject, the store. It is empty for EventProgress.
	Text string
}

// Event types that callers act on.
const (
	EventProgress = "progress" // sent on every update while the store is leaving
	EventPaused   = "paused"   // a pause stops the migration
	EventResumed  = "resumed"  // it no longer does
	EventStalled  = "stalled"  // Regions have stopped leaving the store
	EventMoving   = "moving"   // Regions are leaving the store again

	EventUpAgain        = "up-again"               // the store has reached PhaseUpAgain
	EventEarlyTombstone = "tombstone-with-regions" // the store has reached PhaseEarlyTombstone
)

// A Watch tracks the progress of leaving stores. It is not safe for concurrent use.
type Watch struct {
	// Pauses is the result of [limits.State.PauseReasons].
	Pauses map[cluster.StoreID]string
	// Limits reports whether the limits that ebb has lowered in the cluster are in force.
	Limits []limits.Status
	Stores []StoreWatch
	// Report is the latest diagnosis of the stores, or nil if there is none yet.
	Report *diagnose.Report
	// Replicas is the count of Report, brought up to date by the latest update. It can be nil.
	Replicas *loss.Replicas
	// PDElectedAt returns when the PD leader last changed, on PD's clock, or zero if that is unknown. It can be nil.
	PDElectedAt func(ctx context.Context, clusterID uint64) time.Time
}

// A StoreWatch is the progress of one store.
type StoreWatch struct {
	ID      cluster.StoreID `json:"store_id"`
	Address string          `json:"address"`
	Node    string          `json:"node,omitempty"`
	Phase   Phase           `json:"phase"`
	// State is PD's state name, or empty if PD has no record of the store.
	State string `json:"state"`
	// NoHeartbeat is set if PD has received no heartbeat for 20 s. State does not show this: a dead store
	// stays Offline.
	NoHeartbeat   bool  `json:"no_heartbeat"`
	Regions       int   `json:"regions"`
	Leaders       int   `json:"leaders"`
	RegionSizeMiB int64 `json:"region_size_mib"`
	// InitialRegions is the Region count at the start of the scale-in or, if that is unknown, of the
	// watch.
	InitialRegions int `json:"initial_regions"`
	// InitialMiB is the size of those Regions, or 0 if it is unknown.
	InitialMiB int64             `json:"initial_region_size_mib,omitempty"`
	Movement   movement.Movement `json:"movement"`
	// Blocked is the number of Regions that cannot leave without intervention, or nil if unknown.
	Blocked *int `json:"blocked_regions,omitempty"`

	// MayDropPeers is set if PD can remove peers of the store without migrating them. That always applies to TiFlash:
	// the replicas of a table can be lowered at any time, and their peers can be gone before the next forecast.
	MayDropPeers bool `json:"-"`

	// Remaining describes the Regions that are left in PhaseEarlyTombstone.
	Remaining cluster.EarlyTombstone `json:"-"`

	track movement.Track
	// reportedWork is the result of limitedWork when report was new.
	reportedWork float64
	report       *diagnose.Report
	// unlimited and limited are the numbers of Regions that store limits ignore and count, according to report.
	unlimited, limited int
	// seen is set after the first update.
	seen bool
	// lastHeartbeat is the newest heartbeat that PD has reported. staleSince is when PD started to report
	// an older one, or zero.
	lastHeartbeat, staleSince time.Time
}

// DescribeDeparture returns what has happened to the peers that have left the store: "migrated" or "removed".
func (s *StoreWatch) DescribeDeparture() string {
	if s.MayDropPeers {
		return "removed"
	}

	return "migrated"
}

// IsStalled reports whether Regions have stopped leaving the store.
func (s *StoreWatch) IsStalled() bool { return s.Movement.State == movement.Stalled }

// Has reports whether the watch contains a store, in any phase.
func (w *Watch) Has(id cluster.StoreID) bool {
	return slices.ContainsFunc(w.Stores, func(s StoreWatch) bool { return s.ID == id })
}

// Leaving returns the stores that have not reached a final phase.
func (w *Watch) Leaving() []StoreWatch {
	return lists.Without(w.Stores, func(s StoreWatch) bool { return s.Phase.IsFinal() })
}

// Done reports whether all stores have reached a final phase.
func (w *Watch) Done() bool { return len(w.Leaving()) == 0 }

// IsStalled reports whether stores are leaving, and all of them are stalled.
func (w *Watch) IsStalled() bool {
	return !w.Done() && !slices.ContainsFunc(w.Leaving(), func(s StoreWatch) bool { return !s.IsStalled() })
}

// ResetHistory discards the earlier Region counts, so that the time until now does not count as a stall.
func (w *Watch) ResetHistory() {
	for i := range w.Stores {
		w.Stores[i].track = movement.Track{}
	}
}

// DiscardEstimates clears the rates and the remaining times until the next update.
func (w *Watch) DiscardEstimates() {
	for i := range w.Stores {
		w.Stores[i].discardEstimates()
	}
}

func (s *StoreWatch) discardEstimates() {
	s.Movement.PerSecond, s.Movement.TimeLeft = 0, 0
}

// Headline summarizes the migration in one line, including the cause of a stall.
func (w *Watch) Headline() string {
	moves := lists.Map(w.Leaving(), func(s StoreWatch) movement.Movement { return s.Movement })
	report := cmp.Or(w.Report, new(diagnose.Report))

	return diagnose.Headline(movement.Combine(moves), report.Causes)
}

func (w *Watch) readElection(ctx context.Context, snap *cluster.Snapshot) time.Time {
	if w.PDElectedAt == nil {
		return time.Time{}
	}

	return w.PDElectedAt(ctx, snap.ClusterID())
}

// Update applies a snapshot and returns the resulting events. now is the local time. If the Regions of a
// Tombstone store cannot be read, that store stays in PhaseLeaving, the others are still updated, and
// Update returns the first such error.
func (w *Watch) Update(ctx context.Context, pd change.PDClient, snap *cluster.Snapshot, now time.Time) (events []Event, err error) {
	if w.Report != nil {
		w.Replicas = w.Report.Replicas.At(snap)
	}

	for i := range w.Stores {
		s := &w.Stores[i]
		store, before := snap.Store(s.ID), *s

		if s.Phase.IsFinal() || s.isStale(store, now) {
			s.discardEstimates()
			continue
		}

		s.seen, s.State = true, ""

		if store != nil {
			s.Address, s.State, s.NoHeartbeat = store.Address, store.StateName, store.Silent(snap.ReadAt)
			s.Regions, s.Leaders, s.RegionSizeMiB = store.RegionCount, store.LeaderCount, store.RegionSizeMiB
			s.MayDropPeers = s.MayDropPeers || store.Engine() == cluster.TiFlash
		}

		switch {
		case store.Gone():
			err = cmp.Or(err, s.finish(ctx, pd, snap))
		case store.State == cluster.Up:
			s.Phase = PhaseUpAgain
		default:
			s.measure(w.Report, w.Pauses[s.ID], now, !before.seen)

			if s.Movement.MayBeAdvancing() && !before.IsStalled() { // only a Region that leaves ends a stall
				running, _ := pd.Operators(ctx) // without them, the store counts as stalled
				s.Movement = s.Movement.WithOperators(running, w.readElection(ctx, snap), snap.ReadAt)
			}
		}

		if kind, text := s.describeTransition(&before); kind != "" {
			events = append(events, Event{Type: kind, At: now, Store: s, Text: text})
		}

		switch {
		case s.Phase.IsFinal():
			continue
		case s.Movement.PauseReason != before.Movement.PauseReason && s.Movement.PauseReason != "":
			events = append(events, Event{Type: EventPaused, At: now, Store: s, Text: "is " + s.Movement.DescribePause()})
		case s.Movement.PauseReason != before.Movement.PauseReason:
			events = append(events, Event{Type: EventResumed, At: now, Store: s, Text: "is no longer paused"})
		case s.IsStalled() && !before.IsStalled():
			text := "is stalled with " + humanize.Plural(s.Regions, "Region")
			events = append(events, Event{Type: EventStalled, At: now, Store: s, Text: text})
		case before.IsStalled() && !s.IsStalled():
			events = append(events, Event{Type: EventMoving, At: now, Store: s, Text: "is migrating Regions again"})
		}

		events = append(events, Event{Type: EventProgress, At: now, Store: s})
	}

	return events, err
}

// newLeaderDelay is how long a new PD leader may take to receive a heartbeat of each store.
const newLeaderDelay = 30 * time.Second

// isStale records the store's heartbeat and reports whether PD's record is older than one seen before.
// After a PD leader change, a store appears silent and empty until its next heartbeat.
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

// finish sets the final phase of a store that is Tombstone or unknown to PD, depending on whether Regions
// still have a peer on it.
func (s *StoreWatch) finish(ctx context.Context, pd change.PDClient, snap *cluster.Snapshot) (err error) {
	s.Movement, s.Blocked = movement.Movement{}, nil

	regions := pd.RegionsOfStore(ctx, s.ID)

	s.Remaining, err = cluster.EvaluateTombstone(regions, s.ID, cluster.IndexStores(snap.Stores), snap.ReadAt)
	if err != nil {
		return err
	}

	s.Regions, s.Leaders, s.RegionSizeMiB = s.Remaining.Regions, 0, 0

	switch {
	case s.Regions > 0:
		s.Phase = PhaseEarlyTombstone
	case s.State == "":
		s.Phase = PhaseNotInPD
	default:
		s.Phase = PhaseTombstone
	}

	return nil
}

// measure updates the migration rate. The first call seeds the history from the diagnosis.
func (s *StoreWatch) measure(r *diagnose.Report, pauseReason string, now time.Time, first bool) {
	if first {
		if s.InitialRegions <= s.Regions {
			s.InitialRegions, s.InitialMiB = s.Regions, s.RegionSizeMiB
		}

		if r != nil {
			s.track = r.Tracks[s.ID].Shift(now.Sub(r.ReadAt))
		}
	}

	if r != s.report && r.Forecast != nil {
		s.report, s.Blocked = r, new(r.Forecast.CountBlocked(s.ID))
		s.unlimited = r.Forecast.CountUnlimited(s.ID)
		s.limited = max(s.Regions-s.unlimited, 0)
		s.reportedWork = s.limitedWork()
		s.MayDropPeers = s.MayDropPeers || r.Forecast.DroppedPeers > 0
	}

	if pauseReason != "" { // the time of a pause must not count as a stall afterwards
		s.track = movement.Track{}
	}

	s.unlimited = min(s.unlimited, max(s.Regions-s.limited, 0)) // these Regions leave first

	var least time.Duration
	if s.reportedWork > 0 {
		least = time.Duration(float64(s.report.Forecast.MinDuration) * s.limitedWork() / s.reportedWork)
	}

	s.track = s.track.With(movement.Sample{At: now, Regions: s.Regions, MiB: s.RegionSizeMiB})
	s.Movement = s.track.Movement(s.ID, least).WithPause(pauseReason, s.unlimited)
}

// limitedWork returns the work that is left for the Regions that store limits count.
func (s *StoreWatch) limitedWork() float64 {
	return movement.Work(s.Regions-s.unlimited, max(s.RegionSizeMiB-int64(s.unlimited)*cluster.EmptyRegionMiB, 0))
}

// describeTransition returns the event type and text for a state change since the previous update. kind is
// empty if nothing has changed.
func (s *StoreWatch) describeTransition(before *StoreWatch) (kind, text string) {
	switch {
	case s.Phase == PhaseTombstone:
		return "tombstone", "is Tombstone, and no Region has a peer on it"
	case s.Phase == PhaseNotInPD:
		return "not-in-pd", "was removed from PD, and no Region has a peer on it"
	case s.Phase == PhaseEarlyTombstone:
		state := cmp.Or(s.State, "unknown to PD")
		return EventEarlyTombstone, "is " + state + ", but still has peers of " + humanize.Plural(s.Regions, "Region")
	case s.Phase == PhaseUpAgain:
		return EventUpAgain, "is " + s.State + " again"
	case !before.seen:
		return "watching", ""
	case s.NoHeartbeat && !before.NoHeartbeat:
		return "state", "is now " + s.State + ", and PD receives no heartbeats from it"
	case s.State != before.State, s.NoHeartbeat != before.NoHeartbeat:
		return "state", "is now " + s.State
	}

	return "", ""
}
