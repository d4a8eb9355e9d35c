package cmd

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/internal/analysis/advice"
	"ebb/internal/cli/buildinfo"
	"ebb/internal/cli/ui"
	"ebb/internal/session"
	"ebb/internal/session/tiup"
	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
	"ebb/pdclient"
	"ebb/sshexec"
)

// Env holds the external dependencies of commands and the state of the running command. Tests replace
// parts of it.
type Env struct {
	session.Env

	Streams  *ui.Streams
	Prompter ui.Prompter
	// Run runs another program on the same terminal. If replace is set, the program replaces this process
	// and so receives all signals.
	Run func(ctx context.Context, path string, args []string, replace bool) error
	// Args is the command line without the program name.
	Args []string
	// chosenStores has the IDs of the interactively picked stores, as a value for -N.
	chosenStores string
	// notifier is the implementation of Notifier.
	notifier *notifier
	// printedOnce has, as keys, the lines of progress that are not repeated.
	printedOnce *sync.Map
	// lastSession has the connection of the command, and the topology that it loaded last.
	lastSession *atomic.Pointer[session.Session]
	// DetachAfter is passed to the reconciler.
	DetachAfter time.Duration
	// FirstAnswerAfter is how long diagnose runs before it starts a preliminary diagnosis. 0 means never.
	FirstAnswerAfter time.Duration
	// ReportsSlowPD enables the notes about slow responses from PD.
	ReportsSlowPD bool
	// slowPD records slow responses from PD during this command.
	slowPD *slowPDTracker
	// Printed, if set, is called with every JSON document before --jq is applied. Tests use it.
	Printed func(document []byte)
	// inShell is set for commands run by ebb shell. wide is set if the shell was started with --wide.
	inShell, wide bool
	// debug is set by --debug. The lines of a shell inherit it.
	debug bool
	// commandLog is nil until the flags have been parsed.
	commandLog *commandLog
	// logPath is the log file of the command, or "". It is set when the command has ended.
	logPath string
	// ShellCluster is the cluster that ebb shell was started with.
	ShellCluster session.Options
	// keyring keeps the SSH keys whose passphrase was entered, for the life of the process.
	keyring *sshexec.Keyring
	// Command is the running command.
	Command *cobra.Command
}

// NewEnv returns an Env that uses the real clock, network and SSH.
func NewEnv(streams *ui.Streams) *Env {
	host, _ := os.Hostname()

	env := &Env{
		Streams:  streams,
		Prompter: ui.NewPrompter(streams),
		Env: session.Env{
			Now:      time.Now,
			Sleep:    pdclient.Sleep,
			Every:    session.Every,
			NewPD:    pdclient.New,
			Dial:     new(net.Dialer).DialContext,
			Lookup:   net.DefaultResolver.LookupHost,
			ListTiup: tiup.ListProcesses,
			Actor:    operatorName(streams) + "@" + host,
			PID:      os.Getpid(),
			Version:  buildinfo.Read().Version,
		},
		DetachAfter: time.Second,
		keyring:     new(sshexec.Keyring),
	}

	env.Hosts = func(sess *session.Session, opts *session.SSHOptions) session.Dialer {
		return newSSHDialer(env, sess, opts)
	}
	env.Run = env.runChild
	env.resetForCommand()

	return env
}

// resetForCommand creates the state of one command and binds it to e. The shell runs each line on a
// copy of its Env, which must not report through the original.
func (e *Env) resetForCommand() {
	e.slowPD = new(slowPDTracker)
	e.lastSession = new(atomic.Pointer[session.Session])
	e.Log, e.commandLog, e.logPath = slog.New(slog.DiscardHandler), nil, ""
	e.printedOnce = new(sync.Map)
	e.OnSlowPD = e.slowPD.newCallback(e)
	e.notifier = &notifier{env: e}
	e.Notifier = e.notifier
	e.StateDir = e.stateDir()
}

// operatorName returns the account of the person who runs ebb. Under sudo, the process has a shared account instead.
func operatorName(streams *ui.Streams) string {
	return cmp.Or(ui.Clean(streams.Getenv("SUDO_USER")), currentUser().Username)
}

func currentUser() *user.User {
	u, _ := user.Current()
	return cmp.Or(u, &user.User{Username: "unknown"})
}

// stateDir returns the directory for local state: logs, samples, backups and the shell history.
func (e *Env) stateDir() string {
	return filepath.Join(cmp.Or(e.Streams.Getenv("XDG_STATE_HOME"), e.home()+"/.local/state"), "ebb")
}

// home returns the user's home directory. HOME can be unset under cron and systemd.
func (e *Env) home() string { return cmp.Or(e.Streams.Getenv("HOME"), currentUser().HomeDir, ".") }

