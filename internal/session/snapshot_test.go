package session_test

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

// The cleanup of an interrupted operation uses the snapshot to restore the store limits.
func TestFailedRefreshKeepsTheSnapshot(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3)
	pd.Advance(time.Hour)

	sess, err := session.Open(session.Env{
		NewPD:           pdclient.New,
		Log:             slog.New(slog.DiscardHandler),
		Now:             pd.Now,
		PinnedClusterID: new(atomic.Uint64),
		StateDir:        t.TempDir(),
	}, session.Options{PDEndpoints: pd.URLs()})
	if err != nil {
		t.Fatal(err)
	}

	if err := sess.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	before := sess.Snap
	if err := sess.Refresh(ctx); err == nil || sess.Snap != before {
		t.Errorf("got error %v and snapshot %p, want an error and snapshot %p", err, sess.Snap, before)
	}
}

// roundTripFunc adapts a function to http.RoundTripper.
type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestRefreshWithoutDelayDoesNotAwaitDeadMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pd := pdtest.New(t, pdtest.V8_5, pdtest.InMemory("http://a:2379", "http://b:2379", "http://c:2379"))
		pd.AddStores(1, 2, 3)

		transport := roundTripFunc(func(r *http.Request) (*http.Response, error) {
			resp, err := pd.RoundTrip(r)
			if err == nil && strings.HasSuffix(r.URL.Path, "/health") {
				resp.Body = io.NopCloser(strings.NewReader(`[{"name":"pd-2","member_id":2,"health":false}]`))
			}

			return resp, err
		})

		env := newEnv(t)
		env.Now, env.Sleep = time.Now, pdclient.Sleep
		env.NewPD = func(config pdclient.Config) (*pdclient.Client, error) {
			config.Transport = transport
			return pdclient.New(config)
		}

		sess, err := session.Open(env, session.Options{PDEndpoints: pd.URLs()})
		if err != nil {
			t.Fatal(err)
		}

		time.Sleep(time.Minute) // the leader is no longer new

		if err := sess.RefreshWithoutDelay(t.Context()); err != nil {
			t.Fatal(err)
		}

		if n := pd.CountCalls("GET /health"); n != 1 {
			t.Errorf("read the health of the members %d times, want 1", n)
		}
	})
}
