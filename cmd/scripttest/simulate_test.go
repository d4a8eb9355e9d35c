package scripttest

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"ebb/cmd"
	"ebb/cmd/clitest"
	"ebb/internal/cli/ui"
	"ebb/internal/host/hosttest"
	"ebb/internal/migration/limits"
	"ebb/internal/session"
	"ebb/internal/session/tiup"
	"ebb/internal/testing/advicetest"
	"ebb/internal/testing/commandtest"
	"ebb/internal/x/lists"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// simulationCommands are the script commands for virtual time and fake hosts. See docs/scripts.md.
var simulationCommands = map[string]func(*testscript.TestScript, bool, []string){
	"simulate":        runSimulate,
	"host":            runHost,
	"hosts":           runHosts,
	"copy":            func(ts *testscript.TestScript, _ bool, args []string) { writeTo(ts, args[1], ts.ReadFile(args[0])) },
	"answer-prompts":  func(ts *testscript.TestScript, _ bool, args []string) { scriptOf(ts).typed = args },
	"migrate-regions": func(ts *testscript.TestScript, _ bool, args []string) { scriptOf(ts).flow = args },

	"tiup-runs": func(ts *testscript.TestScript, _ bool, args []string) { scriptOf(ts).tiupArgs = args },

	"edit-jobs":   runEditJobs,
	"follow-hint": runFollowHint,
	"capture":     runCapture,

	"set-clock": func(ts *testscript.TestScript, _ bool, args []string) {
		s := scriptOf(ts)
		now := time.Now().Add(s.advance(0)).UTC()
		clock, err := time.Parse("15:04", args[0])
		ts.Check(err)

		then := time.Date(now.Year(), now.Month(), now.Day(), clock.Hour(), clock.Minute(), 0, 0, time.UTC)
		s.advance((then.Sub(now) + 24*time.Hour) % (24 * time.Hour))
	},

	"when": func(ts *testscript.TestScript, _ bool, args []string) {
		scriptOf(ts).planned = append(scriptOf(ts).planned, args)
	},

	"expect-elapsed": func(ts *testscript.TestScript, _ bool, args []string) {
		if took := scriptOf(ts).took; took < durationOf(ts, args[0]) || took > durationOf(ts, args[1]) {
			ts.Fatalf("it took %s", took)
		}
	},

	"deleted": func(ts *testscript.TestScript, neg bool, args []string) {
		commands := scriptOf(ts).hosts["127.9.9."+args[0]].Changes

		if neg == slices.ContainsFunc(commands, func(line string) bool {
			return strings.HasPrefix(line, "delete ") && strings.Contains(line, strings.Join(args[1:], " "))
		}) {
			ts.Fatalf("the commands on that host were %q", commands)
		}
	},

	"renamed": func(ts *testscript.TestScript, neg bool, args []string) {
		commands := scriptOf(ts).hosts["127.9.9."+args[0]].Changes
		renames := lists.Where(commands, func(line string) bool { return strings.HasPrefix(line, "rename ") })

		if neg && len(renames) > 0 || !neg && len(renames) != 2 {
			ts.Fatalf("the commands on that host were %q", commands)
		}
	},

	"expect-no-plan": func(ts *testscript.TestScript, _ bool, _ []string) {
		if output := ts.ReadFile("stdout"); output != "" {
			ts.Fatalf("the command has printed a plan:\n%s", output)
		}
	},
}

// simulation is the state of a script that simulationCommands use.
type simulation struct {
	hosts   map[string]*scriptHost
	planned [][]string
	typed   []string
	flow    []string
	// tiupArgs are the arguments of the running tiup command.
	tiupArgs []string
	// detachesTeardowns lets slow teardowns continue in the background, as they do outside the tests.
	detachesTeardowns bool
	// limits holds the lines of the file "limits"; budget is the number of Regions that may move.
	limits []string
	budget float64

	clock  sync.Mutex // hosts are contacted concurrently
	passed time.Duration
	took   time.Duration
}

// advance advances the fake clock and returns the total time elapsed in the script.
func (s *script) advance(d time.Duration) time.Duration {
	s.clock.Lock()
	defer s.clock.Unlock()

	if d > 0 {
		s.passed += d
		s.pd.Advance(d)
		s.pd.EndScaleIns()
	}

	return s.passed
}

// scriptPrompter replies to the prompts of a simulated run.
type scriptPrompter struct {
	ui.Prompter
	*script
	ts *testscript.TestScript
}

