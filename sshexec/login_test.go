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

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"ebb/sshexec"
)

// wantError wants an error with this text, and a command that did not begin; "" for none.
func wantError(t *testing.T, name string, err error, text string) {
	t.Helper()

	if text == "" && err != nil ||
		text != "" && (!errors.Is(err, sshexec.ErrNotStarted) || !strings.Contains(err.Error(), text)) {
		t.Errorf("%s: %v, want %q", name, err, text)
	}
}

func TestHostKeys(t *testing.T) {
	s := start(t)
	other := start(t)
	stranger := strings.Replace(other.known("ed25519"), fmt.Sprint(other.Port), fmt.Sprint(s.Port), 1)
	for name, tt := range map[string]struct {
		known, want string
	}{
		"never seen":         {"", ""},
		"known by one type":  {s.known("ecdsa"), ""},
		"another one by now": {stranger, "it has changed: the host shows ssh-ed25519 SHA256:"},
		"revoked": {
			s.known("ecdsa") + "\n@revoked * " + strings.SplitN(s.known("ecdsa"), " ", 2)[1], "revoked",
		},
		"an authority":  {"@cert-authority " + stranger, ""},
		"a broken line": {"garbage", "known_hosts:1"},
	} {
		pool := s.pool(t, tt.known)
		wantError(t, name, pool.Connect(t.Context(), s.Target), tt.want)
		after, _ := os.ReadFile(s.file("known_hosts"))
		added := len(after) > len(tt.known)+1
		if added != (tt.known == "" || name == "an authority") || added != (pool.NewHosts() == 1) {
			t.Errorf("%s: known_hosts is now\n%s", name, after)
		}
	}

	configure(t, "StrictHostKeyChecking yes")
	wantError(t, "never seen, and strict", s.pool(t).Connect(t.Context(), s.Target), "unknown host")
}

// What was seen on one machine is not done on another, also where no host keys are saved.
func TestHostKeyChangesBetweenLogins(t *testing.T) {
	s, other := start(t), start(t)
	run(t, "cp", s.file("key.pub"), other.file("key.pub"))

	pool := newPool(t, sshexec.Options{Identities: []string{s.file("key")}})
	for _, step := range []struct {
		machine *sshd
		want    string
	}{{s, ""}, {s, ""}, {other, "it has changed"}} {
		forward := fmt.Sprintf("ProxyCommand ssh -F /dev/null -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -i %s -p %d -W 127.0.0.1:%d 127.0.0.1",
			s.file("key"), s.Port, step.machine.Port)

		configure(t, "UserKnownHostsFile /dev/null", forward)
		_, err := pool.Run(t.Context(), s.Target, sshexec.Cmd{Argv: []string{"true"}})
		wantError(t, "login", err, step.want)

		if err == nil {
			s.cut(t)
		}
	}

	if pool.NewHosts() > 0 {
		t.Error("a host counts as saved")
	}
}

// A host can prove itself with a certificate.
func TestHostCertificate(t *testing.T) {
	ca := filepath.Join(t.TempDir(), "ca")
	newKey(t, "ed25519", ca)
	newKey(t, "rsa", ca+"-host", "-b", "2048")
	run(t, "ssh-keygen", "-q", "-s", ca, "-I", "host", "-h", "-n", "127.0.0.1", ca+"-host.pub")
	s := start(t, "HostKey "+ca+"-host", "HostCertificate "+ca+"-host-cert.pub")
	configure(t, "StrictHostKeyChecking yes")
	authority, _ := os.ReadFile(ca + ".pub")
	line := fmt.Sprintf("@cert-authority [127.0.0.1]:%d %s", s.Port, strings.TrimSpace(string(authority)))
	wantError(t, "of a known authority", s.pool(t, line).Connect(t.Context(), s.Target), "")
	key := fmt.Sprintf("[127.0.0.1]:%d %s", s.Port, run(t, "cat", ca+"-host.pub"))
	wantError(t, "of a stranger", s.pool(t, key).Connect(t.Context(), s.Target), "")
}

