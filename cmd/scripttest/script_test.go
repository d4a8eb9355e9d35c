package scripttest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"ebb/cmd"
	"ebb/cmd/clitest"
	"ebb/internal/cli/ui"
	"ebb/internal/testing/golden"
)

func TestMain(m *testing.M) { clitest.Main(m, runProcess) }

// runProcess is the main function of ebb in a script.
func runProcess(env *cmd.Env, args []string) int {
	verifier := newAdviceVerifier(args, os.Getenv, time.Now, nil)
	env.Streams.Tee(&verifier.Output)
	markCancellation(env)

	code := clitest.RunChecked(env, args)

	if err := verifier.verify(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return clitest.ExitViolation
	}

	return code
}

// TestScripts runs the scripts in each folder of testdata.
//
// Every command of ebb that a script prints as advice must parse, and its dry run must not be refused.
// The race detector skips the dry runs. See adviceVerifier.
func TestScripts(t *testing.T) {
	t.Parallel()

	params := newScriptParams(t)

	folders, err := os.ReadDir("testdata")
	if err != nil {
		t.Fatal(err)
	}

	for _, folder := range folders {
		if folder.Name() == localTiupFolder {
			continue
		}

		t.Run(folder.Name(), func(t *testing.T) {
			t.Parallel()

			params := params
			params.Dir = filepath.Join("testdata", folder.Name())
			testscript.Run(t, params)
		})
	}
}

// localTiupFolder has the scripts of TestLocalTiup.
const localTiupFolder = "local-tiup"

// TestLocalTiup runs the scripts in which a simulated run needs the script's TIUP_HOME and working directory. Both
// belong to the process, so these scripts run one at a time.
func TestLocalTiup(t *testing.T) {
	files, err := filepath.Glob(filepath.Join("testdata", localTiupFolder, "*.txtar"))
	if err != nil {
		t.Fatal(err)
	}

	shared := newScriptParams(t)

	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			params := shared
			params.Files = []string{file}
			params.Setup = func(env *testscript.Env) error {
				err := shared.Setup(env)
				t.Setenv("TIUP_HOME", env.Getenv("TIUP_HOME"))
				t.Chdir(env.WorkDir)

				return err
			}

			testscript.Run(t, params)
		})
	}
}

func newScriptParams(t *testing.T) testscript.Params {
	t.Helper()

	commands := scriptCommands()
	tally := &adviceTally{counts: make(map[string]int)}
	t.Cleanup(func() { t.Logf("recommended commands: %v", tally.counts) })

	return testscript.Params{
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		UpdateScripts:       golden.Update(),
		Cmds:                commands,
		Condition: func(name string) (bool, error) {
			if name != "root" {
				return false, fmt.Errorf("unknown condition %q", name)
			}

			return os.Getuid() == 0, nil
		},
		Setup: func(env *testscript.Env) error {
			if err := setUpAdviceReport(env, tally); err != nil {
				return err
			}

			return setUpScript(env, &script{commands: commands})
		},
	}
}

func scriptCommands() map[string]func(*testscript.TestScript, bool, []string) {
	commands := map[string]func(*testscript.TestScript, bool, []string){
		"pd": runPDCommand, "exitcode": runExitCode,
		"start": runStart, "await": runAwait, "signal": runSignal, "await-exit": runAwaitExit,
		"expand-env": runExpandEnv, "normalize-output": runNormalizeOutput, "normalize-json": runNormalizeJSON,
	}
	maps.Copy(commands, simulationCommands)

	return commands
}

func TestScriptCommandsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/scripts.md")
	if err != nil {
		t.Fatal(err)
	}

	names := slices.Collect(maps.Keys(scriptCommands()))

	for _, name := range slices.AppendSeq(names, maps.Keys(pdCommands)) {
		if !regexp.MustCompile("`" + name + "[ `]").Match(page) {
			t.Errorf("docs/scripts.md does not describe %s", name)
		}
	}
}

