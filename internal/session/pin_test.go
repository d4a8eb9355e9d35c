package session_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

func TestSessionsOfOneCommandShareTheClusterID(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	env := newEnv(t)

	open := func() *session.Session {
		sess, err := session.Open(env, session.Options{PDEndpoints: pd.URLs()})
		if err != nil {
			t.Fatal(err)
		}

		return sess
	}

	first, concurrent := open(), open()
	if _, err := first.PD.Members(t.Context()); err != nil {
		t.Fatal(err)
	}

	pd.Edit(func(s *pdtest.State) { s.ClusterID = 42 })

	for name, sess := range map[string]*session.Session{"concurrent": concurrent, "later": open()} {
		if _, err := sess.PD.Members(t.Context()); !errors.Is(err, pdclient.ErrOtherCluster) {
			t.Errorf("%s session: got %v, want ErrOtherCluster", name, err)
		}
	}
}

// newEnv returns the environment of one command.
func newEnv(t *testing.T) session.Env {
	return session.Env{
		NewPD:           pdclient.New,
		Log:             slog.New(slog.DiscardHandler),
		PinnedClusterID: new(atomic.Uint64),
		PDAddresses:     new(pdclient.Addresses),
		StateDir:        t.TempDir(),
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
	idle, busy := mustOpen(t, env, opts), mustOpen(t, env, opts)

	pd.Advertise(1, pd.URLs()[1])
	if _, _, err := busy.PD.Stores(t.Context()); err != nil {
		t.Fatal(err)
	}

	pd.Stop(0)
	pd.Elect(1)

	if _, err := idle.PD.Members(t.Context()); err != nil {
		t.Errorf("a session that has not seen the new member: %v", err)
	}

	mustOpen(t, env, opts)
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
