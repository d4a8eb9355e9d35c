package monitoring

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"ebb/internal/host"
	"ebb/sshexec"
	"ebb/topology"
)

// localHost runs commands on this machine, with bin first in PATH.
type localHost struct{ bin string }

func (h localHost) Run(ctx context.Context, c sshexec.Cmd) (string, error) {
	var stderr strings.Builder

	command := exec.CommandContext(ctx, c.Argv[0], c.Argv[1:]...)
	command.Env, command.Stderr = append(os.Environ(), "PATH="+h.bin+":"+os.Getenv("PATH")), &stderr

	out, err := command.Output()
	if err != nil {
		return "", &sshexec.ExitError{Host: "localhost", Status: command.ProcessState.ExitCode(), Stderr: stderr.String()}
	}

	return string(out), nil
}

func requireProgram(t *testing.T, name string) {
	t.Helper()

	if _, err := exec.LookPath(name); err != nil {
		t.Skipf("%v; make deps installs it", err)
	}
}

// start runs a server on a free port of the loopback interface until the test ends.
func start(t *testing.T, program string, args ...string) (address string, pid int) {
	t.Helper()
	requireProgram(t, program)

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	must(t, listener.Close())

	address = listener.Addr().String()
	command := exec.Command(program, append(args, "--web.listen-address="+address)...)
	must(t, command.Start())

	t.Cleanup(func() {
		_ = command.Process.Kill()
		_ = command.Wait()
	})

	waitFor(t, "http://"+address+"/-/ready", "")

	return address, command.Process.Pid
}

// waitFor polls a URL until the response contains text, and returns that response.
func waitFor(t *testing.T, url, text string) string {
	t.Helper()

	for range 1200 {
		if body, err := getDirectly(t.Context(), url); err == nil && strings.Contains(string(body), text) {
			return string(body)
		}

		time.Sleep(100 * time.Millisecond)
	}

	t.Fatalf("%s has not responded with %q", url, text)

	return ""
}

func writeFile(t *testing.T, name, text string, mode os.FileMode) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(name), 0o755))
	must(t, os.WriteFile(name, []byte(text), mode))
}

// deploy starts a real Prometheus in tiup's layout. Its systemctl can only send SIGHUP.
func deploy(t *testing.T, config, rules string) *server {
	t.Helper()

	dir := t.TempDir()
	in := &topology.Instance{DeployDir: dir, Unit: "prometheus-9090.service"}
	writeFile(t, configPath(in), config, 0o640)
	writeFile(t, dir+"/conf/rules.yml", rules, 0o644)

	if os.Getuid() == 0 { // as on a real host, the files belong to another user
		must(t, os.Chmod(filepath.Dir(dir), 0o755))
		must(t, exec.Command("chown", "-R", "nobody:", dir).Run())
	}

	address, pid := start(t, "prometheus", "--config.file="+configPath(in), "--storage.tsdb.path="+dir+"/data")
	in.ID = address
	writeFile(t, dir+"/bin/systemctl", fmt.Sprintf("#!/bin/sh\n[ \"$*\" = 'reload -- %s' ] && kill -HUP %d\n", in.Unit, pid), 0o755)

	return &server{Deployment: host.Deployment{Instance: in, Cluster: &host.Cluster{
		Topology: new(topology.Topology),
		LogIn:    func(context.Context, string, bool) (host.Runner, error) { return localHost{dir + "/bin"}, nil },
		Sleep: func(_ context.Context, d time.Duration) error {
			time.Sleep(d / 5)
			return nil
		},
	}}}
}

func ownerAndMode(t *testing.T, name string) string {
	t.Helper()

	var stat syscall.Stat_t
	must(t, syscall.Stat(name, &stat))

	return fmt.Sprintf("%d:%d %o", stat.Uid, stat.Gid, stat.Mode)
}

const loopbackConfig = `scrape_configs:
- job_name: tikv
  static_configs:
  - targets:
    - '127.0.0.1:1'
    - '127.0.0.1:2' # stays
`

