// Package sshexec runs commands on hosts over SSH.
//
// A [Pool] keeps one connection and one shell for each host. It authenticates with the keys in its
// options, those of ssh_config, and those of the SSH agent. Its [Transport] is x/crypto/ssh, the ssh
// program, or a local shell.
//
// Host keys are always verified. A changed or revoked key is refused. The key of an unknown host is added
// to known_hosts, unless ssh_config sets StrictHostKeyChecking to yes.
//
// A command that exits with a nonzero status returns an [ExitError]. After any other error the host is
// unchanged, unless the error matches [ErrOutcomeUnknown].
package sshexec

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/user"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sync/semaphore"

	"ebb/internal/text/humanize"
	"ebb/internal/text/validate"
)

// Kinds of failure, for errors.Is.
var (
	// ErrOutcomeUnknown means that the command was sent. It may have run in part, and may still be
	// running.
	ErrOutcomeUnknown = errors.New("outcome unknown")
	// ErrUnreachable means that no connection could be established. The host may still be running.
	// A failure of a program or a socket on this machine does not match it.
	ErrUnreachable = errors.New("host unreachable over ssh")
	// ErrNoKey means that the host has accepted none of the keys, or that there was no key to offer.
	ErrNoKey = errors.New("no key was accepted")
	// ErrNoResponse means that the result of a read-only command was lost or timed out.
	ErrNoResponse = errors.New("does not respond")
	// ErrIndirect accompanies a login failure that is no evidence about the host, because the host is
	// behind a proxy or its route is unknown.
	ErrIndirect = errors.New("the host may still be up, because ebb connects through a jump host")
)

// failure is an error without an exit status. kind, hint and command are optional.
type failure struct {
	error
	kind    error
	hint    string
	command string // for a shell; it follows hint
}

func (e *failure) Unwrap() error        { return e.error }
func (e *failure) Is(kind error) bool   { return kind == e.kind }
func (e *failure) OutcomeUnknown() bool { return e.Is(ErrOutcomeUnknown) }
func (e *failure) Hint() string         { return e.hint + e.command }
func (e *failure) HintCommand() string  { return e.command }

func errorWithHint(hint, format string, args ...any) error {
	return &failure{error: fmt.Errorf(format, args...), hint: hint}
}

// ExitError is returned for a command that exited with a nonzero status.
type ExitError struct {
	Host   string
	Status int
	Stderr string
}

func (e *ExitError) Error() string {
	return strings.TrimSuffix(
		fmt.Sprintf("%s: exit status %d: %s", e.Host, e.Status, lastLine(e.Stderr)), ": ")
}

// lastLine returns the last line of output, where most programs print the cause of a failure.
func lastLine(output string) string {
	output = strings.TrimSpace(output)
	return output[strings.LastIndex(output, "\n")+1:]
}

// Transport selects how commands reach a host. The values are those of ssh_type in tiup 1.16
// (pkg/cluster/executor/executor.go). The zero value means Builtin.
type Transport string

const (
	// Builtin logs in with x/crypto/ssh, and applies the user's ssh_config.
	Builtin Transport = "builtin"
	// System logs in with the ssh program, OpenSSH 7.4 or later. It never prompts. Unlike tiup, it
	// checks host keys.
	System Transport = "system"
	// Local runs commands on this machine, and refuses a host that is not a local address.
	Local Transport = "none"
)

