// Package advicetest verifies the commands that ebb recommends: each must parse, and pass its dry run in the state
// in which it was printed.
package advicetest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/host"
	"ebb/internal/session"
	"ebb/internal/testing/commandtest"
	"ebb/internal/text/shellword"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
)

// An Outcome classifies a recommended command.
type Outcome string

// The outcomes.
const (
	Parsed   Outcome = "parsed"   // it has no dry run, has a placeholder, or names no cluster
	Accepted Outcome = "accepted" // its dry run has succeeded
	Exempt   Outcome = "exempt"   // it parses, and exemptions has a reason not to run it
	Unknown  Outcome = "unknown"  // its dry run needs a PD or a host that does not respond
	Wrong    Outcome = "wrong"
)

// A Result is the outcome of one recommendation.
type Result struct {
	Outcome Outcome
	// Line is the text that recommends the command, up to its name. Reason is why it is Exempt.
	Line, Reason string
	// Detail is one line that names the command and the advice.
	Detail string
}

// quotesInput matches the lines that repeat a wrong command line, the flags with which a job was approved, or
// the error of a past command in ebb audit.
var quotesInput = regexp.MustCompile(`unknown (flag|shorthand|speed|risk)|no check reports that risk|invalid argument|chose --|` +
	`^  Options +--|\S@\S+  +--`)

var placeholder = regexp.MustCompile(`\b[A-Z]{2,}\b`)

// wrappedHint matches a hint whose command has its own line on a terminal.
var wrappedHint = regexp.MustCompile(`((?:hint|  or):.*:)\n +(ebb )`)

// splitOutput returns the lines of text, and a line for each string in JSON.
func splitOutput(output string) []string {
	output = wrappedHint.ReplaceAllString(output, "$1 $2")
	return strings.Split(strings.NewReplacer(`\n`, "\n", `","`, "\"\n\"").Replace(output), "\n")
}

// FindRecommendations returns the commands in the output, except for mere names.
func FindRecommendations(checker *commandtest.Checker, output string) (found []commandtest.Mention) {
	for _, line := range splitOutput(output) {
		found = append(found, checker.Find(line)...)
	}

	return slices.DeleteFunc(found, func(m commandtest.Mention) bool { return m.IsName() })
}

// ErrNoSuchHost is returned by [World.LogIn] for a host that the test does not simulate.
var ErrNoSuchHost = errors.New("the test has no such host")

// A World is the state of a test, in which dry runs leave no trace.
type World struct {
	// Home and StateHome are the values of HOME and XDG_STATE_HOME. A dry run gets a copy of StateHome.
	Home, StateHome string
	// TempDir receives that copy. If it is "", that is the default directory for temporary files.
	TempDir string
	// Cluster is the value of EBB_CLUSTER.
	Cluster string
	Now     func() time.Time
	// Actor is the operator, as user@host. If it is "", it is the user of the test.
	Actor string
	// RejectsWrites is set if PD changes nothing, not even ebb's keys. ebb watch and ebb check are then tried, too.
	RejectsWrites bool
	// PD sends requests to a PD of package pdtest.
	PD   http.RoundTripper
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// LogIn connects to a host without triggering the events of the test.
	LogIn func(address string) (host.Runner, error)
}

// A Verifier verifies the commands that one run of ebb recommends. It is safe for concurrent use.
type Verifier struct {
	// Args is the command line of the run.
	Args []string
	// Clusters are the names of the clusters that tiup has.
	Clusters []string
	// World is where the dry runs take place. If it is nil, the commands are only parsed.
	World *World
	// WasInterrupted is set if the run has ended because of Ctrl-C or its timeout, and nothing has failed.
	WasInterrupted bool
	// Output receives what the run prints.
	Output ui.Buffer
	// Tried has the commands that need no further trial. If it is nil, the verifier creates it.
	Tried map[string]bool

	mu     sync.Mutex
	offset int // of the output that is not verified yet
	// checker and command, which is the one that runs, are set at the first use.
	checker *commandtest.Checker
	command *cobra.Command
}

