package monitoring

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ebb/topology"
)

func TestRemoveTargets(t *testing.T) {
	const tikv = "scrape_configs:\n- job_name: tikv\n  static_configs:\n  - "
	const probe = "- {job_name: tidb_port_probe, static_configs: [{targets: *t}]}"

	tiup := readFile(t, "testdata/prometheus.yml")
	edited := regexp.MustCompile(`(?m)^.*# removed\n`).ReplaceAllString(tiup, "")
	crlf := strings.NewReplacer("\n", "\r\n").Replace

	tests := []struct{ name, text, want string }{ // want is empty for an error
		{"file of tiup", tiup, edited},
		{"edited before", edited, edited},
		{"CRLF", crlf(tiup), crlf(edited)},
		{"flow list", tikv + `{labels: {区: 东}, targets: ["10.0.1.7:20180", a:1]}`, tikv + `{labels: {区: 东}, targets: [a:1]}`},
		{"only item of a flow list", tikv + "targets: [10.0.1.7:20180]", tikv + "targets: []"},
		{"no final newline", tikv + "targets:\n    - a:1\n    - 10.0.1.7:20180", tikv + "targets:\n    - a:1\n"},
		{"item on two lines", tikv + "targets:\n    - a:1\n    -\n      10.0.1.7:20180\n", ""},
		{"shared list", tikv + "targets: &t [10.0.1.7:20180]\n- static_configs: [{targets: *t}]", ""},
		{"list of another job", "scrape_configs:\n- static_configs: [{targets: &t [10.0.1.7:20180]}]\n" +
			"- {job_name: tikv, static_configs: [{targets: *t}]}", ""},
		{"merged group", "group: &g {targets: [10.0.1.7:20180]}\n" + tikv + "<<: *g", ""},
		{"alias elsewhere", tikv + "{targets: [10.0.1.7:20180], labels: &l {a: b}}\n  - labels: *l",
			tikv + "{targets: [], labels: &l {a: b}}\n  - labels: *l"},
		{"list shared by jobs of tiup", tikv + "targets: &t [10.0.1.7:20180, a:1]\n" + probe, tikv + "targets: &t [a:1]\n" + probe},
		{"invalid YAML", "{", ""},
		{"empty", "", ""},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			kept, err := removeTargets([]byte(test.text), []string{"10.0.1.7:20180", "10.0.1.7:9100", "10.0.1.7:9115", "10.0.1.7"})

			got := string(join([]byte(test.text), kept))
			if kept == nil && err == nil {
				got = test.text
			}

			if got != test.want || (err != nil) != (test.want == "") {
				t.Errorf("got error %v and\n%s\nwant\n%s", err, got, test.want)
			}
		})
	}
}

func TestStoreTargets(t *testing.T) {
	topo, err := topology.Parse("t.yaml", []byte("pd_servers: [{host: p}]\ntikv_servers: [{host: a}]\ntiflash_servers: [{host: b}]"))
	must(t, err)

	got := slices.Concat(topo.Stores()[0].MetricsAddresses(), topo.Stores()[1].MetricsAddresses())
	if want := []string{"a:20180", "b:20292", "b:8234"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func readFile(t *testing.T, name string) string {
	t.Helper()

	text, err := os.ReadFile(name)
	must(t, err)

	return string(text)
}

func must(t *testing.T, err error) {
	t.Helper()

	if err != nil {
		t.Fatal(err)
	}
}
