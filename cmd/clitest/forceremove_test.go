package clitest

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/host/hosttest"
	"ebb/internal/host/ownership/ownershiptest"
	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

const forceTopology = `global:
  deploy_dir: /tidb-deploy
  data_dir: /tidb-data
pd_servers:
  - host: 127.0.0.1
tikv_servers:
  - host: 10.0.1.1
  - host: 10.0.1.4
  - host: 10.0.1.5
`

// forceCommand runs the program in this process, against a PD in which stores 4
// and 5 have been dead for an hour and every region survives the loss of both.
type forceCommand struct {
	t        *testing.T
	pd       *pdtest.PD
	env      *cmd.Env
	streams  *ui.TestStreams
	topology string
	// onSleep is called during each sleep with the elapsed time.
	onSleep func(time.Duration)
}

func newForceCommand(t *testing.T) *forceCommand {
	f := &forceCommand{t: t, pd: pdtest.New(t, pdtest.V8_5), streams: ui.NewTestStreams("")}
	f.pd.AddStores(1, 2, 3, 4, 5)

	for id, stores := range map[cluster.RegionID][]cluster.StoreID{1: {1, 2, 4}, 2: {2, 3, 5}, 3: {1, 2, 3}} {
		r := cluster.Region{
			ID:       id,
			StartKey: []byte{byte(id)},
			EndKey:   []byte{byte(id + 1)},
			Epoch:    cluster.RegionEpoch{ConfVer: 1, Version: 1},
		}

		for _, s := range stores {
			r.Peers = append(r.Peers, cluster.Peer{ID: uint64(id)*10 + uint64(s), StoreID: s})
		}

		r.Leader = r.Peers[0]
		switch id {
		case 1:
			r.StartKey = nil
		case 3:
			r.EndKey = nil
		}

		f.pd.AddRegion(r)
	}

	f.pd.Silence(4, time.Hour)
	f.pd.Silence(5, time.Hour)

	f.topology = filepath.Join(t.TempDir(), "topology.yaml")
	if err := os.WriteFile(f.topology, []byte(forceTopology), 0o600); err != nil {
		t.Fatal(err)
	}

	f.streams.Setenv("HOME", t.TempDir())
	f.streams.Setenv("NO_COLOR", "1")
	f.env = cmd.NewEnv(f.streams.Streams)
	watchJSON(t, f.env)

	// Concurrent steps of a plan sleep concurrently.
	var (
		elapsed  atomic.Int64
		sleeping sync.Mutex
	)

	start := time.Now()
	f.env.Now = func() time.Time { return start.Add(time.Duration(elapsed.Load())) }

	f.env.Sleep = func(ctx context.Context, d time.Duration) error {
		sleeping.Lock()
		defer sleeping.Unlock()

		elapsed.Add(int64(d))
		f.pd.Advance(d)

		if f.onSleep != nil {
			f.onSleep(d)
		}

		return ctx.Err()
	}

	f.env.NewPD = func(c pdclient.Config) (*pdclient.Client, error) {
		c.Sleep = func(ctx context.Context, _ time.Duration) error { return ctx.Err() }
		return pdclient.New(c)
	}

	f.env.Dial = func(_ context.Context, _, address string) (net.Conn, error) {
		if isLiveAddress(address) {
			return nil, syscall.ECONNREFUSED
		}

		return nil, syscall.ETIMEDOUT
	}

	f.env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer { return hosttest.Unreachable{} }

	return f
}

// isLiveAddress reports whether an address belongs to a live store in these tests.
func isLiveAddress(address string) bool {
	return slices.Contains(
		[]string{"10.0.1.1:20160", "10.0.1.2:20160", "10.0.1.3:20160", "10.0.1.1001:20160"}, address)
}

func (f *forceCommand) run(want cmd.ExitCode, args ...string) {
	f.t.Helper()

	args = append([]string{args[0], "-t", f.topology, "-u", f.pd.URLs()[0]}, args[1:]...)
	if code := cmd.Run(f.t.Context(), f.env, args); code != want {
		f.t.Errorf("%v: exit code %d, want %d\n%s\n%s", args, code, want, f.streams.OutBuf.String(),
			f.streams.ErrBuf.String())
	}
}

func (f *forceCommand) wantText(text string) {
	f.t.Helper()

	if all := f.streams.OutBuf.String() + f.streams.ErrBuf.String(); !strings.Contains(all, text) {
		f.t.Errorf("%q was not said:\n%s", text, all)
	}
}

// replacePeersOnWait makes PD replace the peers of the stores once the command starts waiting.
func (f *forceCommand) replacePeersOnWait(ids ...cluster.StoreID) {
	f.onSleep = func(time.Duration) {
		for _, id := range ids {
			if s, known := f.pd.Store(id); known && s.State == cluster.Offline {
				f.pd.MoveRegions(id, s.RegionCount)
			}
		}

		f.pd.EndScaleIns()
	}
}

// tiup writes files into a new tiup home directory and returns its path.
func tiup(t *testing.T, files map[string]string) string {
	home := t.TempDir()
	t.Setenv("TIUP_HOME", home)

	for name, text := range files {
		path := filepath.Join(home, "storage", name)

		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o700))
		if err != nil {
			t.Fatal(err)
		}
	}

	return home + "/storage/"
}

