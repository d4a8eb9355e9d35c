// Package topology parses the inventory of a TiDB cluster: a topology.yaml, or tiup's meta.yaml. It
// applies tiup's defaults, matches instances with the stores in PD, edits the text of the file, and
// decides which directories can be deleted with an instance.
//
// The package follows the rules of tiup 1.16. It does no file I/O; see [ebb/topology/file].
package topology

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"path"
	"reflect"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"ebb/internal/lists"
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
	OS, Arch    string
	SSHPort     int     `yaml:"ssh_port"`
	EnableTLS   bool    `yaml:"enable_tls"`
	ListenHost  string  `yaml:"listen_host"`
	DeployDir   string  `yaml:"deploy_dir"`
	DataDir     string  `yaml:"data_dir"`
	LogDir      string  `yaml:"log_dir"`
	SystemdMode string  `yaml:"systemd_mode"`
	SSHType     SSHType `yaml:"ssh_type"`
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
	ID   string `json:"ID" yaml:"-"`
	Role Role   `json:"Role" yaml:"-"`
	Unit string `json:"Unit" yaml:"-"`

	// Name is the member name of a PD, and PeerURL is its advertised peer URL.
	Name    string `json:"Name"`
	PeerURL string `json:"PeerURL" yaml:"advertise_peer_addr"`

	Host       string `json:"Host"`                          // IPv6 without brackets
	ManageHost string `json:"ManageHost" yaml:"manage_host"` // for SSH
	ListenHost string `json:"ListenHost" yaml:"listen_host"`
	SSHPort    int    `json:"SSHPort" yaml:"ssh_port"`
	Port       int    `json:"Port" yaml:"-"`  // the port in ID
	Ports      []int  `json:"Ports" yaml:"-"` // all ports, in tiup's order

	// All directories are absolute and clean. OtherDirs appear only in the configuration of a store, such
	// as raft-engine.dir of TiKV; tiup does not delete them.
	DeployDir string   `json:"DeployDir" yaml:"deploy_dir"`
	LogDir    string   `json:"LogDir" yaml:"log_dir"`
	DataDirs  []string `json:"DataDirs" yaml:"-"`
	OtherDirs []string `json:"OtherDirs" yaml:"-"`

	// StoreAddress is the address of a store in PD; "" for other roles.
	StoreAddress string `json:"StoreAddress" yaml:"advertise_addr"`
	// StatusAddress is the address of the HTTP status server of TiKV, TiFlash, TiDB or TiProxy.
	StatusAddress string `json:"StatusAddress" yaml:"advertise_status_addr"`
	// KnownAs is the address of the store in PD if it differs from StoreAddress. The caller sets it.
	KnownAs string `json:"-" yaml:"-"`
	// HostLabel is the label "host" of a store.
	HostLabel string `json:"-" yaml:"-"`

	Offline        bool   `json:"Offline"` // set by tiup when a scale-in starts
	IgnoreExporter bool   `json:"IgnoreExporter" yaml:"ignore_exporter"`
	OS             string `json:"OS"`
	Arch           string `json:"Arch"`
	Line           int    `json:"Line" yaml:"-"` // first line of the entry in the file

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
	Err    error
	Advice string
}

func (e *FixableError) Error() string { return e.Err.Error() }
func (e *FixableError) Unwrap() error { return e.Err }

// Hint returns the advice.
func (e *FixableError) Hint() string { return e.Advice }