// Verify verifies the commands in the output that it has not seen yet.
func (v *Verifier) Verify() (results []Result) {
	v.mu.Lock()
	defer v.mu.Unlock()

	output := v.Output.String()[v.offset:]
	v.offset += len(output)

	// TestMentions verifies the commands in the help, which are for no particular cluster.
	isHelp := len(v.Args) == 0 || slices.ContainsFunc(v.Args, func(arg string) bool {
		return arg == "help" || arg == "--help" || arg == "-h"
	})
	if isHelp || !strings.Contains(output, "ebb ") && !strings.Contains(output, " -") {
		return nil
	}

	if v.Tried == nil {
		v.Tried = make(map[string]bool)
	}

	if v.checker == nil {
		root := cmd.NewCommandTree()
		v.checker = commandtest.New(root, "ebb")
		v.checker.Clusters = slices.Concat(v.Clusters, v.Args[1:])
		v.command, _, _ = root.Find(v.Args)
	}

	for _, line := range splitOutput(output) {
		if err := v.checker.Check(line, v.command); err != nil && !quotesInput.MatchString(line) {
			results = append(results, Result{Outcome: Wrong, Detail: fmt.Sprintf("ebb %s prints %q", shellword.Join(v.Args...), err)})
		}
	}

	for _, r := range FindRecommendations(v.checker, output) {
		command := shellword.Join(r.Args...)
		if v.Tried[command] || r.Err != nil {
			continue
		}

		outcome, detail := v.evaluate(r)
		v.Tried[command] = outcome != Exempt // another line can recommend it without a condition

		result := Result{Outcome: outcome, Line: r.Before + r.Command.CommandPath()}
		result.Detail = fmt.Sprintf("ebb %s recommends ebb %s in %q: %q", shellword.Join(v.Args...), command, r.Before+"COMMAND"+r.After, detail)

		if outcome == Exempt {
			result.Reason = detail
		}

		results = append(results, result)
	}

	return append(results, v.verifyOfferedRisks(output)...)
}

// offeredRisk matches the offer of a flag without its command.
var offeredRisk = regexp.MustCompile(`continue anyway with (--accept-risk=\S+)`)

// verifyOfferedRisks tries the command that has printed the output again, with all flags that it offers.
func (v *Verifier) verifyOfferedRisks(output string) []Result {
	var flags []string
	for _, match := range offeredRisk.FindAllStringSubmatch(output, -1) {
		flags = append(flags, match[1])
	}

	if flags == nil || v.World == nil || v.command == nil || v.command.Flag("dry-run") == nil {
		return nil
	}

	outcome, detail := v.World.try(slices.Concat(v.Args, flags, []string{"--dry-run"}), cmd.ExitDone)
	result := Result{Outcome: outcome, Line: "continue anyway with "}

	if reason := v.findExemption(result.Line+"COMMAND", detail); outcome == Wrong && reason != "" {
		result.Outcome, result.Reason = Exempt, reason
	}

	result.Detail = fmt.Sprintf("ebb %s offers %s: %q", shellword.Join(v.Args...), flags, detail)

	return []Result{result}
}

// evaluate returns the outcome of a recommendation. detail is the reason if it is Exempt, and otherwise what has failed.
func (v *Verifier) evaluate(r commandtest.Mention) (_ Outcome, detail string) {
	hasPlaceholder := slices.ContainsFunc(r.Args, func(arg string) bool {
		return !strings.HasPrefix(arg, "/") && placeholder.MatchString(arg)
	})

	if r.LacksValue {
		return Wrong, "a flag has no value"
	}

	namesCluster := slices.Contains(r.Flags, "pd") || slices.Contains(r.Flags, "topology") || len(r.Operands) > 0
	if hasPlaceholder || !namesCluster || v.World == nil {
		return Parsed, ""
	}

	flags, exitCodes := v.World.planTrial(r.Command)
	if exitCodes == nil {
		return Parsed, ""
	}

	line := r.Before + "COMMAND" + r.After
	if reason := v.findExemption(line, ""); reason != "" {
		return Exempt, reason
	}

	outcome, detail := v.World.try(slices.Concat(r.Args, flags), exitCodes...)
	if reason := v.findExemption(line, detail); outcome == Wrong && reason != "" {
		return Exempt, reason
	}

	return outcome, detail
}

