// Package topology reads the inventory of a TiDB cluster: a topology.yaml, or the
// meta.yaml of tiup. It fills in tiup's defaults, matches instances with the stores of PD,
// edits the file, and decides which directories can be deleted with an instance.
//
// An edit adds or removes whole lines; every other byte stays. The package does no file
// I/O: see topology/file. It follows the rules of tiup 1.16.
package topology

import (
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"
)

// Topology is a parsed topology file, with the defaults of tiup.
type Topology struct {
	// ClusterName is set by the caller; it is not in the file.
	ClusterName string
	// File is the name that Parse was given.
	File string
	// Meta is true for tiup's meta.yaml, false for a topology.yaml.
	Meta bool
	// Version is the TiDB version ("v8.5.1"), known only from a meta.yaml.
	Version string
	// User is the login user of the hosts.
	User      string
	Global    Global
	Monitored Monitored
	// Instances of all components, in the order in which tiup starts them.
	Instances []Instance
	// Unknown are the instances of sections that ebb does not know, such as those of DM
	// and of newer components. They are not shown, but their files on the hosts must stay.
	Unknown []Instance
}

// Global is the section "global".
type Global struct {
	User       string `yaml:"user"`
	SSHPort    int    `yaml:"ssh_port"`
	EnableTLS  bool   `yaml:"enable_tls"`
	ListenHost string `yaml:"listen_host"`
	DeployDir  string `yaml:"deploy_dir"` // may be relative, as the next two
	DataDir    string `yaml:"data_dir"`
	LogDir     string `yaml:"log_dir"`
	OS         string `yaml:"os"`
	Arch       string `yaml:"arch"`
	// SystemdMode is UserUnits if the systemd of the deploy user runs the units.
	SystemdMode string `yaml:"systemd_mode"`
}

// UserUnits is the SystemdMode for "systemctl --user".
const UserUnits = "user"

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

// Roles that need special treatment. Roles returns all.
const (
	RolePD      Role = "pd"
	RoleTiKV    Role = "tikv"
	RoleTiDB    Role = "tidb"
	RoleTiFlash Role = "tiflash"
)

// IsStore reports whether instances of the role are stores in PD.
func (r Role) IsStore() bool { return r == RoleTiKV || r == RoleTiFlash }

// Instance is one process of the cluster.
type Instance struct {
	// ID is the id in tiup, "host:port". The address of a TiFlash store in PD is
	// different: see StoreAddress.
	ID   string
	Role Role
	// Name is the member name of a PD instance, and PeerURL where the other members find it.
	Name, PeerURL string
	Host          string // IPv6 without brackets
	// ManageHost is the host for SSH. It is Host unless the file has a manage_host.
	ManageHost string
	ListenHost string
	SSHPort    int
	Port       int   // the one in the ID
	Ports      []int // all, in tiup's order
	Unit       string
	// DeployDir, DataDirs and LogDir are absolute and clean.
	DeployDir string
	DataDirs  []string // nil for components without data
	LogDir    string
	// OtherDirs are directories that are only in the configuration of a store, such as
	// raft-engine.dir of TiKV. tiup does not delete them.
	OtherDirs []string
	// StoreAddress is the address of a store in PD; "" for other roles.
	StoreAddress string
	// KnownAs is set by the caller where PD knows the store under another address.
	KnownAs string `json:"-"`
	// HostLabel is the label "host" of a store, "" if it has none.
	HostLabel string `json:"-"`
	// StatusAddress is "host:port" of the HTTP status server of a TiKV, TiFlash,
	// TiDB or TiProxy.
	StatusAddress string
	// Offline is tiup's mark that a scale-in of the node has begun.
	Offline        bool
	IgnoreExporter bool
	OS             string
	Arch           string // "" when the file does not say
	Line           int    // first line in the file

	// Where it is in the file, for edits.
	node, list *yaml.Node
	section    string
	index      int
}

// Addresses returns "host:port" for all ports of the instance.
func (in *Instance) Addresses() []string {
	var addresses []string
	for _, port := range in.Ports {
		addresses = append(addresses, JoinHostPort(in.Host, port))
	}

	return addresses
}

// Stores returns the TiKV and TiFlash instances. They point into t.
func (t *Topology) Stores() []*Instance { return t.WithRole(RoleTiKV, RoleTiFlash) }

// WithRole returns the instances with one of the roles. They point into t.
func (t *Topology) WithRole(roles ...Role) []*Instance {
	var found []*Instance
	for i := range t.Instances {
		if slices.Contains(roles, t.Instances[i].Role) {
			found = append(found, &t.Instances[i])
		}
	}

	return found
}

// Instance finds an instance by its id, nil when there is none.
func (t *Topology) Instance(id string) *Instance {
	for i := range t.Instances {
		if SameAddress(t.Instances[i].ID, id) {
			return &t.Instances[i]
		}
	}

	return nil
}

// OnlyLacks reports whether t is the topology before, but for nodes that are gone and marks
// of a scale-in. Both are of the same file, read at different times.
func (t *Topology) OnlyLacks(before *Topology) bool {
	among := func(now, before []Instance) bool {
		return !slices.ContainsFunc(now, func(i Instance) bool {
			return !slices.ContainsFunc(before, func(b Instance) bool {
				return reflect.DeepEqual(lasting(i), lasting(b))
			})
		})
	}

	return t.User == before.User && t.Version == before.Version && t.Global == before.Global &&
		t.Monitored == before.Monitored &&
		among(t.Instances, before.Instances) && among(t.Unknown, before.Unknown)
}

// lasting is the instance without what an edit of other instances changes, and its mark.
func lasting(i Instance) Instance {
	i.Offline, i.KnownAs, i.Line, i.node, i.list, i.index = false, "", 0, nil, nil, 0
	return i
}

// SameCluster reports whether two topologies have a PD in common, as a copy has.
func (t *Topology) SameCluster(other *Topology) bool {
	return slices.ContainsFunc(t.WithRole(RolePD), func(pd *Instance) bool { return other.Instance(pd.ID) != nil })
}

// PDEndpoints returns the URLs of the PD members. Like tiup, it uses their manage_host.
func (t *Topology) PDEndpoints() []string {
	var urls []string
	for _, pd := range t.WithRole(RolePD) {
		urls = append(urls, t.Global.scheme()+JoinHostPort(pd.ManageHost, pd.Port))
	}

	return urls
}

func (g *Global) scheme() string {
	if g.EnableTLS {
		return "https://"
	}

	return "http://"
}

// JoinHostPort returns "host:port" as tiup writes it in ids. IPv6 hosts get brackets if
// they have none.
func JoinHostPort(host string, port int) string {
	return net.JoinHostPort(strings.Trim(host, "[]"), strconv.Itoa(port))
}

// SameAddress reports whether two "host:port" addresses are one, however spelled.
func SameAddress(a, b string) bool { return normalAddress(a) == normalAddress(b) }

// normalAddress returns the form in which "host:port" addresses are compared. An address
// without a port is compared as a host.
func normalAddress(address string) string {
	address = strings.TrimSpace(address)
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return normalHost(address)
	}

	return net.JoinHostPort(normalHost(host), port)
}

// normalHost returns the form in which hosts are compared: lower case, and IP addresses in
// canonical form.
func normalHost(host string) string {
	host = strings.ToLower(strings.Trim(host, "[]"))
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().String()
	}

	return strings.TrimSuffix(host, ".")
}
