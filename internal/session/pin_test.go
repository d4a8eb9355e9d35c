package session_test

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"

	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

func TestSessionsOfOneCommandShareTheClusterID(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	env := session.Env{
		NewPD:           pdclient.New,
		Log:             slog.New(slog.DiscardHandler),
		PinnedClusterID: new(atomic.Uint64),
		StateDir:        t.TempDir(),
	}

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
