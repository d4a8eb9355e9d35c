// Package advicetest verifies the commands that ebb recommends: each must parse, and pass its dry run in the state
// in which it was printed.
package advicetest

import (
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

// A Result is the outcome of one recommendation. Detail is one line that names the command and the advice.
type Result struct {
	Outcome Outcome
	Detail  string
}

// exemptions lists the advice that may be refused in the current state. A pattern matches the line,
// in which COMMAND stands for the command.
var exemptions = []struct {
	pattern *regexp.Regexp
	reason  string
}{
	{regexp.MustCompile(`\b([Tt]hen|later|once Tombstone)\b[^.;]*COMMAND`), "it follows another step"},
	{regexp.MustCompile(`[Ii]f (it|the host) comes back: COMMAND`), "it is for the time when the host is reachable again"},
	{regexp.MustCompile(`if the host proves the ownership: COMMAND`), "ebb seeks no proof for a directory that it may not delete"},
	{regexp.MustCompile(`when they are back, run: COMMAND`), "it is for the time when PD knows all Regions again"},
	{regexp.MustCompile(`^hint: to resume: COMMAND`), "it repeats a command after its failure has been fixed"},
	{regexp.MustCompile(`(^Undo: |"undo": ?")COMMAND`), "it is for the time after the change"},
	{regexp.MustCompile(`^ {14}COMMAND$`), "a plan offers it until the store is Tombstone, which the same run awaits"},
	{regexp.MustCompile(`if all PDs have lost their data: COMMAND`), "its condition does not hold"},
	{regexp.MustCompile(`if ebb is killed, .*COMMAND`), "it is for the time after a crash"},
	{regexp.MustCompile(`^hint: (did you mean|.*to (speed up a|cancel the|stop the) \S+, use) `), "it corrects a usage error"},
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
	Now             func() time.Time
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
	// ExemptsOverrides excuses a refused command that overrides a protection. ebb prints the override before it has
	// run the checks of the store and its host, and those still apply.
	ExemptsOverrides bool
	// Output receives what the run prints.
	Output ui.Buffer

	mu     sync.Mutex
	offset int // of the output that is not verified yet
	seen   map[string]bool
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

	if v.seen == nil {
		root := cmd.NewCommandTree()
		v.seen = make(map[string]bool)
		v.checker = commandtest.New(root, "ebb")
		v.checker.Clusters = slices.Concat(v.Clusters, v.Args[1:])
		v.command, _, _ = root.Find(v.Args)
	}

	for _, line := range splitOutput(output) {
		if err := v.checker.Check(line, v.command); err != nil && !quotesInput.MatchString(line) {
			results = append(results, Result{Wrong, fmt.Sprintf("ebb %s prints %q", shellword.Join(v.Args...), err)})
		}
	}

	for _, r := range FindRecommendations(v.checker, output) {
		command := shellword.Join(r.Args...)
		if v.seen[command] || r.Err != nil {
			continue
		}

		outcome, detail := v.evaluate(r)
		v.seen[command] = outcome != Exempt // another line can recommend it without a condition

		results = append(results, Result{outcome, fmt.Sprintf("ebb %s recommends ebb %s in %q: %q",
			shellword.Join(v.Args...), command, r.Before+"COMMAND"+r.After, detail)})
	}

	return results
}

func (v *Verifier) evaluate(r commandtest.Mention) (_ Outcome, detail string) {
	hasPlaceholder := slices.ContainsFunc(r.Args, func(arg string) bool {
		return !strings.HasPrefix(arg, "/") && placeholder.MatchString(arg)
	})

	if r.LacksValue {
		return Wrong, "a flag has no value"
	}

	namesCluster := slices.Contains(r.Flags, "pd") || slices.Contains(r.Flags, "topology") || len(r.Operands) > 0
	if r.Command.Flag("dry-run") == nil || hasPlaceholder || !namesCluster || v.World == nil {
		return Parsed, ""
	}

	if slices.Contains(r.Flags, "dry-run") {
		return Exempt, "it is recommended for what it shows, which can be a refusal"
	}

	if v.ExemptsOverrides && slices.Contains(r.Flags, "override") {
		return Exempt, "the test expects a check to refuse it"
	}

	for _, e := range exemptions {
		if e.pattern.MatchString(r.Before + "COMMAND" + r.After) {
			return Exempt, e.reason
		}
	}

	return v.World.dryRun(r.Args)
}

// dryRun runs a command with --dry-run, on a copy of the local state and with a clock of its own.
func (w *World) dryRun(args []string) (_ Outcome, detail string) {
	stateHome, err := os.MkdirTemp("", "ebb-advice")
	if err != nil {
		return Wrong, err.Error()
	}
	defer func() { _ = os.RemoveAll(stateHome) }() // a leftover changes no result

	err = os.CopyFS(stateHome, os.DirFS(w.StateHome))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Unknown, err.Error()
	}

	streams := ui.NewTestStreams("")
	streams.Setenv("HOME", w.Home)
	streams.Setenv("XDG_STATE_HOME", stateHome)

	hosts := &observedHosts{world: w}
	code := cmd.Run(context.Background(), w.newEnv(streams.Streams, hosts), append(slices.Clone(args), "--dry-run"))
	detail = fmt.Sprintf("exit code %d\n%s%s", code, streams.OutBuf, streams.ErrBuf)

	switch {
	case code == cmd.ExitDone:
		return Accepted, ""
	case code == cmd.ExitUnreachable, code != cmd.ExitUsage && hosts.missed.Load():
		return Unknown, detail
	}

	return Wrong, detail
}

func (w *World) newEnv(streams *ui.Streams, hosts session.Dialer) *cmd.Env {
	observer := &pdtest.Observer{Transport: w.PD}

	env := cmd.NewEnv(streams)
	env.DetachAfter = 0
	env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer { return hosts }
	env.Now = func() time.Time { return w.Now().Add(observer.Lead()) }
	env.Dial = w.Dial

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