// setUpAdviceReport creates the report outside the script's directory, and fails the script at its end
// if the report has wrong advice.
func setUpAdviceReport(env *testscript.Env, tally *adviceTally) error {
	f, err := os.CreateTemp("", "ebb-advice")
	if err != nil {
		return err
	}

	if clitest.IsRaceEnabled {
		env.Setenv(adviceParseOnlyVar, "1")
	}

	env.Setenv(adviceReportVar, f.Name())
	env.Defer(func() {
		defer os.Remove(f.Name())

		report, err := os.ReadFile(f.Name())
		if err != nil {
			env.T().Fatal(err)
		}

		if wrong := tally.add(string(report)); len(wrong) > 0 {
			env.T().Fatal("wrong advice; fix it, or give a reason in the exemptions of package advicetest:\n" + strings.Join(wrong, ""))
		}
	})

	return f.Close()
}

// script is the state that the commands of one script share.
type script struct {
	simulation
	commands map[string]func(*testscript.TestScript, bool, []string)
	pd       *scriptPD
	vars     []string                // names of the environment
	job      atomic.Pointer[process] // also read by faults, which happen in PD's goroutines
}

type scriptKey struct{}

func scriptOf(ts *testscript.TestScript) *script { return ts.Value(scriptKey{}).(*script) }

// setUpScript isolates the script from the user's files and from proxies.
func setUpScript(env *testscript.Env, s *script) error {
	env.Values[scriptKey{}] = s
	for name, value := range map[string]string{
		"HOME": env.WorkDir + "/home", "XDG_STATE_HOME": env.WorkDir + "/state", "TIUP_HOME": env.WorkDir + "/tiup",
		"NO_COLOR": "", "TERM": "xterm", "TZ": "UTC",
		"GORACE":     clitest.RaceOptions,
		"HTTP_PROXY": "", "HTTPS_PROXY": "", "PD": "", "PD1": "", "PD2": "", "PD3": "", "PORT1": "", "PORT2": "",
		"PORT3": "",
	} {
		env.Setenv(name, value)
	}

	for _, pair := range env.Vars {
		name, _, _ := strings.Cut(pair, "=")
		s.vars = append(s.vars, name)
	}

	env.Defer(func() {
		if j := s.job.Load(); j != nil {
			j.cmd.Process.Kill()
		}

		if s.pd == nil {
			return
		}

		s.pd.Close()

		if len(s.planned) > 0 {
			env.T().Fatal(fmt.Sprint("never happened: ", s.planned))
		}

		if problems := append(s.pd.Violations(), s.pd.UnusedFaults()...); len(problems) > 0 {
			env.T().Fatal("pd: " + strings.Join(problems, "\npd: "))
		}
	})

	return nil
}

func runExitCode(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exitcode N command...")
	}

	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	err = ts.Exec(args[1], args[2:]...)
	checkCode(ts, args[1:], want, err)
}

func checkCode(ts *testscript.TestScript, command []string, want int, err error) {
	got := 0
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit):
		got = exit.ExitCode()
	case err != nil:
		ts.Fatalf("%v: %v", command, err)
	}

	if got != want {
		ts.Fatalf("%v: exit code %d, want %d", command, got, want)
	}
}

// process is a command that runs in the background.
type process struct {
	args     []string
	cmd      *exec.Cmd
	out, err ui.Buffer
	done     chan error
	// cancelMarker is the file that the command creates once it has handled an interrupt.
	cancelMarker string
}

