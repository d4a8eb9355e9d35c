// Package layout determines the addresses and directories of a playground from a tiup topology, which is
// either generated from a Shape or adopted from the user.
//
// It does not use ebb's topology package, so that tests can compare the two parsers.
package layout

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"ebb/playground/store"
)

// The ports on every host. Except for SSHPort, they are tiup's defaults.
const (
	TiKVPort             = 20160
	tikvStatusPort       = 20180
	TiFlashTCPPort       = 9000
	NodeExporterPort     = 9100
	BlackboxExporterPort = 9115

	// SSHPort is not 22, because all loopback addresses lead to this machine, and a command that stops
	// services must not log in to its real SSH server.
	SSHPort = 20022
)

// User is the SSH user name. All processes actually run as the user who started the playground.
const User = "tidb"

// Layout is the cluster that a topology describes.
type Layout struct {
	PDHosts []string
	// PDSettings contains PD's replication settings, by dotted key.
	PDSettings   map[string]any
	Replicas     int
	Stores       []store.Spec // TiKV first
	TLS          bool
	MonitoredDir string // of the exporters, at one path on all hosts
}

// topologyFile contains the parts of a topology that the playground runs. Other components are ignored.
type topologyFile struct {
	Global struct {
		TLS       bool   `yaml:"enable_tls"`
		DeployDir string `yaml:"deploy_dir"`
		DataDir   string `yaml:"data_dir"`
		LogDir    string `yaml:"log_dir"`
	} `yaml:"global"`
	ServerConfigs struct {
		PD config `yaml:"pd"`
	} `yaml:"server_configs"`
	PD      []server `yaml:"pd_servers"`
	TiKV    []server `yaml:"tikv_servers"`
	TiFlash []server `yaml:"tiflash_servers"`
}

type server struct {
	Host          string `yaml:"host"`
	Port          int    `yaml:"port"`
	StatusPort    int    `yaml:"status_port"`
	ClientPort    int    `yaml:"client_port,omitempty"`
	TCPPort       int    `yaml:"tcp_port,omitempty"`
	DeployDir     string `yaml:"deploy_dir"`
	DataDir       string `yaml:"data_dir"`
	LogDir        string `yaml:"log_dir,omitempty"`
	Config        config `yaml:"config"`
	LearnerConfig config `yaml:"learner_config,omitempty"`
}

// Read parses a topology. It returns an error if the playground cannot run it.
func Read(text []byte) (*Layout, error) {
	var f topologyFile
	if err := yaml.Unmarshal(text, &f); err != nil {
		return nil, err
	}

	l := &Layout{
		PDSettings:   map[string]any{},
		TLS:          f.Global.TLS,
		MonitoredDir: filepath.Join(f.Global.DeployDir, fmt.Sprint("monitor-", NodeExporterPort)),
	}

	for _, key := range []string{"replication.max-replicas", "replication.location-labels", "replication.isolation-level"} {
		if value := lookupSetting(f.ServerConfigs.PD, key); value != nil {
			l.PDSettings[key] = value
		}
	}

	replicas, _ := l.PDSettings["replication.max-replicas"].(int)
	l.Replicas = cmp.Or(replicas, 3)

	var errs []error

	for _, s := range f.PD {
		if s.ClientPort != 0 && s.ClientPort != 2379 {
			errs = append(errs, fmt.Errorf("PD %s: only the default client_port is supported", s.Host))
		}

		l.PDHosts = append(l.PDHosts, s.Host)
	}

	for i, s := range slices.Concat(f.TiKV, f.TiFlash) {
		spec, err := f.spec(s, i >= len(f.TiKV))
		if err != nil {
			errs = append(errs, fmt.Errorf("store on %s: %w", s.Host, err))
		}

		l.Stores = append(l.Stores, spec)
	}

	shape := Shape{PD: len(f.PD), TiKV: len(f.TiKV), TiFlash: len(f.TiFlash), Replicas: l.Replicas}

	return l, errors.Join(append(errs, shape.Validate())...)
}

