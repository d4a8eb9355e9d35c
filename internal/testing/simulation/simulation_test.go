package simulation

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"hash/crc64"
	"maps"
	"math"
	"math/bits"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ebb/pdclient/pdtest"
)

var (
	caseCoverage = flag.String("sim.cover", "",
		"cases of TestSimulation: sample, large, kinds (each event at each kind of injection point) or points (at each point); "+
			"the default is kinds, or sample with -short")
	selectionSeed = flag.Uint64("sim.seed", 1, "seed for the selection of cases")
	caseFilter    = flag.String("sim.match", "", "run only the selected cases whose name matches this regular expression")
	singleCase    = flag.String("sim.case", "", "run only the case with this name, and print its trace")
	repeatCount   = flag.Int("sim.repeat", 1, "run each selected case this many times, to vary the order of concurrent requests")
	stuckAfter    = flag.Duration("sim.stuck", 5*time.Minute, "real time after which a run counts as stuck")
	traceReads    = flag.Bool("sim.reads", false, "include read requests in traces")
)

// regressions are cases that have found a defect. They are part of every selection.
var regressions = []string{
	"seed-10006",
	"seed-10064",
	"seed-10164",
	"unattended,1,sleep,1,cancel-last",
	"tune-max,1,sleep,3,pd-ctl-cancel",
	"unknown-node,1,sleep,9,host-replaced",
	"requeued,1,DELETE /store/N,2,other-cluster",
	"fence-hung-disk,1,etcd put /ebb/lock,1,voter-dies",
	"force-remove-unfenced,1,etcd put /ebb/lock,2,store-revives",
	"force-remove-unfenced,1,etcd put /ebb/lock,2,voter-dies",
	"warning,1,DELETE /store/N,1,pd-ctl-scale-in",
	"cancel,1,POST /schedulers,1,cancel-first",
	"scale-in,1,prompt,1,store-dies",
	"unknown-node,1,ssh login,2,store-revives",
	"replace,1,DELETE /store/N,1,killed-after",
	"three-stores,1,ssh delete,6,tiup-prune",
	"url-only,1,etcd kv/range /ebb/host,1,same-command",
	"monitoring-retry,2,etcd put /ebb/lock,1,host-redeployed",
	"monitoring-force-remove,1,sleep,8,host-redeployed",
	"pd-restore,2,ssh start-pd,6,host-hangs",
	"monitoring,1,ssh reload-prometheus,1,prometheus-fails",
	"monitoring,1,ssh replace-prometheus-config,1,killed-after",
	"monitoring-retry,1,etcd put /ebb/running,1,cancel-last",
	"prune,1,etcd put /ebb/lock,2,cancel-last",
	"three-stores,1,etcd put /ebb/lock,8,request-fails",
	"resume,2,sleep,1,cancel-last",
	"rerun,2,DELETE /store/N,1,cancel-last",
	"replace,1,etcd put /ebb/lock,1,killed",
	"tune-max,1,DELETE /store/N,1,cancel-first",
	"keep-data,1,etcd put /ebb/running,1,cancel-first",
	"pause,2,sleep,5,pause",
	"cancel,2,etcd put /ebb/lock,1,request-fails",
	"cancel,2,etcd put /ebb/lock,1,lock-corrupted",
	"dead-host,1,etcd put /ebb/lock,1,lock-corrupted",
	"prune,1,prompt,1,store-dies",
	"three-stores,1,sleep,1,store-partitioned",
}

// TestSimulation runs the commands that change a cluster against a simulated cluster, in virtual time.
// It first runs each scenario undisturbed, to list its injection points: every request to PD, command on
// a host, prompt and pause. It then runs the scenario again with an event at one of these points, or with
// several random events. The oracle verifies the invariants in every run.
func TestSimulation(t *testing.T) {
	t.Parallel()

	s := newSimulator(t)
	for _, sc := range scenarios {
		s.listPoints(t, sc)
	}

	if *singleCase != "" {
		plan := s.parseCase(t, *singleCase)
		w := s.simulate(t, plan)
		t.Log("\n" + strings.Join(w.trace, "\n"))
		s.record(plan, w)
	} else {
		s.runAll(t, s.selectCases(t))
	}

	s.report(t)
}

