package diagnose

import (
	"testing"
	"time"

	"ebb/internal/analysis/placement"
	"ebb/pdclient/cluster"
)

// A rate describes the recent past. A pause that is long for the previous pace is reported as a standstill.
func TestRateEndsWithTheMigration(t *testing.T) {
	for _, test := range []struct {
		name        string
		pace, pause time.Duration // between two Regions, and since the last one
		want        string        // empty if Regions are moving
	}{
		{"moving", time.Second, 0, ""},
		{"PD's counts lag", time.Second, 15 * time.Second, ""},
		{"stopped", time.Second, 45 * time.Second, "no Region has left store 1 for 45s"},
		{"slow but steady", 30 * time.Second, 29 * time.Second, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			var track Track

			at := time.Unix(1_700_000_000, 0)

			for regions := 200; regions >= 100; regions-- {
				at = at.Add(test.pace)
				track = track.With(at, regions)
			}

			track = track.With(at.Add(test.pause), 100)

			m := track.Movement(1, 0)
			if moves := test.want == ""; (m.State == Moving) != moves || (m.PerSecond > 0) != moves ||
				!moves && m.String() != test.want {
				t.Errorf("got %+v (%s), want standstill %q", m, m, test.want)
			}
		})
	}
}

// PD's record of a move is replaced when the leader of that Region follows to the new store.
func TestReplacedRecordsAreNoStall(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	began := now.Add(-5 * time.Minute)

	move := cluster.Operator{
		Desc: "replace-rule-offline-peer", Brief: "mv peer: store [4] to [7]", Status: "SUCCESS",
		CreatedAt: began.Add(time.Second), FinishedAt: began.Add(2 * time.Second),
	}
	transfer := cluster.Operator{Brief: "transfer leader: store 2 to 7", Status: "SUCCESS", FinishedAt: now.Add(-5 * time.Second)}

	for _, test := range []struct {
		name    string
		records []cluster.Operator
		samples []Sample
		want    MovementState
	}{
		{"complete records", []cluster.Operator{move}, nil, Stalled},
		{"replaced records", []cluster.Operator{move, transfer}, nil, NoProgress},
		{"samples show progress", []cluster.Operator{move, transfer}, []Sample{{now.Add(-30 * time.Second), 108}}, Moving},
		{"samples show a stall", []cluster.Operator{move, transfer}, []Sample{{now.Add(-2 * time.Minute), 100}}, Stalled},
	} {
		t.Run(test.name, func(t *testing.T) {
			ev := &Evidence{Snapshot: &cluster.Snapshot{ReadAt: now}, Records: test.records}
			ev.Forecast = &placement.Forecast{TargetStores: []cluster.StoreID{7}}
			ev.Past = map[cluster.StoreID]History{4: {Began: began, Counts: append([]Sample{{began, 200}}, test.samples...)}}

			track := ev.buildTrack(4, 100)
			if got := track.Movement(4, 0).State; got != test.want {
				t.Errorf("state = %s, want %s", got, test.want)
			}
		})
	}
}

func TestCancelledScaleInIsNoStall(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)

	for regions, want := range map[int]MovementState{20: Stalled, 22: Stalled, 31: NoProgress} {
		ev := &Evidence{Snapshot: &cluster.Snapshot{ReadAt: now}}
		ev.Past = map[cluster.StoreID]History{4: {Counts: []Sample{{now.Add(-4 * time.Minute), 20}}}}

		track := ev.buildTrack(4, regions)
		if got := track.Movement(4, 0).State; got != want {
			t.Errorf("from 20 to %d Regions: state = %s, want %s", regions, got, want)
		}
	}
}

func TestSamplesProveProgressWhileOperatorsRun(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)

	ev := &Evidence{Snapshot: &cluster.Snapshot{ReadAt: now}}
	ev.Forecast = new(placement.Forecast)
	ev.Running = []cluster.Operator{{Desc: "replace-rule-offline-peer", Brief: "mv peer: store [4] to [7]", CreatedAt: now.Add(-2 * time.Minute)}}
	ev.Past = map[cluster.StoreID]History{4: {Counts: []Sample{{now.Add(-10 * time.Second), 29}}}}

	track := ev.buildTrack(4, 27)
	if got := track.Movement(4, 0).State; got != Moving {
		t.Errorf("state = %s, want %s", got, Moving)
	}
}
