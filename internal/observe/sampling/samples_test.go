package sampling

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

var startTime = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// A sample of a case is its second, its Regions, and its phase or "stalled". The report is made at second 1000.
func TestScaleIns(t *testing.T) {
	for name, tt := range map[string]struct{ samples, want string }{
		"to its end":                  {"0 30, 2 20, 4 0 Tombstone", "Tombstone 4s 30;"},
		"watched again after its end": {"0 30, 4 0 Tombstone, 90 0 Tombstone", "Tombstone 4s 30;"},
		"not finished":                {"990 30, 999 20", "Offline 9s 10;"},
		"its end was not seen":        {"0 30, 2 20", "last seen Offline 2s 10;"},
		"cancelled, and begun again":  {"0 30, 2 20, 990 30", "last seen Offline 2s 10;Offline 0s 0;"},
		"not watched for a while":     {"0 30, 990 20", "Offline 16m30s 10 gap;"},

		"two stalls": {
			"980 30, 982 20, 984 20, 990 20 stalled, 992 20 stalled, 994 19, 999 19 stalled",
			"Offline 19s 11 stall 10s stall 5s;",
		},
	} {
		var samples []Sample

		for text := range strings.SplitSeq(tt.samples, ", ") {
			s, second := Sample{Phase: ScalingIn}, 0
			_, _ = fmt.Sscan(text, &second, &s.Regions, &s.Phase)

			if s.Time, s.Stalled = startTime.Add(time.Duration(second)*time.Second), s.Phase == "stalled"; s.Stalled {
				s.Phase = ScalingIn
			}

			samples = append(samples, s)
		}

		got := ""

		for _, s := range ScaleIns(samples, startTime.Add(1000*time.Second)) {
			got += fmt.Sprintf("%s %s %d", s.Result, s.LastSeen.Sub(s.StartedAt), s.Moved())
			for _, stall := range s.Stalls {
				got += fmt.Sprint(" stall ", stall.To.Sub(stall.From))
			}

			if s.Measurements[len(s.Measurements)-1].Gap {
				got += " gap"
			}

			got += ";"
		}

		if got != tt.want {
			t.Errorf("%s: %s, want %s", name, got, tt.want)
		}
	}
}

// A crash has cut off a line, and one file is too old.
func TestAppend(t *testing.T) {
	dir := t.TempDir()
	for _, days := range []int{0, 30, 31} {
		_ = os.WriteFile(fileOf(dir, startTime.AddDate(0, 0, -days)), []byte(`{"ti`), 0o600)
	}

	err := (&Sample{Measurement: Measurement{Time: startTime}}).Append(dir)
	if samples, _ := Samples(dir, startTime); err != nil || len(samples) != 1 || len(files(dir)) != 2 {
		t.Errorf("%v in %v, %v", samples, files(dir), err)
	}
}
