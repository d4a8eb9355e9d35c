package decommission

import (
	"bytes"
	"context"
	"errors"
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

	"ebb/internal/change"
)

// localHost runs the commands on this machine, so that the scripts meet a real shell and a real /proc.
// systemctl is a script.
type localHost struct {
	t   *testing.T
	bin string
}

func newLocalHost(t *testing.T, systemctl string) localHost {
	h := localHost{t, t.TempDir()}
	h.write(filepath.Join(h.bin, "systemctl"), "#!/bin/sh\n"+systemctl)
	return h
}

func (h localHost) write(file, text string) {
	h.t.Helper()

	if err := os.WriteFile(file, []byte(text), 0o700); err != nil {
		h.t.Fatal(err)
	}
}

func (h localHost) Run(ctx context.Context, c Command) (string, error) {
	cmd := exec.CommandContext(ctx, c.Argv[0], c.Argv[1:]...)
	cmd.Env = append(os.Environ(), "PATH="+h.bin+":"+os.Getenv("PATH"), "HOME="+h.bin)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()

	if stderr.Len() > 0 {
		h.t.Logf("%s", stderr.String())
	}

	return stdout.String(), err
}

func (h localHost) look(p *Place, aim Aim, others ...string) *Seen {
	h.t.Helper()
	p.Unit = tikvUnit
	seen, err := p.Look(h.t.Context(), h, aim, now, nil, others)
	if err != nil {
		h.t.Fatal(err)
	}

	return seen
}

const showUnit = `printf 'LoadState=loaded\nActiveState=active\nMainPID=%d\n'`

func start(t *testing.T, args ...string) int {
	t.Helper()

	c := exec.Command(args[0], args[1:]...)
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = c.Process.Kill(); _ = c.Wait() })

	return c.Process.Pid
}

func TestLookForProcesses(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "tikv 20160 $x'") // what a shell would trip over
	pid := start(t, "sh", "-c", "sleep 60; :", "tikv-server", "--data-dir="+dir+"/db")
	start(t, "sh", "-c", "sleep 60; :", "tikv-server", "--data-dir", dir+"0") // of another store

	listener, err := net.Listen("tcp", "127.0.77.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	port := listener.Addr().(*net.TCPAddr).Port
	p := &Place{Dirs: []Dir{{Path: "/nowhere"}, {Path: dir}}, Ports: []int{port, 1}}
	seen := newLocalHost(t, fmt.Sprintf(showUnit, 0)).look(p, ToStop)
	if len(seen.Processes) != 1 || seen.Processes[0].PID != fmt.Sprint(pid) || seen.Processes[0].Killed {
		t.Errorf("processes %+v, want only %d", seen.Processes, pid)
	}

	for _, tt := range []struct {
		listen []string
		here   bool
	}{
		{[]string{"127.0.77.1"}, true}, {[]string{"127.0.77.2"}, false}, {[]string{"0.0.0.0", "127.0.77.1"}, true},
		{[]string{"127.0.77.2", "some-host-name"}, true}, // which could be any address
	} {
		p.Listen = tt.listen
		if open := seen.Listening(p); slices.Equal(open, []int{port}) != tt.here {
			t.Errorf("at %q: %v", tt.listen, open)
		}
	}
}

// A process that got SIGSTOP is told from one that runs.
func TestLookAtAStoppedProcess(t *testing.T) {
	for _, stopped := range []bool{false, true} {
		pid := start(t, "sleep", "60")
		if stopped {
			_ = syscall.Kill(pid, syscall.SIGSTOP)
		}

		seen := newLocalHost(t, fmt.Sprintf(showUnit, pid)).look(new(Place), ToTell)
		if p := seen.Process; p.Stopped != stopped || p.DiskHangs || !p.Running {
			t.Errorf("stopped %v: %+v", stopped, p)
		}
	}
}

