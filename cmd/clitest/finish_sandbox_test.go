package clitest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"ebb/internal/host"
	"ebb/internal/host/ownership/ownershiptest"
	"ebb/sshexec"
)

// The mode of a file in a sandbox shows who owns it, wherever a test moves it.
const (
	storeFileMode fs.FileMode = 0o600
	otherFileMode fs.FileMode = 0o644
)

const sandboxPath = "PATH=/tools:/usr/sbin:/usr/bin:/sbin:/bin"

// A sandbox is a host with a real shell, and with its own files, mounts, processes and ports. Its root directory is in
// memory, so a wrong deletion cannot harm this machine. systemctl is a script.
type sandbox struct {
	t *testing.T
	// pid is the ID that its process 1 has on this machine.
	pid string
	// loginErr, if set, is the result of each login.
	loginErr error
	// statusAddress serves the status port while the unit runs. If it is empty, the port does not respond.
	statusAddress string
	// isUnprivileged subjects the commands of ebb to file permissions.
	isUnprivileged bool
	// beforeRun, if set, is called before each command of ebb. If it returns an error, the command fails.
	beforeRun func(context.Context, sshexec.Cmd) error
	// outputs has the output of each read-only command since the last change. An inspection starts about 50 processes,
	// and a refusal, the dry run of its advice and the next command all inspect the same host. Only write and enter
	// may change a sandbox.
	outputs atomic.Pointer[sync.Map]
}

var checkNamespaces = sync.OnceValue(func() error {
	return exec.Command("unshare", "-rmpnf", "--mount-proc", "true").Run()
})

func newSandbox(t *testing.T) *sandbox {
	if err := checkNamespaces(); err != nil {
		t.Skipf("this machine allows no namespaces: %v", err)
	}

	boot := exec.Command("unshare", "-rmpnf", "sh", "testdata/finish/boot.sh", t.TempDir())
	boot.Env = []string{sandboxPath}
	boot.Stderr = os.Stderr

	stdin, inErr := boot.StdinPipe()
	stdout, outErr := boot.StdoutPipe()

	if err := errors.Join(inErr, outErr, boot.Start()); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := errors.Join(stdin.Close(), boot.Wait()); err != nil {
			t.Error(err)
		}
	})

	if _, err := bufio.NewReader(stdout).ReadString('\n'); err != nil {
		t.Fatalf("start the sandbox: %v", err)
	}

	s := &sandbox{t: t, pid: strings.TrimSpace(readText(t, fmt.Sprintf("/proc/%d/task/%[1]d/children", boot.Process.Pid)))}

	// The shell writes the programs. A file that this process writes is busy while a concurrent test forks.
	s.shell(`cd /tools; printf %s "$1" >systemctl; printf %s "$2" >daemon; chmod +x *; tool lsblk :; : >/run/strangers`,
		readText(t, "testdata/finish/systemctl"), readText(t, "testdata/finish/daemon"))

	return s
}

func readText(t *testing.T, name string) string {
	t.Helper()

	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}

	return string(text)
}

// path returns the name of a file on this machine. name must not lead through an absolute symbolic link.
func (s *sandbox) path(name string) string { return "/proc/" + s.pid + "/root" + name }

func (s *sandbox) has(name string) bool {
	_, err := os.Lstat(s.path(name))
	return err == nil
}

func (s *sandbox) write(mode fs.FileMode, files ownershiptest.Files) {
	defer s.outputs.Store(new(sync.Map))

	for name, f := range files {
		name = s.path(name)

		err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(f.Content), mode),
			os.Chmod(name, mode), os.Chtimes(name, f.Modified, f.Modified))
		if err != nil {
			s.t.Fatal(err)
		}
	}
}

