package clitest

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/cli/ui/uitest"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// ebb runs one command line inside the test process, without a terminal.
func ebb(t *testing.T, args ...string) (stdout, stderr string, code cmd.ExitCode) {
	t.Helper()
	streams := ui.NewTestStreams("")
	streams.Setenv("HOME", t.TempDir())

	return ebbWith(t, streams, args...)
}

func ebbWith(t *testing.T, streams *ui.TestStreams, args ...string) (stdout, stderr string, code cmd.ExitCode) {
	t.Helper()
	env := cmd.NewEnv(streams.Streams)
	env.Dial = dialLoopback
	env.Sleep = func(ctx context.Context, d time.Duration) error { return pdclient.Sleep(ctx, d/20) }
	watchJSON(t, env)
	env.Prompter = uitest.NewPrompter(t)
	code = cmd.Run(t.Context(), env, args)

	return streams.OutBuf.String(), streams.ErrBuf.String(), code
}

// TestEveryVersion scales in a store and cancels the scale-in on each PD version. The PD leader changes in
// between, so PD loses the original limits.
func TestEveryVersion(t *testing.T) {
	t.Parallel()

	for _, p := range pdtest.Profiles() {
		t.Run(p.String(), func(t *testing.T) {
			t.Parallel()
			pd := pdtest.New(t, p, pdtest.Members(3))
			pd.AddStores(1, 2, 3, 4)
			pd.AddRegions(12, 1, 2, 3, 4)
			home := t.TempDir()

			ebbExits := func(want cmd.ExitCode, args ...string) string {
				t.Helper()
				streams := ui.NewTestStreams("")
				streams.Setenv("HOME", home)
				args = append(args, "-u", strings.Join(pd.URLs(), ","))
				stdout, stderr, code := ebbWith(t, streams, args...)
				if code != want {
					t.Fatalf("ebb %v: exit code %d\n%s%s", args, code, stdout, stderr)
				}

				return stdout
			}

			ebb := func(args ...string) string {
				t.Helper()
				return ebbExits(cmd.ExitDone, args...)
			}

			if ebb("display", "--jq", validDisplayQuery) != "true\n" {
				t.Errorf("display read %s", ebb("display", "-o", "json"))
			}

			before := pd.Limit(4)

			if out := ebb("check", "-N", "4", "-o", "json", "--jq", ".scale_in.safe, .loss.safe"); out != "yes\nyes\n" &&
				out != "\"yes\"\n\"yes\"\n" {
				t.Errorf("check says %s", out)
			}

			ebb("scale-in", "-N", "4", "--evict-leader", "--yes")

			if s, _ := pd.Store(4); s.State != cluster.Offline || s.PhysicallyDestroyed {
				t.Errorf("store is %v, destroyed %v", s.State, s.PhysicallyDestroyed)
			}

			if ebb("display", "--jq", validDisplayQuery) != "true\n" {
				t.Errorf("display read %s", ebb("display", "-o", "json"))
			}

			pd.Elect(1)
			ebb("cancel-offline", "-N", "4", "--yes")

			if s, _ := pd.Store(4); s.State != cluster.Up {
				t.Errorf("store is %v after cancel-offline", s.State)
			}

			if got := pd.Limit(4); got != before {
				t.Errorf("limits are %+v after cancel-offline, were %+v", got, before)
			}

			if got := pd.EvictLeaders(); len(got) > 0 {
				t.Errorf("under evict-leader after cancel-offline: %v", got)
			}

			id := ebbExits(cmd.ExitCancelled, "scale-in", "-N", "4", "--dry-run", "-r", "--jq", ".. | .overrides? // empty | .[]")
			override := "--override=" + strings.TrimSpace(id)
			digest := ebb("scale-in", "-N", "4", override, "--dry-run", "-r", "--jq", ".plan.digest // empty")
			ebb("scale-in", "-N", "4", override, "--yes", "--digest", strings.TrimSpace(digest))
			pd.MoveRegions(4, 12)
			pd.EndScaleIns()
			ebb("watch", "-N", "4", "--interval", "100ms")

			if s, _ := pd.Store(4); s.PhysicallyDestroyed {
				t.Error("store 4 was deleted by force")
			}
		})
	}
}

// validDisplayQuery is a jq program that validates the display output in TestEveryVersion.
const validDisplayQuery = `.cluster.id == "7034215976384921731" and .pd_version != "" and (.nodes | length) == 4 and
	all(.nodes[].store; .regions == 9 and .region_size_mib == 864 and .capacity_bytes == 2199023255552 and
		.heartbeat_age_ns >= 0 and .limit["add-peer"] == 15 and .node_state > "")`

// Whenever PD refuses to delete a store, check predicts it. Check refuses more cases, because PD ignores
// placement rules here.
func TestForecastOfDelete(t *testing.T) {
	tests := []struct {
		name   string
		stores []cluster.StoreID
		flash  []cluster.StoreID
		leaves cluster.StoreID
	}{
		{"enough", []cluster.StoreID{1, 2, 3, 4}, nil, 4},
		{"too few", []cluster.StoreID{1, 2, 3}, nil, 3},
		{"TiFlash makes up the number", []cluster.StoreID{1, 2, 3}, []cluster.StoreID{9}, 3},
		{"TiFlash leaves", []cluster.StoreID{1, 2, 3}, []cluster.StoreID{9}, 9},
		{"TiFlash leaves, and TiKV is short", []cluster.StoreID{1, 2}, []cluster.StoreID{9}, 9},
	}

	for _, p := range pdtest.Profiles() {
		for _, tt := range tests {
			t.Run(p.String()+"/"+tt.name, func(t *testing.T) {
				t.Parallel()
				pd := pdtest.New(t, p)
				pd.AddStores(append(tt.stores, tt.flash...)...)

				for _, id := range tt.flash {
					pd.EditStore(id, func(s *cluster.Store) {
						s.Labels = []cluster.Label{{
							Key: cluster.EngineLabel, Value: "tiflash",
						}}
					})
				}

				out, _, _ := ebb(t, "check", "-u", pd.URLs()[0], "-N", tt.leaves.String(), "--jq",
					`.scale_in.findings[] | select(.name == "refused-by-pd" or .result == "problem") | .result`)

				req, err := http.NewRequestWithContext(t.Context(), http.MethodDelete,
					pd.URLs()[0]+"/pd/api/v1/store/"+tt.leaves.String(), nil)
				if err != nil {
					t.Fatal(err)
				}

				req.Header.Set("X-Caller-ID", "test")

				resp, err := http.DefaultClient.Do(req)
				if err != nil {
					t.Fatal(err)
				}

				resp.Body.Close()

				if refuses, does := strings.Contains(out, "problem"), resp.StatusCode != http.StatusOK; does &&
					!refuses && !strings.Contains(out, "warning") {
					t.Errorf("check says %q, PD answers %s", out, resp.Status)
				}
			})
		}
	}
}

// watchJSON validates all documents that a command of this process prints.
func watchJSON(t testing.TB, env *cmd.Env) {
	t.Helper()
	env.Printed = func(document []byte) {
		if err := CheckJSON(env.Command, document); err != nil {
			t.Error(err)
		}
	}
}
