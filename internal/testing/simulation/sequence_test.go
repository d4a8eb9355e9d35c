package simulation

import (
	"cmp"
	"flag"
	"iter"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

var (
	sequenceCoverage = flag.String("seq.cover", "",
		"sequences of TestSequences: sample, large, or pairs (every ordered pair of actions, and random sequences); "+
			"the default is pairs, or sample with -short")
	singleSequence = flag.String("seq.case", "", "run only this sequence, and print its trace: 'PD VERSION; ACTION; ACTION; ...'")
)

const (
	// maxActions is the length of the longest random sequence.
	maxActions = 12
	// actionInterval is the time between two actions. A store is empty after about six intervals. It is not a round
	// number, so that no other process polls at the instant at which a command prints its advice.
	actionInterval = 20*time.Second + 101*time.Microsecond
	// separator joins the version of PD and the actions to the name of a sequence.
	separator = "; "
)

// knownSequences have found a defect, or reach a state that a rule of the oracle needs.
// They are part of every selection.
var knownSequences = []string{
	"PD 8.5; alice: ebb scale-in -N 5,6 --one-by-one --to 2,3 --yes; 3 minutes pass; a removed host rejoins; bob: ebb cancel-offline -N 5 --yes",
	"PD 26.3; scripts use JSON; store 3 dies; bob: ebb scale-in -N 1 --to 4 --prune --yes",
	"PD 8.5; scripts use JSON; bob: ebb scale-in -N 2 --wait --yes; bob: ebb pd backup; PD loses its data; bob: ebb pd restore --yes",
	"PD 26.3; bob: ebb pd backup; PD loses its data; bob: ebb pd restore --yes; the files of store 4 are damaged",
	"PD 8.5; alice: ebb scale-in -N 5,6 --one-by-one --speed max --yes; the clocks are 10 minutes off; " +
		"the disk of store 3 fills up; alice: ebb resume -N 5 --yes; 3 minutes pass; alice: ebb resume -N 5 --yes",
	"PD 8.5; alice: ebb scale-in -N 5 --yes; store 4 dies; bob: ebb force-remove -N 4 --accept-risk unfenced --cluster-id $ID --yes; " +
		"PD loses its data; bob: ebb pd restore --yes",
	"PD 8.5; alice: ebb scale-in -N 5 --to 2 --prune; the oldest process is killed; alice: ebb resume --yes; 3 minutes pass; " +
		"the oldest process is killed; bob: ebb cancel-offline -N 6 --yes",
	"PD 8.5; alice: ebb scale-in -N 5 --prune --yes; bob: ebb pause --for 2m --yes; bob: ebb pause --for 2m --yes; " +
		"the oldest process is killed",
	"PD 8.5; alice: ebb scale-in -N 5,6 --one-by-one --to 2,3 --yes; tiup prunes the Tombstone stores; " +
		"alice: ebb resume --yes; store 3 dies; a timer repeats the first command; " +
		"bob: ebb scale-in -N 1 --to 4 --prune --yes; bob: ebb resume; bob: ebb prune --yes; " +
		"a timer repeats the first command; the oldest process gets Ctrl-C; bob: ebb prune --yes; " +
		"the oldest process is killed",
	"PD 8.5; alice: ebb scale-in -N 5 --to 2 --prune; the oldest process is killed; bob: ebb pause --for 1h --yes; " +
		"alice: ebb resume -N 5 --yes",
	"PD 8.5; alice: ebb scale-in -N 5,6 --one-by-one --prune --yes; the oldest process is killed; bob: ebb pause --for 2m --yes",
	"PD 8.5; alice: ebb scale-in -N 5,6 --one-by-one --prune --yes; bob: ebb cancel-offline -N 6 --yes; 3 minutes pass; " +
		"a timer repeats the first command",
	"PD 8.5; alice: ebb scale-in -N 5 --yes; bob: ebb pd backup; PD loses its data; bob: ebb pd restore --yes; " +
		"bob: ebb cancel-offline -N 5 --yes; bob: ebb pd resume --yes",
	"PD 26.3; alice: ebb scale-in -N 127.70.0.5,127.70.0.6 --one-by-one --prune --yes; 3 minutes pass; " +
		"tiup deploys a new store on host 5; pd-ctl scales in the new store; a timer repeats the first command",
	"PD 8.5; alice: ebb scale-in -N 127.70.0.5 --to 2 --prune --yes; bob: ebb pd backup; PD loses its data; " +
		"bob: ebb pd restore --yes; bob: ebb pd resume --yes",
	"PD 8.5; alice: ebb scale-in -N 127.70.0.5 --to 2 --prune --yes; PD evicts the leaders of the slow store 8; store 4 dies",
	"PD 8.5; alice: ebb scale-in -N 5 --yes; bob: ebb pause --for 1h --yes; store 4 dies; bob: ebb scale-in -N 4 --yes",
	"PD 8.5; alice: ebb scale-in -N 5,6 --one-by-one --to 2,3 --yes; pd-ctl scales in store 3",
	"PD 8.5; alice: ebb scale-in -N 5,6 --one-by-one --prune --yes; the disk of store 3 fills up",
	"PD 8.5; alice: ebb scale-in -N 5 --yes; bob: ebb pause --for 1h --yes; bob: ebb pd backup; PD loses its data; " +
		"bob: ebb pd restore --yes; bob: ebb pd resume --yes",
	"PD 8.5; alice: ebb scale-in -N 5 --to 2 --yes; the oldest process is killed; 3 minutes pass; alice: ebb resume --yes",
	"PD 8.5; alice: ebb scale-in -N 5,6 --one-by-one --to 2,3 --yes; bob: ebb prune --yes; alice: ebb resume --yes; " +
		"tiup prunes the Tombstone stores; the oldest process gets Ctrl-C; the oldest process is killed; " +
		"the oldest process gets Ctrl-C; alice: ebb resume --yes; pd-ctl cancels the scale-in of store 5; " +
		"a timer repeats the first command",
	// For invariantPDResume: a teardown waits for its host, which returns before pd resume.
	"PD 8.5; alice: ebb scale-in -N 4 --prune --yes; store 4 dies; 3 minutes pass; bob: ebb pd backup; PD loses its data; " +
		"bob: ebb pd restore --yes; the dead stores return; 3 minutes pass; 3 minutes pass; bob: ebb pd resume --yes",
	// The last store of a zone is silent. Only the second command for it is a repair.
	"PD 8.5; alice: ebb scale-in -N 6 --yes; 3 minutes pass; store 3 dies; bob: ebb scale-in -N 6,3 --yes; bob: ebb scale-in -N 3 --yes",
	// A digest overrides nothing. An override covers one cancellation, and no later one.
	"PD 8.5; alice: ebb scale-in -N 5 --yes; alice reviews the first command; bob: ebb cancel-offline -N 5 --yes; " +
		"the timer repeats a command with its digest; a timer repeats the first command; the operator adds the printed override; " +
		"bob: ebb cancel-offline -N 5 --yes; a timer repeats the last command with an override",
	// A store that was cancelled after its start stops the queue, until a command omits it.
	"PD 8.5; alice: ebb scale-in -N 5,6 --one-by-one --prune --yes; bob: ebb cancel-offline -N 5 --yes; " +
		"a timer repeats the first command; bob: ebb resume; bob: ebb scale-in -N 6 --yes",
	// resume succeeds beside a running job only if it ends a pause.
	"PD 8.5; alice: ebb scale-in -N 5,6 --one-by-one --prune --yes; alice: ebb resume -N 6 --yes; bob: ebb pause --for 1h --yes; " +
		"alice: ebb resume --yes; alice: ebb resume -N 6 --yes",
	// resume ends a pause and finishes one job, but also names the store of a running job.
	"PD 8.5; alice: ebb scale-in -N 5 --prune --yes; the oldest process is killed; bob: ebb pause --for 1h --yes; " +
		"bob: ebb scale-in -N 6 --wait --yes; alice: ebb resume -N 5,6 --yes; 3 minutes pass",
	// A store is cancelled while resume waits for the lease of its job.
	"PD 8.5; alice: ebb scale-in -N 5,6 --one-by-one --prune --yes; alice: ebb resume -N 5 --yes; bob: ebb cancel-offline -N 5 --yes",
	// An override without --prune does not revive the deletion.
	"PD 8.5; alice: ebb scale-in -N 5 --prune --yes; bob: ebb cancel-offline -N 5 --yes; bob: ebb scale-in -N 5; " +
		"the operator adds the printed override; a timer repeats the first command; 3 minutes pass; " +
		"a timer repeats the first command; bob: ebb prune --yes",
	// Neither --yes nor the old digest covers the next store on a host. An override does.
	"PD 8.5; alice: ebb scale-in -N 127.70.0.5 --prune --yes; alice reviews the first command; 3 minutes pass; " +
		"a removed host rejoins; the timer repeats a command with its digest; a timer repeats the first command; " +
		"the operator adds the printed override",
	// --cleanup=never withdraws the deletion from a running job.
	"PD 8.5; alice: ebb scale-in -N 5 --prune --yes; bob: ebb scale-in -N 5 --prune --cleanup=never --yes; 3 minutes pass; " +
		"a timer repeats the first command; bob: ebb prune --yes",
	// It also withdraws the deletion from an interrupted job, until an override.
	"PD 8.5; alice: ebb scale-in -N 5 --prune --yes; the oldest process is killed; 3 minutes pass; " +
		"bob: ebb prune -N 5 --cleanup=never --yes; alice: ebb resume --yes; a timer repeats the first command; " +
		"bob: ebb prune -N 5 --yes; bob: ebb prune -N 5; the operator adds the printed override",
	// One dead store does not turn a queue into a repair.
	"PD 8.5; alice: ebb scale-in -N 5,4 --one-by-one --prune --yes; the oldest process is killed; store 4 dies; " +
		"a timer repeats the first command; 3 minutes pass",
	// A rebuild is killed while it copies. Other commands run beside it, and another operator finishes it.
	"PD 8.5; three stores remain; the files of store 4 are damaged; alice: ebb force-remove -N 4 " + rebuildFlags + "; " +
		"bob: ebb prune --yes; the oldest process is killed; bob: ebb prune -N 4 --yes; bob: ebb watch; bob: ebb resume; " +
		"3 minutes pass; 3 minutes pass; bob: ebb prune -N 4 --yes",
	// The new store of a rebuild fails, and is rebuilt in turn.
	"PD 8.5; scripts use JSON; the files of store 4 are damaged; alice: ebb force-remove -N 4 " + rebuildFlags + "; " +
		"the files of the new store are damaged; bob: ebb force-remove -N 24 " + rebuildFlags + "; 3 minutes pass; bob: ebb prune --yes",
	// A second store dies during a rebuild.
	"PD 8.5; the files of store 4 are damaged; alice: ebb force-remove -N 4 " + rebuildFlags + "; store 2 dies; " +
		"the oldest process gets Ctrl-C; the dead stores return; a timer repeats the first command; 3 minutes pass",
	// PD keeps three stores for three replicas.
	"PD 8.5; three stores remain; alice: ebb scale-in -N 5 --yes; store 4 dies; bob: ebb scale-in -N 4 --yes",
	// The files that --keep-data has kept are named in JSON.
	"PD 8.5; scripts use JSON; alice: ebb scale-in -N 5 --prune --keep-data --yes; 3 minutes pass; a timer repeats the first command",
	// A store starts to leave while watch follows another one.
	"PD 8.5; alice: ebb scale-in -N 5 --yes; bob: ebb watch; 3 minutes pass; alice: ebb scale-in -N 6 --yes; bob: ebb watch; " +
		"pd-ctl scales in store 3; 3 minutes pass",
	// A dead host has a Tombstone store, which a plain prune cannot clean.
	"PD 26.3; store 4 dies; bob: ebb scale-in -N 4 --yes; 3 minutes pass",
	// A PD without TTLs gets neither a cordon nor a pause.
	"PD 26.3; alice: ebb scale-in -N 5,6 --one-by-one --prune --yes; bob: ebb pause --for 1h --yes; " +
		"bob: ebb scale-in -N 1 --to 4 --prune --yes; 3 minutes pass",
	// A target store leaves after its job has started.
	"PD 8.5; alice: ebb scale-in -N 5,6 --one-by-one --to 2,3 --yes; 3 minutes pass; pd-ctl scales in store 3",
	// Another tool stops a queue that no process runs.
	"PD 8.5; alice: ebb scale-in -N 5,6 --one-by-one --speed max --yes; the oldest process is killed; " +
		"pd-ctl cancels the scale-in of store 5; bob: ebb pause --for 2m --yes",
	// A later job takes over the stores of a stopped one.
	"PD 26.3; alice: ebb scale-in -N 5,6 --one-by-one --prune --yes; bob: ebb cancel-offline -N 5 --yes; " +
		"a timer repeats the first command; the operator adds the printed override",
	// The host of an interrupted rebuild dies, and its store is scaled in instead.
	"PD 8.5; the files of store 4 are damaged; alice: ebb force-remove -N 4 " + rebuildFlags + "; the oldest process is killed; " +
		"store 4 dies; bob: ebb scale-in -N 4 --yes; 3 minutes pass",
	// The backup has two stores that the topology marks as scaled in.
	"PD 8.5; alice: ebb scale-in -N 5,1 --yes; pd-ctl cancels the scale-in of store 5; bob: ebb pd backup; PD loses its data; " +
		"bob: ebb pd restore --yes",
	// There is nothing to watch after a cancellation.
	"PD 8.5; alice: ebb scale-in -N 5 --yes; bob: ebb cancel-offline -N 5 --yes; bob: ebb watch",
	// A repair starts ahead of its queue.
	"PD 8.5; alice: ebb scale-in -N 5,4 --one-by-one --prune --yes; store 4 dies; bob: ebb scale-in -N 4 --yes; " +
		"the dead stores return; 3 minutes pass; a timer repeats the first command; bob: ebb prune --yes",
}

// TestSequences lets two operators, other tools and failures act on one cluster while jobs run. Unlike
// TestSimulation it injects no fault into a command: it looks for features that are wrong in combination. The
// oracle is the same. A failure is reduced to a sequence from which no action can be removed.
//
// With EBB_SOAK=1h, it runs random sequences for that long.
func TestSequences(t *testing.T) {
	t.Parallel()

	s := newSimulator(t)

	if *singleSequence != "" {
		plan := parseSequence(t, *singleSequence)
		w := s.simulate(t, plan)
		t.Log("\n" + strings.Join(w.trace, "\n"))

		for _, v := range w.oracle.violations {
			t.Errorf("%s violates %q: %s", v.command, v.invariant, v.message)
		}

		return
	}

	shortest, count := s.runSequences(t, selectSequences(t))
	t.Logf("%d sequences; %v", count, s.tally)

	for _, c := range claims {
		if s.tally.claims[c.name] == 0 && *caseFilter == "" {
			t.Errorf("no command has said that %s; if the sentence has changed, update its pattern in claims", c.name)
		}
	}

	for _, class := range slices.SortedFunc(maps.Keys(shortest), func(a, b violation) int { return cmp.Compare(a.rule, b.rule) }) {
		plan, v := s.shrink(t, shortest[class], class)
		t.Errorf("%s violates %q: %s\n\t%s\ngo test ./internal/testing/simulation -run TestSequences -v -seq.case '%s'",
			v.command, v.invariant, v.message, strings.ReplaceAll(plan.name, separator, "\n\t"), plan.name)
	}
}

func newSequence(withoutTTL bool, actions ...string) *testCase {
	c := &testCase{scenario: new(scenario), withoutTTL: withoutTTL, sequence: append([]string{}, actions...)}
	c.name = strings.Join(append([]string{"PD " + c.profile().String()}, actions...), separator)

	return c
}

func parseSequence(t *testing.T, name string) *testCase {
	actions := strings.Split(name, separator)[1:]

	c := newSequence(strings.HasPrefix(name, "PD 26.3"), actions...)
	c.inspectsAll = true

	if c.name != name {
		t.Fatalf("sequence %q does not start with PD 8.5 or PD 26.3", name)
	}

	return c
}

// selectSequences returns the sequences that the flags and the environment ask for.
func selectSequences(t *testing.T) iter.Seq[*testCase] {
	if soak := os.Getenv("EBB_SOAK"); soak != "" {
		duration, err := time.ParseDuration(soak)
		if err != nil {
			t.Fatalf("EBB_SOAK: %v", err)
		}

		end, random := time.Now().Add(duration), rand.New(rand.NewPCG(rand.Uint64(), 0))

		return func(yield func(*testCase) bool) {
			for time.Now().Before(end) && yield(randomSequence(random)) {
			}
		}
	}

	random, pairs := rand.New(rand.NewPCG(*selectionSeed, 0)), pairSequences()
	random.Shuffle(len(pairs), func(i, j int) { pairs[i], pairs[j] = pairs[j], pairs[i] })

	coverage := cmp.Or(*sequenceCoverage, defaultCoverage("pairs"))

	size, ok := map[string]struct{ pairs, random int }{"sample": {16, 8}, "large": {300, 30}, "pairs": {len(pairs), 250}}[coverage]
	if !ok {
		t.Fatalf("unknown value -seq.cover=%s", coverage)
	}

	if testing.Short() && coverage == "sample" {
		size.pairs, size.random = 2, 1
	}

	cases := pairs[:size.pairs]

	for range size.random {
		cases = append(cases, randomSequence(random))
	}

	for _, name := range knownSequences {
		cases = append(cases, parseSequence(t, name))
	}

	filter := regexp.MustCompile(*caseFilter)

	return slices.Values(slices.DeleteFunc(cases, func(c *testCase) bool { return !filter.MatchString(c.name) }))
}

// pairSequences returns every ordered pair of action groups. The job that they meet and the version of PD depend on the
// pair and on the seed.
func pairSequences() (cases []*testCase) {
	random := rand.New(rand.NewPCG(*selectionSeed, 1))

	for _, first := range actionGroups {
		for _, second := range actionGroups {
			actions := slices.Concat(chooseStart(random), first, second)

			if slices.Contains(actions, "bob: ebb pd restore --yes") {
				actions = append(actions, "bob: ebb pd resume --yes")
			}

			cases = append(cases, newSequence(random.IntN(2) == 0, actions...))
		}
	}

	return cases
}

// chooseStart returns the first actions of a sequence.
func chooseStart(random *rand.Rand) []string {
	actions := strings.Split(firstJobs[random.IntN(len(firstJobs))], separator)
	if random.IntN(2) == 0 {
		return append([]string{useJSON}, actions...)
	}

	return actions
}

func randomSequence(random *rand.Rand) *testCase {
	actions := chooseStart(random)

	for length := 4 + random.IntN(maxActions-3); len(actions) < length; {
		actions = append(actions, actionGroups[random.IntN(len(actionGroups))]...)

		if random.IntN(4) == 0 { // what a timer or an operator does after any surprise
			actions = append(actions, []string{"a timer repeats the first command", "alice: ebb resume --yes"}[random.IntN(2)])
		}
	}

	return newSequence(random.IntN(2) == 0, actions[:min(len(actions), maxActions)]...)
}

// classOf returns what similar violations have in common.
func classOf(v violation) violation { return violation{invariant: v.invariant, rule: v.rule} }

// runSequences runs sequences on all cores. It returns the shortest sequence for each class of violations.
func (s *simulator) runSequences(t *testing.T, cases iter.Seq[*testCase]) (shortest map[violation]*testCase, count int) {
	var workers sync.WaitGroup

	shortest, queue := map[violation]*testCase{}, make(chan *testCase)

	record := func(plan *testCase, w *world) {
		s.mu.Lock()
		defer s.mu.Unlock()

		s.tally.add(w.tally)

		for _, v := range w.oracle.violations {
			if other := shortest[classOf(v)]; other == nil || len(plan.sequence) < len(other.sequence) {
				shortest[classOf(v)] = plan
			}
		}
	}

	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for plan := range queue {
				record(plan, s.simulate(t, plan))
			}
		})
	}

	for plan := range cases {
		queue <- plan
		count++
	}

	close(queue)
	workers.Wait()

	return shortest, count
}

