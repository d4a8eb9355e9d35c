package evidence

import (
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

// roundTripFunc adapts a function to http.RoundTripper.
type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// newThreeMembers returns a PD with the members pd-1 to pd-3, at the hosts a, b and c.
func newThreeMembers(t *testing.T) *pdtest.PD {
	pd := pdtest.New(t, pdtest.V8_5, pdtest.InMemory("http://a:2379", "http://b:2379", "http://c:2379"))
	pd.AddStores(1, 2, 3)

	return pd
}

func newTestEnv(t *testing.T, transport roundTripFunc) session.Env {
	return session.Env{
		Now:   time.Now,
		Sleep: pdclient.Sleep,
		NewPD: func(config pdclient.Config) (*pdclient.Client, error) {
			config.Transport = transport
			return pdclient.New(config)
		},
		Notifier: discardNotifier{},
		Log:      slog.New(slog.DiscardHandler),
		StateDir: t.TempDir(),
	}
}

func TestPreliminaryReportsPDOutage(t *testing.T) {
	for _, tt := range []struct {
		name string
		// hung are the prefixes of the host and path of the requests that get no response.
		hung []string
		want string
	}{
		{name: "healthy"},
		{"frozen member", []string{"b:2379"}, "PD works, but pd-2 did not respond within 1s"},
		{"frozen disk", []string{"b:2379/v3/lease"}, "PD works, but pd-2 completed no write within 1s"},
		{
			"no quorum", []string{"a:2379/v3/lease", "a:2379/pd", "b:2379", "c:2379"},
			"PD may have lost its quorum: 2 of its 3 members did not respond within 1s (pd-2 and pd-3)",
		},
		{
			"election", []string{"a:2379", "b:2379/v3/lease", "c:2379/v3/lease"},
			"PD completed no write within 1s, and pd-1 did not respond",
		},
		{
			"no leader", []string{"a:2379/v3/lease", "b:2379/v3/lease", "c:2379/v3/lease"},
			"PD responds, but completed no write within 1s",
		},
		{"unreachable", []string{""}, "ebb could not reach PD at a:2379, b:2379, c:2379 within 1s"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pd := newThreeMembers(t)
				env := newTestEnv(t, func(r *http.Request) (*http.Response, error) {
					if slices.ContainsFunc(tt.hung, func(p string) bool { return strings.HasPrefix(r.URL.Host+r.URL.Path, p) }) {
						<-r.Context().Done()
						return nil, r.Context().Err()
					}

					return pd.RoundTrip(r)
				})

				var got, want []string

				opts := session.Options{PDEndpoints: pd.URLs()}
				if tt.want != "" {
					want = []string{"early result: " + tt.want + "; details: ebb pd health " + opts.Args().Words}
				}

				// The snapshot fails in some of the cases.
				_ = ReportPreliminary(t.Context(), env, opts, func(line advice.Advice) { got = append(got, line.String()) })

				if !slices.Equal(got, want) {
					t.Errorf("got %q, want %q", got, want)
				}
			})
		})
	}
}

// Raft drops the writes that it receives during a leader transfer.
func TestPreliminaryIgnoresDroppedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isDropped atomic.Bool

		pd := newThreeMembers(t)
		env := newTestEnv(t, func(r *http.Request) (*http.Response, error) {
			if r.URL.Path == "/v3/lease/grant" && !isDropped.Swap(true) {
				<-r.Context().Done()
				return nil, r.Context().Err()
			}

			return pd.RoundTrip(r)
		})

		opts := session.Options{PDEndpoints: pd.URLs()}

		err := ReportPreliminary(t.Context(), env, opts, func(line advice.Advice) { t.Errorf("reported %q", line) })
		if err != nil || !isDropped.Load() {
			t.Errorf("error: %v; a write was dropped: %t", err, isDropped.Load())
		}
	})
}
