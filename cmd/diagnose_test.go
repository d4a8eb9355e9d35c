package cmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/placement"
	"ebb/internal/ui"
	"ebb/pdclient/pdtest"
)

// leavingCluster has five TiKV stores of which the fifth leaves as it should.
func leavingCluster(t *testing.T, p pdtest.Profile) *pdtest.PD {
	pd := pdtest.New(t, p)
	pd.AddStores(1, 2, 3, 4, 5)
	pd.AddRegions(60, 1, 2, 3, 4, 5)
	pd.EditStore(5, func(s *cluster.Store) { s.State = cluster.Offline })

	pd.Edit(func(s *pdtest.State) {
		s.Limits[5] = cluster.StoreLimit{AddPeer: 15, RemovePeer: cluster.LimitUnlimited}
	})

	return pd
}

// A healthy leaving is no problem in any version of PD, and everything that this
// version has can be looked at.
func TestDiagnoseEveryVersion(t *testing.T) {
	t.Parallel()

	for _, p := range pdtest.Profiles() {
		t.Run(p.String(), func(t *testing.T) {
			t.Parallel()
			pd := leavingCluster(t, p)
			stdout, stderr, code := ebb(t, "diagnose", "-u", strings.Join(pd.URLs(), ","), "-o", "json")

			var r struct{ Outlook placement.Outlook }
			if err := json.Unmarshal([]byte(stdout), &r); code != ExitDone || err != nil {
				t.Fatalf("exit %d, %v\n%s%s", code, err, stdout, stderr)
			}

			if len(r.Outlook.Holds) != 1 || r.Outlook.Holds[0].Reason != placement.Waiting {
				t.Errorf("outlook %+v", r.Outlook)
			}

			pd.ExpectWrites(t)
		})
	}
}

// diagnoseTopology writes a topology of five stores and one TiDB server.
func diagnoseTopology(t *testing.T, tidb string) string {
	t.Helper()
	var b strings.Builder
	b.WriteString("global:\n  user: root\npd_servers:\n  - host: 10.0.0.1\ntikv_servers:\n")

	for i := 1; i <= 5; i++ {
		fmt.Fprintf(&b, "  - host: 10.0.1.%d\n", i)
	}

	host, port, _ := strings.Cut(tidb, ":")
	fmt.Fprintf(&b, "tidb_servers:\n  - host: %s\n    status_port: %s\n", host, port)

	path := filepath.Join(t.TempDir(), "topology.yaml")
	if err := os.WriteFile(path, []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}

	return path
}

// tiflashShort gives table 45 one TiFlash replica, on the only TiFlash store,
// which leaves.
func tiflashShort(pd *pdtest.PD) {
	tiflash := cluster.Label{Key: cluster.EngineLabel, Value: "tiflash"}
	pd.AddStores(9)

	pd.EditStore(9, func(s *cluster.Store) {
		s.Address, s.State, s.Labels = "10.0.1.9:3930", cluster.Offline, []cluster.Label{tiflash}
	})

	pd.SetRules(
		cluster.Rule{GroupID: "pd", ID: "default", Role: cluster.RoleVoter, Count: 3},
		cluster.Rule{
			GroupID: cluster.TiFlashRuleGroup, ID: "table-45-r", Role: cluster.RoleLearner, Count: 1, Index: 120,
			StartKey: []byte("m"), EndKey: []byte("n"),
			LabelConstraints: []cluster.LabelConstraint{{
				Key: cluster.EngineLabel, Op: "in", Values: []string{"tiflash"},
			}},
		})

	r := cluster.Region{
		ID:                 9000,
		StartKey:           []byte("m1"),
		EndKey:             []byte("m2"),
		ApproximateSizeMiB: 96,
		Epoch:              cluster.RegionEpoch{ConfVer: 1, Version: 1},
	}

	for i, id := range []cluster.StoreID{1, 2, 3, 9} {
		r.Peers = append(r.Peers, cluster.Peer{ID: uint64(90000 + i), StoreID: id})
	}

	r.Peers[3].Role, r.Leader = cluster.Learner, r.Peers[0]
	pd.AddRegion(r)
}