// testCase is a scenario with the events to inject. Its name determines all of it.
type testCase struct {
	name      string
	scenario  *scenario
	faults    []fault
	clockSkew time.Duration // of the operators' machines

	// sequence, if not nil, is played in place of the scenario; see TestSequences.
	sequence []string
	// withoutTTL selects a PD whose store limits cannot expire.
	withoutTTL bool
	// impostors run in place of ebb, by command; see TestOracleDetectsViolations.
	impostors map[string]impostor
	// inspectsAll inspects the world after each action of the sequence, and not only after one of them.
	inspectsAll bool
}

func (c *testCase) profile() pdtest.Profile {
	if c.withoutTTL {
		return pdtest.V26_3
	}

	return pdtest.V8_5
}

// regionCount is larger for a sequence, so that a migration lasts for several actions.
func (c *testCase) regionCount() int {
	if c.sequence != nil {
		return 24
	}

	return 6
}

type fault struct {
	point    point
	event    *event
	duration time.Duration
}

// failure summarizes the runs with similar violations.
type failure struct {
	count int
	// These describe the run with the shortest trace.
	example violation
	name    string
	trace   []string
}

type simulator struct {
	dir    string
	points map[*scenario][]point

	mu          sync.Mutex
	runs, fired int
	tally       tally
	failures    map[violation]*failure // the keys have no message
}

func newSimulator(t *testing.T) *simulator {
	// The first use of os/signal starts goroutines that never end, so it must happen outside of a bubble.
	_, stop := signal.NotifyContext(t.Context(), syscall.SIGUSR1)
	stop()

	s := &simulator{dir: t.TempDir(), points: map[*scenario][]point{}, failures: map[violation]*failure{}}
	if err := os.WriteFile(filepath.Join(s.dir, "hook"), []byte(fenceHook), 0o700); err != nil {
		t.Fatal(err)
	}

	return s
}

// listPoints runs a scenario without events.
func (s *simulator) listPoints(t *testing.T, sc *scenario) {
	plan := &testCase{name: sc.name, scenario: sc}
	w := s.simulate(t, plan)
	s.record(plan, w)

	for _, p := range w.processes[:min(len(sc.steps), len(w.processes))] {
		if !p.line.expects(p.exitCode) {
			t.Errorf("%s: step %d exited with %d without any event:\n%s", sc.name, p.step, p.exitCode, strings.Join(w.trace, "\n"))
		}

		for _, kind := range slices.Sorted(maps.Keys(p.counts)) {
			for n := range p.counts[kind] {
				s.points[sc] = append(s.points[sc], point{p.step, kind, n + 1})
			}
		}
	}
}

func hashOf(text string) uint64 {
	return crc64.Checksum([]byte(text), crc64.MakeTable(crc64.ECMA))
}

// randomRank returns a random number that depends only on the point and the seed. ebb shares some concurrent
// reads, so their number can vary; that must not change the choice among the other points.
func (at point) randomRank(seed uint64) uint64 {
	return rand.NewPCG(hashOf(at.kind)+uint64(at.step<<20+at.n), seed).Uint64()
}

func singleFaultCase(sc *scenario, at point, e *event) *testCase {
	return &testCase{
		name:     fmt.Sprintf("%s,%d,%s,%d,%s", sc.name, at.step, at.kind, at.n, e.name),
		scenario: sc,
		faults:   []fault{{at, e, 5 * time.Minute}},
	}
}

