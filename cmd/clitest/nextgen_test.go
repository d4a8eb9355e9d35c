package clitest

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

func TestKernelTypeIsNoted(t *testing.T) {
	t.Parallel()

	for kernel, want := range map[string]bool{"Next Generation": true, "Classic": false} {
		pd := leavingCluster(t, pdtest.V26_3)
		pd.Inject(pdtest.Fault{
			On: "GET /status", Times: -1, Status: 200, Body: `{"start_timestamp":1,"kernel_type":"` + kernel + `"}`,
		})

		_, stderr, _ := ebb(t, "check", "-u", pd.URLs()[0], "-N", "1")
		if got := strings.Contains(stderr, "not tested on PD's kernel type"); got != want {
			t.Errorf("kernel %s: stderr is %q", kernel, stderr)
		}
	}
}

func TestUnknownEngineIsNotTiKV(t *testing.T) {
	t.Parallel()
	pd := pdtest.New(t, pdtest.V26_3)
	pd.AddStores(1, 2, 3, 4)
	pd.AddRegions(6, 1, 2, 3)
	pd.EditStore(4, func(s *cluster.Store) {
		s.Labels = append(s.Labels, cluster.Label{Key: cluster.EngineLabel, Value: "columnar"})
	})

	stdout, stderr, _ := ebb(t, "check", "-u", pd.URLs()[0], "-N", "4", "--jq", ".stores[0].engine")
	if stdout != "\"unknown\"\n" || !strings.Contains(stderr, "does not recognize the engine of store 4") {
		t.Errorf("got %s%s", stdout, stderr)
	}
}

func TestForecastUsesDefaultStoreLimit(t *testing.T) {
	t.Parallel()
	pd := pdtest.New(t, pdtest.V26_3)
	pd.AddStores(1, 2, 3, 4)
	pd.AddRegions(60, 1, 2, 3)
	pd.Edit(func(s *pdtest.State) { delete(s.Limits, 4) })
	pd.SetConfig("default-store-limit", map[string]any{"add-peer": 2, "remove-peer": 2})

	// Store 4 receives 60 peers, at 2 a minute.
	if stdout, stderr, _ := ebb(t, "check", "-u", pd.URLs()[0], "-N", "1"); !strings.Contains(stdout, "30 min") {
		t.Errorf("got %s%s", stdout, stderr)
	}
}

func TestLossNamesTableInKeyspace(t *testing.T) {
	t.Parallel()
	pd := pdtest.New(t, pdtest.V26_3)
	pd.AddStores(1, 2, 3)

	var start []byte

	// The second Region has the keys of another client, and the third a table.
	for i, text := range []string{"7430303030303030FF3100000000000000F8", "7800000774800000FF000000002D000000FC", ""} {
		end, _ := hex.DecodeString(text)
		peer := cluster.Peer{ID: uint64(200 + i), StoreID: 1}
		pd.AddRegion(cluster.Region{
			ID: cluster.RegionID(100 + i), StartKey: start, EndKey: end,
			Peers: []cluster.Peer{peer}, Leader: peer, ApproximateSizeMiB: 96,
		})
		start = end
	}

	stdout, stderr, _ := ebb(t, "check", "-u", pd.URLs()[0], "-N", "1", "--lost", "-o", "json")
	for _, want := range []string{"Region 101: ", "Region 102 of table 45 in keyspace 7: ", `"keyspace_id":7`} {
		if !strings.Contains(stdout, want) {
			t.Errorf("no %q in %s%s", want, stdout, stderr)
		}
	}
}

func TestDisplayShowsTiKVWorker(t *testing.T) {
	t.Parallel()
	pd := leavingCluster(t, pdtest.V26_3)

	path := filepath.Join(t.TempDir(), "topology.yaml")
	text := "pd_servers: [{host: 10.0.0.1}]\ntikv_servers: [{host: 10.0.1.1}]\ntikv_worker_servers: [{host: 10.0.2.1}]\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	stdout, stderr, _ := ebb(t, "display", "-t", path, "-u", pd.URLs()[0], "-o", "json")
	if !strings.Contains(stdout, "10.0.2.1:19000") || !strings.Contains(stdout, `"tikv-worker"`) {
		t.Errorf("got %s%s", stdout, stderr)
	}
}
