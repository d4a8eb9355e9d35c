package host_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"ebb/internal/host"
	"ebb/internal/host/hosttest"
	"ebb/internal/testing/clustertest"
	"ebb/sshexec"
)

func start(t *testing.T, args ...string) int {
	t.Helper()

	c := exec.Command(args[0], args[1:]...)
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = c.Process.Kill(); _ = c.Wait() })

	return c.Process.Pid
}

func TestInspectFindsProcesses(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "tikv 20160 $x'") // contains shell metacharacters
	pid := start(t, "sh", "-c", "sleep 60; :", "tikv-server", "--data-dir="+dir+"/db")
	start(t, "sh", "-c", "sleep 60; :", "tikv-server", "--data-dir", dir+"0") // belongs to another store

	listener, err := net.Listen("tcp", "127.0.77.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	h, d := hosttest.NewLocal(t, fmt.Sprintf(hosttest.ShowUnit, 0)), hosttest.DeployedIn("/nowhere", dir)
	d.Instance.Ports, d.Instance.ListenHost = []int{listener.Addr().(*net.TCPAddr).Port, 1}, "0.0.0.0"

	for name, listens := range map[string]bool{"127.0.77.1": true, "127.0.77.2": false, "any-name": true} {
		d.Instance.Host = name
		seen := h.Inspect(d, host.InspectProcesses)

		processes := seen.Lines["process"]
		if len(processes) != 1 || !strings.HasPrefix(processes[0], fmt.Sprint(pid, " runs ")) {
			t.Errorf("processes %q, want only %d", processes, pid)
		}

		if slices.Equal(seen.Ports, d.Instance.Ports[:1]) != listens {
			t.Errorf("at %s: %v", name, seen.Ports)
		}
	}
}

func TestInspectIgnoresLogReaders(t *testing.T) {
	// Each script gets the file as $1, prints a line when its files are open, and ends with its input.
	const wait = "echo; read -r _"

	for name, tt := range map[string]struct {
		file, script      string
		isMain, isIgnored bool
	}{
		"reader":             {file: "tikv.log", script: `exec 3<"$1"; ` + wait, isIgnored: true},
		"deleted log":        {file: "tikv.log.1", script: `exec 3<"$1"; rm "$1"; ` + wait, isIgnored: true},
		"parent of a reader": {file: "tikv.log", script: `(exec 3<"$1"; ` + wait + "); :", isIgnored: true},
		"writer":             {file: "tikv.log", script: `exec 3<"$1" 4>>"$1"; ` + wait},
		"read and write":     {file: "tikv.log", script: `exec 3<>"$1"; ` + wait},
		"nothing open yet":   {file: "tikv.log", script: wait},
		"also reads data":    {file: "tikv.log", script: `exec 3<"$1" 4<"${1%/*}/1.sst"; ` + wait},
		"names data":         {file: "1.sst", script: `exec 3<"${1%/*}/tikv.log"; ` + wait},
		"write-ahead log":    {file: "000012.log", script: `exec 3<"$1"; ` + wait},
		"main process":       {file: "tikv.log", script: `exec 3<"$1"; ` + wait, isMain: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), `tikv 20160 \t$x'`)
			h := hosttest.NewLocal(t, fmt.Sprintf(hosttest.ShowUnit, 0))

			for _, file := range []string{tt.file, "tikv.log", "1.sst"} {
				h.WriteFile(filepath.Join(dir, file), "")
			}

			c := exec.Command("sh", "-c", tt.script, "sh", filepath.Join(dir, tt.file))
			stdin, _ := c.StdinPipe()
			stdout, _ := c.StdoutPipe()

			if err := c.Start(); err != nil {
				t.Fatal(err)
			}

			t.Cleanup(func() { _ = stdin.Close(); _ = c.Wait() })

			if _, err := stdout.Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}

			if tt.isMain {
				h = hosttest.NewLocal(t, fmt.Sprintf(hosttest.ShowUnit, c.Process.Pid))
			}

			processes := h.Inspect(hosttest.DeployedIn("/nowhere", dir), host.InspectProcesses).Lines["process"]
			if (processes == nil) != tt.isIgnored {
				t.Errorf("got processes %q, want none: %t", processes, tt.isIgnored)
			}
		})
	}
}

