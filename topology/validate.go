package topology

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"ebb/internal/text/validate"
)

// fieldError is an invalid value in a topology.
type fieldError struct {
	field string // the key in the file
	err   error
}

func (e *fieldError) Error() string { return e.field + ": " + e.err.Error() }

// fieldChecker keeps the error of the first invalid field.
type fieldChecker struct {
	err error
}

func (c *fieldChecker) add(field string, err error) {
	if c.err == nil && err != nil {
		c.err = &fieldError{field, err}
	}
}

// checkIfSet checks the values that are not empty.
func (c *fieldChecker) checkIfSet(field string, check func(string) error, values ...string) {
	for _, value := range values {
		if value != "" {
			c.add(field, check(value))
		}
	}
}

// Validate checks every field that can reach a host, a command line or a URL. The error names the
// first invalid field by its key in a topology file. Host, ManageHost and SSHPort are required.
// Other fields can be empty, as they are for a store that is in no topology.
//
// Parse returns only valid instances. Call Validate for an instance from any other source.
func (in *Instance) Validate() error {
	var c fieldChecker

	c.add("host", validate.Host(in.Host))
	c.add("manage_host", validate.Host(in.ManageHost))
	c.add("ssh_port", validate.Port(in.SSHPort))
	c.checkIfSet("listen_host", validateListenHost, in.ListenHost)

	for _, port := range in.Ports {
		c.add("port", validate.Port(port))
	}

	c.checkIfSet("id", validate.Address, in.ID)
	c.checkIfSet("unit", validate.Unit, in.Unit)
	c.checkIfSet("advertise_addr", validate.Address, in.StoreAddress)
	c.checkIfSet("advertise_status_addr", validate.Address, in.StatusAddress)

	if in.Role == RolePD {
		c.checkIfSet("name", validate.MemberName, in.Name)
	}

	c.checkIfSet("advertise_peer_addr", validate.URL, in.PeerURL)
	c.checkIfSet("name", validate.Text, in.Name)
	c.checkIfSet("os", validate.Text, in.OS)
	c.checkIfSet("arch", validate.Text, in.Arch)
	c.checkIfSet("deploy_dir", validate.Path, in.DeployDir)
	c.checkIfSet("log_dir", validate.Path, in.LogDir)

	for _, dir := range in.DataDirs {
		c.add("data_dir", validate.Path(dir))
	}

	for _, dir := range in.OtherDirs {
		c.add("config", dir.validate())
	}

	c.checkIfSet("config", validate.Path, in.MasterKeyFiles...)

	return c.err
}

// validateWritten checks the ports and directories of an entry before its defaults are resolved.
func (e *entry) validateWritten(ports []port, configs storeConfigs) error {
	var c fieldChecker

	for _, p := range ports {
		n, _ := e.Others[p.field].(int) // resolve reports other types
		c.add(p.field, validateOptionalPort(n))
	}

	c.checkIfSet("deploy_dir", validateWrittenDir, e.DeployDir)
	c.checkIfSet("log_dir", validateWrittenDir, e.LogDir)
	c.checkIfSet("data_dir", validateWrittenDir, strings.Split(e.DataDir, ",")...)

	tikv, tiflash := e.settings(configs)
	c.checkIfSet("config", validateWrittenDir, slices.Concat(tikv.dataPaths(RoleTiKV), tiflash.dataPaths(RoleTiFlash))...)

	return c.err
}

// validateResolved checks an entry after its defaults are resolved.
func (e *entry) validateResolved() error {
	in := e.Instance
	if !slices.ContainsFunc(components, func(c component) bool { return c.section == e.at.section }) {
		// ebb knows neither the port nor the unit of this component, and uses neither.
		in.ID, in.Unit = "", ""
	}

	return in.Validate()
}

// validateSettings checks the settings outside the lists of instances, before defaults are resolved.
func (d *document) validateSettings(root *yaml.Node) error {
	var top, global, monitored fieldChecker

	top.checkIfSet("user", validate.User, d.User)
	top.checkIfSet("tidb_version", validate.Text, d.Version)

	if top.err != nil {
		return atField(root, top.err)
	}

	if d.Topology != nil {
		return d.Topology.validateSettings(child(root, "topology"))
	}

	g, m := &d.Global, &d.Monitored

	global.checkIfSet("user", validate.User, g.User)
	global.checkIfSet("listen_host", validateListenHost, g.ListenHost)
	global.checkIfSet("deploy_dir", validateWrittenDir, g.DeployDir)
	global.checkIfSet("data_dir", validateWrittenDir, strings.Split(g.DataDir, ",")...)
	global.checkIfSet("log_dir", validateWrittenDir, g.LogDir)
	global.add("ssh_port", validateOptionalPort(g.SSHPort))

	if global.err != nil {
		return atField(child(root, "global"), global.err)
	}

	monitored.checkIfSet("deploy_dir", validateWrittenDir, m.DeployDir)
	monitored.checkIfSet("data_dir", validateWrittenDir, m.DataDir)
	monitored.checkIfSet("log_dir", validateWrittenDir, m.LogDir)
	monitored.add("node_exporter_port", validateOptionalPort(m.NodeExporterPort))
	monitored.add("blackbox_exporter_port", validateOptionalPort(m.BlackboxExporterPort))

	if monitored.err != nil {
		return atField(child(root, "monitored"), monitored.err)
	}

	return nil
}

func validateListenHost(host string) error { return validate.Host(strings.Trim(host, "[]")) }

// validateOptionalPort accepts 0, which selects the default.
func validateOptionalPort(port int) error {
	if port == 0 {
		return nil
	}

	return validate.Port(port)
}

// validateWrittenDir checks a directory as the file has it, before it is made absolute and clean.
//
// A relative directory can contain "..": tiup resolves it as text, and so does ebb. An absolute one
// can reach the store unchanged, where ".." after a symbolic link leads to another directory than
// the one that ebb would delete.
func validateWrittenDir(dir string) error {
	if err := validate.Text(dir); err != nil {
		return validate.Path(dir) // the same reason, in terms of a path
	}

	dir = strings.TrimSpace(dir)
	if path.IsAbs(dir) && slices.Contains(strings.Split(dir, "/"), "..") {
		return fmt.Errorf(`invalid path %q: contains ".."`, dir)
	}

	return nil
}

// atField adds to a *fieldError the line of the field in a mapping, in the form that locateError expects.
// An inherited field has the line of the mapping.
func atField(mapping *yaml.Node, err error) error {
	invalid, ok := errors.AsType[*fieldError](err)
	if !ok {
		return err
	}

	return fmt.Errorf("line %d: %w", cmp.Or(child(mapping, invalid.field).Line, 1), err)
}

// child returns the value of a key in a mapping, or the mapping itself if it lacks the key.
func child(mapping *yaml.Node, key string) *yaml.Node {
	if mapping.Kind == yaml.DocumentNode && len(mapping.Content) == 1 {
		mapping = mapping.Content[0]
	}

	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return mapping.Content[i+1]
		}
	}

	return mapping
}
