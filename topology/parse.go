package topology

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"sort"
	"strings"

	"gopkg.in/yaml.v3"
)

// component is a section of the topology.
type component struct {
	section string
	role    Role
	data    bool   // has data directories
	ports   []port // as tiup lists them; the first one is in the id
}

// port is a port field of an instance and its default. 0 means that the port is not used
// by default.
type port struct {
	field string
	value int
}

// components are the sections of tiup, in the order in which it starts them.
var components = []component{
	{"pd_servers", RolePD, true, []port{{"client_port", 2379}, {"peer_port", 2380}}},
	{"tso_servers", "tso", true, []port{{"port", 3379}}},
	{"scheduling_servers", "scheduling", true, []port{{"port", 3379}}},
	{"resource_manager_servers", "resource-manager", true, []port{{"port", 3379}}},
	{"router_servers", "router", true, []port{{"port", 3379}}},
	{"tidb_dashboard_servers", "tidb-dashboard", true, []port{{"port", 12333}}},
	{"tiproxy_servers", "tiproxy", false, []port{{"port", 6000}, {"status_port", 3080}}},
	{"tikv_servers", RoleTiKV, true, []port{{"port", 20160}, {"status_port", 20180}}},
	{"pump_servers", "pump", true, []port{{"port", 8250}}},
	{"tidb_servers", RoleTiDB, false, []port{{"port", 4000}, {"status_port", 10080}}},
	{"tiflash_servers", RoleTiFlash, true, []port{
		{"tcp_port", 9000}, {"flash_service_port", 3930}, {"flash_proxy_port", 20170},
		{"flash_proxy_status_port", 20292}, {"metrics_port", 8234}, {"http_port", 8123},
	}},
	{"drainer_servers", "drainer", true, []port{{"port", 8249}}},
	{"cdc_servers", "cdc", true, []port{{"port", 8300}}},
	{"kvcdc_servers", "tikv-cdc", true, []port{{"port", 8600}}},
	{"monitoring_servers", "prometheus", true, []port{{"port", 9090}, {"ng_port", 0}}},
	{"grafana_servers", "grafana", false, []port{{"port", 3000}}},
	{"alertmanager_servers", "alertmanager", true, []port{{"web_port", 9093}, {"cluster_port", 9094}}},
	{"tispark_masters", "tispark-master", false, []port{{"port", 7077}, {"web_port", 8080}}},
	{"tispark_workers", "tispark-worker", false, []port{{"port", 7078}, {"web_port", 8081}}},
}

// Roles are all components that a tiup topology can hold.
func Roles() []Role {
	roles := make([]Role, len(components))
	for i := range components {
		roles[i] = components[i].role
	}

	return roles
}

// sectionName matches the names of sections with instances, including those of DM.
var sectionName = regexp.MustCompile(`^(.+)_(servers?|masters|workers)$`)

// document is a topology.yaml, and the part "topology" of a meta.yaml.
type document struct {
	Global    Global                    `yaml:"global"`
	Monitored Monitored                 `yaml:"monitored"`
	Configs   map[string]map[string]any `yaml:"server_configs"`
	Sections  map[string]yaml.Node      `yaml:",inline"`
}

// metaFile is the top of a meta.yaml.
type metaFile struct {
	User     string    `yaml:"user"`
	Version  string    `yaml:"tidb_version"`
	Topology *document `yaml:"topology"`
}

// entry is an instance as it is written.
type entry struct {
	Host            string         `yaml:"host"`
	ManageHost      string         `yaml:"manage_host"`
	ListenHost      string         `yaml:"listen_host"`
	SSHPort         int            `yaml:"ssh_port"`
	Name            string         `yaml:"name"`
	AdvertiseAddr   string         `yaml:"advertise_addr"`
	AdvertiseStatus string         `yaml:"advertise_status_addr"`
	DeployDir       string         `yaml:"deploy_dir"`
	DataDir         string         `yaml:"data_dir"`
	LogDir          string         `yaml:"log_dir"`
	TmpPath         string         `yaml:"tmp_path"`
	Config          map[string]any `yaml:"config"`
	Offline         bool           `yaml:"offline"`
	Imported        bool           `yaml:"imported"` // came from tidb-ansible
	IgnoreExporter  bool           `yaml:"ignore_exporter"`
	OS              string         `yaml:"os"`
	Arch            string         `yaml:"arch"`
	Others          map[string]any `yaml:",inline"` // ports among them
}