// A process stopped by SIGSTOP is distinguished from a running one.
func TestInspectStoppedProcess(t *testing.T) {
	for _, stopped := range []bool{false, true} {
		pid := start(t, "sleep", "60")
		if stopped {
			_ = syscall.Kill(pid, syscall.SIGSTOP)
		}

		p := hosttest.NewLocal(t, fmt.Sprintf(hosttest.ShowUnit, pid)).Process(hosttest.DeployedIn())
		if p.Stopped != stopped || p.DiskHangs || !p.Running {
			t.Errorf("stopped %v: %+v", stopped, p)
		}
	}
}

// The log yields the number of failed starts since the store was last ready, and the last error.
func TestInspectReadsLog(t *testing.T) {
	started := time.Now()
	line := func(ago time.Duration, level, message string) string {
		return fmt.Sprintf("[%s +08:00] [%s] [server.rs:1] [%q] [thread_id=1]\n",
			started.Add(-ago).Format("2006/01/02 15:04:05.000"), level, message)
	}

	ready := line(time.Hour, "INFO", "TiKV is ready to serve")

	failed := line(2*time.Minute, "FATAL", `failed to start: Other("x")`) + line(time.Minute, "INFO",
		"Welcome to TiKV") + line(time.Minute, "FATAL", "the last one")

	h := hosttest.NewLocal(t, `printf 'LoadState=loaded\nActiveState=activating\nMainPID=0\n'`)
	for name, c := range map[string]struct {
		log, stderr string
		tries       int
		wantError   string
	}{
		"in vain":   {ready + failed, "", 2, "the last one"},
		"succeeded": {failed + line(0, "INFO", "TiKV is ready to serve"), "", 0, ""},
		"as JSON": {
			`{"time":"2026/12/22 09:16:00.123 +08:00","level":"FATAL","message":"no space"}` + "\n",
			"",
			1,
			"no space",
		},
		"cut off": {strings.TrimSuffix(line(0, "FATAL", strings.Repeat("x", 3000)), "\n"), "", 1, "xxxx"},
		"the log ends with a start that went well": {ready, "No space left on device\n", 0, "No space"},
		"no log": {
			"",
			"failed to create engine log dir: No space left on device (os error 28)\n",
			0,
			"No space left on device",
		},
	} {
		dir := t.TempDir()
		if c.log != "" {
			h.WriteFile(filepath.Join(dir, "tikv.log"), c.log)
		}

		h.WriteFile(filepath.Join(dir, "tikv_stderr.log"), c.stderr)

		p := h.Process(hosttest.DeployedIn(dir))
		if p.Tries != c.tries || !strings.Contains(p.LastError, c.wantError) || c.wantError == "" && p.LastError != "" {
			t.Errorf("%s: %+v", name, p)
		}

		// The host's clock has a resolution of one second.
		earliest, latest := 2*time.Minute-2*time.Second, 2*time.Minute+time.Since(started)+2*time.Second
		if age := clustertest.Now.Sub(p.FirstTry); name == "in vain" && (age < earliest || age > latest) {
			t.Errorf("first try %s ago", age)
		}
	}
}

