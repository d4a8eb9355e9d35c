// Package ui provides terminal primitives: the standard streams, prompts, a line editor, tables and live
// progress. It has no knowledge of TiKV.
//
// It follows these rules:
//
//   - stdout is for data. Progress, prompts and hints go to stderr.
//   - Prompts require stdin and stderr to be terminals.
//   - Colors and cursor control are used only on a terminal.
//   - Control characters in text from a cluster are escaped (see [Clean]).
//
// The package supports only Unix terminals.
package ui

import (
	"bytes"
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

	"ebb/internal/text/prose"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// Streams are the standard streams and the properties of their terminals. The program gets them from
// [System], and tests from [NewTestStreams]. No other code uses os.Stdout.
type Streams struct {
	In       io.Reader
	Out, Err *Output
	Getenv   func(string) string

	inTTY           bool
	isSameFile      bool // stdout and stderr are one pipe or file
	wide            bool
	ignorePipeCount atomic.Int32
	frame           atomic.Pointer[Frame]      // the live frame, or nil
	mode            atomic.Pointer[term.State] // the terminal mode to restore, or nil
	observer        atomic.Pointer[func(text string)]
	isSeparated     atomic.Bool // the last output on the terminal was an empty line
	hasStatus       atomic.Bool // the line of the cursor has the text of ShowStatus
}

// System returns the streams of the process.
func System() *Streams {
	s := &Streams{In: os.Stdin, Getenv: os.Getenv, inTTY: term.IsTerminal(unix.Stdin)}
	s.Out = &Output{streams: s, w: os.Stdout, fd: unix.Stdout, tty: term.IsTerminal(unix.Stdout)}
	s.Err = &Output{streams: s, w: os.Stderr, fd: unix.Stderr, tty: term.IsTerminal(unix.Stderr)}

	stdout, _ := os.Stdout.Stat() // after an error, SameFile returns false
	stderr, _ := os.Stderr.Stat()
	s.isSameFile = os.SameFile(stdout, stderr)

	return s
}

// IsMerged reports whether the reader of stderr also sees stdout, as in a terminal or with 2>&1.
func (s *Streams) IsMerged() bool { return s.isSameFile || s.Out.tty && s.Err.tty }

// IsSeparated reports whether the last line on the terminal, above any [Frame], is empty.
func (s *Streams) IsSeparated() bool { return s.isSeparated.Load() }

// CanPrompt reports whether stdin and stderr are both terminals. stdout may be redirected, because it
// carries only data.
func (s *Streams) CanPrompt() bool { return s.inTTY && s.Err.tty }

// SetWide makes tables show all columns in full, even if lines wrap.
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

// Hint prints a suggested action on stderr. On a terminal, each alternative starts a line, so that each command can
// be copied.
func (s *Streams) Hint(format string, args ...any) {
	text, label := prose.Format(format, args...), "hint:"

	alternatives := []prose.Text{text}
	if s.Err.tty {
		alternatives = text.Alternatives()
	}

	for _, alternative := range alternatives {
		s.Err.HangList(s.Err.Paint(Cyan, label)+" ", alternative)
		label = "  or:"
	}
}

// IgnoreBrokenPipe keeps the process running if the reader of its output exits, as head(1) does, and discards
// further output. Otherwise SIGPIPE would kill the process, possibly in the middle of a change. Calling
// end restores the default.
func (s *Streams) IgnoreBrokenPipe() (end func()) {
	sigpipe.add(1)
	s.ignorePipeCount.Add(1)

	return func() {
		sigpipe.add(-1)
		s.ignorePipeCount.Add(-1)
	}
}

// sigpipe is shared by the whole process, as the signal is. A channel that a caller made inside a bubble of
// testing/synctest would crash the process when any closed socket raises the signal.
var sigpipe = pipeHandler{signals: make(chan os.Signal, 1)}

// pipeHandler catches SIGPIPE while it has users.
type pipeHandler struct {
	mu      sync.Mutex
	users   int
	signals chan os.Signal
}

func (h *pipeHandler) add(users int) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.users += users; h.users > 0 {
		signal.Notify(h.signals, syscall.SIGPIPE)
	} else {
		signal.Stop(h.signals)
	}
}

