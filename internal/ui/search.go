package ui

import (
	"fmt"
	"strings"
	"unicode"

	"golang.org/x/term"
)

// Keys of a search. term.Terminal keeps the backspace to itself, so keyErase stands for it.
const (
	keySearch    = 0x12 // Ctrl-R
	keyErase     = 0x1f
	keyBackspace = 0x7f
	keyCtrlH     = 0x08
)

// historySearch is Ctrl-R: the line becomes the latest one of the history that contains what is
// typed, and Ctrl-R again finds an older one. Any key that is no text ends the search.
type historySearch struct {
	terminal *term.Terminal
	prompt   string // outside a search
	active   bool
	text     []rune
	older    int // matches to skip
}

// see is shown each byte before the terminal is, and returns the byte to hand on.
func (s *historySearch) see(b byte) byte {
	switch {
	case !s.active, b == keySearch:
	case b == keyBackspace, b == keyCtrlH:
		return keyErase
	case b < ' ':
		s.active = false
		s.show(s.prompt)
	}

	return b
}

// press takes a key for the search, and returns the line that is found then.
func (s *historySearch) press(key rune, line string) string {
	switch {
	case !s.active:
		s.active, s.text, s.older = true, []rune(line), 0
	case key == keySearch:
		s.older++
	case key == keyErase:
		s.text, s.older = s.text[:max(len(s.text)-1, 0)], 0
	case unicode.IsPrint(key):
		s.text, s.older = append(s.text, key), 0
	}

	s.show(fmt.Sprintf("(search %q) ", string(s.text)))

	return s.match()
}

// match is "" if nothing is found: Enter must not run a line that was found for less text.
func (s *historySearch) match() string {
	history := s.terminal.History
	found, skip := "", s.older

	for i := 0; i < history.Len() && skip >= 0 && len(s.text) > 0; i++ {
		if line := history.At(i); line != found && strings.Contains(line, string(s.text)) {
			found = line
			skip--
		}
	}

	return found
}

func (s *historySearch) show(prompt string) {
	s.terminal.SetPrompt(prompt)
	_, _ = s.terminal.Write(nil) // draws the line again
}
