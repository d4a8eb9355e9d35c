// Package humanize formats numbers, durations and lists for people.
package humanize

import (
	"fmt"
	"strings"
	"time"
)

// Count formats a number with thousands separators: "1,234,567".
func Count[N int | int64](n N) string {
	text := fmt.Sprint(n)
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}

	return text
}

// CountWithNoun is like [Plural] with thousands separators: "1 Region", "1,200 Regions".
func CountWithNoun(n int, noun string) string {
	return Count(n) + " " + PluralWord(n, noun, pluralOf(noun))
}

// Age formats a duration in a single unit, rounded down: "12s", "4m", "2h", "3d".
func Age(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%ds", d/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", d/time.Hour)
	}

	return fmt.Sprintf("%dd", d/time.Hour/24)
}

// AbbreviateList joins up to six names with commas. It abbreviates a longer list to five names and "and N more".
func AbbreviateList(names []string) string {
	const most = 6

	if len(names) <= most {
		return strings.Join(names, ", ")
	}

	first := names[:most-1]

	return fmt.Sprintf("%s and %d more", AbbreviateList(first), len(names)-len(first))
}

// JoinAnd joins items as in a sentence: "a", "a and b", "a, b and c".
func JoinAnd(items []string) string {
	if len(items) < 2 {
		return strings.Join(items, "")
	}

	last := len(items) - 1

	return strings.Join(items[:last], ", ") + " and " + items[last]
}
