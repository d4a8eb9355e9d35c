package decommission

import (
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"

	"ebb/internal/cluster"
)

// script feeds one observation after the other, a given time apart, and
// collects the types of the events that are not mere progress.
func script(w Watch, every time.Duration, observations ...Observation) (Watch, []EventType) {
	var types []EventType
	for i, o := range observations {
		o.At = now.Add(time.Duration(i) * every)
		if o.ReadAt.IsZero() {
			o.ReadAt = now // heartbeats go on
		}

		var events []Event
		w, events = w.Step(o)
		for _, e := range events {
			if e.Type != EventProgress {
				types = append(types, e.Type)
			}
		}
	}

	return w, types
}

func leavingWith(regions int) Observation {
	return Observation{Stores: []cluster.Store{tikv(4, offline, func(s *cluster.Store) { s.RegionCount = regions })}}
}

func tombstoneWith(remaining int) Observation {
	return Observation{
		Stores:    []cluster.Store{tikv(4, tombstone)},
		Remaining: map[cluster.StoreID]cluster.EarlyTombstone{4: {Regions: remaining}},
	}
}

func TestWatchTransitions(t *testing.T) {
	up := Observation{Stores: []cluster.Store{tikv(4)}}
	lost := Observation{Err: errors.New("connection refused")}

	gone := func(remaining int) Observation {
		return Observation{Remaining: map[cluster.StoreID]cluster.EarlyTombstone{4: {Regions: remaining}}}
	}

	tests := []struct {
		name   string
		seen   []Observation
		events []EventType
		phase  Phase
		fails  bool
	}{
		{
			"drained",
			[]Observation{leavingWith(10), leavingWith(0), tombstoneWith(0)},
			[]EventType{EventWatching, EventTombstone},
			PhaseTombstone,
			false,
		},
		{
			"Tombstone with Regions left",
			[]Observation{leavingWith(10), tombstoneWith(6)},
			[]EventType{EventWatching, EventEarlyTombstone},
			PhaseEarlyTombstone,
			true,
		},
		{
			"Tombstone, but the Regions could not be counted",
			[]Observation{leavingWith(10), {Stores: []cluster.Store{tikv(4, tombstone)}}, tombstoneWith(0)},
			[]EventType{EventWatching, EventState, EventTombstone},
			PhaseTombstone,
			false,
		},
		{
			"cancelled elsewhere",
			[]Observation{leavingWith(10), up},
			[]EventType{EventWatching, EventCameBack},
			PhaseCameBack,
			true,
		},
		{
			"record removed",
			[]Observation{leavingWith(0), gone(0)},
			[]EventType{EventWatching, EventGone},
			PhaseGone,
			false,
		},
		{
			"record removed with Regions left",
			[]Observation{leavingWith(3), gone(3)},
			[]EventType{EventWatching, EventEarlyTombstone},
			PhaseEarlyTombstone,
			true,
		},
		{
			"PD silent for a while",
			[]Observation{leavingWith(10), lost, lost, leavingWith(9), tombstoneWith(0)},
			[]EventType{EventWatching, EventContactLost, EventContactRegained, EventTombstone},
			PhaseTombstone,
			false,
		},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w, events := script(NewWatch([]cluster.StoreID{4}, nil), 10*time.Second, tt.seen...)
			if !slices.Equal(events, tt.events) {
				t.Errorf("events %v, want %v", events, tt.events)
			}

			if w.Stores[0].Phase != tt.phase || !w.Done() {
				t.Errorf("phase %v, done %v; want %v", w.Stores[0].Phase, w.Done(), tt.phase)
			}

			if err := w.Verdict(); (err != nil) != tt.fails {
				t.Errorf("Verdict() = %v", err)
			}
		})
	}
}

// PD calls a dead store Offline as long as it is being scaled in.
func TestWatchOfADeadStore(t *testing.T) {
	silent := leavingWith(10)
	silent.ReadAt = silent.Stores[0].LastHeartbeat.Add(time.Minute)
	well := leavingWith(9)
	well.ReadAt = well.Stores[0].LastHeartbeat.Add(time.Second)
	w, events := script(NewWatch([]cluster.StoreID{4}, nil), 10*time.Second, well, silent)
	if want := []EventType{EventWatching, EventState}; !slices.Equal(events, want) || !w.Stores[0].NoHeartbeat {
		t.Errorf("events %v, want %v; %+v", events, want, w.Stores[0])
	}

	if w, events = script(w, 10*time.Second, well); len(events) != 1 || w.Stores[0].NoHeartbeat {
		t.Errorf("events %v; %+v", events, w.Stores[0])
	}

	left := tombstoneWith(0) // PD accepts no heartbeat from a Tombstone store
	left.ReadAt = silent.ReadAt
	if w, _ = script(w, 10*time.Second, left); w.Stores[0].NoHeartbeat {
		t.Errorf("Tombstone: %+v", w.Stores[0])
	}
}

func TestWatchRate(t *testing.T) {
	w, _ := script(NewWatch([]cluster.StoreID{4}, nil), 10*time.Second, leavingWith(300), leavingWith(290),
		leavingWith(280), leavingWith(270))

	s := &w.Stores[0]
	if s.Movement.PerSecond != 1 || s.Movement.Left != 270*time.Second || s.InitialRegions != 300 {
		t.Errorf("%+v, initial %d", s.Movement, s.InitialRegions)
	}

	// Regions that come back (a balance that was under way) give no rate and no
	// estimate.
	w, _ = script(NewWatch([]cluster.StoreID{4}, nil), 10*time.Second, leavingWith(300), leavingWith(310))
	if s := &w.Stores[0]; s.Movement.PerSecond != 0 || s.Movement.Left != 0 {
		t.Errorf("%+v while Regions rise", s.Movement)
	}
}

func TestWatchStall(t *testing.T) {
	seen := []Observation{leavingWith(5), leavingWith(4)}
	for range 5 {
		seen = append(seen, leavingWith(4))
	}

	_, events := script(NewWatch([]cluster.StoreID{4}, nil), 30*time.Second, append(seen, leavingWith(3))...)
	if want := []EventType{EventWatching, EventStalled, EventMoving}; !slices.Equal(events, want) {
		t.Errorf("events %v, want %v", events, want)
	}
}

// Step must not change the watch that it starts from.
func TestWatchIsAValue(t *testing.T) {
	first, _ := script(NewWatch([]cluster.StoreID{4}, nil), time.Second, leavingWith(10))
	before := first.Stores[0]
	_, _ = script(first, time.Second, leavingWith(9), tombstoneWith(0))

	if after := first.Stores[0]; after.Regions != before.Regions || after.Phase != before.Phase ||
		!reflect.DeepEqual(after.track, before.track) {
		t.Errorf("Step changed its receiver: %+v, was %+v", after, before)
	}
}
