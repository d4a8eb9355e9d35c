package clitest

import (
	"crypto/ed25519"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"ebb/cmd"
	"ebb/internal/session"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
	"ebb/topology"
)

func TestSSHTypePrecedence(t *testing.T) {
	for _, tt := range []struct {
		flag     topology.SSHType
		variable string
		topology topology.SSHType
		want     sshexec.Transport
	}{
		{"", "", "none", sshexec.Local},
		{"", "false", "builtin", sshexec.Builtin},
		{"", "True", "none", sshexec.System},
		{"builtin", "1", "system", sshexec.Builtin},
	} {
		options := session.SSHOptions{Type: tt.flag}

		got := options.Transport(func(string) string { return tt.variable }, topology.Global{SSHType: tt.topology})
		if got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}

// serveLogins runs an SSH server that counts successful logins with any key, and runs no commands.
func serveLogins(t *testing.T, hostKey ed25519.PrivateKey) (port string, logins *atomic.Int32) {
	signer, err := ssh.NewSignerFromKey(hostKey)
	if err != nil {
		t.Fatal(err)
	}

	config := &ssh.ServerConfig{
		PublicKeyCallback: func(ssh.ConnMetadata, ssh.PublicKey) (*ssh.Permissions, error) { return nil, nil },
	}
	config.AddHostKey(signer)

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { listener.Close() })

	logins = new(atomic.Int32)

	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}

			if _, _, _, err := ssh.NewServerConn(conn, config); err == nil {
				logins.Add(1)
			}

			conn.Close()
		}
	}()

	_, port, _ = net.SplitHostPort(listener.Addr().String())

	return port, logins
}

// At a terminal, ebb prompts for the passphrase of a key, does not echo it, and restores the terminal.
func TestPassphrasePrompt(t *testing.T) {
	t.Parallel()

	const prompt = "Enter passphrase for key id: "

	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

	encrypted, err := ssh.MarshalPrivateKeyWithPassphrase(key, "", []byte("secret"))
	if err != nil {
		t.Fatal(err)
	}

	// The server runs no commands, so the preflight checks are inconclusive even after a login.
	for name, tt := range map[string]struct {
		turns    []string // nil for a run without a terminal
		code     cmd.ExitCode
		loggedIn bool
	}{
		"corrected":   {[]string{prompt, "secrex\r", "Wrong passphrase", "", prompt, "secret\r"}, cmd.ExitInconclusive, true},
		"skipped":     {[]string{prompt, "\r", "ssh-add", ""}, cmd.ExitInconclusive, false},
		"Ctrl-C":      {[]string{prompt, "secre" + ctrlC}, cmd.ExitInterrupted, false},
		"no terminal": {nil, cmd.ExitInconclusive, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			pd := pdtest.New(t, pdtest.V8_5)
			pd.AddStores(1, 2, 3, 4)
			pd.Silence(4, time.Hour)
			pd.EditStore(4, func(s *cluster.Store) {
				s.Address, s.StatusAddress, s.State = "127.0.0.1:1", "", cluster.Tombstone
			})

			port, logins := serveLogins(t, key)
			home := t.TempDir()

			for file, content := range map[string][]byte{
				"id":            pem.EncodeToMemory(encrypted),
				"topology.yaml": fmt.Appendf(nil, "tikv_servers:\n- {host: 127.0.0.1, port: 1, ssh_port: %s}\n", port),
			} {
				if err := os.WriteFile(filepath.Join(home, file), content, 0o600); err != nil {
					t.Fatal(err)
				}
			}

			args := strings.Fields("prune -N 4 --dry-run -i id -t topology.yaml -u " + pd.URLs()[0])

			if tt.turns == nil {
				command := exec.Command("ebb", args...)
				command.Dir, command.Env = home, childEnviron(home)

				if out, _ := command.CombinedOutput(); !strings.Contains(string(out), "ssh-add id") {
					t.Errorf("no advice to use the agent:\n%s", out)
				}
			} else {
				m := startOnSizedTerminal(t, 200, 40, home, nil, args...)
				m.answerPrompts(tt.turns...)
				m.end(tt.code, initialTerminalMode(t))

				if strings.Contains(m.screen.String(), "secre") {
					t.Errorf("the passphrase was echoed: %q", &m.screen)
				}
			}

			if (logins.Load() > 0) != tt.loggedIn {
				t.Errorf("%d logins", logins.Load())
			}
		})
	}
}