// Prune retains the directories and exporters of other instances that tiup has deployed, or is deploying,
// on the host. An unreadable topology stops it.
func TestPruneRetainsFilesOfOtherInstances(t *testing.T) {
	const there = "[{host: 10.0.1.4, port: 1, deploy_dir: /home/root/deploy/tikv-20160/other}]"

	for _, tt := range []struct {
		file, text string
		want       cmd.ExitCode
		wantText   string
	}{
		{"none", "", cmd.ExitDone, "node_exporter"},
		{
			"cluster/clusters/other/meta.yaml",
			"topology: {pd_servers: " + there + "}",
			cmd.ExitDone,
			"of cluster other",
		},
		{
			"cluster/clusters/other/meta.yaml",
			"topology: {new_servers: " + there + "}",
			cmd.ExitDone,
			"of cluster other",
		},
		{"cluster/clusters/other/.scale-out.yaml", "tikv_servers: " + there, cmd.ExitDone, "of cluster other"},
		{
			"dm/clusters/sync/meta.yaml",
			"topology: {worker_servers: " + there + "}",
			cmd.ExitDone,
			"of cluster sync",
		},
		{"dm/clusters/sync/meta.yaml", "topology: [", cmd.ExitRefused, "could not read the topology of cluster sync"},
	} {
		f := newForceCommand(t)
		f.env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer {
			return newEmptyMachine()
		}
		f.topology = tiup(t, map[string]string{
			"own.yaml": "global: {user: root}\ntikv_servers:\n- host: 10.0.1.1\n- host: 10.0.1.4\n",
			tt.file:    tt.text,
		}) + "own.yaml"

		f.pd.MoveRegions(4, 1)
		f.pd.EditStore(4, func(s *cluster.Store) { s.State = cluster.Tombstone })
		f.run(tt.want, "prune", "-N", "4", "--dry-run", "-o", "json")
		f.wantText(tt.wantText)

		if strings.HasPrefix(tt.wantText, "of cluster") && strings.Contains(f.streams.OutBuf.String(), "node_exporter") {
			t.Errorf("%s: the exporters go", tt.file)
		}
	}
}

// A fence hook must not power off other services on the machine, even if they use another name for it.
func TestFenceHookSparesNeighbours(t *testing.T) {
	const pds, store1 = "pd_servers:\n  - host: " +
		"127.0.0.1\ntikv_servers:\n  - host: 10.0.1.1\n", "store 5 (10.0.1.4:20161) is also on "
	for name, tt := range map[string]struct {
		dead, live string // addresses of stores 4 and 5
		topology   string
		other      string // cluster of tiup
		wantText   string
	}{
		"the same address": {
			"10.0.1.4:20160", "10.0.1.4:20161", "  - host: 10.0.1.4\n", "", store1 + "10.0.1.4",
		},
		"the dead store has a manage_host": {
			"10.0.1.4:20160", "10.0.1.4:20161",
			"  - {host: 10.0.1.4, manage_host: 10.9.0.4}\n  - {host: 10.0.1.4, port: 20161, " +
				"status_port: 20181}\n",
			"", store1 + "10.9.0.4",
		},
		"both have the same manage_host": {
			"10.0.1.4:20160", "10.0.1.5:20160",
			"  - {host: 10.0.1.4, manage_host: 10.9.0.4}\n  - {host: 10.0.1.5, manage_host: 10.9.0.4}\n", "",
			"store 5 (10.0.1.5:20160) is also on 10.9.0.4",
		},
		"a name that leads to the address": {
			"10.0.1.4:20160",
			"tikv-5:20160",
			"  - host: 10.0.1.4\n  - host: tikv-5\n",
			"",
			"store 5 (tikv-5:20160) is also on 10.0.1.4",
		},
		"a PD member": {
			"127.0.0.1:20160", "10.0.1.5:20160", "  - host: 127.0.0.1\n", "", "PD pd-1 is also on 127.0.0.1",
		},
		"another cluster": {
			"10.0.1.4:20160", "10.0.1.5:20160", "  - host: 10.0.1.4\n",
			"topology:\n  tikv_servers:\n  - {host: 10.0.1.4, port: 30160}\n",
			"10.0.1.4:30160 of cluster other is also on 10.0.1.4",
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newForceCommand(t)
			home := tiup(t, map[string]string{
				"own.yaml": pds + tt.topology,
				"cluster/clusters/other/meta.yaml": cmp.Or(
					tt.other, "topology: {tikv_servers: [{host: far}]}"),
			})
			f.topology = home + "own.yaml"

			f.env.Lookup = func(_ context.Context, host string) ([]string, error) {
				return map[string][]string{"tikv-5": {"10.0.1.4"}}[host], nil
			}

			f.pd.EditStore(4, func(s *cluster.Store) { s.Address = tt.dead })
			f.pd.EditStore(5, func(s *cluster.Store) { s.Address = tt.live })
			f.pd.Revive(5)
			f.run(cmd.ExitInconclusive, "fence", "-N", "4", "--yes", "--fence-hook", "false")
			f.wantText(tt.wantText)
		})
	}
}

// newEmptyMachine returns a host whose directories are empty, so that any store can be pruned there.
func newEmptyMachine() *hosttest.Machine {
	h := hosttest.NewMachine(ownershiptest.Store{})
	for dir := range h.Dirs {
		h.Dirs[dir] = 0
	}

	return h
}
