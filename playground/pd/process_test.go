package pd

import (
	"context"
	"os"
	"strings"
	"testing"

	"ebb/playground/loopback"
)

// asServer turns the test binary into a pd-server, so that Cluster is tested with processes that
// really are PD.
const asServer = "EBB_TEST_AS_PD_SERVER"

func TestMain(m *testing.M) {
	if os.Getenv(asServer) == "" {
		os.Exit(m.Run())
	}

	if _, err := startEmbedded(context.Background(),
		endpoint{configFile: strings.TrimPrefix(os.Args[1], "--config=")}); err != nil {
		panic(err)
	}

	select {}
}

func TestServerProcesses(t *testing.T) {
	t.Setenv(asServer, "1")

	network, err := loopback.Reserve(DefaultPeerPort)
	if err != nil {
		t.Fatal(err)
	}
	defer network.Close()

	cluster, err := Start(t.Context(),
		Config{Hosts: []string{network.Host(1)}, Dir: t.TempDir(), ServerBinary: os.Args[0]})
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()

	if err := cluster.StopMember("pd-1"); err != nil {
		t.Fatal(err)
	}

	if name, err := cluster.Leader(t.Context()); err == nil {
		t.Errorf("%s still leads", name)
	}
}
