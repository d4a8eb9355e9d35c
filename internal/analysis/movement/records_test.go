package movement

import (
	"testing"
	"time"

	"ebb/pdclient/cluster"
)

var noon = time.Date(2026, time.March, 2, 12, 0, 0, 0, time.UTC)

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
		want    State
	}{
		{"complete records", []cluster.Operator{move}, nil, Stalled},
		{"replaced records", []cluster.Operator{move, transfer}, nil, NoProgress},
		{"samples show progress", []cluster.Operator{move, transfer}, []Sample{{At: now.Add(-30 * time.Second), Regions: 108}}, Moving},
		{"samples show a stall", []cluster.Operator{move, transfer}, []Sample{{At: now.Add(-2 * time.Minute), Regions: 100}}, Stalled},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := &Records{ReadAt: now, Finished: test.records}
			r.TargetStores = []cluster.StoreID{7}
			r.Past = History{StartedAt: began, Counts: append([]Sample{{At: began, Regions: 200}}, test.samples...)}

			track := r.BuildTrack(4, 100, 0)
			if got := track.Movement(4, 0).State; got != test.want {
				t.Errorf("state = %s, want %s", got, test.want)
			}
		})
	}
}

func TestCancelledScaleInIsNoStall(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)

	for regions, want := range map[int]State{20: Stalled, 22: Stalled, 31: NoProgress} {
		r := &Records{ReadAt: now}
		r.Past = History{Counts: []Sample{{At: now.Add(-4 * time.Minute), Regions: 20}}}

		track := r.BuildTrack(4, regions, 0)
		if got := track.Movement(4, 0).State; got != want {
			t.Errorf("from 20 to %d Regions: state = %s, want %s", regions, got, want)
		}
	}
}

func TestSamplesProveProgressWhileOperatorsRun(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)

	r := &Records{ReadAt: now}
	r.Running = []cluster.Operator{{Desc: "replace-rule-offline-peer", Brief: "mv peer: store [4] to [7]", CreatedAt: now.Add(-2 * time.Minute)}}
	r.Past = History{Counts: []Sample{{At: now.Add(-10 * time.Second), Regions: 29}}}

	track := r.BuildTrack(4, 27, 0)
	if got := track.Movement(4, 0).State; got != Moving {
		t.Errorf("state = %s, want %s", got, Moving)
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
			r := new(Records)

			var polled Track

			at := noon

			for i, seconds := range test.moves {
				r.ReadAt = noon.Add(time.Duration(seconds) * time.Second)
				r.Finished = append(r.Finished, cluster.Operator{
					Desc: "replace-rule-offline-peer", Brief: "mv peer: store [4] to [7]", Status: "SUCCESS",
					CreatedAt: noon, FinishedAt: r.ReadAt,
				})

				for ; at.Before(r.ReadAt); at = at.Add(time.Second) {
					polled = polled.With(Sample{At: at, Regions: 25 + len(test.moves) - i})
				}
			}

			recorded := r.BuildTrack(4, 25, 0)
			if m := recorded.Movement(4, 0); m.State != Moving || PerMinute(m.PerSecond) != test.want {
				t.Errorf("from records: got %q, want %s per minute", m, test.want)
			}

			// Polls cover only the last minute, so they cannot measure less than one Region per minute.
			polled = polled.With(Sample{At: at, Regions: 25})
			if m := polled.Movement(4, 0); test.want != "0.5" && PerMinute(m.PerSecond) != test.want {
				t.Errorf("from polls: got %q, want %s per minute", m, test.want)
			}
		})
	}
}

// Ten large Regions have left in 40 seconds. The remaining 51 are small, and need about as long.
func TestRecordsHaveRegionSizes(t *testing.T) {
	r := &Records{ReadAt: noon.Add(40 * time.Second)}

	for i := range 10 {
		r.Finished = append(r.Finished, cluster.Operator{
			Desc: "replace-rule-offline-peer", Brief: "mv peer: store [4] to [7]", Status: "SUCCESS", RegionSizeMiB: 96,
			CreatedAt: noon, FinishedAt: noon.Add(time.Duration(i+1) * 4 * time.Second),
		})
	}

	track := r.BuildTrack(4, 51, 51*3)
	if got := track.Movement(4, 0).TimeLeft; got != 40*time.Second {
		t.Errorf("time left = %s, want 40s", got)
	}
}
