package layout

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ebb/topology"
)

func host(i int) string { return fmt.Sprint("127.41.7.", i) }

// ebb must find the stores where the playground puts them: in a shape, and in each example.
func TestEbbReadsTheSameStores(t *testing.T) {
	text, err := Shape{PD: 3, TiKV: 4, TiFlash: 1, Zones: 3, Replicas: 3}.Topology(host, "/shared/a: b", "system")
	wantSameStores(t, text, err)

	examples, _ := filepath.Glob("../../examples/topologies/*.yaml") // the pattern is well formed
	for _, file := range examples {
		text, err = Adopt(file, host, "/shared")

		wantSameStores(t, text, err)
	}
}

func TestAdoptMapsEveryDirectory(t *testing.T) {
	const servers = `
pd_servers: [{host: 10.0.1.1}]
tikv_servers:
  - {host: 10.0.1.2}
  - {host: 10.0.1.3, deploy_dir: kv, data_dir: disk, log_dir: logs}
  - {host: 10.0.1.4, log_dir: /var/log/tikv}
tiflash_servers: [{host: 10.0.1.5}]`

	for _, global := range []string{
		"",
		"global:",
		"global: {systemd_mode: system, user: dba}",
		"global: {deploy_dir: tidb, data_dir: d, log_dir: l}",
		"global: {deploy_dir: /tidb, data_dir: /d, log_dir: /l}",
	} {
		file := filepath.Join(t.TempDir(), "topology.yaml")
		os.WriteFile(file, []byte(global+servers), 0o600)

		text, err := Adopt(file, host, "/shared")
		wantSameStores(t, text, err)
	}
}

func wantSameStores(t *testing.T, text []byte, err error) {
	t.Helper()

	ours, readErr := Read(text)

	ebbs, parseErr := topology.Parse("topology.yaml", text)

	if err := errors.Join(err, readErr, parseErr); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}

	for _, s := range ours.Stores {
		same := slices.ContainsFunc(ebbs.Instances, func(in topology.Instance) bool {
			return in.StoreAddress == fmt.Sprint(s.Host, ":", s.Port) && in.SSHPort == SSHPort &&
				in.DeployDir == s.DeployDir && in.LogDir == s.LogDir && strings.Join(in.DataDirs, ",") == s.DataDir
		})

		if !same || !strings.HasPrefix(s.LogDir, "/shared/") || !strings.HasPrefix(s.DataDir, "/shared/") || !strings.HasPrefix(s.Host, "127.41.7.") {
			t.Errorf("the store is %+v in\n%s", s, text)
		}
	}
}

func TestTopologiesThatCannotRun(t *testing.T) {
	const head = "global: {deploy_dir: /d, data_dir: /e}\npd_servers: [{host: 10.0.1.1}]\ntikv_servers: [{host: 10.0.1.2}, {host: 10.0.1.3}, "

	for third, want := range map[string]string{
		"":                                     "invalid number of replicas 3",
		"{host: kv}":                           `host "kv"`,
		"{host: 10.0.2.3}":                     "hosts 10.0.1.3 and 10.0.2.3",
		"{host: kv}, {host: kv2, tcp_port: 1}": "host \"kv\": want an IPv4 address\nhost \"kv2\": want an IPv4 address\nstore on kv2",
	} {
		file := filepath.Join(t.TempDir(), "topology.yaml")
		os.WriteFile(file, []byte(head+third+"]"), 0o600)

		text, err := Adopt(file, host, "/shared")
		if err == nil {
			_, err = Read(text)
		}

		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", third, err, want)
		}
	}
}
