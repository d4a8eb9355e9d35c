package cmd

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/ui"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
)

// laterCommand prunes, in this process, a cluster whose store 4 is Tombstone.
type laterCommand struct {
	t        *testing.T
	pd       *pdtest.PD
	topology string
	home     string
	host     *recordingHost // nil while it is down
}

func (c *laterCommand) Host(ctx context.Context, address string, sudo bool) (decommission.Host, error) {
	if c.host == nil {
		return nil, fmt.Errorf("%w: no route to host", sshexec.ErrUnreachable)
	}

	return c.host.Host(ctx, address, sudo)
}

func (c *laterCommand) Close() {}

func (c *laterCommand) write(text string) {
	c.t.Helper()

	if err := os.WriteFile(c.topology, []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

func (c *laterCommand) run(want ExitCode, args ...string) (said string) {
	c.t.Helper()
	streams := ui.Test("")
	streams.Setenv("HOME", c.home)
	env := systemEnv(streams.Streams)
	watchJSON(c.t, env)
	env.Hosts = func(*target, *sshOptions) hostDialer { return c }

	env.Dial = func(_ context.Context, _, address string) (net.Conn, error) {
		if c.host == nil && !lives(address) {
			return nil, syscall.ETIMEDOUT
		}

		return nil, syscall.ECONNREFUSED
	}

	code := run(c.t.Context(), env, append([]string{"prune", "-t", c.topology, "-u", c.pd.URLs()[0], "--yes"}, args...))

	said = streams.OutBuf.String() + streams.ErrBuf.String()
	if code != want {
		c.t.Fatalf("prune %v: exit %d, want %d\n%s", args, code, want, said)
	}

	return said
}

// A host that was left to be cleaned later may belong to another store when it is
// back: what was planned for it then is looked at anew.
func TestPruneLater(t *testing.T) {
	t.Parallel()
	const (
		stays = "global: {user: root}\ntikv_servers:\n  - host: 127.0.0.9\n"
		old   = "  - host: 127.9.9.9\n"
	)

	for _, tt := range []struct {
		name     string
		since    func(*laterCommand)
		args     []string
		want     ExitCode
		says     string
		deletes  bool
		exporter bool // goes as well
		forgets  bool // PD's records of Tombstone stores are removed
	}{
		{
			name:     "nothing has changed",
			args:     []string{"-N", "127.9.9.9:20160"},
			deletes:  true,
			exporter: true,
			forgets:  true,
		},
		{
			name:     "PD has no record of it any more",
			since:    func(c *laterCommand) { c.pd.DropStore(4) },
			deletes:  true,
			exporter: true,
		},
		{
			name:  "it runs, and cannot be asked",
			since: func(c *laterCommand) { c.host.runs = true },
			args:  []string{"-N", "4"},
			want:  ExitCannotTell,
			says:  "could not be asked whether it leads Regions",
		},
		{name: "a store has its address", since: func(c *laterCommand) {
			c.pd.AddStores(7)
			c.pd.EditStore(7, func(s *cluster.Store) { s.Address = "127.9.9.9:20160" })
		}, says: "store 4 stays listed as Tombstone until 20"},
		{name: "a store had its address meanwhile, and has left, too", since: func(c *laterCommand) {
			c.pd.AddStores(7)
			c.pd.EditStore(7, func(s *cluster.Store) {
				s.Address, s.State, s.DeployPath = "127.9.9.9:20160", cluster.Tombstone, "/home/root/deploy/tikv-20160/bin"
			})
		}, says: "store 4 stays listed as Tombstone until 20", deletes: true, exporter: true},
		{name: "another machine has its address", since: func(c *laterCommand) { c.host.another = true },
			says: "nothing of store 4 is on 127.9.9.9"},
		{
			name:     "it is in the topology again, and does not run",
			since:    func(c *laterCommand) { c.write(stays + old) },
			args:     []string{"-N", "4"},
			deletes:  true,
			exporter: true,
			forgets:  true,
		},
		{name: "it is in the topology again, with a new store", since: func(c *laterCommand) {
			c.write(stays + old)
			c.pd.AddStores(9)
			c.pd.EditStore(9, func(s *cluster.Store) { s.Address = "127.9.9.9:20160" })
		}},
		{name: "an instance shares its directories", since: func(c *laterCommand) {
			c.write(stays + "pd_servers: [{host: 127.9.9.9, data_dir: /home/root/deploy/tikv-20160/data/pd}]\n")
		}, deletes: true, says: "the data directory of 127.9.9.9:2379"},
		{name: "an instance uses the exporters", since: func(c *laterCommand) {
			c.write(stays + "pd_servers: [{host: 127.9.9.9}]\n")
		}, args: []string{"-N", "4"}, deletes: true, forgets: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			c := &laterCommand{
				t: t, pd: pdtest.New(t, pdtest.V8_5), topology: filepath.Join(dir, "topology.yaml"), home: dir,
			}

			c.pd.AddStores(4, 1001, 1002, 1003)
			c.pd.AddRegions(3, 1001, 1002, 1003)
			c.pd.EditStore(4, func(s *cluster.Store) { s.Address, s.State = "127.9.9.9:20160", cluster.Tombstone })
			c.write(stays + old)
			c.run(ExitDone, "--skip-unreachable")

			c.host = new(recordingHost)
			if tt.since != nil {
				tt.since(c)
			}

			said := c.run(tt.want, tt.args...)
			if !strings.Contains(said, tt.says) {
				t.Errorf("%q is not said:\n%s", tt.says, said)
			}

			changed := func(word string) bool {
				return slices.ContainsFunc(c.host.commands, func(line string) bool {
					return strings.Contains(line,
						word)
				})
			}

			if got := changed("rm -"); got != tt.deletes {
				t.Errorf("something was deleted: %v, want %v\n%s", got, tt.deletes, said)
			}

			if got := changed(" node_exporter-9100.service 20"); got != tt.exporter {
				t.Errorf("the exporters were stopped: %v, want %v", got, tt.exporter)
			}

			if got := c.pd.Made("DELETE /stores/remove-tombstone") > 0; got != tt.forgets {
				t.Errorf("PD's record of store 4 was removed: %v, want %v\n%s", got, tt.forgets, said)
			}
		})
	}
}

// A run that noted a host for later, and was cut off before the topology, is
// carried on: the node must not stay in the topology for ever.
func TestPruneLaterCutOff(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := &laterCommand{t: t, pd: pdtest.New(t, pdtest.V8_5), topology: filepath.Join(dir, "topology.yaml"), home: dir}
	c.pd.AddStores(4, 1001, 1002, 1003)
	c.pd.AddRegions(3, 1001, 1002, 1003)
	tombstone := func(s *cluster.Store) { s.Address, s.State = "127.9.9.9:20160", cluster.Tombstone }
	c.pd.EditStore(4, tombstone)
	const text = "global: {user: root}\ntikv_servers:\n  - host: 127.0.0.9\n  - host: 127.9.9.9\n"
	c.write(text)
	c.run(ExitDone, "--skip-unreachable")
	// The journal of a run that was cut off is the same, but for its end.
	c.write(text)
	c.pd.AddStores(4)
	c.pd.EditStore(4, tombstone)
	c.run(ExitDone, "--skip-unreachable")

	if now, err := os.ReadFile(c.topology); err != nil || strings.Contains(string(now), "127.9.9.9") {
		t.Errorf("the topology still has the node: %v\n%s", err, now)
	}
}

// PD's record keeps an old TiKV out: it stays until every host was seen clean, whatever is
// said about a host, and also for a store that the topology does not have.
func TestPruneKeepsTheDoorLocked(t *testing.T) {
	dir := t.TempDir()
	c := &laterCommand{t: t, pd: pdtest.New(t, pdtest.V8_5), topology: filepath.Join(dir, "topology.yaml"), home: dir}
	c.pd.AddStores(4, 5, 1001, 1002, 1003)
	c.pd.AddRegions(3, 1001, 1002, 1003)
	c.pd.EditStore(4, func(s *cluster.Store) { s.Address, s.State = "127.9.9.9:20160", cluster.Tombstone })

	c.pd.EditStore(5, func(s *cluster.Store) { // the topology does not have it
		s.State, s.DeployPath = cluster.Tombstone, "/home/root/deploy/tikv-20160/bin"
	})

	c.write("global: {user: root}\ntikv_servers:\n  - host: 127.0.0.9\n  - host: 127.9.9.9\n")
	c.run(ExitDone, "-N", "127.9.9.9:20160", "--skip-unreachable")
	c.run(ExitDone, "-N", "5", "--skip-unreachable")

	if now, err := os.ReadFile(c.topology); err != nil || strings.Contains(string(now), "127.9.9.9") {
		t.Errorf("the topology still has the node: %v\n%s", err, now)
	}

	if said := c.run(ExitDone); !strings.Contains(said, "127.9.9.9:20160 is still to be cleaned") {
		t.Errorf("the next run does not know what is left:\n%s", said)
	}

	c.pd.ExpectWrites(t)

	c.host = &recordingHost{byHand: true}
	if said := c.run(ExitNo); !strings.Contains(said, "has no scripts of tiup") {
		t.Errorf("nothing is known of the data of a store that tiup has not deployed:\n%s", said)
	}

	c.pd.ExpectWrites(t)

	c.host = new(recordingHost)
	c.pd.Inject(pdtest.Fault{On: "DELETE /stores/remove-tombstone", Status: http.StatusForbidden, Body: "no"})
	c.run(ExitPartly)
	c.run(ExitDone) // nothing is left but the records
	c.pd.ExpectWrites(t, "DELETE /stores/remove-tombstone")

	if said := c.run(ExitDone); !strings.Contains(said, "nothing to prune") {
		t.Errorf("the last run says:\n%s", said)
	}
}

// A prune is cut off while it deletes. When it runs again, nothing of the store is there. On the same
// machine that means that all is deleted. Another machine with its address says nothing about its disk.
func TestPruneCutOffAndMachineReplaced(t *testing.T) {
	for id, forgets := range []bool{true, false} {
		t.Run(fmt.Sprint("replaced: ", !forgets), func(t *testing.T) {
			dir := t.TempDir()
			c := &laterCommand{
				t: t, pd: pdtest.New(t, pdtest.V8_5), topology: filepath.Join(dir, "topology.yaml"), home: dir,
			}

			c.pd.AddStores(4, 1001, 1002, 1003)
			c.pd.AddRegions(3, 1001, 1002, 1003)
			c.pd.EditStore(4, func(s *cluster.Store) { s.Address, s.State = "127.9.9.9:20160", cluster.Tombstone })
			c.write("global: {user: root}\ntikv_servers:\n  - host: 127.0.0.9\n  - host: 127.9.9.9\n    log_dir: /var/log/tikv-20160.log\n")
			c.host = &recordingHost{breaks: true}
			c.run(ExitPartly)
			c.host = &recordingHost{another: true, id: id}
			said := c.run(ExitDone)
			if got := c.pd.Made("DELETE /stores/remove-tombstone") > 0; got != forgets {
				t.Errorf("PD's record of store 4 was removed: %t\n%s", got, said)
			}

			if now, err := os.ReadFile(c.topology); err != nil || strings.Contains(string(now), "127.9.9.9") {
				t.Errorf("the topology still has the node: %v\n%s", err, now)
			}

			if !forgets && !strings.Contains(said, "nothing of store 4 is on 127.9.9.9") {
				t.Errorf("it does not say why\n%s", said)
			}
		})
	}
}

// recordingHost is a host on which exporters run until they are stopped, and the store, too, if
// it runs.
type recordingHost struct {
	mu       sync.Mutex
	runs     bool
	stopped  bool
	byHand   bool  // tiup has not deployed it
	another  bool  // nothing of the store is there: it is another machine, or it was emptied
	id       int   // of the machine
	breaks   bool  // the connection does, at the last directory
	fails    error // every command does
	commands []string
}

func (h *recordingHost) Host(context.Context, string, bool) (decommission.Host, error) { return h, nil }
func (h *recordingHost) Close()                                                        {}

func (h *recordingHost) Run(_ context.Context, c decommission.Command) (string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	line := sshexec.Cmd{Argv: c.Argv}.String()

	var out string
	switch {
	case h.fails != nil:
		return "", h.fails
	case h.breaks && strings.Contains(line, "rm -rf") && strings.Contains(line, " tikv-20160.log"):
		return "", fmt.Errorf("%w: connection lost", sshexec.ErrOutcomeUnknown)
	case strings.Contains(line, "ebb-looks"):
		out = h.look(c.Argv[6:])
	case strings.Contains(line, "ctl stop"):
		h.stopped = true
	case !strings.Contains(line, "ExecStart="): // it does not look for the store
	case h.another:
		out = "end\n"
	case h.byHand:
		out = "unknown\nend\n"
	default:
		out = "unit\ttikv-20160.service\ndata\t/data/tikv-20160\nend\n"
	}

	h.commands = append(h.commands, line)

	return out, nil
}

// look answers as the script that looks at a store.
func (h *recordingHost) look(args []string) string {
	lines := []string{"units /etc/systemd/system", fmt.Sprint("machine ", h.id), "mount /"}
	if h.runs && !h.stopped {
		lines = append(lines, "listener 00000000:4EC0") // 20160
	}

	for _, arg := range args {
		dir := strings.TrimLeft(arg, "+=")
		switch {
		case filepath.IsAbs(dir) && h.another:
			lines = append(lines, fmt.Sprintf("dir %s\t%[1]s\t\t\t", dir))
		case filepath.IsAbs(dir):
			lines = append(lines, fmt.Sprintf("dir %s\t%[1]s\texists\t1024\tdata ", dir))
		case h.another, h.stopped:
			lines = append(lines, "unit "+arg, "LoadState=not-found", "ActiveState=inactive")
		default:
			state := "active"
			if strings.Contains(arg, "tikv-") && !h.runs {
				state = "inactive"
			}

			lines = append(lines, "unit "+arg, "LoadState=loaded", "ActiveState="+state, "UnitFileState=enabled",
				"FragmentPath=/etc/systemd/system/tikv-20160.service",
				"ExecStart=/home/root/deploy/tikv-20160/scripts/run_tikv.sh")
		}
	}

	return strings.Join(append(lines, "end"), "\n") + "\n"
}

// newScrapped has a Tombstone store 4, whose machine does not answer.
func newScrapped(t *testing.T) *laterCommand {
	dir := t.TempDir()
	c := &laterCommand{t: t, pd: pdtest.New(t, pdtest.V8_5), topology: filepath.Join(dir, "topology.yaml"), home: dir}
	c.pd.AddStores(4, 1001, 1002, 1003)
	c.pd.AddRegions(3, 1001, 1002, 1003)
	c.pd.EditStore(4, func(s *cluster.Store) { s.Address, s.State = "127.9.9.9:20160", cluster.Tombstone })
	c.write("global: {user: root}\ntikv_servers:\n  - host: 127.0.0.9\n  - host: 127.9.9.9\n")

	return c
}

// A machine was scrapped. Once a person has said so, ebb asks no more about it, and PD's record
// keeps its disk out of the cluster. If the machine turns up after all, it can still be cleaned.
func TestPruneOfADestroyedMachine(t *testing.T) {
	c := newScrapped(t)
	says := func(said, want string) {
		t.Helper()

		if !strings.Contains(strings.Join(strings.Fields(said), " "), want) {
			t.Errorf("%q is not said:\n%s", want, said)
		}
	}

	says(c.run(ExitCannotTell), "-N 127.9.9.9:20160 --destroyed")
	says(c.run(ExitUsage, "--destroyed"), "name them with -N")
	says(c.run(ExitDone, "-N", "4", "--host-gone", "--dry-run"), "store 4 stays listed as Tombstone")
	c.run(ExitDone, "--skip-unreachable")
	says(c.run(ExitDone), "-N 4 --destroyed")
	says(c.run(ExitDone, "-N", "4", "--destroyed"), "store 4 stays listed as Tombstone until 20")

	c.host = new(recordingHost)
	says(c.run(ExitDone), "nothing to prune")

	if _, listed := c.pd.Store(4); !listed || len(c.host.commands) > 0 {
		t.Errorf("PD lists the store: %t; the host was asked %q", listed, c.host.commands)
	}

	c.run(ExitDone, "-N", "4")

	if _, listed := c.pd.Store(4); listed {
		t.Error("PD lists the store after its host was cleaned")
	}
}

// The word that a machine was destroyed is also taken after PD has dropped the store, and after another
// store has taken its address.
func TestPruneOfADestroyedMachineMuchLater(t *testing.T) {
	for name, since := range map[string]func(*pdtest.PD){
		"PD has dropped it": func(pd *pdtest.PD) { pd.DropStore(4) },
		"a store has its address": func(pd *pdtest.PD) {
			pd.AddStores(7)
			pd.EditStore(7, func(s *cluster.Store) { s.Address = "127.9.9.9:20160" })
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newScrapped(t)
			c.run(ExitDone, "--skip-unreachable")
			since(c.pd)

			if said := c.run(ExitDone, "-N", "4", "--destroyed"); !strings.Contains(said,
				"was destroyed; ebb asks no more") {
				t.Errorf("the word was not taken:\n%s", said)
			}

			if said := c.run(ExitDone); !strings.Contains(said, "nothing to prune") {
				t.Errorf("prune asks again:\n%s", said)
			}
		})
	}
}
