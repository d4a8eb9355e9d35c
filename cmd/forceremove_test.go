package cmd

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/record"
	"ebb/internal/ui"
	"ebb/internal/ui/uitest"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

// maskedHosts are the machines that answer, by "host:port".
type maskedHosts map[string]*maskedHost

// maskedHost is a machine on which store 4 runs until its unit is masked.
type maskedHost struct {
	masked bool
	after  string // a process that runs on
}

func (h maskedHosts) Close() {}

func (h maskedHosts) Host(_ context.Context, address string, sudo bool) (decommission.Host, error) {
	if h[address] == nil {
		return nil, errors.New("connect to " + address + ": no route to host")
	}

	if !sudo { // a look at why it is silent, which is not what is tested here
		return nil, errors.New("connect to " + address + ": permission denied")
	}

	return h[address], nil
}

func (h *maskedHost) Run(_ context.Context, c decommission.Command) (string, error) {
	if strings.Contains(c.Argv[2], "ctl mask") {
		h.masked = true
		return "", nil
	}

	unit := "LoadState=loaded\nActiveState=active\n"
	if h.masked {
		unit = "LoadState=masked\nActiveState=inactive\n"
	}

	if h.masked && h.after != "" {
		unit += "process 42 runs " + h.after + "\n"
	}

	return "mount /\nstarted 10.0.1.4:20160\npds 127.0.0.1:2379\nunit tikv-20160.service\nExecStart=/bin/bash -c /tidb-deploy/tikv-20160/scripts/run_tikv.sh\n" + unit + "end\n", nil
}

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
	env      *Env
	streams  *ui.TestStreams
	hosts    maskedHosts
	topology string
	// asleep is called with the time that has passed.
	asleep func(time.Duration)
}

func newForceCommand(t *testing.T, answers ...uitest.Answer) *forceCommand {
	f := &forceCommand{t: t, pd: pdtest.New(t, pdtest.V8_5), streams: ui.Test(""), hosts: make(maskedHosts)}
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
	f.env = systemEnv(f.streams.Streams)
	watchJSON(t, f.env)

	f.env.Prompter = uitest.NewPrompter(t, answers...)
	if len(answers) > 0 {
		f.streams.SetTTY(true, false, true)
	}

	clock := time.Now()
	f.env.Now = func() time.Time { return clock }

	f.env.Sleep = func(ctx context.Context, d time.Duration) error {
		clock = clock.Add(d)
		f.pd.Advance(d)

		if f.asleep != nil {
			f.asleep(d)
		}

		return ctx.Err()
	}

	f.env.NewPD = func(c pdclient.Config) (*pdclient.Client, error) {
		c.Sleep = func(ctx context.Context, _ time.Duration) error { return ctx.Err() }
		return pdclient.New(c)
	}

	f.env.Dial = func(_ context.Context, _, address string) (net.Conn, error) {
		host, _, _ := net.SplitHostPort(address)
		if _, up := f.hosts[host+":22"]; up || lives(address) {
			return nil, syscall.ECONNREFUSED
		}

		return nil, syscall.ETIMEDOUT
	}

	f.env.Hosts = func(*target, *sshOptions) hostDialer { return f.hosts }

	return f
}

// lives reports whether an address is that of a store that lives in the PDs of these tests.
func lives(address string) bool {
	return slices.Contains([]string{"10.0.1.1:20160", "10.0.1.2:20160", "10.0.1.3:20160", "10.0.1.1001:20160"}, address)
}

func (f *forceCommand) run(want ExitCode, args ...string) {
	f.t.Helper()

	args = append([]string{args[0], "-t", f.topology, "-u", f.pd.URLs()[0]}, args[1:]...)
	if code := run(f.t.Context(), f.env, args); code != want {
		f.t.Errorf("%v: exit code %d, want %d\n%s\n%s", args, code, want, f.streams.OutBuf.String(),
			f.streams.ErrBuf.String())
	}
}

func (f *forceCommand) says(text string) {
	f.t.Helper()

	if all := f.streams.OutBuf.String() + f.streams.ErrBuf.String(); !strings.Contains(all, text) {
		f.t.Errorf("%q was not said:\n%s", text, all)
	}
}

