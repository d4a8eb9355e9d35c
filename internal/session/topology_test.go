package session

import (
	"os"
	"path/filepath"
	"testing"

	"ebb/topology/file"
)

// The tiup commands that ebb prints need the name of the cluster, which is not in the file.
func TestCurrentTopologyKeepsClusterName(t *testing.T) {
	home := t.TempDir()
	t.Setenv("TIUP_HOME", home)

	path := filepath.Join(home, "storage/cluster/clusters/trial/meta.yaml")
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}

	if err := os.WriteFile(path, []byte("user: tidb\ntopology:\n  tikv_servers:\n  - host: a\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	f, err := file.LoadCluster("trial")
	if err != nil {
		t.Fatal(err)
	}

	sess := (&Session{Conn: new(Conn), File: f}).WithCurrentTopology()

	if got := sess.Topology.ClusterName; got != "trial" {
		t.Errorf("the name is %q", got)
	}
}
