package topology

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"ebb/internal/x/lists"
)

// component is a section of the topology.
type component struct {
	section string
	role    Role
	ports   []port // as tiup lists them; the first one is in the id
}

// listenPorts returns the ports that every version of the component opens. The tcp_port of TiFlash only names
// the instance: like http_port, it is closed since 7.1 (tiup 1.16, spec/tiflash.go), so any program can have it.
func (c component) listenPorts() []port {
	if c.role == RoleTiFlash {
		return c.ports[1:]
	}

	return c.ports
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
	{"tikv_worker_servers", "tikv-worker", []port{{"port", 19000}}},
	{"pump_servers", "pump", []port{{"port", 8250}}},
	{"tidb_servers", RoleTiDB, []port{{"port", 4000}, {"status_port", 10080}}},
	{"tiflash_servers", RoleTiFlash, []port{
		{"tcp_port", 9000},
		{"flash_service_port", 3930},
		{"flash_proxy_port", 20170},
		{"flash_proxy_status_port", 20292},
		{"metrics_port", 8234},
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
	Configs   storeConfigs         `yaml:"server_configs"`
	Sections  map[string]yaml.Node `yaml:",inline"`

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
// directory or PD member name is an error with its line; see [Instance.Validate]. An invalid value that
// ebb does not need is ignored. Parse does not repeat the other checks that tiup makes at deployment.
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
		at := position{c.section, i, list.Style == yaml.FlowStyle}

		in, itemErr := d.parseInstance(c, at, &item)
		if itemErr != nil {
			in, itemErr = d.parseInstance(c, at, d.dropInvalidOptions(c, at, &item))
		}

		if _, invalid := errors.AsType[*fieldError](itemErr); invalid {
			return nil, itemErr
		}

		err = errors.Join(err, itemErr)

		if in != nil {
			found = append(found, *in)
		}
	}

	return found, err
}

// parseInstance parses one item of a section. After a value of the wrong type, it returns both the instance and
// an error.
func (d *document) parseInstance(c component, at position, item *yaml.Node) (*Instance, error) {
	var e entry

	err := item.Decode(&e)
	if e.Host == "" {
		return nil, errors.Join(err, fmt.Errorf("line %d: host is missing", item.Line))
	}

	e.Role, e.Line, e.at = c.role, item.Line, at

	if err := e.validateWritten(c.ports, d.Configs); err != nil {
		return nil, atField(item, err)
	}

	err = errors.Join(err, e.resolve(&d.Global, c))
	e.resolveDirs(&d.Global, d.Configs)

	if err := e.validateResolved(); err != nil {
		return nil, atField(item, err)
	}

	return &e.Instance, err
}
