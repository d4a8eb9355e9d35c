package movement

import (
	"testing"
	"time"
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
				track = track.With(Sample{At: at, Regions: regions})
			}

			track = track.With(Sample{At: at.Add(test.pause), Regions: 100})

			m := track.Movement(1, 0)
			if moves := test.want == ""; (m.State == Moving) != moves || (m.PerSecond > 0) != moves ||
				!moves && m.String() != test.want {
				t.Errorf("got %+v (%s), want standstill %q", m, m, test.want)
			}
		})
	}
}

// The stall threshold depends on the store limits. An empty store that stays Offline also counts as
// stalled.
func TestStallThresholdFollowsStoreLimits(t *testing.T) {
	for name, c := range map[string]struct {
		regions int
		limits  time.Duration
		want    State
	}{
		"15 a minute":                  {30, 2 * time.Minute, Stalled},
		"one in two minutes":           {30, time.Hour, NoProgress},
		"empty, and not yet Tombstone": {0, 0, Stalled},
	} {
		track := Track{}.With(Sample{At: noon, Regions: c.regions + 1}).
			With(Sample{At: noon.Add(time.Second), Regions: c.regions}).
			With(Sample{At: noon.Add(2 * time.Minute), Regions: c.regions})

		if m := track.Movement(5, c.limits); m.State != c.want {
			t.Errorf("%s: %+v", name, m)
		}
	}
}
