package e2e

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ebb/pdclient"
	"ebb/playground/loopback"
	"ebb/playground/pd"
)

// barePD is a PD without stores.
type barePD struct {
	*pd.Cluster
	t testing.TB
}

// startBarePD starts members with further settings of their configuration files.
func startBarePD(t testing.TB, members int, settings map[string]any) *barePD {
	t.Helper()

	network, err := loopback.Reserve(pd.DefaultPeerPort)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { network.Close() })

	cfg := pd.Config{Dir: tempDir(t), ServerBinary: os.Getenv("PD_SERVER"), Settings: settings}
	for i := range members {
		cfg.Hosts = append(cfg.Hosts, network.Host(i+1))
	}

	cluster, err := pd.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = cluster.Close() })

	return &barePD{Cluster: cluster, t: t}
}

// ebb returns the result and the messages separately, because warnings about a slow PD precede the result.
func (p *barePD) ebb(args ...string) (out, messages string, code int) {
	p.t.Helper()
	cmd := exec.Command(program, append(args, "-u", strings.Join(p.Endpoints(), ","))...)
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	if cmd.ProcessState == nil {
		p.t.Fatal(err)
	}

	return stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()
}

// wantHealth waits until ebb pd health finds the cause, which takes as long as PD needs
// to notice what has happened to it.
func (p *barePD) wantHealth(name string, wantCode int) {
	p.t.Helper()

	for deadline := time.Now().Add(eventually); ; {
		out, messages, code := p.ebb("pd", "health", "-r", "--jq", ".name")
		if out == name+"\n" && code == wantCode {
			return
		}

		if time.Now().After(deadline) {
			p.t.Fatalf("exit code %d, want %d and %s:\n%s%s", code, wantCode, name, out, messages)
		}
	}
}

// TestPDHealthFindsFullDatabase fills PD's database up to its quota, which stops PD, and
// brings it back with the commands of the documentation.
func TestPDHealthFindsFullDatabase(t *testing.T) {
	t.Parallel()
	p := startBarePD(t, 3, map[string]any{"quota-backend-bytes": "16MiB"})
	client, err := pdclient.New(pdclient.Config{Endpoints: p.Endpoints(), Timeout: eventually})
	if err != nil {
		t.Fatal(err)
	}

	etcd := client.Etcd(p.Endpoints()[0])

	// PD has no stores here. With this key there is something to back up.
	members, err := client.Members(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	raft := pdclient.KV{
		Key:   fmt.Appendf(nil, "/pd/%d/raft", members.ClusterID),
		Value: append(binary.AppendUvarint([]byte{8}, members.ClusterID), 16, 3),
	}

	if _, err := etcd.Txn(t.Context(), nil, []pdclient.KV{raft}, nil); err != nil {
		t.Fatal(err)
	}

	key, value := []byte("flood"), bytes.Repeat([]byte("x"), 1<<20)
	for i := 0; err == nil; i++ {
		if i > 100 {
			t.Fatal("the quota has no effect")
		}

		_, err = etcd.Txn(t.Context(), nil, []pdclient.KV{{Key: key, Value: value}}, nil)
	}

	t.Log(err)
	p.wantHealth("no-space", 3)

	if out, messages, code := p.ebb("pd", "backup", "--dir", t.TempDir()); code != 0 {
		t.Errorf("backup of a PD without a leader: exit code %d\n%s%s", code, out, messages)
	}

	doc, err := os.ReadFile(filepath.Join("..", "..", "docs", "metadata.md"))
	if err != nil {
		t.Fatal(err)
	}

	_, cure, _ := strings.Cut(string(doc), "```bash\npds=(")
	_, cure, _ = strings.Cut(cure, "\n")
	cure, _, _ = strings.Cut(cure, "```")
	if out, err := exec.Command("bash", "-euc", "pds=("+strings.Join(p.Endpoints(), " ")+")\n"+cure).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	p.wantHealth("healthy", 0)
}
