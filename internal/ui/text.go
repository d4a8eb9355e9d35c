package ui

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/olekukonko/tablewriter/pkg/twwidth"
)

func init() { twwidth.SetEastAsian(false) } // otherwise LANG decides how wide "…" is

// unsafeRunes move the cursor, change the state of the terminal, break a line, reorder or hide their
// neighbours, or cannot be seen themselves: two labels that differ must look different.
var unsafeRunes = []*unicode.RangeTable{
	unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp,
	unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point,
}

// Clean makes text from outside safe to print on a terminal. A store's labels,
// addresses and versions are whatever the machine that registered them said, so
// an escape sequence in one could rewrite what the operator reads just before
// confirming. Unsafe characters and invalid UTF-8 become visible escapes (\n, \x1b); the result
// is one line.
func Clean(s string) string {
	var b strings.Builder

	for char := range strings.SplitSeq(s, "") {
		if r, _ := utf8.DecodeRuneInString(char); r == utf8.RuneError || unicode.In(r, unsafeRunes...) {
			char = strings.Trim(strconv.QuoteToASCII(char), `"`)
		}

		b.WriteString(char)
	}

	return b.String()
}

// colorCode is a sequence that changes the colour, and nothing else.
var colorCode = regexp.MustCompile(`\x1b\[[0-9;]*m`)

// cleanColored is Clean for a line that the program has composed itself: its colours stay.
func cleanColored(s string) string {
	at := colorCode.FindStringIndex(s)
	if at == nil {
		return Clean(s)
	}

	return Clean(s[:at[0]]) + s[at[0]:at[1]] + cleanColored(s[at[1]:])
}

// Width is the number of terminal columns that s takes: a Chinese character takes two, a
// combining mark none, a colour none.
func Width(s string) int { return twwidth.Width(s) }

// truncate shortens s to a width, 0 for no limit, and marks the cut.
func truncate(s string, width int) string {
	if width <= 0 || Width(s) <= width {
		return s
	}

	return twwidth.Truncate(s, width, "…")
}

// Wrap breaks text at blanks into lines of a width, 0 for no limit. A word that is longer keeps a
// line of its own.
func Wrap(text string, width int) (lines []string) {
	if width <= 0 || Width(text) <= width {
		return []string{text}
	}

	for word := range strings.FieldsSeq(text) {
		if last := len(lines) - 1; last >= 0 && Width(lines[last]+word) < width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}

	return lines
}

// trailingCommand is the end of a text that is to be copied: all behind the last colon, or all
// of the text.
var trailingCommand = regexp.MustCompile(
	`^(.*: |- |)((?:ebb|pd-ctl|tiup|cp|curl|diff|loginctl|ssh-keygen|systemctl|ALTER TABLE) .*)$`)

// minWrapWidth is the least number of columns that are worth wrapping into.
const minWrapWidth = 20

// HangLines wraps text to a width, 0 for no limit: the first line stands behind head, the
// others are indented by as many columns. A command at the end of the text is not broken:
// where there is no room for it, it gets a line of its own.
func HangLines(head, text string, width int) (lines []string) {
	indent := strings.Repeat(" ", Width(head))
	room := width - len(indent)
	found := trailingCommand.FindStringSubmatch(text)

	switch {
	case room <= minWrapWidth, Width(text) <= room, found != nil && !strings.Contains(found[1], ":"):
		return []string{head + text}
	case found != nil:
		if Width(found[2])+2 > room {
			indent = ""
		}

		return append(HangLines(head, strings.TrimSpace(found[1]), width), indent+"  "+found[2])
	}

	for _, line := range Wrap(text, room) {
		lines = append(lines, head+line)
		head = indent
	}

	return lines
}

// Share prints a part of 1 with one decimal, rounded down: "61.7%". "100.0%" means all.
func Share(part float64) string {
	tenths := math.Floor(part*1000 + 1e-9) // a share of floats may be a hair below
	return fmt.Sprintf("%.1f%%", tenths/10)
}
