package sshexec_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ebb/sshexec"
)

func TestHostKeys(t *testing.T) {
	t.Parallel()

	s := startSSHD(t)
	other := startSSHD(t)
	stranger := strings.Replace(other.knownHostsLine("ed25519"), other.port, s.port, 1)
	for name, tt := range map[string]struct {
		known, want string
	}{
		"never seen":         {"", ""},
		"known by one type":  {s.knownHostsLine("ecdsa"), ""},
		"another one by now": {stranger, "the key has changed: the host presented ssh-ed25519 SHA256:"},
		"revoked": {
			s.knownHostsLine("ecdsa") + "\n@revoked * " + strings.SplitN(s.knownHostsLine("ecdsa"), " ", 2)[1], "revoked",
		},
		"an authority":  {"@cert-authority " + stranger, ""},
		"a broken line": {"garbage\n" + s.knownHostsLine("ecdsa"), ""},
	} {
		pool := s.pool(t, tt.known)
		pool.checkLogin(name, s.address, tt.want)
		after, _ := os.ReadFile(s.file("known_hosts"))
		added := len(after) > len(tt.known)+1
		if added != (tt.known == "" || name == "an authority") || added != (pool.Close() != nil) {
			t.Errorf("%s: known_hosts is now\n%s", name, after)
		}
	}

	s.configure(t, "StrictHostKeyChecking yes")
	s.pool(t).checkLogin("never seen, and strict", s.address, "unknown host")
}

// The error for a changed key has the command that removes the old one.
func TestChangedKeyHasACommand(t *testing.T) {
	t.Parallel()

	s, other := startSSHD(t), startSSHD(t)
	stranger := strings.Replace(other.knownHostsLine("ed25519"), other.port, s.port, 1)

	err := s.pool(t, stranger).checkLogin("changed key", s.address, "the key has changed")

	command := "ssh-keygen -R '[127.0.0.1]:" + s.port + "' -f " + s.file("known_hosts")
	if hint := hintOf(err); !strings.HasSuffix(hint, command) {
		t.Errorf("hint = %q, want it to end with %q", hint, command)
	}
}

// A pool detects a changed host key even if no keys are saved, so that a check made on one machine never
// authorizes a change on another.
func TestHostKeyChangesBetweenLogins(t *testing.T) {
	t.Parallel()

	forEachSSHTransport(t, testHostKeyChangesBetweenLogins)
}

func testHostKeyChangesBetweenLogins(t *testing.T, transport sshexec.Transport) {
	s, other := startSSHD(t), startSSHD(t)
	run(t, "cp", s.file("key.pub"), other.file("key.pub"))

	pool := newPool(t, sshexec.PoolOptions{
		ConfigFile: s.configure(t), Transport: transport, Identities: []string{s.file("key")},
	})
	for _, step := range []struct {
		machine *sshd
		want    string
	}{{s, ""}, {s, ""}, {other, "has changed"}} {
		forward := fmt.Sprintf(
			"ProxyCommand ssh -F /dev/null -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -i "+
				"%s -p %s -W %s 127.0.0.1",
			s.file("key"), s.port, step.machine.address)

		s.configure(t, "UserKnownHostsFile /dev/null", forward)

		if pool.checkLogin("login", s.address, step.want) == nil {
			s.dropConnections(t)
		}
	}

	if pool.Close() != nil {
		t.Error("a host counts as saved")
	}
}

func TestHostCertificate(t *testing.T) {
	t.Parallel()

	ca := filepath.Join(t.TempDir(), "ca")
	newKey(t, "ed25519", ca)
	newKey(t, "rsa", ca+"-host", "-b", "2048")
	run(t, "ssh-keygen", "-q", "-s", ca, "-I", "host", "-h", "-n", "127.0.0.1", ca+"-host.pub")
	s := startSSHD(t, "HostKey "+ca+"-host", "HostCertificate "+ca+"-host-cert.pub")
	s.configure(t, "StrictHostKeyChecking yes")
	authority, _ := os.ReadFile(ca + ".pub")
	line := fmt.Sprintf("@cert-authority [127.0.0.1]:%s %s", s.port, strings.TrimSpace(string(authority)))
	s.pool(t, line).checkLogin("of a known authority", s.address, "")
	key := fmt.Sprintf("[127.0.0.1]:%s %s", s.port, run(t, "cat", ca+"-host.pub"))
	s.pool(t, key).checkLogin("of a stranger", s.address, "")
}

func TestKeys(t *testing.T) {
	s := startSSHD(t)
	locked, stranger := s.file("locked"), s.file("stranger")
	run(t, "cp", s.file("key"), locked)
	run(t, "ssh-keygen", "-q", "-p", "-a", "1", "-N", "secret", "-f", locked)
	newKey(t, "ed25519", stranger)

	try := func(name string, o sshexec.PoolOptions, want string) {
		o.KnownHosts = []string{os.DevNull}
		newPool(t, o).checkLogin(name, s.address, want)
	}

	t.Setenv("SSH_AUTH_SOCK", "")
	try("of the cluster", sshexec.PoolOptions{ClusterKey: s.file("key")}, "")
	try("none", sshexec.PoolOptions{Identities: []string{s.file("none")}}, "no such file")
	try("wrong", sshexec.PoolOptions{Identities: []string{stranger}}, "tried SHA256:")
	try("locked", sshexec.PoolOptions{Identities: []string{locked}}, "ssh-add "+locked)

	serveAgent(t, s.file("agent"), s.file("key"))

	t.Run("agent of ssh_config", func(t *testing.T) {
		try("", sshexec.PoolOptions{ConfigFile: s.configure(t, "IdentityAgent "+s.file("agent"))}, "")
	})

	t.Setenv("SSH_AUTH_SOCK", s.file("agent"))
	try("named by its public half", sshexec.PoolOptions{Identities: []string{s.file("key.pub")}}, "")
	try("in the agent", sshexec.PoolOptions{}, "")
	try("locked, and in the agent", sshexec.PoolOptions{Identities: []string{locked}}, "")
}

