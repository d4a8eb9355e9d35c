package cmd

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/sshexec"
	"ebb/topology"
)

// hostDialer connects to the machines of a cluster. Connections are kept and shared until Close.
type hostDialer interface {
	// Host connects to "host:port". With sudo, commands run as root.
	Host(ctx context.Context, address string, sudo bool) (decommission.Host, error)
	Close()
}

// sshOptions are the flags of every verb that works on machines.
type sshOptions struct {
	user       string
	identities []string
	knownHosts []string
	timeout    time.Duration
	// silent says nothing while it waits for a host.
	silent bool
}

func (s *sshOptions) register(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&s.user, "ssh-user", "", "log in as this `USER` (default: the topology's user)")
	f.StringSliceVarP(&s.identities, "identity-file", "i", nil, "private key `FILE`s to log in with")
	f.StringSliceVar(&s.knownHosts, "known-hosts", nil, "known_hosts `FILE`s, in place of those of ssh_config")
	f.DurationVar(&s.timeout, "ssh-timeout", 10*time.Second, "longest wait for a connection to a host")
}

// sshDialer logs in as tiup does: as the topology's user, with the key that tiup made for the cluster,
// and then with the user's own.
type sshDialer struct {
	env  *Env
	pool *sshexec.Pool
	user string
	waits
}

func (e *Env) sshHosts(t *target, opts *sshOptions) hostDialer {
	d := &sshDialer{env: e, user: cmp.Or(opts.user, t.topology.User)}
	d.say = func(text string) {
		if !opts.silent {
			e.say(kindNote, "%s", text)
		}
	}

	d.pool = sshexec.NewPool(sshexec.Options{
		Identities:     opts.identities,
		KnownHosts:     opts.knownHosts,
		ClusterKey:     t.file.SSHKey,
		Home:           e.home(),
		ConnectTimeout: opts.timeout,
	})

	return d
}

// Close also says how many hosts were new, in one line for all of them, and where sudo was slow.
func (d *sshDialer) Close() {
	d.pool.Close()

	if n := d.pool.NewHosts(); n > 0 {
		d.env.say(kindNote, "first login on %s: ebb has added the host keys to known_hosts", cluster.Plural(n, "host"))
	}

	if slow := d.pool.SlowSudo(); len(slow) > 0 {
		d.env.say(kindNote,
			"sudo was slow on %s, because the host does not know its own name: add it to /etc/hosts there",
			strings.Join(slow, ", "))
	}
}

func (d *sshDialer) Host(ctx context.Context, address string, sudo bool) (decommission.Host, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", address, err)
	}

	n, err := strconv.Atoi(port)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", address, err)
	}

	target := sshexec.Target{Host: host, Port: n, User: d.user}
	connected := d.begin(host, "")
	err = d.pool.Connect(ctx, target)
	connected()

	if err != nil && !d.pool.Direct(ctx, target) {
		err = fmt.Errorf("%w; %w", err, decommission.ErrIndirect)
	}

	return &sshHost{d, target, sudo && d.user != "root"}, err
}

// sshHost is a decommission.Host over SSH.
type sshHost struct {
	dialer *sshDialer
	target sshexec.Target
	sudo   bool
}

func (h *sshHost) Run(ctx context.Context, c decommission.Command) (string, error) {
	defer h.dialer.begin(h.target.Host, c.Doing)()
	return h.dialer.pool.Run(ctx, h.target, sshexec.Cmd{
		Argv:     c.Argv,
		Timeout:  c.Timeout,
		Sudo:     h.sudo,
		ReadOnly: c.ReadOnly,
	})
}

// Dial connects to an address as seen from the host.
func (h *sshHost) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	return h.dialer.pool.Dial(ctx, h.target, address)
}

// hostAddress is where to log in for an instance: its manage_host and ssh_port.
func hostAddress(instance *topology.Instance) string {
	return topology.JoinHostPort(instance.ManageHost, instance.SSHPort)
}
