package sshexec

import (
	"context"
	"errors"
	"time"

	"golang.org/x/crypto/ssh"
)

// connection is an authenticated SSH connection.
type connection struct {
	*ssh.Client
	// life is canceled when the connection closes, and end closes the connection.
	life context.Context
	end  context.CancelFunc
}

// connect returns the connection, and logs in if there is none. Concurrent callers share the result of one
// login.
func (m *pooledHost) connect(ctx context.Context) (*connection, error) {
	requested := time.Now()

	m.connecting.Lock()
	defer m.connecting.Unlock()

	switch {
	case m.connection != nil && m.connection.life.Err() == nil:
		return m.connection, nil

	case m.failedAt.After(requested):
		return nil, m.failed
	}

	client, err := m.logIn(ctx)
	if err != nil {
		m.Logger.WarnContext(ctx, "ssh login failed", "host", m.String(), "duration", time.Since(requested), "error", err)
		m.failed, m.failedAt = err, time.Now()

		return nil, err
	}

	c := &connection{Client: client}
	c.life, c.end = context.WithCancel(m.life)
	m.connection = c

	context.AfterFunc(c.life, func() { _ = c.Close() })

	if m.Transport != System { // ssh sends its own keepalives, and a control master rejects ours
		go c.keepAlive()
	}

	go func() {
		_ = c.Wait() // commands report a lost connection
		c.end()
	}()

	return c, nil
}

// keepAlive closes the connection when the host stops responding.
func (c *connection) keepAlive() {
	const interval = 10 * time.Second

	for c.life.Err() == nil {
		time.Sleep(interval)

		late := time.AfterFunc(interval, c.end)
		_, _, _ = c.SendRequest("keepalive@openssh.com", true, nil) // a rejection also proves that the host is alive
		late.Stop()
	}
}

// startRemoteShell starts /bin/sh in a new session.
func (m *pooledHost) startRemoteShell(ctx context.Context, asRoot bool) (*shellProcess, error) {
	session, err := m.openSession(ctx)
	if err != nil {
		return nil, err
	}

	// These fail only after Start.
	stdin, _ := session.StdinPipe()
	stdout, _ := session.StdoutPipe()
	stderr, _ := session.StderrPipe()
	closeSession := func() { _ = session.Close() } // the host may have closed it

	program := "exec /bin/sh"
	if asRoot {
		program = "exec env LC_ALL=C sudo -n -- /bin/sh"
	}

	if err := session.Start(program); err != nil {
		closeSession()
		return nil, m.unreachable(err)
	}

	return &shellProcess{stdin, stdout, stderr, closeSession}, nil
}

// openSession opens a session. It reconnects once if the connection has closed since the last command.
func (m *pooledHost) openSession(ctx context.Context) (*ssh.Session, error) {
	for range 2 {
		c, err := m.connect(ctx)
		if err != nil {
			return nil, err
		}

		// NewSession blocks forever if the connection breaks during the call.
		opened := make(chan *ssh.Session, 1)

		go func() {
			if session, err := c.NewSession(); err == nil {
				opened <- session
			} else {
				c.end()
			}
		}()

		select {
		case session := <-opened:
			return session, nil

		case <-c.life.Done():

		case <-time.After(responseTimeout): // the user's own control master may send no keepalives
			c.end()

		case <-ctx.Done():
			c.end()
			return nil, m.unreachable(context.Cause(ctx))
		}
	}

	return nil, m.unreachable(errors.New("the host did not open a session"))
}
