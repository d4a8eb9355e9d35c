package e2e

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"ebb/playground/hosts"
	"ebb/playground/layout"
	"ebb/playground/store"
)

// clusterState is a snapshot of all state that ebb may change.
type clusterState struct {
	pd       map[string]string // responses by path
	topology string
	disks    map[string]string // kind and contents, by the path below hosts
}

// plain removes the data that PD changes by itself: rule timestamps, list order, and the state names of
// silent stores.
const plain = `
	if .stores? // false then [.stores[].store | {id, address, state, physically_destroyed}] else . end
	| walk(if type == "object" then del(.create_timestamp, .version) elif type == "array" then sort else . end)
	| tojson`

func (b *bench) clusterState() clusterState {
	p := clusterState{pd: map[string]string{}, topology: b.topology(), disks: b.disks()}

	for _, path := range []string{
		allStores, "/stores/limit", "/cluster", "/gc/safepoint", "/replication_mode/status",
		"/config/schedule", "/config/replicate", "/config/placement-rule", "/config/region-label/rules",
		"/schedulers", "/scheduler-config/evict-leader-scheduler/list",
	} {
		status, answer := b.sendRequest(http.MethodGet, path, "")
		if status == http.StatusOK {
			p.pd[path] = fmt.Sprint(query(plain, answer))
		}
	}

	return p
}

func (b *bench) topology() string { return string(sure(os.ReadFile(b.Topology()))) }

// disks reads the disks of all hosts, except for the logs and PID files of services.
func (b *bench) disks() map[string]string {
	found, top := map[string]string{}, b.dir+"/hosts"

	fs.WalkDir(os.DirFS(top), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil //nolint:nilerr // a file that went away meanwhile is missing in the picture
		}

		switch file := filepath.Join(top, path); {
		case entry.Name() == "run":
			return fs.SkipDir
		case entry.Type() == fs.ModeSymlink:
			found[path], _ = os.Readlink(file)
		case strings.HasSuffix(path, ".log"):
			found[path] = "log"
		default:
			text, _ := os.ReadFile(file) // none of a directory
			found[path] = fmt.Sprintf("%s %x", sure(entry.Info()).Mode(), sha256.Sum256(text))
		}

		return nil
	})

	return found
}

// wantSame fails if two maps differ, but for the keys that a function excuses.
func wantSame(before, now map[string]string, excused func(key string) bool) {
	for _, side := range []map[string]string{before, now} {
		for key := range side {
			want(before[key] == now[key] || excused(key), "%s has changed\nfrom %s\nto   %s", key, before[key], now[key])
		}
	}
}

func (b *bench) remember(...string) { b.before = b.clusterState() }

func (b *bench) unchanged(parts ...string) {
	now := b.clusterState()
	other := func(part string) bool { return len(parts) > 0 && !slices.Contains(parts, part) }

	wantSame(b.before.pd, now.pd, func(string) bool { return other("pd") })
	wantSame(b.before.disks, now.disks, func(string) bool { return other("disks") })
	want(now.topology == b.before.topology || other("topology"), "the topology has changed:\n%s", now.topology)
}

func (b *bench) changed(pattern ...string) {
	wantSame(b.before.disks, b.disks(), regexp.MustCompile(pattern[0]).MatchString)
}

func (b *bench) deleted(args ...string) {
	var patterns []string
	for _, arg := range args {
		if _, err := strconv.Atoi(arg); err != nil {
			patterns = append(patterns, arg)
			continue
		}

		patterns = append(patterns, b.places(b.store(arg))...)
		want(!b.store(arg).Running, "store %s still runs", arg)
	}

	rest := maps.Clone(b.before.disks)
	for _, pattern := range patterns {
		matches, count := regexp.MustCompile(pattern).MatchString, len(rest)

		maps.DeleteFunc(rest, func(path, _ string) bool { return matches(path) })
		want(len(rest) < count, "%s was never there: the test shows nothing", pattern)
	}

	wantSame(rest, b.disks(), func(string) bool { return false })

	for _, s := range b.Fleet.Stores() {
		want(s.Running || b.stateOf(fmt.Sprint(s.ID)) != "Up", "store %d was stopped as well", s.ID)
	}
}

// places returns patterns for where tiup put a store, found out without ebb. The exporters go with
// the last instance of a host.
func (b *bench) places(s store.StoreState) []string {
	units := layout.Instance(s.Spec)
	dirs := append(strings.Split(s.DataDir, ","), s.DeployDir)

	text := b.topology()
	if !regexp.MustCompile(s.Host+`\b`).MatchString(text) && !strings.Contains(text, "systemd_mode: user") {
		units += "|node_exporter-9100|blackbox_exporter-9115"
		dirs = append(dirs, "(/tidb-deploy)?/monitor-9100")
	}

	patterns := []string{"^" + s.Host + "/.*/(" + units + ").service$"}
	for _, dir := range dirs {
		// Each host has what is below the shared directory for itself, in "monitored".
		dir = strings.TrimPrefix(dir, hosts.SharedDir(b.dir))
		dir = strings.TrimPrefix(dir, b.dir+"/hosts/"+s.Host)
		patterns = append(patterns, "^"+s.Host+"(/monitored)?"+dir+"(/|$)")
	}

	return patterns
}

// pruned cuts the stores out of the remembered topology by line, with no knowledge of YAML that
// ebb could share.
func (b *bench) pruned(ids ...string) {
	b.deleted(ids...)

	text := b.before.topology
	for _, id := range ids {
		s := b.store(id)
		block := `(?m)^(` + s.Engine + `_servers:\n(?: .*\n)*?)  - host: ` + s.Host + `\n(?:    .*\n)*`
		text = regexp.MustCompile(block).ReplaceAllString(text, "$1")
	}

	want(b.topology() == text, "the topology is\n%s\nwant\n%s", b.topology(), text)
}

func (b *bench) emptied(ids ...string) {
	for _, r := range b.Fleet.Regions() {
		voters := 0
		for _, p := range r.Peers {
			want(!slices.Contains(ids, fmt.Sprint(p.Store)), "Region %d still has a peer on store %d", r.ID, p.Store)

			if p.Votes {
				voters++
			}
		}

		want(voters >= 3 && r.HasMajority, "Region %d has %d live voters: %+v", r.ID, voters, r.Peers)
	}
}

func (b *bench) retire(ids ...string) {
	b.line("ebb scale-in -N %s --wait --interval 200ms --yes", strings.Join(ids, ","))
	b.emptied(ids...)
}