// A start that cannot open its logs writes its reason only to standard error.
func TestInspectReportsLatestStart(t *testing.T) {
	const (
		crash    = "failed to get snapshot after 5 times"
		damage   = "Corruption: bad block"
		readOnly = "failed to initialize rocksdb log with file /data/rocksdb.info: Read-only file system (os error 30)"
		noise    = "pure virtual method called"
	)

	h := hosttest.NewLocal(t, `printf 'LoadState=loaded\nActiveState=activating\nMainPID=0\n'`)
	crashedAt := time.Now().Add(-time.Hour)

	for name, tt := range map[string]struct {
		logged, stderr string
		delay          time.Duration
		want           string
	}{
		"later start":             {logged: crash, stderr: readOnly, delay: time.Minute, want: readOnly},
		"earlier start":           {logged: crash, stderr: readOnly, delay: -time.Minute, want: crash},
		"noise of the same start": {logged: crash, stderr: noise, delay: time.Second, want: crash},
		"noise after damage":      {logged: damage, stderr: noise, delay: time.Minute, want: damage},
		"deprecated setting": {
			logged: crash, stderr: "deprecated configuration, log-level has been moved to log.level", delay: time.Minute, want: crash,
		},
	} {
		dir := t.TempDir()
		writeAt := func(file, line string, at time.Time) {
			h.WriteFile(dir+file, line+"\n")

			if err := os.Chtimes(dir+file, at, at); err != nil {
				t.Fatal(err)
			}
		}

		writeAt("/tikv.log", fmt.Sprintf("[%s] [FATAL] [lib.rs:1] [%q]", crashedAt.Format(time.DateTime), tt.logged), crashedAt)
		writeAt("/tikv_stderr.log", tt.stderr, crashedAt.Add(tt.delay))

		if got := h.Process(hosttest.DeployedIn(dir)).LastError; got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

type fixedOutput string

func (s fixedOutput) Run(context.Context, sshexec.Cmd) (string, error) { return string(s), nil }

// Incomplete output is an error.
func TestInspectRejectsIncompleteOutput(t *testing.T) {
	whole := hosttest.NewBench(t).InspectOutput([]string{hosttest.TiKVUnit, hosttest.TiKVData})

	for _, out := range []string{
		whole,
		"end\n",
		whole + "listener x\n",
		strings.Replace(whole, "ActiveState=", "Active=", 1),
		strings.Replace(whole, "mount ", "m ", 1),
		strings.Replace(whole, "dir ", "d ", 1),
		strings.Replace(whole, "end\n", "", 1),
	} {
		if _, err := hosttest.DeployedIn(hosttest.TiKVData).Inspect(t.Context(), fixedOutput(out), host.InspectSizes); (err == nil) != (out == whole) {
			t.Errorf("%q: %v", out, err)
		}
	}
}

// A hung disk does not block the inspection, which returns the facts gathered so far. The blocked readers
// that it leaves behind do not count as processes of the store.
func TestInspectHungDisk(t *testing.T) {
	t.Parallel()

	h, d := hosttest.NewLocal(t, fmt.Sprintf(hosttest.ShowUnit, 0)), hosttest.DeployedIn(t.TempDir())
	d.Instance.DeployDir = d.OwnDirs[0]

	hangs := filepath.Join(h.Bin, "hangs")
	if err := syscall.Mkfifo(hangs, 0o600); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { h.WriteFile(hangs, "") })
	h.WriteFile(d.Instance.DeployDir+"/scripts/run_tikv.sh", `--advertise-addr "10.0.0.9:20160"`)
	h.WriteFile(filepath.Join(h.Bin, "df"), "#!/bin/sh\nread -r _ <"+hangs)

	if seen := h.Inspect(d, host.InspectFailure); !seen.HasDiskTimedOut() || seen.Value("started") != "10.0.0.9:20160" ||
		seen.Value("deploy") == "" {
		t.Errorf("it reports %q", seen.Lines)
	}

	if processes := h.Inspect(d, host.InspectProcesses).Lines["process"]; processes != nil {
		t.Errorf("processes of the store: %q", processes)
	}
}

// Arguments can contain passwords, and messages are stored in PD.
func TestInspectOmitsArguments(t *testing.T) {
	dir := t.TempDir()
	pid := start(t, "sh", "-c", "sleep 60; :", "backup", "--password=hunter2", "--path="+dir)
	h, d := hosttest.NewLocal(t, `printf 'LoadState=loaded\nActiveState=inactive\n'`), hosttest.DeployedIn(dir)

	if got, _ := h.Inspect(d, host.InspectProcesses).Running(); got != fmt.Sprintf("process %d (sh)", pid) {
		t.Errorf("got %q, want only the PID and the name", got)
	}

	_, err := d.Inspect(t.Context(), fixedOutput("ExecStart=/bin/backup --password=hunter2\n"), host.InspectProcesses)
	if err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got error %v, want one without the arguments", err)
	}
}
