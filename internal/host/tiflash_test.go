package host_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"ebb/internal/host"
	"ebb/internal/host/hosttest"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// startIn starts a process with a name and a working directory, and returns its PID.
func startIn(t *testing.T, dir, name string) int {
	t.Helper()

	c := exec.Command("sh", "-c", `printf %s "$0" >/proc/$$/comm; echo; read -r _`, name)
	c.Dir = dir
	stdin, _ := c.StdinPipe()
	stdout, _ := c.StdoutPipe()

	if err := c.Start(); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = stdin.Close(); _ = c.Wait() })

	if _, err := stdout.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}

	return c.Process.Pid
}

func TestInspectFindsTiFlashOutsideItsUnit(t *testing.T) {
	dir, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}

	found := []string{fmt.Sprint(startIn(t, dir, "TiFlashMain"), " runs TiFlashMain")}
	startIn(t, dir, "bash")
	startIn(t, t.TempDir(), "TiFlashMain")

	h := hosttest.NewLocal(t, fmt.Sprintf(hosttest.ShowUnit, 0))

	for name, tt := range map[string]struct {
		unit, deployDir string
		want            []string
	}{
		"its directory":                {unit: "tiflash-9000.service", deployDir: dir, want: found},
		"behind a link":                {unit: "tiflash-9000.service", deployDir: link, want: found},
		"a TiKV in the same directory": {unit: hosttest.TiKVUnit, deployDir: dir},
	} {
		d := hosttest.DeployedIn(tt.deployDir)
		d.Instance.Unit, d.Instance.DeployDir = tt.unit, tt.deployDir

		if got := h.Inspect(d, host.InspectProcesses).Lines["process"]; !slices.Equal(got, tt.want) {
			t.Errorf("%s: got processes %q, want %q", name, got, tt.want)
		}
	}
}

func TestInspectIgnoresClosedPortsOfTiFlash(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.77.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	port := listener.Addr().(*net.TCPAddr).Port
	h, d := hosttest.NewLocal(t, fmt.Sprintf(hosttest.ShowUnit, 0)), hosttest.DeployedIn()

	for field, want := range map[string]bool{"tcp_port": false, "http_port": false, "flash_service_port": true, "metrics_port": true} {
		text := fmt.Sprintf("tiflash_servers: [{host: 127.0.77.1, %s: %d}]", field, port)
		d.Instance = hosttest.NewBench(t).ParseTopology(text).Stores()[0]

		if got := slices.Contains(h.Inspect(d, host.InspectProcesses).Ports, port); got != want {
			t.Errorf("a listener on %s counts as the store's: %t, want %t", field, got, want)
		}
	}
}

func TestDefaultUnitOfTiFlash(t *testing.T) {
	hostCluster := host.Cluster{Topology: new(topology.Topology)}

	for deployPath, want := range map[string]string{
		"/deploy/tiflash-9001/bin/tiflash": "tiflash-9001.service",
		"/deploy/tiflash-1/bin/tiflash":    "tiflash-9000.service",
		"/deploy/flash/bin/tiflash":        "tiflash-9000.service",
		"":                                 "tiflash-9000.service",
	} {
		d := hostCluster.DeploymentOf(&topology.Node{Store: &cluster.Store{
			Address:    "10.0.0.4:3930",
			DeployPath: deployPath,
			Labels:     []cluster.Label{{Key: cluster.EngineLabel, Value: "tiflash"}},
		}})

		if got := d.DefaultUnit(); got != want {
			t.Errorf("%q: got %s, want %s", deployPath, got, want)
		}
	}
}
