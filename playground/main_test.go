package main

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// asPlayground turns the test binary into ebb-playground, because a playground's
// promises are about processes: what ends them, and what is left afterwards.
const asPlayground = "EBB_TEST_AS_PLAYGROUND"

func TestMain(m *testing.M) {
	if os.Getenv(asPlayground) != "" {
		main()
	}

	os.Exit(m.Run())
}

// user has a state directory and a temporary directory of their own.
type user struct {
	*testing.T
	state, temp string
}

func newUser(t *testing.T) *user {
	t.Helper()
	t.Parallel()

	u := &user{T: t, state: t.TempDir(), temp: t.TempDir()}
	t.Cleanup(func() { u.want(exitDone, "", "stop --all") })

	return u
}

// want runs a command line, which has to end with a code and print a text. It returns stdout.
func (u *user) want(code int, says, line string) []byte {
	u.Helper()

	var errs bytes.Buffer

	cmd := exec.Command(os.Args[0], strings.Fields(line)...)
	cmd.Env = append(os.Environ(), asPlayground+"=1", "XDG_STATE_HOME="+u.state, "TMPDIR="+u.temp)
	cmd.Stderr = &errs
	out, _ := cmd.Output() // the exit code says more

	if said := string(out) + errs.String(); cmd.ProcessState.ExitCode() != code || !strings.Contains(said, says) {
		u.Fatalf("%s: %s, want %d and %q\n%s", line, cmd.ProcessState, code, says, said)
	}

	return out
}

func TestWrongUsage(t *testing.T) {
	u := newUser(t)

	for _, line := range []string{
		"--stores 2", "--pd-count 2", "--speed NaN", "--name=", "--name ../x", "-o yaml",
		"--topology go.mod --zones 1",
		"stopp", "stop --all --name x", "fault melt", "fault stop", "fault fill 1 2 3", "fault stop 1 --undo",
	} {
		u.want(exitUsage, "hint: ", line)
	}

	u.want(exitFailed, "no such playground runs", "status")
	u.want(exitFailed, "it is not empty", "--dir .")
	u.want(exitFailed, "/bin/false ended", "--background --pd-server /bin/false")
}

func TestFaults(t *testing.T) {
	u := newUser(t)
	u.want(exitDone, "5 TiKV, 1 TiFlash, 60 Regions", "--background --regions 60 --pd-count 3")
	u.want(exitFailed, "choose another --name", "--background")

	for _, step := range [][2]string{
		{"orphan --count 2 --replace", "Regions ["},
		{"lose-majority 1", "Regions ["},
		{"stop 2 3", "done"},
		{"start 2", "is registered with PD"},
		{"new-disk 5", "ends at every start: duplicated store address\n"},
		{"busy 2", "done"},
		{"hang-disk 4", "done"},
		{"host-down tiflash-1", "done"},
		{"pd-leader pd-3", "done"},
	} {
		u.want(exitDone, step[1], "fault --name playground "+step[0])
	}

	u.want(exitFailed, "no such store", "fault stop 77")
	u.want(exitFailed, "from 0 to 1", "fault load 2")
	u.want(exitFailed, "no such playground runs", "stop --name=")

	for _, says := range []string{
		"stopped", "busy", "disk hangs", "PD leader: pd-3", "Regions without a majority: ",
	} {
		u.want(exitDone, says, "status")
	}

	u.want(exitDone, "stopped playground", "stop")

	if left, _ := os.ReadDir(u.temp); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// The hosts of a playground end with it, and its name is free again, even if it is killed.
func TestKilledPlayground(t *testing.T) {
	u := newUser(t)
	start := "--background -o json --regions 60 --stores 3 --tiflash 0"

	var ready instance
	if err := json.Unmarshal(u.want(exitDone, "", start), &ready); err != nil {
		t.Fatal(err)
	}

	if err := syscall.Kill(ready.PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}

	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		processes, _ := exec.Command("ps", "-eww", "-o", "args").Output()
		if !bytes.Contains(processes, []byte(ready.Dir)) {
			break
		}

		if time.Now().After(deadline) {
			t.Fatalf("processes of %s are left:\n%s", ready.Dir, processes)
		}
	}

	u.want(exitFailed, "another playground has used it", "--dir "+ready.Dir)
	u.want(exitDone, "", start+" --hosts=false")
	u.want(exitFailed, "has no hosts", "fault host-down tikv-1")
}