// audit is what the record has of the operations.
func (f *forceCommand) audit() string {
	f.t.Helper()

	client, err := pdclient.New(pdclient.Config{Endpoints: f.pd.URLs()})
	if err != nil {
		f.t.Fatal(err)
	}

	var text strings.Builder
	if err := client.Keys().List(f.t.Context(), record.Prefix, func(_ string, value []byte) { text.Write(value) }); err != nil {
		f.t.Fatal(err)
	}

	return text.String()
}

// replaces lets PD replace the peers of the stores once the waiting has begun.
func (f *forceCommand) replaces(ids ...cluster.StoreID) {
	f.asleep = func(time.Duration) {
		for _, id := range ids {
			if s, known := f.pd.Store(id); known && s.State == cluster.Offline {
				f.pd.MoveRegions(id, s.RegionCount)
			}
		}

		f.pd.EndScaleIns()
	}
}

func TestForceRemoveFencedStore(t *testing.T) {
	f := newForceCommand(t, uitest.Typed("remove store 4", "10.0.1.4:20160", "10.0.1.4:20160"))
	f.hosts["10.0.1.4:22"] = new(maskedHost)
	f.replaces(4)
	f.run(ExitDone, "force-remove", "-N", "10.0.1.4:20160")
	f.says("store 4 (10.0.1.4:20160): FENCED")
	f.says("is Tombstone, and no Region has a peer on it")
	f.pd.ExpectWrites(t, "DELETE /store/4?force=true")

	if data, _ := os.ReadFile(f.topology); strings.Contains(string(data), "10.0.1.4") ||
		!strings.Contains(string(data), "10.0.1.5") {
		t.Errorf("topology:\n%s", data)
	}

	if text := f.audit(); !strings.Contains(text, `"verb":"force-remove"`) ||
		!strings.Contains(text, `"result":"done"`) {
		t.Errorf("the record has %s", text)
	}

	// Once more: the store is only in PD now, and everything is as asked.
	f.run(ExitDone, "force-remove", "-N", "4")
	f.says("nothing to change")
	f.pd.ExpectWrites(t, "DELETE /store/4?force=true")
}

// Both hosts are dead: the risk has to be named and every address typed.
func TestForceRemoveUnfencedStores(t *testing.T) {
	four := uitest.Typed("remove store 4", "10.0.1.4:20160", "10.0.1.4:20160")
	t.Run("the risk is not named", func(t *testing.T) {
		f := newForceCommand(t)
		f.streams.SetTTY(true, false, true)
		f.run(ExitNo, "force-remove", "-N", "4,5")
		f.says("--accept-risk=unfenced")
		f.pd.ExpectWrites(t)
	})

	t.Run("the second address is wrong", func(t *testing.T) {
		f := newForceCommand(t, four, uitest.Typed("remove store 5", "10.0.1.5:20160", "10.0.1.4:20160"))
		f.run(ExitDeclined, "force-remove", "-N", "4,5", "--accept-risk", "unfenced")
		f.pd.ExpectWrites(t)
	})

	t.Run("all is said", func(t *testing.T) {
		f := newForceCommand(t, four, uitest.Typed("remove store 5", "10.0.1.5:20160", "10.0.1.5:20160"))
		f.replaces(4, 5)
		f.run(ExitDone, "force-remove", "-N", "4,5", "--accept-risk", "unfenced")
		f.says("skipped  store 4 was not fenced, and can still run (risk accepted)")
		f.says("skipped  store 5 was not fenced, and can still run (risk accepted)")
		f.pd.ExpectWrites(t, "DELETE /store/4?force=true", "DELETE /store/5?force=true")

		if text := f.audit(); !strings.Contains(text, `"note":"accepted that store 4, 5 can still run"`) {
			t.Errorf("the record has %s", text)
		}
	})

	t.Run("off a terminal", func(t *testing.T) {
		f := newForceCommand(t)
		f.replaces(4)

		f.run(ExitDone, "force-remove", "-N", "4", "--accept-risk", "unfenced", "--yes", "--cluster-id",
			"7034215976384921731", "-o", "json")

		var types []string
		for line := range strings.Lines(f.streams.OutBuf.String()) {
			var e struct {
				Type  string
				Fence struct{ Verdict decommission.FenceVerdict }
			}

			if err := json.Unmarshal([]byte(line), &e); err != nil {
				t.Fatalf("%v: %s", err, line)
			}

			if e.Type == "fence" && e.Fence.Verdict != decommission.NotFenced {
				t.Errorf("event %+v", e.Fence)
			}

			types = append(types, e.Type)
		}

		if len(types) < 6 || !slices.Equal(types[:4], []string{"plan", "fence", "step", "step"}) ||
			types[len(types)-1] != "summary" {
			t.Errorf("events %v", types)
		}
	})
}