// The log tells how often a store has tried to start since it was ready, and why in vain.
func TestLookAtTheLog(t *testing.T) {
	line := func(ago time.Duration, level, message string) string {
		return fmt.Sprintf("[%s +08:00] [%s] [server.rs:1] [%q] [thread_id=1]\n",
			time.Now().Add(-ago).Format("2006/01/02 15:04:05.000"), level, message)
	}

	ready := line(time.Hour, "INFO", "TiKV is ready to serve")

	failed := line(2*time.Minute, "FATAL", `failed to start: Other("x")`) + line(time.Minute, "INFO",
		"Welcome to TiKV") + line(time.Minute, "FATAL", "the last one")

	h := newLocalHost(t, `printf 'LoadState=loaded\nActiveState=activating\nMainPID=0\n'`)
	for name, c := range map[string]struct {
		log, stderr string
		tries       int
		says        string
	}{
		"in vain":   {ready + failed, "", 2, "the last one"},
		"succeeded": {failed + ready, "", 0, ""},
		"as JSON": {
			`{"time":"2026/12/22 09:16:00.123 +08:00","level":"FATAL","message":"no space"}` + "\n",
			"",
			1,
			"no space",
		},
		"cut off": {strings.TrimSuffix(line(0, "FATAL", strings.Repeat("x", 3000)), "\n"), "", 1, "xxxx"},
		"no log": {
			"",
			"failed to create engine log dir: No space left on device (os error 28)\n",
			0,
			"No space left on device",
		},
	} {
		dir := t.TempDir()
		if c.log != "" {
			h.write(filepath.Join(dir, "tikv.log"), c.log)
		}

		h.write(filepath.Join(dir, "tikv_stderr.log"), c.stderr)

		p := h.look(&Place{Dirs: []Dir{{Path: dir}}}, ToTell).Process
		if p.Tries != c.tries || !strings.Contains(p.LastError, c.says) || c.says == "" && p.LastError != "" {
			t.Errorf("%s: %+v", name, p)
		}

		if age := now.Sub(p.FirstTry); name == "in vain" && (age < 110*time.Second || age > 130*time.Second) {
			t.Errorf("first try %s ago", age)
		}
	}
}

// The scripts that look and those that delete, on real directories.
func TestRealDirectories(t *testing.T) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	h := newLocalHost(t, fmt.Sprintf(showUnit, 0))

	odd, outside, link := filepath.Join(root, "a b$c'd*"), filepath.Join(root, "outside"), filepath.Join(root, "link")
	for _, dir := range []string{odd, outside} {
		if err := os.MkdirAll(filepath.Join(dir, "db"), 0o755); err != nil {
			t.Fatal(err)
		}

		h.write(filepath.Join(dir, "db", "IDENTITY"), strings.Repeat("x", 1<<20))
	}

	if err := os.Symlink(outside, link); err != nil {
		t.Fatal(err)
	}

	dirs := h.look(&Place{Dirs: []Dir{{odd, "data"}, {link, "log"}}}, Delete, root+"/none").Dirs
	if d := dirs[odd]; !d.Exists || d.Resolved != odd || d.Bytes < 1<<20 || !d.Data ||
		time.Since(d.Since) > time.Hour {
		t.Errorf("directory: %+v", d)
	}

	if !dirs[link].Exists || dirs[link].Resolved != outside || dirs[root+"/none"].Exists {
		t.Errorf("%+v", dirs)
	}

	do := func(kind change.Kind, dir, to string) error {
		_, err := h.Run(t.Context(), removal(kind, dir, to))
		return err
	}
	if do(StepDelete, link, "") == nil || do(StepRename, odd, outside) == nil {
		t.Error("deleted through a link, or renamed onto something that exists")
	}

	if _, err := os.Stat(filepath.Join(outside, "db", "IDENTITY")); err != nil {
		t.Fatalf("what the link leads to: %v", err)
	}

	renamed := odd + ".ebb"
	if err := do(StepRename, odd, renamed); err != nil {
		t.Error(err)
	}

	if do(StepEmpty, renamed, "") == nil {
		t.Error("a disk that is not mounted counts as emptied")
	}

	if err := do(StepDelete, renamed, ""); err != nil {
		t.Error(err)
	}

	if do(StepDelete, "/proc", "") == nil {
		t.Error("deleted what is mounted")
	}
}

// A disk that is mounted at a directory is emptied. One that is mounted below it keeps all from going.
func TestRealMounts(t *testing.T) {
	if out, err := exec.Command("unshare", "-rm", "true").CombinedOutput(); err != nil {
		t.Skipf("no mounts of our own: %v %s", err, out)
	}

	for _, tt := range []struct {
		kind    change.Kind
		at      string
		emptied bool
	}{{StepEmpty, "", true}, {StepEmpty, "/raft", false}, {StepDelete, "", false}, {StepDelete, "/raft", false}} {
		h, disk := newLocalHost(t, ""), t.TempDir()
		h.write(disk+"/IDENTITY", "")
		dir := filepath.Join(t.TempDir(), "tikv 1")
		c := removal(tt.kind, dir, "")
		const mount = `mkdir -p "$2" && mount --bind "$1" "$2" && shift 2 && exec "$@"`
		c.Argv = append([]string{"unshare", "-rm", "sh", "-c", mount, "sh", disk, dir + tt.at}, c.Argv...)

		_, err := h.Run(t.Context(), c)
		if files, _ := os.ReadDir(disk); (err == nil) != tt.emptied || (len(files) == 0) != tt.emptied {
			t.Errorf("%+v: %v; on the disk: %v", tt, err, files)
		}
	}
}