// shrink removes actions from a sequence for as long as it still has a violation of the class.
func (s *simulator) shrink(t *testing.T, plan *testCase, class violation) (*testCase, violation) {
	example := violation{invariant: class.invariant, command: "ebb", message: class.rule + " (it depends on the order of concurrent requests)"}

	violates := func(c *testCase) bool {
		c.inspectsAll = true
		found := s.simulate(t, c).oracle.violations

		i := slices.IndexFunc(found, func(v violation) bool { return classOf(v) == class })
		if i >= 0 {
			plan, example = c, found[i]
		}

		return i >= 0
	}

	violates(plan)

	for i := len(plan.sequence) - 1; i >= 0; i-- {
		if violates(newSequence(plan.withoutTTL, slices.Delete(slices.Clone(plan.sequence), i, i+1)...)) {
			i = len(plan.sequence) // an action that was needed before may not be needed now
		}
	}

	return plan, example
}

// playSequence performs the actions, lets their effects show, and interrupts the commands that still run.
func (w *world) playSequence() {
	w.locked(func() {
		w.clockSkews = map[string]time.Duration{"alice": -4 * time.Second, "bob": 8 * time.Second}

		w.deploy(8, 8)
		register(w.pd, 8, 8)
		w.writeTopology(w.readTopology() + topologyLine(8))
	})

	for i, action := range w.plan.sequence {
		time.Sleep(actionInterval + w.perform(action))

		if w.plan.inspectsAll || i == int(hashOf(w.plan.name)%uint64(len(w.plan.sequence))) {
			w.inspect()
		}

		w.checkStatusCommands()
	}

	time.Sleep(maxDelay + 3*actionInterval)
	w.checkStatusCommands()

	var all []*process

	w.locked(func() { all = slices.Clone(w.processes) })

	for _, p := range all {
		p.interrupt()
		<-p.done
	}
}

