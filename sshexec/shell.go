package sshexec

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/text/shellword"
)

// Cmd is a command. Its arguments are quoted, so no shell expands them.
type Cmd struct {
	Argv []string
	// Name is a short name for the log, such as "stop-unit". The default is Argv[0].
	Name string
	// Timeout is the time after which the host terminates the command; 0 means one minute.
	Timeout time.Duration
	// Activity describes the action for progress messages, such as "stop tikv-20160.service". It is "" for a
	// query.
	Activity string
	// ReadOnly marks a command that changes nothing. If its result is lost, the error is [ErrNoResponse]
	// instead of [ErrOutcomeUnknown].
	ReadOnly bool
}

func (c Cmd) String() string { return shellword.Join(c.Argv...) }

// summary returns the name and the arguments for the log. It omits the script of "sh -c SCRIPT sh ARGS",
// and replaces arguments of several lines, which are programs.
func (c Cmd) summary() (name, args string) {
	if len(c.Argv) == 0 {
		return c.Name, ""
	}

	words := slices.Clone(c.Argv[1:])
	if c.Argv[0] == "sh" && len(words) >= 2 && words[0] == "-c" {
		words = words[min(3, len(words)):]
	}

	for i, word := range words {
		if strings.Contains(word, "\n") {
			words[i] = "PROGRAM"
		}
	}

	return cmp.Or(c.Name, c.Argv[0]), shellword.Join(words...)
}

// shell is a long-lived /bin/sh on a host that runs commands sequentially. With it, sudo, which can take
// ten seconds, is called only once, and the user's login shell does not matter.
type shell struct {
	Login
	closeProcess   func()
	input          io.WriteCloser
	stdout, stderr *bufio.Reader
	closed         bool
}

// shellProcess is a /bin/sh that a transport has started.
type shellProcess struct {
	stdin          io.WriteCloser
	stdout, stderr io.Reader
	// close closes all three streams. It may be called more than once.
	close func()
}

// prologue defines the shell function run, whose arguments are a marker, a timeout in seconds, and the
// command.
//
// Nothing is written to the shell while a command runs. Its input is closed when the connection is lost or
// the caller cancels, and that terminates the command. Unlike signals over SSH, this works with sudo. If
// timeout(1) is signaled while it starts its child, the child survives, so its process group is terminated
// too.
const prologue = `PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/bin" LC_ALL=C
export PATH LC_ALL
unset TMOUT
exec 3<&0
ended() { echo "$1" >&2; echo "$1 $2"; }
run() {
  marker=$1
  shift
  timeout -k 5 "$@" </dev/null 3<&- &
  command=$!
  { read -r _; kill $command; } <&3 >/dev/null 2>&1 &
  watcher=$!
  wait $command 2>/dev/null
  status=$?
  [ $status -lt 128 ] || kill -TERM -$command 2>/dev/null
  { kill $watcher; wait $watcher; } 2>/dev/null
  ended "$marker" $status
}
`

const (
	// startTimeout allows for sudo waiting on DNS. A start that takes longer than slowStart is reported.
	startTimeout = time.Minute
	slowStart    = 2 * time.Second
	// responseTimeout limits the wait for a response. It is also added to the timeout of a command, so
	// that the host has time to kill it.
	responseTimeout = 20 * time.Second
)

// noStatus is the status that a shell echoes to show that it is ready.
const noStatus = "-1"

// startShell starts a shell and waits until it is ready. The output of the login shell is discarded.
func (l Login) startShell(ctx context.Context) (*shell, error) {
	start := l.startRemoteShell
	if l.Transport == Local {
		start = l.startLocalShell
	}

	process, err := start(ctx, l.sudo)
	if err != nil {
		return nil, err
	}

	started := time.Now()
	s := &shell{
		Login:        l,
		closeProcess: process.close,
		input:        process.stdin,
		stdout:       bufio.NewReader(process.stdout),
		stderr:       bufio.NewReader(process.stderr),
	}

	_, _ = io.WriteString(s.input, prologue) // the next call fails, too

	a := s.call(ctx, startTimeout, "ended", noStatus)

	switch message := cmp.Or(lastLine(a.stderr), lastLine(a.stdout)); {
	case a.err == nil:

	case message == "":
		return nil, l.unreachable(a.err)

	case l.sudo:
		return nil, errorWithHint(
			"sudo must work without a password; test it on the host as "+l.User+": sudo -n true",
			"become root on %s: %s", l, message)

	default:
		return nil, fmt.Errorf("run a command on %s: the login shell did not start it: %s", l, message)
	}

	if time.Since(started) > slowStart && strings.Contains(a.stderr, "unable to resolve host") {
		l.mu.Lock()
		l.slowSudo = append(l.slowSudo, l.host)
		l.mu.Unlock()
	}

	return s, nil
}