// A store that wakes up while it is watched is left alone by every command.
func TestForceRemoveOfAStoreThatWakesUp(t *testing.T) {
	f := newForceCommand(t)
	passed := time.Duration(0)

	f.asleep = func(d time.Duration) {
		if passed += d; passed >= 25*time.Second {
			f.pd.Revive(4)
		}
	}

	f.run(ExitNo, "force-remove", "-N", "4", "--accept-risk", "unfenced", "--yes", "--cluster-id",
		"7034215976384921731")

	f.says("ALIVE")
	f.pd.ExpectWrites(t)
}

// What happened to the regions meanwhile is seen; the unit is masked by then.
func TestForceRemoveJudgesAgain(t *testing.T) {
	f := newForceCommand(t)
	f.hosts["10.0.1.4:22"] = new(maskedHost)
	f.asleep = func(time.Duration) { f.pd.Silence(1, 10*time.Minute) }
	f.run(ExitPartly, "force-remove", "-N", "4", "--yes", "--cluster-id", "7034215976384921731")
	f.says("refused by majority")
	f.pd.ExpectWrites(t)
}

// Whatever step a run is cut off at, the same command goes on.
func TestForceRemoveGoesOnAfterACrash(t *testing.T) {
	f := newForceCommand(t)
	f.pd.Inject(pdtest.Fault{On: "DELETE /store/5", Status: 500, Body: `"no"`})

	args := []string{
		"force-remove",
		"-N",
		"4,5",
		"--accept-risk",
		"unfenced",
		"--yes",
		"--cluster-id",
		"7034215976384921731",
	}

	f.run(ExitPartly, args...)
	f.pd.ExpectWrites(t, "DELETE /store/4?force=true")
	f.run(ExitInProgress, append(args, "--timeout", "10s")...)
	f.says("already  fence store 4")
	f.says("run the same command again")
	f.pd.ExpectWrites(t, "DELETE /store/4?force=true", "DELETE /store/5?force=true")
	f.replaces(4, 5)
	// All of them are written off: there is no machine to ask, and no risk to take.
	f.run(ExitDone, "force-remove", "-N", "4,5", "--yes", "--cluster-id", "7034215976384921731")
	f.pd.ExpectWrites(t, "DELETE /store/4?force=true", "DELETE /store/5?force=true")

	if data, _ := os.ReadFile(f.topology); strings.Contains(string(data), "10.0.1.4") {
		t.Errorf("topology:\n%s", data)
	}
}

func TestFenceCommand(t *testing.T) {
	t.Run("it is fenced", func(t *testing.T) {
		f := newForceCommand(t, uitest.Confirm("Fence store 4?", true))
		f.hosts["10.0.1.4:22"] = new(maskedHost)
		f.run(ExitDone, "fence", "-N", "4")
		f.says("store 4 (10.0.1.4:20160): FENCED")
		f.says("systemctl unmask")
		f.pd.ExpectWrites(t)
	})

	t.Run("no is no", func(t *testing.T) {
		f := newForceCommand(t, uitest.Confirm("Fence", false))
		f.hosts["10.0.1.4:22"] = new(maskedHost)
		f.run(ExitDeclined, "fence", "-N", "4")
	})

	t.Run("a look at one that runs", func(t *testing.T) {
		f := newForceCommand(t)
		f.hosts["10.0.1.4:22"] = new(maskedHost)
		f.run(ExitNo, "fence", "-N", "4", "--dry-run")
		f.says("ALIVE")

		if text := f.audit(); text != "" {
			t.Errorf("the record has %s", text)
		}
	})

	t.Run("a machine that does not answer", func(t *testing.T) {
		f := newForceCommand(t)
		f.run(ExitCannotTell, "fence", "-N", "4", "--yes")
		f.says("no route to host")
	})

	t.Run("it runs on after it was stopped", func(t *testing.T) {
		f := newForceCommand(t)
		f.hosts["10.0.1.4:22"] = &maskedHost{after: "tikv-server --data-dir /tidb-data/tikv-20160"}
		f.run(ExitPartly, "fence", "-N", "4", "--yes")
		f.says("process 42 (tikv-server")
	})
}

