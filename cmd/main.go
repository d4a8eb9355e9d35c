// Package cmd is the command line: flags, help, prompts, output and exit codes. A command parses its
// flags, calls one function of an operation's package, and renders the events of the reconciler.
package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"os/user"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/internal/ui"
	"ebb/pdclient"
	"ebb/sshexec"
)

// Main runs the program and returns its exit code.
func Main(args []string, streams *ui.Streams) int {
	return int(run(context.Background(), systemEnv(streams), args))
}

// interruptDebounce is the time in which further signals count as the first one. timeout(1) sends one
// signal to the process and another to its group.
const interruptDebounce = 200 * time.Millisecond

// run executes one command line. The first interrupt cancels the context, so that the command can clean up
// and report what remains. A second interrupt gets the default action and kills the process.
func run(ctx context.Context, env *Env, args []string) ExitCode {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()

	context.AfterFunc(ctx, func() { time.AfterFunc(interruptDebounce, stop) })

	// A closing terminal causes several SIGHUPs, from the shell and from the kernel. None of them may kill
	// the process during cleanup.
	if signals := hangUpSignals(); signals != nil {
		var end func()

		ctx, end = signal.NotifyContext(ctx, signals...)
		defer end()
	}

	defer env.Streams.Restore()

	env.Args = args
	env.resetForCommand()

	root := newRoot(env)
	root.SetArgs(joinJQArgs(args))
	env.command, _, _ = root.Find(joinJQArgs(args))

	if c := env.command; c.GroupID == groupChange || c.HasParent() && c.Parent().GroupID == groupChange {
		defer env.Streams.Outlive()()
	}

	err := root.ExecuteContext(ctx)
	code := exitCodeOf(err)

	env.slowPD.printSummary(env)
	env.logPath = env.endLog(code, err)

	switch {
	case code == ExitDone:
		return code
	case errors.Is(err, errSilent):
		env.printLogPath()
		return code
	case code == ExitUsage:
		err = explainPDCtlCommand(args, err)
	case code == ExitUnreachable:
		err = env.explainUnreachablePD(ctx, err)
	case code == ExitInterrupted && !failure.HasKind(err):
		err = errors.New("interrupted; nothing was changed")
	}

	// Honor -o json even if the command line could not be parsed.
	flags, _, _ := strings.Cut(strings.Join(args, " "), " -- ")
	env.printError(err, code, env.wantsJSON() || code == ExitUsage && jsonFlag.MatchString(flags))

	return code
}

var jsonFlag = regexp.MustCompile(`(^| )(-o ?=?|--output[ =])json( |$)`)

// hangUpSignals returns SIGHUP, or nil if the signal is ignored, as under nohup.
func hangUpSignals() []os.Signal {
	if signal.Ignored(syscall.SIGHUP) {
		return nil
	}

	return []os.Signal{syscall.SIGHUP}
}

// The groups of commands in the help.
const (
	groupRead   = "read"
	groupChange = "change"
	groupLocal  = "local"
	groupTopics = "topics"
)

