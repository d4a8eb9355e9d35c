package hosts

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"ebb/playground/layout"
	"ebb/playground/loopback"
	"ebb/playground/store"
)

// startHost boots an isolated host with one TiKV unit. The store process keeps running because nothing
// closes its connection to the playground.
func startHost(t *testing.T) *Host {
	t.Helper()

	namespaces := Namespaces()
	if namespaces == 0 {
		t.Skip("this machine allows no namespaces")
	}

	network, err := loopback.Reserve()
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { network.Close() })

	dir, ip := t.TempDir(), network.Host(11)

	spec := store.Spec{
		Engine: store.TiKV, Host: ip, Port: layout.TiKVPort,
		DeployDir: filepath.Join(dir, "hosts", ip, "deploy"), DataDir: filepath.Join(dir, "hosts", ip, "data"),
	}

	set, err := Start(Config{
		Dir: dir, Namespaces: namespaces, Log: slog.Default(), MonitoredDir: SharedDir(dir),
		RestartAfter: 15 * time.Second,
		Machines:     []Machine{{IP: ip, Name: "tikv-1", Stores: []store.Spec{spec}}},
	})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = set.Close() })

	return set.hosts[0]
}

// Commands on a simulated host must never modify the files of this machine.
func TestChangesStayOnTheHost(t *testing.T) {
	host := startHost(t)
	unit, outside := "/etc/systemd/system/ebb-playground-test", filepath.Join(t.TempDir(), "x")

	if out, err := host.command("sudo", "touch", unit).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}

	if host.command("sudo", "touch", outside).Run() == nil {
		t.Errorf("the host can write %s", outside)
	}

	if _, err := os.Stat(unit); err == nil {
		t.Errorf("this machine has %s", unit)
	}
}

// TestSystemctl compares the fake systemctl with output recorded from systemd 252 on Debian 12, with
// tiup's TiKV unit. The recording has N for PIDs and T for timestamps.
func TestSystemctl(t *testing.T) {
	recorded, err := os.ReadFile("testdata/systemctl.txt")
	if err != nil {
		t.Fatal(err)
	}

	host := startHost(t)
	pid := regexp.MustCompile(`(?i)(pid=)[1-9][0-9]*`)

	stamp := regexp.MustCompile(`(Timestamp=)[A-Z][a-z]{2} \d{4}-\d\d-\d\d \d\d:\d\d:\d\d [A-Z]+`)
	for _, answer := range strings.Split(string(recorded), "$ ")[1:] {
		command, want, _ := strings.Cut(answer, "\n")
		cmd := host.command("sudo", "sh", "-c", command+" 2>&1")
		out, _ := cmd.Output()
		got := strings.ReplaceAll(string(out), host.Stores[0].DeployDir, "/tidb-deploy/tikv-20160")
		got = stamp.ReplaceAllString(got, "${1}T")
		if got = pid.ReplaceAllString(got, "${1}N") + fmt.Sprintf("[%d]\n", cmd.ProcessState.ExitCode()); got != want {
			t.Errorf("%s:\n%swant:\n%s", command, got, want)
		}
	}
}
