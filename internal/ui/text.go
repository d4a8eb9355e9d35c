package ui

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/olekukonko/tablewriter/pkg/twwidth"
)

func init() { twwidth.SetEastAsian(false) } // otherwise LANG decides how wide "…" is

// Clean makes text from outside safe to print on a terminal. A store's labels,
// addresses and versions are whatever the machine that registered them said, so
// an escape sequence in one could rewrite what the operator reads just before
// confirming. Control characters become visible escapes (\n, \x1b), text
// direction overrides and invalid UTF-8 likewise; the result is one line.
func Clean(s string) string {
	var b strings.Builder
	for s != "" {
		r, n := utf8.DecodeRuneInString(s)
		char := s[:n]
		if unsafeRune(r) || r == utf8.RuneError && n == 1 {
			char = strings.Trim(strconv.QuoteToASCII(char), `"`)
		}

		b.WriteString(char)
		s = s[n:]
	}

	return b.String()
}

// unsafeRune reports characters that move the cursor, change the state of the
// terminal, break a line, reorder or hide their neighbours, or cannot be seen
// themselves: two labels that differ must look different. Among those are the
// joiners and selectors of emoji, which also take another width on every terminal.
func unsafeRune(r rune) bool {
	return unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp, unicode.Variation_Selector,
		unicode.Other_Default_Ignorable_Code_Point)
}

// colorCode is a sequence that changes the colour, and nothing else.
var colorCode = regexp.MustCompile(`\x1b\[[0-9;]*m`)

// cleanLine is Clean for a line composed by the program itself, which may hold colours.
func cleanLine(s string) string {
	var b strings.Builder
	from := 0
	for _, code := range colorCode.FindAllStringIndex(s, -1) {
		b.WriteString(Clean(s[from:code[0]]))
		b.WriteString(s[code[0]:code[1]])
		from = code[1]
	}

	return b.String() + Clean(s[from:])
}

// Width is the number of terminal columns that s takes: a Chinese character takes two, a
// combining mark none, a colour none.
func Width(s string) int { return twwidth.Width(s) }

// Truncate shortens s to at most width columns, and marks the cut.
func Truncate(s string, width int) string {
	if Width(s) <= width {
		return s
	}

	return twwidth.Truncate(s, width, "…")
}

// Wrap breaks text into lines of at most width columns at spaces; a word that is
// longer keeps a line of its own. width 0 means no limit, as Output.Width says
// of a pipe.
func Wrap(text string, width int) []string {
	if width <= 0 || Width(text) <= width {
		return []string{text}
	}

	var lines []string

	line := ""
	for word := range strings.FieldsSeq(text) {
		switch {
		case line == "":
			line = word
		case Width(line)+1+Width(word) <= width:
			line += " " + word
		default:
			lines = append(lines, line)
			line = word
		}
	}

	return append(lines, line)
}

// command is the end of a text that is to be copied: all behind the last colon, or all
// of the text.
var command = regexp.MustCompile(`^(.*: |- |)((?:ebb|pd-ctl|tiup|cp|curl|loginctl|systemctl|ALTER TABLE) .*)$`)

// leastWrap is the least number of columns that are worth wrapping into.
const leastWrap = 20

// HangLines wraps text to a width, 0 for no limit: the first line stands behind head, the
// others are indented by as many columns. A command at the end of the text is not broken:
// where there is no room for it, it gets a line of its own.
func HangLines(head, text string, width int) []string {
	indent := strings.Repeat(" ", Width(head))
	room := width - len(indent)
	if width <= 0 || Width(text) <= room {
		return []string{head + text}
	}

	if found := command.FindStringSubmatch(text); found != nil {
		before := strings.TrimSpace(found[1])
		if before == "" || before == "-" {
			return []string{head + text}
		}

		line := indent + "  " + found[2]
		if Width(line) > width {
			line = "  " + found[2]
		}

		return append(HangLines(head, before, width), line)
	}

	if room <= leastWrap {
		room = 0
	}

	lines := Wrap(text, room)
	for i := range lines {
		lines[i] = head + lines[i]
		head = indent
	}

	return lines
}

// Count prints a number with its thousands set apart: "1,234,567".
func Count(n int64) string {
	text := strconv.FormatInt(n, 10)
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}

	return text
}

// Counted writes a Count with its noun: "1 Region", "1,200 Regions".
func Counted(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}

	return Count(int64(n)) + " " + noun
}

// Age prints how long ago something was in one unit: "12s", "4m", "2h", "3d".
func Age(d time.Duration) string {
	day := 24 * time.Hour
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%ds", d/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d < 2*day:
		return fmt.Sprintf("%dh", d/time.Hour)
	}

	return fmt.Sprintf("%dd", d/day)
}

// Share prints a part of 1 with one decimal, rounded down: "61.7%". "100.0%" means all.
func Share(part float64) string {
	tenths := math.Floor(part*1000 + 1e-9) // a share of floats may be a hair below
	return fmt.Sprintf("%.1f%%", tenths/10)
}
