package session_test

import (
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

// Other goroutines can be using the earlier session.
func TestReadLeavesTheSessionUnchanged(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3)
	pd.Advance(time.Hour)

	path := filepath.Join(t.TempDir(), "topology.yaml")
	if err := os.WriteFile(path, []byte("tikv_servers: [{host: tikv-1}]\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	env := newEnv(t)
	env.Now, env.Notifier = pd.Now, quietNotifier{}
	env.Lookup = func(_ context.Context, host string) ([]string, error) {
		return map[string][]string{"tikv-1": {"10.0.1.1"}}[host], nil
	}

	opened := mustOpen(t, env, session.Options{TopologyPath: path, PDEndpoints: pd.URLs()})

	read, err := opened.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	if got := read.Topology.Instances[0].KnownAs; read.Snap == nil || got != "10.0.1.1:20160" {
		t.Errorf("the new session has the snapshot %p and the address %q", read.Snap, got)
	}

	if got := opened.Topology.Instances[0].KnownAs; opened.Snap != nil || got != "" {
		t.Errorf("the earlier session has got the snapshot %p and the address %q", opened.Snap, got)
	}
}

// quietNotifier ignores notes and hints.
type quietNotifier struct{ session.Notifier }

func (quietNotifier) Note(advice.Advice) {}
func (quietNotifier) Hint(advice.Advice) {}

// roundTripFunc adapts a function to http.RoundTripper.
type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestReadWithoutDelayDoesNotAwaitDeadMember(t *testing.T) {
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

		if _, err := sess.ReadWithoutDelay(t.Context()); err != nil {
			t.Fatal(err)
		}

		if n := pd.CountCalls("GET /health"); n != 1 {
			t.Errorf("read the health of the members %d times, want 1", n)
		}
	})
}
