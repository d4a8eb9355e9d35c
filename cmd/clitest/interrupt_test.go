package clitest

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// captureState returns all state that commands can change: PD, the topology, and the file that the hook writes.
func (f *forceCommand) captureState() string {
	f.t.Helper()

	var all []any
	for id := range cluster.StoreID(5) {
		s, _ := f.pd.Store(id + 1)
		all = append(all, s.State, s.PhysicallyDestroyed, f.pd.Limit(s.ID), f.pd.EffectiveLimit(s.ID))
	}

	for _, name := range []string{
		"replica-schedule-limit", "max-snapshot-count", "max-pending-peer-count", "patrol-region-interval",
	} {
		all = append(all, f.pd.Config("schedule."+name))
	}

	for id := range cluster.RegionID(9) {
		r, _ := f.pd.Region(id)
		all = append(all, r.Peers)
	}

	text, err := os.ReadFile(f.topology)
	if err != nil {
		f.t.Fatal(err)
	}

	_, err = os.Stat(f.hook())
	data, jsonErr := json.Marshal(append(all, f.pd.EvictLeaders(), string(text), err == nil))
	if jsonErr != nil {
		f.t.Fatal(jsonErr)
	}

	return string(data)
}

func (f *forceCommand) hook() string { return filepath.Join(filepath.Dir(f.topology), "hook-ran") }

// interruptible lists the commands that make changes.
var interruptible = []struct {
	name    string
	prepare [][]string
	args    []string
}{
	{"scale-in", nil, []string{"scale-in", "-N", "1", "--evict-leader"}},
	{"scale-in --wait", nil, []string{"scale-in", "-N", "1", "--evict-leader", "--wait"}},
	{"cancel-offline", [][]string{{"scale-in", "-N", "1", "--evict-leader"}}, []string{"cancel-offline", "-N", "1"}},
	{"fence", nil, []string{"fence", "-N", "4", "--fence-hook", "HOOK"}},
	{
		"force-remove",
		nil,
		[]string{"force-remove", "-N", "4,5", "--accept-risk", "unfenced", "--cluster-id", "7034215976384921731"},
	},
	{"orphans apply", nil, []string{"orphans", "apply"}},
}

// newInterruptible runs the preparatory commands. Afterwards, stores drain as soon as a command waits for
// them.
func newInterruptible(t *testing.T, name string, prepare [][]string) *forceCommand {
	f := newForceCommand(t)
	switch name {
	case "fence", "force-remove":
	case "orphans apply": // two regions name store 97, which PD does not know
		f.pd.EditRegion(1, func(r *cluster.Region) { r.Peers[2].StoreID = 97 })
		f.pd.EditRegion(2, func(r *cluster.Region) { r.Peers[2].StoreID = 97 })
		f.pd.SetConfig("halt-scheduling", true)
		f.pd.Edit(func(s *pdtest.State) { s.Obey = true })
	default:
		f.pd.Revive(4)
		f.pd.Revive(5)
	}

	for _, args := range prepare {
		if code := f.confirmed(t.Context(), args); code != cmd.ExitDone {
			t.Fatalf("%v: exit code %d\n%s", args, code, f.streams.ErrBuf.String())
		}

		_ = f.env.Sleep(t.Context(), time.Minute)
	}

	f.replacePeersOnWait(1, 4, 5)

	return f
}

func (f *forceCommand) confirmed(ctx context.Context, args []string) cmd.ExitCode {
	args = append(slices.Clone(args), "--yes", "-t", f.topology, "-u", f.pd.URLs()[0])

	if i := slices.Index(args, "HOOK"); i >= 0 {
		args[i] = f.hook() + ".sh"
		if err := os.WriteFile(args[i], []byte("#!/bin/sh\n: >"+f.hook()), 0o700); err != nil {
			f.t.Fatal(err)
		}
	}

	return cmd.Run(ctx, f.env, args)
}

// cut is a point at which a command is interrupted.
type cut struct {
	name string
	arm  func(f *forceCommand, interrupt func())
}

