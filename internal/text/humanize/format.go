package humanize

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Plural returns a count with its noun: "1 region", "2 regions", "0 entries". See also [CountWithNoun].
func Plural(n int, noun string) string {
	return strconv.Itoa(n) + " " + PluralWord(n, noun, pluralOf(noun))
}

func pluralOf(noun string) string {
	if stem, ok := strings.CutSuffix(noun, "y"); ok {
		return stem + "ies"
	}

	return noun + "s"
}

// PluralWithVerb returns a count with its noun and the matching verb form: "1 store is", "2 stores are".
func PluralWithVerb(n int, noun, one, many string) string {
	return Plural(n, noun) + " " + PluralWord(n, one, many)
}

// PluralWord returns one if n is 1, and many otherwise.
func PluralWord(n int, one, many string) string {
	if n == 1 {
		return one
	}

	return many
}

// Join concatenates the String results of the elements, with separator between them.
func Join[T fmt.Stringer](list []T, separator string) string {
	parts := make([]string, 0, len(list))
	for _, item := range list {
		parts = append(parts, item.String())
	}

	return strings.Join(parts, separator)
}

// FormatEstimate formats an estimated duration: "about a minute", "about 2.5 min", "about 1h23m". It never
// shows seconds, because PD needs a minute even for the smallest scale-in.
func FormatEstimate(d time.Duration) string {
	if d.Round(30*time.Second) <= time.Minute {
		return "about a minute"
	}

	amount, unit := RoundEstimate(d)

	return "about " + amount + unit
}

// FormatMinimum formats a lower bound of a duration, which is never rounded up: "at least 6 min".
func FormatMinimum(d time.Duration) string { return "at least " + FormatRoundedDown(d) }

// FormatRoundedDown formats a duration like an estimate, but rounds it down, and has seconds below a minute.
func FormatRoundedDown(d time.Duration) string {
	if d = d.Round(time.Second); d < time.Minute {
		return FormatDuration(d)
	}

	amount, unit := RoundEstimate(d.Truncate(time.Minute))

	return amount + unit
}

// RoundEstimate returns a rounded estimate in two parts: "2.5" and " min", or "1h23m" and "". The minimum
// is one minute.
func RoundEstimate(d time.Duration) (amount, unit string) {
	half := d.Round(30 * time.Second).Minutes()
	minutes := int(d.Round(time.Minute).Minutes())
	switch {
	case half < 4:
		return fmt.Sprintf("%g", max(half, 1)), " min"
	case minutes < 60:
		return strconv.Itoa(minutes), " min"
	case minutes < 24*60:
		return fmt.Sprintf("%dh%02dm", minutes/60, minutes%60), ""
	}

	return fmt.Sprintf("%dd%dh", minutes/60/24, minutes/60%24), ""
}

// FormatDuration formats a duration with at most two units: "40s", "4m40s", "2h13m", "3d4h". A negative
// duration, which clock skew can cause, keeps its sign.
func FormatDuration(d time.Duration) string {
	if d < 0 {
		return "-" + FormatDuration(-d)
	}

	seconds := int64(d.Round(time.Second) / time.Second)
	minutes, hours := seconds/60, seconds/3600
	switch {
	case seconds < 60:
		return fmt.Sprintf("%ds", seconds)
	case seconds < 3600:
		return fmt.Sprintf("%dm%02ds", minutes, seconds%60)
	case hours < 24:
		return fmt.Sprintf("%dh%02dm", hours, minutes%60)
	}

	return fmt.Sprintf("%dd%dh", hours/24, hours%24)
}

// Percent formats a fraction as a percentage: 0.62 is "62%".
func Percent(share float64) string { return fmt.Sprintf("%.0f%%", 100*share) }

// FormatMiB is like FormatBytes for a size in MiB, the unit of PD's Region sizes.
func FormatMiB(mib int64) string { return FormatBytes(uint64(max(mib, 0)) << 20) }

// FormatBytes formats a size in binary units, as PD does: "93.8 GiB".
func FormatBytes(bytes uint64) string {
	value, unit := float64(bytes), 0
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	for value >= 1023.95 && unit < len(units)-1 {
		value /= 1024
		unit++
	}

	return strings.TrimSuffix(fmt.Sprintf("%.1f", value), ".0") + " " + units[unit]
}
