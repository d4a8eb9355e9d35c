// Package topology parses the inventory of a TiDB cluster: a topology.yaml, or tiup's meta.yaml. It
// applies tiup's defaults, matches instances with the stores in PD, edits the text of the file, and
// decides which directories can be deleted with an instance.
//
// The package follows the rules of tiup 1.16. It does no file I/O; see [ebb/topology/file].
package topology

import (
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"ebb/internal/x/lists"
)

// Topology is a parsed topology file, with the defaults of tiup.
type Topology struct {
	ClusterName string // set by the caller; it is not in the file
	File        string // the name that was passed to Parse
	Meta        bool   // true for a meta.yaml, false for a topology.yaml
	Version     string // TiDB version, such as "v8.5.1"; "" for a topology.yaml
	User        string // SSH user
	Global      Global
	Monitored   Monitored

	// Instances contains all known components, in the order in which tiup starts them.
	Instances []Instance

	// Unknown contains the instances of unrecognized sections, such as those of DM and of newer
	// components. They are not displayed, but their directories must not be deleted.
	Unknown []Instance
}

// Global is the section "global". Its directories can be relative.
type Global struct {
	User        string
	OS, Arch    DisplayText
	SSHPort     int     `yaml:"ssh_port"`
	EnableTLS   bool    `yaml:"enable_tls"`
	ListenHost  string  `yaml:"listen_host"`
	DeployDir   string  `yaml:"deploy_dir"`
	DataDir     string  `yaml:"data_dir"`
	LogDir      string  `yaml:"log_dir"`
	SystemdMode string  `yaml:"systemd_mode"`
	SSHType     SSHType `yaml:"ssh_type"`
	PDMode      string  `yaml:"pd_mode"`
}

// UserUnits is the SystemdMode for "systemctl --user".
const UserUnits = "user"

// Microservices is the PDMode of a cluster whose PD runs with TSO and scheduling servers.
const Microservices = "ms"

// Monitored is the pair of exporters that tiup runs once per host.
type Monitored struct {
	NodeExporterPort     int    `yaml:"node_exporter_port"`
	BlackboxExporterPort int    `yaml:"blackbox_exporter_port"`
	DeployDir            string `yaml:"deploy_dir"`
	DataDir              string `yaml:"data_dir"`
	LogDir               string `yaml:"log_dir"`
}

// Role is tiup's name for a component, which is also the prefix of its systemd units.
type Role string

// Roles that ebb treats specially. [Roles] returns all roles.
const (
	RolePD      Role = "pd"
	RoleTiKV    Role = "tikv"
	RoleTiDB    Role = "tidb"
	RoleTiFlash Role = "tiflash"
)

// IsStore reports whether instances of the role are stores in PD.
func (r Role) IsStore() bool { return r == RoleTiKV || r == RoleTiFlash }

// Instance is one process of the cluster. Its JSON form is stored in PD's etcd, and must not change.
type Instance struct {
	// ID is the tiup ID, "host:port". For TiFlash it differs from StoreAddress.
	ID   string `json:"id" yaml:"-"`
	Role Role   `json:"role" yaml:"-"`
	Unit string `json:"unit" yaml:"-"`

	// Name is the member name of a PD, and PeerURL is its advertised peer URL.
	Name    string `json:"name"`
	PeerURL string `json:"peer_url" yaml:"advertise_peer_addr"`

	Host       string `json:"host"`                           // IPv6 without brackets
	ManageHost string `json:"manage_host" yaml:"manage_host"` // for SSH and probes
	ListenHost string `json:"listen_host" yaml:"listen_host"`
	SSHPort    int    `json:"ssh_port" yaml:"ssh_port"`
	Port       int    `json:"port" yaml:"-"`  // the port in ID
	Ports      []int  `json:"ports" yaml:"-"` // the ports that it listens on, in tiup's order

	// All directories are absolute and clean. OtherDirs appear only in the configuration of a store, such
	// as raft-engine.dir of TiKV; of these, tiup deletes only the remote cache of TiFlash.
	DeployDir string      `json:"deploy_dir" yaml:"deploy_dir"`
	LogDir    string      `json:"log_dir" yaml:"log_dir"`
	DataDirs  []string    `json:"data_dirs" yaml:"-"`
	OtherDirs []Directory `json:"other_dirs" yaml:"-"`
	// MasterKeyFiles are the absolute paths of the keys of a store with encryption at rest.
	MasterKeyFiles []string `json:"master_key_files,omitempty" yaml:"-"`

	// StoreAddress is the address of a store in PD; "" for other roles.
	StoreAddress string `json:"store_address" yaml:"advertise_addr"`
	// StatusAddress is the address of the HTTP status server of TiKV, TiFlash, TiDB or TiProxy.
	StatusAddress string `json:"status_address" yaml:"advertise_status_addr"`
	// KnownAs is the address of the store in PD if it differs from StoreAddress. The caller sets it.
	KnownAs string `json:"-" yaml:"-"`
	// HostLabel is the label "host" of a store.
	HostLabel string `json:"-" yaml:"-"`

	Offline        bool   `json:"offline"` // set by tiup when a scale-in starts
	IgnoreExporter bool   `json:"ignore_exporter" yaml:"ignore_exporter"`
	OS             string `json:"os"`
	Arch           string `json:"arch"`
	Line           int    `json:"line" yaml:"-"` // first line of the entry in the file

	at position
}