// interruptPoints returns an interruption point for each write to PD, the request after it, each pause, and each
// request after the last pause. A small sample has every fifth point, and the last.
func interruptPoints(writes []string, pauses, requests int) []cut {
	var list []cut
	seen := make(map[string]int)
	for i, write := range writes {
		on, _, _ := strings.Cut(write, "?")
		fault := pdtest.Fault{On: on, Skip: seen[on]}
		seen[on]++

		list = append(list, cut{fmt.Sprintf("write %d", i), func(f *forceCommand, interrupt func()) {
			fault.Then = func(*pdtest.PD) { interrupt() }
			f.pd.Inject(fault)
		}}, cut{fmt.Sprintf("after write %d", i), func(f *forceCommand, interrupt func()) {
			fault.Then = func(pd *pdtest.PD) { pd.Inject(pdtest.Fault{Then: func(*pdtest.PD) { interrupt() }}) }
			f.pd.Inject(fault)
		}})
	}

	for i := range pauses {
		list = append(list, cut{fmt.Sprintf("pause %d", i), func(f *forceCommand, interrupt func()) {
			f.onPause(func(n int) {
				if n == i {
					interrupt()
				}
			})
		}})
	}

	for i := range requests {
		list = append(list, cut{fmt.Sprintf("request %d after the last pause", i), func(f *forceCommand, interrupt func()) {
			f.onPause(func(n int) {
				if n == pauses-1 {
					f.pd.Inject(pdtest.Fault{Skip: i, Then: func(*pdtest.PD) { interrupt() }})
				}
			})
		}})
	}

	if !testing.Short() {
		return list
	}

	var sample []cut

	for i, c := range list {
		if i%5 == 0 || i == len(list)-1 {
			sample = append(sample, c)
		}
	}

	return sample
}

// onPause calls do after each pause, with its number.
func (f *forceCommand) onPause(do func(n int)) {
	n, before := 0, f.onSleep
	f.onSleep = func(d time.Duration) {
		before(d)
		do(n)
		n++
	}
}

// Wherever a command is interrupted, it reports exactly the changes that it made.
func TestInterruptedAfterEachStep(t *testing.T) {
	t.Parallel()

	for _, tt := range interruptible {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			f, pauses, atLast := newInterruptible(t, tt.name, tt.prepare), 0, 0
			earlier := len(f.pd.Writes())
			f.onPause(func(int) { pauses, atLast = pauses+1, len(f.pd.Calls()) })

			if code := f.confirmed(t.Context(), tt.args); code != cmd.ExitDone {
				t.Fatalf("exit code %d\n%s", code, f.streams.ErrBuf.String())
			}

			complete, requests := f.captureState(), 0
			if pauses > 0 {
				requests = len(f.pd.Calls()) - atLast
			}

			for _, c := range interruptPoints(f.pd.Writes()[earlier:], pauses, requests) {
				t.Run(c.name, func(t *testing.T) {
					f := newInterruptible(t, tt.name, tt.prepare)
					ctx, interrupt := context.WithCancel(t.Context())
					defer interrupt()

					c.arm(f, interrupt)
					f.interrupted(ctx, tt.args, complete)
				})
			}
		})
	}
}

// interrupted runs a command whose context is canceled midway, and compares its report with its changes.
func (f *forceCommand) interrupted(ctx context.Context, args []string, complete string) {
	f.t.Helper()
	before, said := f.captureState(), len(f.streams.ErrBuf.String())
	code := f.confirmed(ctx, args)
	after, text := f.captureState(), f.streams.ErrBuf.String()[said:]
	changed := after != before

	var wrong string
	switch {
	case changed == strings.Contains(text, "nothing was changed"):
		wrong = "it says the opposite of what it did"
	case changed == (code == cmd.ExitInterrupted):
		wrong = "the exit code says the opposite of what it did"
	case code == cmd.ExitDone && after != complete:
		wrong = "it says that all is done"
	case code == cmd.ExitPartial && after == complete && args[0] != "fence" && args[0] != "orphans": // these must also verify the result
		wrong = "it says that something is left"
	}

	if wrong != "" {
		f.t.Errorf("%s: changed %t, complete %t, exit code %d\n%s", wrong, changed, after == complete, code, text)
	}
}

// A command completes its changes even if stdout is closed early, as in "ebb scale-in prod -N 1 --yes |
// head -1".
func TestChangesSurviveClosedStdout(t *testing.T) {
	t.Parallel()

	for _, tt := range interruptible {
		switch tt.name {
		case "scale-in --wait", "fence", "force-remove":
			continue // these wait, or need hosts
		}

		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()

			f := newInterruptible(t, tt.name, tt.prepare)
			if code := f.confirmed(t.Context(), tt.args); code != cmd.ExitDone {
				t.Fatalf("exit code %d\n%s", code, f.streams.ErrBuf.String())
			}

			complete := f.captureState()

			f = newInterruptible(t, tt.name, tt.prepare)

			reader, writer, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			defer writer.Close()

			reader.Close()

			self, err := os.Executable()
			if err != nil {
				t.Fatal(err)
			}

			c := exec.CommandContext(t.Context(), self, tt.args...)
			c.Args = slices.Concat([]string{"ebb"}, tt.args, []string{"--yes", "-t", f.topology, "-u", f.pd.URLs()[0]})
			c.Env = childEnviron(f.streams.Getenv("HOME"))
			c.Stdout, c.Stderr = writer, writer
			if err := c.Run(); err != nil {
				t.Errorf("%v, want exit code 0", err)
			}

			if now := f.captureState(); now != complete {
				t.Errorf("it has left\n%s\nwant\n%s", now, complete)
			}
		})
	}
}
