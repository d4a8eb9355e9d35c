package window

import (
	"strings"
	"testing"
	"time"
)

const layout = "Mon 2006-01-02 15:04"

func TestFinish(t *testing.T) {
	for _, tc := range []struct {
		window, from string
		work         time.Duration
		open         bool
		want         string
	}{
		{"22:00-06:00 UTC", "Mon 2026-03-02 12:00", time.Hour, false, "Mon 2026-03-02 23:00"},
		{"22:00-06:00 UTC", "Mon 2026-03-02 05:00", 2 * time.Hour, true, "Mon 2026-03-02 23:00"},
		{"22:00-06:00 UTC", "Mon 2026-03-02 06:00", 20 * time.Hour, false, "Thu 2026-03-05 02:00"},
		{"22:00-06:00 +08:00", "Mon 2026-03-02 14:00", time.Hour, true, "Mon 2026-03-02 15:00"},
		// A night belongs to the day on which it starts.
		{"Mon-Fri 22:00-06:00 UTC", "Sat 2026-03-07 05:00", 2 * time.Hour, true, "Mon 2026-03-09 23:00"},
		{"Fri-Mon 01:00-02:00 UTC", "Tue 2026-03-03 01:30", time.Minute, false, "Fri 2026-03-06 01:01"},
		{"Fri 22:00-06:00; sat,sun 00:00-24:00 UTC", "Fri 2026-03-06 22:00", 49 * time.Hour, true, "Sun 2026-03-08 23:00"},
		{"01:00-02:00;03:00-04:00 +01:00", "Mon 2026-03-02 00:30", time.Hour, true, "Mon 2026-03-02 02:30"},
		// The clocks go forward in this night, which has seven hours.
		{"22:00-06:00 Europe/Berlin", "Sat 2026-03-28 21:00", 8 * time.Hour, true, "Sun 2026-03-29 21:00"},
	} {
		w, err := Parse(tc.window)
		if err != nil {
			t.Fatal(err)
		}

		from, _ := time.Parse(layout, tc.from)
		if got := w.Finish(from, tc.work).UTC().Format(layout); got != tc.want || w.IsOpen(from) != tc.open {
			t.Errorf("%s from %s: open %v, finished %s; want %v, %s", tc.window, tc.from, w.IsOpen(from), got, tc.open, tc.want)
		}
	}
}

func TestParseRejects(t *testing.T) {
	for text, want := range map[string]string{
		"":                         "want [DAYS] HH:MM-HH:MM",
		"22-6":                     "want [DAYS] HH:MM-HH:MM",
		"22:00-06:00;":             "want [DAYS] HH:MM-HH:MM",
		"25:00-06:00":              "not a time range",
		"22:60-06:00":              "not a time range",
		"06:00-06:00":              "the period is empty",
		"Monday 22:00-06:00":       "unknown days",
		"22:00-06:00 Mars/Tharsis": "unknown time zone",
		"22:00-06:00 Local":        "unknown time zone",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got error %v, want %q", text, err, want)
		}
	}
}

// A window is read from PD, where anyone can write it.
func FuzzParse(f *testing.F) {
	f.Add("Sun 02:10-02:20; Mon-Tue,Fri 23:00-1:00 America/New_York", int64(1772900000))
	f.Add("01:00-02:00;03:00-04:00", int64(0))

	f.Fuzz(func(t *testing.T, text string, seconds int64) {
		w, err := Parse(text)
		if err != nil {
			return
		}

		if again, err := Parse(w.String()); err != nil || again.String() != w.String() {
			t.Errorf("%q does not parse as itself: %v", w, err)
		}

		at := time.Unix(seconds%(1<<32), 0)
		if start, end := w.Next(at); start.Before(at) || !end.After(start) {
			t.Errorf("%q at %v opens from %v to %v", w, at, start, end)
		}
	})
}

func TestWindowOpensWhenTheClocksSkipItsStart(t *testing.T) {
	for zone, opens := range map[string]string{
		"America/New_York": "2027-03-14T03:00:00-04:00",
		"Europe/Berlin":    "2027-03-28T03:00:00+02:00",
	} {
		for _, hours := range []string{"02:00-05:00", "02:30-05:00"} {
			w, err := Parse(hours + " " + zone)
			if err != nil {
				t.Fatal(err)
			}

			want, _ := time.Parse(time.RFC3339, opens)
			if got, _ := w.Next(want.Add(-2 * time.Hour)); !got.Equal(want) {
				t.Errorf("%s opens at %s, want %s", w, got, want)
			}
		}
	}
}
