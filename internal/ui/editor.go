package ui

import (
	"context"
	"fmt"
	"strings"

	"golang.org/x/term"
)

// Completer completes the word at pos, a byte offset of line. It returns the
// line with what is certain filled in, the new position, and the candidates to
// show when nothing more is certain.
type Completer func(line string, pos int) (newLine string, newPos int, candidates []string)

// Editor reads lines at a terminal, which can be edited, completed with the
// tabulator and taken from a history, also by a search with Ctrl-R. What it writes goes to stderr. On a
// terminal that cannot redraw it reads plain lines.
type Editor struct {
	Streams  *Streams
	History  term.History
	Complete Completer
}

// ReadLine reads one line. [ErrInterrupted] stands for Ctrl-C, which drops the
// line, and [io.EOF] for Ctrl-D on an empty one.
func (e *Editor) ReadLine(ctx context.Context, prompt string) (string, error) {
	s := e.Streams
	keys, err := s.keyboard(ctx)
	if err != nil {
		return "", err
	}

	if !s.Err.CanRedraw() { // echo and editing are left to the terminal
		fmt.Fprint(s.Err, prompt)

		line, err := keys.readLine()
		if err != nil {
			fmt.Fprintln(s.Err)
		}

		return line, err
	}

	s.save()

	if _, err := term.MakeRaw(s.inFd); err != nil {
		return "", fmt.Errorf("read from the terminal: %w", err)
	}
	defer s.Restore()

	screen := &editorScreen{keys: keys, out: s.Err}
	screen.Terminal = term.NewTerminal(screen, Clean(prompt))
	screen.SetBracketedPasteMode(true)
	defer screen.SetBracketedPasteMode(false)

	screen.fit()
	screen.History = e.History
	screen.search = historySearch{terminal: screen.Terminal, prompt: Clean(prompt)}

	screen.AutoCompleteCallback = func(line string, pos int, key rune) (string, int, bool) {
		return e.onKey(screen, line, pos, key)
	}

	line, err := screen.ReadLine()
	if err != nil {
		fmt.Fprint(s.Err, "\r\n")
	}

	return strings.ReplaceAll(line, shownBreak, "\n"), err
}

// candidateLimit is how many candidates are shown at most.
const candidateLimit = 60

// onKey searches the history, or completes on the tabulator. It leaves the other keys alone.
func (e *Editor) onKey(screen *editorScreen, line string, pos int, key rune) (string, int, bool) {
	if key == keySearch || screen.search.active {
		found := screen.search.press(key, line)
		return found, len(found), true
	}

	if key != '\t' {
		return "", 0, false
	}

	newLine, newPos, candidates := e.Complete(line, pos)
	if newLine != line {
		return newLine, newPos, true
	}

	if more := len(candidates) - candidateLimit; more > 0 {
		candidates = append(candidates[:candidateLimit:candidateLimit], fmt.Sprintf("... and %d more", more))
	}

	for _, c := range candidates { // above the line that is being edited
		_, _ = fmt.Fprintln(screen.Terminal, Truncate(Clean(c), e.Streams.Err.Width()-1))
	}

	return newLine, newPos, true
}

// shownBreak stands for a line break in pasted text. The break does not end the line: a
// command that was wrapped somewhere must not run without its second half.
const shownBreak = "␊"

// What a terminal puts around pasted text.
const (
	pasteBegins = "\x1b[200~"
	pasteEnds   = "\x1b[201~"
)

// editorScreen is the terminal that a term.Terminal works on. It hands on one
// byte at a time: what was typed ahead, or pasted behind the end of the line, is
// still there for the next line or for the program that the line starts.
type editorScreen struct {
	*term.Terminal
	keys          *keyboard
	out           *Output
	width, height int
	latest        string // bytes, as many as pasteBegins has
	pasting       bool
	search        historySearch
}

// Read implements [io.Reader], and sees to it that a resized window is noticed
// with the next key. Pasted blanks and breaks are text, and neither complete nor end a line.
func (s *editorScreen) Read(p []byte) (int, error) {
	s.fit()

	n, err := s.keys.Read(p[:min(len(p), 1)])
	if err != nil || n == 0 {
		return n, err
	}

	p[0] = s.search.see(p[0])

	s.latest += string(p[:n])
	s.latest = s.latest[max(len(s.latest)-len(pasteBegins), 0):]
	switch {
	case s.latest == pasteBegins:
		s.pasting = true
	case s.latest == pasteEnds:
		s.pasting = false
	case s.pasting && p[0] == '\t':
		p[0] = ' '
	case s.pasting && (p[0] == '\r' || p[0] == '\n'):
		return copy(p, shownBreak), nil
	}

	return n, nil
}

// fit adapts to the size of the window. SetSize draws the line again, so it is
// called for a change only.
func (s *editorScreen) fit() {
	if w, h := s.out.Width(), s.out.Height(); w != s.width || h != s.height {
		s.width, s.height = w, h
		_ = s.SetSize(w, h) // fails with the output only, which shows soon enough
	}
}

// Write implements [io.Writer]; it is what term.Terminal draws with.
func (s *editorScreen) Write(p []byte) (int, error) { return s.out.Write(p) }
