// Package prose formats text that knows where its shell commands and its alternatives begin. A terminal must not wrap a
// command, and nothing has to search the text for one.
package prose

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Text is text for people. It is immutable. The zero value is empty.
type Text struct {
	text string
	// commands and separators are the offsets in text at which a command, or the separator of two alternatives, begins.
	commands, separators []int
}

// A Source is an argument of [Format] that can contain commands.
type Source interface{ Prose() Text }

// separator joins alternatives.
const separator = "; or "

// marker encloses the index of a [Source] during [Format]. It is random, so that no other argument can contain it.
var marker = rand.Text()

// Plain returns text without a command.
func Plain(text string) Text { return Text{text: text} }

// Command returns text that is one shell command.
func Command(line string) Text { return Text{text: line, commands: []int{0}} }

// Format is like [fmt.Sprintf], but keeps the commands of each argument that is a [Source]. The verbs of those must be
// %v or %s.
func Format(format string, args ...any) Text {
	sources, masked := make(map[string]Text), slices.Clone(args)

	for i, arg := range args {
		if source, ok := arg.(Source); ok {
			sources[strconv.Itoa(i)], masked[i] = source.Prose(), marker+strconv.Itoa(i)+marker
		}
	}

	if len(sources) == 0 {
		return Plain(fmt.Sprintf(format, args...))
	}

	var t Text

	for i, piece := range strings.Split(fmt.Sprintf(format, masked...), marker) {
		if isIndex := i%2 == 1; isIndex {
			t = t.concat(sources[piece])
		} else {
			t = t.concat(Plain(piece))
		}
	}

	return t
}

// Or returns the text with other as an alternative to it.
func (t Text) Or(other Text) Text {
	return t.concat(Text{text: separator, separators: []int{0}}).concat(other)
}

func (t Text) concat(other Text) Text {
	return Text{
		text:       t.text + other.text,
		commands:   slices.Concat(t.commands, shift(other.commands, len(t.text), len(t.text)+len(other.text))),
		separators: slices.Concat(t.separators, shift(other.separators, len(t.text), len(t.text)+len(other.text))),
	}
}

// shift adds by to the offsets, and returns those that are then at least 0 and less than end.
func shift(offsets []int, by, end int) (shifted []int) {
	for _, at := range offsets {
		if at+by >= 0 && at+by < end {
			shifted = append(shifted, at+by)
		}
	}

	return shifted
}

// Prose implements [Source].
func (t Text) Prose() Text { return t }

func (t Text) String() string { return t.text }

// Slice returns the part of the text between two byte offsets.
func (t Text) Slice(from, to int) Text {
	return Text{text: t.text[from:to], commands: shift(t.commands, -from, to-from), separators: shift(t.separators, -from, to-from)}
}

// Lines returns the lines of the text, without their newlines.
func (t Text) Lines() (lines []Text) {
	start := 0

	for line := range strings.Lines(t.text) {
		lines = append(lines, t.Slice(start, start+len(strings.TrimSuffix(line, "\n"))))
		start += len(line)
	}

	return lines
}

// Alternatives returns the parts that [Text.Or] has joined, or else the text itself.
func (t Text) Alternatives() (alternatives []Text) {
	start := 0

	for _, at := range t.separators {
		alternatives = append(alternatives, t.Slice(start, at))
		start = at + len(separator)
	}

	return append(alternatives, t.Slice(start, len(t.text)))
}

// CutCommand splits the text before its last command that is meant to be copied: one that follows a colon, or begins the
// text or an item of a list. rest extends to the end of the text. It is "" if there is no such command.
func (t Text) CutCommand() (before Text, rest string) {
	for _, at := range slices.Backward(t.commands) {
		if lead := t.text[:at]; lead == "" || lead == "- " || strings.HasSuffix(lead, ": ") {
			return t.Slice(0, at), t.text[at:]
		}
	}

	return t, ""
}