// An agent that was forwarded over a lost connection accepts connections but never responds.
func TestUnresponsiveAgent(t *testing.T) {
	t.Parallel()

	s := startSSHD(t)
	listener, err := net.Listen("unix", s.file("agent"))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	s.configure(t, "IdentityAgent "+s.file("agent"))
	s.pool(t).checkLogin("with a key in a file", s.address, "")
}

func TestUserCertificate(t *testing.T) {
	t.Parallel()

	ca := filepath.Join(t.TempDir(), "ca")
	newKey(t, "ed25519", ca)
	s := startSSHD(t, "TrustedUserCAKeys "+ca+".pub")
	run(t, "ssh-keygen", "-q", "-s", ca, "-I", "me", "-n", s.pool(t).User, s.file("key.pub"))
	write(t, s.file("key.pub")) // empties authorized_keys
	s.pool(t).checkLogin("beside its key", s.address, "")
}

// The keys in Identities are also offered to a jump host. If it rejects them, the target host does not
// count as unreachable.
func TestJumpHost(t *testing.T) {
	t.Parallel()

	forEachSSHTransport(t, testJumpHost)
}

func testJumpHost(t *testing.T, transport sshexec.Transport) {
	s, jump := startSSHD(t), startSSHD(t)
	s.configure(t, "Host far", "  HostName 127.0.0.1", "  ProxyJump "+jump.address)

	if err := s.poolWith(t, transport).checkLogin("another key", "far:"+s.port, "Permission denied"); errors.Is(err, sshexec.ErrUnreachable) {
		t.Errorf("unreachable: %v", err)
	}

	run(t, "cp", s.file("key.pub"), jump.file("key.pub"))
	s.poolWith(t, transport).checkLogin("the same key", "far:"+s.port, "")

	err := s.poolWith(t, transport).checkLogin("nothing behind it", "far:1", "closed the connection")
	if !errors.Is(err, sshexec.ErrUnreachable) || !errors.Is(err, sshexec.ErrIndirect) {
		t.Error(err)
	}
}

// Only a connection failure makes a host unreachable.
func TestUnreachable(t *testing.T) {
	t.Parallel()

	forEachSSHTransport(t, testUnreachable)
}

func testUnreachable(t *testing.T, transport sshexec.Transport) {
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()

	for want, c := range map[string]struct {
		address string
		timeout time.Duration
	}{
		"refused":            {"127.0.0.1:1", time.Minute}, // a busy machine needs more than a second to start ssh
		"no response within": {mute.Addr().String(), time.Second},
	} {
		pool := newPool(t,
			sshexec.PoolOptions{Transport: transport, ConnectTimeout: c.timeout, KnownHosts: []string{os.DevNull}})

		if err := pool.checkLogin(want, c.address, want); !errors.Is(err, sshexec.ErrUnreachable) || errors.Is(err, sshexec.ErrIndirect) {
			t.Error(err)
		}
	}
}

func TestLocalFailureIsNotUnreachable(t *testing.T) {
	t.Parallel()

	forEachSSHTransport(t, func(t *testing.T, transport sshexec.Transport) {
		s := startSSHD(t, "AllowTcpForwarding no")

		for config, want := range map[string]string{
			"ProxyCommand no-such-program %h":       "not found",
			"ProxyCommand ssh -o NoSuchOption=1 %h": "Bad configuration option",
			"ProxyJump localhost:" + s.port:         "prohibited",
			"BindAddress 192.0.2.1":                 "bind",
		} {
			s.configure(t, "Host far", "HostName 127.0.0.1", config)

			if err := s.poolWith(t, transport).checkLogin(config, "far:"+s.port, want); errors.Is(err, sshexec.ErrUnreachable) {
				t.Errorf("%s: the host counts as unreachable: %v", config, err)
			}
		}
	})
}

// A pool with zero-value options logs in as the current user, saves the host key in that user's
// known_hosts, and refuses a changed key.
func TestZeroOptionsVerifyHostKeys(t *testing.T) {
	s, other := startSSHD(t), startSSHD(t)

	home := t.TempDir()
	run(t, "mkdir", home+"/.ssh")
	run(t, "cp", s.file("key"), home+"/.ssh/id_ed25519")

	// Hide the ssh program, which ignores HOME and would use the files of the real user.
	t.Setenv("PATH", t.TempDir())
	t.Setenv("HOME", home)
	t.Setenv("SSH_AUTH_SOCK", "")

	checkLogin := func(name, want string) {
		p := pool{sshexec.NewPool(sshexec.PoolOptions{}), t}
		defer p.Close()

		p.checkLogin(name, s.address, want)
	}

	checkLogin("unknown host", "")

	knownHosts := home + "/.ssh/known_hosts"
	if _, err := os.Stat(knownHosts); err != nil {
		t.Fatalf("the host key was not saved: %v", err)
	}

	write(t, knownHosts, strings.Replace(other.knownHostsLine("ed25519"), other.port, s.port, 1))
	checkLogin("changed key", "the key has changed")
}