func TestKeys(t *testing.T) {
	s := start(t)
	locked, stranger := s.file("locked"), s.file("stranger")
	run(t, "cp", s.file("key"), locked)
	run(t, "ssh-keygen", "-q", "-p", "-a", "1", "-N", "secret", "-f", locked)
	newKey(t, "ed25519", stranger)

	connect := func(o sshexec.Options) error {
		o.KnownHosts, o.Home = []string{os.DevNull}, s.dir
		return newPool(t, o).Connect(t.Context(), s.Target)
	}

	t.Setenv("SSH_AUTH_SOCK", "")
	wantError(t, "of the cluster", connect(sshexec.Options{ClusterKey: s.file("key")}), "")
	wantError(t, "none", connect(sshexec.Options{Identities: []string{s.file("none")}}), "no such file")
	wantError(t, "wrong", connect(sshexec.Options{Identities: []string{stranger}}), "tried SHA256:")
	wantError(t, "locked", connect(sshexec.Options{Identities: []string{locked}}), "ssh-add "+locked)

	listener, err := net.Listen("unix", s.file("agent"))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	text, _ := os.ReadFile(s.file("key"))
	key, err := ssh.ParseRawPrivateKey(text)
	if err != nil {
		t.Fatal(err)
	}

	ring := agent.NewKeyring()
	if err := ring.Add(agent.AddedKey{PrivateKey: key}); err != nil {
		t.Fatal(err)
	}

	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}

			go func() { _ = agent.ServeAgent(ring, conn) }()
		}
	}()

	t.Run("agent of ssh_config", func(t *testing.T) {
		configure(t, "IdentityAgent "+s.file("agent"))
		wantError(t, "", connect(sshexec.Options{}), "")
	})

	t.Setenv("SSH_AUTH_SOCK", s.file("agent"))
	wantError(t, "named by its public half", connect(sshexec.Options{Identities: []string{s.file("key.pub")}}), "")
	wantError(t, "in the agent", connect(sshexec.Options{}), "")
	wantError(t, "locked, and in the agent", connect(sshexec.Options{Identities: []string{locked}}), "")
}

// The agent of a login that is lost takes connections, and says nothing.
func TestSilentAgent(t *testing.T) {
	s := start(t)
	listener, err := net.Listen("unix", s.file("agent"))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	t.Setenv("SSH_AUTH_SOCK", s.file("agent"))
	wantError(t, "with a key in a file", s.pool(t).Connect(t.Context(), s.Target), "")
}

func TestUserCertificate(t *testing.T) {
	ca := filepath.Join(t.TempDir(), "ca")
	newKey(t, "ed25519", ca)
	s := start(t, "TrustedUserCAKeys "+ca+".pub")
	run(t, "ssh-keygen", "-q", "-s", ca, "-I", "me", "-n", s.User, s.file("key.pub"))
	write(t, s.file("key.pub")) // which are the authorized keys
	wantError(t, "beside its key", s.pool(t).Connect(t.Context(), s.Target), "")
}

// A jump host gets the keys that were named. If it refuses them, the host behind it is not down.
func TestLoginOnTheJumpHost(t *testing.T) {
	s, jump := start(t), start(t)
	configure(t, "Host far", "  HostName 127.0.0.1", "  ProxyJump "+jump.String())
	far := s.Target
	far.Host = "far"

	err := s.pool(t).Connect(t.Context(), far)
	if wantError(t, "another key", err, "Permission denied"); errors.Is(err, sshexec.ErrUnreachable) {
		t.Errorf("unreachable: %v", err)
	}

	run(t, "cp", s.file("key.pub"), jump.file("key.pub"))
	wantError(t, "the same key", s.pool(t).Connect(t.Context(), far), "")

	far.Port = 1
	if err := s.pool(t).Connect(t.Context(), far); !errors.Is(err, sshexec.ErrUnreachable) {
		t.Errorf("nothing behind it: %v", err)
	}
}

func TestJumpHost(t *testing.T) {
	s, jump := start(t), start(t)
	run(t, "cp", s.file("key.pub"), jump.file("key.pub"))

	login := "IdentityFile " + s.file("key") + "\nUserKnownHostsFile " + s.file("jump_hosts")
	for name, how := range map[string]string{
		"ProxyJump": "ProxyJump " + jump.String(),
		"ProxyCommand": fmt.Sprintf("ProxyCommand ssh -o StrictHostKeyChecking=no -p %d -W %%h:%%p 127.0.0.1",
			jump.Port),
	} {
		t.Run(name, func(t *testing.T) {
			configure(t, login, "Host far", "  HostName 127.0.0.1", "  "+how)
			pool, far := s.pool(t), s.Target
			far.Host = "far"
			out, err := pool.Run(t.Context(), far, sshexec.Cmd{Argv: []string{"echo", "me"}})
			if err != nil || out != "me\n" || pool.Direct(t.Context(), far) {
				t.Errorf("%q, %v", out, err)
			}
		})
	}
}

// Only a host to which no connection can be made is unreachable.
func TestUnreachable(t *testing.T) {
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()

	for name, port := range map[string]int{
		"connection refused": 1, "no answer in time": mute.Addr().(*net.TCPAddr).Port,
	} {
		pool := newPool(t, sshexec.Options{ConnectTimeout: 100 * time.Millisecond, KnownHosts: []string{os.DevNull}})
		err := pool.Connect(t.Context(), sshexec.Target{Host: "127.0.0.1", Port: port, User: "tidb"})
		if !errors.Is(err, sshexec.ErrUnreachable) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