// Parse reads a topology.yaml or meta.yaml. name is used in messages. Parse does not
// repeat the checks that tiup makes at deployment.
func Parse(name string, data []byte) (*Topology, error) {
	if len(bytes.Trim(data, " \t\r\n\x00")) == 0 { // a crash can leave zeros
		return nil, fmt.Errorf("%s: the file is empty", name)
	}

	var meta metaFile
	if err := yaml.Unmarshal(data, &meta); err != nil {
		return nil, located(name, data, err)
	}

	doc := meta.Topology
	if doc == nil {
		doc, meta.User = new(document), ""
		if err := yaml.Unmarshal(data, doc); err != nil {
			return nil, located(name, data, err)
		}
	}

	if err := doc.checkSections(); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}

	doc.setDefaults()

	t := &Topology{
		File:      name,
		Meta:      meta.Topology != nil,
		Version:   meta.Version,
		User:      cmp.Or(meta.User, doc.Global.User),
		Global:    doc.Global,
		Monitored: doc.Monitored,
	}

	var mistakes yaml.TypeError
	for i := range components {
		instances, wrong := doc.takeSection(&components[i])
		t.Instances = append(t.Instances, instances...)
		mistakes.Errors = append(mistakes.Errors, wrong...)
	}

	if len(mistakes.Errors) > 0 {
		return nil, located(name, data, &mistakes)
	}

	t.Unknown = doc.takeUnknownSections()

	return t, nil
}

// checkSections refuses a file without sections of instances, and a slip in the name of a section
// that ebb needs.
func (d *document) checkSections() error {
	sections := slices.Sorted(maps.Keys(d.Sections))
	for _, section := range sections {
		for _, want := range []string{"pd_servers", "tikv_servers", "tiflash_servers"} {
			if editDistance(section, want) == 1 {
				return fmt.Errorf("unknown section %q: did you mean %s?", section, want)
			}
		}
	}

	if !slices.ContainsFunc(sections, sectionName.MatchString) {
		return errors.New("this is not a tiup topology: it has no section such as tikv_servers")
	}

	return nil
}

// takeUnknownSections reads components that are newer than ebb. A mistake in them must not block
// work on the others.
func (d *document) takeUnknownSections() (found []Instance) {
	for _, section := range slices.Sorted(maps.Keys(d.Sections)) {
		parts := sectionName.FindStringSubmatch(section)
		if parts == nil {
			continue
		}

		role := Role(strings.ReplaceAll(parts[1], "_", "-"))
		instances, _ := d.takeSection(&component{section, role, true, []port{{"port", 0}}})
		found = append(found, instances...)
	}

	return found
}

// yamlPlace matches the beginning of a message of yaml.v3.
var yamlPlace = regexp.MustCompile(`^(?:yaml: )?(?:line (\d+): )?`)

// plainWords replaces the Go types in messages of yaml.v3.
var plainWords = strings.NewReplacer(
	"cannot unmarshal !!seq", "unexpected list", "cannot unmarshal !!map", "unexpected mapping",
	"cannot unmarshal !!", "unexpected ",
	" into string", ", want a string", " into int", ", want a number", " into bool", ", want true or false",
	" into []yaml.Node", ", want a list of instances", " into topology.entry", ", want an instance",
	" into topology.metaFile", ", want a topology")

// located adds file and line to each mistake that yaml.v3 has found.
func located(name string, data []byte, err error) error {
	var mistakes *yaml.TypeError
	if !errors.As(err, &mistakes) {
		// yaml.v3 reports the line of the surrounding block. The mistake is on the first
		// line that makes the text invalid.
		lines := bytes.SplitAfter(data, []byte("\n"))
		bad := 1 + sort.Search(len(lines)-1, func(i int) bool {
			return yaml.Unmarshal(bytes.Join(lines[:i+1], nil), new(yaml.Node)) != nil
		})

		return fmt.Errorf("%s:%d: %s", name, bad, yamlPlace.ReplaceAllString(err.Error(), ""))
	}

	var errs []error
	for _, m := range mistakes.Errors {
		begin := yamlPlace.FindStringSubmatch(m)
		errs = append(errs, fmt.Errorf("%s:%s: %s", name, begin[1], plainWords.Replace(m[len(begin[0]):])))
	}

	return errors.Join(errs...)
}