// A hook is a program that reads key=value lines and says with its status
// whether the machine is off.
func TestFenceHook(t *testing.T) {
	hook := func(t *testing.T, body string) string {
		path := filepath.Join(t.TempDir(), "hook")
		if err := os.WriteFile(path, []byte("#!/bin/sh\n"+body), 0o700); err != nil {
			t.Fatal(err)
		}

		return path
	}

	t.Run("off", func(t *testing.T) {
		f := newForceCommand(t)
		got := filepath.Join(t.TempDir(), "stdin")
		f.run(ExitDone, "fence", "-N", "4", "--yes", "--fence-hook", hook(t, "cat >"+got))
		f.says("FENCED-BY-HOOK")

		want := "action=off\nnodename=10.0.1.4\nport=10.0.1.4\nplug=10.0.1.4\nstore_id=4\nstore_address=10.0.1.4:20160\n"
		if data, _ := os.ReadFile(got); string(data) != want {
			t.Errorf("the hook got %q", data)
		}
	})

	t.Run("it ends with 0, and the machine answers", func(t *testing.T) {
		f := newForceCommand(t)
		called := filepath.Join(t.TempDir(), "called")

		f.env.Dial = func(_ context.Context, _, address string) (net.Conn, error) {
			if _, err := os.Stat(called); err == nil || lives(address) {
				return nil, syscall.ECONNREFUSED
			}

			return nil, syscall.ETIMEDOUT
		}

		f.run(ExitPartly, "force-remove", "-N", "4", "--yes", "--cluster-id", "7034215976384921731", "--fence-hook",
			hook(t, "touch "+called))

		f.says("10.0.1.4 answers, although ")
		f.pd.ExpectWrites(t)
	})

	t.Run("the machine answers before", func(t *testing.T) {
		f := newForceCommand(t)
		f.env.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
		called := filepath.Join(t.TempDir(), "called")
		f.run(ExitNo, "fence", "-N", "4", "--yes", "--fence-hook", hook(t, "touch "+called))
		f.says("10.0.1.4:22 refuses connections")

		if _, err := os.Stat(called); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the hook was called: %v", err)
		}
	})

	t.Run("failed, and what it prints is not kept", func(t *testing.T) {
		f := newForceCommand(t)
		f.run(ExitPartly, "fence", "-N", "4", "--yes", "--fence-hook",
			hook(t, "echo ipmi says no to password=geheim >&2; exit 1"))

		f.says("ipmi says no to password=geheim")
		f.says("exit status 1")

		if text := f.audit(); strings.Contains(text, "geheim") || !strings.Contains(text, `"result":"partly"`) {
			t.Errorf("the record has %s", text)
		}
	})

	t.Run("never ends", func(t *testing.T) {
		f := newForceCommand(t)
		f.run(ExitPartly, "fence", "-N", "4", "--yes", "--fence-hook", hook(t, "exec sleep 60"),
			"--fence-hook-timeout", "100ms")
		f.says("not done after 100ms")
	})

	t.Run("an address in PD that would add keys", func(t *testing.T) {
		for _, node := range []string{"4", "5"} {
			f := newForceCommand(t)
			for _, id := range []cluster.StoreID{4, 5} {
				f.pd.EditStore(id, func(s *cluster.Store) { s.Address = "10.0.1.9:20160\nport=10.0.1.1\nstore=x:1" })
			}

			ran := filepath.Join(t.TempDir(), "ran")
			f.run(ExitNo, "fence", "-N", node, "--yes", "--fence-hook", hook(t, "cat >"+ran))
			f.says(`"10.0.1.9:20160\nport=10.0.1.1\nstore=x:1"`)
			f.says("takes no address: ebb scale-in ")
			f.says(" -N " + node + "\n")

			if _, err := os.Stat(ran); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the hook was run: %v", err)
			}
		}
	})
}

