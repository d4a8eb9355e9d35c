package throttle

import (
	"testing"

	"ebb/internal/migration/limits"
	"ebb/internal/migration/window"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
)

func TestScheduleChangesOnlyWhatItSets(t *testing.T) {
	type settings = limits.Settings

	pause := new(limits.Pause)
	night := new(window.Window)
	before := settings{Pause: pause, Window: night, Rate: 5}

	for _, test := range []struct {
		name     string
		schedule Schedule
		want     settings
	}{
		{"nothing", Schedule{}, before},
		{"rate", Schedule{SetRate: true, Rate: 9}, settings{Pause: pause, Window: night, Rate: 9, RateActor: "ann"}},
		{"any rate", Schedule{SetRate: true}, settings{Pause: pause, Window: night, RateActor: "ann"}},
		{"any time", Schedule{SetWindow: true}, settings{Pause: pause, Rate: 5, WindowActor: "ann"}},
	} {
		got := before
		test.schedule.ApplyTo(&got, "ann")

		if got != test.want {
			t.Errorf("%s: got %+v, want %+v", test.name, got, test.want)
		}
	}
}

// Only a restrictive schedule gets preflight checks.
func TestIsRestrictive(t *testing.T) {
	for _, test := range []struct {
		name     string
		schedule Schedule
		want     bool
	}{
		{"window", Schedule{SetWindow: true, Window: new(window.Window)}, true},
		{"rate below 1", Schedule{SetRate: true, Rate: 0.5}, true},
		{"removal of both", Schedule{SetWindow: true, SetRate: true}, false},
	} {
		if got := test.schedule.IsRestrictive(); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestHasRunningScaleIn(t *testing.T) {
	for _, test := range []struct {
		name            string
		command, result string
		store           cluster.StoreID
		want            bool
	}{
		{"running scale-in", change.OpScaleIn, state.Running, 5, true},
		{"raised speed", FollowerPrefix + "speed auto", state.Running, 5, true},
		{"no longer running", change.OpScaleIn, "", 5, false},
		{"another store", change.OpScaleIn, state.Running, 6, false},
		{"a command that exits after its edit", change.OpTune, state.Running, 5, false},
	} {
		o := state.Operation{Command: test.command, Result: test.result, Stores: []state.StoreRef{{ID: test.store}}}
		if got := hasRunningScaleIn([]state.Operation{o}, 5); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