// takeSection reads a section and removes it from the document. It returns the mistakes in it in
// the words of yaml.v3.
func (d *document) takeSection(c *component) (found []Instance, mistakes []string) {
	list := d.Sections[c.section]
	delete(d.Sections, c.section)

	var items []yaml.Node
	if !list.IsZero() {
		mistakes = mistakesOf(list.Decode(&items))
	}

	for i := range items {
		e, wrong := c.decode(&items[i])
		mistakes = append(mistakes, wrong...)

		if e.Host == "" {
			continue
		}

		in := d.resolve(c, e)
		in.Line, in.node = items[i].Line, &items[i]
		in.list, in.section, in.index = &list, c.section, i
		found = append(found, in)
	}

	return found, mistakes
}

// decode reads one instance of the component.
func (c *component) decode(item *yaml.Node) (e *entry, mistakes []string) {
	e = new(entry)
	mistakes = mistakesOf(item.Decode(e))
	if len(mistakes) == 0 && e.Host == "" {
		return e, []string{fmt.Sprintf("line %d: host is missing", item.Line)}
	}

	for _, p := range c.ports {
		value := e.Others[p.field]
		if _, isNumber := value.(int); value != nil && !isNumber {
			mistakes = append(mistakes, fmt.Sprintf("line %d: %s is not a number", item.Line, p.field))
		}
	}

	return e, mistakes
}

func mistakesOf(err error) []string {
	if several, ok := errors.AsType[*yaml.TypeError](err); ok {
		return several.Errors
	}

	if err != nil {
		return []string{err.Error()}
	}

	return nil
}

func (d *document) setDefaults() {
	g, m := &d.Global, &d.Monitored
	g.User = cmp.Or(g.User, "tidb")
	g.SSHPort = cmp.Or(g.SSHPort, 22)
	g.DeployDir, g.DataDir = cmp.Or(g.DeployDir, "deploy"), cmp.Or(g.DataDir, "data")
	g.OS = cmp.Or(g.OS, "linux")
	m.NodeExporterPort = cmp.Or(m.NodeExporterPort, 9100)
	m.BlackboxExporterPort = cmp.Or(m.BlackboxExporterPort, 9115)
	leaf := fmt.Sprintf("monitor-%d", m.NodeExporterPort)
	deploy, log := cmp.Or(m.DeployDir, path.Join(g.DeployDir, leaf)), cmp.Or(m.LogDir, "log")
	if !path.IsAbs(log) && !strings.HasPrefix(log, deploy) {
		// tiup joins the two paths before it makes them absolute, so that a relative
		// deploy_dir is in the path of the log twice. The log is really there.
		log = path.Join(deploy, log)
	}

	m.DeployDir = inHome(g, deploy)
	m.DataDir = inside(m.DeployDir, cmp.Or(m.DataDir, path.Join(g.DataDir, leaf)))
	m.LogDir = inside(m.DeployDir, log)
}

// resolve fills in the defaults of an instance.
func (d *document) resolve(c *component, e *entry) Instance {
	g := &d.Global
	host := strings.Trim(e.Host, "[]")

	in := Instance{
		ID:             host,
		Role:           c.role,
		Host:           host,
		ManageHost:     strings.Trim(cmp.Or(e.ManageHost, host), "[]"),
		ListenHost:     cmp.Or(e.ListenHost, g.ListenHost, "0.0.0.0"),
		SSHPort:        cmp.Or(e.SSHPort, g.SSHPort),
		Offline:        e.Offline,
		IgnoreExporter: e.IgnoreExporter,
		OS:             cmp.Or(e.OS, g.OS),
		Arch:           cmp.Or(e.Arch, g.Arch),
	}

	if ip, err := netip.ParseAddr(host); err == nil && ip.Is6() && in.ListenHost == "0.0.0.0" {
		in.ListenHost = "::"
	}

	for _, p := range c.ports {
		n, _ := e.Others[p.field].(int)
		if n = cmp.Or(n, p.value); n == 0 {
			continue
		}

		in.Ports = append(in.Ports, n)
		switch p.field {
		case "status_port", "flash_proxy_status_port":
			in.StatusAddress = cmp.Or(e.AdvertiseStatus, JoinHostPort(host, n))
		case "flash_service_port":
			in.StoreAddress = JoinHostPort(host, n)
		}
	}

	if len(in.Ports) > 0 {
		in.Port = in.Ports[0]
		in.ID = JoinHostPort(host, in.Port)
	}

	in.Unit = fmt.Sprintf("%s-%d.service", c.role, in.Port)

	switch c.role {
	case RolePD:
		in.Name = cmp.Or(e.Name, fmt.Sprintf("pd-%s-%d", host, in.Port))
		advertised, _ := e.Others["advertise_peer_addr"].(string)
		in.PeerURL = cmp.Or(advertised, d.Global.scheme()+JoinHostPort(host, in.Ports[1]))
	case RoleTiKV:
		in.StoreAddress = cmp.Or(e.AdvertiseAddr, in.ID)
		in.HostLabel, _ = flatten(e.Config)["server.labels.host"].(string)
	case RoleTiFlash:
		learner, _ := e.Others["learner_config"].(map[string]any)
		in.HostLabel, _ = flatten(learner)["server.labels.host"].(string)
	}

	d.resolveDirs(c, e, &in)

	return in
}