// spec converts a server entry to a store, applying tiup's defaults.
func (f *topologyFile) spec(s server, tiflash bool) (store.Spec, error) {
	spec := store.Spec{Host: s.Host, Engine: store.TiKV, Port: cmp.Or(s.Port, TiKVPort), StatusPort: cmp.Or(s.StatusPort, tikvStatusPort)}
	labels := lookupSetting(s.Config, "server.labels")

	if tiflash {
		spec.Engine = store.TiFlash
		spec.Port, spec.PeerPort, spec.StatusPort = 3930, 20170, 20292
		spec.MorePorts = []int{8234} // since 7.1, tcp_port and http_port are closed (tiup 1.16, spec/tiflash.go)
		spec.MainDirs = lookupList(s.Config, "storage.main.dir")
		spec.LatestDirs = lookupList(s.Config, "storage.latest.dir")
		labels = lookupSetting(s.LearnerConfig, "server.labels")
	}

	spec.Labels = map[string]string{}
	if labels, ok := labels.(config); ok {
		for key, value := range labels {
			spec.Labels[key] = fmt.Sprint(value)
		}
	}

	spec.DeployDir = cmp.Or(s.DeployDir, filepath.Join(f.Global.DeployDir, Instance(spec)))
	spec.DataDir = resolveDirs(spec, cmp.Or(storageDirs(spec), s.DataDir), f.Global.DataDir, "data")
	spec.LogDir = resolveDirs(spec, s.LogDir, f.Global.LogDir, "log")

	if s.TCPPort != 0 && s.TCPPort != TiFlashTCPPort {
		return spec, errors.New("only the default ports of TiFlash are supported")
	}

	return spec, nil
}

// resolveDirs returns the data or log directories of a store, separated by commas, from its own setting, the global
// one and tiup's default. Relative ones are in the deploy directory (tiup 1.16, spec/parse_topology.go).
func resolveDirs(spec store.Spec, own, global, fallback string) string {
	if filepath.IsAbs(global) {
		global = filepath.Join(global, Instance(spec))
	}

	dirs := strings.Split(cmp.Or(own, global, fallback), ",")
	for i, dir := range dirs {
		if !filepath.IsAbs(dir) {
			dirs[i] = filepath.Join(spec.DeployDir, dir)
		}
	}

	return strings.Join(dirs, ",")
}

// Instance is the name that tiup gives to the unit and the directories of a store.
func Instance(spec store.Spec) string {
	if spec.Engine == store.TiFlash {
		return fmt.Sprint("tiflash-", TiFlashTCPPort)
	}

	return fmt.Sprint("tikv-", spec.Port)
}

// storageDirs returns the data directories from a TiFlash configuration, separated by commas. The first
// directory of storage.latest (or else storage.main) comes first, and the rest are sorted.
func storageDirs(spec store.Spec) string {
	var dirs []string

	for _, dir := range slices.Concat(spec.LatestDirs, spec.MainDirs) {
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}

	if len(dirs) > 0 {
		slices.Sort(dirs[1:])
	}

	return strings.Join(dirs, ",")
}

// config is a config section. tiup accepts both dotted keys and nested maps in it.
type config = map[string]any

// lookupSetting returns the value of a dotted key, or nil if it is not set.
func lookupSetting(c config, name string) any {
	section, key, _ := strings.Cut(name, ".")

	if inner, ok := c[section].(config); ok && c[name] == nil {
		return lookupSetting(inner, key)
	}

	return c[name]
}

// lookupList returns the items of the list at a dotted key, or nil if there is none.
func lookupList(c config, name string) (items []string) {
	list, _ := lookupSetting(c, name).([]any)
	for _, item := range list {
		items = append(items, fmt.Sprint(item))
	}

	return items
}
