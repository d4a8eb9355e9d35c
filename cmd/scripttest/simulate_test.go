package scripttest

import (
	"context"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"ebb/cmd"
	"ebb/cmd/clitest"
	"ebb/internal/cli/ui"
	"ebb/internal/host"
	"ebb/internal/host/hosttest"
	"ebb/internal/host/ownership/ownershiptest"
	"ebb/internal/migration/limits"
	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
)

// lapseCommands are the script commands for a fake clock and fake hosts:
//
//	lapse N ARGS        runs ebb, expects exit code N. Its clock jumps whenever it sleeps, and stores
//	                    without Regions become Tombstone meanwhile. -u is added
//	took MIN MAX        expects the last lapse to have taken so long
//	clock 21:50         sets the clock forward to that time of day in UTC
//	when 15m VERB ...   runs pd, host, copy or lapse once, when ebb sleeps at that time of a lapse
//	when 5 Offline ...  the same, when it sleeps while that store has that state
//	when prompt ...     the same, before the next answer is typed
//	forge RE NEW        replaces a regular expression in the jobs in PD; an empty result deletes a job
//	capture NAME RE     sets a variable to the first group of a regular expression in the last output
//	copy FROM TO        copies a file, for when
//	typed WORD ...      gives the next lapse a terminal, at which these answers are typed
//	flow FROM TO        moves Regions as fast as the limit of TO allows, and notes each new limit in
//	                    the file limits
//	hosts N             puts the stores 1 to N on the hosts 127.9.9.x, and into topology.yaml
//	host N down [TIME]  makes a host unreachable; finding that out can take time
//	host N misses K     lets the next K logins time out
//	host N up|new       brings it back, or a new machine at its address
//	host N runs|strays  lets the store run, or leaves a process of it after its unit
//	host N by-hand      has a store that tiup has not deployed
//	host N empty [ID]   has nothing of the store; with an id it is another machine
//	host N rotated      has no log of the last start of its store
//	host N foreign      has a store of another cluster with the same address, PD and directories
//	host N data DIR     has a store that was started on this data directory
//	host N copy DIR     also has a copy of the data there
//	host N cuts [TIME]  breaks the connection at the next deletion, which can take time
//	host N then VERB    runs a command as when does, during the next deletion
//	host N login VERB   the same, at the next login
//	host N fails TEXT   lets each command fail
//	host N refuses TEXT lets the next deletion fail with this message
//	host N fatal TEXT   has this FATAL line in the log of its store
//	host N new-disk     has an empty disk, so that PD rejects the TiKV there
//	[!] deleted N [DIR] expects something to be deleted on a host
var lapseCommands = map[string]func(*testscript.TestScript, bool, []string){
	"lapse": runLapse,
	"host":  runHost,
	"hosts": runHosts,
	"copy":  func(ts *testscript.TestScript, _ bool, args []string) { writeTo(ts, args[1], ts.ReadFile(args[0])) },
	"typed": func(ts *testscript.TestScript, _ bool, args []string) { scriptOf(ts).typed = args },
	"flow":  func(ts *testscript.TestScript, _ bool, args []string) { scriptOf(ts).flow = args },

	"forge":   runForge,
	"capture": runCapture,

	"clock": func(ts *testscript.TestScript, _ bool, args []string) {
		s := scriptOf(ts)
		now := time.Now().Add(s.pass(0)).UTC()
		clock, err := time.Parse("15:04", args[0])
		ts.Check(err)

		then := time.Date(now.Year(), now.Month(), now.Day(), clock.Hour(), clock.Minute(), 0, 0, time.UTC)
		s.pass((then.Sub(now) + 24*time.Hour) % (24 * time.Hour))
	},

	"when": func(ts *testscript.TestScript, _ bool, args []string) {
		scriptOf(ts).planned = append(scriptOf(ts).planned, args)
	},

	"took": func(ts *testscript.TestScript, _ bool, args []string) {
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
}

// timeLapse is the state of a script that lapseCommands use.
type timeLapse struct {
	hosts   map[string]*scriptHost
	planned [][]string
	typed   []string
	flow    []string
	// limits holds the lines of the file "limits"; budget is the number of Regions that may move.
	limits []string
	budget float64

	clock  sync.Mutex // hosts are contacted concurrently
	passed time.Duration
	took   time.Duration
}

// scriptHost is a machine with the network path to it.
type scriptHost struct {
	*hosttest.Machine

	down bool
	// loginDelay is the time after which a login fails. failingLogins counts the next logins that do.
	loginDelay    time.Duration
	failingLogins int
	// onLogin, if set, is called at the next login.
	onLogin func()
}

// newHost returns the host 127.9.9.id as tiup has deployed store id there.
func (s *script) newHost(id cluster.StoreID) *scriptHost {
	owner := ownershiptest.Store{
		ID:      uint64(id),
		Address: fmt.Sprintf("127.9.9.%d:20160", id),
		PD:      strings.TrimPrefix(s.pd.URLs()[0], "http://"),
	}
	s.pd.Edit(func(state *pdtest.State) { owner.ClusterID = state.ClusterID })

	return &scriptHost{Machine: hosttest.NewMachine(owner)}
}

// machine returns the machine of a host. Its files belong to the latest store that has registered from it.
func (s *script) machine(h *scriptHost) *hosttest.Machine {
	s.clock.Lock()
	defer s.clock.Unlock()

	for id := h.Owner.ID + 1; id < 20; id++ {
		if store, ok := s.pd.Store(cluster.StoreID(id)); ok && store.Address == h.Owner.Address {
			h.Owner.ID = id
		}
	}

	return h.Machine
}

func (s *script) Close() {}

func (s *script) Host(_ context.Context, address string, _ bool) (host.Runner, error) {
	name, _, _ := strings.Cut(address, ":")
	if name == prometheusHostName {
		return new(prometheusHost), nil
	}

	h := s.hosts[name]
	if h != nil && h.onLogin != nil {
		h.onLogin()
		h.onLogin = nil
	}

	if h != nil && h.failingLogins > 0 {
		h.failingLogins--
	} else if h != nil && !h.down {
		return s.machine(h), nil
	}

	if h != nil && h.loginDelay > 0 {
		s.pass(h.loginDelay)
	}

	return nil, fmt.Errorf("%w: %s: no answer in time", sshexec.ErrUnreachable, address)
}

// pass advances the fake clock and returns the total time elapsed in the script.
func (s *script) pass(d time.Duration) time.Duration {
	s.clock.Lock()
	defer s.clock.Unlock()

	if d > 0 {
		s.passed += d
		s.pd.Advance(d)
		s.pd.EndScaleIns()
	}

	return s.passed
}

// typist replies to the prompts of a lapse.
type typist struct {
	ui.Prompter
	*script
	ts *testscript.TestScript
}

func (t typist) TypedConfirm(_ context.Context, _, expected string) (bool, error) {
	answer := t.typed[0]
	t.typed = t.typed[1:]

	if i := slices.IndexFunc(t.planned, func(words []string) bool { return words[0] == "prompt" }); i >= 0 {
		words := t.planned[i]
		t.planned = slices.Delete(t.planned, i, i+1)
		t.verbs[words[1]](t.ts, false, words[2:])
	}

	return answer == expected, nil
}

func (t typist) Confirm(ctx context.Context, question string) (bool, error) {
	return t.TypedConfirm(ctx, question, "yes")
}

// dial fails with "connection refused", except for hosts that are down.
func (s *script) dial(_ context.Context, _, address string) (net.Conn, error) {
	if h := s.hosts[strings.Split(address, ":")[0]]; h != nil && h.down {
		return nil, syscall.ETIMEDOUT
	}

	return nil, syscall.ECONNREFUSED
}

// newPDClient returns a client that calls PD without a socket, because a lapse can send thousands of
// requests.
func (s *script) newPDClient(config pdclient.Config) (*pdclient.Client, error) {
	backoff := &virtualBackoff{slept: make(map[context.Context]time.Duration)}
	config.Transport, config.Sleep = s.pd.PD, backoff.sleep

	return pdclient.New(config)
}

// virtualBackoff skips the pauses between the retries of a request, but counts them against its deadline.
// Requests run concurrently, so they cannot use the clock of the lapse.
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

func runLapse(ts *testscript.TestScript, _ bool, args []string) {
	s, streams := scriptOf(ts), ui.NewTestStreams("")
	began, start := s.pass(0), time.Now()

	streams.Setenv("HOME", ts.Getenv("HOME"))
	streams.Setenv("XDG_STATE_HOME", ts.Getenv("XDG_STATE_HOME"))
	streams.SetTTY(len(s.typed) > 0, false, len(s.typed) > 0)

	env := cmd.NewEnv(streams.Streams)
	env.Prompter = typist{script: s, ts: ts}
	env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer { return s }
	env.Dial, env.NewPD = s.dial, s.newPDClient
	env.DetachAfter = 0 // the clock of a lapse serves one goroutine
	env.Now = func() time.Time { return start.Add(s.pass(0)) }
	env.Printed = func(document []byte) { ts.Check(clitest.CheckJSON(env.Command, document)) }

	// Advice is verified before the clock advances, in the state for which it was given.
	verifier := &adviceVerifier{args: args[1:], getenv: ts.Getenv, now: env.Now, script: s}
	streams.Tee(&verifier.output)

	ticker := &lapseTicker{now: env.Now}
	env.Every = ticker.every

	env.Sleep = func(ctx context.Context, d time.Duration) error {
		ts.Check(verifier.verify())

		if s.pass(0)-began > 3*time.Hour {
			ts.Fatalf("it does not end:\n%s", streams.ErrBuf)
		}

		for left := d; ; {
			s.runDueEvents(ts, s.pass(0)-began)

			step := left // without a record of limits, a tick has nothing to do
			if len(s.pd.DurableValues("/ebb/limits")) > 0 {
				step = min(left, limits.Interval)
			}

			s.moveRegions(ts, step)
			s.pass(step)
			ticker.tick(ctx)

			if left -= step; left <= 0 {
				break
			}
		}

		if d >= time.Minute { // an event within a long sleep must precede what ebb does after it
			s.runDueEvents(ts, s.pass(0)-began)
		}

		return ctx.Err()
	}

	line := append(slices.Clone(args[1:]), "-u", ts.Getenv("PD"))
	if i := slices.Index(line, "topology.yaml"); i >= 0 {
		line[i] = ts.MkAbs(line[i])
	}

	code := cmd.Run(context.Background(), env, line)
	s.took = s.pass(0) - began

	ts.Check(verifier.verify())

	fmt.Fprint(ts.Stdout(), streams.OutBuf)
	fmt.Fprint(ts.Stderr(), streams.ErrBuf)

	if fmt.Sprint(int(code)) != args[0] || len(s.typed) > 0 {
		ts.Fatalf("exit code %d, not typed: %q\n%s%s", code, s.typed, streams.OutBuf, streams.ErrBuf)
	}
}

// lapseTicker implements [session.Env.Every] on the clock of a lapse.
type lapseTicker struct {
	now      func() time.Time
	do       func(context.Context)
	interval time.Duration
	last     time.Time
}

func (t *lapseTicker) every(_ context.Context, interval time.Duration, do func(context.Context)) (stop func()) {
	t.do, t.interval, t.last = do, interval, t.now()
	return func() { t.do = nil }
}

func (t *lapseTicker) tick(ctx context.Context) {
	if t.do != nil && t.now().Sub(t.last) >= t.interval {
		t.last = t.now()
		t.do(ctx)
	}
}

// runDueEvents runs the events that were scheduled with "when" and are due.
func (s *script) runDueEvents(ts *testscript.TestScript, passed time.Duration) {
	planned := s.planned
	s.planned = nil // a nested lapse must not run them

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

		s.verbs[words[0]](ts, false, words[1:])

		return true
	})

	s.planned = planned
}

