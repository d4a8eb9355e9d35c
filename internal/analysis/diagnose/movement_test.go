package diagnose

import (
	"testing"

	"ebb/internal/analysis/movement"
	"ebb/internal/analysis/placement"
	"ebb/pdclient/cluster"
)

// A leader transfer can have replaced the record of a move only if the leader went to a target store.
func TestTrackUsesTargetStoresOfForecast(t *testing.T) {
	began := noon.Add(-5 * minute)
	ev := &Evidence{Snapshot: &cluster.Snapshot{ReadAt: noon}, Records: []cluster.Operator{
		{Desc: "offline", Brief: "mv peer: store [4] to [7]", Status: "SUCCESS", CreatedAt: began, FinishedAt: began},
		{Brief: "transfer leader: store 2 to 7", Status: "SUCCESS", FinishedAt: noon},
	}}

	for target, want := range map[id]movement.State{7: movement.NoProgress, 8: movement.Stalled} {
		ev.Forecast = &placement.Forecast{TargetStores: []id{target}}

		track := ev.buildTrack(4, 100, 0)
		if got := track.Movement(4, 0).State; got != want {
			t.Errorf("target store %d: state = %s, want %s", target, got, want)
		}
	}
}