func (t scriptPrompter) TypedConfirm(_ context.Context, _, expected string) (bool, error) {
	answer := t.typed[0]
	t.typed = t.typed[1:]

	if i := slices.IndexFunc(t.planned, func(words []string) bool { return words[0] == "prompt" }); i >= 0 {
		words := t.planned[i]
		t.planned = slices.Delete(t.planned, i, i+1)
		t.commands[words[1]](t.ts, false, words[2:])
	}

	return answer == expected, nil
}

func (t scriptPrompter) Confirm(ctx context.Context, question string) (bool, error) {
	return t.TypedConfirm(ctx, question, "yes")
}

// newPDClient returns a client that calls PD without a socket, because a simulated run can send thousands of
// requests.
func (s *script) newPDClient(config pdclient.Config) (*pdclient.Client, error) {
	backoff := &virtualBackoff{slept: make(map[context.Context]time.Duration)}
	config.Transport, config.Sleep = s.pd.PD, backoff.sleep

	return pdclient.New(config)
}

// virtualBackoff skips the pauses between the retries of a request, but counts them against its deadline.
// Requests run concurrently, so they cannot use the clock of the simulated run.
type virtualBackoff struct {
	mu    sync.Mutex
	slept map[context.Context]time.Duration
}

func (b *virtualBackoff) sleep(ctx context.Context, d time.Duration) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.slept[ctx] += d
	if deadline, ok := ctx.Deadline(); ok && b.slept[ctx] >= time.Until(deadline) {
		return context.DeadlineExceeded
	}

	return ctx.Err()
}

func runSimulate(ts *testscript.TestScript, _ bool, args []string) {
	if len(args) < 3 || !strings.HasPrefix(args[0], "exit=") || args[1] != "ebb" {
		ts.Fatalf("usage: simulate exit=N ebb ARGS...")
	}

	wantCode := strings.TrimPrefix(args[0], "exit=")
	args = args[2:]

	s, streams := scriptOf(ts), ui.NewTestStreams("")
	began, start := s.advance(0), time.Now()

	streams.Setenv("HOME", ts.Getenv("HOME"))
	streams.Setenv("XDG_STATE_HOME", ts.Getenv("XDG_STATE_HOME"))
	streams.SetTTY(len(s.typed) > 0, false, len(s.typed) > 0)

	env := cmd.NewEnv(streams.Streams)
	env.Prompter = scriptPrompter{script: s, ts: ts}
	env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer { return &hosttest.Pool{LogIn: s.Host} }
	env.Dial, env.NewPD = s.dial, s.newPDClient
	env.ListTiup = func(context.Context) ([]tiup.Process, error) {
		return []tiup.Process{{PID: 4242, Args: s.tiupArgs}}, nil
	}
	env.Now = func() time.Time { return start.Add(s.advance(0)) }
	env.Printed = func(document []byte) { ts.Check(clitest.CheckJSON(env.Command, document)) }

	// Advice is verified before the clock advances, in the state for which it was given.
	verifier := newAdviceVerifier(args, ts.Getenv, env.Now, s)
	streams.Tee(&verifier.Output)

	ticker := &virtualTicker{now: env.Now}
	env.Every = ticker.every

	env.Sleep = func(ctx context.Context, d time.Duration) error {
		ts.Check(verifier.verify())

		if s.advance(0)-began > 3*time.Hour {
			ts.Fatalf("it does not end:\n%s", streams.ErrBuf)
		}

		for left := d; ; {
			s.runDueEvents(ts, s.advance(0)-began)

			step := left // without a record of limits, a tick has nothing to do
			if len(s.pd.DurableValues("/ebb/limits")) > 0 {
				step = min(left, limits.Interval)
			}

			s.moveRegions(ts, step)
			s.advance(step)
			ticker.tick(ctx)

			if left -= step; left <= 0 {
				break
			}
		}

		if d >= time.Minute { // an event within a long sleep must precede what ebb does after it
			s.runDueEvents(ts, s.advance(0)-began)
		}

		return ctx.Err()
	}

	// The events, ticks and checks in env.Sleep support only one goroutine.
	if s.detachesTeardowns {
		env.Sleep = func(ctx context.Context, d time.Duration) error {
			s.advance(d)
			return ctx.Err()
		}
	} else {
		env.DetachAfter = 0
	}

	line := slices.Clone(args)
	if !slices.Contains(line, "-u") {
		line = append(line, "-u", ts.Getenv("PD"))
	}

	if i := slices.Index(line, "topology.yaml"); i >= 0 {
		line[i] = ts.MkAbs(line[i])
	}

	verifier.Args = line

	code := cmd.Run(context.Background(), env, line)
	s.took = s.advance(0) - began
	verifier.WasInterrupted = code == cmd.ExitInProgress

	ts.Check(verifier.verify())

	fmt.Fprint(ts.Stdout(), streams.OutBuf)
	fmt.Fprint(ts.Stderr(), streams.ErrBuf)

	if fmt.Sprint(int(code)) != wantCode || len(s.typed) > 0 {
		ts.Fatalf("exit code %d, not typed: %q\n%s%s", code, s.typed, streams.OutBuf, streams.ErrBuf)
	}
}

