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

// normalizeJQ removes the data that PD changes by itself: rule timestamps, list order, and the state names of
// silent stores.
const normalizeJQ = `
	if .stores? // false then [.stores[].store | {id, address, state, physically_destroyed}] else . end
	| walk(if type == "object" then del(.create_timestamp, .version) elif type == "array" then sort else . end)
	| tojson`

func (h *harness) clusterState() clusterState {
	p := clusterState{pd: map[string]string{}, topology: h.topology(), disks: h.disks()}

	for _, path := range []string{
		allStores, "/stores/limit", "/cluster", "/gc/safepoint", "/replication_mode/status",
		"/config/schedule", "/config/replicate", "/config/placement-rule", "/config/region-label/rules",
		"/schedulers", "/scheduler-config/evict-leader-scheduler/list",
	} {
		status, answer := h.sendRequest(http.MethodGet, path, "")
		if status == http.StatusOK {
			p.pd[path] = fmt.Sprint(query(normalizeJQ, answer))
		}
	}

	return p
}

func (h *harness) topology() string { return string(sure(os.ReadFile(h.Topology()))) }

// disks reads the disks of all hosts, except for the logs and PID files of services.
func (h *harness) disks() map[string]string {
	found, top := map[string]string{}, h.dir+"/hosts"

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

func (h *harness) saveState(...string) { h.before = h.clusterState() }

func (h *harness) expectUnchanged(parts ...string) {
	now := h.clusterState()
	other := func(part string) bool { return len(parts) > 0 && !slices.Contains(parts, part) }

	wantSame(h.before.pd, now.pd, func(string) bool { return other("pd") })
	wantSame(h.before.disks, now.disks, func(string) bool { return other("disks") })
	want(now.topology == h.before.topology || other("topology"), "the topology has changed:\n%s", now.topology)
}

func (h *harness) expectChangedOnly(pattern ...string) {
	wantSame(h.before.disks, h.disks(), regexp.MustCompile(pattern[0]).MatchString)
}

func (h *harness) expectDeleted(args ...string) {
	var patterns []string
	for _, arg := range args {
		if _, err := strconv.Atoi(arg); err != nil {
			patterns = append(patterns, arg)
			continue
		}

		patterns = append(patterns, h.installedPaths(h.store(arg))...)
		want(!h.store(arg).Running, "store %s still runs", arg)
	}

	rest := maps.Clone(h.before.disks)
	for _, pattern := range patterns {
		matches, count := regexp.MustCompile(pattern).MatchString, len(rest)

		maps.DeleteFunc(rest, func(path, _ string) bool { return matches(path) })
		want(len(rest) < count, "%s was never there: the test shows nothing", pattern)
	}

	wantSame(rest, h.disks(), func(string) bool { return false })

	for _, s := range h.Fleet.Stores() {
		want(s.Running || h.stateOf(fmt.Sprint(s.ID)) != "Up", "store %d was stopped as well", s.ID)
	}
}

// installedPaths returns patterns for where tiup put a store, found out without ebb. The exporters go with
// the last instance of a host.
func (h *harness) installedPaths(s store.StoreState) []string {
	units := layout.Instance(s.Spec)
	dirs := append(strings.Split(s.DataDir, ","), s.DeployDir)

	text := h.topology()
	if !regexp.MustCompile(s.Host+`\b`).MatchString(text) && !strings.Contains(text, "systemd_mode: user") {
		units += "|node_exporter-9100|blackbox_exporter-9115"
		dirs = append(dirs, "(/tidb-deploy)?/monitor-9100")
	}

	patterns := []string{"^" + s.Host + "/.*/(" + units + ").service$"}
	for _, dir := range dirs {
		// Each host has what is below the shared directory for itself, in "monitored".
		dir = strings.TrimPrefix(dir, hosts.SharedDir(h.dir))
		dir = strings.TrimPrefix(dir, h.dir+"/hosts/"+s.Host)
		patterns = append(patterns, "^"+s.Host+"(/monitored)?"+dir+"(/|$)")
	}

	return patterns
}

// expectPruned cuts the stores out of the remembered topology by line, with no knowledge of YAML that
// ebb could share.
func (h *harness) expectPruned(ids ...string) {
	h.expectDeleted(ids...)

	text := h.before.topology
	for _, id := range ids {
		s := h.store(id)
		block := `(?m)^(` + s.Engine + `_servers:\n(?: .*\n)*?)  - host: ` + s.Host + `\n(?:    .*\n)*`
		text = regexp.MustCompile(block).ReplaceAllString(text, "$1")
	}

	want(h.topology() == text, "the topology is\n%s\nwant\n%s", h.topology(), text)
}

func (h *harness) expectDrained(ids ...string) {
	for _, r := range h.Fleet.Regions() {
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

func (h *harness) scaleInAndWait(ids ...string) {
	h.runLine("ebb scale-in -N %s --wait --interval 200ms --yes", strings.Join(ids, ","))
	h.expectDrained(ids...)
}
