package humanize

import (
	"math"
	"testing"
	"time"
)

func TestFormats(t *testing.T) {
	for want, got := range map[string]string{
		"2 entries":  Plural(2, "entry"),
		"1 store is": PluralWithVerb(1, "store", "is", "are"),
		"953.4 GiB":  FormatBytes(1023719768064),
		"1 TiB":      FormatBytes(1<<40 - 1),
		"16 EiB":     FormatBytes(math.MaxUint64),
		"1h00m":      FormatDuration(time.Hour - time.Second/3),
		"3d4h":       FormatDuration(76 * time.Hour),
		"-1m30s":     FormatDuration(-90 * time.Second),
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