// planTrial returns the flags with which a command changes nothing, and the exit codes that show that it works. It
// returns no exit codes for a command that cannot be tried.
func (w *World) planTrial(c *cobra.Command) (flags []string, exitCodes []cmd.ExitCode) {
	switch {
	case c.Flag("dry-run") != nil:
		return []string{"--dry-run"}, []cmd.ExitCode{cmd.ExitDone}
	case w.RejectsWrites && c.Name() == "watch":
		return []string{"--timeout=1ms"}, []cmd.ExitCode{cmd.ExitDone, cmd.ExitInProgress}
	case w.RejectsWrites && c.Name() == "check": // every verdict answers the question
		return nil, []cmd.ExitCode{cmd.ExitDone, cmd.ExitRefused, cmd.ExitInconclusive}
	}

	return nil, nil
}

// try runs a command, which must end with one of the exit codes. detail is its output, as text.
func (w *World) try(args []string, exitCodes ...cmd.ExitCode) (_ Outcome, detail string) {
	if i := slices.Index(args, "-o"); i >= 0 && !slices.Contains(args, "--jq") {
		args = slices.Delete(args, i, i+2)
	}

	run, err := w.Run(args...)
	if err != nil {
		return Unknown, err.Error()
	}

	detail = fmt.Sprintf("exit code %d\n%s%s", run.ExitCode, run.Stdout, run.Stderr)

	switch {
	case slices.Contains(exitCodes, run.ExitCode):
		return Accepted, ""
	case run.ExitCode == cmd.ExitUnreachable, run.ExitCode != cmd.ExitUsage && run.hasMissedHost:
		return Unknown, detail
	}

	return Wrong, detail
}

// A Run is a command that has ended.
type Run struct {
	ExitCode       cmd.ExitCode
	Stdout, Stderr string

	// hasMissedHost is set if the command needed a host that the test does not simulate.
	hasMissedHost bool
}

// Run runs a command that changes nothing, on a copy of the local state and with a clock of its own. It returns an
// error if it cannot make that copy.
func (w *World) Run(args ...string) (Run, error) {
	stateHome, err := os.MkdirTemp(w.TempDir, "ebb-advice")
	if err != nil {
		return Run{}, err
	}
	defer func() { _ = os.RemoveAll(stateHome) }() // a leftover changes no result

	err = os.CopyFS(stateHome, withoutLogs{os.DirFS(w.StateHome)})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Run{}, err
	}

	streams := ui.NewTestStreams("")
	streams.Setenv("HOME", w.Home)
	streams.Setenv("EBB_CLUSTER", w.Cluster)
	streams.Setenv("XDG_STATE_HOME", stateHome)

	hosts := &observedHosts{world: w}
	code := cmd.Run(context.Background(), w.newEnv(streams.Streams, hosts), args)

	return Run{code, streams.OutBuf.String(), streams.ErrBuf.String(), hosts.missed.Load()}, nil
}

// withoutLogs hides the logs of a state directory, which no command reads.
type withoutLogs struct{ fs.FS }

func (f withoutLogs) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := fs.ReadDir(f.FS, name)
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return e.Name() == "logs" }), err
}

func (w *World) newEnv(streams *ui.Streams, hosts session.Dialer) *cmd.Env {
	observer := &pdtest.Observer{Transport: w.PD}

	env := cmd.NewEnv(streams)
	env.DetachAfter = 0
	env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer { return hosts }
	env.Now = func() time.Time { return w.Now().Add(observer.Lead()) }
	env.Dial = w.Dial
	env.Actor = cmp.Or(w.Actor, env.Actor)

	env.Sleep = func(ctx context.Context, d time.Duration) error {
		observer.Advance(d)
		return ctx.Err()
	}

	env.NewPD = func(config pdclient.Config) (*pdclient.Client, error) {
		config.Transport = observer
		config.Sleep = func(context.Context, time.Duration) error { return context.DeadlineExceeded } // no retries

		return pdclient.New(config)
	}

	return env
}

// observedHosts connects to the hosts of a world.
type observedHosts struct {
	world *World
	// missed is set if a host was needed that the test does not simulate.
	missed atomic.Bool
}

func (o *observedHosts) Close() {}

func (o *observedHosts) Host(_ context.Context, address string, _ bool) (host.Runner, error) {
	runner, err := o.world.LogIn(address)
	if errors.Is(err, ErrNoSuchHost) {
		o.missed.Store(true)
		return nil, fmt.Errorf("%w: %s: no answer in time", sshexec.ErrUnreachable, address)
	}

	return runner, err
}