// PoolOptions configure a pool. The zero value is valid.
// ssh_config supplies all other settings.
type PoolOptions struct {
	// ConfigFile is the only ssh_config that is read, as with "ssh -F". If it is "", the files of the user
	// and of the system are read.
	ConfigFile string

	Transport Transport
	// User is the account on the hosts; "" means the name of the current user.
	User string
	// Identities are private key files that are tried first. An unusable one is an error.
	Identities []string
	// ClusterKey is the key file that tiup generated for the cluster. It is used if it exists.
	ClusterKey string
	// KnownHosts replaces the known_hosts files. New hosts are added to the first one.
	KnownHosts []string
	// Home replaces "~" in paths; "" means the home directory of the current user.
	Home string
	// ConnectTimeout limits one login attempt; 0 means 10 seconds.
	ConnectTimeout time.Duration
	// OnWait is called when the pool starts to wait for a host, and end when the wait is over. doing is
	// [Cmd.Activity], or "" for a login.
	// It may be nil.
	OnWait func(host, doing string) (end func())
	// Passphrase prompts for the passphrase of a key file; isRetry is true after a wrong one. Calls
	// do not overlap. If it is nil, an encrypted key can be used only through the agent or Keyring.
	Passphrase func(ctx context.Context, file string, isRetry bool) (string, error)
	// Keyring keeps the keys that were decrypted. If it is nil, the pool has its own.
	Keyring *Keyring
	// Logger receives a record for each command and each failed login; nil discards them. A command
	// that is not ReadOnly is also logged when it starts, with the attribute change=true. No record
	// contains the text of a script, its output, a key or a passphrase.
	Logger *slog.Logger
}

// Pool has one connection to each host. It is safe for concurrent use.
type Pool struct {
	PoolOptions
	// life is canceled by Close.
	life context.Context
	end  context.CancelFunc
	// hasAcceptNew caches the result of probeAcceptNew.
	hasAcceptNew func() bool

	mu    sync.Mutex
	hosts map[string]*pooledHost
	// accepted are the keys of hosts that were not in known_hosts. saved counts those that were added to
	// it.
	accepted map[string]ssh.PublicKey
	saved    int
	slowSudo []string
	// promptFailures records, by file, why a key could not be decrypted.
	promptFailures map[string]error
	// tempDir is deleted by Close; "" until it is needed.
	tempDir string
}

// NewPool returns a pool without connections.
func NewPool(options PoolOptions) *Pool {
	p := &Pool{
		PoolOptions:    options,
		hosts:          map[string]*pooledHost{},
		accepted:       map[string]ssh.PublicKey{},
		promptFailures: map[string]error{},
	}
	p.Home = cmp.Or(p.Home, os.Getenv("HOME"))
	p.Keyring = cmp.Or(p.Keyring, new(Keyring))
	p.Logger = cmp.Or(p.Logger, slog.New(slog.DiscardHandler))
	p.ConnectTimeout = cmp.Or(p.ConnectTimeout, 10*time.Second)
	p.life, p.end = context.WithCancel(context.Background())
	p.hasAcceptNew = sync.OnceValue(p.probeAcceptNew)

	if p.OnWait == nil {
		p.OnWait = func(string, string) func() { return func() {} }
	}

	if p.User == "" || p.Home == "" {
		if current, err := user.Current(); err == nil { // otherwise Connect reports the missing name
			p.User, p.Home = cmp.Or(p.User, current.Username), cmp.Or(p.Home, current.HomeDir)
		}
	}

	return p
}

// Close closes all connections; the outcome of running commands is then unknown. It returns notes for the
// user, such as the number of host keys that were added to known_hosts.
func (p *Pool) Close() (notes []string) {
	p.end()

	p.mu.Lock()
	defer p.mu.Unlock()

	if p.tempDir != "" {
		_ = os.RemoveAll(p.tempDir) // it contains only public keys
	}

	if p.saved > 0 {
		notes = append(notes, "first login to "+humanize.Plural(p.saved, "host")+": ebb added the host keys to known_hosts")
	}

	if p.slowSudo != nil {
		notes = append(notes, "sudo was slow on "+strings.Join(p.slowSudo, ", ")+
			", because the host cannot resolve its own hostname: add the name to /etc/hosts there")
	}

	return notes
}

