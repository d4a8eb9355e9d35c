package clitest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"ebb/cmd"
	"ebb/pdclient/cluster"
)

// statusPort serves the status port of a TiKV. receives sets whether its count of Raft messages grows
// between requests.
func statusPort(t *testing.T, receives bool) string {
	var messages atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/config" {
			fmt.Fprint(w, `{"server": {"inspect-network-interval": "0s"}}`)
			return
		}

		if receives {
			messages.Add(1)
		}

		fmt.Fprintf(w, "tikv_server_other 7\ntikv_server_raft_message_recv_total %d\n", messages.Load())
	}))

	t.Cleanup(server.Close)

	return strings.TrimPrefix(server.URL, "http://")
}

// PD before 8.5.5 does not report network partitions. Before an irreversible step, ebb must verify that
// the required replicas receive Raft messages.
func TestIrreversibleStepVerifiesReplicas(t *testing.T) {
	for name, test := range map[string]struct {
		status   func(*testing.T, cluster.StoreID) string
		risks    string
		want     cmd.ExitCode
		wantText string
	}{
		"all do": {
			func(t *testing.T, _ cluster.StoreID) string { return statusPort(t, true) },
			"unfenced",
			cmd.ExitDone,
			"Allowed with 1 warning.",
		},
		"store 2 does not": {
			func(t *testing.T, id cluster.StoreID) string { return statusPort(t, id != 2) }, "unfenced",
			cmd.ExitInconclusive,
			"cannot determine whether the other stores can reach store 2: this requires PD 8.5.5",
		},
		"no status port answers": {
			func(*testing.T, cluster.StoreID) string { return "127.0.0.1:1" },
			"unfenced",
			cmd.ExitInconclusive,
			"continue anyway with --accept-risk=network",
		},
		"a person knows better": {
			func(*testing.T, cluster.StoreID) string { return "127.0.0.1:1" },
			"unfenced,network",
			cmd.ExitDone,
			"Dry run",
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newForceCommand(t)
			for _, id := range []cluster.StoreID{1, 2, 3} {
				f.pd.EditStore(id, func(s *cluster.Store) { s.Version, s.StatusAddress = "8.1.2", test.status(t, id) })
			}

			f.run(test.want, "force-remove", "-N", "4", "--dry-run", "--accept-risk", test.risks)
			f.wantText(test.wantText)
			f.pd.ExpectWrites(t)
		})
	}
}

// A TiKV with its network check disabled reports no failures, just like a healthy one.
func TestDisabledNetworkCheck(t *testing.T) {
	f := newForceCommand(t)
	for _, id := range []cluster.StoreID{1, 2, 3} {
		f.pd.EditStore(id, func(s *cluster.Store) { s.StatusAddress = statusPort(t, id != 2) })
	}

	f.run(cmd.ExitInconclusive, "force-remove", "-N", "4", "--dry-run", "--accept-risk", "unfenced")
	f.wantText("cannot determine whether the other stores can reach store 2")
	f.pd.ExpectWrites(t)
}
