package clitest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/internal/analysis/placement"
	"ebb/internal/cli/ui"
	"ebb/internal/host"
	"ebb/internal/session"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
)

// leavingCluster returns five TiKV stores, the fifth of which is draining normally.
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

// On every PD version, a normal scale-in yields no problem and all supported data can be read.
func TestDiagnoseEveryVersion(t *testing.T) {
	t.Parallel()

	for _, p := range pdtest.Profiles() {
		t.Run(p.String(), func(t *testing.T) {
			t.Parallel()
			pd := leavingCluster(t, p)
			stdout, stderr, code := ebb(t, "diagnose", "-u", strings.Join(pd.URLs(), ","), "-o", "json")

			var r struct{ Forecast placement.Forecast }
			if err := json.Unmarshal([]byte(stdout), &r); code != cmd.ExitDone || err != nil {
				t.Fatalf("exit %d, %v\n%s%s", code, err, stdout, stderr)
			}

			if len(r.Forecast.Blocked) != 1 || r.Forecast.Blocked[0].Reason != placement.Waiting {
				t.Errorf("forecast %+v", r.Forecast)
			}

			pd.ExpectWrites(t)
		})
	}
}

// diagnoseTopology writes a topology of five stores.
func diagnoseTopology(t *testing.T) string {
	text := "global: {user: root}\npd_servers: [{host: 10.0.0.1}]\ntikv_servers:\n"
	for i := 1; i <= 5; i++ {
		text += fmt.Sprintf("  - host: 10.0.1.%d\n", i)
	}

	path := filepath.Join(t.TempDir(), "topology.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	return path
}

// unitStateHosts fakes hosts whose systemd units are in a given state.
type unitStateHosts struct {
	unit, log, stuck string
	err              error
	asked            []string
}

func (h *unitStateHosts) Host(_ context.Context, address string, sudo bool) (host.Runner, error) {
	h.asked = append(h.asked, address)

	if sudo {
		return nil, errors.New("nothing here needs root")
	}

	return h, h.err
}

func (h *unitStateHosts) Run(_ context.Context, c sshexec.Cmd) (string, error) {
	out := "now 2026-12-22 09:18:00\nunits /etc/systemd/system\nmount /\nunit " + c.Argv[6] + "\n"
	return out + "LoadState=loaded\nStateChangeTimestamp=Tue 2026-12-22 09:15:00 CST\n" + h.unit + "\n" + h.stuck + h.log + "end\n", nil
}

func (h *unitStateHosts) Close() {}

// ebb inspects the host of a silent store to find the cause, and no other host.
func TestSilentStoreHostIsInspected(t *testing.T) {
	t.Parallel()

	tried := `log [2026/12/22 09:16:00.123 +08:00] [FATAL] [server.rs:1106] ["failed to start raft_server: %s"]` + "\n"
	for name, c := range map[string]struct {
		hosts *unitStateHosts
		want  string
	}{
		"stopped": {
			&unitStateHosts{unit: "ActiveState=inactive"},
			"tore 2 is down: tikv-20160.service on 10.0.1.2 was stopped at ",
		},
		"frozen": {
			&unitStateHosts{unit: "ActiveState=active\nMainPID=7", stuck: "stuck T\n"},
			"tore 2 is frozen: its process on 10.0.1.2 was stopped with SIGSTOP",
		},
		"tries": {
			&unitStateHosts{unit: "ActiveState=activating", log: strings.Repeat(fmt.Sprintf(tried, "store is tombstone"),
				3)},
			"tore 2 fails to start on 10.0.1.2 (3 attempts since ",
		},
		"unknown": {
			&unitStateHosts{unit: "ActiveState=activating", log: fmt.Sprintf(tried, "the moon is full")},
			`"failed to start raft_server: the moon is full"`,
		},
		"nested": {&unitStateHosts{
			unit: "ActiveState=activating",
			log: fmt.Sprintf(tried,
				`Engine(Other(\"[components/raftstore/src/store/fsm/store.rs:1331]: \\\"[region 2] the moon is full\\\"\"))`),
		},
			`"failed to start raft_server: Engine(Other(""[region 2] the moon is full""))"`},
		"full disk": {&unitStateHosts{
			unit: "ActiveState=activating",
			log: "full 0 2516582 /tidb-data\n" + strings.Repeat(fmt.Sprintf(tried,
				"failed to get snapshot after 5 times"),
				3),
		},
			"tore 2 fails to start: /tidb-data on 10.0.1.2 is full, 0 B of 2.4 GiB free"},
		"damaged": {&unitStateHosts{
			unit: "ActiveState=activating",
			log: fmt.Sprintf(tried,
				"[region 40] 43 validate state fail: max(commit index, recorded commit index) > last index"),
		},
			": its data is damaged; "},
		"stopped after an error": {&unitStateHosts{
			unit: "ActiveState=failed\nResult=timeout", log: fmt.Sprintf(tried, "disk probe timed out"),
		},
			"tore 2 is down: tikv-20160.service on 10.0.1.2 was stopped at "},
		"runs again after an error": {
			&unitStateHosts{
				unit: "ActiveState=active\nMainPID=7",
				log:  strings.Replace(fmt.Sprintf(tried, "disk probe timed out"), "09:16", "09:14", 1),
			},
			"tore 2 has been starting since ",
		},
		"unreachable": {&unitStateHosts{err: errors.New("connection refused")}, "ssh: connection refused"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			pd := leavingCluster(t, pdtest.V8_5)
			pd.Silence(2, 5*time.Minute)
			streams := ui.NewTestStreams("")
			streams.Setenv("HOME", t.TempDir())
			env := cmd.NewEnv(streams.Streams)
			watchJSON(t, env)
			env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer { return c.hosts }
			cmd.Run(t.Context(), env, []string{"diagnose", "-u", pd.URLs()[0], "-t", diagnoseTopology(t)})

			if text := streams.OutBuf.String(); !strings.Contains(text, c.want) {
				t.Errorf("says\n%s%s\nwant %q", text, streams.ErrBuf, c.want)
			}

			if !slices.Equal(c.hosts.asked, []string{"10.0.1.2:22"}) {
				t.Errorf("asked %v", c.hosts.asked)
			}
		})
	}
}
