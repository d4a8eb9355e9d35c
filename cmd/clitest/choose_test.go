package clitest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/cli/ui/uitest"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// runWithReplies runs the program with a scripted operator.
func runWithReplies(t *testing.T, answers []uitest.Reply, args ...string) (cmd.ExitCode, *ui.TestStreams) {
	t.Helper()
	streams := ui.NewTestStreams("")
	streams.SetTTY(true, true, true)
	streams.Setenv("XDG_STATE_HOME", t.TempDir())
	streams.Setenv("HOME", t.TempDir())
	streams.Setenv("TERM", "dumb")
	env := cmd.NewEnv(streams.Streams)
	watchJSON(t, env)
	env.Prompter = uitest.NewPrompter(t, answers...)
	env.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, syscall.EHOSTUNREACH }
	env.Sleep = func(ctx context.Context, _ time.Duration) error { return ctx.Err() }

	return cmd.Run(t.Context(), env, args), streams
}

// Without -N, a command offers the stores that it applies to.
func TestChooseNodes(t *testing.T) {
	var pd *pdtest.PD

	given := func(verb string, set func(*pdtest.PD), want cmd.ExitCode, wantText string, answers ...uitest.Reply) {
		t.Helper()

		pd = pdtest.New(t, pdtest.V8_5)
		pd.AddStores(1, 2, 3, 4, 5)

		if set != nil {
			set(pd)
		}

		code, streams := runWithReplies(t, answers, verb, "-u", pd.URLs()[0])
		if said := streams.OutBuf.String() + streams.ErrBuf.String(); code != want || !strings.Contains(said, wantText) {
			t.Errorf("%s: exit code %d, want %d, saying %q\n%s", verb, code, want, wantText, said)
		}

		if want != cmd.ExitDone {
			pd.ExpectWrites(t)
		}
	}

	const which = "Which stores do you want to"

	silent := func(pd *pdtest.PD) { pd.Silence(4, time.Hour) }

	given("scale-in", nil, cmd.ExitDone, "selected: -N ",
		uitest.Choose(which, "store 4", "store 5"), uitest.Confirm("Take stores 4 and 5 offline?", true))
	pd.ExpectWrites(t, "DELETE /store/4", "DELETE /store/5")

	given("scale-in", silent, cmd.ExitDeclined, "declined; nothing was changed",
		uitest.Choose(which, "no heartbeat for"), uitest.Confirm("Take store 4 offline?", false))
	given("scale-in", nil, cmd.ExitDeclined, "press Space to select", uitest.Choose(which))
	given("scale-in", nil, cmd.ExitInterrupted, "nothing was changed", uitest.Fails(which, ui.ErrInterrupted))
	given("scale-in", nil, cmd.ExitFailed, "broken", uitest.Fails(which, errors.New("broken")))
	given("scale-in", setOffline(1, 2, 3, 4, 5), cmd.ExitRefused, "no store is Up")

	// The preflight checks use PD's state after the selection, not before it.
	meanwhile := func(pd *pdtest.PD) { pd.Inject(pdtest.Fault{On: "GET /stores", Then: setOffline(4)}) }
	given("scale-in", meanwhile, cmd.ExitDone, "Continue the scale-in", uitest.Choose(which, "store 4"))
	pd.ExpectWrites(t)

	// A single candidate needs no selection.
	given("cancel-offline", setOffline(4), cmd.ExitDone, "", uitest.Confirm("Up again?", true))
	pd.ExpectWrites(t, "POST /store/4/state?state=Up")
	given("fence", silent, cmd.ExitInconclusive, "selected: -N ")

	given("cancel-offline", nil, cmd.ExitDone, "no store is Offline")
	given("fence", nil, cmd.ExitRefused, "no store has stopped sending heartbeats")
	given("force-remove", func(pd *pdtest.PD) {
		silent(pd)
		pd.EditStore(4, func(s *cluster.Store) { s.State = cluster.Tombstone })
	}, cmd.ExitRefused, "nothing to remove")
}

func setOffline(ids ...cluster.StoreID) func(*pdtest.PD) {
	return func(pd *pdtest.PD) {
		for _, id := range ids {
			pd.EditStore(id, func(s *cluster.Store) { s.State = cluster.Offline })
		}
	}
}

// In a non-interactive run, ebb offers no selection and does not contact PD.
func TestChooseOnlyWhenInteractive(t *testing.T) {
	for _, verb := range []string{"scale-in", "cancel-offline", "fence", "force-remove"} {
		for _, flags := range [][]string{{"--yes"}, {"-o", "json"}, {"--jq", "."}} {
			pd := pdtest.New(t, pdtest.V8_5)
			code, streams := runWithReplies(t, nil, append([]string{verb, "-u", pd.URLs()[0]}, flags...)...)
			if code != cmd.ExitUsage || !strings.Contains(streams.ErrBuf.String(), "no node specified") {
				t.Errorf("%s %s: exit code %d: %s", verb, flags, code, streams.ErrBuf)
			}

			if calls := pd.Calls(); len(calls) > 0 {
				t.Errorf("%s %s: PD was asked: %v", verb, flags, calls)
			}
		}
	}
}

// On a real terminal, the list, the plan and the confirmation appear in that order.
func TestChooseOnATerminal(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name   string
		keys   []string // to the list
		answer string   // the reply to the confirmation, if there is one
		want   cmd.ExitCode
		writes []string
	}{
		{"the one that was typed", []string{".4:", " ", "\r"}, "y\r", cmd.ExitDone, []string{"DELETE /store/4"}},
		{"Ctrl-C at the question", []string{"\x1b[A", " ", "\r"}, "\x03", cmd.ExitInterrupted, nil},
		{"Ctrl-C at the list", []string{" ", "\x03"}, "", cmd.ExitInterrupted, nil},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			pd := pdtest.New(t, pdtest.V8_5)
			pd.AddStores(1, 2, 3, 4)
			before := initialTerminalMode(t)

			m := onTerminal(t, nil, "scale-in", "-u", pd.URLs()[0])
			for i, key := range tt.keys {
				m.waitForTimes("Which stores do you want to scale in?", i+1) // each key draws the list anew
				m.master.WriteString(key)
			}

			if tt.answer != "" {
				m.press("(y/N) ", tt.answer)
			}

			m.end(tt.want, before)
			pd.ExpectWrites(t, tt.writes...)
		})
	}
}

// Without -N, prune selects all Tombstone stores, or offers a selection on a terminal.
func TestChooseTombstones(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3, 4, 5)

	text := "pd_servers: [{host: 127.0.0.1}]\ntikv_servers:\n"

	for _, id := range []cluster.StoreID{4, 5} {
		text += fmt.Sprintf("  - {host: 10.0.1.%d}\n", id)
		pd.EditStore(id, func(s *cluster.Store) { s.State = cluster.Tombstone })
	}

	file := filepath.Join(t.TempDir(), "topology.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	// The host is unreachable, so the plan is refused, but it covers only the selected store.
	answers := []uitest.Reply{uitest.Choose("to prune", "store 5")}
	code, streams := runWithReplies(t, answers, "prune", "-u", pd.URLs()[0], "-t", file)

	if said := streams.OutBuf.String(); code == cmd.ExitDone || !strings.Contains(said, "prune store 5 ") {
		t.Errorf("exit code %d\n%s%s", code, said, streams.ErrBuf)
	}

	pd.ExpectWrites(t)
}
