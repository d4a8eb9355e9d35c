package topology

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ebb/internal/golden"
)

// corpus has topologies as they are in practice: written by several versions of tiup, by
// hand, and by scripts.
func corpus(t testing.TB, dir string) map[string][]byte {
	t.Helper()

	paths, err := filepath.Glob(filepath.Join("testdata", dir, "*.yaml"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("no corpus: %v", err)
	}

	files := make(map[string][]byte)
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}

		files[filepath.Base(path)] = data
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

// TestExamples checks what is read from each example, and what can be deleted with all its
// stores.
func TestExamples(t *testing.T) {
	for name, data := range corpus(t, "") {
		topo := mustParse(t, name, string(data))
		var b strings.Builder
		fmt.Fprintf(&b, "version %q, user %s, PD %s\n", topo.Version, topo.User, strings.Join(topo.PDEndpoints(), " "))

		var ids []string
		for _, in := range topo.tenants() {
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

			for _, dir := range in.directories() {
				fmt.Fprintf(&b, "  %s %s\n", dir.Why, dir.Path)
			}

			if in.Role.IsStore() {
				ids = append(ids, in.ID)
			}
		}

		plans, err := PlanDeletions(topo, ids, nil)
		if err != nil {
			t.Fatal(err)
		}

		for i := range plans {
			fmt.Fprintf(&b, "\nwithout %s:\n  %s\n", ids[i], strings.Join(describe(&plans[i]), "\n  "))
		}

		golden.Check(t, strings.TrimSuffix(name, ".yaml")+".txt", []byte(b.String()))
	}
}

func TestMistakes(t *testing.T) {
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
			"t.yaml:2: host is missing\nt.yaml:3: host is missing",
		},
		{"wrong types",
			"tikv_servers:\n  - a\n  - host: {a: b}\n    offline: 1\n  - host: h\n    port: '20160'\npd_servers:\n  host: a\n",
			"t.yaml:8: unexpected mapping, want a list of instances\n" +
				"t.yaml:2: unexpected str `a`, want an instance\n" +
				"t.yaml:3: unexpected mapping, want a string\n" +
				"t.yaml:4: unexpected int `1`, want true or false\n" +
				"t.yaml:5: port is not a number"},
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

// TestTolerated has files that look wrong but are valid, or whose mistakes matter only to
// tiup. An error would block all work on the cluster.
func TestTolerated(t *testing.T) {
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

// TestUnknownTenantsHold: while an instance of an unknown section uses a host, its
// exporters and directories stay, whatever topology the instance is in.
func TestUnknownTenantsHold(t *testing.T) {
	const store = "tikv_servers:\n- {host: a, deploy_dir: /d/kv, data_dir: /d/kv/data}\n- host: b\n"
	const tenant = "worker_servers:\n- 5\n- {port: 1}\n- {host: x, manage_host: a, port: 8262, deploy_dir: /d/kv/data/dm}\n"
	for name, texts := range map[string][]string{"same file": {store + tenant}, "another cluster": {store, tenant}} {
		var topologies []*Topology
		for _, text := range texts {
			topologies = append(topologies, mustParse(t, "t.yaml", text))
		}

		plans, err := PlanDeletions(topologies[0], []string{"a:20160"}, topologies)
		if err != nil {
			t.Fatal(err)
		}

		var refused []string
		for _, r := range plans[0].Refused {
			refused = append(refused, r.Path)
		}

		if plans[0].ExportersStay == "" || len(plans[0].ExporterUnits) > 0 ||
			!slices.Equal(refused, []string{"/d/kv/data", "/d/kv"}) {
			t.Errorf("%s: %+v", name, plans[0])
		}
	}
}