// runE adapts a function to cobra's RunE.
func (e *Env) runE(verb func(context.Context, *Env, []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error { return verb(c.Context(), e, args) }
}

// openSession opens a session and remembers it for the messages about its cluster.
func (e *Env) openSession(opts session.Options) (*session.Session, error) {
	sess, err := session.Open(e.Env, opts)
	if err != nil {
		return nil, err
	}

	e.lastSession.Store(sess)

	return sess, nil
}

// runChild implements Env.Run. It does not kill the child when ctx is cancelled: the child receives the
// interrupt too, and handles it.
func (e *Env) runChild(ctx context.Context, path string, args []string, replace bool) error {
	child := exec.CommandContext(context.WithoutCancel(ctx), path, args...)
	if replace {
		return syscall.Exec(path, child.Args, os.Environ())
	}

	e.Streams.Connect(child)

	return child.Run()
}

// resumeHint returns the hint for resuming an operation. resume is the zero value if repeating the command
// is enough.
func (e *Env) resumeHint(resume advice.Advice) advice.Advice {
	return resume.Or(advice.New("to resume: %v", e.sameCommand()))
}

// sameCommand returns the current command line, quoted for a shell, with -N added for stores that were
// picked interactively.
func (e *Env) sameCommand() advice.Advice {
	return advice.Run(e.formatCommand(withoutDigest(e.Args)))
}

// withoutDigest removes --digest from a command that resumes, because the plan for the remaining work has another one.
func withoutDigest(args []string) []string { return replaceFlags(args, []string{"--digest="}) }

// commandWithApproval is like sameCommand, with options in place of the flags that concern the approval. Unless nodes is
// nil, it selects those nodes instead.
func (e *Env) commandWithApproval(nodes []string, options []advice.Option) string {
	added := strings.Fields(strings.Join(lists.Map(options, advice.Option.String), " "))

	args := replaceFlags(e.Args, []string{"--yes", "-y", "--dry-run", "--digest="}, added...)
	if nodes == nil {
		return e.formatCommand(args)
	}

	args = replaceFlags(args, []string{"-N=", "--node="})
	args = lists.Without(args, func(arg string) bool { return strings.HasPrefix(arg, "-N") }) // as in -N5,6

	program, args := e.asTyped(args)

	return program + " " + strings.Join(lists.Map(replaceFlags(args, nil, "-N", strings.Join(nodes, ",")), quoteArg), " ")
}

// newSameCommandOn returns a function for [session.Usage.SameCommandOn]. The flags for PD come from opts, because
// a line of ebb shell that names a cluster does not inherit them.
func (e *Env) newSameCommandOn(c *cobra.Command, opts session.Options) func(clusterName string) string {
	flags := listFlags(c, e.Args, "topology", "pd", "pd-proxy", "cacert", "cert", "key", "yes", "dry-run", "digest")

	return func(clusterName string) string {
		named := opts
		named.Cluster, named.TopologyPath = clusterName, ""

		return e.formatArgs("ebb "+c.Name()+" "+named.Args().Words, flags)
	}
}

// listFlags returns the flags of a valid command line with their values, except the flags with the dropped names.
func listFlags(c *cobra.Command, args []string, dropped ...string) (words []string) {
	parser := pflag.NewFlagSet(c.Name(), pflag.ContinueOnError)
	parser.SetNormalizeFunc(c.Flags().GetNormalizeFunc())
	parser.AddFlagSet(c.Flags())

	_ = parser.ParseAll(joinJQArgs(args), func(f *pflag.Flag, value string) error { // cobra has accepted args
		name := "--" + f.Name
		if f.Shorthand != "" {
			name = "-" + f.Shorthand
		}

		switch needsValue := f.NoOptDefVal == ""; {
		case slices.Contains(dropped, f.Name):
		case needsValue:
			words = append(words, name, value)
		case value == f.NoOptDefVal:
			words = append(words, name)
		default:
			words = append(words, name+"="+value)
		}

		return nil
	})

	return words
}

// replaceFlags returns a command line without some flags, and with more words. A flag that takes a value is given
// with a trailing "=".
func replaceFlags(args, dropped []string, added ...string) (rest []string) {
	end := slices.Index(args, "--")
	if end < 0 {
		end = len(args)
	}

	for i := 0; i < end; i++ {
		name, _, hasValue := strings.Cut(args[i], "=")
		takesValue := slices.Contains(dropped, name+"=")

		switch {
		case takesValue && !hasValue:
			i++
		case !takesValue && !slices.Contains(dropped, name):
			rest = append(rest, args[i])
		}
	}

	return slices.Concat(rest, added, args[end:])
}

func (e *Env) formatCommand(args []string) string { return e.formatArgs(e.asTyped(args)) }

// asTyped returns the program and the arguments that an operator types to run ebb with args. ebb kube run adds the
// flags for PD itself, and their values do not outlive the command.
func (e *Env) asTyped(args []string) (program string, typed []string) {
	if kubeRun := e.Streams.Getenv(advice.KubeRunVariable); kubeRun != "" {
		return kubeRun, replaceFlags(args, []string{"--pd=", "--cacert=", "--cert=", "--key="})
	}

	return "ebb", args
}

// formatArgs returns the start of a command, followed by the quoted args and the interactively picked stores.
func (e *Env) formatArgs(start string, args []string) string {
	words := append([]string{start}, lists.Map(args, quoteArg)...)

	if e.chosenStores != "" {
		words = append(words, "-N", e.chosenStores)
	}

	return strings.Join(words, " ")
}

// quoteArg quotes an argument for a shell. Of --flag=value, it quotes only the value.
func quoteArg(arg string) string {
	if name, value, ok := strings.Cut(arg, "="); ok && strings.HasPrefix(name, "--") {
		return shellword.Quote(name) + "=" + shellword.Quote(value)
	}

	return shellword.Quote(arg)
}
