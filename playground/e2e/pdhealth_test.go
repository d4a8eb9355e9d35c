package e2e

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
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

// defrag runs ebb pd defrag, which must succeed, and returns its output.
func (p *barePD) defrag(args ...string) string {
	p.t.Helper()

	started := time.Now()
	out, messages, code := p.ebb(append([]string{"pd", "defrag", "--yes"}, args...)...)
	p.t.Logf("pd defrag took %s:\n%s%s", time.Since(started).Round(time.Millisecond), out, messages)

	if code != 0 {
		p.t.Fatalf("exit code %d", code)
	}

	return out + messages
}

// TestPDDefragRecoversFullDatabase fills PD's database until ebb warns, and then until PD has lost its
// leader. One command recovers PD. A second one defragments the PD that works.
//
// The test is not parallel: embedded PDs share their metrics, so another one would overwrite the quota.
func TestPDDefragRecoversFullDatabase(t *testing.T) {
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

	flood := func(size int) error {
		return etcd.Write(t.Context(), "flood", bytes.Repeat([]byte("x"), size))
	}

	// etcd commits in batches, so the size of the file lags behind the writes. A write also copies the values
	// next to it, so large ones could jump from below the warning to the quota.
	for size := int64(0); size < 13<<20; time.Sleep(40 * time.Millisecond) {
		if err := flood(48 << 10); err != nil {
			t.Fatal(err)
		}

		status, err := etcd.Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		size = status.Size
	}

	p.wantHealth("near-quota", 3)

	for i := 0; !errors.Is(flood(512<<10), pdclient.ErrNoSpace); i++ {
		if i > 100 {
			t.Fatal("the quota has no effect")
		}
	}

	p.awaitNoLeader()
	p.wantHealth("no-space", 3)

	if out, messages, code := p.ebb("pd", "backup", "--dir", t.TempDir()); code != 0 {
		t.Errorf("backup of a PD without a leader: exit code %d\n%s%s", code, out, messages)
	}

	p.defrag("--min-fragmentation", "99")
	p.wantHealth("healthy", 0)

	if out := p.defrag(); !strings.Contains(out, "leadership transferred to") {
		t.Error("the leader was defragmented without a transfer")
	}
}

// awaitNoLeader waits until PD's own API is unavailable. It cannot ask for /version or /health, which a member of
// PD 8.5.7 serves without a leader.
func (p *barePD) awaitNoLeader() {
	p.t.Helper()

	for deadline := time.Now().Add(eventually); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		resp, err := http.Get(p.Endpoints()[0] + "/pd/api/v1/config/schedule")
		if err != nil {
			p.t.Fatal(err)
		}

		resp.Body.Close()

		if resp.StatusCode == http.StatusServiceUnavailable {
			return
		}
	}

	p.t.Fatal("PD still has a leader")
}
