package ui

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"ebb/internal/text/prose"

	"github.com/olekukonko/tablewriter/pkg/twwidth"
)

func init() { twwidth.SetEastAsian(false) } // otherwise the width of "…" depends on LANG

// unsafeRunes are the characters that control the terminal, break lines, reorder or hide other text, or
// are invisible. Two different labels must never look the same.
var unsafeRunes = []*unicode.RangeTable{
	unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp,
	unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point,
}

// Clean makes untrusted text safe to print on a terminal. A store reports its own labels, address and
// version, so an escape sequence in them could alter the plan that the user is about to confirm. Clean
// replaces unsafe characters and invalid UTF-8 with visible escapes (\n, \x1b). The result is a single
// line.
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

// colorCode matches an ANSI SGR sequence.
var colorCode = regexp.MustCompile(`\x1b\[[0-9;]*m`)

// cleanColored is like Clean, but keeps color codes. Use it only for lines that the program composed.
func cleanColored(s string) string {
	at := colorCode.FindStringIndex(s)
	if at == nil {
		return Clean(s)
	}

	return Clean(s[:at[0]]) + s[at[0]:at[1]] + cleanColored(s[at[1]:])
}

// Width returns the number of terminal columns that s occupies. A Chinese character counts as two, and
// combining marks and color codes as zero.
func Width(s string) int { return twwidth.Width(s) }

// truncate shortens s to width, ending it with an ellipsis. A width of 0 means no limit.
func truncate(s string, width int) string {
	if width <= 0 || Width(s) <= width {
		return s
	}

	return twwidth.Truncate(s, width, "…")
}

// Wrap breaks text at spaces into lines of at most width columns. A longer word gets its own line. A width
// of 0 means no limit.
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

// minWrapWidth is the width at or below which text is not wrapped.
const minWrapWidth = 20

// HangLines wraps text to width with a hanging indent: the first line follows head, and the others are
// aligned with it. A width of 0 means no limit.
func HangLines(head, text string, width int) (lines []string) {
	indent := strings.Repeat(" ", Width(head))
	if width-len(indent) <= minWrapWidth {
		return []string{head + text}
	}

	for _, line := range Wrap(text, width-len(indent)) {
		lines = append(lines, head+line)
		head = indent
	}

	return lines
}

// HangProse is like HangLines, but cleans the text. A trailing shell command is never wrapped, so that it can
// be copied. If it does not fit, it gets its own line.
func HangProse(head string, t prose.Text, width int) []string {
	indent := strings.Repeat(" ", Width(head))
	room, text := width-len(indent), Clean(t.String())
	before, command := t.CutCommand()

	switch {
	case command == "":
		return HangLines(head, text, width)
	case room <= minWrapWidth, Width(text) <= room, !strings.Contains(before.String(), ":"):
		return []string{head + text}
	}

	if command = Clean(command); Width(command)+2 > room {
		indent = ""
	}

	lead, isSecond := strings.CutSuffix(strings.TrimRight(before.String(), " "), ", then:")

	lines := HangProse(head, before.Slice(0, len(lead)), width) // it can end with a command too
	if isSecond {
		lines = append(lines, indent+"then:")
	}

	return append(lines, indent+"  "+command)
}

// FormatShare formats a fraction as a percentage with one decimal, such as "61.7%". It rounds down, so that
// "100.0%" means complete.
func FormatShare(part float64) string {
	tenths := math.Floor(part*1000 + 1e-9) // compensate for floating-point error
	return fmt.Sprintf("%.1f%%", tenths/10)
}
