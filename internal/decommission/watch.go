package decommission

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/diagnose"
)

// Phase is where a watched store stands.
type Phase string

// Phases. All but PhaseLeaving are final.
const (
	PhaseLeaving Phase = "leaving"
	// PhaseTombstone: PD says Tombstone, and no region has a peer on the store.
	PhaseTombstone Phase = "tombstone"
	// PhaseEarlyTombstone: PD says Tombstone, but regions still name the store
	// (9.0-beta.2 and master decide by region size, which is 0 after a restart).
	PhaseEarlyTombstone Phase = "tombstone-with-regions"
	// PhaseCameBack: the store is Up again; the scale-in was cancelled.
	PhaseCameBack Phase = "came-back"
	// PhaseGone: PD has no record of the store any more.
	PhaseGone Phase = "gone"
)

// Final reports whether the phase ends the watching of the store.
func (p Phase) Final() bool { return p != PhaseLeaving }

// EventType names what happened to a watched store.
type EventType string

// Events of watching. Progress comes with every observation, the others once
// per transition.
const (
	EventWatching        EventType = "watching"
	EventProgress        EventType = "progress"
	EventState           EventType = "state" // PD's word for the store changed
	EventStalled         EventType = "stalled"
	EventMoving          EventType = "moving" // no longer stalled
	EventContactLost     EventType = "contact-lost"
	EventContactRegained EventType = "contact-regained"

	// How the watching of a store has ended.
	EventTombstone      = EventType(PhaseTombstone)
	EventEarlyTombstone = EventType(PhaseEarlyTombstone)
	EventCameBack       = EventType(PhaseCameBack)
	EventGone           = EventType(PhaseGone)
)

// Event is one thing that happened while watching.
type Event struct {
	Type EventType
	At   time.Time
	// Store is nil for events about PD itself.
	Store *StoreWatch
	// Err is set for contact-lost.
	Err error
}

// Observation is one reading of PD.
type Observation struct {
	// At is the watcher's own clock; rates and stalls are measured by it.
	At time.Time
	// Err is why PD could not be read, or only its stores, and not the Regions of one that
	// has left.
	Err    error
	ReadAt time.Time // PD's clock, for heartbeat ages
	Stores []cluster.Store
	// Remaining has the regions with a peer on a store that PD calls Tombstone or
	// does not know. No entry means that they could not be read.
	Remaining map[cluster.StoreID]cluster.EarlyTombstone
	// Report says what the leaving stores wait for; nil when it was not looked at.
	Report *diagnose.Report
}

// Watch is the state of watching some stores leave. It is a value: Step returns
// the next one and the events on the way, and never looks at a clock.
type Watch struct {
	Stores []StoreWatch
	// LostSince is when PD stopped answering, zero while it answers.
	LostSince time.Time
	Started   time.Time
	// Report is the last look at what the stores wait for, nil before the first.
	Report *diagnose.Report
}

// StoreWatch is the state of one store.
type StoreWatch struct {
	ID      cluster.StoreID `json:"store_id"`
	Address string          `json:"address"`
	Node    string          `json:"node,omitempty"`
	Phase   Phase           `json:"phase"`
	// State is PD's own word.
	State string `json:"state"`
	// NoHeartbeat is set when PD has received none for 20 s. PD calls a dead store
	// Offline, too.
	NoHeartbeat   bool  `json:"no_heartbeat"`
	Regions       int   `json:"regions"`
	Leaders       int   `json:"leaders"`
	RegionSizeMiB int64 `json:"region_size_mib"`
	// InitialRegions is the count when the scale-in began: the caller's, else PD's word when
	// the watching began.
	InitialRegions int               `json:"initial_regions"`
	Movement       diagnose.Movement `json:"movement"`
	// Stuck is the number of regions that stay until something is changed, nil when it is
	// not known.
	Stuck *int `json:"stuck,omitempty"`

	left cluster.EarlyTombstone
	seen bool
	// heard is the last heartbeat that PD has shown, and forgot when it showed an earlier one.
	heard, forgot time.Time
	track         diagnose.Track
	// limits is the time that the store limits needed when the store had limitsFor regions.
	limits    time.Duration
	limitsFor int
	measured  bool
}

// Stands reports whether no region leaves the store.
func (s *StoreWatch) Stands() bool { return s.Movement.State == diagnose.Standing }

// Headline says what moves, and if nothing does, why not.
func (w *Watch) Headline() string {
	var moves []diagnose.Movement
	for i := range w.Stores {
		if !w.Stores[i].Phase.Final() {
			moves = append(moves, w.Stores[i].Movement)
		}
	}

	if w.Report == nil {
		return diagnose.Headline(diagnose.Together(moves), nil)
	}

	return diagnose.Headline(diagnose.Together(moves), w.Report.Causes)
}