// pooledHost is a host and the connection to it.
type pooledHost struct {
	*Pool
	host, port string

	// connecting is held during a login.
	connecting sync.Mutex
	connection *connection // nil until the first login
	// failed is the error of the last failed login, which ended at failedAt.
	failed   error
	failedAt time.Time

	// turn is held during a command.
	turn  *semaphore.Weighted
	shell *shell // nil until the first command
}

func (m *pooledHost) String() string { return m.User + "@" + net.JoinHostPort(m.host, m.port) }

func (m *pooledHost) unreachable(err error) error {
	return &failure{error: fmt.Errorf("connect to %s: %w", m, err), kind: ErrUnreachable}
}

// Login runs commands on one host.
type Login struct {
	*pooledHost
	sudo bool
}

// Connect logs in to "host:port" unless the pool is already connected. With sudo, commands run as root,
// which must not require a password.
//
// A host or user name that a shell or ssh could interpret is an error, because ssh_config can pass both to
// a shell (CVE-2023-51385).
func (p *Pool) Connect(ctx context.Context, address string, sudo bool) (Login, error) {
	if err := validate.Address(address); err != nil {
		return Login{}, errorWithHint("correct the host in the topology", "log in: %w", err)
	}

	if err := validate.User(p.User); err != nil {
		return Login{}, errorWithHint("correct --ssh-user, or the user in the topology", "log in to %s: %w", address, err)
	}

	p.mu.Lock()

	m := p.hosts[address]
	if m == nil {
		m = &pooledHost{Pool: p, turn: semaphore.NewWeighted(1)}
		m.host, m.port, _ = net.SplitHostPort(address) // it was validated
		p.hosts[address] = m
	}

	p.mu.Unlock()

	defer p.OnWait(m.host, "")()

	login := Login{m, sudo && p.User != "root"}
	if p.Transport == Local {
		return login, m.checkLocal(ctx)
	}

	_, err := m.connect(ctx)

	return login, err
}

// Dial connects to an address from the host, by port forwarding. It fails if sshd disables forwarding.
func (l Login) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if l.Transport == Local {
		if err := l.checkLocal(ctx); err != nil {
			return nil, err
		}

		return new(net.Dialer).DialContext(ctx, network, address)
	}

	c, err := l.connect(ctx)
	if err != nil {
		return nil, err
	}

	return c.DialContext(ctx, network, address)
}

// Run runs a command and returns its standard output. The command is never retried. Commands on one host
// run sequentially.
func (l Login) Run(ctx context.Context, cmd Cmd) (stdout string, err error) {
	defer l.OnWait(l.host, cmd.Activity)()
	defer func(started time.Time) { l.logCommand(ctx, cmd, time.Since(started), err) }(time.Now())

	if l.turn.Acquire(ctx, 1) != nil {
		return "", fmt.Errorf("run a command on %s: %w", l, context.Cause(ctx))
	}
	defer l.turn.Release(1)

	if !l.shell.canRun(ctx, l.sudo) {
		if l.shell, err = l.startShell(ctx); err != nil {
			return "", err
		}
	}

	if !cmd.ReadOnly { // the process can be killed before the command ends
		name, args := cmd.summary()
		l.Logger.InfoContext(ctx, "remote command started", "host", l.String(), "name", name, "args", args, "change", true)
	}

	return l.shell.run(ctx, cmd)
}

// logCommand logs the result of a command. The status is -1 if it is unknown.
func (l Login) logCommand(ctx context.Context, cmd Cmd, took time.Duration, err error) {
	name, args := cmd.summary()
	attrs := []any{"host", l.String(), "name", name, "args", args, "sudo", l.sudo, "duration", took}

	switch exit, exited := errors.AsType[*ExitError](err); {
	case err == nil:
		attrs = append(attrs, "status", 0)
	case exited:
		attrs = append(attrs, "status", exit.Status)
	default:
		attrs = append(attrs, "status", -1, "error", err)
	}

	level := slog.LevelInfo
	if cmd.ReadOnly {
		level = slog.LevelDebug
	}

	l.Logger.Log(ctx, level, "remote command", attrs...)
}
