package session_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

func TestReloadedSessionRefusesAnotherCluster(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	first := mustOpen(t, newEnv(t), session.Options{PDEndpoints: pd.URLs()})

	pd.Edit(func(s *pdtest.State) { s.ClusterID = 42 })

	reloaded, err := first.Reload()
	if err != nil {
		t.Fatal(err)
	}

	if _, err := reloaded.PD.Members(t.Context()); !errors.Is(err, pdclient.ErrOtherCluster) {
		t.Errorf("got %v, want ErrOtherCluster", err)
	}
}

// newEnv returns the environment of one command.
func newEnv(t *testing.T) session.Env {
	return session.Env{
		NewPD:    pdclient.New,
		Log:      slog.New(slog.DiscardHandler),
		StateDir: t.TempDir(),
	}
}

// mustOpen opens a session and sends its first request.
func mustOpen(t *testing.T, env session.Env, opts session.Options) *session.Session {
	t.Helper()

	sess, err := session.Open(env, opts)
	if err == nil {
		_, err = sess.PD.Members(t.Context())
	}

	if err != nil {
		t.Fatal(err)
	}

	return sess
}

// unusedURL is the address of no server.
const unusedURL = "http://127.0.0.1:1"

func TestSessionsOfOneCommandShareTheMembers(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5, pdtest.Members(3))
	env, opts := newEnv(t), session.Options{PDEndpoints: pd.URLs()[:1]}

	pd.Advertise(1, unusedURL)
	pd.Advertise(2, unusedURL)
	idle := mustOpen(t, env, opts)

	busy, err := idle.Reload()
	if err != nil {
		t.Fatal(err)
	}

	pd.Advertise(1, pd.URLs()[1])
	if _, _, err := busy.PD.Stores(t.Context()); err != nil {
		t.Fatal(err)
	}

	pd.Stop(0)
	pd.Elect(1)

	if _, err := idle.PD.Members(t.Context()); err != nil {
		t.Errorf("a session that has not seen the new member: %v", err)
	}
}

func TestSessionRefreshesTheTopologyIfNoMemberResponds(t *testing.T) {
	pd, other := pdtest.New(t, pdtest.V8_5, pdtest.Members(3)), pdtest.New(t, pdtest.V8_5)
	other.Edit(func(s *pdtest.State) { s.ClusterID = 42 })

	path := filepath.Join(t.TempDir(), "topology.yaml")
	setMember := func(url string) {
		text := "pd_servers: [{host: 127.0.0.1, client_port: " + url[strings.LastIndex(url, ":")+1:] + "}]\n"
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	pd.Advertise(1, unusedURL)
	pd.Advertise(2, unusedURL)
	setMember(pd.URLs()[0])
	sess := mustOpen(t, newEnv(t), session.Options{TopologyPath: path})

	pd.Stop(0)
	pd.Elect(1)
	setMember(other.URLs()[0])

	if _, err := sess.PD.Members(t.Context()); !errors.Is(err, pdclient.ErrUnreachable) {
		t.Errorf("with a member of another cluster: got %v, want ErrUnreachable", err)
	}

	setMember(pd.URLs()[1])

	if _, err := sess.PD.Members(t.Context()); err != nil {
		t.Errorf("with the new member: %v", err)
	}
}
