package host_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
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

func TestInspectReadsLogsOfTiFlash(t *testing.T) {
	// The state of the unit has changed at 12:00:00.
	const (
		exited  = "ActiveState=activating MainPID=0"
		running = "ActiveState=active MainPID=99999999"
		logging = "Logging errors to /log/tiflash_error.log\n"
	)

	line := func(at, level, site, message string) string {
		return fmt.Sprintf("[2025/01/01 %s.000 +08:00] [%s] [%s:1] [%q] [thread_id=1]\n", at, level, site, message)
	}
	exception := func(at, reason string) string {
		return line(at, "ERROR", "Exception.cpp",
			fmt.Sprintf("Code: 49, e.displayText() = DB::Exception: %s, e.what() = DB::Exception, Stack trace:%2000s", reason, at))
	}
	ready := func(at string) string { return line(at, "INFO", "server.rs", "TiKV is ready to serve") }

	for name, tt := range map[string]struct {
		unit, engine, proxy, stderr string
		wantError                   string
		wantTries                   int
	}{
		"crash loop": {
			unit: exited, stderr: logging, proxy: ready("08:00:00"),
			engine:    exception("09:00:00", "harmless") + exception("11:50:00", "bad page") + exception("12:00:00", "bad page"),
			wantError: "bad page", wantTries: 2,
		},
		"crash after the proxy is ready": {
			unit: exited, proxy: ready("11:59:59"), engine: exception("11:59:59", "bad page"),
			wantError: "bad page", wantTries: 1,
		},
		"FATAL line": {
			unit: exited, engine: line("11:59:59", "FATAL", "Server.cpp", "bad setting"),
			wantError: "bad setting", wantTries: 1,
		},
		"later failure of the proxy": {
			unit: exited, engine: exception("11:59:40", "harmless"), proxy: line("11:59:59", "FATAL", "run.rs", "refused"),
			wantError: "refused", wantTries: 1,
		},
		"unsupported CPU":                {unit: exited, stderr: logging + "avx2 not supported\n", wantError: "avx2 not supported"},
		"start after an old message":     {unit: exited, stderr: "avx2 not supported\n" + logging},
		"failed query":                   {unit: exited, engine: line("11:59:59", "ERROR", "MPPTask.cpp", "DB::Exception: FATAL")},
		"exception long before the exit": {unit: exited, engine: exception("11:00:00", "harmless")},
		"out of memory":                  {unit: exited + " Result=oom-kill", engine: exception("11:59:59", "harmless")},
		"exception that it has survived": {unit: running, engine: exception("12:00:00", "checksum mismatch")},
		"recovered":                      {unit: running, engine: exception("11:59:45", "checksum mismatch"), proxy: ready("12:00:05")},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			h := hosttest.NewLocal(t, `printf '%s\n' LoadState=loaded 'StateChangeTimestamp=Wed 2025-01-01 12:00:00 CST' `+tt.unit)
			h.WriteFile(dir+"/tiflash_error.log", tt.engine)
			h.WriteFile(dir+"/tiflash_tikv.log", tt.proxy)
			h.WriteFile(dir+"/tiflash_stderr.log", tt.stderr)

			if p := h.Process(hosttest.DeployedIn(dir)); p.LastError != tt.wantError || p.Tries != tt.wantTries {
				t.Errorf("got %q after %d tries, want %q after %d", p.LastError, p.Tries, tt.wantError, tt.wantTries)
			}
		})
	}
}

// The logs are from a real TiFlash 8.5.1 with an invalid metadata file. Their long lines are truncated.
func TestInspectReadsExceptionOfRealTiFlash(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/tiflash")); err != nil {
		t.Fatal(err)
	}

	h := hosttest.NewLocal(t,
		`printf '%s\n' LoadState=loaded ActiveState=activating MainPID=0 'StateChangeTimestamp=Wed 2026-12-30 05:12:38 UTC'`)

	p := h.Process(hosttest.DeployedIn(dir))
	if !strings.HasPrefix(p.LastError, "Cannot create table from metadata file") || !strings.HasSuffix(p.LastError, "TEMPORARY") || p.Tries != 2 {
		t.Errorf("got %q after %d tries", p.LastError, p.Tries)
	}

	// Every start writes those lines to standard error.
	h.WriteFile(dir+"/tiflash_error.log", "")

	if p := h.Process(hosttest.DeployedIn(dir)); p.LastError != "" {
		t.Errorf("got %q without an exception", p.LastError)
	}
}