// shellPrelude has the variables and functions for the scripts that prepare a host.
const shellPrelude = `umask 022
data=` + finishData + ` deploy=` + finishDeploy + ` unit=/etc/systemd/system/` + finishUnit + `
tool() { printf '#!/bin/sh\n%s\n' "$2" >"/tools/$1"; chmod +x "/tools/$1"; }
stranger() { daemon "$@" >>/run/strangers; }
own() { install -D -m 600 /dev/null "$1"; }
relocate() { mv "$1" "$2"; ln -s "$2" "$1"; }
disk() { mv "$1" /run/disk; mkdir "$1"; mount -t tmpfs disk "$1"; find /run/disk -mindepth 1 -maxdepth 1 -exec mv -t "$1" {} +; rmdir /run/disk; }
`

func (s *sandbox) shell(script string, args ...string) string {
	s.t.Helper()

	out, err := s.enter(s.t.Context(), append([]string{"sh", "-ec", shellPrelude + script, "sh"}, args...))
	if err != nil {
		s.t.Fatalf("%s: %v", script, err)
	}

	return out
}

// enter runs a program that may change the sandbox.
func (s *sandbox) enter(ctx context.Context, argv []string) (string, error) {
	defer s.outputs.Store(new(sync.Map))

	return s.execute(ctx, argv)
}

// query runs a program that changes nothing, unless it has succeeded since the last change.
func (s *sandbox) query(ctx context.Context, argv []string) (string, error) {
	outputs, key := s.outputs.Load(), strings.Join(argv, "\x00")
	if out, ok := outputs.Load(key); ok {
		return out.(string), ctx.Err()
	}

	out, err := s.execute(ctx, argv)
	if err == nil {
		outputs.Store(key, out)
	}

	return out, err
}

func (s *sandbox) execute(ctx context.Context, argv []string) (string, error) {
	c := exec.CommandContext(ctx, "nsenter",
		append([]string{"-t", s.pid, "-U", "-m", "-p", "-n", "-r", "-w", "--preserve-credentials"}, argv...)...)
	c.Env = []string{sandboxPath, "HOME=/home/tidb"}

	out, err := c.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = &sshexec.ExitError{Host: finishHost, Status: exit.ExitCode(), Stderr: string(exit.Stderr)}
	}

	return string(out), err
}

// inventory returns an item for each file and link, which starts with its mode and ends with its path, and for each
// process that "stranger" has started.
func (s *sandbox) inventory() []string {
	out, err := s.execute(s.t.Context(), []string{"sh", "-ec", `
find / -regex '/\(proc\|usr\|s?bin\|lib\|lib64\|etc/alternatives\)' -prune -o -type f,l -printf '%m %s %T@ %p\0'
while read -r pid; do [ ! -e "/proc/$pid/exe" ] || printf 'process %s\0' "$pid"; done </run/strangers`})
	if err != nil {
		s.t.Fatal(err)
	}

	return strings.Split(out, "\x00")
}

func (s *sandbox) isUnitRunning() bool { return s.has("/run/" + finishUnit + ".pid") }

func (s *sandbox) Run(ctx context.Context, c sshexec.Cmd) (string, error) {
	if s.beforeRun != nil {
		if err := s.beforeRun(ctx, c); err != nil {
			return "", err
		}
	}

	if s.isUnprivileged {
		c.Argv = append([]string{"setpriv", "--bounding-set=-all"}, c.Argv...)
	}

	if c.ReadOnly {
		return s.query(ctx, c.Argv)
	}

	return s.enter(ctx, c.Argv)
}

// Dial connects to the status port, as through an SSH tunnel.
func (s *sandbox) Dial(ctx context.Context, network, _ string) (net.Conn, error) {
	if s.statusAddress == "" || !s.isUnitRunning() {
		return nil, syscall.ECONNREFUSED
	}

	return new(net.Dialer).DialContext(ctx, network, s.statusAddress)
}

func (s *sandbox) Host(_ context.Context, address string, _ bool) (host.Runner, error) {
	switch {
	case address != finishHost+":22":
		return nil, sshexec.ErrUnreachable
	case s.loginErr != nil:
		return nil, s.loginErr
	}

	return s, nil
}
