package sshexec

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/crypto/ssh"
)

// connect opens the connection below SSH.
func (r *route) connect(ctx context.Context) (net.Conn, error) {
	if r.proxy == "" {
		return new(net.Dialer).DialContext(ctx, "tcp", r.address())
	}

	here, there := net.Pipe()

	c := &proxyConn{
		Conn:    here,
		command: exec.CommandContext(context.WithoutCancel(ctx), "sh", "-c", r.proxy),
		ended:   make(chan struct{}),
	}

	c.command.Stdin, c.command.Stdout, c.command.Stderr = there, there, &c.stderr
	c.command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C is not for it: a step can have to end first
	c.command.WaitDelay = time.Second                           // for a master connection that stays behind
	if err := c.command.Start(); err != nil {
		return nil, err
	}

	go func() {
		_, _ = c.command.Process.Wait()
		there.Close()        // ends the copying
		_ = c.command.Wait() // closes its files
		close(c.ended)
	}()

	return c, nil
}

// proxyConn is a connection through a command.
type proxyConn struct {
	net.Conn
	command *exec.Cmd
	stderr  bytes.Buffer
	ended   chan struct{}
}

// Close also ends the command, which can still wait for a jump host.
func (c *proxyConn) Close() error {
	_ = c.command.Process.Kill() // it can have ended
	return c.Conn.Close()
}

var errHungUp = errors.New("it hung up")

// hungUp is the error for a connection that has ended during the login. A jump host that refuses the
// login says nothing of the host behind it.
func hungUp(t Target, conn net.Conn) error {
	proxy, ok := conn.(*proxyConn)
	if !ok {
		return unreachable(t, errHungUp)
	}

	_ = proxy.Close() // to wait for its last words
	<-proxy.ended

	said := proxy.stderr.String()
	if strings.Contains(said, "Permission denied") || strings.Contains(said, "Host key verification failed") {
		return &Error{
			fmt.Errorf("log in to the jump host of %s: %s", t, lastLine(said)),
			ErrNotStarted,
			"ssh has to log in there without a question",
		}
	}

	err := fmt.Errorf("%w, or a jump host did", errHungUp)
	if said != "" {
		err = fmt.Errorf("%w: %s", err, strings.Join(strings.Fields(said), " "))
	}

	return unreachable(t, err)
}

// connection is a login on a host.
type connection struct {
	*ssh.Client
	ended chan struct{}
}

func newConnection(life context.Context, client *ssh.Client) *connection {
	c := &connection{Client: client, ended: make(chan struct{})}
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