// The tables of TiFlash rules are named by TiDB; one that it does not know makes
// the rule a leftover; without an answer of TiDB it is unknown.
func TestDiagnoseTables(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		status int
		body   string
		want   string
		not    string
	}{
		"known": {
			200,
			`{"db_info":{"db_name":{"O":"shop"}},"table_info":{"name":{"O":"orders"}}}`,
			"table shop.orders has 1 TiFlash replica, and 0 TiFlash stores would be left",
			"TiDB has dropped",
		},
		"dropped": {404, `[schema:1146]Table which ID = 45 does not exist.`, "TiDB has dropped table 45", "ALTER TABLE"},
		"broken":  {500, `oops`, "Their names: SELECT", "TiDB has dropped"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/db-table/45" {
					t.Errorf("TiDB was asked for %s", r.URL.Path)
				}

				w.WriteHeader(c.status)
				fmt.Fprint(w, c.body)
			}))

			t.Cleanup(db.Close)
			pd := leavingCluster(t, pdtest.V8_5)
			tiflashShort(pd)

			stdout, stderr, code := ebb(t, "diagnose", "-N", "9", "-u", pd.URLs()[0], "-t",
				diagnoseTopology(t, strings.TrimPrefix(db.URL, "http://")))
			if code != ExitNo {
				t.Fatalf("exit %d\n%s%s", code, stdout, stderr)
			}

			if !strings.Contains(stdout, "D04 tiflash-replicas") || !strings.Contains(stdout, c.want) ||
				strings.Contains(stdout, c.not) {
				t.Errorf("says\n%s\nwant %q", stdout, c.want)
			}
		})
	}
}

// toldHosts are machines whose units are in a given state.
type toldHosts struct {
	unit, log, stuck string
	err              error
	asked            []string
}

func (h *toldHosts) Host(_ context.Context, address string, sudo bool) (decommission.Host, error) {
	h.asked = append(h.asked, address)

	if sudo {
		return nil, errors.New("nothing here needs root")
	}

	return h, h.err
}

func (h *toldHosts) Run(_ context.Context, c decommission.Command) (string, error) {
	out := "now 2026-12-22 09:18:00\nunits /etc/systemd/system\nmount /\nunit " + c.Argv[6] + "\n"
	return out + "LoadState=loaded\nStateChangeTimestamp=Tue 2026-12-22 09:15:00 CST\n" + h.unit + "\n" + h.stuck + h.log + "end\n", nil
}

func (h *toldHosts) Close() {}

// Two stores of one machine were stopped. The command started the first of them only.
func TestEachStoppedStoreIsStarted(t *testing.T) {
	t.Parallel()
	pd := leavingCluster(t, pdtest.V8_5)
	pd.EditStore(3, func(s *cluster.Store) { s.Address = "10.0.1.2:20161" })
	pd.Silence(2, 5*time.Minute)
	pd.Silence(3, 5*time.Minute)
	streams := ui.Test("")
	streams.Setenv("HOME", t.TempDir())
	env := systemEnv(streams.Streams)
	env.Hosts = func(*target, *sshOptions) hostDialer { return &toldHosts{unit: "ActiveState=inactive"} }
	path := diagnoseTopology(t, "127.0.0.1:1")
	text, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path,
			bytes.Replace(text, []byte("- host: 10.0.1.3\n"), []byte("- host: 10.0.1.2\n    port: 20161\n"), 1), 0o600)
	}

	if err != nil {
		t.Fatal(err)
	}

	run(t.Context(), env, []string{"diagnose", "-u", pd.URLs()[0], "-t", path})

	for _, unit := range []string{"tikv-20160", "tikv-20161"} {
		if text := streams.OutBuf.String(); !strings.Contains(text, "on 10.0.1.2: systemctl start "+unit+".service\n") {
			t.Errorf("%s stays down:\n%s%s", unit, text, streams.ErrBuf)
		}
	}
}

