// Package cmd is the command line: flags, help, prompts, output and exit codes. A command parses its
// flags, calls one function of an operation's package, and renders the events of the reconciler.
package cmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/cli/buildinfo"
	"ebb/internal/cli/ui"
	"ebb/internal/failure"
)

// Main runs the program and returns its exit code.
func Main(args []string, streams *ui.Streams) int {
	env := NewEnv(streams)
	env.FirstAnswerAfter, env.ReportsSlowPD = firstAnswerDelay, true

	return int(Run(context.Background(), env, args))
}

// interruptDebounce is the time in which further signals count as the first one. timeout(1) sends one
// signal to the process and another to its group.
const interruptDebounce = 200 * time.Millisecond

// Run executes one command line. The first interrupt cancels the context, so that the command can clean up
// and report the remaining work. A second interrupt gets the default action and kills the process.
func Run(ctx context.Context, env *Env, args []string) ExitCode {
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
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		registerCompletions(env, root)
	}

	root.SetArgs(joinJQArgs(args))
	env.Command, _, _ = root.Find(joinJQArgs(args))

	if isInChangeGroup(env.Command) {
		defer env.Streams.IgnoreBrokenPipe()()
	}

	err := root.ExecuteContext(ctx)
	code := exitCodeOf(err)

	env.slowPD.printSummary(env)
	env.logPath = env.endLog(code, err)

	switch {
	case code == ExitDone:
		env.printConclusion(nil, code)
		return code
	case errors.Is(err, errSilent):
		env.printLogPath()
		env.printConclusion(nil, code)

		return code
	case code == ExitUsage:
		err = explainUsage(env, err)
	case code == ExitUnreachable:
		err = explainUnreachablePD(ctx, env, err)
	case code == ExitInterrupted && !failure.HasKind(err):
		err = errors.New("interrupted; nothing was changed")
	}

	// Honor -o json even if the command line could not be parsed.
	flags, _, _ := strings.Cut(strings.Join(args, " "), " -- ")
	hasJSONFlag := code == ExitUsage && jsonFlag.MatchString(flags)

	if err = addPDCommand(env, err); env.wantsJSON() || hasJSONFlag {
		env.printJSONError(err, code)
	} else {
		env.printConclusion(err, code)
	}

	return code
}

var jsonFlag = regexp.MustCompile(`(^| )(-o ?=?|--(output|format)[ =])json( |$)`)

// hangUpSignals returns SIGHUP, or nil if the signal is ignored, as under nohup.
func hangUpSignals() []os.Signal {
	if signal.Ignored(syscall.SIGHUP) {
		return nil
	}

	return []os.Signal{syscall.SIGHUP}
}

// The groups of commands in the help.
const (
	groupRemove  = "remove"
	groupInspect = "inspect"
	groupControl = "control"
	groupRecover = "recover"
	groupOther   = "other"
	groupTopics  = "topics"
)

// The help lists commands in the order in which they are added.
func init() { cobra.EnableCommandSorting = false }

// isInChangeGroup reports whether c, or its parent, is in a group of commands that change a cluster. It is false for
// a command that only starts another program, and for watch, which should end with the reader of its output.
func isInChangeGroup(c *cobra.Command) bool {
	if c.GroupID == "" && c.HasParent() {
		c = c.Parent()
	}

	return slices.Contains([]string{groupRemove, groupControl, groupRecover}, c.GroupID) &&
		!c.DisableFlagParsing && c.Name() != "watch"
}

// NewCommandTree returns the root command with all commands and help topics, for generating documentation.
// To run a command, call [Main].
func NewCommandTree() *cobra.Command {
	root := newRoot(NewEnv(ui.System()))
	annotateRisks(root)

	return root
}

// newRoot builds the command tree. The tree holds the flag values, so each command line needs a new one.
func newRoot(env *Env) *cobra.Command {
	root := &cobra.Command{
		Use:   "ebb",
		Short: "Scale in TiKV and TiFlash stores of a TiDB cluster",
		Long: `ebb safely scales in the TiKV and TiFlash stores of a TiDB cluster. It also
explains failures, removes or rebuilds failed stores, and removes orphan peers.
CLUSTER is the name of a tiup cluster, or a topology file.` + exitStatus(ExitDone, ExitUsage),
		Example: `  # Start a local test cluster
  ebb playground --background

  # Check which stores of the tiup cluster "prod" can be scaled in
  ebb check prod

  # Find out why a store is down, or why a scale-in is stuck
  ebb diagnose prod

  # Preview the scale-in of a store
  ebb scale-in prod -N 10.0.1.7:20160 --dry-run`,
		Args: noArgs,
		Run: func(c *cobra.Command, _ []string) {
			fmt.Fprint(env.Streams.Out, shortHelp(c, env.inShell))
		},
		PersistentPreRunE: func(c *cobra.Command, _ []string) error {
			wide, _ := c.Flags().GetBool("wide")
			env.Streams.SetWide(wide || env.wide)
			env.startLog(c)

			if err := c.ValidateFlagGroups(); err != nil { // cobra would report it as a failure of the command
				return failure.InvalidInput.Wrap(err, "remove one of these flags")
			}

			if err := checkValues(c, env.Args); err != nil {
				return err
			}

			return checkRisks(c)
		},
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       buildinfo.Read().Version,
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
	root.PersistentFlags().Bool("debug", false, "log PD requests, remote commands and decisions to stderr")
	root.PersistentFlags().Bool("wide", false, "show all table columns, even if lines wrap")
	setFlagGroup(root.PersistentFlags(), outputFlags, "debug", "wide")

	help := newHelpCommand(env)
	root.SetHelpCommand(help)

	addGroup(root, groupRemove, "Remove stores:",
		newScaleInCommand(env),
		newWatchCommand(env),
		newCancelOfflineCommand(env),
		newPruneCommand(env),
		newForceRemoveCommand(env),
		newOrphansCommand(env),
	)

	addGroup(root, groupInspect, "Inspect:",
		newDisplayCommand(env),
		newAuditCommand(env),
		newCheckCommand(env),
		newDiagnoseCommand(env),
	)

	addGroup(root, groupControl, "Control a scale-in:",
		newPauseCommand(env),
		newResumeCommand(env),
		newTuneCommand(env),
	)

	addGroup(root, groupRecover, "Recover:",
		newFenceCommand(env),
		newPDCommand(env),
		newKubeCommand(env),
	)

	addGroup(root, groupOther, "Other:",
		newRegionCommand(env),
		newStoreCommand(env),
		newOperatorCommand(env),
		newShellCommand(env),
		newPlaygroundCommand(env),
		newCompletionCommand(env),
		newVersionCommand(env),
		help,
	)

	root.AddCommand(newTopics(root)...)

	return root
}

func addGroup(root *cobra.Command, id, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: id, Title: title})

	for _, c := range commands {
		c.GroupID = id
		root.AddCommand(c)
	}
}