func TestRemoveFromRealPrometheus(t *testing.T) {
	const target, line = "127.0.0.1:1", "    - '127.0.0.1:1'\n"

	edited := strings.Replace(loopbackConfig, line, "", 1)

	tests := []struct {
		name     string
		isHidden bool
		// files are written to the deploy directory after the start.
		files   map[string]string
		wantErr string
	}{
		{name: "API is reachable"},
		{name: "API is reachable only from the host", isHidden: true},
		{name: "earlier run did not reload", files: map[string]string{"conf/prometheus.yml": edited}},
		{name: "promtool rejects", files: map[string]string{"conf/rules.yml": "{"}, wantErr: "edit "},
		{name: "systemd fails", files: map[string]string{"bin/systemctl": "#!/bin/sh\nexit 1"}, wantErr: "was restored"},
		{name: "runs outside its unit", files: map[string]string{"bin/systemctl": failingSystemctl("loaded", "dead")}, wantErr: "was restored"},
		{name: "signal is lost", files: map[string]string{"bin/systemctl": "#!/bin/sh\n"}, wantErr: "has not loaded"},
		{
			name:    "Prometheus rejects",
			files:   map[string]string{"conf/rules.yml": "{", "bin/prometheus/promtool": "#!/bin/sh\n"},
			wantErr: "has not loaded the new configuration; the previous file was restored",
		},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()

			const rules = "rule_files: [rules.yml]\n"

			s := deploy(t, loopbackConfig+rules, "")
			s.isHidden = test.isHidden
			file := configPath(s.Instance)
			before := ownerAndMode(t, file)

			for name, text := range test.files {
				writeFile(t, filepath.Join(s.Instance.DeployDir, name), strings.Replace(text, edited, edited+rules, 1), 0o755)
			}

			err, want := s.remove(t.Context(), []string{target}), loopbackConfig
			if test.wantErr == "" {
				must(t, err)

				want = edited

				if loaded := waitFor(t, "http://"+s.Instance.ID+"/api/v1/status/config", ""); strings.Contains(loaded, target) {
					t.Errorf("Prometheus still has the target: %s", loaded)
				}
			} else if err == nil || !strings.Contains(err.Error(), test.wantErr) {
				t.Errorf("got error %v, want %q", err, test.wantErr)
			}

			if got := readFile(t, file); got != want+rules {
				t.Errorf("got file\n%s\nwant\n%s", got, want+rules)
			}

			if after := ownerAndMode(t, file); after != before {
				t.Errorf("owner and mode changed from %s to %s", before, after)
			}
		})
	}
}

// newStoppedServer returns a server that has a configuration file, but no process.
func newStoppedServer(t *testing.T) *server {
	t.Helper()

	s := &server{Deployment: host.Deployment{Instance: &topology.Instance{DeployDir: t.TempDir()}}, runner: localHost{"/bin"}}
	writeFile(t, configPath(s.Instance), loopbackConfig, 0o644)
	writeFile(t, s.Instance.DeployDir+"/bin/prometheus/promtool", "#!/bin/sh\nid -un >promtool-user\n", 0o755)

	return s
}

// failingSystemctl returns a systemctl that can only show the state of a unit.
func failingSystemctl(loadState, subState string) string {
	return fmt.Sprintf("#!/bin/sh\n[ $1 = show ] && echo LoadState=%s && echo SubState=%s\n", loadState, subState)
}

func TestEditOfStoppedServerStays(t *testing.T) {
	for _, tt := range []struct {
		loadState, subState string
		isStopped           bool
	}{
		{"loaded", "dead", true},
		{"loaded", "failed", true},
		{"loaded", "auto-restart", true},
		{"loaded", "running", false},
		{"not-found", "dead", false},
	} {
		in := newStoppedServer(t).Instance
		in.ID = "127.0.0.1:1"
		writeFile(t, in.DeployDir+"/bin/systemctl", failingSystemctl(tt.loadState, tt.subState), 0o755)

		var note string

		editor := NewEditor(&host.Cluster{
			Topology: new(topology.Topology),
			LogIn:    func(context.Context, string, bool) (host.Runner, error) { return localHost{in.DeployDir + "/bin"}, nil },
			Notify:   func(format string, args ...any) { note = fmt.Sprintf(format, args...) },
		}, t.Errorf)

		err := editor.removeFromServer(t.Context(), in, []string{"127.0.0.1:2"})
		isEdited := readFile(t, configPath(in)) != loopbackConfig

		if (err == nil) != tt.isStopped || isEdited != tt.isStopped || strings.Contains(note, "next start") != tt.isStopped {
			t.Errorf("%+v: got error %v, note %q, edited: %t", tt, err, note, isEdited)
		}
	}
}

func TestReplaceRejectsIncompleteCopy(t *testing.T) {
	s := newStoppedServer(t)

	_, err := s.runConfigScript(t.Context(), "replace", checksum([]byte(loopbackConfig)), checksum([]byte(loopbackConfig[:20])), "0:16")
	if err == nil || readFile(t, configPath(s.Instance)) != loopbackConfig {
		t.Errorf("got error %v, want an error and an unchanged file", err)
	}
}

func TestEditDoesNotDisturbReader(t *testing.T) {
	s := newStoppedServer(t)

	reader, err := os.Open(configPath(s.Instance))
	must(t, err)

	defer reader.Close()

	_, err = s.editFile(t.Context(), []string{"127.0.0.1:1"})
	must(t, err)

	if text, err := io.ReadAll(reader); err != nil || string(text) != loopbackConfig {
		t.Errorf("a reader of the old file got error %v and\n%s", err, text)
	}
}

func TestEditRunsAsOwnerOfDeployDir(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can change the user")
	}

	s := newStoppedServer(t)
	dir, file := s.Instance.DeployDir, configPath(s.Instance)
	must(t, os.Chmod(filepath.Dir(dir), 0o755))
	must(t, exec.Command("chown", "-R", "nobody:", dir).Run())

	_, err := s.editFile(t.Context(), []string{"127.0.0.1:1"})
	must(t, err)

	if user := readFile(t, dir+"/conf/promtool-user"); user != "nobody\n" {
		t.Errorf("promtool ran as %q, want nobody", user)
	}

	must(t, os.Chown(file, 0, 0))

	if _, err := s.editFile(t.Context(), []string{"127.0.0.1:2"}); err == nil || !strings.Contains(err.Error(), "cannot preserve the owner") {
		t.Errorf("got error %v for a file of another user, want a refusal", err)
	}
}

