package cmd

import (
	"testing"
	"time"
)

func TestParseTimeOfWords(t *testing.T) {
	zone := time.FixedZone("CST", 8*60*60)
	now := time.Date(2027, 1, 1, 2, 30, 0, 0, zone)

	for text, want := range map[string]time.Time{
		"today":     time.Date(2027, 1, 1, 0, 0, 0, 0, zone),
		"Yesterday": time.Date(2026, 12, 31, 0, 0, 0, 0, zone),
		"2h ago":    time.Date(2027, 1, 1, 0, 30, 0, 0, zone),
	} {
		if got, err := parseTime(text, now); err != nil || !got.Equal(want) {
			t.Errorf("parseTime(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
}