func runStart(ts *testscript.TestScript, neg bool, args []string) {
	s := scriptOf(ts)
	if neg || len(args) == 0 || s.job.Load() != nil {
		ts.Fatalf("usage: start command..., one at a time")
	}

	path, err := exec.LookPath(args[0]) // the test process has the same PATH
	ts.Check(err)
	j := &process{args: args, cmd: exec.Command(path, args[1:]...), done: make(chan error, 1)}
	j.cmd.Dir, j.cmd.Stdout, j.cmd.Stderr = ts.MkAbs("."), &j.out, &j.err
	for _, name := range s.vars {
		j.cmd.Env = append(j.cmd.Env, name+"="+ts.Getenv(name))
	}

	j.cancelMarker = ts.MkAbs(".cancelled")
	j.cmd.Env = append(j.cmd.Env, cancelMarkerVar+"="+j.cancelMarker)

	ts.Check(os.RemoveAll(j.cancelMarker)) // of the previous command
	ts.Check(j.cmd.Start())
	go func() { j.done <- j.cmd.Wait() }()
	s.job.Store(j)
}

// waitTimeout is the timeout of every wait for an expected event.
const waitTimeout = time.Minute

// eventually polls until the condition holds.
func eventually(ts *testscript.TestScript, what string, holds func() bool) {
	for deadline := time.Now().Add(waitTimeout); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			if j := scriptOf(ts).job.Load(); j != nil {
				ts.Logf("[stdout]\n%s[stderr]\n%s", j.out.String(), j.err.String())
			}

			ts.Fatalf("waited %v in vain for %s", waitTimeout, what)
		}
	}
}

func runAwait(ts *testscript.TestScript, neg bool, args []string) {
	j := scriptOf(ts).job.Load()
	if neg || len(args) != 2 || args[0] != "stdout" && args[0] != "stderr" || j == nil {
		ts.Fatalf("usage: await stdout|stderr REGEXP, after start")
	}

	re, err := regexp.Compile(`(?m)` + args[1])
	ts.Check(err)
	output := map[string]*ui.Buffer{"stdout": &j.out, "stderr": &j.err}[args[0]]
	eventually(ts, fmt.Sprintf("%q on %s", args[1], args[0]), func() bool { return re.MatchString(output.String()) })
}

func runSignal(ts *testscript.TestScript, neg bool, args []string) {
	signals := map[string]syscall.Signal{"INT": syscall.SIGINT, "TERM": syscall.SIGTERM}
	j := scriptOf(ts).job.Load()
	if neg || len(args) != 1 || signals[args[0]] == 0 || j == nil {
		ts.Fatalf("usage: signal INT|TERM, after start")
	}

	ts.Check(j.cmd.Process.Signal(signals[args[0]]))
}

func runAwaitExit(ts *testscript.TestScript, neg bool, args []string) {
	s := scriptOf(ts)
	j := s.job.Load()
	if neg || len(args) != 1 || j == nil {
		ts.Fatalf("usage: await-exit N, after start")
	}

	want, err := strconv.Atoi(args[0])
	ts.Check(err)

	select {
	case err = <-j.done:
	case <-time.After(waitTimeout):
		j.cmd.Process.Kill()
		ts.Fatalf("%v did not finish; stderr: %s", j.args, j.err.String())
	}

	s.job.Store(nil)
	fmt.Fprint(ts.Stdout(), j.out.String())
	fmt.Fprint(ts.Stderr(), j.err.String())
	ts.Logf("[stdout]\n%s[stderr]\n%s", j.out.String(), j.err.String())
	checkCode(ts, j.args, want, err)
}

func runExpandEnv(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: expand-env file...")
	}

	for _, name := range args {
		text := os.Expand(ts.ReadFile(name), ts.Getenv)
		ts.Check(os.WriteFile(ts.MkAbs(name), []byte(text), 0o644))
	}
}