// The unit file is kept, however often and wherever masking was cut off.
func TestMaskKeepsTheUnitFile(t *testing.T) {
	h := newLocalHost(t, `[ "$1" != --user ] || shift
case $1 in
show) echo ActiveState=inactive ;;
mask) [ ! -f "$HOME/.config/systemd/user/$3" ] && ln -sfn /dev/null "$HOME/.config/systemd/user/$3" ;;
esac`)

	dir := filepath.Join(h.bin, ".config/systemd/user")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}

	unit, p := filepath.Join(dir, tikvUnit), &Place{UserUnits: true}
	h.write(unit, "ExecStart=x")

	for _, when := range []string{"first", "again, with the mask in place", "with neither file nor mask"} {
		if _, err := h.Run(t.Context(), p.script(mask, tikvUnit, "20")); err != nil {
			t.Errorf("%s: %v", when, err)
		}

		kept, _ := os.ReadFile(unit + fencedSuffix)
		if target, _ := os.Readlink(unit); string(kept) != "ExecStart=x" || target != "/dev/null" {
			t.Errorf("%s: kept %q, the unit leads to %q", when, kept, target)
		}

		if when != "first" {
			_ = os.Remove(unit)
		}
	}
}

// An answer that is not complete says nothing.
func TestLookWithoutAnAnswer(t *testing.T) {
	whole := newFakeHost(t).look([]string{tikvUnit})
	for _, out := range []string{
		"",
		"end\n",
		strings.Replace(whole, "ActiveState=", "Active=", 1),
		strings.ReplaceAll(whole, "mount ", "m "),
		whole + "listener x\n",
	} {
		h := hostFunc(func(Command) (string, error) { return out, nil })
		if _, err := (&Place{Unit: tikvUnit}).Look(t.Context(), h, ToStop, now, nil, nil); err == nil {
			t.Errorf("%q was taken for an answer", out)
		}
	}
}

type hostFunc func(Command) (string, error)

func (f hostFunc) Run(_ context.Context, c Command) (string, error) { return f(c) }

// A disk that hangs does not hold up the answer, which has what was read before. The readers that are
// left behind are no processes of the store.
func TestLookAtADiskThatHangs(t *testing.T) {
	t.Parallel()
	h, deploy := newLocalHost(t, fmt.Sprintf(showUnit, 0)), t.TempDir()
	hangs := filepath.Join(h.bin, "hangs")
	if err := errors.Join(os.Mkdir(deploy+"/scripts", 0o700), syscall.Mkfifo(hangs, 0o600)); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { h.write(hangs, "") })
	h.write(deploy+"/scripts/run_tikv.sh", `--advertise-addr "10.0.0.9:20160"`)
	h.write(filepath.Join(h.bin, "df"), "#!/bin/sh\nread -r _ <"+hangs)

	p := &Place{DeployDir: deploy, Dirs: []Dir{{Path: deploy}}}
	if seen := h.look(p, ToTell); !seen.DiskHangs || seen.Advertised != "10.0.0.9:20160" {
		t.Errorf("hangs: %v, started for %q", seen.DiskHangs, seen.Advertised)
	}

	if seen := h.look(p, ToStop); len(seen.Processes) > 0 {
		t.Errorf("processes of the store: %+v", seen.Processes)
	}
}

// A fence that was cut off has moved the unit file aside, and systemd knows the unit no more.
func TestMaskGoesOn(t *testing.T) {
	h := newLocalHost(t, `case $2 in
show) printf 'LoadState=not-found\nActiveState=inactive\n' ;;
stop) exit 5 ;;
esac`)

	dir := filepath.Join(h.bin, ".config/systemd/user")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}

	h.write(filepath.Join(dir, tikvUnit+fencedSuffix), "ExecStart=x")

	p := &Place{UserUnits: true}
	if runs := h.look(p, ToStop).Units[tikvUnit].ExecStart; runs != "x" {
		t.Errorf("it ran %q", runs)
	}

	if _, err := h.Run(t.Context(), p.script(mask, tikvUnit, "20")); err != nil {
		t.Error(err)
	}
}