// The host of a silent store says why it is silent; those of others are not asked.
func TestSilentStoreIsAsked(t *testing.T) {
	t.Parallel()

	tried := `log [2026/12/22 09:16:00.123 +08:00] [FATAL] [server.rs:1106] ["failed to start raft_server: %s"]` + "\n"
	for name, c := range map[string]struct {
		hosts *toldHosts
		want  string
	}{
		"stopped": {
			&toldHosts{unit: "ActiveState=inactive"},
			"tore 2 is down: tikv-20160.service on 10.0.1.2 was stopped at ",
		},
		"frozen": {
			&toldHosts{unit: "ActiveState=active\nMainPID=7", stuck: "stuck T\n"},
			"tore 2 is frozen: its process on 10.0.1.2 was stopped with SIGSTOP",
		},
		"tries": {
			&toldHosts{unit: "ActiveState=activating", log: strings.Repeat(fmt.Sprintf(tried, "store is tombstone"),
				3)},
			"tore 2 does not start: 10.0.1.2 tried 3 times since ",
		},
		"unknown": {
			&toldHosts{unit: "ActiveState=activating", log: fmt.Sprintf(tried, "the moon is full")},
			`"failed to start raft_server: the moon is full"`,
		},
		"nested": {&toldHosts{
			unit: "ActiveState=activating",
			log: fmt.Sprintf(tried,
				`Engine(Other(\"[components/raftstore/src/store/fsm/store.rs:1331]: \\\"[region 2] the moon is full\\\"\"))`),
		},
			`"failed to start raft_server: [region 2] the moon is full"`},
		"full disk": {&toldHosts{
			unit: "ActiveState=activating",
			log: "full 0 2516582 /tidb-data\n" + strings.Repeat(fmt.Sprintf(tried,
				"failed to get snapshot after 5 times"),
				3),
		},
			"tore 2 does not start: /tidb-data on 10.0.1.2 is full, 0 B of 2.4 GiB free"},
		"damaged": {&toldHosts{
			unit: "ActiveState=activating",
			log: fmt.Sprintf(tried,
				"[region 40] 43 validate state fail: max(commit index, recorded commit index) > last index"),
		},
			": its data is damaged\n"},
		"stopped after an error": {&toldHosts{
			unit: "ActiveState=failed\nResult=timeout", log: fmt.Sprintf(tried, "disk probe timed out"),
		},
			"tore 2 is down: tikv-20160.service on 10.0.1.2 was stopped at "},
		"runs again after an error": {
			&toldHosts{
				unit: "ActiveState=active\nMainPID=7",
				log:  strings.Replace(fmt.Sprintf(tried, "disk probe timed out"), "09:16", "09:14", 1),
			},
			"tore 2 is starting since ",
		},
		"unreachable": {&toldHosts{err: errors.New("connection refused")}, "ssh: connection refused"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			pd := leavingCluster(t, pdtest.V8_5)
			pd.Silence(2, 5*time.Minute)
			streams := ui.Test("")
			streams.Setenv("HOME", t.TempDir())
			env := systemEnv(streams.Streams)
			watchJSON(t, env)
			env.Hosts = func(*target, *sshOptions) hostDialer { return c.hosts }
			run(t.Context(), env, []string{"diagnose", "-u", pd.URLs()[0], "-t", diagnoseTopology(t, "127.0.0.1:1")})

			if text := streams.OutBuf.String(); !strings.Contains(text, c.want) {
				t.Errorf("says\n%s%s\nwant %q", text, streams.ErrBuf, c.want)
			}

			if !slices.Equal(c.hosts.asked, []string{"10.0.1.2:22"}) {
				t.Errorf("asked %v", c.hosts.asked)
			}
		})
	}
}