// canRun reports whether s exists, has the given privileges and still responds. Otherwise it closes s.
// Without this check, a command sent to a dead shell would have an unknown outcome.
func (s *shell) canRun(ctx context.Context, sudo bool) bool {
	if s != nil && s.sudo != sudo {
		s.close()
	}

	return s != nil && !s.closed && s.call(ctx, responseTimeout, "ended", noStatus).err == nil
}

// run runs a command and waits for it to exit.
func (s *shell) run(ctx context.Context, cmd Cmd) (string, error) {
	timeout := cmp.Or(cmd.Timeout, time.Minute)
	seconds := max(1, int(timeout.Seconds()))

	a := s.call(ctx, timeout+responseTimeout, "run", fmt.Sprintf("%d %s", seconds, cmd))

	switch {
	case a.err != nil:

	case a.status == 0:
		return a.stdout, nil

	case a.status == 124, a.status == 137: // terminated or killed by timeout(1)
		s.close() // its children could still write to the streams
		a.err = fmt.Errorf("timed out after %s", timeout)

	default:
		return a.stdout, &ExitError{s.String(), a.status, a.stderr}
	}

	if cmd.ReadOnly {
		return "", &failure{
			error: fmt.Errorf("query %s: %w", s, a.err),
			kind:  ErrNoResponse,
			hint:  "nothing was changed on the host; run the command again",
		}
	}

	return "", &failure{
		error: fmt.Errorf("run %s on %s: %w; it may still be running", cmd.Argv[0], s, a.err),
		kind:  ErrOutcomeUnknown,
		hint:  "the command may have run; check the host before you retry",
	}
}

// callOutput is the output of a shell for a call.
type callOutput struct {
	stdout, stderr string
	status         int
	err            error
}

// call calls a function of the prologue. args must already be quoted. An error closes the shell.
func (s *shell) call(ctx context.Context, limit time.Duration, function, args string) callOutput {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no response within %s", limit))
	defer cancel()

	// The braces prevent a truncated line from running. A write error shows up as a read error.
	marker := "ebb-" + rand.Text() + "-end"
	fmt.Fprintf(s.input, "{ %s %s %s; }\n", function, marker, args)

	result := make(chan callOutput, 1)
	go func() { result <- s.read(marker) }()

	select {
	case a := <-result:
		if a.err != nil {
			s.close()
		}

		return a

	case <-ctx.Done():
	}

	_ = s.input.Close() // terminates the command

	select {
	case <-result:

	case <-time.After(700 * time.Millisecond): // short, because the user may have pressed Ctrl-C
	}

	s.close()

	return callOutput{err: context.Cause(ctx)}
}

// read reads both outputs up to the marker.
func (s *shell) read(marker string) (a callOutput) {
	stderr := make(chan string)

	go func() {
		text, _ := readUpTo(s.stderr, marker)
		stderr <- text
	}()

	stdout, status := readUpTo(s.stdout, marker)
	a.stdout, a.stderr = stdout, <-stderr

	a.status, a.err = strconv.Atoi(status)
	if a.err != nil {
		a.err = errors.New("connection lost")
	}

	return a
}

// readUpTo returns the text before a marker, and the rest of the marker's line. rest is "" if that line is
// incomplete.
func readUpTo(r *bufio.Reader, marker string) (before, rest string) {
	var text strings.Builder
	for {
		line, err := r.ReadString('\n')
		line, rest, found := strings.Cut(line, marker)
		text.WriteString(line)

		switch {
		case err != nil:
			return text.String(), ""

		case found:
			return text.String(), strings.TrimSpace(rest)
		}
	}
}

func (s *shell) close() {
	s.closed = true
	s.closeProcess()
}
