package cmd

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/ui"
	"ebb/internal/ui/uitest"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
)

// night is a cluster in which scale-ins take no time, and whose hosts can be down. The clock
// jumps whenever a command sleeps.
type night struct {
	*testing.T
	pd     *pdtest.PD
	dir    string
	passed time.Duration
	clock  sync.Mutex                // guards passed: hosts are asked side by side
	hosts  map[string]*recordingHost // those that answer
	asleep func()                    // called when a command sleeps
	cuts   int                       // deletions whose connection breaks
	// unreachable is how long it takes to find out that a host is down.
	unreachable time.Duration
	stands      bool // no Region moves
}

// brittleHost can lose the connection while it deletes.
type brittleHost struct {
	*recordingHost
	night *night
}

func (h *brittleHost) Run(ctx context.Context, c decommission.Command) (string, error) {
	out, err := h.recordingHost.Run(ctx, c)

	if strings.Contains(strings.Join(c.Argv, " "), "rm -rf") && h.night.cuts > 0 {
		h.night.cuts--
		return "", fmt.Errorf("%w: connection lost", sshexec.ErrOutcomeUnknown)
	}

	return out, err
}

func newNight(t *testing.T) *night {
	n := &night{T: t, pd: pdtest.New(t, pdtest.V8_5), dir: t.TempDir(), hosts: make(map[string]*recordingHost)}
	n.pd.AddStores(1, 2, 3, 4, 5, 6)
	n.pd.AddRegions(3, 1, 2, 3)

	text := "global: {user: root}\ntikv_servers:\n"
	for i := 1; i <= 6; i++ {
		host := fmt.Sprintf("127.9.9.%d", i)
		n.pd.EditStore(cluster.StoreID(i), func(s *cluster.Store) { s.Address = host + ":20160" })
		n.hosts[host], text = new(recordingHost), text+"  - host: "+host+"\n"
	}

	n.write(text)

	return n
}

func (n *night) topology() string { return filepath.Join(n.dir, "topology.yaml") }

func (n *night) write(text string) {
	n.Helper()

	if err := os.WriteFile(n.topology(), []byte(text), 0o600); err != nil {
		n.Fatal(err)
	}
}

func (n *night) Host(_ context.Context, address string, _ bool) (decommission.Host, error) {
	host, _, _ := strings.Cut(address, ":")
	if h := n.hosts[host]; h != nil {
		return &brittleHost{h, n}, nil
	}

	if n.unreachable > 0 { // PD goes on meanwhile
		n.pass(n.unreachable)
		n.pd.EndScaleIns()
	}

	return nil, fmt.Errorf("%w: %s: no answer in time", sshexec.ErrUnreachable, address)
}

func (n *night) Close() {}

// pass lets time go by, and returns how much has gone by.
func (n *night) pass(d time.Duration) time.Duration {
	n.clock.Lock()
	defer n.clock.Unlock()

	n.passed += d

	return n.passed
}

// run runs a command without a terminal.
func (n *night) run(want ExitCode, args ...string) (said string) {
	n.Helper()
	return n.asked(nil, want, append(args, "--yes")...)
}

// asked runs a command at a terminal if there are answers.
func (n *night) asked(answers []uitest.Answer, want ExitCode, args ...string) (said string) {
	n.Helper()
	streams := ui.Test("")
	streams.Setenv("HOME", n.dir)
	streams.SetTTY(answers != nil, answers != nil, answers != nil)
	env := systemEnv(streams.Streams)
	env.Prompter = uitest.NewPrompter(n.T, answers...)
	watchJSON(n.T, env)
	env.Hosts = func(*target, *sshOptions) hostDialer { return n }
	env.Now = func() time.Time { return time.Now().Add(n.pass(0)) }

	env.Sleep = func(ctx context.Context, d time.Duration) error {
		n.pass(max(d, 30*time.Second)) // each reading costs the test time

		if !n.stands {
			n.pd.EndScaleIns()
		}

		if n.asleep != nil {
			n.asleep()
		}

		return ctx.Err()
	}

	code := run(n.Context(), env, append([]string{args[0], "-t", n.topology(), "-u", n.pd.URLs()[0]}, args[1:]...))

	said = streams.OutBuf.String() + streams.ErrBuf.String()
	if code != want {
		n.Fatalf("%v: exit %d, want %d\n%s", args, code, want, said)
	}

	return said
}

// deletedOn reports whether something was deleted on a host.
func (n *night) deletedOn(host string) bool {
	return strings.Contains(strings.Join(n.hosts[host].commands, "\n"), "rm -rf")
}

