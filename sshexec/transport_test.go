package sshexec_test

import (
	"bufio"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"ebb/sshexec"
)

func forEachSSHTransport(t *testing.T, test func(*testing.T, sshexec.Transport)) {
	cases := newSubtests(t)
	defer cases.wait()

	for _, transport := range []sshexec.Transport{sshexec.Builtin, sshexec.System} {
		cases.run(string(transport), func(t *testing.T) { test(t, transport) })
	}
}

func forEachTransport(t *testing.T, test func(*testing.T, sshexec.Transport)) {
	forEachSSHTransport(t, test)
	t.Run(string(sshexec.Local), func(t *testing.T) { test(t, sshexec.Local) })
}

// poolWith is like pool, with another transport.
func (s *sshd) poolWith(t *testing.T, transport sshexec.Transport) pool {
	p := s.pool(t)
	p.Transport = transport

	return p
}

// Dial reaches a port through the host, and a refused connection does not end the login.
func TestDial(t *testing.T) {
	t.Parallel()

	forEachTransport(t, func(t *testing.T, transport sshexec.Transport) {
		s := startSSHD(t)
		login := s.poolWith(t, transport).login(s.address, false)

		if _, err := login.Dial(t.Context(), "tcp", "127.0.0.1:1"); err == nil {
			t.Error("connected to a closed port")
		}

		conn, err := login.Dial(t.Context(), "tcp", s.address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		if banner, err := bufio.NewReader(conn).ReadString('\n'); !strings.HasPrefix(banner, "SSH-2.0") {
			t.Errorf("got %q, %v", banner, err)
		}
	})
}

// A command is not repeated after the connection was lost while it ran.
func TestCommandIsSentOnce(t *testing.T) {
	t.Parallel()

	forEachSSHTransport(t, func(t *testing.T, transport sshexec.Transport) {
		s := startSSHD(t)
		login := s.poolWith(t, transport).login(s.address, false)

		_, err := login.Run(t.Context(), command("sh", "-c",
			`echo ran >>"$1"; kill -KILL $(pgrep -P "$2"); sleep 60`, "sh", s.file("runs"), s.pid()))
		if !errors.Is(err, sshexec.ErrOutcomeUnknown) {
			t.Error(err)
		}

		if runs, err := login.Run(t.Context(), command("cat", s.file("runs"))); runs != "ran\n" {
			t.Errorf("got %q, %v", runs, err)
		}
	})
}

// Closing the pool ends the ssh program.
func TestSystemLeavesNoProcess(t *testing.T) {
	t.Parallel()

	s := startSSHD(t)
	p := s.poolWith(t, sshexec.System)
	p.login(s.address, false)

	isRunning := func() bool { return exec.Command("pgrep", "-f", s.file("known_hosts")).Run() == nil }
	if !isRunning() {
		t.Fatal("ssh is not running")
	}

	if notes := p.Close(); len(notes) != 1 || !strings.Contains(notes[0], "first login to 1 host") {
		t.Errorf("notes: %q", notes)
	}

	for isRunning() {
		time.Sleep(10 * time.Millisecond)
	}
}

// After an interactive login, the user's control master is the only way to the host.
func TestSystemUsesControlMaster(t *testing.T) {
	t.Parallel()

	s := startSSHD(t)
	config := s.configure(t, "ControlPath "+s.file("m"), "UserKnownHostsFile /dev/null", "StrictHostKeyChecking accept-new")
	options := sshexec.PoolOptions{ConfigFile: config, Transport: sshexec.System}

	if err := exec.Command("ssh", "-F", config, "-fNM", "-i", s.file("key"), "-p", s.port, "127.0.0.1").Run(); err != nil {
		t.Fatal(err)
	}
	defer exec.Command("ssh", "-F", config, "-O", "exit", "127.0.0.1").Run()

	newPool(t, options).checkLogin("without a key", s.address, "")

	s.configure(t, "ControlPath "+s.file("m"), "UserKnownHostsFile /dev/null", "StrictHostKeyChecking no")
	newPool(t, options).checkLogin("unchecked master", s.address, "Permission denied")
}

// Without SSH, a command that is meant for another host must not run on this one.
func TestLocalRefusesOtherHosts(t *testing.T) {
	t.Parallel()

	p := newPool(t, sshexec.PoolOptions{Transport: sshexec.Local})

	for _, address := range []string{"127.0.0.1:1", "localhost:1", "[::1]:1"} {
		p.checkLogin(address, address, "")
	}

	login, err := p.Connect(t.Context(), "192.0.2.1:22", false)
	if err == nil || errors.Is(err, sshexec.ErrUnreachable) || !strings.Contains(hintOf(err), "--ssh builtin") {
		t.Errorf("got %v, hint %q", err, hintOf(err))
	}

	if _, err := login.Run(t.Context(), command("true")); err == nil {
		t.Error("a command ran after the refusal")
	}
}

// Like tiup, the local transport runs commands as the user of the topology.
func TestLocalSwitchesUser(t *testing.T) {
	bin := t.TempDir()
	write(t, bin+"/sudo", "#!/bin/sh", `echo "sudo $*: a password is required" >&2; exit 1`)

	if err := os.Chmod(bin+"/sudo", 0o755); err != nil {
		t.Fatal(err)
	}

	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))

	p := newPool(t, sshexec.PoolOptions{Transport: sshexec.Local})
	p.User = "another-user"
	p.checkLogin("", "127.0.0.1:22", "sudo -n -H -u another-user -- /bin/sh: a password is required")
}

// Output that exceeds the SSH window and RekeyLimit arrives complete.
func TestLargeOutput(t *testing.T) {
	t.Parallel()

	forEachTransport(t, func(t *testing.T, transport sshexec.Transport) {
		s := startSSHD(t)
		s.configure(t, "RekeyLimit 1M", "KnownHostsCommand /bin/true")

		login := s.poolWith(t, transport).login(s.address, false)

		if out, err := login.Run(t.Context(), command("head", "-c", "5000000", "/dev/zero")); len(out) != 5000000 {
			t.Errorf("%d bytes, %v", len(out), err)
		}
	})
}
