package pd

import (
	"bytes"
	"maps"
	"os"
	"strings"
	"time"

	"github.com/BurntSushi/toml"
)

const (
	// tickInterval and electionInterval pace etcd's Raft. PD's defaults, 500 ms
	// and 3 s, make a dead leader cost up to nine seconds; these are safe on
	// loopback, where no packet is ever late, yet leave room for a busy CI
	// machine to stall for a second without an election.
	tickInterval     = 100 * time.Millisecond
	electionInterval = 2 * time.Second
)

// flags returns the settings of a member that tiup gives to pd-server on its command line.
func (c *Cluster) flags(e endpoint) map[string]any {
	var initial []string
	for _, other := range c.endpoints {
		initial = append(initial, other.name+"="+other.peerURL)
	}

	return map[string]any{
		"name":                  e.name,
		"data-dir":              e.dataDir,
		"client-urls":           e.clientURL,
		"advertise-client-urls": e.clientURL,
		"peer-urls":             e.peerURL,
		"advertise-peer-urls":   e.peerURL,
		"initial-cluster":       strings.Join(initial, ","),
	}
}

// settings returns all settings of a member under their dotted keys.
func (c *Cluster) settings(e endpoint) map[string]any {
	settings := map[string]any{
		"tick-interval":     tickInterval.String(),
		"election-interval": electionInterval.String(),
		"log.file.filename": e.logFile,
		// A released pd-server would otherwise start TiDB Dashboard and look
		// for the other components of the cluster.
		"pd-server.dashboard-address": "none",
	}

	if len(c.endpoints) == 1 {
		// PD gives its leadership up when it cannot renew the lease in time, 3 s by
		// default. On a busy machine that happens, and there is no other member to lead.
		settings["lease"] = 60
	}

	if files := c.cfg.TLS; files != nil {
		settings["security.cacert-path"] = files.CA
		settings["security.cert-path"] = files.Cert
		settings["security.key-path"] = files.Key
	}

	maps.Copy(settings, c.flags(e))
	maps.Copy(settings, e.bootstrap)
	maps.Copy(settings, c.cfg.Settings)
	maps.DeleteFunc(settings, func(_ string, value any) bool { return value == "" })

	return settings
}

// writeConfigFile writes the configuration file of a member.
func (c *Cluster) writeConfigFile(e endpoint) error {
	tree := map[string]any{}
	for key, value := range c.settings(e) {
		setDotted(tree, key, value)
	}

	var text bytes.Buffer
	if err := toml.NewEncoder(&text).Encode(tree); err != nil {
		return err
	}

	return os.WriteFile(e.configFile, text.Bytes(), 0o644)
}

// setDotted stores a value in the nested tables that its key names.
func setDotted(tree map[string]any, key string, value any) {
	name, rest, nested := strings.Cut(key, ".")
	if !nested {
		tree[key] = value
		return
	}

	table, ok := tree[name].(map[string]any)
	if !ok {
		table = map[string]any{}
		tree[name] = table
	}

	setDotted(table, rest, value)
}