// moveRegions moves as many Regions as the "flow" command allows in the duration d.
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

func runHosts(ts *testscript.TestScript, _ bool, args []string) {
	s, text := scriptOf(ts), "global: {user: root}\ntikv_servers:\n"
	s.hosts = make(map[string]*scriptHost)

	for i := range storeOf(ts, args[0]) {
		name := fmt.Sprint("127.9.9.", i+1)
		s.hosts[name] = s.newHost(i + 1)
		text += "  - host: " + name + "\n"

		s.pd.AddStores(i + 1)
		s.pd.EditStore(i+1, func(s *cluster.Store) {
			s.Address, s.StatusAddress = name+":20160", name+":20180"
			s.DeployPath = "/home/root/deploy/tikv-20160/bin"
		})
	}

	writeTo(ts, "topology.yaml", text)
}

func runHost(ts *testscript.TestScript, _ bool, args []string) {
	name := "127.9.9." + args[0]

	switch h := scriptOf(ts).hosts[name]; args[1] {
	case "down":
		h.down, h.loginDelay = true, durationOf(ts, append(args, "0s")[2])
	case "misses":
		h.failingLogins, h.loginDelay = int(storeOf(ts, args[2])), 10*time.Second
	case "up":
		h.down = false
	case "new":
		scriptOf(ts).hosts[name] = scriptOf(ts).newHost(storeOf(ts, args[0]))
	case "runs":
		h.Unit["ActiveState"] = "active"
	case "strays":
		h.ExtraLines = append(h.ExtraLines, "process 42 runs tikv-server")
	case "by-hand":
		h.DeployedByHand = true
	case "empty":
		h.ID = strings.Join(args[2:], "")
		h.Unit = hosttest.NoUnit()
		clear(h.Exporters)
		clear(h.Dirs)
	case "rotated":
		h.LogsRotated = true
	case "foreign":
		h.Owner.ClusterID++
	case "data":
		h.Owner.DataDir = args[2]
		h.Dirs[args[2]] = 1024
	case "copy":
		h.DataCopy = args[2]
		h.Dirs[args[2]] = 1024
	case "cuts":
		h.OnDelete = func() error {
			scriptOf(ts).pass(durationOf(ts, append(args, "0s")[2]))
			return fmt.Errorf("%w: connection lost", sshexec.ErrOutcomeUnknown)
		}
	case "login":
		h.onLogin = func() { scriptOf(ts).verbs[args[2]](ts, false, args[3:]) }
	case "then":
		h.OnDelete = func() error {
			scriptOf(ts).verbs[args[2]](ts, false, args[3:])
			return nil
		}
	case "refuses":
		h.OnDelete = func() error { return &sshexec.ExitError{Host: name, Status: 1, Stderr: args[2]} }
	case "new-disk":
		h.logFatal(fmt.Sprintf("duplicated store address: id:99 address:%s, already registered by id:%s address:%[1]s",
			h.Owner.Address, args[0]))
	case "fatal":
		h.logFatal(args[2])
	case "fails":
		h.Err = &sshexec.ExitError{Host: name, Status: 1, Stderr: args[2]}
	default:
		ts.Fatalf("a host cannot be %s", args[1])
	}
}

func runForge(ts *testscript.TestScript, _ bool, args []string) {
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

func (h *scriptHost) logFatal(message string) {
	h.ExtraLines = append(h.ExtraLines, `log [2024/01/01 00:00:00.000 +00:00] [FATAL] [server.rs:1] ["`+message+`"]`)
}
