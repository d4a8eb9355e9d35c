package session

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/host"
	"ebb/internal/text/shellword"
	"ebb/sshexec"
	"ebb/topology"
	"ebb/topology/file"
)

// A Dialer connects to the hosts of a cluster. Connections are shared and stay open until Close.
type Dialer interface {
	// Host connects to "host:port". With sudo, commands run as root.
	Host(ctx context.Context, address string, sudo bool) (host.Runner, error)
	// Close closes all connections.
	Close()
}

// SSHOptions configure the login to hosts. The zero value logs in as tiup does.
type SSHOptions struct {
	// Type and User override the values of the topology if they are set.
	Type topology.SSHType
	User string
	// IdentityFiles are private keys to log in with.
	IdentityFiles []string
	// KnownHostsFiles replace the known_hosts files of ssh_config.
	KnownHostsFiles []string
	// ConnectTimeout bounds the connection to one host.
	ConnectTimeout time.Duration
	// Quiet suppresses the notes about slow hosts.
	Quiet bool
	// MayPrompt allows a passphrase prompt. It is false for commands without SSH flags, such as
	// display, which inspect hosts only to add details.
	MayPrompt bool
}

// HostCluster returns the shared input of the commands that work on hosts. It does not connect to any host.
// The dialer is unused, and can be nil, if the session has no topology. Cluster.Notify sends notes to the
// Notifier. An error means that the list of removed stores is incomplete; the site is still returned.
func (sess *Session) HostCluster(ctx context.Context, dialer Dialer) (*host.Cluster, error) {
	hostCluster := &host.Cluster{
		Request:   sess.BaseRequest(),
		Snap:      sess.Snap,
		Topology:  cmp.Or(sess.Topology, new(topology.Topology)),
		State:     sess.State,
		Actor:     sess.Env.Actor,
		PruneWith: advice.Prune.On(sess.ClusterArgs.WithFlags(sess.Options.SSH.Flags())),
		Now:       sess.Env.Now,
		PDNow:     sess.Now,
		Sleep:     sess.Env.Sleep,
		Notify:    sess.Env.Notef,
	}

	hostCluster.ReloadTopology = func() *topology.Topology { return cmp.Or(sess.CurrentTopology(), hostCluster.Topology) }

	if sess.Topology != nil {
		hostCluster.LogIn = dialer.Host
		hostCluster.Tenants, hostCluster.TenantsErr = sess.Tenants()
	}

	var err error
	hostCluster.Removed, err = sess.RemovedHosts(ctx)

	return hostCluster, err
}

// Flags returns the shell-quoted flags that select the same login, each preceded by a space.
func (o *SSHOptions) Flags() string {
	return formatFlag(" --ssh", string(o.Type)) +
		formatFlag(" --ssh-user", o.User) +
		formatFlag(" -i", strings.Join(o.IdentityFiles, ",")) +
		formatFlag(" --known-hosts", strings.Join(o.KnownHostsFiles, ","))
}

// Transport returns the transport from Type, TIUP_NATIVE_SSH or the topology, in that order. The
// values of the variable are those of tiup 1.16 (components/cluster/command/root.go).
func (o *SSHOptions) Transport(getenv func(string) string, global topology.Global) sshexec.Transport {
	switch native := strings.ToLower(getenv("TIUP_NATIVE_SSH")); {
	case o.Type != "":
		return sshexec.Transport(o.Type)
	case native == "true", native == "1", native == "enable":
		return sshexec.System
	}

	return sshexec.Transport(global.SSHType)
}

// SSHAddress returns the "host:port" to log in to for an instance: its manage_host and ssh_port.
func SSHAddress(instance *topology.Instance) string {
	return topology.JoinHostPort(instance.ManageHost, instance.SSHPort)
}

// RestartAdvice returns the instruction to restart a node, which makes its store register with PD
// again.
func (v *View) RestartAdvice(n *topology.Node) string {
	return "on " + n.Instance.ManageHost + " run " + shellword.Join(v.SystemctlCommand("restart", n.Instance)...)
}

// HasUserUnits reports whether the cluster runs under the login user's systemd. It requires a
// topology.
func (v *View) HasUserUnits() bool {
	return v.Topology.Global.SystemdMode == topology.UserUnits
}

// userSystemctlScript runs systemctl for the units of the login user.
const userSystemctlScript = `XDG_RUNTIME_DIR=/run/user/$(id -u) systemctl --user "$@"`

// SystemctlCommand returns the argument vector that applies a systemctl verb to an instance's unit. It
// requires a topology.
func (v *View) SystemctlCommand(verb string, in *topology.Instance) []string {
	if v.HasUserUnits() {
		return []string{"sh", "-c", userSystemctlScript, "sh", verb, in.Unit}
	}

	return []string{"systemctl", verb, in.Unit}
}

// Tenants returns the topologies of the other clusters that the local tiup manages, including pending
// scale-outs. They can share hosts and directories with this cluster. It requires a topology.
func (sess *Session) Tenants() (others []*topology.Topology, err error) {
	paths, err := file.InventoryFiles()
	if err != nil {
		return nil, fmt.Errorf("could not list the other tiup clusters: %w", err)
	}

	for _, path := range paths {
		name := filepath.Base(filepath.Dir(path))

		f, err := file.Load(path)
		if err != nil {
			return nil, fmt.Errorf(
				"could not read the topology of cluster %s, which may use the same directories: %w", name, err)
		}

		other := f.Topology
		other.ClusterName = name

		if other.SameCluster(sess.Topology) { // a copy: only what this one lacks is another instance
			other.Instances = slices.DeleteFunc(other.Instances, func(in topology.Instance) bool {
				return sess.Topology.Instance(in.ID) != nil
			})
		}

		if f.Path != sess.File.Path {
			others = append(others, other)
		}
	}

	return others, nil
}