// randomCase returns a scenario with two to five events. Sometimes a command of another scenario follows.
func (s *simulator) randomCase(seed uint64) *testCase {
	random := rand.New(rand.NewPCG(seed, 0))
	base := scenarios[random.IntN(len(scenarios))]

	if random.IntN(4) == 0 { // long unattended runs meet the most events
		base = findScenario("three-stores")
	}

	sc := *base
	if other := scenarios[random.IntN(len(scenarios))]; len(sc.steps) < 3 && random.IntN(3) == 0 {
		last := other.steps[len(other.steps)-1]
		sc.steps = append(slices.Clone(sc.steps), step{args: last.args, byOther: random.IntN(2) == 0, exitCodes: []int{}})
	}

	plan := &testCase{name: fmt.Sprint("seed-", seed), scenario: &sc}
	plan.clockSkew = []time.Duration{0, 0, 10 * time.Minute, -10 * time.Minute}[random.IntN(4)]

	for count := 2 + random.IntN(4); len(plan.faults) < count; {
		choice, e := random.Uint64(), events[random.IntN(len(events))]
		at := slices.MinFunc(s.points[base], func(a, b point) int { return cmp.Compare(a.randomRank(choice), b.randomRank(choice)) })

		if e.kinds == nil || e.kinds.MatchString(at.kind) {
			plan.faults = append(plan.faults, fault{at, e, time.Duration(1+random.IntN(40*60)) * time.Second})
		}
	}

	return plan
}

func findScenario(name string) *scenario {
	if i := slices.IndexFunc(scenarios, func(sc *scenario) bool { return sc.name == name }); i >= 0 {
		return scenarios[i]
	}

	return nil
}

// parseCase accepts "SCENARIO", "SCENARIO,STEP,KIND,N,EVENT" and "seed-N".
func (s *simulator) parseCase(t *testing.T, name string) *testCase {
	if seed, err := strconv.ParseUint(strings.TrimPrefix(name, "seed-"), 10, 64); err == nil {
		return s.randomCase(seed)
	}

	sc := findScenario(strings.Split(name, ",")[0])
	if sc != nil && sc.name == name {
		return &testCase{name: name, scenario: sc}
	}

	for _, at := range s.points[sc] {
		for _, e := range events {
			if strings.HasSuffix(name, e.name) && singleFaultCase(sc, at, e).name == name {
				return singleFaultCase(sc, at, e)
			}
		}
	}

	t.Fatalf("no case %q: the scenario, its injection point or the event does not exist", name)

	return nil
}

// selectCases returns the cases for the coverage that the flags ask for.
func (s *simulator) selectCases(t *testing.T) (cases []*testCase) {
	coverage := cmp.Or(*caseCoverage, defaultCoverage("kinds"))

	sizes, ok := map[string]struct{ single, random int }{
		"sample": {90, 10}, "large": {1200, 100}, "kinds": {math.MaxInt, 250}, "points": {math.MaxInt, 4000},
	}[coverage]
	if !ok {
		t.Fatalf("unknown value -sim.cover=%s", coverage)
	}

	if testing.Short() && coverage == "sample" {
		sizes.single, sizes.random = 9, 1
	}

	cases = s.singleFaultCases(sizes.single)

	for i := range uint64(sizes.random) {
		cases = append(cases, s.randomCase(*selectionSeed*10000+i))
	}

	for _, name := range regressions {
		cases = append(cases, s.parseCase(t, name))
	}

	t.Logf("-sim.cover %s selects %d cases", coverage, len(cases))

	filter := regexp.MustCompile(*caseFilter)

	return slices.Repeat(slices.DeleteFunc(cases, func(c *testCase) bool { return !filter.MatchString(c.name) }), *repeatCount)
}

// criticalKinds matches the injection points at which ebb waits, or makes a change that cannot be undone.
var criticalKinds = regexp.MustCompile(`^(prompt|sleep|etcd put /ebb/lock|DELETE /store/N|ssh (delete|mask|rename|start-unit))$`)

