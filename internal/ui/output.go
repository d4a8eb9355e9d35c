package ui

import (
	"cmp"
	"errors"
	"io"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/term"
)

// Sizes assumed for a terminal that does not tell its own.
const (
	defaultWidth  = 80
	defaultHeight = 24
)

// Output is stdout or stderr: a writer that knows whether a terminal is behind
// it. Writes while a [Frame] is live go above the frame, whole lines at a time,
// so that a log line never lands in the middle of a progress display.
type Output struct {
	w       io.Writer
	tty     bool
	wide    bool
	getenv  func(string) string
	size    func() (width, height int) // zeros when unknown
	frame   atomic.Pointer[Frame]      // the live frame on this terminal
	outlive atomic.Int32               // see Streams.Outlive

	mu     sync.Mutex
	hidden bool // the cursor is hidden
}

func fileOutput(f *os.File, getenv func(string) string) *Output {
	fd := int(f.Fd())
	size := func() (int, int) {
		w, h, _ := term.GetSize(fd) // zeros with an error
		return w, h
	}

	return &Output{w: f, tty: term.IsTerminal(fd), getenv: getenv, size: size}
}

// Write implements [io.Writer].
func (o *Output) Write(p []byte) (int, error) {
	if frame := o.frame.Load(); frame != nil {
		return frame.writeAbove(o, p)
	}

	n, err := o.w.Write(p)
	gone := errors.Is(err, syscall.EPIPE) || o.tty && errors.Is(err, syscall.EIO)
	if gone && o.outlive.Load() > 0 {
		return len(p), nil
	}

	return n, err
}

// IsTerminal reports whether a terminal is behind this output.
func (o *Output) IsTerminal() bool { return o.tty }

// Wide reports whether everything is to be shown, also where lines then wrap.
func (o *Output) Wide() bool { return o.wide }

// Color reports whether colour is wanted: on a terminal that is not "dumb",
// unless NO_COLOR is set (https://no-color.org).
func (o *Output) Color() bool { return o.CanRedraw() && o.getenv("NO_COLOR") == "" }

// CanRedraw reports whether the cursor can be moved: a terminal, and not one
// that calls itself dumb (serial consoles, editors' shells, some CI logs).
func (o *Output) CanRedraw() bool { return o.tty && o.getenv("TERM") != "dumb" }

// Width is the number of columns of the terminal, read anew on each call so
// that a resize is seen. It is 0 when there is no terminal: no limit.
func (o *Output) Width() int {
	if !o.tty {
		return 0
	}

	width, _ := o.size()
	columns, _ := strconv.Atoi(o.getenv("COLUMNS"))

	return cmp.Or(width, max(columns, 0), defaultWidth)
}

// Height is the number of rows of the terminal, 0 when there is none.
func (o *Output) Height() int {
	if !o.tty {
		return 0
	}

	_, height := o.size()

	return cmp.Or(height, defaultHeight)
}

// Hang prints text wrapped to the width of the output: the first line behind
// head, the others indented by as many columns.
func (o *Output) Hang(head, text string) error {
	for _, line := range HangLines(head, text, o.Width()) {
		if _, err := io.WriteString(o, line+"\n"); err != nil {
			return err
		}
	}

	return nil
}

func (o *Output) hideCursor(hide bool) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.hidden == hide {
		return
	}

	o.hidden = hide

	code := "\x1b[?25h"
	if hide {
		code = "\x1b[?25l"
	}

	_, _ = io.WriteString(o.w, code)
}

// Style is how a piece of text is shown: a colour code of terminals. tiup uses the same
// colours for the same states.
type Style string

// The styles. Plain changes nothing.
const (
	Plain       Style = ""
	BrightGreen Style = "92" // tiup: the PD leader, "Up|L"
	Green       Style = "32" // tiup: Up
	Yellow      Style = "33" // tiup: Tombstone, Disconnected, Offline, N/A
	Red         Style = "31" // tiup: Down, ERR, inactive
	Cyan        Style = "36" // hints and names of commands
	Bold        Style = "1"
	Faint       Style = "2"
)

// Paint returns text in the given style, or unchanged where colour is off. It
// does not clean the text: see [Clean].
func (o *Output) Paint(style Style, text string) string {
	if !o.Color() {
		return text
	}

	return style.apply(text)
}

func (s Style) apply(text string) string {
	if s == Plain || text == "" {
		return text
	}

	return "\x1b[" + string(s) + "m" + text + "\x1b[0m"
}