// perform starts an action, and returns how long it takes.
func (w *world) perform(action string) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()

	if line, ok := w.plan.parseCommand(action); ok {
		w.startProcess(line, 0)
		return 0
	}

	do := worldActions[action]
	if do == nil {
		w.t.Errorf("unknown action %q", action)
		return 0
	}

	w.logf("ACTION %s", action)

	defer w.updateHeartbeats()

	return do(w)
}

// checkStatusCommands verifies what the status commands say, if a scale-in can be paused. A pause can end
// just then, so a statement is untrue only if it is repeated after ebb has had time to react.
func (w *world) checkStatusCommands() {
	mayBePaused := false

	w.locked(func() {
		mayBePaused = !w.isPDLost() && slices.ContainsFunc(w.processes, func(p *process) bool {
			return p.line.command() == "pause"
		})
	})

	if !mayBePaused {
		return
	}

	for _, args := range statusCommands {
		if _, rule, _ := w.runStatusCommand(args); rule == "" {
			continue
		}

		time.Sleep(actionInterval / 2)

		if p, rule, store := w.runStatusCommand(args); rule != "" {
			w.locked(func() { w.oracle.report(p, invariantTruth, "ebb "+p.line.command()+" "+rule, store) })
		}
	}
}

func (w *world) runStatusCommand(args string) (p *process, rule string, store storeID) {
	w.locked(func() { p = w.startProcess(step{args: args, byOther: true}, 0) })
	<-p.done
	w.locked(func() { rule, store = w.oracle.findUntruth(p) })

	return p, rule, store
}