// runFollowHint simulates the first command of ebb in the last hint, with further arguments.
func runFollowHint(ts *testscript.TestScript, neg bool, args []string) {
	stderr := ts.ReadFile("stderr")
	checker := commandtest.New(cmd.NewCommandTree(), "ebb")
	checker.Clusters = listClusters(ts.Getenv)

	found := advicetest.FindRecommendations(checker, stderr[max(0, strings.LastIndex(stderr, "hint:")):])
	if len(found) == 0 || len(args) == 0 {
		ts.Fatalf("usage: follow-hint exit=N [ARGS...], after a hint with a command")
	}

	runSimulate(ts, neg, slices.Concat(args[:1], []string{"ebb"}, found[0].Args, args[1:]))
}

// virtualTicker implements [session.Env.Every] on the clock of a simulated run.
type virtualTicker struct {
	now      func() time.Time
	do       func(context.Context)
	interval time.Duration
	last     time.Time
}

func (t *virtualTicker) every(_ context.Context, interval time.Duration, do func(context.Context)) (stop func()) {
	t.do, t.interval, t.last = do, interval, t.now()
	return func() { t.do = nil }
}

func (t *virtualTicker) tick(ctx context.Context) {
	if t.do != nil && t.now().Sub(t.last) >= t.interval {
		t.last = t.now()
		t.do(ctx)
	}
}

// runDueEvents runs the events that were scheduled with "when" and are due.
func (s *script) runDueEvents(ts *testscript.TestScript, passed time.Duration) {
	planned := s.planned
	s.planned = nil // a nested simulated run must not run them

	planned = slices.DeleteFunc(planned, func(words []string) bool {
		if words[0] == "prompt" {
			return false
		}

		if at, err := time.ParseDuration(words[0]); err == nil {
			if words = words[1:]; passed < at {
				return false
			}
		} else if store, _ := s.pd.Store(storeOf(ts, words[0])); store.State.String() == words[1] {
			words = words[2:]
		} else {
			return false
		}

		s.commands[words[0]](ts, false, words[1:])

		return true
	})

	s.planned = planned
}

// moveRegions moves as many Regions as the "migrate-regions" command allows in the duration d.
func (s *script) moveRegions(ts *testscript.TestScript, d time.Duration) {
	if s.flow == nil {
		return
	}

	limit := s.pd.EffectiveLimit(storeOf(ts, s.flow[1])).AddPeer

	s.budget += limit * d.Minutes()
	s.pd.MoveRegions(storeOf(ts, s.flow[0]), int(s.budget))
	s.budget -= float64(int(s.budget))

	s.limits = slices.Compact(append(s.limits, fmt.Sprintln(int(limit))))
	writeTo(ts, "limits", strings.Join(s.limits, ""))
}

func runEditJobs(ts *testscript.TestScript, _ bool, args []string) {
	pd, changed := scriptOf(ts).pd, false

	for key, value := range pd.DurableValues("/ebb/job/") {
		forged := regexp.MustCompile(args[0]).ReplaceAllString(value, args[1])
		changed = changed || forged != value

		if forged == "" {
			pd.Delete(key)
		} else {
			pd.Put(key, []byte(forged))
		}
	}

	if !changed {
		ts.Fatalf("no job matches %s: %v", args[0], pd.DurableValues("/ebb/job/"))
	}
}

func runCapture(ts *testscript.TestScript, _ bool, args []string) {
	match := regexp.MustCompile(args[1]).FindStringSubmatch(ts.ReadFile("stdout") + ts.ReadFile("stderr"))
	if match == nil {
		ts.Fatalf("the output does not match %s", args[1])
	}

	ts.Setenv(args[0], match[1])
}

func writeTo(ts *testscript.TestScript, name, text string) {
	ts.Check(os.WriteFile(ts.MkAbs(name), []byte(text), 0o600))
}

func durationOf(ts *testscript.TestScript, word string) time.Duration {
	d, err := time.ParseDuration(word)
	ts.Check(err)

	return d
}

func storeOf(ts *testscript.TestScript, word string) cluster.StoreID {
	id, err := strconv.Atoi(word)
	ts.Check(err)

	return cluster.StoreID(id)
}
