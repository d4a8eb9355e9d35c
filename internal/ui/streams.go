// Package ui holds the terminal primitives of ebb: the three standard streams,
// prompts, tables, live progress and the formatting of numbers. It knows nothing of TiKV.
//
// The rules that everything here follows:
//
//   - stdout is data; progress, prompts and hints go to stderr.
//   - Nothing asks a question unless stdin and stderr are terminals.
//   - Off a terminal there is no colour and no cursor control.
//   - Text that came from a cluster is cleaned of control characters before it
//     reaches a terminal (see [Clean]).
//
// The package is written for Unix terminals.
package ui

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// Streams are the standard streams of one run together with what is known about
// the terminals behind them. Tests get them from [Test], the program from
// [System]; nothing else touches os.Stdout.
type Streams struct {
	In       io.Reader
	Out, Err *Output
	Getenv   func(string) string

	inTTY           bool
	wide            bool
	ignorePipeCount atomic.Int32
	frame           atomic.Pointer[Frame]      // the one that is live
	mode            atomic.Pointer[term.State] // of the terminal, while it is changed
	observer        atomic.Pointer[func(text string)]
}

// System returns the streams of the process.
func System() *Streams {
	s := &Streams{In: os.Stdin, Getenv: os.Getenv, inTTY: term.IsTerminal(unix.Stdin)}
	s.Out = &Output{streams: s, w: os.Stdout, fd: unix.Stdout, tty: term.IsTerminal(unix.Stdout)}
	s.Err = &Output{streams: s, w: os.Stderr, fd: unix.Stderr, tty: term.IsTerminal(unix.Stderr)}

	return s
}

// CanPrompt reports whether a question can be asked: stdin and stderr are both
// terminals. stdout may be redirected, because it carries only data.
func (s *Streams) CanPrompt() bool { return s.inTTY && s.Err.tty }

// SetWide makes tables show all columns and cut nothing, also where lines then wrap.
func (s *Streams) SetWide(wide bool) { s.wide = wide }

// Observe calls f with each message that [Output.Hang] or [Output.Line] prints, unwrapped and without
// colours, until stop is called. It replaces an earlier observer for that time.
func (s *Streams) Observe(f func(text string)) (stop func()) {
	earlier := s.observer.Swap(&f)
	return func() { s.observer.Store(earlier) }
}

func (s *Streams) notifyObserver(text string) {
	if f := s.observer.Load(); f != nil && text != "" {
		(*f)(colorCode.ReplaceAllString(text, ""))
	}
}

// Hint prints advice on stderr. An error says what is wrong, a hint says what to do about it.
func (s *Streams) Hint(format string, args ...any) {
	s.Err.Hang(s.Err.Paint(Cyan, "hint:")+" ", fmt.Sprintf(format, args...))
}

// Outlive lets the program live on when the reader of its output ends, as head does after
// ten lines. What is written then is dropped. Otherwise the system ends the program at its
// next line, even in the middle of a change. end takes that back.
func (s *Streams) Outlive() (end func()) {
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	s.ignorePipeCount.Add(1)

	return func() {
		signal.Stop(broken)
		s.ignorePipeCount.Add(-1)
	}
}

// Connect gives the streams themselves to a child process, so that it sees the
// same terminals. A frame must not be live meanwhile.
func (s *Streams) Connect(child *exec.Cmd) {
	child.Stdin, child.Stdout, child.Stderr = s.In, s.Out.w, s.Err.w
}

// setEcho says whether the terminal shows what is typed, until [Streams.Restore]. request is the way
// to set it.
func (s *Streams) setEcho(on bool, request uint) error {
	mode, err := unix.IoctlGetTermios(unix.Stdin, getTermios)
	if err != nil {
		return err
	}

	before, _ := term.GetState(unix.Stdin)
	s.mode.CompareAndSwap(nil, before)

	mode.Lflag &^= unix.ECHO
	if on {
		mode.Lflag |= unix.ECHO
	}

	return unix.IoctlSetTermios(unix.Stdin, request, mode)
}

