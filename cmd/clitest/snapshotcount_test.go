package clitest

import (
	"context"
	"encoding/base64"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/session"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// A command takes one snapshot for its plan, and another under the lock after checking that the stores are
// unchanged.
func TestSnapshotCount(t *testing.T) {
	t.Parallel()

	for _, args := range [][]string{
		{"scale-in", "-N", "4"}, {"scale-in", "-N", "4", "--prune", "--dry-run"}, {"cancel-offline", "-N", "5"},
		{"check", "-N", "4"}, {"diagnose"}, {"display"},
		{"force-remove", "-N", "6", "--dry-run"}, {"prune", "--dry-run"},
	} {
		t.Run(strings.Join(args, " "), func(t *testing.T) {
			t.Parallel()
			pd := pdtest.New(t, pdtest.V8_5)
			pd.AddStores(1, 2, 3, 4, 5, 6, 7)
			pd.AddRegions(20, 1, 2, 3, 4)
			pd.EditStore(5, func(s *cluster.Store) { s.State = cluster.Offline })
			pd.Silence(6, time.Hour)
			pd.Silence(7, time.Hour)
			pd.EditStore(7, func(s *cluster.Store) { s.State, s.DeployPath = cluster.Tombstone, "/home/root/deploy/tikv-20160/bin" })
			streams := ui.NewTestStreams("")
			streams.Setenv("HOME", t.TempDir())
			env := cmd.NewEnv(streams.Streams)
			env.Dial = dialLoopback
			env.Sleep = func(ctx context.Context, _ time.Duration) error { return ctx.Err() }
			env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer {
				return newEmptyMachine()
			}

			topology := filepath.Join(t.TempDir(), "topology.yaml")
			if err := os.WriteFile(topology, []byte(forceTopology), 0o600); err != nil {
				t.Fatal(err)
			}

			args := append([]string{args[0], "-t", topology, "-u", pd.URLs()[0]}, args[1:]...)

			changes := slices.Contains([]string{"scale-in", "cancel-offline"}, args[0]) &&
				!slices.Contains(args, "--dry-run")
			if changes {
				args = append(args, "--yes")
			}

			code := cmd.Run(t.Context(), env, args)
			if code != cmd.ExitDone && code != cmd.ExitRefused {
				t.Fatalf("exit code %d: %s", code, streams.ErrBuf.String())
			}

			calls := pd.Calls()

			if first := slices.IndexFunc(calls, pdtest.Call.IsWrite); first >= 0 {
				calls = calls[:first]
			} else if changes {
				t.Error("nothing was changed")
			}

			made := make(map[string]int)

			hosts := base64.StdEncoding.EncodeToString([]byte("/ebb/host"))
			for _, c := range calls {
				if c.Path == "/stores" || strings.HasPrefix(c.Path, "/regions/store/") ||
					strings.Contains(c.Body, hosts) {
					made[c.String()+" "+c.Body]++
				}
			}

			for call, n := range made {
				most := 1
				if changes {
					most++
				}

				if changes && strings.HasPrefix(call, "GET /stores") {
					most++
				}

				if n > most {
					t.Errorf("%d times: %s", n, call)
				}
			}
		})
	}
}