// The host of one store never answers. The others are removed, and after half an hour the command
// says how far each store came, and what goes on.
func TestNightWithADeadHost(t *testing.T) {
	t.Parallel()
	n := newNight(t)
	ill := n.hosts["127.9.9.4"]
	delete(n.hosts, "127.9.9.4")

	said := n.run(ExitPartly, "scale-in", "-N", "4,5,6", "--one-by-one", "--prune")
	for _, want := range []string{
		"127.9.9.4 cannot be reached now: ebb tries again later.",
		"ebb: 2 of 3 stores are finished\n",
		"store 4 (127.9.9.4:20160) is Tombstone, its data is still on the host: could not inspect host 127.9.9.4",
		"store 5 (127.9.9.5:20160) was removed\n",
		"store 6 (127.9.9.6:20160) was removed\n",
		"hint: to go on: ebb scale-in -t ",
	} {
		if !strings.Contains(strings.Join(strings.Fields(said), " "), strings.TrimSpace(want)) {
			t.Errorf("%q is not said", want)
		}
	}

	if strings.Contains(said, "othing was changed") {
		t.Error("it says that nothing was changed")
	}

	if n.passed < 30*time.Minute || n.passed > 40*time.Minute {
		t.Errorf("it ended after %s", n.passed)
	}

	if !n.deletedOn("127.9.9.5") || !n.deletedOn("127.9.9.6") {
		t.Error("the other hosts are not clean")
	}

	if t.Failed() {
		t.Log(said)
	}

	// The same command tries again, and the host is back after 20 minutes.
	before := n.passed

	n.asleep = func() {
		if n.passed-before > 20*time.Minute {
			n.hosts["127.9.9.4"] = ill
		}
	}

	n.run(ExitDone, "scale-in", "-N", "4,5,6", "--one-by-one", "--prune")

	if !n.deletedOn("127.9.9.4") {
		t.Error("the host that is back is not clean")
	}
}

// While a scale-in is cut off, a new store comes to a host that its command has named. The same
// command does not touch the new store.
func TestNightWithANewStoreOnTheHost(t *testing.T) {
	t.Parallel()
	n := newNight(t)
	ill := n.hosts["127.9.9.5"]
	delete(n.hosts, "127.9.9.5")
	const hosts = "127.9.9.4,127.9.9.5"
	n.run(ExitPartly, "scale-in", "-N", hosts, "--prune")

	text, err := os.ReadFile(n.topology())
	if err != nil || strings.Contains(string(text), "127.9.9.4") {
		t.Fatalf("%v\n%s", err, text)
	}

	n.write(string(text) + "  - host: 127.9.9.4\n")
	n.hosts["127.9.9.4"], n.hosts["127.9.9.5"] = new(recordingHost), ill
	n.pd.AddStores(9)
	n.pd.EditStore(9, func(s *cluster.Store) { s.Address = "127.9.9.4:20160" })
	said := n.run(ExitDone, "scale-in", "-N", hosts, "--prune")

	if s, _ := n.pd.Store(9); s.State != cluster.Up || n.deletedOn("127.9.9.4") {
		t.Errorf("the new store is %s", s.State)
	}

	if !n.deletedOn("127.9.9.5") || !strings.Contains(said, "-N 9 --prune") {
		t.Errorf("it says\n%s", said)
	}
}

// While a store leaves, the PD that shares a directory with it goes. Who sits at a terminal is
// asked about that directory, after all that was agreed to is done.
func TestNightAsksAboutWhatIsNew(t *testing.T) {
	t.Parallel()

	for _, also := range []bool{false, true} {
		t.Run(fmt.Sprint(also), func(t *testing.T) {
			n := newNight(t)
			text, err := os.ReadFile(n.topology())
			if err != nil {
				t.Fatal(err)
			}

			n.write(string(text) + "    data_dir: /data/shared\npd_servers:\n  - host: 127.9.9.6\n    data_dir: /data/shared\n")

			n.asleep = func() {
				now, _ := os.ReadFile(n.topology())
				without, _, _ := strings.Cut(string(now), "pd_servers:")
				n.write(without)
			}

			answer := "no"
			if also {
				answer = "127.9.9.6:20160"
			}

			n.asked([]uitest.Answer{
				uitest.Typed("delete the data", "127.9.9.6:20160", "127.9.9.6:20160"),
				uitest.Typed("delete", "127.9.9.6:20160", answer),
			}, ExitDone, "scale-in", "-N", "6", "--prune")

			commands := strings.Join(n.hosts["127.9.9.6"].commands, "\n")
			if got := strings.Contains(commands, "/data shared"); got != also || !n.deletedOn("127.9.9.6") {
				t.Errorf("/data/shared was deleted: %v, want %v\n%s", got, also, commands)
			}
		})
	}
}

