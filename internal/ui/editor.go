package ui

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/AlecAivazis/survey/v2"
	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// Editor reads lines at a terminal. They can be edited, completed with Tab, and taken from a
// history with the arrow keys or Ctrl-R. On a terminal that cannot redraw it reads plain lines.
type Editor struct {
	Streams *Streams
	History *History

	// Complete returns the words that the last word of a line can become, each with a tab and a
	// description behind it if it has one.
	Complete func(line string) []string
}

// pastedNewline stands for a line break in pasted text. The break does not end the line: a
// command that was wrapped somewhere must not run without its second half.
const pastedNewline = "␊"

// errSearch ends the editing of a line for Ctrl-R.
var errSearch = errors.New("search the history")

// ReadLine reads one line. [ErrInterrupted] stands for Ctrl-C, which drops the
// line, and [io.EOF] for Ctrl-D on an empty one.
func (e *Editor) ReadLine(ctx context.Context, prompt string) (string, error) {
	if !e.Streams.Err.CanRedraw() {
		return e.Streams.readPlainLine(ctx, prompt)
	}

	line, err := e.edit(ctx, prompt, "")

	// The line that is chosen from the history can be edited before it runs.
	for errors.Is(err, errSearch) {
		p, lines, chosen := terminalPrompter{e.Streams}, e.History.lines, 0
		list := &survey.Select{Message: "History:", Options: p.truncateOptions(lines)}

		if err = p.showList(ctx, list, &chosen); err == nil {
			line, err = e.edit(ctx, prompt, lines[chosen])
		}
	}

	return strings.ReplaceAll(line, pastedNewline, "\n"), err
}

// edit lets the operator edit a line that begins as text.
func (e *Editor) edit(ctx context.Context, prompt, text string) (string, error) {
	before, err := term.MakeRaw(unix.Stdin)
	if err != nil {
		return "", err
	}

	e.Streams.mode.Store(before)
	defer e.Streams.Restore()

	screen := &editorScreen{Output: e.Streams.Err, keys: keyboard{ctx: ctx}, prefill: text}
	t := term.NewTerminal(screen, Clean(prompt))
	t.History = e.History

	t.SetBracketedPasteMode(true)
	defer t.SetBracketedPasteMode(false)

	t.AutoCompleteCallback = func(line string, pos int, key rune) (string, int, bool) {
		const ctrlR = 0x12

		switch {
		case key == ctrlR && e.History.Len() > 0:
			screen.keys.err = errSearch
		case key == '\t':
			begun := e.complete(t, line[:pos])
			return begun + line[pos:], len(begun), true
		}

		return "", 0, false
	}

	_ = t.SetSize(screen.Width(), screen.Height()) // fails with the output only, which shows soon enough

	line, err := t.ReadLine()
	if err != nil {
		fmt.Fprint(screen, "\r\n")
	}

	return line, err
}

// complete returns a line with what is certain filled in. If nothing more is, it lists the choices.
func (e *Editor) complete(t *term.Terminal, line string) string {
	offers := e.Complete(line)
	if offers == nil {
		return line
	}

	var list [][]Cell

	certain, _, _ := strings.Cut(offers[0], "\t")
	certain += " "

	for _, offer := range offers {
		word, description, _ := strings.Cut(offer, "\t")
		list = append(list, []Cell{Text("", 0, word), Text("", 0, description)})

		for !strings.HasPrefix(word+" ", certain) {
			certain = certain[:len(certain)-1]
		}
	}

	completed := line[:strings.LastIndex(line, " ")+1] + certain
	if completed == line {
		fmt.Fprintln(t, strings.Join(TableLines(list, e.Streams.Err.Width()-1, false), "\n"))
	}

	return completed
}

// editorScreen is the terminal that a term.Terminal works on. It hands on one
// byte at a time: what was typed ahead, or pasted behind the end of the line, is
// still there for the next line or for the program that the line starts.
type editorScreen struct {
	*Output
	keys    keyboard
	prefill string // comes before the keys
	typed   string
}

// Read implements [io.Reader]. Pasted tabs and breaks are text, and neither complete nor end a line.
func (s *editorScreen) Read(p []byte) (int, error) {
	if s.prefill != "" {
		n := copy(p, s.prefill)
		s.prefill = s.prefill[n:]

		return n, nil
	}

	n, err := s.keys.Read(p[:1])
	s.typed += string(p[:n])

	// A terminal puts these around pasted text.
	pasting := strings.LastIndex(s.typed, "\x1b[200~") > strings.LastIndex(s.typed, "\x1b[201~")

	switch {
	case err != nil || !pasting:
	case p[0] == '\t':
		p[0] = ' '
	case p[0] == '\r', p[0] == '\n':
		n = copy(p, pastedNewline)
	}

	return n, err
}

// historyLines is how many lines are kept from one run to the next.
const historyLines = 1000

// History are the lines of this and earlier runs, the latest first.
type History struct {
	path  string
	lines []string
}

// OpenHistory reads a history and cuts its file. With an error lines are still remembered, as long
// as the program runs.
func OpenHistory(path string) (*History, error) {
	h := &History{path: path}

	data, _ := os.ReadFile(path) // whether it can be written is seen below
	for line := range strings.Lines(string(data)) {
		h.remember(Clean(strings.TrimSpace(line)))
	}

	lines := slices.Clone(h.lines[:min(len(h.lines), historyLines)])
	slices.Reverse(lines)

	_ = os.MkdirAll(filepath.Dir(path), 0o700) // the next call fails, too

	return h, os.WriteFile(path, []byte(strings.Join(append(lines, ""), "\n")), 0o600)
}

// Len implements [term.History].
func (h *History) Len() int { return len(h.lines) }

// At implements [term.History].
func (h *History) At(index int) string { return h.lines[index] }

// unsavedLine matches lines that are not remembered: those that are blank, begin with a blank,
// or can hold a password.
var unsavedLine = regexp.MustCompile(`^\s|^$|--pass|://.*@`)

// Add implements [term.History]. It appends to the file, which other shells write, too.
func (h *History) Add(line string) {
	if unsavedLine.MatchString(line) {
		return
	}

	h.remember(line)

	if f, err := os.OpenFile(h.path, os.O_APPEND|os.O_WRONLY, 0); err == nil {
		fmt.Fprintln(f, line) // OpenHistory has told whether the file can be written
		f.Close()
	}
}

// remember makes a line the latest one. A line is kept once.
func (h *History) remember(line string) {
	others := slices.DeleteFunc(h.lines, func(other string) bool { return other == line })
	h.lines = slices.Insert(others, 0, line)
}
