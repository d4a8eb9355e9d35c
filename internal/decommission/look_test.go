package decommission

import (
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
	"ebb/internal/diagnose"
	"ebb/internal/ownership"
	"ebb/topology"
)

// localHost runs the commands on this machine, so that the scripts meet a real shell and a real /proc.
// systemctl is a script.
type localHost struct {
	t   *testing.T
	bin string
	// prefix is a command that runs the commands.
	prefix []string
}

func newLocalHost(t *testing.T, systemctl string) localHost {
	h := localHost{t: t, bin: t.TempDir()}
	h.write(filepath.Join(h.bin, "systemctl"), "#!/bin/sh\n"+systemctl)

	return h
}

func (h localHost) write(file, text string) {
	h.t.Helper()

	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o700)); err != nil {
		h.t.Fatal(err)
	}
}

func (h localHost) Run(ctx context.Context, c Command) (string, error) {
	argv := slices.Concat(h.prefix, c.Argv)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), "PATH="+h.bin+":"+os.Getenv("PATH"), "HOME="+h.bin)

	out, err := cmd.Output()

	return string(out), err
}

// confirm returns the proof for a directory that a person has confirmed.
func (h localHost) confirm(dir string) ownership.Proof {
	h.t.Helper()

	evidence, err := ownership.Inspect(h.t.Context(), h, []string{dir})
	if err != nil {
		h.t.Fatal(err)
	}

	proof, err := evidence.Check(ownership.Claim{Confirmed: []string{dir}, ReadAt: time.Now()}).Prove(dir)
	if err != nil {
		h.t.Fatal(err)
	}

	return proof
}

// deployedIn is a store with these directories, and a unit of its user.
func deployedIn(dirs ...string) *deployment {
	site := &Site{Inventory: &topology.Topology{Global: topology.Global{SystemdMode: topology.UserUnits}}}
	return &deployment{Site: site, Instance: &topology.Instance{Unit: tikvUnit}, dirs: dirs}
}

func (h localHost) look(d *deployment, aim string, more ...string) *hostView {
	seen, err := d.askHost(h.t.Context(), h, aim, more...)
	if err != nil {
		h.t.Fatal(err)
	}

	return seen
}