// singleFaultCases returns at most limit cases, in random order. Unless all points are asked for, each event
// happens once at each kind of injection point, and at the critical kinds once in every step.
func (s *simulator) singleFaultCases(limit int) (cases []*testCase) {
	type candidate struct {
		scenario *scenario
		point    point
		event    *event
		rank     float64
	}

	best := map[candidate]candidate{} // of each class, the one with the lowest rank

	for _, sc := range scenarios {
		// The weight gives a short scenario about the same chance as a long one.
		weight := math.Exp2(float64(bits.Len(uint(len(s.points[sc])))))

		for _, e := range events {
			var (
				kind                  string // of the previous point
				isAllowed, isCritical bool
			)

			seed := *selectionSeed + hashOf(sc.name+e.name)

			for _, at := range s.points[sc] {
				if at.kind != kind {
					kind = at.kind
					isAllowed, isCritical = e.kinds == nil || e.kinds.MatchString(kind), criticalKinds.MatchString(kind)
				}

				if !isAllowed {
					continue
				}

				c := candidate{sc, at, e, weight * float64(at.randomRank(seed))}
				class := candidate{point: point{kind: kind}, event: e}

				switch {
				case *caseCoverage == "points":
					class = c
				case isCritical:
					class.scenario, class.point.step = sc, at.step
				}

				if other, ok := best[class]; !ok || c.rank < other.rank {
					best[class] = c
				}
			}
		}
	}

	for _, c := range best {
		cases = append(cases, singleFaultCase(c.scenario, c.point, c.event))
	}

	slices.SortFunc(cases, func(a, b *testCase) int { return cmp.Compare(hashOf(a.name), hashOf(b.name)) })

	return cases[:min(limit, len(cases))]
}

func (s *simulator) runAll(t *testing.T, cases []*testCase) {
	var (
		next    atomic.Int64
		workers sync.WaitGroup
	)

	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			t.Run("worker", func(t *testing.T) {
				for i := next.Add(1) - 1; i < int64(len(cases)); i = next.Add(1) - 1 {
					s.record(cases[i], s.simulate(t, cases[i]))
				}
			})
		})
	}

	workers.Wait()
}

// makeRunDir creates a directory, if possible in memory: ebb syncs each file that it writes.
func (s *simulator) makeRunDir(t *testing.T) string {
	for _, parent := range []string{"/dev/shm", s.dir} {
		if dir, err := os.MkdirTemp(parent, "ebb-sim-"); err == nil { //nolint:usetesting // see above
			return dir
		}
	}

	t.Fatal("cannot create a temporary directory")

	return ""
}

// simulate runs one case in a new world, and returns that world.
func (s *simulator) simulate(t *testing.T, plan *testCase) *world {
	dir := s.makeRunDir(t)
	defer os.RemoveAll(dir)

	if err := os.Symlink(filepath.Join(s.dir, "hook"), filepath.Join(dir, "hook")); err != nil {
		t.Fatal(err)
	}

	result := make(chan *world, 1)

	go func() {
		var w *world

		defer func() { // synctest.Test ends the goroutine if the test fails
			if r := recover(); r != nil {
				if !strings.Contains(fmt.Sprint(r), "blocked goroutines remain") {
					panic(r)
				}

				t.Errorf("case %q leaves a goroutine blocked", plan.name)
			}

			result <- w
		}()

		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			w = newWorld(ctx, t, plan, dir)
			w.running.Go(w.schedule)

			if plan.sequence != nil {
				w.playSequence()
			} else {
				w.playScenario()
			}

			cancel()
			w.running.Wait()
			time.Sleep(time.Hour) // lets the remaining goroutines of ebb end

			for _, v := range w.pd.Violations() {
				t.Errorf("%s: %s", plan.name, v)
			}
		})
	}()

	select {
	case w := <-result:
		return w
	case <-time.After(*stuckAfter):
		t.Errorf("case %q is stuck. Virtual time stands still while a goroutine waits for a sync.Mutex or a sync.Once, "+
			"so ebb must not hold one during a request or a pause; use a channel. These goroutines wait:\n%s",
			plan.name, mutexWaiters())

		return &world{}
	}
}

// mutexWaiters returns the stacks of the goroutines that wait for a mutex.
func mutexWaiters() string {
	buffer := make([]byte, 4<<20)
	stacks := strings.Split(string(buffer[:runtime.Stack(buffer, true)]), "\n\n")

	return strings.Join(slices.DeleteFunc(stacks, func(s string) bool { return !strings.Contains(s, "Mutex.") }), "\n\n")
}

