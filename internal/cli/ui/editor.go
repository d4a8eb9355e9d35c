package ui

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/AlecAivazis/survey/v2"
	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// Editor is a line editor built on [term.Terminal]. It adds Tab completion, a persistent history and
// Ctrl-R search. On a dumb terminal it reads plain lines.
type Editor struct {
	Streams *Streams
	History *History

	// Complete returns the candidates for the last word of a line. A candidate may be followed by a tab
	// and a description.
	Complete func(line string) []string
}

// pastedNewline represents a newline in pasted text. The newline must not submit the line, or a wrapped
// command would run without its second half.
const pastedNewline = "␊"

// errSearch makes edit return when the user presses Ctrl-R.
var errSearch = errors.New("search the history")

// ReadLine reads one line. It returns [ErrInterrupted] for Ctrl-C, and [io.EOF] for Ctrl-D on an empty
// line.
func (e *Editor) ReadLine(ctx context.Context, prompt string) (string, error) {
	if !e.Streams.Err.CanRedraw() {
		return e.Streams.readPlainLine(ctx, prompt)
	}

	line, err := e.edit(ctx, prompt, "")

	// A line selected from the history can be edited before it is submitted.
	for errors.Is(err, errSearch) {
		p, lines, chosen := terminalPrompter{e.Streams}, e.History.lines, 0
		list := &survey.Select{Message: "History:", Options: p.truncateOptions(lines)}

		if err = p.showList(ctx, list, &chosen); err == nil {
			line, err = e.edit(ctx, prompt, lines[chosen])
		}
	}

	return strings.ReplaceAll(line, pastedNewline, "\n"), err
}

// edit reads a line in raw mode, with text as its initial content.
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

	_ = t.SetSize(screen.Width(), screen.Height()) // fails only on a write error, which ReadLine reports too

	line, err := t.ReadLine()
	if err != nil {
		fmt.Fprint(screen, "\r\n")
	}

	return line, err
}

// complete extends the last word to the common prefix of its candidates. If that adds nothing, it lists
// the candidates.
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

// editorScreen is the io.ReadWriter of a term.Terminal. It reads one byte at a time, so that input after
// the end of the line remains available to the next line or to a child process.
type editorScreen struct {
	*Output
	keys    keyboard
	prefill string // returned before any keyboard input
	typed   string
}

// Read implements [io.Reader]. It replaces pasted tabs and newlines, so that they do not trigger
// completion or submit the line.
func (s *editorScreen) Read(p []byte) (int, error) {
	if s.prefill != "" {
		n := copy(p, s.prefill)
		s.prefill = s.prefill[n:]

		return n, nil
	}

	n, err := s.keys.Read(p[:1])
	s.typed += string(p[:n])

	// These sequences start and end a bracketed paste.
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