// newRoot builds the command tree. The tree holds the flag values, so each command line needs a new one.
func newRoot(env *Env) *cobra.Command {
	root := &cobra.Command{
		Use:   "ebb",
		Short: "Scale in TiKV and TiFlash stores of a TiDB cluster",
		Long: `ebb scales in TiKV and TiFlash stores of a TiDB cluster safely, and can cancel a
scale-in. It reads a tiup topology and uses PD's HTTP API.

During a scale-in a store goes Up -> Offline (PD moves its Regions away) -> Tombstone.
Until it is Tombstone, ebb cancel-offline sets it Up again.` + exitStatus(ExitDone, ExitUsage),
		Example: "  ebb playground --background\n  ebb display prod\n  ebb scale-in prod -N 10.0.1.7:20160 --dry-run",
		Args:    noArgs,
		Run: func(c *cobra.Command, _ []string) {
			fmt.Fprint(env.Streams.Out, shortHelp(c, env.inShell))
		},
		PersistentPreRunE: func(c *cobra.Command, _ []string) error {
			wide, _ := c.Flags().GetBool("wide")
			env.Streams.SetWide(wide || env.wide)
			env.startLog(c)

			return checkValues(c, env.Args)
		},
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       Version,
	}

	root.SetOut(env.Streams.Out)
	root.SetErr(env.Streams.Err)
	root.SetVersionTemplate("ebb {{.Version}}\n")
	root.SetFlagErrorFunc(flagError)
	root.CompletionOptions.SetDefaultShellCompDirective(noFiles)

	root.SetHelpFunc(func(c *cobra.Command, _ []string) {
		fmt.Fprint(env.Streams.Out, helpText(c, env.Streams.Out.Width()))
	})

	root.Flags().Bool("version", false, "print the version")
	root.PersistentFlags().Bool("debug", false, "print each PD request, remote command and decision on stderr")
	root.PersistentFlags().Bool("wide", false, "show all columns of a table, even if lines wrap")

	addGroup(root, groupRead, "Inspect:",
		newDisplayCommand(env),
		newCheckCommand(env),
		newWatchCommand(env),
		newDiagnoseCommand(env),
		newExplainCommand(env),
		newReportCommand(env),
		newJobsCommand(env),
		newAuditCommand(env),
		newRegionCommand(env),
		newStoreCommand(env),
	)

	addGroup(root, groupChange, "Change:",
		newScaleInCommand(env),
		newResumeCommand(env),
		newCancelOfflineCommand(env),
		newPruneCommand(env),
		newTuneCommand(env),
		newFenceCommand(env),
		newForceRemoveCommand(env),
		newOrphansCommand(env),
		newPDCommand(env),
	)

	addGroup(root, groupLocal, "Try out:", newPlaygroundCommand(env))

	help := newHelpCommand(env)
	root.SetHelpCommand(help)
	root.AddCommand(help, newKubeCommand(env), newShellCommand(env), newVersionCommand(env), newCompletionCommand(env))
	root.AddCommand(newTopics()...)

	registerCompletions(env, root)

	return root
}

// runE adapts a function to cobra's RunE.
func (e *Env) runE(verb func(context.Context, *Env, []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error { return verb(c.Context(), e, args) }
}

func addGroup(root *cobra.Command, id, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: id, Title: title})

	for _, c := range commands {
		c.GroupID = id
		root.AddCommand(c)
	}
}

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
	// lastSession is the session that the command opened last.
	lastSession *atomic.Pointer[session.Session]
	// DetachAfter is passed to the reconciler.
	DetachAfter time.Duration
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
	// shellCluster is the cluster that ebb shell was started with.
	shellCluster session.Options
	// keyring keeps the SSH keys whose passphrase was entered, for the life of the process.
	keyring *sshexec.Keyring
	// command is the running command.
	command *cobra.Command
}

func systemEnv(streams *ui.Streams) *Env {
	host, _ := os.Hostname()

	env := &Env{
		Streams:  streams,
		Prompter: ui.NewPrompter(streams),
		Env: session.Env{
			Now:     time.Now,
			Sleep:   pdclient.Sleep,
			NewPD:   pdclient.New,
			Dial:    new(net.Dialer).DialContext,
			Lookup:  net.DefaultResolver.LookupHost,
			Actor:   currentUser().Username + "@" + host,
			PID:     os.Getpid(),
			Version: Version,
		},
		DetachAfter: time.Second,
		keyring:     new(sshexec.Keyring),
	}

	env.Hosts, env.Run = env.newSSHDialer, env.runChild
	env.resetForCommand()

	return env
}

// resetForCommand creates the state of one command and binds it to e. The shell runs each line on a
// copy of its Env, which must not report through the original.
func (e *Env) resetForCommand() {
	e.slowPD = new(slowPDTracker)
	e.lastSession = new(atomic.Pointer[session.Session])
	e.Log, e.commandLog, e.logPath = slog.New(slog.DiscardHandler), nil, ""
	e.PinnedClusterID = new(atomic.Uint64)
	e.OnSlowPD = e.slowPD.newCallback(e)
	e.Notifier = &notifier{env: e}
	e.StateDir = e.stateDir()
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
