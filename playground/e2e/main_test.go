// Package e2e runs the ebb binary against a real PD with simulated stores. It compares ebb's output with
// PD's HTTP API, and that with the actual state of the stores.
//
// Most tests are scripts in testdata; docs/scripts.md lists their commands. They mostly wait for PD, which
// sets drained stores to Tombstone every 10 seconds and marks a store Disconnected after 20. The tests
// therefore run concurrently, each with its own playground.
package e2e

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// short is the default of -run under -short: a few scripts that do not wait for a silent store.
const short = "^TestCompat|^TestScripts$/^(compat_scalein_journey|check_loss|compat_prune_exactly|playground_usage)$"

// defaultParallel is the default of -parallel. An idle playground uses a few percent of a core.
const defaultParallel = "8"

var (
	// binaries is the directory of the programs that are tested: EBB_BIN, or one in which they
	// are built.
	binaries = os.Getenv("EBB_BIN")
	program  string // ebb

	// root is the top of the repository.
	root, _ = filepath.Abs("../..")
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the embedded PDs allocate much and retain little
	flag.Parse()

	defaults := map[string]string{"test.parallel": defaultParallel}
	if testing.Short() {
		defaults["test.run"] = short
	}

	flag.Visit(func(f *flag.Flag) { delete(defaults, f.Name) })
	for name, value := range defaults {
		must(flag.Set(name, value))
	}

	if binaries == "" {
		binaries = sure(os.MkdirTemp("", "ebb-e2e-"))
		defer os.RemoveAll(binaries)
	}

	program = build("ebb", "./cmd/ebb", root)
	m.Run()
}

var building sync.Mutex

// build compiles a program of a module into binaries, unless it is there.
func build(name, pkg, module string) (path string) {
	building.Lock()
	defer building.Unlock()

	path = filepath.Join(binaries, name)
	if _, err := os.Stat(path); err != nil {
		out, err := exec.Command("go", "build", "-C", module, "-o", path, pkg).CombinedOutput()
		want(err == nil, "build %s: %v\n%s", name, err, out)
	}

	return path
}

func TestScripts(t *testing.T) {
	t.Parallel()

	commands := map[string]func(*testscript.TestScript, bool, []string){}
	for name := range scriptCommands() {
		commands[name] = func(ts *testscript.TestScript, negated bool, args []string) {
			h := ts.Value("harness").(*harness)
			h.setenv = ts.Setenv

			err := try(func() { h.runCommand(append([]string{name}, args...)...) })
			if err != nil && !negated {
				ts.Fatalf("%v\n%s", err, h.last)
			}

			if err == nil && negated {
				ts.Fatalf("unexpected success\n%s", h.last)
			}
		}
	}

	testscript.Run(t, testscript.Params{
		Dir:  "testdata",
		Cmds: commands,
		Setup: func(env *testscript.Env) error {
			h := newHarness(env.WorkDir, env.T().Skip)
			env.Defer(h.close)
			env.Values["harness"] = h
			env.Setenv("ROOT", root)

			return nil
		},
	})
}

// runOnPlayground runs a Go test in parallel with the others, on a playground with the given flags.
func runOnPlayground(t *testing.T, flags string, test func(*harness)) {
	t.Helper()
	t.Parallel()

	h := newHarness(tempDir(t), t.Skip)
	defer keepLogs(t, h.dir)
	defer h.close()

	err := try(func() {
		h.runLine("start-playground %s", flags)
		test(h)
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, h.last)
	}
}

// keepLogs copies the logs of a failed test, including those of PD, to a new directory in EBB_LOGS or in the
// temporary directory. All embedded PDs of this process write to the log of the member that started last.
func keepLogs(t *testing.T, dir string) {
	if !t.Failed() {
		return
	}

	err := try(func() {
		parent := cmp.Or(os.Getenv("EBB_LOGS"), os.TempDir())
		must(os.MkdirAll(parent, 0o755))
		kept := sure(os.MkdirTemp(parent, "ebb-logs-")) //nolint:usetesting // the logs must outlive the test

		for _, log := range append(sure(filepath.Glob(dir+"/*.log")), sure(filepath.Glob(dir+"/pd/*.log"))...) {
			must(os.WriteFile(filepath.Join(kept, filepath.Base(log)), sure(os.ReadFile(log)), 0o644))
		}

		t.Logf("the logs are in %s", kept)
	})
	if err != nil {
		t.Errorf("keep the logs: %v", err)
	}
}

// eachSeed runs a subtest for each seed of a range such as 1-200. The environment variable overrides the
// default range.
func eachSeed(t *testing.T, variable, usual string, test func(*testing.T, uint64)) {
	t.Parallel()

	var first, last uint64
	sure(fmt.Sscanf(cmp.Or(os.Getenv(variable), usual), "%d-%d", &first, &last))

	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { test(t, seed) })
	}
}

// failure is the panic value of a failed script command, which lets callers retry the command.
type failure struct{ error }

func want(ok bool, format string, args ...any) {
	if !ok {
		panic(failure{fmt.Errorf(format, args...)})
	}
}

func must(err error) { want(err == nil, "%v", err) }

func sure[T any](value T, err error) T {
	must(err)
	return value
}

// try returns the failure of a function, nil for none.
func try(do func()) (err error) {
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case failure:
			err = cause
		default:
			panic(cause)
		}
	}()

	do()
	return nil
}

// eventually is the timeout of every wait for an expected event. Only a failing test waits this long.
const eventually = 4 * time.Minute

// await polls until ok.
func await(what string, ok func() bool) { poll(300*time.Millisecond, what, ok) }

func poll(pause time.Duration, what string, ok func() bool) {
	for deadline := time.Now().Add(eventually); !ok(); time.Sleep(pause) {
		want(time.Now().Before(deadline), "did not happen: %s", what)
	}
}

// tempDir is like t.TempDir, which would fail a test over a killed PD that still writes there.
func tempDir(t testing.TB) string {
	dir := sure(os.MkdirTemp("", "ebb-e2e-")) //nolint:usetesting // see above
	t.Cleanup(func() { os.RemoveAll(dir) })

	return dir
}