// process is what the host says of a store that is silent.
func (h localHost) process(d *deployment) diagnose.Process {
	return d.process(h.look(d, whySilent), now)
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

	h, d := newLocalHost(t, fmt.Sprintf(showUnit, 0)), deployedIn("/nowhere", dir)
	d.Ports, d.ListenHost = []int{listener.Addr().(*net.TCPAddr).Port, 1}, "0.0.0.0"

	for host, listens := range map[string]bool{"127.0.77.1": true, "127.0.77.2": false, "any-name": true} {
		d.Host = host
		seen := h.look(d, whatRuns)

		processes := seen.said["process"]
		if len(processes) != 1 || !strings.HasPrefix(processes[0], fmt.Sprint(pid, " runs ")) {
			t.Errorf("processes %q, want only %d", processes, pid)
		}

		if slices.Equal(seen.ports, d.Ports[:1]) != listens {
			t.Errorf("at %s: %v", host, seen.ports)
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

		p := newLocalHost(t, fmt.Sprintf(showUnit, pid)).process(deployedIn())
		if p.Stopped != stopped || p.DiskHangs || !p.Running {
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
			h.write(filepath.Join(dir, "tikv.log"), c.log)
		}

		h.write(filepath.Join(dir, "tikv_stderr.log"), c.stderr)

		p := h.process(deployedIn(dir))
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
		h.write(filepath.Join(dir, "db", "IDENTITY"), strings.Repeat("x", 1<<20))
	}

	if err := os.Symlink(outside, link); err != nil {
		t.Fatal(err)
	}

	dirs := h.look(deployedIn(odd, link), whatGoes, "="+odd, "="+root+"/none").dirs
	if d := dirs[odd]; !d.exists || d.resolved != odd || d.bytes < 1<<20 || !d.data {
		t.Errorf("directory: %+v", d)
	}

	if !dirs[link].exists || dirs[link].resolved != outside || dirs[root+"/none"].exists {
		t.Errorf("%+v", dirs)
	}

	do := func(kind change.Kind, dir, to string) error {
		_, err := h.Run(t.Context(), removal(kind, h.confirm(dir), to))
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

}

// The removal script verifies on the host that the directory is still the one that was inspected.
func TestRemovalVerifiesTheProof(t *testing.T) {
	for name, change := range map[string]func(h localHost, dir string){
		"another database":   func(h localHost, dir string) { h.write(dir+"/db/IDENTITY", "other") },
		"a further database": func(h localHost, dir string) { h.write(dir+"/x/db/IDENTITY", "other") },
		"another directory": func(h localHost, dir string) {
			_ = os.Rename(dir, dir+".old")
			h.write(dir+"/db/IDENTITY", "own")
		},
	} {
		h := newLocalHost(t, "")
		root, _ := filepath.EvalSymlinks(t.TempDir())
		dir := root + "/data"

		h.write(dir+"/db/IDENTITY", "own")
		proof := h.confirm(dir)
		change(h, dir)

		_, err := h.Run(t.Context(), removal(StepDelete, proof, ""))
		if _, gone := os.Stat(dir + "/db/IDENTITY"); err == nil || gone != nil {
			t.Errorf("%s: removal returned %v; the data: %v", name, err, gone)
		}
	}

	if _, err := newLocalHost(t, "").Run(t.Context(), removal(StepDelete, ownership.Proof{}, "")); err == nil {
		t.Error("removal ran without a proof")
	}
}

// A deletion that fails leaves the evidence, so the next run can prove the directory again.
func TestRemovalDeletesEvidenceLast(t *testing.T) {
	h := newLocalHost(t, "")
	root, _ := filepath.EvalSymlinks(t.TempDir())
	dir := root + "/deploy"

	evidence := []string{"data/db/IDENTITY", "data/last_tikv.toml", "log/tikv.log", "scripts/run_tikv.sh", "conf/tiflash.toml"}
	for _, name := range append(evidence, "data/db/000021.sst", "conf/tikv.toml", "scripts/run_tiflash.sh") {
		h.write(dir+"/"+name, "x")
	}

	proof := h.confirm(dir)
	h.write(h.bin+"/find", "#!/bin/sh\nPATH=${PATH#*:} find \"$@\"\ncase $* in *-delete) exit 1 ;; esac")

	if _, err := h.Run(t.Context(), removal(StepDelete, proof, "")); err == nil {
		t.Fatal("removal ignored a failure")
	}

	// A directory in which only one of these remained would have no proof.
	for _, name := range []string{"data/db/000021.sst", "conf/tikv.toml", "scripts/run_tiflash.sh"} {
		if _, err := os.Stat(dir + "/" + name); err == nil {
			t.Errorf("the first pass left %s", name)
		}
	}

	for _, name := range evidence {
		if _, err := os.Stat(dir + "/" + name); err != nil {
			t.Error(err)
		}
	}
}

// db/IDENTITY is recorded before the removal. last_tikv.toml alone would be no proof without PD's record.
func TestRemovalDeletesIdentityAfterConfig(t *testing.T) {
	h := newLocalHost(t, "")
	root, _ := filepath.EvalSymlinks(t.TempDir())
	dir := root + "/data"

	h.write(dir+"/db/IDENTITY", "x")
	h.write(dir+"/last_tikv.toml", "x")

	proof := h.confirm(dir)
	h.write(h.bin+"/find", "#!/bin/sh\nPATH=${PATH#*:} find \"$@\" && [ -e data/last_tikv.toml ]")

	if _, err := h.Run(t.Context(), removal(StepDelete, proof, "")); err == nil {
		t.Fatal("removal ignored a failure")
	}

	if _, err := os.Stat(dir + "/last_tikv.toml"); err == nil {
		t.Error("the removal ended before it reached the evidence")
	}

	if _, err := os.Stat(dir + "/db/IDENTITY"); err != nil {
		t.Error(err)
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
	}{{StepEmpty, "", true},
		{StepEmpty, "/raft", false},
		{StepDelete, "", false},
		{StepDelete, "/raft", false}} {
		h, disk := newLocalHost(t, ""), t.TempDir()
		h.write(disk+"/IDENTITY", "")
		dir := filepath.Join(t.TempDir(), "tikv 1")

		const mount = `mkdir -p "$2" && mount --bind "$1" "$2" && shift 2 && exec "$@"`
		h.prefix = []string{"unshare", "-rm", "sh", "-c", mount, "sh", disk, dir + tt.at}

		_, err := h.Run(t.Context(), removal(tt.kind, h.confirm(dir), ""))
		if files, _ := os.ReadDir(disk); (err == nil) != tt.emptied || (len(files) == 0) != tt.emptied {
			t.Errorf("%+v: %v; on the disk: %v", tt, err, files)
		}
	}
}

// The unit file is kept, however often and wherever masking was cut off. It says what the unit ran,
// also when systemd has forgotten the unit.
func TestMaskKeepsTheUnitFile(t *testing.T) {
	h, d := newLocalHost(t, `case $2 in
show) printf 'LoadState=not-found\nActiveState=inactive\n' ;;
stop) exit 5 ;;
mask) [ ! -f "$HOME/.config/systemd/user/$4" ] && ln -sfn /dev/null "$HOME/.config/systemd/user/$4" ;;
esac`), deployedIn()

	file := filepath.Join(h.bin, ".config/systemd/user", tikvUnit)
	h.write(file, "ExecStart=x")

	for _, when := range []string{"first", "again, with the mask in place", "with neither file nor mask"} {
		_, err := h.Run(t.Context(), d.script("mask-unit", "", maskUnit, tikvUnit, stopSeconds))
		target, _ := os.Readlink(file)

		if ran := h.look(d, whatRuns).unit.program(); err != nil || ran != "x" || target != "/dev/null" {
			t.Errorf("%s: %v; it ran %q, and leads to %q", when, err, ran, target)
		}

		if when != "first" {
			_ = os.Remove(file)
		}
	}
}

type saying string

func (s saying) Run(context.Context, Command) (string, error) { return string(s), nil }

// An answer that is not complete says nothing.
func TestLookWithoutAnAnswer(t *testing.T) {
	whole := newBench(t).look([]string{tikvUnit, tikvData})

	for _, out := range []string{
		whole,
		"end\n",
		whole + "listener x\n",
		strings.Replace(whole, "ActiveState=", "Active=", 1),
		strings.Replace(whole, "mount ", "m ", 1),
		strings.Replace(whole, "dir ", "d ", 1),
		strings.Replace(whole, "end\n", "", 1),
	} {
		if _, err := deployedIn(tikvData).askHost(t.Context(), saying(out), whatGoes); (err == nil) != (out == whole) {
			t.Errorf("%q: %v", out, err)
		}
	}
}

// A disk that hangs does not hold up the answer, which has what was read before. The readers that
// are left behind are no processes of the store.
func TestLookAtADiskThatHangs(t *testing.T) {
	t.Parallel()

	h, d := newLocalHost(t, fmt.Sprintf(showUnit, 0)), deployedIn(t.TempDir())
	d.DeployDir = d.dirs[0]

	hangs := filepath.Join(h.bin, "hangs")
	if err := syscall.Mkfifo(hangs, 0o600); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { h.write(hangs, "") })
	h.write(d.DeployDir+"/scripts/run_tikv.sh", `--advertise-addr "10.0.0.9:20160"`)
	h.write(filepath.Join(h.bin, "df"), "#!/bin/sh\nread -r _ <"+hangs)

	if seen := h.look(d, whySilent); !seen.diskHangs() || seen.value("started") != "10.0.0.9:20160" ||
		seen.value("deploy") == "" {
		t.Errorf("it says %q", seen.said)
	}

	if processes := h.look(d, whatRuns).said["process"]; processes != nil {
		t.Errorf("processes of the store: %q", processes)
	}
}

// The scripts of tiup say where a store that the topology does not have keeps its data.
func TestFindInstance(t *testing.T) {
	h, deploy := newLocalHost(t, ""), t.TempDir()
	h.write(deploy+"/scripts/run_tikv.sh", "exec bin/tikv-server --data-dir \"/data/kv\"\n")
	h.write(deploy+"/conf/tiflash.toml", "[storage.main]\ndir = [\"/data/a\", \"/data/b\"]\n")
	h.write(h.bin+"/.config/systemd/user/kv-1.service", "ExecStart="+deploy+"/scripts/run_tikv.sh")

	c := Cleaning{deployment: *deployedIn(), prune: new(Prune)}
	c.DeployDir = deploy

	if err := c.findInstance(t.Context(), h); fmt.Sprint(c.Unit, c.DataDirs) != "kv-1.service[/data/kv /data/a /data/b]" {
		t.Errorf("%s, %q, %v", c.Unit, c.DataDirs, err)
	}
}

// A disk that is frozen can be read. No deletion begins there: nothing could end it.
func TestRemovalOnAFrozenDisk(t *testing.T) {
	h := newLocalHost(t, "")
	dir, _ := filepath.EvalSymlinks(t.TempDir())

	h.write(dir+"/data/db", "")
	proof := h.confirm(dir + "/data")
	h.write(h.bin+"/touch", "#!/bin/sh\nwhile [ -e $0 ]; do sleep 0.05; done")
	h.write(h.bin+"/timeout", "#!/bin/sh\nshift; PATH=${PATH#*:} exec timeout 0.01 \"$@\"")

	_, err := h.Run(t.Context(), removal(StepDelete, proof, ""))

	if _, gone := os.Stat(dir + "/data/db"); err == nil || gone != nil {
		t.Errorf("%v; the data: %v", err, gone)
	}
}
