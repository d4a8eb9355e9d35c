package ownership

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"ebb/internal/text/validate"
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
	// extraDirs are further directories with data, which have no evidence of their own.
	extraDirs []string
	logDirs   []string
}

// extraDirKeys are the settings of TiKV and TiFlash that name further directories with data.
var extraDirKeys = []string{
	"raft-engine.dir", "raftstore.raftdb-path", "rocksdb.wal-dir", "raftdb.wal-dir",
	"path", "storage.main.dir", "storage.latest.dir", "storage.raft.dir", "storage.remote.cache.dir", "tmp_path",
}

// lastConfig returns the configuration that TiKV saved in a database directory at its last start.
// A start that fails also saves it, once PD has responded.
func (e *Evidence) lastConfig(database string) config {
	s := parseSettings(e.files[path.Join(database, lastConfigFile)].content)

	return e.resolveConfig(config{
		address:   firstAddress(s.strings("server.advertise-addr", "server.addr")),
		pds:       endpoints(s.strings("pd.endpoints")),
		database:  first(paths(s.strings("storage.data-dir"))),
		extraDirs: paths(s.strings(extraDirKeys...)),
		logDirs:   parents(paths(s.strings("log.file.filename", "log-file"))),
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
		s := parseSettings(e.files[dir+"/conf/tiflash.toml"].content)
		c := config{
			address:   firstAddress(s.strings("flash.service_addr")),
			pds:       endpoints(s.strings("raft.pd_addr")),
			extraDirs: paths(s.strings(extraDirKeys...)),
			logDirs:   parents(paths(s.strings("logger.log"))),
		}

		if dir := first(paths(s.strings("storage.latest.dir", "storage.main.dir", "path"))); dir != "" {
			c.database = path.Join(dir, proxyDir)
		}

		c.logDirs = append(c.logDirs, e.scriptLogDirs(dir, "tiflash")...)

		return e.resolveConfig(c)
	}

	flags := map[string][]string{}
	for _, match := range scriptFlag.FindAllStringSubmatch(e.script(dir, "tikv"), -1) {
		flags[match[1]] = append(flags[match[1]], cmp.Or(match[2], match[3]))
	}

	return e.resolveConfig(config{
		address:   firstAddress(slices.Concat(flags["advertise-addr"], flags["addr"])),
		pds:       endpoints(slices.Concat(flags["pd"], flags["pd-endpoints"])),
		database:  first(paths(flags["data-dir"])),
		extraDirs: paths(parseSettings(e.files[dir+"/conf/tikv.toml"].content).strings(extraDirKeys...)),
		logDirs:   e.scriptLogDirs(dir, "tikv"),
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

// settings is a TOML document.
type settings map[string]any

// parseSettings returns nil for a malformed document, which is no evidence.
func parseSettings(text string) settings {
	var s map[string]any
	if err := toml.Unmarshal([]byte(text), &s); err != nil {
		return nil
	}

	return s
}

// strings returns the values of dotted keys, in the order of the keys. A value is a string or a list of
// strings. TiFlash's "path" has commas between its directories.
func (s settings) strings(keys ...string) []string {
	var found []string

	for _, key := range keys {
		var value any = map[string]any(s)
		for part := range strings.SplitSeq(key, ".") {
			table, _ := value.(map[string]any)
			value = table[part]
		}

		list, _ := value.([]any)
		for _, item := range append(list, value) {
			switch text, _ := item.(string); {
			case text == "":
			case key == "path":
				found = append(found, strings.Split(text, ",")...)
			default:
				found = append(found, text)
			}
		}
	}

	return found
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