func TestProtectedAPI(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) })

	for name, newAPI := range map[string]func(http.Handler) *httptest.Server{"login": httptest.NewServer, "HTTPS": httptest.NewTLSServer} {
		for _, isHidden := range []bool{false, true} {
			api, s := newAPI(handler), newStoppedServer(t)
			s.Instance.ID, s.isHidden = api.Listener.Addr().String(), isHidden

			if err := s.checkLoaded(t.Context(), nil); !errors.Is(err, errProtected) {
				t.Errorf("%s, from the host: %t: got error %v, want %v", name, isHidden, err, errProtected)
			}

			api.Close()
		}
	}
}

// Prometheus reports the new configuration even if it could apply only a part of it.
func TestFailedReloadIsNotConfirmed(t *testing.T) {
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"data": {"yaml": "scrape_configs: []", "reloadConfigSuccess": false}}`)
	}))
	defer api.Close()

	s := newStoppedServer(t)
	s.Instance.ID = api.Listener.Addr().String()

	if err := s.checkLoaded(t.Context(), []string{"127.0.0.1:1"}); !errors.Is(err, errNotLoaded) {
		t.Errorf("got error %v, want %v", err, errNotLoaded)
	}
}

func TestReplaceKeepsConcurrentEdit(t *testing.T) {
	s := newStoppedServer(t)

	_, err := s.runConfigScript(t.Context(), "replace", checksum([]byte("read earlier")), checksum(nil), "0:0")
	if !isConcurrentEdit(err) || readFile(t, configPath(s.Instance)) != loopbackConfig {
		t.Errorf("got error %v, want a concurrent edit and an unchanged file", err)
	}
}

func TestOnlyDeadStoreAlerts(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	writeFile(t, dir+"/am.yml", "{route: {receiver: blackhole}, receivers: [{name: blackhole}]}", 0o644)
	alertmanager, _ := start(t, "prometheus-alertmanager", "--config.file="+dir+"/am.yml", "--storage.path="+dir, "--cluster.listen-address=")

	metrics := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	removed, dead := httptest.NewServer(metrics), httptest.NewServer(metrics)
	removedTarget, deadTarget := removed.Listener.Addr().String(), dead.Listener.Addr().String()

	s := deploy(t, fmt.Sprintf(`global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [rules.yml]
alerting: {alertmanagers: [{static_configs: [{targets: ['%s']}]}]}
scrape_configs: [{job_name: tikv, static_configs: [{targets: ['%s', '%s']}]}]
`, alertmanager, removedTarget, deadTarget), "groups: [{name: g, rules: [{alert: Down, expr: up == 0, for: 10s}]}]")

	waitFor(t, "http://"+s.Instance.ID+"/api/v1/query?query=sum(up)", `"2"`)
	must(t, s.remove(t.Context(), []string{removedTarget}))
	removed.Close()
	dead.Close()

	alerts := waitFor(t, "http://"+alertmanager+"/api/v2/alerts", deadTarget)
	pending := waitFor(t, "http://"+s.Instance.ID+"/api/v1/alerts", deadTarget)

	if strings.Contains(alerts+pending, removedTarget) {
		t.Errorf("the removed store has an alert:\n%s\n%s", alerts, pending)
	}
}

func TestStalledScaleInRule(t *testing.T) {
	requireProgram(t, "promtool")

	if out, err := exec.Command("promtool", "test", "rules", "testdata/rules_test.yml").CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}

// Root must not use a file or a link that another user can replace.
func TestScriptRunsAsOwner(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can change the owner of a file")
	}

	for setup, want := range map[string]string{
		"true":                               "root",
		"rm -r disk/bin":                     "root",
		"chown -R nobody disk":               "nobody",
		"chown -h nobody link":               "nobody",
		"chown nobody disk/conf":             "nobody",
		"chown nobody disk/bin":              "nobody",
		"chown nobody disk/bin/prometheus/*": "nobody",
		"chown -R nobody disk/bin/prometheus && mv disk/bin/prometheus . && ln -s ../../prometheus disk/bin": "nobody",
	} {
		dir := t.TempDir()
		writeFile(t, dir+"/disk/conf/prometheus.yml", "", 0o644)
		writeFile(t, dir+"/disk/bin/prometheus/promtool", "", 0o755)
		must(t, exec.Command("sh", "-c", `cd "$0" && ln -s disk link && `+setup, dir).Run())

		out, err := exec.Command("sh", "-c", asOwnerScript, "sh", "id -un", dir+"/link").Output()
		if got := strings.TrimSpace(string(out)); err != nil || got != want {
			t.Errorf("after %s: ran as %q (%v), want %s", setup, got, err, want)
		}
	}
}
