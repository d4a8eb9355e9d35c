package clitest

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/pdclient/pdtest"
)

func TestTLS(t *testing.T) {
	t.Parallel()
	ours, other := pdtest.NewAuthority(t), pdtest.NewAuthority(t)
	pd := pdtest.New(t, pdtest.V8_5, pdtest.TLS(ours.Server(time.Hour)))
	pd.AddStores(1, 2, 3)
	clientCert, clientKey := ours.Issue("client", time.Hour)
	strangerCert, strangerKey := other.Issue("stranger", time.Hour)

	trust := "--cacert " + ours.File

	tests := []struct {
		name, args string
		want       cmd.ExitCode
		wantText   string
	}{
		{"right", trust + " --cert " + clientCert + " --key " + clientKey, cmd.ExitDone, ""},
		{"a stranger", trust + " --cert " + strangerCert + " --key " + strangerKey, cmd.ExitUnreachable, "tls"},
		{"no client certificate", trust, cmd.ExitUnreachable, "tls"},
		{"wrong authority", "--cacert " + other.File, cmd.ExitUnreachable, "certificate"},
		{"missing file", "--cacert nosuch.crt", cmd.ExitUsage, "nosuch.crt"},
		{"no certificate in the file", "--cacert " + clientKey, cmd.ExitUsage, clientKey},
		{"key of another", trust + " --cert " + clientCert + " --key " + strangerKey, cmd.ExitUsage, "client.crt"},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			args := append([]string{"display", "--pd-timeout", "3s", "-u", pd.URLs()[0]}, strings.Fields(tt.args)...)
			stdout, stderr, code := ebb(t, args...)
			if code != tt.want || !strings.Contains(stderr, tt.wantText) {
				t.Errorf("exit code %d, want %d and %q; stderr:\n%s", code, tt.want, tt.wantText, stderr)
			}

			if (code == cmd.ExitDone) != (strings.Count(stdout, "  Up  ") == 3) {
				t.Errorf("stdout:\n%s", stdout)
			}
		})
	}
}

// A PD with TLS resets a connection without it. That is no reason to restart PD.
func TestTLSIsMissingInTheTopology(t *testing.T) {
	t.Parallel()

	pd, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer pd.Close()

	go func() {
		for {
			conn, err := pd.AcceptTCP()
			if err != nil {
				return
			}

			conn.Read(make([]byte, 1))
			conn.SetLinger(0)
			conn.Close()
		}
	}()

	path := filepath.Join(t.TempDir(), "topology.yaml")

	text := fmt.Appendf(nil, "pd_servers: [{host: 127.0.0.1, client_port: %d}]", pd.Addr().(*net.TCPAddr).Port)
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}

	for _, verb := range [][]string{{"check"}, {"pd", "health"}} {
		_, stderr, code := ebb(t, append(verb, path, "--pd-timeout", "3s")...)
		if code != cmd.ExitUnreachable || !strings.Contains(stderr, "enable_tls: true") ||
			strings.Contains(stderr, "restart") {
			t.Errorf("%s: exit code %d, stderr:\n%s", verb, code, stderr)
		}
	}
}