// The connection to a host breaks while ebb deletes there, and later PD is away for some minutes.
// Neither ends the night.
func TestNightWithLostConnections(t *testing.T) {
	t.Parallel()
	n := newNight(t)
	n.cuts = 1

	n.asleep = func() {
		if s, _ := n.pd.Store(6); s.State != cluster.Up && n.cuts == 0 {
			n.cuts = -1
			n.pd.Inject(pdtest.Fault{On: "GET /stores", Status: http.StatusBadRequest, Body: "not now", Times: 14})
		}
	}

	n.run(ExitDone, "scale-in", "-N", "5,6", "--one-by-one", "--prune")

	if !n.deletedOn("127.9.9.5") || !n.deletedOn("127.9.9.6") || n.cuts != -1 || n.passed < contactTimeout {
		t.Errorf("not all is clean after %s", n.passed)
	}

	if text, err := os.ReadFile(n.topology()); err != nil || strings.Contains(string(text), "127.9.9.5") ||
		strings.Contains(string(text), "127.9.9.6") {
		t.Errorf("%v\n%s", err, text)
	}
}

// A colleague cancels the scale-in of the second store. The third one does not begin, and the
// command says how far each store came.
func TestNightEndsWithACancel(t *testing.T) {
	t.Parallel()
	n := newNight(t)

	n.asleep = func() {
		if s, _ := n.pd.Store(5); s.State != cluster.Up {
			n.pd.EditStore(5, func(s *cluster.Store) { s.State, s.StateName = cluster.Up, cluster.StateUp })
		}
	}

	said := n.run(ExitCancelled, "scale-in", "-N", "4,5,6", "--one-by-one", "--prune")
	for _, want := range []string{
		"ebb: store 5 (127.9.9.5:20160) is Up again: its scale-in was cancelled\n",
		"store 4 (127.9.9.4:20160) was removed\n",
		"store 6 (127.9.9.6:20160) is Up, its scale-in has not begun\n",
		"hint: ebb audit says who cancelled it\n",
	} {
		if !strings.Contains(said, want) {
			t.Errorf("%q is not in\n%s", want, said)
		}
	}

	if s, _ := n.pd.Store(6); s.State != cluster.Up || n.deletedOn("127.9.9.5") || n.deletedOn("127.9.9.6") {
		t.Error("it went on")
	}
}

// A colleague cancels the scale-in of the second store, while the host of the first one is still to be
// cleaned. It is cleaned as soon as it answers, and the third store does not begin.
func TestNightCleansAfterACancel(t *testing.T) {
	t.Parallel()

	for _, answers := range []bool{true, false} {
		t.Run(fmt.Sprint(answers), func(t *testing.T) {
			n := newNight(t)
			ill := n.hosts["127.9.9.4"]
			delete(n.hosts, "127.9.9.4")

			n.asleep = func() {
				if s, _ := n.pd.Store(5); s.State != cluster.Up {
					n.pd.EditStore(5, func(s *cluster.Store) { s.State, s.StateName = cluster.Up, cluster.StateUp })
				}

				if answers && n.passed > 20*time.Minute {
					n.hosts["127.9.9.4"] = ill
				}
			}

			said := n.run(ExitCancelled, "scale-in", "-N", "4,5,6", "--one-by-one", "--prune")

			want := []string{
				"ebb: store 5 (127.9.9.5:20160) is Up again: its scale-in was cancelled\n",
				"store 6 (127.9.9.6:20160) is Up, its scale-in has not begun\n",
			}

			if answers {
				want = append(want, "store 4 (127.9.9.4:20160) was removed\n")
			} else {
				want = append(want, "store 4 (127.9.9.4:20160) is Tombstone, its data is still on the host: ",
					"to clean up: ebb prune", "-N 4\n")
			}

			for _, text := range want {
				if !strings.Contains(said, text) {
					t.Errorf("%q is not in\n%s", text, said)
				}
			}

			if got := strings.Contains(strings.Join(ill.commands, "\n"), "rm -rf"); got != answers {
				t.Errorf("the host of store 4 is clean: %t, want %t", got, answers)
			}

			if s, _ := n.pd.Store(6); s.State != cluster.Up || n.deletedOn("127.9.9.5") || n.deletedOn("127.9.9.6") {
				t.Error("it went on with the others")
			}
		})
	}
}