// Connect attaches a child process directly to the underlying streams, so that it sees the same terminal.
// No frame may be live while the child runs.
func (s *Streams) Connect(child *exec.Cmd) {
	child.Stdin, child.Stdout, child.Stderr = s.In, s.Out.w, s.Err.w
}

// setEcho turns terminal echo on or off until [Streams.Restore]. request is setTermios or setTermiosFlush.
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

// Restore restores the original terminal mode. It is idempotent and safe for concurrent use.
func (s *Streams) Restore() {
	if mode := s.mode.Swap(nil); mode != nil && s.isInForeground() {
		_ = term.Restore(unix.Stdin, mode) // there is no way to recover
	}
}

// isInForeground reports whether the process owns the terminal. A background process that changes the
// terminal mode is stopped by SIGTTOU.
func (s *Streams) isInForeground() bool {
	group, err := unix.IoctlGetInt(unix.Stdin, unix.TIOCGPGRP)
	return s.In == os.Stdin && (err != nil || group == unix.Getpgrp())
}

// Output is stdout or stderr, with the properties of its terminal.
type Output struct {
	streams *Streams
	w       io.Writer
	fd      int
	tty     bool
	failed  atomic.Pointer[error] // see Failure

	width, height int // used if the terminal does not report its size
}

// Write implements [io.Writer]. While a [Frame] is live, terminal output appears above it.
func (o *Output) Write(p []byte) (int, error) {
	if o.tty && o.streams.hasStatus.Swap(false) {
		fmt.Fprint(o.w, "\x1b[K")
	}

	if frame := o.streams.frame.Load(); frame != nil && o.tty {
		frame.mu.Lock()
		defer frame.mu.Unlock()

		frame.draw(nil)
		defer frame.draw(frame.lines)
	}

	n, err := o.w.Write(p)

	if o.tty && !bytes.HasSuffix(p, []byte("\r")) { // a status line does not stay
		o.streams.isSeparated.Store(string(p) == "\n")
	}

	gone := errors.Is(err, syscall.EPIPE) || o.tty && errors.Is(err, syscall.EIO)
	if gone && o.streams.ignorePipeCount.Load() > 0 {
		return len(p), nil
	}

	if err != nil {
		o.failed.Store(&err)
	}

	return n, err
}

// CanShowStatus reports whether the output can be redrawn, and no [Frame] is live.
func (o *Output) CanShowStatus() bool { return o.CanRedraw() && o.streams.frame.Load() == nil }

// ShowStatus shows a line until the next output replaces it, if [Output.CanShowStatus].
func (o *Output) ShowStatus(text string) {
	if !o.CanShowStatus() {
		return
	}

	fmt.Fprint(o, truncate(Clean(text), o.Width()-1)+"\r")
	o.streams.hasStatus.Store(true)
}

// TakeWriteError returns and clears the last write error, so that callers do not have to check every write.
func (o *Output) TakeWriteError() error {
	if err := o.failed.Swap(nil); err != nil {
		return fmt.Errorf("write output: %w", *err)
	}

	return nil
}

// Printf prints without wrapping. It does not [Clean] the text.
func (o *Output) Printf(format string, args ...any) { fmt.Fprintf(o, format, args...) }

// Blank prints an empty line.
func (o *Output) Blank() { fmt.Fprintln(o) }

// Separate prints an empty line on a terminal, unless the last line was empty.
func (o *Output) Separate() {
	if o.tty && !o.streams.isSeparated.Load() {
		o.Blank()
	}
}

// Hang cleans text and prints it after head, wrapped with a hanging indent. See [HangLines].
func (o *Output) Hang(head, text string) { o.Hangf(head, "%s", text) }