// resolveDirs applies tiup's rules for paths (spec/spec.go setCustomDefaults,
// spec/parse_topology.go expandRelativePath). A relative deploy_dir is in /home/<user>,
// whatever the home directory is. Relative data and log directories are in the deploy_dir.
func (d *document) resolveDirs(c *component, e *entry, in *Instance) {
	g := &d.Global
	leaf := fmt.Sprintf("%s-%d", c.role, in.Port)

	// An instance imported from tidb-ansible has its own directory even below a relative
	// global one.
	global := func(dir string) string {
		if dir != "" && (e.Imported || path.IsAbs(dir)) {
			return path.Join(dir, leaf)
		}

		return dir
	}

	in.DeployDir = inHome(g, cmp.Or(e.DeployDir, path.Join(g.DeployDir, leaf)))
	in.LogDir = inside(in.DeployDir, cmp.Or(e.LogDir, global(g.LogDir), "log"))

	if c.data {
		for dir := range strings.SplitSeq(cmp.Or(e.DataDir, global(g.DataDir)), ",") {
			in.DataDirs = append(in.DataDirs, inside(in.DeployDir, strings.TrimSpace(dir)))
		}
	}

	if c.role == RoleTiFlash {
		// tiup uses these in place of data_dir only if the instance has them as dotted
		// keys. TiFlash reads the other forms as well.
		if dirs := dirsIn(e.Config, "storage.latest.dir", "storage.main.dir"); len(dirs) > 0 {
			in.DataDirs = dirs
		}
	}

	own := append([]string{in.DeployDir, in.LogDir}, in.DataDirs...)
	for _, dir := range d.configuredDirs(c.role, e) {
		if !slices.ContainsFunc(own, func(base string) bool { return within(dir, base) }) {
			in.OtherDirs = append(in.OtherDirs, dir)
		}
	}
}

// configuredDirs returns the directories in the configuration of a store.
func (d *document) configuredDirs(role Role, e *entry) []string {
	settings := flatten(d.Configs[string(role)], e.Config)

	switch role {
	case RoleTiKV:
		return dirsIn(settings,
			"storage.data-dir", "raft-engine.dir", "raftstore.raftdb-path", "rocksdb.wal-dir", "raftdb.wal-dir")
	case RoleTiFlash:
		const ofEntry = "tmp_path of the instance" // the name of no setting
		settings[ofEntry] = e.TmpPath
		return dirsIn(settings, ofEntry,
			"storage.latest.dir", "storage.main.dir", "storage.raft.dir", "storage.remote.cache.dir", "tmp_path")
	}

	return nil
}

// dirsIn returns the absolute directories that the named settings hold, each once.
func dirsIn(settings map[string]any, names ...string) (dirs []string) {
	for _, name := range names {
		for _, dir := range pathsOf(settings[name]) {
			if dir = path.Clean(dir); path.IsAbs(dir) && !slices.Contains(dirs, dir) {
				dirs = append(dirs, dir)
			}
		}
	}

	return dirs
}

// inHome resolves a directory relative to the home of the deploy user.
func inHome(g *Global, dir string) string { return inside(path.Join("/home", g.User), dir) }

// inside resolves dir relative to base.
func inside(base, dir string) string {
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
			nested, ok := config[key].(map[string]any)
			if !ok {
				flat[key] = config[key]
			}

			for name, v := range flatten(nested) {
				flat[key+"."+name] = v
			}
		}
	}

	return flat
}

// pathsOf reads a setting that holds a directory or a list of them.
func pathsOf(setting any) []string {
	list, ok := setting.([]any)
	if !ok {
		list = []any{setting}
	}

	var dirs []string
	for _, item := range list {
		if dir, ok := item.(string); ok && dir != "" {
			dirs = append(dirs, dir)
		}
	}

	return dirs
}
