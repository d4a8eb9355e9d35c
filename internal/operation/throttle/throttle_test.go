package throttle

import (
	"testing"

	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
)

func TestHasRunningScaleIn(t *testing.T) {
	for _, test := range []struct {
		name            string
		command, result string
		store           cluster.StoreID
		want            bool
	}{
		{"running scale-in", change.OpScaleIn, state.Running, 5, true},
		{"raised speed", followerPrefix + "speed auto", state.Running, 5, true},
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
