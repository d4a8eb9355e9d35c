// Package sshexec runs commands on hosts over SSH.
//
// A [Pool] has one connection to each host, and one shell there. It logs in with the keys that were named, with
// tiup's key of the cluster, with those of the SSH agent, and with those of ssh_config.
//
// A command that exits with a status other than 0 returns an [ExitError]. Every other failure
// matches [ErrNotStarted] if the command did not begin, or [ErrOutcomeUnknown].
package sshexec

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/crypto/ssh"
)

// Target is a host, without brackets around IPv6 addresses, and the login on it.
type Target struct {
	Host string
	Port int
	User string
}

func (t Target) String() string { return t.User + "@" + t.address() }

func (t Target) address() string { return net.JoinHostPort(t.Host, strconv.Itoa(t.Port)) }

// Options say how a pool logs in. What they leave open, ssh_config says.
type Options struct {
	// Identities are private key files that were named. One that cannot be used is an error.
	Identities []string
	// ClusterKey is the key that tiup made for the cluster. It is used if the file exists.
	ClusterKey string
	// KnownHosts replaces the known_hosts files. New hosts are added to the first one.
	KnownHosts []string
	// Home is the home directory.
	Home string
	// ConnectTimeout is the longest time for a login; 0 means 10 seconds.
	ConnectTimeout time.Duration
}

// Pool has one connection to each host. It is safe for concurrent use.
type Pool struct {
	options Options
	// life ends with the pool.
	life context.Context
	end  context.CancelFunc

	mu    sync.Mutex
	hosts map[Target]*host
	// accepted are the keys of hosts that known_hosts did not have, by address. newHosts counts those
	// that it has now.
	accepted map[string]ssh.PublicKey
	newHosts int
	slowSudo []string
}

// host is a host and the connection to it.
type host struct {
	// connecting is held during a login.
	connecting sync.Mutex
	connection *connection // nil until the first login
	// failure is that of the last login, which has ended at failedAt.
	failure  error
	failedAt time.Time

	// turn is held during a command.
	turn  chan struct{}
	shell *shell // nil until the first command
}

// NewPool returns a pool without connections.
func NewPool(options Options) *Pool {
	options.ConnectTimeout = cmp.Or(options.ConnectTimeout, 10*time.Second)
	p := &Pool{options: options, hosts: make(map[Target]*host), accepted: make(map[string]ssh.PublicKey)}
	p.life, p.end = context.WithCancel(context.Background())

	return p
}

// Close ends all connections. The outcome of running commands is then unknown.
func (p *Pool) Close() { p.end() }

// NewHosts returns how many hosts were added to known_hosts.
func (p *Pool) NewHosts() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.newHosts
}

// SlowSudo returns the hosts on which sudo was slow because they do not know their own names.
func (p *Pool) SlowSudo() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Compact(slices.Sorted(slices.Values(p.slowSudo)))
}

// Connect logs in to a host, if there is no connection yet.
func (p *Pool) Connect(ctx context.Context, t Target) error {
	_, err := p.connect(ctx, t)
	return err
}

// Dial connects to a TCP address as seen from a host. The host can forbid it.
func (p *Pool) Dial(ctx context.Context, t Target, address string) (net.Conn, error) {
	c, err := p.connect(ctx, t)
	if err != nil {
		return nil, err
	}

	return c.DialContext(ctx, "tcp", address)
}

// Run runs a command on a host and returns its standard output. It is sent once. The commands for a
// host run one after the other.
func (p *Pool) Run(ctx context.Context, t Target, cmd Cmd) (stdout string, err error) {
	h := p.host(t)

	select {
	case h.turn <- struct{}{}:
		defer func() { <-h.turn }()
	case <-ctx.Done():
		return "", &Error{fmt.Errorf("run a command on %s: %w", t, context.Cause(ctx)), ErrNotStarted, ""}
	}

	if h.shell != nil && !h.shell.takes(ctx, cmd) {
		h.shell.close()
		h.shell = nil
	}

	if h.shell == nil {
		if h.shell, err = p.startShell(ctx, t, cmd.Sudo); err != nil {
			return "", err
		}
	}

	return h.shell.run(ctx, cmd)
}

// open opens a session. A connection that has ended since the last command is made anew.
func (p *Pool) open(ctx context.Context, t Target) (*ssh.Session, error) {
	for attempt := 1; ; attempt++ {
		c, err := p.connect(ctx, t)
		if err != nil {
			return nil, err
		}

		session, err := c.open(ctx)
		if err == nil {
			return session, nil
		}

		_ = c.Close()
		<-c.ended

		if attempt > 1 || ctx.Err() != nil {
			return nil, unreachable(t, err)
		}
	}
}

func (p *Pool) host(t Target) *host {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.hosts[t] == nil {
		p.hosts[t] = &host{turn: make(chan struct{}, 1)}
	}

	return p.hosts[t]
}

// connect returns the connection to a host. Whoever waits for the login of another gets the same
// answer.
func (p *Pool) connect(ctx context.Context, t Target) (*connection, error) {
	h, asked := p.host(t), time.Now()
	h.connecting.Lock()
	defer h.connecting.Unlock()

	switch {
	case h.connection != nil && !h.connection.hasEnded():
		return h.connection, nil
	case h.failure != nil && h.failedAt.After(asked):
		return nil, h.failure
	}

	client, err := p.logIn(ctx, t)
	if err != nil {
		h.failure, h.failedAt = err, time.Now()
		return nil, err
	}

	h.connection = newConnection(p.life, client)

	return h.connection, nil
}

// logIn tries again if the host hangs up at once: sshd does so at random if many log in at the
// same time (MaxStartups).
func (p *Pool) logIn(ctx context.Context, t Target) (*ssh.Client, error) {
	r, err := p.route(ctx, t)
	if err != nil {
		return nil, err
	}

	const attempts = 3
	for attempt := 1; ; attempt++ {
		client, err := p.dial(ctx, r)
		if !errors.Is(err, errHungUp) || attempt == attempts || ctx.Err() != nil {
			return client, err
		}

		time.Sleep(time.Duration(attempt) * 200 * time.Millisecond)
	}
}

// dial connects to a host and logs in.
func (p *Pool) dial(ctx context.Context, r *route) (*ssh.Client, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, p.options.ConnectTimeout,
		fmt.Errorf("no answer in time (%s)", p.options.ConnectTimeout))
	defer cancel()

	conn, err := r.connect(ctx)
	if err != nil {
		return nil, unreachable(r.Target, cmp.Or(context.Cause(ctx), err))
	}

	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()

	keys, err := p.keys(r)
	if err != nil {
		conn.Close()
		return nil, err
	}

	check, err := p.hostKeys(r)
	if err != nil {
		conn.Close()
		return nil, err
	}

	handshake, channels, requests, err := ssh.NewClientConn(conn, r.address(), &ssh.ClientConfig{
		User:              r.User,
		Auth:              []ssh.AuthMethod{ssh.PublicKeys(keys.signers...)},
		HostKeyCallback:   check.verify,
		HostKeyAlgorithms: check.algorithms,
	})

	switch {
	case err == nil && ctx.Err() == nil:
		return ssh.NewClient(handshake, channels, requests), nil
	case check.refusal != nil:
		return nil, check.refusal
	case ctx.Err() != nil:
		return nil, unreachable(r.Target, context.Cause(ctx))
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrClosedPipe), errors.Is(err, syscall.ECONNRESET):
		return nil, hungUp(r.Target, conn)
	case !check.passed:
		return nil, unreachable(r.Target, err)
	}

	return nil, keys.refused(r.Target, err)
}
