package host_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"ebb/internal/host"
	"ebb/internal/host/hosttest"
	"ebb/internal/testing/clustertest"
)

// storeProgram has two threads and a listening socket, like a small TiKV. Its arguments are a mode
// ("write" to a file, or "leave" the main thread) and a directory.
const storeProgram = `
#include <fcntl.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

int file = -1;

void *work(void *unused) {
	for (;; usleep(1000))
		if (file >= 0) pwrite(file, "x", 1, 0);
}

int main(int argc, char **argv) {
	pthread_t thread;
	if (chdir(argv[2])) return 1;
	if (!strcmp(argv[1], "write")) file = open("wal", O_WRONLY | O_CREAT, 0600);
	pthread_create(&thread, 0, work, 0);
	write(1, "\n", 1);
	if (!strcmp(argv[1], "leave")) pthread_exit(0);
	pause();
}
`

// runProgram runs a program that prepares a test or cleans up after it.
func runProgram(t *testing.T, args ...string) {
	t.Helper()

	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", args[0], err, out)
	}
}

// requireProgram skips the test unless a program is installed.
func requireProgram(t *testing.T, name string) {
	t.Helper()

	if _, err := exec.LookPath(name); err != nil {
		t.Skip(err)
	}
}

// runPrivileged runs a program that needs root and support from the kernel, and skips the test if it fails.
func runPrivileged(t *testing.T, args ...string) {
	t.Helper()

	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Skipf("this machine does not allow %s: %v: %s", args[0], err, out)
	}
}

// mountDisk mounts an empty ext4 file system that the test may freeze.
func mountDisk(t *testing.T) string {
	t.Helper()

	image, dir := filepath.Join(t.TempDir(), "image"), t.TempDir()

	requireProgram(t, "mkfs.ext4")
	runProgram(t, "mkfs.ext4", "-q", image, "16M")
	runPrivileged(t, "mount", "-o", "loop", image, dir)
	t.Cleanup(func() { runProgram(t, "umount", "--lazy", dir) })

	return dir
}

// freezeDisk blocks all writes to a file system of mountDisk until the test ends.
func freezeDisk(t *testing.T, dir string) {
	t.Helper()

	runPrivileged(t, "fsfreeze", "--freeze", dir)
	t.Cleanup(func() { runProgram(t, "fsfreeze", "--unfreeze", dir) })
}

// storeProcess is a running storeProgram.
type storeProcess struct {
	*host.Deployment
	pid int
	// socket is the test's copy of the listening socket.
	socket *os.File
}

func startStoreProcess(t *testing.T, mode, dir string) storeProcess {
	t.Helper()

	program := filepath.Join(t.TempDir(), "tikv-server")
	hosttest.NewLocal(t, "").WriteFile(program+".c", storeProgram)
	requireProgram(t, "cc")
	runProgram(t, "cc", "-w", "-pthread", "-o", program, program+".c")

	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 77, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	socket, err := listener.File()
	if err != nil {
		t.Fatal(err)
	}

	c := exec.Command(program, mode, dir)
	c.ExtraFiles = []*os.File{socket}

	ready, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}

	if err := c.Start(); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = socket.Close(); _ = c.Process.Kill(); _ = c.Wait() })

	if _, err := ready.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}

	d := hosttest.DeployedIn(dir)
	d.Instance.Host, d.Instance.Ports = "127.0.77.1", []int{listener.Addr().(*net.TCPAddr).Port}
	d.Instance.ListenHost = d.Instance.Host // other tests may use the same port at another address

	return storeProcess{d, c.Process.Pid, socket}
}

// awaitThread waits until a thread of the process is in a state of proc_pid_stat(5).
func (p storeProcess) awaitThread(t *testing.T, state string) {
	t.Helper()

	for range 3000 {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.pid))
		for _, file := range threads {
			if stat, _ := os.ReadFile(file); strings.Contains(string(stat), ") "+state+" ") {
				return
			}
		}

		time.Sleep(10 * time.Millisecond)
	}

	t.Fatalf("no thread of process %d reached state %s", p.pid, state)
}

// inspect returns what runs of the store once systemd has masked its unit and given up on it.
func (p storeProcess) inspect(t *testing.T) (what string, killed bool) {
	t.Helper()

	h := hosttest.NewLocal(t, `printf 'LoadState=masked\nActiveState=failed\nMainPID=0\n'`)

	seen := h.Inspect(p.Deployment, host.InspectProcesses)
	if seen.Ports == nil {
		t.Fatal("the port of the store is closed")
	}

	what, killed = seen.Running()
	if running := p.Process(seen, clustertest.Now).Running; running != (what != "") {
		t.Errorf("diagnose reports running = %v, and fence reports %q", running, what)
	}

	return what, killed
}

// After SIGKILL, a process on a frozen file system has no command line and keeps its ports. It runs
// no more code.
func TestKilledProcessOnAFrozenFileSystem(t *testing.T) {
	for _, tt := range []struct {
		name string
		// unnamed is set if no argument of the process is a directory of the store.
		unnamed bool
		// shared is set if a process that runs has the listening socket, too.
		shared bool
	}{
		{name: "a thread is blocked in a write"},
		{name: "only its socket identifies it", unnamed: true},
		{name: "a running process shares its socket", shared: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := mountDisk(t)
			p := startStoreProcess(t, "write", dir)

			if tt.unnamed {
				p.OwnDirs = nil
			}

			if !tt.shared {
				_ = p.socket.Close()
			}

			freezeDisk(t, dir)
			p.awaitThread(t, "D")

			if what, killed := p.inspect(t); what == "" || killed {
				t.Errorf("before SIGKILL: running %q, killed %v", what, killed)
			}

			if err := syscall.Kill(p.pid, syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}

			p.awaitThread(t, "Z")

			if what, killed := p.inspect(t); (what != "") != tt.shared || killed == tt.shared {
				t.Errorf("after SIGKILL: running %q, killed %v", what, killed)
			}
		})
	}
}

// A zombie main thread does not prove that a process has ended.
func TestProcessWithoutMainThreadStillRuns(t *testing.T) {
	p := startStoreProcess(t, "leave", t.TempDir())
	p.awaitThread(t, "Z")

	_ = p.socket.Close()

	if what, _ := p.inspect(t); !strings.HasPrefix(what, fmt.Sprint("process ", p.pid)) {
		t.Errorf("running %q, want process %d", what, p.pid)
	}
}