// NewWatch starts watching. Nodes gives the tiup IDs of stores that have one.
func NewWatch(ids []cluster.StoreID, nodes map[cluster.StoreID]string) Watch {
	w := Watch{}
	for _, id := range ids {
		w.Stores = append(w.Stores, StoreWatch{ID: id, Node: nodes[id], Phase: PhaseLeaving})
	}

	return w
}

// Has reports whether a store is watched, or was until its end.
func (w *Watch) Has(id cluster.StoreID) bool {
	return slices.ContainsFunc(w.Stores, func(s StoreWatch) bool { return s.ID == id })
}

// Done reports whether every store has come to an end.
func (w *Watch) Done() bool {
	return !slices.ContainsFunc(w.Stores, func(s StoreWatch) bool { return !s.Phase.Final() })
}

// Step takes one observation.
func (w Watch) Step(o Observation) (Watch, []Event) {
	next := w
	next.Stores = slices.Clone(w.Stores)
	if next.Started.IsZero() {
		next.Started = o.At
	}

	var events []Event
	switch lost := !next.LostSince.IsZero(); {
	case o.Err != nil && !lost:
		next.LostSince = o.At
		events = append(events, Event{Type: EventContactLost, At: o.At, Err: o.Err})
	case o.Err == nil && lost:
		next.LostSince = time.Time{}
		events = append(events, Event{Type: EventContactRegained, At: o.At})
	}

	if o.Err != nil && len(o.Stores) == 0 {
		return next, events
	}

	if o.Report != nil {
		next.Report = o.Report
	}

	stores := cluster.IndexStores(o.Stores)
	for i := range next.Stores {
		if s := &next.Stores[i]; !s.Phase.Final() && !s.forgotten(o, stores[s.ID]) {
			events = append(events, s.step(o, stores[s.ID])...)
		}
	}

	return next, events
}

// newLeader is how long a new PD leader may take to receive a heartbeat of each store.
const newLeader = 30 * time.Second

// forgotten reports whether PD knows less of the store than before: after a change of its leader, the
// store seems to be silent and empty until its next heartbeat.
func (s *StoreWatch) forgotten(o Observation, now *cluster.Store) bool {
	switch {
	case now.Gone():
		return false
	case !now.LastHeartbeat.Before(s.heard):
		s.heard, s.forgot = now.LastHeartbeat, time.Time{}
		return false
	case s.forgot.IsZero():
		s.forgot = o.At
	}

	return o.At.Sub(s.forgot) < newLeader
}

func (s *StoreWatch) step(o Observation, now *cluster.Store) []Event {
	before := *s
	first := !s.seen
	s.seen = true
	s.observe(o, now)
	var events []Event
	event := func(t EventType) { events = append(events, Event{Type: t, At: o.At, Store: s}) }
	switch {
	case first && !s.Phase.Final():
		event(EventWatching)
	case s.Phase != before.Phase:
		event(EventType(s.Phase))
		return events
	case s.State != before.State, s.NoHeartbeat != before.NoHeartbeat:
		event(EventState)
	}

	if s.Stands() != before.Stands() {
		event(map[bool]EventType{true: EventStalled, false: EventMoving}[s.Stands()])
	}

	event(EventProgress)

	return events
}

func (s *StoreWatch) observe(o Observation, now *cluster.Store) {
	if now == nil {
		s.State, s.Phase = "", PhaseGone
		s.settle(o)
		return
	}

	s.Address, s.State = now.Address, now.StateName
	s.NoHeartbeat = now.Silent(o.ReadAt)
	s.Regions, s.Leaders, s.RegionSizeMiB = now.RegionCount, now.LeaderCount, now.RegionSizeMiB
	switch now.State {
	case cluster.Tombstone:
		s.Phase = PhaseTombstone
		s.settle(o)
		return
	case cluster.Up:
		s.Phase = PhaseCameBack
		return
	}

	s.measure(o)
}

// settle looks at what still names a store that PD is done with.
func (s *StoreWatch) settle(o Observation) {
	remaining, looked := o.Remaining[s.ID]
	s.Movement, s.Stuck = diagnose.Movement{}, nil
	switch {
	case !looked:
		s.Phase = PhaseLeaving // cannot tell yet; look again
	case remaining.Regions > 0:
		s.Phase, s.Regions, s.left = PhaseEarlyTombstone, remaining.Regions, remaining
	default:
		s.Regions, s.Leaders, s.RegionSizeMiB = 0, 0, 0
	}
}