// A scale-in is cut off, and tiup or pd-ctl goes on with it. The same command cleans what is left, and
// ends.
func TestNightGoesOnAfterOtherTools(t *testing.T) {
	t.Parallel()

	for _, tiup := range []bool{true, false} {
		for _, name := range []string{"4", "127.9.9.4:20160", "127.9.9.4"} {
			t.Run(fmt.Sprint(tiup, name), func(t *testing.T) {
				n := newNight(t)
				ill := n.hosts["127.9.9.4"]
				delete(n.hosts, "127.9.9.4")
				n.run(ExitPartly, "scale-in", "-N", name+",5", "--prune")
				n.hosts["127.9.9.4"] = ill

				n.pd.DropStore(4) // pd-ctl store remove-tombstone

				if tiup {
					text, err := os.ReadFile(n.topology())
					if err != nil {
						t.Fatal(err)
					}

					before, last, _ := strings.Cut(string(text), "  - host: 127.9.9.4\n")
					_, last, _ = strings.Cut(last, "  - ")
					n.write(before + "  - " + last)
				}

				said := n.run(ExitDone, "scale-in", "-N", name+",5", "--prune")
				if n.deletedOn("127.9.9.4") == tiup ||
					tiup && !strings.Contains(said, name+" was removed, but not by ebb") {
					t.Errorf("deleted: %t\n%s", !tiup, said)
				}
			})
		}
	}
}

// While the host of a store does not answer, a colleague removes the store from the topology and from PD.
// Nothing keeps its old data out of the cluster then, so it is deleted as soon as the host answers.
func TestNightCleansWhatOthersForget(t *testing.T) {
	t.Parallel()

	for _, answers := range []bool{true, false} {
		t.Run(fmt.Sprint(answers), func(t *testing.T) {
			n := newNight(t)
			n.pd.EditStore(6, func(s *cluster.Store) { s.DeployPath = "/home/root/deploy/tikv-20160/bin" })
			ill := n.hosts["127.9.9.6"]
			delete(n.hosts, "127.9.9.6")

			n.asleep = func() {
				if s, known := n.pd.Store(6); known && s.State == cluster.Tombstone && n.passed > 10*time.Minute {
					text, err := os.ReadFile(n.topology())
					if err != nil {
						t.Error(err)
					}

					before, _, _ := strings.Cut(string(text), "  - host: 127.9.9.6\n")
					n.write(before)
					n.pd.DropStore(6)

					if answers {
						n.hosts["127.9.9.6"] = ill
					}
				}
			}

			said := n.run(ExitDone, "scale-in", "-N", "6", "--prune")

			if !answers {
				if !strings.Contains(said, "is still to be cleaned") {
					t.Errorf("it does not say what is left:\n%s", said)
				}

				n.hosts["127.9.9.6"] = ill
				said = n.run(ExitDone, "prune")
			}

			if !n.deletedOn("127.9.9.6") {
				t.Errorf("its data is still there\n%s", said)
			}
		})
	}
}

// The host of the first store is back after a quarter of an hour, while the second store still
// leaves, which takes another half an hour. It is cleaned meanwhile.
func TestNightWithASlowStore(t *testing.T) {
	t.Parallel()
	n := newNight(t)
	ill := n.hosts["127.9.9.4"]
	delete(n.hosts, "127.9.9.4")

	n.asleep = func() {
		if n.passed > 15*time.Minute {
			n.hosts["127.9.9.4"] = ill
		}

		first, known := n.pd.Store(4)

		n.stands = known && first.State == cluster.Tombstone &&
			!strings.Contains(strings.Join(ill.commands, "\n"), "rm -rf") ||
			n.passed < 45*time.Minute && n.stands
		if n.passed > time.Hour && n.stands {
			t.Fatal("the first host is still not clean")
		}
	}

	n.run(ExitDone, "scale-in", "-N", "4,5", "--one-by-one", "--prune")
}

// The answer gets lost when the second store is set Offline, and PD cannot be asked what came of it.
// The third store still waits until the second one has left.
func TestNightStaysOneByOneAfterALostAnswer(t *testing.T) {
	t.Parallel()
	n := newNight(t)

	n.pd.Inject(pdtest.Fault{On: "DELETE /store/5", LoseReply: true, Then: func(pd *pdtest.PD) {
		pd.Inject(pdtest.Fault{On: "GET /store/5", Status: http.StatusInternalServerError, Times: -1})
	}})

	n.pd.Inject(pdtest.Fault{On: "DELETE /store/6", Then: func(pd *pdtest.PD) {
		if s, _ := pd.Store(5); s.State == cluster.Offline {
			t.Error("store 6 was set Offline while store 5 was leaving")
		}
	}})

	n.run(ExitDone, "scale-in", "-N", "4,5,6", "--one-by-one")
}

// Two hosts take minutes to fail, so that one of them is always due again. The third store leaves all
// the same, and the command ends.
func TestNightWithHostsThatFailSlowly(t *testing.T) {
	t.Parallel()
	n := newNight(t)
	delete(n.hosts, "127.9.9.4")
	delete(n.hosts, "127.9.9.5")
	n.unreachable = 2 * time.Minute

	said := n.run(ExitPartly, "scale-in", "-N", "4,5,6", "--one-by-one", "--prune")
	if !strings.Contains(said, "store 6 (127.9.9.6:20160) was removed") {
		t.Errorf("store 6 did not leave:\n%s", said)
	}
}
