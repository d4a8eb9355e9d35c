package session_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"ebb/internal/host"
	"ebb/internal/session"
	"ebb/pdclient/pdtest"
)

func openTopology(t *testing.T, env session.Env, text string) *session.Session {
	t.Helper()

	path := filepath.Join(t.TempDir(), "topology.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	sess, err := session.Open(env, session.Options{TopologyPath: path})
	if err != nil {
		t.Fatal(err)
	}

	return sess
}

func TestProbeUsesManageHost(t *testing.T) {
	const text = `pd_servers: [{host: pd}]
tikv_servers:
  - {host: data, manage_host: manage}
  - {host: data, manage_host: manage, listen_host: data, port: 20161, status_port: 20181}
`

	for name, tt := range map[string]struct {
		port         string
		manage, data error
		want         host.PortState
	}{
		"only manage_host is reachable": {"20180", nil, syscall.ETIMEDOUT, host.PortOpen},
		"stopped":                       {"20180", syscall.ECONNREFUSED, syscall.ETIMEDOUT, host.PortClosed},
		"powered off":                   {"20180", syscall.ETIMEDOUT, syscall.ENETUNREACH, host.PortSilent},
		"firewall rejects":              {"20180", syscall.ECONNREFUSED, nil, host.PortOpen},
		"firewall drops":                {"20180", syscall.ETIMEDOUT, nil, host.PortOpen},
		"stopped behind a firewall":     {"20180", syscall.ETIMEDOUT, syscall.ECONNREFUSED, host.PortClosed},
		"listens only on host":          {"20181", syscall.ECONNREFUSED, syscall.ENETUNREACH, host.PortUnknown},
		"not in the topology":           {"20182", nil, syscall.ENETUNREACH, host.PortOpen},
	} {
		synctest.Test(t, func(t *testing.T) {
			env := newEnv(t)
			env.Dial = func(ctx context.Context, _, address string) (net.Conn, error) {
				err := tt.data
				if address == "manage:"+tt.port {
					err = tt.manage
				}

				if errors.Is(err, syscall.ETIMEDOUT) {
					<-ctx.Done()
				}

				if err := cmp.Or(ctx.Err(), err); err != nil {
					return nil, err
				}

				conn, _ := net.Pipe()

				return conn, nil
			}

			if got := openTopology(t, env, text).ProbePort(t.Context(), "data:"+tt.port); got != tt.want {
				t.Errorf("%s: got state %d, want %d", name, got, tt.want)
			}
		})
	}
}

func TestClientsUseManageHost(t *testing.T) {
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }))
	defer store.Close()

	statusPort := strings.TrimPrefix(store.URL, "http://127.0.0.1:")
	pdPort := strings.TrimPrefix(pdtest.New(t, pdtest.V8_5).URLs()[0], "http://127.0.0.1:")
	sess := openTopology(t, newEnv(t), fmt.Sprintf(`pd_servers: [{host: 127.9.9.1, manage_host: 127.0.0.1, client_port: %s}]
tikv_servers: [{host: 127.9.9.2, manage_host: 127.0.0.1, status_port: %s}]
`, pdPort, statusPort))

	if _, err := sess.PD.Etcd("http://127.9.9.1:" + pdPort).Unverified().Status(t.Context()); err != nil {
		t.Errorf("PD member: %v", err)
	}

	if _, ok := sess.Status.Config(t.Context(), "127.9.9.2:"+statusPort); !ok {
		t.Error("the status port was not reached")
	}
}
