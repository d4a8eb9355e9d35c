package scripttest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/kballard/go-shellquote"
	"github.com/spf13/cobra"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/host"
	"ebb/internal/session"
	"ebb/internal/testing/commandtest"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
)

// adviceReportVar names the file to which each run of ebb in a script appends one line for each command
// that it has recommended: the outcome, a tab and the details.
const adviceReportVar = "EBB_TEST_ADVICE_REPORT"

// adviceParseOnlyVar is set under the race detector, which skips the dry runs.
const adviceParseOnlyVar = "EBB_TEST_ADVICE_PARSE_ONLY"

// The outcomes of verifying a recommended command.
const (
	adviceParsed   = "parsed"   // it has no dry run, has a placeholder, or names no cluster
	adviceAccepted = "accepted" // its dry run has succeeded
	adviceExempt   = "exempt"   // it parses, and adviceExemptions has a reason not to run it
	adviceUnknown  = "unknown"  // its dry run needs a PD or a host that does not respond
	adviceWrong    = "wrong"
)

// adviceExemptions lists the advice that may be refused in the current state. A pattern matches the line,
// in which COMMAND stands for the command.
var adviceExemptions = []struct {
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

// findRecommendations returns the commands in the output, except for mere names.
func findRecommendations(checker *commandtest.Checker, output string) (found []commandtest.Mention) {
	for _, line := range splitOutput(output) {
		found = append(found, checker.Find(line)...)
	}

	return slices.DeleteFunc(found, func(m commandtest.Mention) bool { return m.IsName() })
}

// adviceVerifier verifies the commands that one run of ebb recommends, without disturbing the script.
type adviceVerifier struct {
	// args is the command line of the run, and getenv its environment.
	args   []string
	getenv func(string) string
	now    func() time.Time
	// script provides the hosts. It is nil in a child process, where no host is reachable.
	script *script
	// output receives what the run prints.
	output ui.Buffer

	mu     sync.Mutex
	offset int // of the output that is not verified yet
	seen   map[string]bool
	// checker and command, which is the one that runs, are set at the first use.
	checker *commandtest.Checker
	command *cobra.Command
}

// verify verifies the commands in the output that it has not seen yet, and appends the outcomes to the report.
func (v *adviceVerifier) verify() error {
	v.mu.Lock()
	defer v.mu.Unlock()

	output := v.output.String()[v.offset:]
	v.offset += len(output)

	// TestMentions verifies the commands in the help, which are for no particular cluster.
	isHelp := len(v.args) == 0 || slices.ContainsFunc(v.args, func(arg string) bool {
		return arg == "help" || arg == "--help" || arg == "-h"
	})
	if isHelp || !strings.Contains(output, "ebb ") && !strings.Contains(output, " -") {
		return nil
	}

	if v.seen == nil {
		root := cmd.NewCommandTree()
		v.seen = make(map[string]bool)
		v.checker = commandtest.New(root, "ebb")
		v.checker.Clusters = append(v.clusterNames(), v.args[1:]...)
		v.command, _, _ = root.Find(v.args)
	}

	var report strings.Builder

	for _, line := range splitOutput(output) {
		if err := v.checker.Check(line, v.command); err != nil && !quotesInput.MatchString(line) {
			fmt.Fprintf(&report, "%s\tebb %s prints %q\n", adviceWrong, shellquote.Join(v.args...), err)
		}
	}

	for _, r := range findRecommendations(v.checker, output) {
		command := shellquote.Join(r.Args...)
		if v.seen[command] || r.Err != nil {
			continue
		}

		outcome, detail := v.evaluate(r)
		v.seen[command] = outcome != adviceExempt // another line can recommend it without a condition
		fmt.Fprintf(&report, "%s\tebb %s recommends ebb %s in %q: %q\n",
			outcome, shellquote.Join(v.args...), command, r.Before+"COMMAND"+r.After, detail)
	}

	f, err := os.OpenFile(v.getenv(adviceReportVar), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}

	_, err = f.WriteString(report.String())

	return errors.Join(err, f.Close())
}

func (v *adviceVerifier) clusterNames() (names []string) {
	entries, _ := os.ReadDir(v.getenv("TIUP_HOME") + "/storage/cluster/clusters") // most scripts have none
	for _, e := range entries {
		names = append(names, e.Name())
	}

	return names
}

func (v *adviceVerifier) evaluate(r commandtest.Mention) (outcome, detail string) {
	hasPlaceholder := slices.ContainsFunc(r.Args, func(arg string) bool {
		return !strings.HasPrefix(arg, "/") && placeholder.MatchString(arg)
	})

	if r.LacksValue {
		return adviceWrong, "a flag has no value"
	}

	namesCluster := slices.Contains(r.Flags, "pd") || slices.Contains(r.Flags, "topology") || len(r.Operands) > 0
	if r.Command.Flag("dry-run") == nil || hasPlaceholder || !namesCluster || v.getenv(adviceParseOnlyVar) != "" {
		return adviceParsed, ""
	}

	if slices.Contains(r.Flags, "dry-run") {
		return adviceExempt, "it is recommended for what it shows, which can be a refusal"
	}

	for _, e := range adviceExemptions {
		if e.pattern.MatchString(r.Before + "COMMAND" + r.After) {
			return adviceExempt, e.reason
		}
	}

	return v.dryRun(r.Args)
}

// dryRun runs a command with --dry-run, on a copy of the local state and with a clock of its own.
func (v *adviceVerifier) dryRun(args []string) (outcome, detail string) {
	stateHome, err := os.MkdirTemp("", "ebb-advice")
	if err != nil {
		return adviceWrong, err.Error()
	}
	defer os.RemoveAll(stateHome)

	err = os.CopyFS(stateHome, os.DirFS(v.getenv("XDG_STATE_HOME")))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return adviceUnknown, err.Error()
	}

	streams := ui.NewTestStreams("")
	streams.Setenv("HOME", v.getenv("HOME"))
	streams.Setenv("XDG_STATE_HOME", stateHome)

	transport := &http.Transport{DialContext: dialLoopback}
	defer transport.CloseIdleConnections()

	hosts := &observedHosts{script: v.script}
	env := v.newEnv(streams.Streams, &pdtest.Observer{Transport: transport}, hosts)
	code := cmd.Run(context.Background(), env, append(slices.Clone(args), "--dry-run"))
	detail = fmt.Sprintf("exit code %d\n%s%s", code, streams.OutBuf, streams.ErrBuf)

	switch {
	case code == cmd.ExitDone:
		return adviceAccepted, ""
	case code == cmd.ExitUnreachable, code != cmd.ExitUsage && hosts.missed.Load():
		return adviceUnknown, detail
	}

	return adviceWrong, detail
}

