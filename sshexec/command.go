package sshexec

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"
)

// Cmd is a command. No shell expands anything in it.
type Cmd struct {
	Argv []string
	// Timeout is the time after which the host ends the command; 0 means a minute.
	Timeout time.Duration
	// Sudo runs the command as root. sudo must not need a password.
	Sudo bool
	// ReadOnly marks a command that changes nothing. If its answer is lost, the outcome is known.
	ReadOnly bool
}

func (c Cmd) String() string {
	words := make([]string, len(c.Argv))
	for i, arg := range c.Argv {
		words[i] = Quote(arg)
	}
	return strings.Join(words, " ")
}

// Quote quotes an argument so that a shell reads exactly the same bytes.
func Quote(arg string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:@%+,"
	if arg != "" && strings.Trim(arg, plain) == "" {
		return arg
	}
	return "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
}

// wrapper runs a command on the host. It gets a marker, a number of seconds, and the command.
//
// What login shells print comes before the marker. Nothing is sent to the standard input: it ends
// with the connection, or when someone gives up waiting, and the command then ends, too. Unlike
// signals over SSH, that works with sudo. If a signal ends timeout(1) while it starts its child,
// the child continues: so its process group is ended as well.
const wrapper = `PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/bin" LC_ALL=C
export PATH LC_ALL
echo "$0"
exec 3<&0 </dev/null
timeout -k 5 "$@" 3<&- &
command=$!
{ read -r _; kill $command; } <&3 >/dev/null 2>&1 &
watcher=$!
exec 3<&-
wait $command
status=$?
[ $status -lt 128 ] || kill -- -$command 2>/dev/null
{ kill $watcher; wait $watcher; } 2>/dev/null
exit $status`

// line is the command for the login shell.
func (c Cmd) line(marker string) string {
	seconds := max(1, int(c.timeout().Seconds()))
	words := []string{"/bin/sh", "-c", wrapper, marker, fmt.Sprint(seconds)}
	if c.Sudo {
		words = append([]string{"env", "LC_ALL=C", "sudo", "-n", "--"}, words...)
	}
	return "exec " + Cmd{Argv: append(words, c.Argv...)}.String()
}

func (c Cmd) timeout() time.Duration { return cmp.Or(c.Timeout, time.Minute) }

// connection is a login on a host.
type connection struct {
	*ssh.Client
	target Target
	ended  chan struct{}
	// slots are for the commands that run at once: sshd allows 10 (MaxSessions).
	slots chan struct{}
}

func newConnection(life context.Context, t Target, client *ssh.Client) *connection {
	c := &connection{Client: client, target: t, ended: make(chan struct{}), slots: make(chan struct{}, 8)}
	stop := context.AfterFunc(life, func() { _ = client.Close() })
	go func() {
		_ = client.Wait() // commands say what it means to them
		stop()
		close(c.ended)
	}()
	go c.keepAlive()
	return c
}

func (c *connection) hasEnded() bool {
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

// keepAlive ends the connection if the host does not answer any more.
func (c *connection) keepAlive() {
	const interval = 10 * time.Second
	for {
		select {
		case <-c.ended:
			return
		case <-time.After(interval):
		}
		late := time.AfterFunc(interval, func() { _ = c.Close() })
		_, _, _ = c.SendRequest("keepalive@openssh.com", true, nil) // a refusal is an answer
		late.Stop()
	}
}

// open opens a session. x/crypto waits for ever if the connection breaks at that moment.
func (c *connection) open(ctx context.Context) (*ssh.Session, error) {
	opened, failed := make(chan *ssh.Session, 1), make(chan error, 1)
	go func() {
		session, err := c.NewSession()
		if err != nil {
			failed <- err
			return
		}
		opened <- session
	}()
	select {
	case session := <-opened:
		return session, nil
	case err := <-failed:
		return nil, err
	case <-c.ended:
		return nil, errors.New("the connection has ended")
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// run runs a command in a session, and waits for its end.
func (c *connection) run(ctx context.Context, session *ssh.Session, cmd Cmd) (string, error) {
	marker := "ebb-" + rand.Text()
	var stdout, stderr bytes.Buffer
	session.Stdout, session.Stderr = &stdout, &stderr
	input, err := session.StdinPipe()
	if err != nil {
		return "", unreachable(c.target, err)
	}
	exited := make(chan error, 1)
	go func() {
		exited <- session.Run(cmd.line(marker))
		_ = session.Close() // the host has closed it
	}()

	var why error
	const grace = 20 * time.Second // for sudo, which can wait for DNS, and for a command that has to be killed
	select {
	case err := <-exited:
		return c.result(cmd, marker, stdout.String(), stderr.String(), err)
	case <-c.ended:
		why = errors.New("connection lost")
	case <-ctx.Done():
		why = context.Cause(ctx)
	case <-time.After(cmd.timeout() + grace):
		why = fmt.Errorf("not done after %s", cmd.timeout())
	}
	_ = input.Close()
	select {
	case err := <-exited:
		if _, ok := errors.AsType[*ssh.ExitError](err); c.hasEnded() && (ok || err == nil) { // it ended with its command
			return c.result(cmd, marker, stdout.String(), stderr.String(), err)
		}
	case <-time.After(700 * time.Millisecond): // a person can wait
	}
	return "", c.unknown(cmd, why)
}

// unknown is the error for a command about which only this is known.
func (c *connection) unknown(cmd Cmd, why error) error {
	if cmd.ReadOnly {
		return &Error{
			fmt.Errorf("ask %s: %w", c.target, why), ErrNoAnswer,
			"the question has changed nothing on the host; run the command again",
		}
	}
	return &Error{
		fmt.Errorf("run %s on %s: %w; it can still be running", cmd.Argv[0], c.target, why), ErrOutcomeUnknown,
		"the command can have run; check the host before you repeat it",
	}
}

// result returns what came of a command that has ended.
func (c *connection) result(cmd Cmd, marker, stdout, stderr string, err error) (string, error) {
	exit, exited := errors.AsType[*ssh.ExitError](err)
	if err != nil && !exited {
		return "", c.unknown(cmd, fmt.Errorf("connection lost: %w", err))
	}
	_, output, began := strings.Cut(stdout, marker+"\n")
	why := cmp.Or(lastLine(stderr), lastLine(stdout), "it said nothing")
	switch {
	case !began && cmd.Sudo:
		hint := fmt.Sprintf("sudo has to work without a password; try it on the host, as %s: sudo -n true", c.target.User)
		return "", &Error{fmt.Errorf("become root on %s: %s", c.target, why), ErrNotStarted, hint}
	case !began:
		return "", &Error{fmt.Errorf("run a command on %s: the login shell did not start it: %s", c.target, why), ErrNotStarted, ""}
	case err == nil:
		return output, nil
	case exit.ExitStatus() == 124, exit.ExitStatus() == 137: // timeout(1) has ended it, or killed it
		return output, c.unknown(cmd, fmt.Errorf("not done after %s", cmd.timeout()))
	}
	return output, &ExitError{c.target.String(), exit.ExitStatus(), stderr}
}
