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
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// Streams are the standard streams of one run together with what is known about
// the terminals behind them. Tests get them from [Test], the program from
// [System]; nothing else touches os.Stdout.
type Streams struct {
	In  io.Reader
	Out *Output
	Err *Output
	// Getenv looks up an environment variable, "" when it is not set.
	Getenv func(string) string

	inTTY bool
	inFd  int // -1 when In is not a file

	mu    sync.Mutex
	state *term.State // of the terminal before it was changed first
}

// System returns the streams of the process.
func System() *Streams {
	fd := int(os.Stdin.Fd())
	return &Streams{
		In:     os.Stdin,
		Out:    fileOutput(os.Stdout, os.Getenv),
		Err:    fileOutput(os.Stderr, os.Getenv),
		Getenv: os.Getenv,
		inFd:   fd,
		inTTY:  term.IsTerminal(fd),
	}
}

// CanPrompt reports whether a question can be asked: stdin and stderr are both
// terminals. stdout may be redirected, because it carries only data.
func (s *Streams) CanPrompt() bool { return s.inTTY && s.Err.tty }

// SetWide makes every table that is printed from now on show all columns and cut nothing,
// also where lines then wrap.
func (s *Streams) SetWide(wide bool) { s.Out.wide, s.Err.wide = wide, wide }

// Hint prints advice on stderr, on a line of its own that starts with "hint:".
// An error says what is wrong, a hint says what to do about it.
func (s *Streams) Hint(format string, args ...any) {
	_ = s.Err.Hang(s.Err.Paint(Cyan, "hint:")+" ", cleanLine(fmt.Sprintf(format, args...))) // a terminal that is gone
}

// Outlive lets the program live on when the reader of its output ends, as head does after
// ten lines. What is written then is dropped. Otherwise the system ends the program at its
// next line, even in the middle of a change. end takes that back.
func (s *Streams) Outlive() (end func()) {
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE) // without this, the write does not return
	s.Out.outlive.Add(1)
	s.Err.outlive.Add(1)

	return func() {
		signal.Stop(broken)
		s.Out.outlive.Add(-1)
		s.Err.outlive.Add(-1)
	}
}

// Restore puts the terminal back as it was: echo and line mode on, cursor
// visible. It is for the exits that run no deferred calls, such as the second
// Ctrl-C; it may be called from any goroutine and more than once.
func (s *Streams) Restore() {
	s.Err.hideCursor(false)
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.state != nil && s.inForeground() {
		_ = term.Restore(s.inFd, s.state) // nothing is left to do if this fails
	}
}

// inForeground reports whether the terminal does not belong to another program: to change it
// then would stop this one.
func (s *Streams) inForeground() bool {
	group, err := unix.IoctlGetInt(s.inFd, unix.TIOCGPGRP)
	return err != nil || group == unix.Getpgrp()
}

// save remembers the state of the terminal before the first change. A state that is read
// during a prompt would be the wrong one to return to.
func (s *Streams) save() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.state == nil {
		s.state, _ = term.GetState(s.inFd) // nil where there is none
	}
}

// echo says whether the terminal shows what is typed. request is the way to set it.
func (s *Streams) echo(on bool, request uint) error {
	s.save()

	state, err := unix.IoctlGetTermios(s.inFd, getTermios)
	if err != nil {
		return err
	}

	state.Lflag &^= unix.ECHO
	if on {
		state.Lflag |= unix.ECHO
	}

	return unix.IoctlSetTermios(s.inFd, request, state)
}

// Connect gives the streams themselves to a child process, so that it sees the
// same terminals. A frame must not be live meanwhile.
func (s *Streams) Connect(child *exec.Cmd) {
	child.Stdin, child.Stdout, child.Stderr = s.In, s.Out.w, s.Err.w
}