// volatile lists output that varies between runs, with its replacement.
var volatile = []struct {
	re *regexp.Regexp
	by string
}{
	{regexp.MustCompile(`\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)`), "TIME"},
	{regexp.MustCompile(`\b\d\d:\d\d:\d\dZ?\b`), "CLOCK"},
	{regexp.MustCompile(`\d{8}T\d{6}[0-9.]*Z?`), "STAMP"},
	{regexp.MustCompile(`heartbeat \d+s ago`), "heartbeat Ns ago"},
	{regexp.MustCompile(`no heartbeat for [0-9hms]+`), "no heartbeat for SOME TIME"},
	{regexp.MustCompile(`"heartbeat_age_ns": ?[0-9.]+`), `"heartbeat_age_ns": 0`},
	{regexp.MustCompile(`127\.0\.0\.1:\d+->127\.0\.0\.1:\d+`), "CONNECTION"},
	{regexp.MustCompile(`go1\.\d+(\.\d+)?[-\w]*`), "GOVERSION"},
}

func runNormalizeOutput(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 0 {
		ts.Fatalf("usage: normalize-output")
	}

	out, err := normalize(ts, ts.ReadFile("stdout")), normalize(ts, ts.ReadFile("stderr"))
	fmt.Fprint(ts.Stdout(), out)
	fmt.Fprint(ts.Stderr(), err)
}

// logPath matches the name of the log file in text and in JSON. log.txtar tests both.
var logPath = regexp.MustCompile(`(?m)^log: .*\n|,\s*"log": ?"[^"]*"`)

func normalize(ts *testscript.TestScript, text string) string {
	text = logPath.ReplaceAllString(text, "")
	for _, v := range volatile {
		text = v.re.ReplaceAllString(text, v.by)
	}

	text = strings.ReplaceAll(text, ts.Getenv("WORK"), "$WORK")
	for i := range 3 {
		if port := ts.Getenv(fmt.Sprintf("PORT%d", i+1)); port != "" {
			text = strings.ReplaceAll(text, "127.0.0.1:"+port, fmt.Sprintf("pd-%d", i+1))
			text = strings.ReplaceAll(text, port, fmt.Sprintf("PORT%d", i+1))
		}
	}

	return text
}

func runNormalizeJSON(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 0 {
		ts.Fatalf("usage: normalize-json")
	}

	out, err := indentJSON(ts, ts.ReadFile("stdout")), indentJSON(ts, ts.ReadFile("stderr"))
	fmt.Fprint(ts.Stdout(), normalize(ts, out))
	fmt.Fprint(ts.Stderr(), normalize(ts, err))
}

// indentJSON indents each line of text, which must be JSON.
func indentJSON(ts *testscript.TestScript, text string) string {
	var b bytes.Buffer
	for line := range strings.Lines(text) {
		if err := json.Indent(&b, []byte(strings.TrimSpace(line)), "", "  "); err != nil {
			ts.Fatalf("no JSON: %v: %s", err, line)
		}

		b.WriteByte('\n')
	}

	return b.String()
}

// words consumes the arguments of a script command in order.
type words struct{ left []string }

func (w *words) empty() bool { return len(w.left) == 0 }

func (w *words) next() string {
	if len(w.left) == 0 {
		panic(scriptError("a word is missing at the end"))
	}

	word := w.left[0]
	w.left = w.left[1:]

	return word
}

// take consumes the next word if it is the given one.
func (w *words) take(word string) bool {
	if len(w.left) > 0 && w.left[0] == word {
		w.left = w.left[1:]
		return true
	}

	return false
}

func (w *words) rest() []string {
	rest := slices.Clone(w.left)
	w.left = nil
	return rest
}

func (w *words) uint() uint64 {
	word := w.next()
	n, err := strconv.ParseUint(word, 10, 64)
	if err != nil {
		panic(scriptError("want a number, got " + word))
	}

	return n
}

func (w *words) int() int { return int(w.uint()) }

func (w *words) duration() time.Duration {
	word := w.next()
	d, err := time.ParseDuration(word)
	if err != nil {
		panic(scriptError("want a duration, got " + word))
	}

	return d
}

// scriptError is a mistake in a script. Script commands panic with it, which spares them error handling.
type scriptError string
