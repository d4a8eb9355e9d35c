package sshexec

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"
)

// shell is a /bin/sh on a host, which reads one command after the other. So sudo, which can take
// ten seconds, is called once, and the login shell can be of any kind.
type shell struct {
	target         Target
	root           bool
	session        *ssh.Session
	input          io.WriteCloser
	stdout, stderr *bufio.Reader
	closed         bool
}

// prologue defines run, which gets a marker, a number of seconds, and the command.
//
// Nothing is sent to the shell while a command runs. Its input ends with the connection, or when
// someone gives up waiting, and the command then ends, too. Unlike signals over SSH, that works with
// sudo. If a signal ends timeout(1) while it starts its child, the child continues: so its process
// group is ended as well.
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
	// startLimit is for sudo, which can wait for DNS; slowStart is long enough to tell of it.
	startLimit = time.Minute
	slowStart  = 2 * time.Second
	// grace is for an answer, and for a command that has to be killed.
	grace = 20 * time.Second
)

// noStatus is what a shell is asked to answer, to show that it is ready.
const noStatus = "-1"

var errLost = errors.New("connection lost")

// startShell starts a shell, and waits until it is ready. What the login shell prints is dropped.
func (p *Pool) startShell(ctx context.Context, t Target, root bool) (*shell, error) {
	session, err := p.open(ctx, t)
	if err != nil {
		return nil, err
	}

	// A session that has not begun has all three.
	input, _ := session.StdinPipe()
	stdout, _ := session.StdoutPipe()
	stderr, _ := session.StderrPipe()

	s := &shell{
		target:  t,
		root:    root,
		session: session,
		input:   input,
		stdout:  bufio.NewReader(stdout),
		stderr:  bufio.NewReader(stderr),
	}

	program, began := "exec /bin/sh", time.Now()
	if root {
		program = "exec env LC_ALL=C sudo -n -- /bin/sh"
	}

	if err := session.Start(program); err != nil {
		s.close()
		return nil, unreachable(t, err)
	}

	_, _ = io.WriteString(input, prologue) // the next call fails, too

	a, err := s.call(ctx, startLimit, "ended", noStatus)
	if err != nil {
		return nil, s.notStarted(a, err)
	}

	if time.Since(began) > slowStart && strings.Contains(a.stderr, "unable to resolve host") {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.slowSudo = append(p.slowSudo, t.Host)
	}

	return s, nil
}

// notStarted is the error for a shell that has not become ready.
func (s *shell) notStarted(a answer, err error) error {
	said := cmp.Or(lastLine(a.stderr), lastLine(a.stdout))
	switch {
	case said == "":
		return unreachable(s.target, err)
	case s.root:
		hint := fmt.Sprintf("sudo has to work without a password; try it on the host, as %s: sudo -n true",
			s.target.User)
		return &Error{fmt.Errorf("become root on %s: %s", s.target, said), ErrNotStarted, hint}
	}

	return &Error{
		fmt.Errorf("run a command on %s: the login shell did not start it: %s", s.target, said),
		ErrNotStarted,
		"",
	}
}

// takes reports whether the shell is one for the command, and still answers.
func (s *shell) takes(ctx context.Context, cmd Cmd) bool {
	if s.closed || s.root != cmd.Sudo {
		return false
	}

	_, err := s.call(ctx, grace, "ended", noStatus)

	return err == nil
}

// run runs a command, and waits for its end.
func (s *shell) run(ctx context.Context, cmd Cmd) (string, error) {
	seconds := strconv.Itoa(max(1, int(cmd.timeout().Seconds())))
	a, err := s.call(ctx, cmd.timeout()+grace, "run", append([]string{seconds}, cmd.Argv...)...)
	switch {
	case err != nil:
	case a.status == 0:
		return a.stdout, nil
	case a.status == 124, a.status == 137: // timeout(1) has ended it, or killed it
		s.close() // what is left of it can still print
		err = fmt.Errorf("not done after %s", cmd.timeout())
	default:
		return a.stdout, &ExitError{s.target.String(), a.status, a.stderr}
	}

	if cmd.ReadOnly {
		return "", &Error{
			fmt.Errorf("ask %s: %w", s.target, err),
			ErrNoAnswer,
			"the question has changed nothing on the host; run the command again",
		}
	}

	return "", &Error{
		fmt.Errorf("run %s on %s: %w; it can still be running", cmd.Argv[0], s.target, err), ErrOutcomeUnknown,
		"the command can have run; check the host before you repeat it",
	}
}

// answer is what a shell prints for a call.
type answer struct {
	stdout, stderr string
	status         int
}

// call calls a function of the prologue. An error closes the shell.
func (s *shell) call(ctx context.Context, limit time.Duration, function string, args ...string) (answer, error) {
	marker := "ebb-" + rand.Text() + "-end"
	// The braces keep a line that arrives in part from running.
	line := fmt.Sprintf("{ %s %s %s; }\n", function, marker, Cmd{Argv: args})
	_, _ = io.WriteString(s.input, line) // reading says why it failed

	var a answer
	var err error
	ended := make(chan struct{})

	go func() {
		defer close(ended)
		err = s.read(marker, &a)
	}()

	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no answer in time (%s)", limit))
	defer cancel()

	select {
	case <-ended:
		if err != nil {
			s.close()
		}

		return a, err
	case <-ctx.Done():
	}

	_ = s.input.Close()

	select {
	case <-ended:
	case <-time.After(700 * time.Millisecond): // a person can wait
	}

	s.close()

	return answer{}, context.Cause(ctx)
}

// read reads both outputs up to the marker.
func (s *shell) read(marker string, a *answer) (err error) {
	var reading sync.WaitGroup
	defer reading.Wait()

	reading.Go(func() { a.stderr, _ = readUpTo(s.stderr, marker) })

	var status string
	a.stdout, status = readUpTo(s.stdout, marker)
	if a.status, err = strconv.Atoi(status); err != nil {
		return errLost
	}

	return nil
}

// readUpTo returns the text before a marker, and the rest of its line. Without a whole line, there is no
// rest.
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
	_ = s.session.Close() // the host can have closed it
}
