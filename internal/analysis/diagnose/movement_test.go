package diagnose

import (
	"testing"
	"time"

	"ebb/internal/analysis/movement"
	"ebb/internal/analysis/placement"
	"ebb/pdclient/cluster"
)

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
		samples []movement.Sample
		want    movement.State
	}{
		{"complete records", []cluster.Operator{move}, nil, movement.Stalled},
		{"replaced records", []cluster.Operator{move, transfer}, nil, movement.NoProgress},
		{"samples show progress", []cluster.Operator{move, transfer}, []movement.Sample{{At: now.Add(-30 * time.Second), Regions: 108}}, movement.Moving},
		{"samples show a stall", []cluster.Operator{move, transfer}, []movement.Sample{{At: now.Add(-2 * time.Minute), Regions: 100}}, movement.Stalled},
	} {
		t.Run(test.name, func(t *testing.T) {
			ev := &Evidence{Snapshot: &cluster.Snapshot{ReadAt: now}, Records: test.records}
			ev.Forecast = &placement.Forecast{TargetStores: []cluster.StoreID{7}}
			ev.Past = map[cluster.StoreID]movement.History{4: {StartedAt: began, Counts: append([]movement.Sample{{At: began, Regions: 200}}, test.samples...)}}

			track := ev.buildTrack(4, 100)
			if got := track.Movement(4, 0).State; got != test.want {
				t.Errorf("state = %s, want %s", got, test.want)
			}
		})
	}
}

func TestCancelledScaleInIsNoStall(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)

	for regions, want := range map[int]movement.State{20: movement.Stalled, 22: movement.Stalled, 31: movement.NoProgress} {
		ev := &Evidence{Snapshot: &cluster.Snapshot{ReadAt: now}}
		ev.Past = map[cluster.StoreID]movement.History{4: {Counts: []movement.Sample{{At: now.Add(-4 * time.Minute), Regions: 20}}}}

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
	ev.Past = map[cluster.StoreID]movement.History{4: {Counts: []movement.Sample{{At: now.Add(-10 * time.Second), Regions: 29}}}}

	track := ev.buildTrack(4, 27)
	if got := track.Movement(4, 0).State; got != movement.Moving {
		t.Errorf("state = %s, want %s", got, movement.Moving)
	}
}

func TestRateExcludesIdleTime(t *testing.T) {
	for _, test := range []struct {
		name  string
		moves []int // seconds since the start; the last one is now
		want  string
	}{
		{"after a stall", []int{2, 4, 480, 484, 488}, "15"},
		{"after a short standstill", []int{2, 4, 50, 54, 58}, "15"},
		{"after a late start", []int{300, 304, 308}, "15"},
		{"the first Region after a stall", []int{2, 4, 480}, "0"},
		{"slow but steady", []int{120, 240, 360}, "0.5"},
		{"slow and irregular", []int{25, 47, 97, 107}, "2"},
		{"in batches", []int{58, 59, 60, 118, 119, 120, 178, 179, 180}, "3"},
	} {
		t.Run(test.name, func(t *testing.T) {
			ev := &Evidence{Snapshot: new(cluster.Snapshot)}

			var polled movement.Track

			at := noon

			for i, seconds := range test.moves {
				ev.ReadAt = noon.Add(time.Duration(seconds) * time.Second)
				ev.Records = append(ev.Records, cluster.Operator{
					Desc: "replace-rule-offline-peer", Brief: "mv peer: store [4] to [7]", Status: "SUCCESS",
					CreatedAt: noon, FinishedAt: ev.ReadAt,
				})

				for ; at.Before(ev.ReadAt); at = at.Add(time.Second) {
					polled = polled.With(at, 25+len(test.moves)-i)
				}
			}

			recorded := ev.buildTrack(4, 25)
			if m := recorded.Movement(4, 0); m.State != movement.Moving || movement.PerMinute(m.PerSecond) != test.want {
				t.Errorf("from records: got %q, want %s per minute", m, test.want)
			}

			// Polls cover only the last minute, so they cannot measure less than one Region per minute.
			polled = polled.With(at, 25)
			if m := polled.Movement(4, 0); test.want != "0.5" && movement.PerMinute(m.PerSecond) != test.want {
				t.Errorf("from polls: got %q, want %s per minute", m, test.want)
			}
		})
	}
}