// Restore puts the terminal back as it was. It may be called from any goroutine and more than once.
func (s *Streams) Restore() {
	if mode := s.mode.Swap(nil); mode != nil && s.isInForeground() {
		_ = term.Restore(unix.Stdin, mode) // nothing is left to do if this fails
	}
}

// isInForeground reports whether the terminal does not belong to another program: to change it
// then would stop this one.
func (s *Streams) isInForeground() bool {
	group, err := unix.IoctlGetInt(unix.Stdin, unix.TIOCGPGRP)
	return s.In == os.Stdin && (err != nil || group == unix.Getpgrp())
}

// Output is stdout or stderr: a writer that knows whether a terminal is behind it.
type Output struct {
	streams *Streams
	w       io.Writer
	fd      int
	tty     bool
	failed  atomic.Pointer[error] // see Failure

	width, height int // where the terminal does not tell its own
}

// Write implements [io.Writer]. While a [Frame] is live, what goes to the terminal stands above it.
func (o *Output) Write(p []byte) (int, error) {
	if frame := o.streams.frame.Load(); frame != nil && o.tty {
		frame.mu.Lock()
		defer frame.mu.Unlock()

		frame.draw(nil)
		defer frame.draw(frame.lines)
	}

	n, err := o.w.Write(p)

	gone := errors.Is(err, syscall.EPIPE) || o.tty && errors.Is(err, syscall.EIO)
	if gone && o.streams.ignorePipeCount.Load() > 0 {
		return len(p), nil
	}

	if err != nil {
		o.failed.Store(&err)
	}

	return n, err
}

// Failure returns an error if something could not be written since the last call. So what prints
// need not look at each line.
func (o *Output) Failure() error {
	if err := o.failed.Swap(nil); err != nil {
		return fmt.Errorf("write output: %w", *err)
	}

	return nil
}

// Printf prints without wrapping. It does not [Clean] the text.
func (o *Output) Printf(format string, args ...any) { fmt.Fprintf(o, format, args...) }

// Blank prints an empty line.
func (o *Output) Blank() { fmt.Fprintln(o) }

// Hang cleans text and prints it wrapped to the width of the output: see [HangLines].
func (o *Output) Hang(head, text string) {
	o.streams.notifyObserver(head + text)
	o.HangUnobserved(head, text)
}

// HangUnobserved is Hang for text that can contain secrets. It bypasses [Streams.Observe].
func (o *Output) HangUnobserved(head, text string) {
	for _, line := range HangLines(head, Clean(text), o.Width()) {
		fmt.Fprintln(o, line)
	}
}

// Line is Hang for a sentence in a style.
func (o *Output) Line(style Style, text string) {
	o.streams.notifyObserver(text)

	for _, line := range HangLines("", Clean(text), o.Width()) {
		fmt.Fprintln(o, o.Paint(style, line))
	}
}

// Title begins a section.
func (o *Output) Title(text string) {
	o.Blank()
	o.Line(Bold, text)
}

// Paragraph prints lines, if there are any, below an empty one.
func (o *Output) Paragraph(lines []string) {
	if len(lines) > 0 {
		o.Printf("\n%s\n", strings.Join(lines, "\n"))
	}
}

// IsTerminal reports whether a terminal is behind this output.
func (o *Output) IsTerminal() bool { return o.tty }

// Wide reports whether everything is to be shown, also where lines then wrap.
func (o *Output) Wide() bool { return o.streams.wide }

// CanRedraw reports whether the cursor can be moved: a terminal, and not one
// that calls itself dumb (serial consoles, editors' shells, some CI logs).
func (o *Output) CanRedraw() bool { return o.tty && o.streams.Getenv("TERM") != "dumb" }

// Color reports whether colour is wanted (https://no-color.org).
func (o *Output) Color() bool { return o.CanRedraw() && o.streams.Getenv("NO_COLOR") == "" }