// Hangf is Hang for text with commands. It formats as [prose.Format] does, and wraps as [HangProse] does.
func (o *Output) Hangf(head, format string, args ...any) {
	text := prose.Format(format, args...)
	o.streams.notifyObserver(head + text.String())
	o.HangUnobserved(head, text)
}

// HangList is Hangf for text with several lines, which are aligned with the first.
func (o *Output) HangList(head string, text prose.Source) {
	for _, line := range text.Prose().Lines() {
		o.Hangf(head, "%v", line)
		head = strings.Repeat(" ", Width(head))
	}
}

// HangUnobserved is Hangf for text that can contain secrets. It bypasses [Streams.Observe].
func (o *Output) HangUnobserved(head string, text prose.Text) {
	for _, line := range HangProse(head, text, o.Width()) {
		fmt.Fprintln(o, line)
	}
}

// Line cleans text and prints it wrapped, in a style.
func (o *Output) Line(style Style, text string) { o.Linef(style, "%s", text) }

// Linef is Line for text with commands; see [Output.Hangf].
func (o *Output) Linef(style Style, format string, args ...any) {
	text := prose.Format(format, args...)
	o.streams.notifyObserver(text.String())

	for _, line := range HangProse("", text, o.Width()) {
		fmt.Fprintln(o, o.Paint(style, line))
	}
}

// Title prints a blank line and a section heading.
func (o *Output) Title(text string) {
	o.Blank()
	o.Line(Bold, text)
}

// Paragraph prints a blank line followed by lines. It prints nothing if lines is empty.
func (o *Output) Paragraph(lines []string) {
	if len(lines) > 0 {
		o.Printf("\n%s\n", strings.Join(lines, "\n"))
	}
}

// IsTerminal reports whether the output is a terminal.
func (o *Output) IsTerminal() bool { return o.tty }

// IsWide returns the value set by [Streams.SetWide].
func (o *Output) IsWide() bool { return o.streams.wide }

// CanRedraw reports whether the output supports cursor movement. It is false for pipes and for TERM=dumb
// (serial consoles, shells in editors, some CI logs).
func (o *Output) CanRedraw() bool { return o.tty && o.streams.Getenv("TERM") != "dumb" }

// HasColor reports whether colors are enabled (see https://no-color.org).
func (o *Output) HasColor() bool { return o.CanRedraw() && o.streams.Getenv("NO_COLOR") == "" }

// HasUTF8 reports whether the locale uses UTF-8.
func (o *Output) HasUTF8() bool {
	getenv := o.streams.Getenv
	locale := strings.ToLower(cmp.Or(getenv("LC_ALL"), getenv("LC_CTYPE"), getenv("LANG")))

	return strings.Contains(locale, "utf-8") || strings.Contains(locale, "utf8")
}

// Width returns the current number of columns, or 0 if the output is not a terminal.
func (o *Output) Width() int {
	if !o.tty {
		return 0
	}

	width, _, _ := term.GetSize(o.fd)

	return cmp.Or(width, o.width, 80)
}

// Height returns the current number of rows. It defaults to 24.
func (o *Output) Height() int {
	_, height, _ := term.GetSize(o.fd)
	return cmp.Or(height, o.height, 24)
}

// Style is an ANSI SGR parameter. States have the same colors as in tiup.
type Style string

// The styles. The zero Style leaves text unchanged.
const (
	BrightGreen Style = "92" // tiup: the PD leader, "Up|L"
	Green       Style = "32" // tiup: Up
	Yellow      Style = "33" // tiup: Tombstone, Disconnected, Offline, N/A
	Red         Style = "31" // tiup: Down, ERR, inactive
	Cyan        Style = "36" // hints and names of commands
	Bold        Style = "1"
	Faint       Style = "2"
)

// Paint applies a style to text if colors are enabled. It does not [Clean] the text.
func (o *Output) Paint(style Style, text string) string { return style.paint(text, o.HasColor()) }

func (s Style) paint(text string, color bool) string {
	if !color || s == "" || text == "" {
		return text
	}

	return "\x1b[" + string(s) + "m" + text + "\x1b[0m"
}