// playScenario runs the steps of the scenario. If the last one fails, the operator waits until the faults are over,
// and runs it again.
func (w *world) playScenario() {
	sc := w.plan.scenario
	if sc.setUp != nil {
		w.locked(func() { sc.setUp(w) })
	}

	var last *process

	asPlanned := true

	for i, line := range sc.steps {
		asPlanned = asPlanned && (last == nil || last.line.expects(last.exitCode))
		last = w.runStep(line, i+1)
	}

	for attempt := 0; attempt < 2 && last.exitCode != 0 && last.line.exitCodes == nil; attempt++ {
		w.waitForRecovery(0)
		last = w.runStep(last.line, 0)
	}

	w.waitForRecovery(5 * time.Minute) // PD drops a temporary limit after three minutes
	w.finishMonitoringEdit()

	w.mu.Lock()
	defer w.mu.Unlock()

	w.oracle.checkNoLimitIsPermanent(last)

	switch {
	case !asPlanned:
	case last.exitCode == 0:
		w.oracle.checkFinalState(last)
	case last.line.exitCodes == nil && !w.needsPerson && w.oracle.isWorkLeft(last):
		w.oracle.report(last, invariantProgress, "it still exits with %d after the faults are over", last.exitCode)
	}
}

// finishMonitoringEdit runs a prune if Prometheus still has the targets of removed stores.
func (w *world) finishMonitoringEdit() {
	var stale []storeID

	w.locked(func() { stale = w.staleTargets() })

	if stale == nil {
		return
	}

	if p := w.runStep(step{args: "prune --cleanup=later --yes"}, 0); p.exitCode == 0 {
		w.locked(func() { w.oracle.checkNoStaleTargets(p) })
	}
}

// runStep runs a command, and waits for it and for the commands that events have started.
func (w *world) runStep(line step, index int) (p *process) {
	w.locked(func() {
		if line.before != nil && index > 0 {
			line.before(w)
		}

		p = w.startProcess(line, index)
	})
	<-p.done

	var all []*process

	w.locked(func() { all = slices.Clone(w.processes) })

	for _, other := range all {
		<-other.done
	}

	time.Sleep(6 * time.Second) // the shortest life of a temporary limit is 5s

	w.locked(func() { w.otherPD = nil })

	return p
}

func (w *world) waitForRecovery(atLeast time.Duration) {
	var end time.Time

	w.locked(func() { end = w.recovery })
	time.Sleep(max(time.Until(end)+time.Second, atLeast))
}

func (s *simulator) record(plan *testCase, w *world) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.runs++
	s.fired += w.firedEventCount

	for _, v := range w.oracle.violations {
		class := violation{invariant: v.invariant, command: v.command, rule: v.rule}
		f := cmp.Or(s.failures[class], &failure{})
		s.failures[class] = f
		f.count++

		if f.trace == nil || len(w.trace) < len(f.trace) {
			f.example, f.name, f.trace = v, plan.name, w.trace
		}
	}
}

func (s *simulator) report(t *testing.T) {
	kinds, points := map[string]bool{}, 0

	for _, list := range s.points {
		points += len(list)

		for _, at := range list {
			kinds[at.kind] = true
		}
	}

	t.Logf("%d scenarios, %d events, %d kinds of injection points, %d points, %d runs, %d injected events",
		len(scenarios), len(events), len(kinds), points, s.runs, s.fired)

	for _, f := range slices.SortedFunc(maps.Values(s.failures), func(a, b *failure) int {
		return cmp.Compare(fmt.Sprint(a.example), fmt.Sprint(b.example))
	}) {
		summary := fmt.Sprintf("%s violates %q (%d times): %s\n\tgo test ./internal/testing/simulation -run TestSimulation -v -sim.case '%s'",
			f.example.command, f.example.invariant, f.count, f.example.message, f.name)

		t.Errorf("%s\n%s", summary, strings.Join(f.trace, "\n"))
	}
}
