package cmd

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/pdclient/pdtest"
)

// PD shows the same of a disk that hangs and of one with more load than it can take. The store
// itself shows whether it writes. An alarm that is false, and a store that is stopped for nothing,
// would make the load of the others worse.
func TestLoadIsNoHangingDisk(t *testing.T) {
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

			if writes < 0 { // PD shows what it said last
				metrics.Close()
				pd.Silence(2, 18*time.Second)
			}

			_, streams := onStreams(t, nil, "diagnose", "-u", pd.URLs()[0])
			if said := streams.OutBuf.String(); strings.Contains(said, "its disk hangs") != (writes == 0) {
				t.Errorf("diagnose says:\n%s", said)
			}
		})
	}
}
