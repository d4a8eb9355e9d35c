package clitest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"testing"
	"testing/synctest"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// roundTrip is the latency of each request to a distantPD.
const roundTrip = 50 * time.Millisecond

// distantPD is a PD with three members behind a slow network. The first member is the leader.
type distantPD struct{ *pdtest.PD }

// newDistantPD returns a PD with five stores. Store 4 is overloaded, has lost its leaders, and has statusAddress.
func newDistantPD(tb testing.TB, statusAddress string) distantPD {
	tb.Helper()

	pd := pdtest.New(tb, pdtest.V8_5, pdtest.InMemory("http://127.9.8.1:2379", "http://127.9.8.2:2379", "http://127.9.8.3:2379"))
	pd.AddStores(1, 2, 3, 4, 5)
	pd.AddRegions(6, 1, 2, 3, 5)
	pd.EditStore(4, func(s *cluster.Store) {
		s.StatusAddress = statusAddress
		s.SlowScore = 100
		s.WriteLatency = new(400 * time.Millisecond)
	})

	return distantPD{pd}
}

func (pd distantPD) RoundTrip(r *http.Request) (*http.Response, error) {
	time.Sleep(roundTrip)
	return pd.PD.RoundTrip(r)
}

// display runs ebb display with the URL of one member.
func (pd distantPD) display(tb testing.TB, member int) {
	tb.Helper()

	streams := ui.NewTestStreams("")
	env := cmd.NewEnv(streams.Streams)
	env.NewPD = func(config pdclient.Config) (*pdclient.Client, error) {
		config.Transport = pd
		return pdclient.New(config)
	}

	if code := cmd.Run(tb.Context(), env, []string{"display", "-u", pd.URLs()[member]}); code != cmd.ExitDone {
		tb.Fatalf("display: exit %d: %s", code, streams.ErrBuf)
	}
}

// The clock is virtual and advances only while ebb waits, so it counts the round trips in sequence exactly.
func TestDisplayRoundTrips(t *testing.T) {
	// The goroutines of package signal must start outside the bubble.
	_, stop := signal.NotifyContext(t.Context(), os.Interrupt)
	defer stop()

	statusPort := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("display requested %s from the overloaded store", r.URL)
		w.Header().Set("Connection", "close") // an idle connection would stop the virtual clock
	}))
	defer statusPort.Close()

	for member, name := range []string{"leader", "follower"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pd := newDistantPD(t, statusPort.Listener.Addr().String())
				pd.AddStores(6)
				pd.DeleteStore(6)
				pd.EndScaleIns() // for a Tombstone store, display also needs the audit log and the peer counts

				start := time.Now()
				pd.display(t, member)

				if got := int(time.Since(start) / roundTrip); got > 8 {
					t.Errorf("display took %d round trips in sequence, want at most 8", got)
				}

				if got := pd.CountCalls("POST /v3/kv/range"); got != 2 {
					t.Errorf("display read etcd %d times, want 2: ebb's state and the cluster ID", got)
				}
			})
		})
	}
}

// BenchmarkDisplayOverloaded reports the duration of display in round trips to PD, while the status port of a store
// takes five seconds. The goal is at most eight.
func BenchmarkDisplayOverloaded(b *testing.B) {
	statusPort := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if pdclient.Sleep(r.Context(), 5*time.Second) == nil {
			fmt.Fprintln(w, "raft_engine_write_duration_seconds_count", time.Now().UnixMilli())
		}
	}))
	defer statusPort.Close()

	pd := newDistantPD(b, statusPort.Listener.Addr().String())

	for b.Loop() {
		pd.display(b, 0)
	}

	b.ReportMetric(float64(b.Elapsed())/float64(b.N)/float64(roundTrip), "round-trips/op")
}