// Addresses returns "host:port" for all ports of the instance.
func (in *Instance) Addresses() []string {
	return lists.Map(in.Ports, func(port int) string { return JoinHostPort(in.Host, port) })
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

// OnlyLacks reports whether t equals before, an earlier version of the same file, except for removed
// instances and offline marks.
func (t *Topology) OnlyLacks(before *Topology) bool {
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
func (t *Topology) PDEndpoints() (urls []string) {
	for _, pd := range t.WithRole(RolePD) {
		urls = append(urls, t.Global.url(pd.ManageHost, pd.Port))
	}

	return urls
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

// component is a section of the topology.
type component struct {
	section string
	role    Role
	ports   []port // as tiup lists them; the first one is in the id
}

// port is the key of a port in an instance, and its default. A default of 0 means unused.
type port struct {
	field        string
	defaultValue int
}

// components are the sections of tiup, in the order in which it starts them.
var components = []component{
	{"pd_servers", RolePD, []port{{"client_port", 2379}, {"peer_port", 2380}}},
	{"tso_servers", "tso", []port{{"port", 3379}}},
	{"scheduling_servers", "scheduling", []port{{"port", 3379}}},
	{"resource_manager_servers", "resource-manager", []port{{"port", 3379}}},
	{"router_servers", "router", []port{{"port", 3379}}},
	{"tidb_dashboard_servers", "tidb-dashboard", []port{{"port", 12333}}},
	{"tiproxy_servers", "tiproxy", []port{{"port", 6000}, {"status_port", 3080}}},
	{"tikv_servers", RoleTiKV, []port{{"port", 20160}, {"status_port", 20180}}},
	{"pump_servers", "pump", []port{{"port", 8250}}},
	{"tidb_servers", RoleTiDB, []port{{"port", 4000}, {"status_port", 10080}}},
	{"tiflash_servers", RoleTiFlash, []port{
		{"tcp_port", 9000},
		{"flash_service_port", 3930},
		{"flash_proxy_port", 20170},
		{"flash_proxy_status_port", 20292},
		{"metrics_port", 8234},
		{"http_port", 8123},
	}},
	{"drainer_servers", "drainer", []port{{"port", 8249}}},
	{"cdc_servers", "cdc", []port{{"port", 8300}}},
	{"kvcdc_servers", "tikv-cdc", []port{{"port", 8600}}},
	{"monitoring_servers", "prometheus", []port{{"port", 9090}, {"ng_port", 0}}},
	{"grafana_servers", "grafana", []port{{"port", 3000}}},
	{"alertmanager_servers", "alertmanager", []port{{"web_port", 9093}, {"cluster_port", 9094}}},
	{"tispark_masters", "tispark-master", []port{{"port", 7077}, {"web_port", 8080}}},
	{"tispark_workers", "tispark-worker", []port{{"port", 7078}, {"web_port", 8081}}},
}

// withoutData are the components that have no data directory.
var withoutData = []Role{"tiproxy", RoleTiDB, "grafana", "tispark-master", "tispark-worker"}

// dirSettings are the settings in the configuration of a store that name directories.
var dirSettings = map[Role][]string{
	RoleTiKV: {
		"storage.data-dir", "raft-engine.dir", "raftstore.raftdb-path", "rocksdb.wal-dir", "raftdb.wal-dir",
	},
	RoleTiFlash: {
		"storage.latest.dir", "storage.main.dir", "storage.raft.dir", "storage.remote.cache.dir", "tmp_path",
	},
}

// Roles returns all components that a tiup topology can hold.
func Roles() []Role {
	return lists.Map(components, func(c component) Role { return c.role })
}

var (
	// sectionName matches the names of sections with instances, including those of DM.
	sectionName = regexp.MustCompile(`^(.+)_(servers?|masters|workers)$`)

	// misspelledSection matches typos in the names of the sections that ebb depends on. Ignoring such a
	// section would leave the directories of its instances unprotected.
	misspelledSection = regexp.MustCompile(`^(pd|tikv|tiflash).?([serv]{5,8}|ser.{3,5}|.{2,4}vers)$`)
)

// document is a topology.yaml, or a meta.yaml, which has the topology inside.
type document struct {
	Global    Global
	Monitored Monitored
	Configs   map[Role]map[string]any `yaml:"server_configs"`
	Sections  map[string]yaml.Node    `yaml:",inline"`

	User     string
	Version  string `yaml:"tidb_version"`
	Topology *document
}

// entry is an instance as written in the file, before defaults are applied.
type entry struct {
	Instance `yaml:",inline"`

	DataDir  string `yaml:"data_dir"`
	Config   map[string]any
	Imported bool           // from tidb-ansible
	Others   map[string]any `yaml:",inline"` // includes the ports
}

// Parse reads a topology.yaml or meta.yaml. name is used in messages. An invalid host, port, user,
// directory or PD member name is an error with its line; see [Instance.Validate]. Parse does not
// repeat the other checks that tiup makes at deployment.
func Parse(name string, data []byte) (*Topology, error) {
	if len(bytes.Trim(data, " \t\r\n\x00")) == 0 { // a crash can leave zeros
		return nil, fmt.Errorf("%s: the file is empty", name)
	}

	top, err := decodeDocument(data)
	if err != nil {
		return nil, locateError(name, data, err)
	}

	doc := cmp.Or(top.Topology, top)
	if !slices.ContainsFunc(slices.Collect(maps.Keys(doc.Sections)), sectionName.MatchString) {
		return nil, fmt.Errorf("%s: this is not a tiup topology: it has no section such as tikv_servers", name)
	}

	doc.setDefaults()

	t := &Topology{
		File:      name,
		Meta:      top.Topology != nil,
		Version:   top.Version,
		User:      cmp.Or(top.User, doc.Global.User),
		Global:    doc.Global,
		Monitored: doc.Monitored,
	}

	for _, c := range components {
		instances, err := doc.takeSection(c)
		if err != nil {
			return nil, locateError(name, data, err)
		}

		t.Instances = append(t.Instances, instances...)
	}

	for _, section := range slices.Sorted(maps.Keys(doc.Sections)) {
		if typo := misspelledSection.FindStringSubmatch(section); typo != nil {
			return nil, fmt.Errorf("%s: unknown section %q: did you mean %s_servers?", name, section, typo[1])
		}

		// An error in a component that is newer than ebb must not block work on the others. Only its hosts
		// and directories are used, so only they must be valid.
		if parts := sectionName.FindStringSubmatch(section); parts != nil {
			role := Role(strings.ReplaceAll(parts[1], "_", "-"))

			instances, err := doc.takeSection(component{section, role, []port{{"port", 0}}})
			if _, invalid := errors.AsType[*fieldError](err); invalid {
				return nil, locateError(name, data, err)
			}

			t.Unknown = append(t.Unknown, instances...)
		}
	}

	return t, nil
}

// decodeDocument decodes a file, and validates the settings outside the lists of instances.
func decodeDocument(data []byte) (*document, error) {
	var root yaml.Node
	if err := yaml.Unmarshal(data, &root); err != nil {
		return nil, err
	}

	var top document
	if err := root.Decode(&top); err != nil {
		return nil, err
	}

	if top.Topology != nil {
		top.Topology.Topology = nil // only a meta.yaml has a topology inside
	}

	return &top, top.validateSettings(&root)
}

// yamlLine matches the line number in a message of yaml.v3.
var yamlLine = regexp.MustCompile(`(?s)^(?:yaml: )?(?:.*?line (\d+): )?`)

// yamlMessageReplacer replaces the Go types in messages of yaml.v3.
var yamlMessageReplacer = strings.NewReplacer(
	"cannot unmarshal !!seq", "unexpected list",
	"cannot unmarshal !!map", "unexpected mapping",
	"cannot unmarshal !!", "unexpected ",
	" into string", ", want a string",
	" into int", ", want a number",
	" into bool", ", want true or false",
	" into []yaml.Node", ", want a list of instances",
	" into topology.entry", ", want an instance",
	" into topology.document", ", want a topology",
)

// locateError rewrites the first error in a yaml.v3 message as "file:line: text".
func locateError(name string, data []byte, err error) error {
	place := yamlLine.FindStringSubmatch(err.Error())
	text, _, _ := strings.Cut(strings.TrimPrefix(err.Error(), place[0]), "\n")

	// For a syntax error, yaml.v3 reports the line of the enclosing block. Search for the first line that
	// makes the text invalid.
	lines := bytes.SplitAfter(data, []byte("\n"))
	invalid := func(last int) bool {
		return yaml.Unmarshal(bytes.Join(lines[:last+1], nil), new(yaml.Node)) != nil
	}

	if last := len(lines) - 1; invalid(last) {
		place[1] = strconv.Itoa(1 + sort.Search(last, invalid))
	}

	return fmt.Errorf("%s:%s: %s", name, place[1], yamlMessageReplacer.Replace(text))
}

// takeSection removes a section from the document. After an invalid value it returns only an error
// that wraps a *fieldError. With any other error it also returns the instances that have a host.
func (d *document) takeSection(c component) (found []Instance, err error) {
	list := d.Sections[c.section]
	delete(d.Sections, c.section)

	var items []yaml.Node
	err = list.Decode(&items)

	for i, item := range items {
		var e entry
		err = errors.Join(err, item.Decode(&e))

		if e.Host == "" {
			err = errors.Join(err, fmt.Errorf("line %d: host is missing", item.Line))
			continue
		}

		e.Role, e.Line = c.role, item.Line
		e.at = position{c.section, i, list.Style == yaml.FlowStyle}

		if err := e.validateWritten(c.ports, d.Configs[c.role]); err != nil {
			return nil, atField(&item, err)
		}

		err = errors.Join(err, e.resolve(&d.Global, c.ports))
		e.resolveDirs(&d.Global, d.Configs[c.role])

		if err := e.validateResolved(); err != nil {
			return nil, atField(&item, err)
		}

		found = append(found, e.Instance)
	}

	return found, err
}

func (d *document) setDefaults() {
	g, m := &d.Global, &d.Monitored

	g.User = cmp.Or(g.User, "tidb")
	g.SSHPort = cmp.Or(g.SSHPort, 22)
	g.DeployDir = cmp.Or(g.DeployDir, "deploy")
	g.DataDir = cmp.Or(g.DataDir, "data")

	m.NodeExporterPort = cmp.Or(m.NodeExporterPort, 9100)
	m.BlackboxExporterPort = cmp.Or(m.BlackboxExporterPort, 9115)

	leaf := fmt.Sprintf("monitor-%d", m.NodeExporterPort)
	deploy := cmp.Or(m.DeployDir, path.Join(g.DeployDir, leaf))

	// tiup joins the two paths before it makes them absolute, so a relative deploy_dir appears twice in
	// the log path. The logs really are in that directory.
	log := cmp.Or(m.LogDir, "log")
	if !strings.HasPrefix(log, deploy) {
		log = resolvePath(deploy, log)
	}

	m.DeployDir = g.inHome(deploy)
	m.DataDir = resolvePath(m.DeployDir, cmp.Or(m.DataDir, path.Join(g.DataDir, leaf)))
	m.LogDir = resolvePath(m.DeployDir, log)
}

// resolve fills in the hosts, ports and names of an instance.
func (e *entry) resolve(g *Global, ports []port) (err error) {
	e.Host = strings.Trim(e.Host, "[]")
	e.ManageHost = strings.Trim(cmp.Or(e.ManageHost, e.Host), "[]")
	e.SSHPort = cmp.Or(e.SSHPort, g.SSHPort)
	e.OS = cmp.Or(e.OS, g.OS, "linux")
	e.Arch = cmp.Or(e.Arch, g.Arch)

	e.ListenHost = cmp.Or(e.ListenHost, g.ListenHost, "0.0.0.0")
	if e.ListenHost == "0.0.0.0" && strings.Contains(e.Host, ":") {
		e.ListenHost = "::"
	}

	for _, p := range ports {
		n, isNumber := e.Others[p.field].(int)
		if !isNumber && e.Others[p.field] != nil {
			err = fmt.Errorf("line %d: %s is not a number", e.Line, p.field)
		}

		n = cmp.Or(n, p.defaultValue)
		if n != 0 {
			e.Ports = append(e.Ports, n)
		}

		if strings.HasSuffix(p.field, "status_port") {
			e.StatusAddress = cmp.Or(e.StatusAddress, JoinHostPort(e.Host, n))
		}
	}

	e.Port = cmp.Or(e.Ports...)
	e.ID = JoinHostPort(e.Host, e.Port)
	e.Unit = fmt.Sprintf("%s-%d.service", e.Role, e.Port)

	switch e.Role {
	case RoleTiKV:
		e.StoreAddress = cmp.Or(e.StoreAddress, e.ID)
		e.HostLabel, _ = flatten(e.Config)["server.labels.host"].(string)
	case RoleTiFlash:
		e.StoreAddress = JoinHostPort(e.Host, e.Ports[1])
		e.HostLabel, _ = flatten(e.Others)["learner_config.server.labels.host"].(string)
	case RolePD:
		e.Name = cmp.Or(e.Name, fmt.Sprintf("pd-%s-%d", e.Host, e.Port))
		e.PeerURL = cmp.Or(e.PeerURL, g.url(e.Host, e.Ports[1]))

		fallthrough
	default:
		e.StoreAddress = ""
	}

	return err
}

// resolveDirs applies tiup's rules for paths (spec/spec.go setCustomDefaults, spec/parse_topology.go
// expandRelativePath). Relative data and log directories are inside deploy_dir. config is the entry of the
// role in server_configs.
func (e *entry) resolveDirs(g *Global, config map[string]any) {
	leaf := fmt.Sprintf("%s-%d", e.Role, e.Port)

	// An imported instance has its own directory even below a relative global one.
	global := func(dir string) string {
		if dir != "" && e.Imported || path.IsAbs(dir) {
			return path.Join(dir, leaf)
		}

		return dir
	}

	e.DeployDir = g.inHome(cmp.Or(e.DeployDir, path.Join(g.DeployDir, leaf)))
	e.LogDir = resolvePath(e.DeployDir, cmp.Or(e.LogDir, global(g.LogDir), "log"))

	if slices.Contains(withoutData, e.Role) {
		return
	}

	// tiup uses these settings of TiFlash in place of data_dir only if the instance has them as
	// dotted keys. TiFlash reads the other forms as well.
	var configured []string
	if e.Role == RoleTiFlash {
		e.DataDirs = dirsIn(e.Config, "storage.latest.dir", "storage.main.dir")
		configured = dirsIn(e.Others, "tmp_path")
	}

	if e.DataDirs == nil {
		for dir := range strings.SplitSeq(cmp.Or(e.DataDir, global(g.DataDir)), ",") {
			e.DataDirs = append(e.DataDirs, resolvePath(e.DeployDir, strings.TrimSpace(dir)))
		}
	}

	for _, dir := range append(configured, dirsIn(flatten(config, e.Config), dirSettings[e.Role]...)...) {
		if !slices.ContainsFunc(e.directories(), func(own Directory) bool { return isWithin(dir, own.Path) }) {
			e.OtherDirs = append(e.OtherDirs, dir)
		}
	}
}

// dirsIn returns the distinct absolute directories in the named settings.
func dirsIn(settings map[string]any, names ...string) (dirs []string) {
	for _, dir := range stringsIn(settings, names...) {
		if path.IsAbs(dir) {
			dirs = lists.AppendNew(dirs, path.Clean(dir))
		}
	}

	return dirs
}

// stringsIn returns the strings in the named settings. Each setting is a string or a list.
func stringsIn(settings map[string]any, names ...string) (texts []string) {
	for _, name := range names {
		list, _ := settings[name].([]any)

		for _, item := range append(list, settings[name]) {
			if text, ok := item.(string); ok {
				texts = append(texts, text)
			}
		}
	}

	return texts
}

// inHome resolves dir relative to /home/<user>. tiup does so regardless of the user's real home.
func (g *Global) inHome(dir string) string { return resolvePath("/home/"+g.User, dir) }

// resolvePath resolves dir relative to base.
func resolvePath(base, dir string) string {
	if path.IsAbs(dir) {
		return path.Clean(dir)
	}

	return path.Join(base, dir)
}

// flatten merges configurations into one map with dotted keys. Later ones win. To tiup,
// dotted keys and nested mappings are the same.
func flatten(configs ...map[string]any) map[string]any {
	flat := make(map[string]any)

	for _, config := range configs {
		for _, key := range slices.Sorted(maps.Keys(config)) {
			flat[key] = config[key]

			nested, _ := config[key].(map[string]any)
			for name, value := range flatten(nested) {
				flat[key+"."+name] = value
			}
		}
	}

	return flat
}