// A machine goes by many names, and a hook must not take along whatever runs there.
func TestFenceHookSparesNeighbours(t *testing.T) {
	const pds, store1 = "pd_servers:\n  - host: 127.0.0.1\ntikv_servers:\n  - host: 10.0.1.1\n", "store 5 (10.0.1.4:20161) is on "
	for name, tt := range map[string]struct {
		dead, live string // addresses of stores 4 and 5
		topology   string
		other      string // cluster of tiup
		says       string
	}{
		"the same address": {"10.0.1.4:20160", "10.0.1.4:20161", "  - host: 10.0.1.4\n", "", store1 + "10.0.1.4"},
		"the dead store has a manage_host": {
			"10.0.1.4:20160", "10.0.1.4:20161",
			"  - {host: 10.0.1.4, manage_host: 10.9.0.4}\n  - {host: 10.0.1.4, port: 20161, status_port: 20181}\n",
			"", store1 + "10.9.0.4",
		},
		"both have the same manage_host": {
			"10.0.1.4:20160", "10.0.1.5:20160",
			"  - {host: 10.0.1.4, manage_host: 10.9.0.4}\n  - {host: 10.0.1.5, manage_host: 10.9.0.4}\n", "",
			"store 5 (10.0.1.5:20160) is on 10.9.0.4, too",
		},
		"a name that leads to the address": {
			"10.0.1.4:20160",
			"tikv-5:20160",
			"  - host: 10.0.1.4\n  - host: tikv-5\n",
			"",
			"store 5 (tikv-5:20160) is on 10.0.1.4, too",
		},
		"a PD member": {
			"127.0.0.1:20160", "10.0.1.5:20160", "  - host: 127.0.0.1\n", "", "PD pd-1 is on 127.0.0.1, too",
		},
		"another cluster": {
			"10.0.1.4:20160", "10.0.1.5:20160", "  - host: 10.0.1.4\n",
			"topology:\n  tikv_servers:\n  - {host: 10.0.1.4, port: 30160}\n",
			"10.0.1.4:30160 of cluster other is on 10.0.1.4, too",
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newForceCommand(t)
			tiup := t.TempDir()
			t.Setenv("TIUP_HOME", tiup)
			meta := filepath.Join(tiup, "storage", "cluster", "clusters", "other", "meta.yaml")
			ran := filepath.Join(tiup, "ran")
			hook := filepath.Join(tiup, "hook")
			files := map[string]string{f.topology: pds + tt.topology, hook: "#!/bin/sh\ntouch " + ran}
			if tt.other != "" {
				files[meta] = tt.other
			}

			for path, text := range files {
				if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700),
					os.WriteFile(path, []byte(text), 0o700)); err != nil {
					t.Fatal(err)
				}
			}

			f.env.Lookup = func(_ context.Context, host string) ([]string, error) {
				return map[string][]string{"tikv-5": {"10.0.1.4"}}[host], nil
			}

			f.pd.EditStore(4, func(s *cluster.Store) { s.Address = tt.dead })
			f.pd.EditStore(5, func(s *cluster.Store) { s.Address = tt.live })
			f.pd.Revive(5)
			f.run(ExitCannotTell, "fence", "-N", "4", "--yes", "--fence-hook", hook)
			f.says(tt.says)

			if _, err := os.Stat(ran); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the hook was run: %v", err)
			}
		})
	}
}

// Whatever the values come from, none adds a line to what the hook reads.
func TestHookInput(t *testing.T) {
	opts := fenceOptions{hook: "/bin/true", hookTimeout: time.Minute}

	for _, name := range []string{"10.0.1.4\nport=10.0.1.1", "a\rb", "a\x00b", "a\u2028b", "a\x1b[2J", ""} {
		if opts.switchOff(t.Context(), nil, name, &cluster.Store{Address: "a:1"}) == nil ||
			opts.switchOff(t.Context(), nil, "a", &cluster.Store{Address: name}) == nil {
			t.Errorf("the hook was run with %q", name)
		}
	}
}
