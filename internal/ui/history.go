package ui

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// historyLines is how many lines are kept from one run to the next.
const historyLines = 1000

// History are the lines of this and earlier runs, the latest last. Of several runs
// at once each sees its own lines, and the file gets those of all.
type History struct {
	path  string
	lines []string
}

// OpenHistory reads a history and cuts its file. With an error lines are still
// remembered, as long as the program runs.
func OpenHistory(path string) (*History, error) {
	h := &History{path: path}
	data, _ := os.ReadFile(path) // whether it can be written is seen below
	for line := range strings.Lines(string(data)) {
		h.lines = append(h.lines, Clean(strings.TrimSpace(line)))
	}

	h.lines = h.lines[max(len(h.lines)-historyLines, 0):]
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return h, err
	}

	return h, os.WriteFile(path, []byte(strings.Join(append(h.lines, ""), "\n")), 0o600)
}

// Len implements [term.History].
func (h *History) Len() int { return len(h.lines) }

// At implements [term.History]: 0 is the latest line.
func (h *History) At(index int) string { return h.lines[len(h.lines)-1-index] }

// private matches lines that are not remembered: those that are blank, begin with a blank,
// or can hold a password.
var private = regexp.MustCompile(`^\s|^$|--pass|://.*@`)

// Add implements [term.History].
func (h *History) Add(line string) {
	if private.MatchString(line) || h.Len() > 0 && h.At(0) == line {
		return
	}

	h.lines = append(h.lines, line)
	if f, err := os.OpenFile(h.path, os.O_APPEND|os.O_WRONLY, 0); err == nil {
		_, _ = fmt.Fprintln(f, line) // OpenHistory has told whether the file can be written
		_ = f.Close()
	}
}
