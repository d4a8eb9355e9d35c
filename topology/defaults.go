package topology

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"ebb/internal/x/lists"
)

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
func (e *entry) resolve(g *Global, c component) (err error) {
	e.Host = strings.Trim(e.Host, "[]")
	e.ManageHost = strings.Trim(cmp.Or(e.ManageHost, e.Host), "[]")
	e.SSHPort = cmp.Or(e.SSHPort, g.SSHPort)
	e.OS = cmp.Or(e.OS, string(g.OS), "linux")
	e.Arch = cmp.Or(e.Arch, string(g.Arch))

	e.ListenHost = cmp.Or(e.ListenHost, g.ListenHost, "0.0.0.0")
	if e.ListenHost == "0.0.0.0" && strings.Contains(e.Host, ":") {
		e.ListenHost = "::"
	}

	for i, p := range c.ports {
		n, isNumber := e.Others[p.field].(int)
		if !isNumber && e.Others[p.field] != nil {
			err = fmt.Errorf("line %d: %s is not a number", e.Line, p.field)
		}

		n = cmp.Or(n, p.defaultValue)
		if i == 0 {
			e.Port = n
		}

		if n != 0 && slices.Contains(c.listenPorts(), p) {
			e.Ports = append(e.Ports, n)
		}

		if strings.HasSuffix(p.field, "status_port") {
			e.StatusAddress = cmp.Or(e.StatusAddress, JoinHostPort(e.Host, n))
		}
	}

	e.ID = JoinHostPort(e.Host, e.Port)
	e.Unit = fmt.Sprintf("%s-%d.service", e.Role, e.Port)

	switch e.Role {
	case RoleTiKV:
		e.StoreAddress = cmp.Or(e.StoreAddress, e.ID)
		e.HostLabel, _ = MergeSettings(e.Config)["server.labels.host"].(string)
	case RoleTiFlash:
		e.StoreAddress = e.addressOf("flash_service_port")
		e.HostLabel, _ = MergeSettings(e.Others)["learner_config.server.labels.host"].(string)
	case RolePD:
		e.Name = cmp.Or(e.Name, fmt.Sprintf("pd-%s-%d", e.Host, e.Port))
		e.PeerURL = cmp.Or(e.PeerURL, g.url(e.Host, e.portOf("peer_port")))

		fallthrough
	default:
		e.StoreAddress = ""
	}

	return err
}

// resolveDirs applies tiup's rules for paths (spec/spec.go setCustomDefaults, spec/parse_topology.go
// expandRelativePath). Relative data and log directories are inside deploy_dir.
func (e *entry) resolveDirs(g *Global, configs storeConfigs) {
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
	if e.Role == RoleTiFlash {
		e.DataDirs = dirsIn(e.Config, "storage.latest.dir", "storage.main.dir")
	}

	if e.DataDirs == nil {
		for dir := range strings.SplitSeq(cmp.Or(e.DataDir, global(g.DataDir)), ",") {
			e.DataDirs = append(e.DataDirs, resolvePath(e.DeployDir, strings.TrimSpace(dir)))
		}
	}

	tikv, tiflash := e.settings(configs)
	own := e.Directories()
	e.MasterKeyFiles = tikv.MasterKeyFiles(e.DeployDir)

	for _, dir := range slices.Concat(tiflash.Directories(RoleTiFlash, e.DeployDir), tikv.Directories(RoleTiKV, e.DeployDir)) {
		if !slices.Contains(own, dir) {
			e.OtherDirs = lists.AppendNew(e.OtherDirs, dir)
		}
	}
}

// settings returns the effective settings of a store. For a TiFlash, tikv has those of its proxy.
func (e *entry) settings(configs storeConfigs) (tikv, tiflash Settings) {
	switch e.Role {
	case RoleTiKV:
		return MergeSettings(configs[RoleTiKV], e.Config).WithoutFlags(), nil

	case RoleTiFlash:
		learner, _ := e.Others["learner_config"].(map[string]any)
		return MergeSettings(configs["tiflash-learner"], learner), MergeSettings(configs[RoleTiFlash], e.Config)
	}

	return nil, nil
}

// dirsIn returns the distinct absolute directories in the named settings.
func dirsIn(settings Settings, names ...string) (dirs []string) {
	for _, dir := range settings.Strings(names...) {
		if path.IsAbs(dir) {
			dirs = lists.AppendNew(dirs, path.Clean(dir))
		}
	}

	return dirs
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
