package ui

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// historyLines is the number of lines kept between runs.
const historyLines = 1000

// History is a persistent [term.History]. Index 0 is the most recent line.
type History struct {
	path  string
	lines []string
}

// OpenHistory loads a history file and truncates it to historyLines. If it returns an error, the History
// is still usable, but is not saved.
func OpenHistory(path string) (*History, error) {
	h := &History{path: path}

	data, _ := os.ReadFile(path) // the write below reports an unusable file
	for line := range strings.Lines(string(data)) {
		h.remember(Clean(strings.TrimSpace(line)))
	}

	lines := slices.Clone(h.lines[:min(len(h.lines), historyLines)])
	slices.Reverse(lines)

	_ = os.MkdirAll(filepath.Dir(path), 0o700) // WriteFile reports the failure

	return h, os.WriteFile(path, []byte(strings.Join(append(lines, ""), "\n")), 0o600)
}

// Len implements [term.History].
func (h *History) Len() int { return len(h.lines) }

// At implements [term.History].
func (h *History) At(index int) string { return h.lines[index] }

// unsavedLine matches lines that are kept out of the history: empty lines, lines with a leading space, and
// lines that may contain a password.
var unsavedLine = regexp.MustCompile(`^\s|^$|--pass|://.*@`)

// Add implements [term.History]. It appends to the file, because other shells may be using it
// concurrently.
func (h *History) Add(line string) {
	if unsavedLine.MatchString(line) {
		return
	}

	h.remember(line)

	if f, err := os.OpenFile(h.path, os.O_APPEND|os.O_WRONLY, 0); err == nil {
		fmt.Fprintln(f, line) // OpenHistory has already reported an unwritable file
		f.Close()
	}
}

// remember moves or adds a line to the front of the history.
func (h *History) remember(line string) {
	others := slices.DeleteFunc(h.lines, func(other string) bool { return other == line })
	h.lines = slices.Insert(others, 0, line)
}