// position is where an instance is in the file.
type position struct {
	section    string
	index      int
	inBrackets bool
}

// FixableError is an error with a hint on how to fix it.
type FixableError struct {
	Err error
	// Advice is the hint, or its start. Command is the rest, which begins with a shell command, or "".
	Advice, Command string
}

func (e *FixableError) Error() string { return e.Err.Error() }
func (e *FixableError) Unwrap() error { return e.Err }

// Hint returns the advice.
func (e *FixableError) Hint() string { return e.Advice + e.Command }

// HintCommand returns the end of the hint that begins with a shell command, or "".
func (e *FixableError) HintCommand() string { return e.Command }

// Addresses returns "host:port" for each port that the instance listens on.
func (in *Instance) Addresses() []string {
	return lists.Map(in.Ports, func(port int) string { return JoinHostPort(in.Host, port) })
}

// MetricsAddresses returns the addresses at which Prometheus scrapes a TiKV or TiFlash instance. It returns nil
// for other roles.
func (in *Instance) MetricsAddresses() []string {
	switch in.Role {
	case RoleTiKV:
		return []string{in.addressOf("status_port")}
	case RoleTiFlash:
		return []string{in.addressOf("flash_proxy_status_port"), in.addressOf("metrics_port")}
	default:
		return nil
	}
}

func (in *Instance) addressOf(field string) string { return JoinHostPort(in.Host, in.portOf(field)) }

// portOf returns the port that has the key field in the file, or 0 if the instance has no such port.
func (in *Instance) portOf(field string) int {
	for _, c := range components {
		i := slices.IndexFunc(c.listenPorts(), func(p port) bool { return p.field == field })
		if c.role == in.Role && i >= 0 && i < len(in.Ports) {
			return in.Ports[i]
		}
	}

	return 0
}

// Stores returns the TiKV and TiFlash instances. They point into t.
func (t *Topology) Stores() []*Instance { return t.WithRole(RoleTiKV, RoleTiFlash) }

// WithRole returns the instances with one of the roles. They point into t.
func (t *Topology) WithRole(roles ...Role) (found []*Instance) {
	for i, in := range t.Instances {
		if slices.Contains(roles, in.Role) {
			found = append(found, &t.Instances[i])
		}
	}

	return found
}

// Instance finds an instance by its id. It returns nil if there is none.
func (t *Topology) Instance(id string) *Instance {
	for i := range t.Instances {
		if SameAddress(t.Instances[i].ID, id) {
			return &t.Instances[i]
		}
	}

	return nil
}

// allInstances returns the known and the unknown instances. They point into t.
func (t *Topology) allInstances() []*Instance {
	var all []*Instance

	for _, list := range [][]Instance{t.Instances, t.Unknown} {
		for i := range list {
			all = append(all, &list[i])
		}
	}

	return all
}

// IsSubsetOf reports whether t equals before, an earlier version of the same file, except for removed
// instances and offline marks.
func (t *Topology) IsSubsetOf(before *Topology) bool {
	earlier := slices.Concat(before.Instances, before.Unknown)

	for _, in := range t.allInstances() {
		same := func(old Instance) bool {
			old.Offline, old.KnownAs, old.Line, old.at = in.Offline, in.KnownAs, in.Line, in.at
			return reflect.DeepEqual(&old, in)
		}

		if !slices.ContainsFunc(earlier, same) {
			return false
		}
	}

	return t.User == before.User &&
		t.Version == before.Version &&
		t.Global == before.Global &&
		t.Monitored == before.Monitored
}

// SameCluster reports whether two topologies have a PD instance in common.
func (t *Topology) SameCluster(other *Topology) bool {
	return slices.ContainsFunc(t.WithRole(RolePD), func(pd *Instance) bool {
		return other.Instance(pd.ID) != nil
	})
}

// PDEndpoints returns the URLs of the PD members. Like tiup, it uses their manage_host.
func (t *Topology) PDEndpoints() []string {
	return lists.Map(t.WithRole(RolePD), func(pd *Instance) string { return t.Global.url(pd.ManageHost, pd.Port) })
}

func (g *Global) url(host string, port int) string {
	if g.EnableTLS {
		return "https://" + JoinHostPort(host, port)
	}

	return "http://" + JoinHostPort(host, port)
}

// JoinHostPort returns "host:port" as tiup writes it in ids: an IPv6 host is in brackets.
func JoinHostPort(host string, port int) string {
	return net.JoinHostPort(strings.Trim(host, "[]"), strconv.Itoa(port))
}

// SameAddress reports whether two addresses or hosts are equal after normalization of case, brackets,
// trailing dots and IP notation. It does not resolve names.
func SameAddress(a, b string) bool { return normalizeAddress(a) == normalizeAddress(b) }

// normalizeAddress returns the form in which hosts and addresses are compared.
func normalizeAddress(address string) string {
	if host, port, err := net.SplitHostPort(strings.TrimSpace(address)); err == nil {
		return net.JoinHostPort(normalizeAddress(host), port)
	}

	host := strings.ToLower(strings.Trim(address, "[] "))
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().String()
	}

	return strings.TrimSuffix(host, ".")
}

// WithKnownAddress returns a copy of the topology in which the instance with an ID has [Instance.KnownAs] set.
func (t *Topology) WithKnownAddress(id, address string) *Topology {
	linked := *t
	linked.Instances = slices.Clone(t.Instances)
	linked.Instance(id).KnownAs = address

	return &linked
}
