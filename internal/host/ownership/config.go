package ownership

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"ebb/internal/text/validate"
	"ebb/internal/x/lists"
	"ebb/topology"
)

// config is how a store was started, or will be. The zero value is for a missing or malformed file.
// Invalid values are left out.
type config struct {
	// address is the advertised address of the process.
	address string
	// pds are the PD endpoints, as "host:port".
	pds []string
	// database is the data directory of TiKV, or that of the proxy of TiFlash.
	database string
	// dirs are all directories that it names, including database.
	dirs []topology.Directory
}

// logDirs returns the directories that can have a log of the starts.
func (c config) logDirs() []string {
	return topology.PathsOf(lists.Where(c.dirs, func(dir topology.Directory) bool { return dir.Role == topology.LogDir }))
}

// lastConfig returns the configuration that TiKV saved in a database directory at its last start.
// A start that fails also saves it, once PD has responded.
func (e *Evidence) lastConfig(database string) config {
	s := e.settings(path.Join(database, lastConfigFile))

	return e.resolveConfig(config{
		address:  firstAddress(s.Strings("server.advertise-addr", "server.addr")),
		pds:      endpoints(s.Strings("pd.endpoints")),
		database: first(paths(s.Strings("storage.data-dir"))),
		dirs:     s.Directories(topology.RoleTiKV, ""),
	})
}

var (
	// scriptFlag matches a flag with its value in a start script of tiup (embed/templates/scripts).
	scriptFlag = regexp.MustCompile(`--([a-z-]+)[= ]+(?:"([^"\n]*)"|([^\s"\\]+))`)
	// scriptLog matches a log file in such a script.
	scriptLog = regexp.MustCompile(`"(/[^"\n]*\.log)"`)
)

// deployedConfig returns the configuration that tiup has written into a deploy directory.
func (e *Evidence) deployedConfig(dir string, tiflash bool) config {
	if tiflash {
		return e.deployedTiFlashConfig(dir)
	}

	flags := map[string][]string{}
	for _, match := range scriptFlag.FindAllStringSubmatch(e.script(dir, "tikv"), -1) {
		flags[match[1]] = append(flags[match[1]], cmp.Or(match[2], match[3]))
	}

	database := first(paths(flags["data-dir"]))

	return e.resolveConfig(config{
		address:  firstAddress(slices.Concat(flags["advertise-addr"], flags["addr"])),
		pds:      endpoints(slices.Concat(flags["pd"], flags["pd-endpoints"])),
		database: database,
		dirs: slices.Concat(
			topology.DirsFor(topology.RoleTiKV, topology.DataDir, database),
			topology.DirsFor(topology.RoleTiKV, topology.LogDir, e.scriptLogDirs(dir, "tikv")...),
			e.settings(dir+"/conf/tikv.toml").WithoutFlags().Directories(topology.RoleTiKV, dir),
		),
	})
}

func (e *Evidence) deployedTiFlashConfig(dir string) config {
	engine := e.settings(dir + "/conf/tiflash.toml")
	proxy := e.settings(dir + "/conf/tiflash-learner.toml")

	// The proxy's own setting takes precedence over the first data directory.
	databases := paths(proxy.Strings("storage.data-dir"))
	for _, data := range paths(engine.Strings("storage.latest.dir", "storage.main.dir", "path")) {
		databases = append(databases, path.Join(data, proxyDir))
	}

	return e.resolveConfig(config{
		address:  firstAddress(engine.Strings("flash.service_addr")),
		pds:      endpoints(engine.Strings("raft.pd_addr")),
		database: first(databases),
		dirs: slices.Concat(
			engine.Directories(topology.RoleTiFlash, dir),
			proxy.Directories(topology.RoleTiKV, dir),
			topology.DirsFor(topology.RoleTiFlash, topology.LogDir, e.scriptLogDirs(dir, "tiflash")...),
		),
	})
}

// script returns the start script of a component in a deploy directory, or "" if there is none.
func (e *Evidence) script(dir, component string) string {
	return e.files[dir+"/scripts/run_"+component+".sh"].content
}

func (e *Evidence) scriptLogDirs(dir, component string) []string {
	var logs []string
	for _, match := range scriptLog.FindAllStringSubmatch(e.script(dir, component), -1) {
		logs = append(logs, match[1])
	}

	return parents(paths(logs))
}

// settings parses a TOML file. It returns nil for a malformed file, which is no evidence.
func (e *Evidence) settings(name string) topology.Settings {
	return parseSettings(e.files[name].content)
}

func parseSettings(text string) topology.Settings {
	var document map[string]any
	if err := toml.Unmarshal([]byte(text), &document); err != nil {
		return nil
	}

	return topology.MergeSettings(document)
}

func first(list []string) string { return cmp.Or(list...) }

// firstAddress returns the first value, or "" if it is not a valid address.
func firstAddress(values []string) string {
	if address := first(values); validate.Address(address) == nil {
		return address
	}

	return ""
}

// endpoints returns the valid addresses in comma-separated lists of addresses or URLs.
func endpoints(lists []string) []string {
	var found []string

	for endpoint := range strings.SplitSeq(strings.Join(lists, ","), ",") {
		if _, address, ok := strings.Cut(endpoint, "://"); ok {
			endpoint = address
		}

		if endpoint = strings.TrimSpace(endpoint); validate.Address(endpoint) == nil {
			found = append(found, endpoint)
		}
	}

	return found
}

// paths returns the valid absolute paths among values, cleaned.
func paths(values []string) []string {
	var found []string

	for _, value := range values {
		if p := path.Clean(value); validate.Path(p) == nil {
			found = append(found, p)
		}
	}

	return found
}

func parents(files []string) []string {
	var dirs []string
	for _, name := range files {
		dirs = append(dirs, path.Dir(name))
	}

	return dirs
}
