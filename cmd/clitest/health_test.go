package clitest

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/state/pdkeys"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// In PD, an overloaded disk looks like a hanging one; only the store's metrics show whether it still
// writes. Stopping a store on a false alarm would add to the load on the others.
func TestOverloadIsNotReportedAsHangingDisk(t *testing.T) {
	for name, writes := range map[string]int64{"hangs": 0, "has much to do": 7, "has ended": -1} {
		t.Run(name, func(t *testing.T) {
			var written atomic.Int64
			metrics := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprintf(w,
					"raft_engine_write_duration_seconds_sum 3.5\nraft_engine_write_duration_seconds_count %d\n",
					1_000_000+written.Add(writes))
			}))
			defer metrics.Close()

			address := strings.TrimPrefix(metrics.URL, "http://")
			pd := pdtest.New(t, pdtest.V8_5)
			pd.AddStores(1, 2, 3)
			pd.AddRegions(12, 1, 2, 3)

			pd.EditStore(2, func(s *cluster.Store) {
				s.SlowScore, s.WriteLatency, s.StatusAddress = 100, new(400*time.Millisecond), address
			})

			if writes < 0 { // PD shows the last heartbeat
				metrics.Close()
				pd.Silence(2, 18*time.Second)
			}

			_, streams := runWithReplies(t, nil, "diagnose", "-u", pd.URLs()[0])
			if said := streams.OutBuf.String(); strings.Contains(said, "its disk hangs") != (writes == 0) {
				t.Errorf("diagnose says:\n%s", said)
			}

			if writes != 0 {
				return
			}

			for command, want := range map[string]string{
				"diagnose":          "cannot write: its disk hangs, which blocks requests to",
				"check -N 1 --lost": "would lose the majority",
			} {
				_, streams := runWithReplies(t, nil, append(strings.Fields(command), "-u", pd.URLs()[0])...)
				if !strings.Contains(streams.OutBuf.String(), want) {
					t.Errorf("ebb %s does not print %q:\n%s", command, want, streams.OutBuf)
				}
			}
		})
	}
}

// A restored or restarted PD has stale heartbeats, which do not mean that the stores are down.
func TestNewPDIsGivenTimeForHeartbeats(t *testing.T) {
	for name, saved := range map[string]time.Duration{"restored": 0, "started again": -time.Hour} {
		t.Run(name, func(t *testing.T) {
			pd := pdtest.New(t, pdtest.V8_5)
			pd.AddStores(1, 2, 3)
			pd.AddRegions(12, 1, 2, 3)
			pd.Silence(1, 9*time.Hour)
			pd.Silence(2, 9*time.Hour)

			pd.Put(pdkeys.TimestampKey(pd.ClusterID),
				binary.BigEndian.AppendUint64(nil, uint64(pd.Now().Add(saved).UnixNano())))
			pd.Put(fmt.Sprintf("/pd/%d/leader", pd.ClusterID), []byte("a new one"))

			if saved != 0 {
				pd.Inject(pdtest.Fault{
					On: "GET /status", Status: 200, Body: fmt.Sprintf(`{"start_timestamp": %d}`, pd.Now().Unix()),
				})
			}

			streams := ui.NewTestStreams("")
			env := cmd.NewEnv(streams.Streams)
			env.Sleep = func(ctx context.Context, _ time.Duration) error {
				pd.Revive(1)
				pd.Revive(2)

				return ctx.Err()
			}

			streams.Setenv("HOME", t.TempDir())

			if code := cmd.Run(t.Context(), env, []string{"diagnose", "-u", pd.URLs()[0]}); code != cmd.ExitDone {
				t.Errorf("exit %d: %s", code, streams.OutBuf)
			}
		})
	}
}
