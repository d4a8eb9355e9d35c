package topology

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ebb/internal/testing/golden"
)

// corpus returns realistic topologies, written by several versions of tiup, by hand, and by scripts.
func corpus(t testing.TB, dir string) map[string][]byte {
	t.Helper()

	paths, _ := filepath.Glob(filepath.Join("testdata", dir, "*.yaml"))
	if paths == nil {
		t.Fatal("no corpus")
	}

	files := make(map[string][]byte)
	for _, path := range paths {
		files[filepath.Base(path)], _ = os.ReadFile(path)
	}

	return files
}

func mustParse(t testing.TB, name, text string) *Topology {
	t.Helper()

	topo, err := Parse(name, []byte(text))
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}

	return topo
}

// For each example, the golden file has the parsed values and the deletion plans of all stores.
func TestExamples(t *testing.T) {
	for name, data := range corpus(t, "") {
		topo := mustParse(t, name, string(data))
		var b strings.Builder
		fmt.Fprintf(&b, "version %q, user %s, PD %s\n", topo.Version, topo.User, strings.Join(topo.PDEndpoints(), " "))

		var ids []string
		for _, in := range topo.allInstances() {
			fmt.Fprintf(&b, "\nline %d: %s %s, ports %v, %s/%s", in.Line, in.Role, in.ID, in.Ports, in.OS, in.Arch)

			for _, field := range [][2]string{
				{"name", in.Name}, {"store", in.StoreAddress}, {"status", in.StatusAddress},
			} {
				if field[1] != "" {
					fmt.Fprintf(&b, ", %s %s", field[0], field[1])
				}
			}

			if in.Offline {
				b.WriteString(", offline")
			}

			fmt.Fprintf(&b, "\n  %s, ssh %s, listens on %s\n", in.Unit, JoinHostPort(in.ManageHost, in.SSHPort),
				in.ListenHost)

			for _, dir := range in.Directories() {
				fmt.Fprintf(&b, "  %s %s\n", dir.Kind(), dir.Path)
			}

			if in.Role.IsStore() {
				ids = append(ids, in.ID)
			}
		}

		plans, err := planSequentially(topo, ids, nil)
		if err != nil {
			t.Fatal(err)
		}

		for i := range plans {
			fmt.Fprintf(&b, "\nwithout %s:\n  %s\n", ids[i], strings.Join(describe(&plans[i]), "\n  "))
		}

		golden.Check(t, strings.TrimSuffix(name, ".yaml")+".txt", []byte(b.String()))
	}
}

func TestParseErrors(t *testing.T) {
	const pd = "pd_servers:\n  - host: p\n"
	for _, tc := range []struct{ name, text, want string }{
		{"empty file", "", "t.yaml: the file is empty"},
		{
			"another file",
			"scrape_configs:\n  - job_name: x\n",
			"t.yaml: this is not a tiup topology: it has no section such as tikv_servers",
		},
		{"list", "- a\n", "t.yaml:1: unexpected list, want a topology"},
		{"not UTF-8", pd + "    name: \xff\n", "t.yaml:3: invalid leading UTF-8 octet"},
		{"bad indentation", pd + "   port: 1\n", "t.yaml:3: did not find expected '-' indicator"},
		{"tab", "tikv_servers:\n\t- host: a\n", "t.yaml:2: found character that cannot start any token"},
		{"UTF-16", "\xff\xfet\x00i\x00", "t.yaml:1: unexpected str `ti`, want a topology"},
		{
			"address without quotes",
			"tikv_servers:\n  - host: fd00::1:\n",
			"t.yaml:2: mapping values are not allowed in this context",
		},
		{
			"missing host",
			"pd_servers:\n  - client_port: 1\n  - host:\n",
			"t.yaml:2: host is missing",
		},
		{"no list", "pd_servers:\n  host: a\n", "t.yaml:2: unexpected mapping, want a list of instances"},
		{"no instance", "tikv_servers:\n  - a\n", "t.yaml:2: unexpected str `a`, want an instance"},
		{"no truth", oneTiKV + "    offline: 1\n", "t.yaml:3: unexpected int `1`, want true or false"},
		{"no port", pd + "    peer_port: '1'\n", "t.yaml:2: peer_port is not a number"},
		{"slip", pd + "tikv_server: []\n", `t.yaml: unknown section "tikv_server": did you mean tikv_servers?`},
		{"other slip", pd + "tikv_servars: []\n", `t.yaml: unknown section "tikv_servars": did you mean tikv_servers?`},
		{"duplicate key", pd + "pd_servers: []\n", `t.yaml:3: mapping key "pd_servers" already defined at line 1`},
		{"duplicate field", pd + "    host: q\n", `t.yaml:3: mapping key "host" already defined at line 2`},
		{"placeholder", "pd_servers:\n  - host: {{ pd }}\n", "t.yaml:2: unexpected mapping, want a string"},
	} {
		topo, err := Parse("t.yaml", []byte(tc.text))
		if topo != nil || err == nil || err.Error() != tc.want {
			t.Errorf("%s: %v, got:\n%v\nwant:\n%s", tc.name, topo, err, tc.want)
		}
	}
}

// These files look wrong but are valid, or have errors that affect only tiup. Rejecting them would block
// all work on the cluster.
func TestParseToleratesOddFiles(t *testing.T) {
	for name, text := range map[string]string{
		"shared directories":          "pd_servers:\n  - {host: a, deploy_dir: /d}\ntidb_servers:\n  - {host: a, deploy_dir: /d}\n",
		"shared ports":                "tidb_servers:\n  - {host: a, status_port: 20180}\ntikv_servers:\n  - host: a\n",
		"the same id twice":           "tikv_servers:\n  - host: a\n  - host: a\n",
		"numbers where text belongs":  "tikv_servers:\n  - {host: 7, numa_node: 0, data_dir: 5}\n",
		"empty sections":              "global:\nmonitored: ~\ntidb_servers:\nmonitoring_servers: []\npd_servers:\n  - host: a\n    config:\n    ssh_port:\n",
		"unknown sections and fields": "future_servers: [1]\npd_servers:\n  - host: a\n    brand_new: {x: [1]}\n",
		"YAML 1.1 booleans":           "tikv_servers:\n  - {host: a, patched: yes, ignore_exporter: Off}\n",
		"no instance is left":         "tikv_servers:\n",
	} {
		if _, err := Parse("t.yaml", []byte(text)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