func (v *adviceVerifier) newEnv(streams *ui.Streams, observer *pdtest.Observer, hosts session.Dialer) *cmd.Env {
	env := cmd.NewEnv(streams)
	env.DetachAfter = 0
	env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer { return hosts }
	env.Now = func() time.Time { return v.now().Add(observer.Lead()) }
	env.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }

	if v.script != nil {
		env.Dial = v.script.dial
	}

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

func dialLoopback(ctx context.Context, network, address string) (net.Conn, error) {
	if !strings.HasPrefix(address, "127.") && !strings.HasPrefix(address, "localhost:") {
		return nil, syscall.ECONNREFUSED
	}

	return new(net.Dialer).DialContext(ctx, network, address)
}

// observedHosts connects to the hosts of a script without triggering the events of a login.
type observedHosts struct {
	script *script
	// missed is set if a host was needed that the script does not simulate.
	missed atomic.Bool
}

func (o *observedHosts) Close() {}

func (o *observedHosts) Host(_ context.Context, address string, _ bool) (host.Runner, error) {
	name, _, _ := strings.Cut(address, ":")

	if o.script == nil || o.script.hosts[name] == nil {
		o.missed.Store(true)
	} else if h := o.script.hosts[name]; !h.down {
		return o.script.machine(h), nil
	}

	return nil, fmt.Errorf("%w: %s: no answer in time", sshexec.ErrUnreachable, address)
}

// adviceTally counts the outcomes of all scripts.
type adviceTally struct {
	mu     sync.Mutex
	counts map[string]int
}

// add counts the outcomes in the report of a script, and returns the details of the wrong advice.
func (t *adviceTally) add(report string) (wrong []string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for line := range strings.Lines(report) {
		outcome, detail, _ := strings.Cut(line, "\t")
		t.counts[outcome]++

		if outcome == adviceWrong {
			wrong = append(wrong, strings.ReplaceAll(detail, `\n`, "\n\t"))
		}
	}

	return wrong
}

func TestAdviceVerifier(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3, 4)
	pd.AddRegions(3, 1, 2, 3)
	pd.Inject(pdtest.Fault{On: "GET /stores", Status: 500})

	for line, want := range map[string]string{
		"ebb tries again, and ebb diagnose names the cause": "",
		"hint: ebb scale-in -u PD -N 4; then wait":          adviceAccepted,
		`{"remediation":"ebb scale-in -u PD -N 3,4"}`:       adviceWrong,
		"add a store, then: ebb scale-in -u PD -N 3,4":      adviceExempt,
		"add a store, then: ebb scale-in -u PD --nodes 4":   adviceWrong,
		"hint: add --keep-data":                             adviceWrong,
		"ebb scale-out -u PD":                               adviceWrong,
		"ebb diagnose -u PD --region 7 says why":            adviceParsed,
		"did you mean ebb region --store ID?":               adviceParsed,
	} {
		dir := t.TempDir()
		vars := map[string]string{"HOME": dir, "XDG_STATE_HOME": dir, adviceReportVar: filepath.Join(dir, "report")}

		if err := os.WriteFile(vars[adviceReportVar], nil, 0o600); err != nil {
			t.Fatal(err)
		}

		v := &adviceVerifier{args: []string{"diagnose"}, getenv: func(name string) string { return vars[name] }, now: time.Now}
		fmt.Fprintln(&v.output, strings.ReplaceAll(line, "PD", pd.URLs()[0]))

		if err := v.verify(); err != nil {
			t.Fatal(err)
		}

		report, err := os.ReadFile(vars[adviceReportVar])
		if got, _, _ := strings.Cut(string(report), "\t"); got != want || err != nil {
			t.Errorf("%s: got %q, %v, want %q", line, report, err, want)
		}
	}

	if len(pd.Calls()) > 0 || len(pd.UnusedFaults()) != 1 {
		t.Errorf("the dry runs have disturbed PD: calls %v, unused faults %v", pd.Calls(), pd.UnusedFaults())
	}
}
