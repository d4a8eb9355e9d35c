package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/failure"
	"ebb/internal/host"
	"ebb/internal/session"
	"ebb/sshexec"
	"ebb/topology"
	"ebb/topology/file"
)

// sshTypeFlag is the value of --ssh.
type sshTypeFlag topology.SSHType

func (f *sshTypeFlag) String() string { return string(*f) }
func (f *sshTypeFlag) Type() string   { return "string" }

func (f *sshTypeFlag) Set(value string) error {
	*f = sshTypeFlag(value)
	return topology.SSHType(value).Validate()
}

// registerSSHFlags adds the flags of commands that log in to hosts.
func registerSSHFlags(c *cobra.Command, s *session.SSHOptions) {
	s.MayPrompt = true

	f := c.Flags()
	f.Var((*sshTypeFlag)(&s.Type), "ssh", "use this `TYPE` of SSH client: builtin, system or none (default: the topology's ssh_type)")
	completeValues(c, "ssh", "builtin", "system", "none")
	f.StringVar(&s.User, "ssh-user", "", "log in as `USER` (default: the topology's user)")
	f.StringSliceVarP(&s.IdentityFiles, "identity-file", "i", nil, "log in with the private key in `FILE` (repeatable)")
	f.StringSliceVar(
		&s.KnownHostsFiles, "known-hosts", nil, "read host keys from `FILE` (repeatable; default: from ssh_config)")
	f.DurationVar(&s.ConnectTimeout, "ssh-timeout", 10*time.Second, "time out each connection attempt after `DURATION`")

	setFlagGroup(f, sshFlags, "ssh", "ssh-user", "identity-file", "known-hosts", "ssh-timeout")
}

// sshDialer is a session.Dialer over SSH.
type sshDialer struct {
	*sshexec.Pool
	env  *Env
	file *file.File
}

// newSSHDialer returns a dialer that logs in as tiup does: as the topology's user, first with the
// cluster's key and then with the user's own keys.
func newSSHDialer(env *Env, sess *session.Session, opts *session.SSHOptions) session.Dialer {
	var prompting atomic.Bool

	w := &hostWaitTracker{notify: func(text string) {
		switch screen := env.Streams.Err; {
		case opts.Quiet, prompting.Load():
		case screen.CanShowStatus() && !env.wantsJSON():
			screen.ShowStatus("note: " + text)
		default:
			env.printMessage(kindNote, "%s", text)
		}
	}}

	options := sshexec.PoolOptions{
		Transport:      opts.Transport(env.Streams.Getenv, sess.Topology.Global),
		User:           cmp.Or(opts.User, sess.Topology.User),
		Identities:     opts.IdentityFiles,
		KnownHosts:     opts.KnownHostsFiles,
		ClusterKey:     sess.File.SSHKey,
		Home:           env.home(),
		ConnectTimeout: opts.ConnectTimeout,
		OnWait:         w.track,
		Keyring:        env.keyring,
		Logger:         sess.Env.Log,
	}

	if opts.MayPrompt && env.Streams.CanPrompt() {
		options.Passphrase = func(ctx context.Context, file string, isRetry bool) (string, error) {
			prompting.Store(true)
			defer prompting.Store(false)

			if isRetry {
				env.Streams.Err.Printf("Wrong passphrase.\n")
			}

			return env.Streams.ReadPassphrase(ctx, "Enter passphrase for key "+file+": ")
		}
	}

	return sshDialer{sshexec.NewPool(options), env, sess.File}
}

func (d sshDialer) Host(ctx context.Context, address string, sudo bool) (host.Runner, error) {
	runner, err := d.Connect(ctx, address, sudo)
	return runner, explainMissingKey(err, d.file)
}

// explainMissingKey adds the cause to the error of a rejected login if the key of a tiup cluster does not exist.
func explainMissingKey(err error, f *file.File) error {
	if !errors.Is(err, sshexec.ErrNoKey) || f.ClusterDir() == "" {
		return err
	}

	if _, statErr := os.Stat(f.SSHKey); !errors.Is(statErr, os.ErrNotExist) {
		return err
	}

	return failure.WithHint(fmt.Errorf("tiup's key is missing: %w", err), "restore tiup's key %s, or specify another key with -i FILE", f.SSHKey)
}

func (d sshDialer) Close() {
	for _, note := range d.Pool.Close() {
		d.env.printMessage(kindNote, "%s", note)
	}
}
