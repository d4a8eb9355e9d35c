package cmd

import (
	"context"
	"fmt"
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
