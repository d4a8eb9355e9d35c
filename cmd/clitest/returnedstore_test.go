package clitest

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// storeConfigLine is a response to GET /config. Metrics can follow, so that one body serves both paths.
const storeConfigLine = `{"storage": {"data-dir": "/data"}}` + "\n"

// A store that claims to lead Regions that PD lists elsewhere was removed and has returned; writes to it
// are lost. Two other stores make the same claim: one whose leaders a new PD leader has not seen yet, and
// a partitioned one, for 40 seconds.
func TestReturnedStoreDetection(t *testing.T) {
	metrics := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w,
			storeConfigLine+"tikv_raftstore_region_count{type=\"leader\"} 5\ntikv_raftstore_region_count{type=\"region\"} 12\n")
	}))
	defer metrics.Close()

	for name, test := range map[string]struct {
		leaderless int
		replicas   bool // PD lists the replicas that the store has
		warns      bool
	}{
		"removed and back":        {warns: true},
		"PD's leader is new":      {leaderless: 12},
		"cut off from the others": {replicas: true},
	} {
		t.Run(name, func(t *testing.T) {
			pd := pdtest.New(t, pdtest.V8_5)
			pd.AddStores(1, 2, 3, 4)

			third := cluster.StoreID(4)
			if test.replicas {
				third = 3
			}

			pd.AddRegions(12, 1, 2, third)

			for i := range 12 {
				pd.EditRegion(cluster.RegionID(1000+i), func(r *cluster.Region) {
					if r.Leader = *r.PeerOn(1); i < test.leaderless {
						r.Leader = cluster.Peer{}
					}
				})
			}

			pd.EditStore(3, func(s *cluster.Store) { s.StatusAddress = strings.TrimPrefix(metrics.URL, "http://") })

			_, streams := runWithReplies(t, nil, "check", "-u", pd.URLs()[0])
			if said := streams.ErrBuf.String(); strings.Contains(said, "leads 5 Regions in parallel") != test.warns {
				t.Errorf("check says:\n%s", said)
			}
		})
	}
}

// TiKV's metrics and PD's counts lag independently. A healthy store that has just lost its last leader
// therefore contradicts PD for a while, and must not be reported or fenced as a removed store.
func TestLaggingMetricsAreNotAReturnedStore(t *testing.T) {
	const claim = "was removed from the cluster"

	for _, test := range []struct {
		name    string
		lag     time.Duration
		fails   bool // the status port fails after the lag
		want    string
		reports bool
		// diagnoseCode is the exit code of diagnose. For check, a returned store is only a warning.
		diagnoseCode cmd.ExitCode
	}{
		{name: "usual lag", lag: 10 * time.Second},
		{name: "long lag", lag: 40 * time.Second},
		{name: "status port fails", lag: 10 * time.Second, fails: true, want: "could not verify"},
		{name: "contradiction persists", lag: time.Hour, reports: true, diagnoseCode: cmd.ExitRefused},
	} {
		for command, wantCode := range map[string]cmd.ExitCode{"check": cmd.ExitDone, "diagnose": test.diagnoseCode} {
			t.Run(test.name+"/"+command, func(t *testing.T) {
				var (
					elapsed        atomic.Int64
					isReadAfterLag atomic.Bool
				)

				metrics := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					count := 1
					if time.Duration(elapsed.Load()) > test.lag {
						count = 0

						isReadAfterLag.Store(true)
					}

					if count == 0 && test.fails {
						w.WriteHeader(http.StatusServiceUnavailable)
						return
					}

					fmt.Fprintf(w, storeConfigLine+"tikv_raftstore_region_count{type=\"leader\"} %d\n"+
						"tikv_raftstore_region_count{type=\"region\"} %[1]d\n", count)
				}))
				defer metrics.Close()

				pd := pdtest.New(t, pdtest.V8_5)
				pd.AddStores(1, 2, 3, 4)
				pd.AddRegions(12, 1, 2, 4)
				pd.EditStore(3, func(s *cluster.Store) { s.StatusAddress = strings.TrimPrefix(metrics.URL, "http://") })

				streams := ui.NewTestStreams("")
				streams.Setenv("XDG_STATE_HOME", t.TempDir())
				streams.Setenv("HOME", t.TempDir())

				env := cmd.NewEnv(streams.Streams)
				env.Sleep = func(ctx context.Context, d time.Duration) error {
					elapsed.Add(int64(d))
					return ctx.Err()
				}

				code := cmd.Run(t.Context(), env, []string{command, "-u", pd.URLs()[0]})

				got := strings.Join(strings.Fields(streams.OutBuf.String()+streams.ErrBuf.String()), " ")
				if code != wantCode {
					t.Errorf("exit code = %d, want %d; output:\n%s", code, wantCode, got)
				}

				if !test.reports && !isReadAfterLag.Load() {
					t.Errorf("the command did not read the metrics again after the lag; output:\n%s", got)
				}

				if strings.Contains(got, claim) != test.reports || strings.Contains(got, "ebb fence") != test.reports ||
					!strings.Contains(got, test.want) {
					t.Errorf("want a returned store: %t, and %q; got:\n%s", test.reports, test.want, got)
				}
			})
		}
	}
}

// After an unsafe recovery, the lost machines are redeployed. The old address then belongs to a new store,
// which fencing the old store would stop.
func TestNewStoreAtTheAddressOfARemovedOne(t *testing.T) {
	metrics := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w,
			storeConfigLine+"tikv_raftstore_region_count{type=\"leader\"} 5\ntikv_raftstore_region_count{type=\"region\"} 12\n")
	}))
	defer metrics.Close()

	for joined, warns := range map[bool]bool{false: true, true: false} {
		pd := pdtest.New(t, pdtest.V8_5)
		pd.AddStores(1, 2, 3, 4)
		pd.AddRegions(12, 1, 2, 4)
		another, _ := pd.Store(4)

		pd.EditStore(3, func(s *cluster.Store) {
			s.State, s.StatusAddress = cluster.Tombstone, strings.TrimPrefix(metrics.URL, "http://")
			if joined {
				s.Address = another.Address
			}
		})

		pd.Edit(func(s *pdtest.State) {
			s.Recovery = []string{
				"Unsafe recovery enters collect report stage\nfailed stores 3", "Unsafe recovery Finished",
			}
		})

		_, streams := runWithReplies(t, nil, "display", "-u", pd.URLs()[0])
		if said := streams.ErrBuf.String(); strings.Contains(said, "was removed from the cluster") != warns {
			t.Errorf("a new store is there: %t\n%s", joined, said)
		}
	}
}
