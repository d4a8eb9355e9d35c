package clitest

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/host/hosttest"
	"ebb/internal/session"
	"ebb/internal/testing/golden"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// tablesPD returns a cluster in which every command has something to list.
func tablesPD(t *testing.T) *pdtest.PD {
	t.Helper()
	pd := degradedPD(t)
	pd.SetConfig("halt-scheduling", true) // PD repairs nothing itself

	first := []byte(nil)
	for i := range 30 {
		id := cluster.RegionID(100 + i)
		r := cluster.Region{
			ID:                 id,
			StartKey:           first,
			EndKey:             fmt.Appendf(nil, "k%08d", i),
			ApproximateSizeMiB: 96,
			Epoch:              cluster.RegionEpoch{ConfVer: 1, Version: 1},
		}

		stores := [][]cluster.StoreID{{1, 2, 4}, {1, 2, 97}, {1, 97, 98}, {2, 5, 1}}[i%4]
		for k, store := range stores {
			r.Peers = append(r.Peers, cluster.Peer{ID: uint64(id)*10 + uint64(k), StoreID: store})
		}

		r.Leader = r.Peers[0]
		if i == 29 {
			r.EndKey = nil
		}

		pd.AddRegion(r)
		first = r.EndKey
	}

	return pd
}

// tableRuns are the command lines that print tables besides display and watch.
var tableRuns = map[string]string{
	"check":               "check -t topology.yaml -u $PD -N 1",
	"diagnose":            "diagnose -u $PD --rules",
	"diagnose-list":       "diagnose --list",
	"diagnose-region":     "diagnose --region 100 -u $PD",
	"orphans":             "orphans -u $PD",
	"orphans-apply":       "orphans apply -u $PD --dry-run",
	"audit":               "audit -u $CALM",
	"tune":                "tune -u $PD",
	"tune-speed":          "tune -u $PD --speed auto --dry-run",
	"scale-in":            "scale-in -t topology.yaml -u $PD -N 1 --dry-run",
	"scale-in-two-stores": "scale-in -t topology.yaml -u $PD -N 1,9 --dry-run",
	"force-remove":        "force-remove -u $PD -N 3 --dry-run",
}

// newTableEnv returns an environment whose state storage has two operations and pending undo records.
func newTableEnv(t *testing.T, pd *pdtest.PD, home string) (*cmd.Env, *ui.TestStreams) {
	t.Helper()
	streams := ui.NewTestStreams("")
	streams.Setenv("HOME", home)
	streams.Setenv("XDG_STATE_HOME", home)
	streams.Setenv("TERM", "xterm")
	env := cmd.NewEnv(streams.Streams)
	env.Actor = "张三@ops-1"

	env.Dial = func(_ context.Context, _, address string) (net.Conn, error) {
		if strings.HasPrefix(address, "10.0.1.3:") {
			return nil, syscall.ETIMEDOUT
		}

		return nil, syscall.ECONNREFUSED
	}

	env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer { return hosttest.Unreachable{} }

	return env, streams
}

// TestTables compares every command's output at 80 and 200 columns with golden files.
func TestTables(t *testing.T) {
	t.Parallel()
	pd := tablesPD(t)
	home := t.TempDir()
	topologyFile := filepath.Join(home, "topology.yaml")
	if err := os.WriteFile(topologyFile, []byte(degradedTopology), 0o600); err != nil {
		t.Fatal(err)
	}

	other := pdtest.New(t, pdtest.V8_5) // a healthy one
	other.AddStores(1, 2, 3, 4)
	fill := strings.NewReplacer("$PD", pd.URLs()[0], "$CALM", other.URLs()[0], "topology.yaml", topologyFile)
	env, _ := newTableEnv(t, pd, home)
	for _, line := range []string{
		"scale-in -u $CALM -N 2 --yes",
		"cancel-offline -u $CALM -N 2 --yes",
		"scale-in -u $CALM -N 3 --yes --reason CHG-1042",
	} {
		cmd.Run(context.Background(), env, strings.Fields(fill.Replace(line)))
	}

	for name, line := range tableRuns {
		args := strings.Fields(fill.Replace(line))
		for _, width := range []int{80, 200} {
			t.Run(fmt.Sprint(name, "-", width), func(t *testing.T) {
				state := t.TempDir()
				env, streams := newTableEnv(t, pd, state) // with an earlier sample, a rate would depend on real time
				streams.SetTTY(false, true, true)
				streams.SetSize(width, 50)
				cmd.Run(context.Background(), env, args)
				out := regexp.MustCompile(`\s`+regexp.QuoteMeta(state)).ReplaceAllString(streams.OutBuf.String(), " STATE")
				golden.Check(t, fmt.Sprintf("tables/%s-%d.txt", name, width), withoutPaths(normalizeOutput(out), home))
				checkWidth(t, out, width)
			})
		}
	}
}

// withoutPaths replaces the temporary directory, whose length varies.
func withoutPaths(text []byte, home string) []byte {
	return []byte(strings.ReplaceAll(string(text), home+"/", ""))
}