// Width is the number of columns of the terminal now. It is 0 when there is none: no limit.
func (o *Output) Width() int {
	if !o.tty {
		return 0
	}

	width, _, _ := term.GetSize(o.fd)

	return cmp.Or(width, o.width, 80)
}

// Height is the number of rows of a terminal.
func (o *Output) Height() int {
	_, height, _ := term.GetSize(o.fd)
	return cmp.Or(height, o.height, 24)
}

// Style is a colour code of terminals. tiup uses the same colours for the same states.
type Style string

// The styles. The empty one changes nothing.
const (
	BrightGreen Style = "92" // tiup: the PD leader, "Up|L"
	Green       Style = "32" // tiup: Up
	Yellow      Style = "33" // tiup: Tombstone, Disconnected, Offline, N/A
	Red         Style = "31" // tiup: Down, ERR, inactive
	Cyan        Style = "36" // hints and names of commands
	Bold        Style = "1"
	Faint       Style = "2"
)

// Paint returns text in a style, or unchanged where colour is off. It does not [Clean] the text.
func (o *Output) Paint(style Style, text string) string { return style.paint(text, o.Color()) }

func (s Style) paint(text string, color bool) string {
	if !color || s == "" || text == "" {
		return text
	}

	return "\x1b[" + string(s) + "m" + text + "\x1b[0m"
}

// Frame is a block of lines at the bottom of the terminal that is rewritten in
// place: progress, or a table that refreshes. Where the cursor cannot be
// moved (a pipe, a dumb terminal) a frame draws nothing. Always close it.
type Frame struct {
	streams *Streams

	mu     sync.Mutex
	lines  []string
	drawn  []int // the width of each line that is on the screen now
	hidden bool  // during a prompt
}

// NewFrame returns a frame on stderr.
func (s *Streams) NewFrame() *Frame {
	f := &Frame{streams: s}

	if s.Err.CanRedraw() {
		s.frame.Store(f)
	}

	if f.Live() && s.isInForeground() {
		_ = s.setEcho(false, setTermios) // a key that is shown moves the cursor, and with it the frame
	}

	return f
}

// Live reports whether Update draws anything.
func (f *Frame) Live() bool { return f.streams.frame.Load() == f }

// Update replaces the lines of the frame. Their colours are kept, other control characters are
// made visible. No lines at all erase the frame.
func (f *Frame) Update(lines ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.lines = lines
	f.draw(lines)
}

// Close leaves the last lines on the screen and restores the terminal. It may
// be called more than once.
func (f *Frame) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.streams.frame.CompareAndSwap(f, nil) {
		fmt.Fprint(f.streams.Err.w, "\r\x1b[K") // the terminal may have shown ^C
		f.streams.Restore()
	}
}

// setHidden erases the frame and suspends drawing, or draws the frame again.
func (f *Frame) setHidden(hidden bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.draw(nil)
	f.hidden = hidden
	f.draw(f.lines)
}

// draw writes lines over those that are on the screen. Each line is erased only
// behind its end, so that the terminal does not flicker.
func (f *Frame) draw(lines []string) {
	if !f.Live() || f.hidden {
		return
	}

	screen := f.streams.Err
	width := screen.Width()

	var b strings.Builder
	for _, drawn := range f.drawn { // a terminal that became narrower has wrapped what no longer fits
		fmt.Fprintf(&b, "\r\x1b[%dA", (drawn-1)/width+1)
	}

	// One row stays free for the cursor, and one column, so that no terminal wraps.
	if rows := max(screen.Height()-2, 0); len(lines) > rows+1 {
		lines = append(lines[:rows:rows], fmt.Sprintf("… %d more lines", len(lines)-rows))
	}

	f.drawn = nil

	for _, line := range lines {
		line = truncate(cleanColored(line), width-1)
		b.WriteString(line + "\x1b[K\n")
		f.drawn = append(f.drawn, max(Width(line), 1))
	}

	fmt.Fprint(screen.w, b.String()+"\x1b[J")
}
