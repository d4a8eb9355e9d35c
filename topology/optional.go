package topology

import (
	"maps"
	"slices"

	"gopkg.in/yaml.v3"

	"ebb/internal/text/validate"
)

// needsField reports whether ebb depends on a field of an instance: to name the instance, to act on it, or to
// protect its directories. All other fields are options, which must not keep ebb from opening a cluster. For
// example, tiup disables ng-monitoring with "ng_port: -1".
func (c component) needsField(field string) bool {
	isManaged := c.role.IsStore() || c.role == RolePD

	switch field {
	case "host", "manage_host", "deploy_dir", "log_dir", "imported", "ignore_exporter":
		return true
	case "data_dir":
		return !slices.Contains(withoutData, c.role)
	case "ssh_port":
		return isManaged || c.role == "prometheus"
	case "listen_host", "offline", "config":
		return c.role.IsStore()
	case "advertise_addr", "advertise_status_addr":
		return c.role == RoleTiKV
	case "learner_config":
		return c.role == RoleTiFlash
	case "name", "advertise_peer_addr":
		return c.role == RolePD
	case c.ports[0].field: // the port in the ID
		return slices.Contains(Roles(), c.role)
	}

	return isManaged && slices.ContainsFunc(c.ports, func(p port) bool { return p.field == field })
}

// dropInvalidOptions returns an item of a section without the invalid fields that ebb does not need.
func (d *document) dropInvalidOptions(c component, at position, item *yaml.Node) *yaml.Node {
	var fields map[string]yaml.Node // includes merged fields
	if item.Decode(&fields) != nil {
		return item
	}

	selectFields := func(keys ...string) *yaml.Node {
		mapping := &yaml.Node{Kind: yaml.MappingNode, Line: item.Line}
		for _, key := range keys {
			mapping.Content = append(mapping.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, new(fields[key]))
		}

		return mapping
	}

	isInvalidOption := func(key string) bool {
		if c.needsField(key) {
			return false
		}

		_, err := d.parseInstance(c, at, selectFields("host", key))

		return err != nil
	}

	return selectFields(slices.DeleteFunc(slices.Sorted(maps.Keys(fields)), isInvalidOption)...)
}

// storeConfigs contains the entries of server_configs for TiKV, TiFlash and the proxy of TiFlash.
type storeConfigs map[Role]map[string]any

// UnmarshalYAML implements [yaml.Unmarshaler]. It does not read the entries of other components.
func (s *storeConfigs) UnmarshalYAML(node *yaml.Node) error {
	var entries map[string]yaml.Node
	if err := node.Decode(&entries); err != nil {
		return err
	}

	*s = storeConfigs{}

	for _, name := range []Role{RoleTiKV, RoleTiFlash, "tiflash-learner"} {
		var config map[string]any

		written := entries[string(name)]
		if err := written.Decode(&config); err != nil {
			return err
		}

		(*s)[name] = config
	}

	return nil
}

// DisplayText is a setting that ebb only displays. It is empty unless the file has printable text.
type DisplayText string

// UnmarshalYAML implements [yaml.Unmarshaler]. It never fails.
func (t *DisplayText) UnmarshalYAML(node *yaml.Node) error {
	if validate.Text(node.Value) == nil {
		*t = DisplayText(node.Value)
	}

	return nil
}
