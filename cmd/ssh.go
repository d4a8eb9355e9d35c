package cmd

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/decommission"
	"ebb/sshexec"
	"ebb/topology"
	"ebb/topology/file"
)

// hostDialer connects to the machines of a cluster. Connections are kept and shared until Close.
type hostDialer interface {
	// Host connects to "host:port". With sudo, commands run as root.
	Host(ctx context.Context, address string, sudo bool) (decommission.Host, error)
	Close()
}

// sshOptions are the flags of every verb that works on machines.
type sshOptions struct {
	sshType    sshTypeFlag
	user       string
	identities []string
	knownHosts []string
	timeout    time.Duration
	// silent says nothing while it waits for a host.
	silent bool
	// mayPrompt allows a passphrase prompt. It is false for commands without SSH flags, such as
	// display, which inspect hosts only to add details.
	mayPrompt bool
}

// sshTypeFlag is the value of --ssh.
type sshTypeFlag topology.SSHType

func (f *sshTypeFlag) String() string { return string(*f) }
func (f *sshTypeFlag) Type() string   { return "string" }

func (f *sshTypeFlag) Set(value string) error {
	*f = sshTypeFlag(value)
	return topology.SSHType(value).Validate()
}

func (s *sshOptions) register(c *cobra.Command) {
	s.mayPrompt = true

	f := c.Flags()
	f.Var(&s.sshType, "ssh", "SSH `TYPE`: builtin, system or none (default: the topology's ssh_type)")
	_ = c.RegisterFlagCompletionFunc("ssh", // fails only for an unknown flag
		cobra.FixedCompletions([]string{"builtin", "system", "none"}, cobra.ShellCompDirectiveNoFileComp))
	f.StringVar(&s.user, "ssh-user", "", "log in as this `USER` (default: the topology's user)")
	f.StringSliceVarP(&s.identities, "identity-file", "i", nil, "private key `FILE`s to log in with")
	f.StringSliceVar(
		&s.knownHosts, "known-hosts", nil, "known_hosts `FILE`s, in place of those of ssh_config")
	f.DurationVar(&s.timeout, "ssh-timeout", 10*time.Second, "longest wait for a connection to a host")
}

// flags repeats on a command line how to log in, each flag after a blank.
func (s *sshOptions) flags() string {
	return flagWith(" --ssh", s.sshType.String()) +
		flagWith(" --ssh-user", s.user) +
		flagWith(" -i", strings.Join(s.identities, ",")) +
		flagWith(" --known-hosts", strings.Join(s.knownHosts, ","))
}

// transport returns the transport from --ssh, TIUP_NATIVE_SSH or the topology, in that order. The
// values of the variable are those of tiup 1.16 (components/cluster/command/root.go).
func (s *sshOptions) transport(getenv func(string) string, global topology.Global) sshexec.Transport {
	switch native := strings.ToLower(getenv("TIUP_NATIVE_SSH")); {
	case s.sshType != "":
		return sshexec.Transport(s.sshType)
	case native == "true", native == "1", native == "enable":
		return sshexec.System
	}

	return sshexec.Transport(global.SSHType)
}

// sshDialer is a hostDialer over SSH.
type sshDialer struct {
	*sshexec.Pool
	env *Env
}

// sshHosts logs in as tiup does: as the topology's user, with the key that tiup made for the
// cluster, and then with the user's own.
func (e *Env) sshHosts(t *target, opts *sshOptions) hostDialer {
	var prompting atomic.Bool

	w := &waits{say: func(text string) {
		if !opts.silent && !prompting.Load() {
			e.say(kindNote, "%s", text)
		}
	}}

	options := sshexec.PoolOptions{
		Transport:      opts.transport(e.Streams.Getenv, t.topology.Global),
		User:           cmp.Or(opts.user, t.topology.User),
		Identities:     opts.identities,
		KnownHosts:     opts.knownHosts,
		ClusterKey:     t.file.SSHKey,
		Home:           e.home(),
		ConnectTimeout: opts.timeout,
		Waits:          w.begin,
		Keyring:        e.keyring,
	}

	if opts.mayPrompt && e.Streams.CanPrompt() {
		options.Passphrase = func(ctx context.Context, file string, isRetry bool) (string, error) {
			prompting.Store(true)
			defer prompting.Store(false)

			if isRetry {
				e.Streams.Err.Printf("Wrong passphrase.\n")
			}

			return e.Streams.ReadPassphrase(ctx, "Enter passphrase for key "+file+": ")
		}
	}

	return sshDialer{sshexec.NewPool(options), e}
}

func (d sshDialer) Host(ctx context.Context, address string, sudo bool) (decommission.Host, error) {
	return d.Connect(ctx, address, sudo)
}

func (d sshDialer) Close() {
	for _, note := range d.Pool.Close() {
		d.env.say(kindNote, "%s", note)
	}
}

// hostAddress is where to log in for an instance: its manage_host and ssh_port.
func hostAddress(instance *topology.Instance) string {
	return topology.JoinHostPort(instance.ManageHost, instance.SSHPort)
}

// restartOf says how to let a store register with PD again.
func (t *target) restartOf(n *topology.Node) string {
	return "on " + n.Instance.ManageHost + " run " + t.systemctl("restart", n.Instance).String()
}

// site joins what the verbs that work on hosts have in common. It makes no connection before the
// first host is asked for. The error says that the record of removed stores is not complete.
func (l *loop) site(ctx context.Context, ssh *sshOptions) (s *decommission.Site, err error) {
	e, t := l.env, l.target

	s = &decommission.Site{
		Request:   t.requestOf(nil),
		Snap:      l.target.snap,
		Inventory: cmp.Or(t.topology, new(topology.Topology)),
		Record:    t.record,
		Actor:     e.Actor,
		PruneWith: "ebb prune " + t.flags + ssh.flags(),
		Now:       e.Now,
		Sleep:     e.Sleep,
		Say:       l.report.once,
	}

	if t.topology != nil {
		s.LogIn = l.dialer(ssh).Host
		s.Tenants, s.TenantsErr = t.tenants()
	}

	s.Removed, err = t.removedHosts(ctx)

	return s, err
}

// tenants are the topologies of the other clusters that tiup manages from here, and of what it is
// adding to them. They can use the same hosts and directories.
func (t *target) tenants() (others []*topology.Topology, err error) {
	paths, err := file.Tenants()
	if err != nil {
		return nil, fmt.Errorf("the other clusters of this tiup cannot be listed: %w", err)
	}

	for _, path := range paths {
		name := filepath.Base(filepath.Dir(path))

		f, err := file.Load(path)
		if err != nil {
			return nil, fmt.Errorf(
				"the topology of cluster %s cannot be read, and can use the same directories: %w", name, err)
		}

		other := f.Topology
		other.ClusterName = name

		if other.SameCluster(t.topology) { // a copy: only what this one lacks is another instance
			other.Instances = slices.DeleteFunc(other.Instances, func(in topology.Instance) bool {
				return t.topology.Instance(in.ID) != nil
			})
		}

		if f.Path != t.file.Path {
			others = append(others, other)
		}
	}

	return others, nil
}