// measure follows the number of regions.
func (s *StoreWatch) measure(o Observation) {
	if r := o.Report; r != nil {
		if before, ok := r.Tracks[s.ID]; ok && !s.measured {
			s.track = before.Shift(o.At.Sub(r.ReadAt))
		}

		s.look(r)
	}

	if s.InitialRegions < s.Regions && !s.measured {
		s.InitialRegions = s.Regions
	}

	s.measured = true
	s.track = s.track.With(o.At, s.Regions)

	s.Movement = s.track.Movement(s.ID,
		time.Duration(float64(s.limits)*float64(s.Regions)/float64(max(s.limitsFor, 1))))
}

// look takes from a report what the regions wait for.
func (s *StoreWatch) look(r *diagnose.Report) {
	o := r.Outlook
	if o == nil {
		return
	}

	s.limits, s.limitsFor = o.AtLeast, s.Regions
	stuck := o.Stay(s.ID)
	s.Stuck = &stuck
}

// Errors that end a wait before every store has come to an end.
var (
	// ErrDetached: the context ended. The stores go on leaving.
	ErrDetached = errors.New("stopped watching; the scale-in continues")
	// ErrTimeout: there is no more time. The stores go on leaving.
	ErrTimeout = errors.New("not finished in time; the scale-in continues")
)

// LostContactError says that PD did not answer for too long. The stores may or
// may not go on leaving.
type LostContactError struct {
	For time.Duration
	Err error
}

func (e *LostContactError) Error() string {
	return fmt.Sprintf("watch: PD has not answered for %s: %v", e.For.Round(time.Second), e.Err)
}

func (e *LostContactError) Unwrap() error { return e.Err }

// Observe reads PD once: the stores, and the regions on those that are gone.
func (w *Watch) Observe(ctx context.Context, pd PD, now func() time.Time) Observation {
	stores, readAt, err := pd.Stores(ctx)
	o := Observation{
		At:        now(),
		Err:       err,
		ReadAt:    readAt,
		Stores:    stores,
		Remaining: make(map[cluster.StoreID]cluster.EarlyTombstone),
	}

	if err != nil {
		return o
	}

	index := cluster.IndexStores(stores)
	for i := range w.Stores {
		id := w.Stores[i].ID
		if w.Stores[i].Phase.Final() || !index[id].Gone() {
			continue
		}

		left, err := cluster.JudgeTombstone(pd.RegionsOfStore(ctx, id), id, index, readAt)
		if err != nil {
			o.Err = err // without the list there is no telling whether the store has left
			continue
		}

		o.Remaining[id] = left
	}

	return o
}

// UnfinishedError says that the watching ended, but not with every store gone
// from the cluster the right way.
type UnfinishedError struct{ Stores []StoreWatch }

// Has reports whether a store is one of those that have not gone.
func (e *UnfinishedError) Has(id cluster.StoreID) bool {
	return slices.ContainsFunc(e.Stores, func(s StoreWatch) bool { return s.ID == id })
}

// Cancelled reports whether nothing worse has happened than that the stores were set Up again.
func (e *UnfinishedError) Cancelled() bool {
	return !slices.ContainsFunc(e.Stores, func(s StoreWatch) bool { return s.Phase != PhaseCameBack })
}

func (e *UnfinishedError) Error() string {
	s := &e.Stores[0]
	switch s.Phase {
	case PhaseCameBack:
		return fmt.Sprintf("%s is %s again: its scale-in was cancelled", cluster.StoreName(s.ID, s.Address), s.State)
	case PhaseEarlyTombstone:
		if s.State == "" {
			return fmt.Sprintf("PD has no record of store %d, but %s a peer on it", s.ID,
				cluster.Agree(s.Regions, "Region", "still has", "still have"))
		}

		return s.left.Sentence(&cluster.Store{ID: s.ID, Address: s.Address})
	}

	return fmt.Sprintf("store %d is %s", s.ID, s.Phase)
}

// Hint says what to do about the first store.
func (e *UnfinishedError) Hint() string {
	switch s := &e.Stores[0]; {
	case s.Phase == PhaseCameBack:
		return "ebb audit says who cancelled it"
	case s.State == "":
		return "keep its data; ebb orphans says what to do with each peer"
	default:
		return s.left.Advice()
	}
}

// Verdict judges a watch that is done: nil when every store is Tombstone (or
// its record already removed) and no region names it.
func (w *Watch) Verdict() error {
	bad := slices.DeleteFunc(slices.Clone(w.Stores), func(s StoreWatch) bool {
		return s.Phase != PhaseCameBack && s.Phase != PhaseEarlyTombstone
	})
	if len(bad) > 0 {
		return &UnfinishedError{Stores: bad}
	}

	return nil
}
