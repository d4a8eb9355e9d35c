package cmd

import (
	"context"
	"errors"
	"io"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/kballard/go-shellquote"
	"github.com/spf13/cobra"

	"ebb/internal/analysis/advice"
	"ebb/internal/cli/ui"
	"ebb/internal/failure"
)

func newShellCommand(env *Env) *cobra.Command {
	var where clusterOptions

	c := &cobra.Command{
		Use:   "shell [CLUSTER]",
		Short: "Start an interactive shell",
		Long: `Start an interactive shell in which you can run commands without typing "ebb".
The cluster that you name here is the default for commands that have no CLUSTER,
-t or -u.

Keys:
  Tab     complete commands, flags and nodes
  Ctrl-R  search the history
  Ctrl-C  discard the line, or interrupt the running command
  Ctrl-D  leave the shell (or type exit or quit)

The history is saved in $XDG_STATE_HOME/ebb/history. Lines that start with a
space or contain a password are not saved.

Quoting works as in a POSIX shell, and # starts a comment. The shell rejects a
line with variables, pipes, redirections, multiple commands or an unclosed
quote. Pasted text runs only when you press Enter. Its line breaks are shown as
␊.` +
			readExitStatus(),
		Example: `  # Start a shell for a tiup cluster
  ebb shell prod

  # Start a shell for a PD address
  ebb shell -u http://10.0.1.4:2379`,
		Args: clusterArg,
	}

	c.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case env.inShell:
			return failure.InvalidInput.New("already in ebb shell", "to leave the shell, type exit")
		case !env.Streams.CanPrompt():
			return failure.InvalidInput.New(
				"cannot show a prompt: stdin and stderr must be terminals",
				"in a script, run each command as: %v", advice.Run("ebb COMMAND"),
			)
		}

		env.inShell, env.ShellCluster = true, withDefaultCluster(env, where.Options, args...)
		env.wide = env.Streams.Out.IsWide()
		name := "ebb"

		if env.ShellCluster.IsNamed() { // report a bad topology before the first prompt
			sess, err := where.open(env, args)
			if err != nil {
				return err
			}

			sess.PD.Close()

			name = strings.Join(where.PDEndpoints, ",")
			if sess.Topology != nil {
				name = filepath.Base(sess.Name())
			}
		}

		return runShell(c.Context(), env, name+"> ")
	}

	where.registerCluster(c)

	return c
}

// runShell reads and runs command lines until the user exits. Each command handles interrupts as it does
// outside the shell: the first cancels the command, and the second kills the process. At the prompt, an
// interrupt discards the line.
func runShell(ctx context.Context, env *Env, prompt string) error {
	// Detach from ctx, which the first interrupt cancels permanently.
	ctx, stop := signal.NotifyContext(context.WithoutCancel(ctx), append(hangUpSignals(), syscall.SIGTERM)...)
	defer stop()

	history, err := ui.OpenHistory(filepath.Join(env.StateDir, "history"))
	if err != nil {
		env.printMessage(kindWarning, "the history will not be saved: %v", err)
	}

	complete := func(line string) []string { return completeLine(env, line) }
	editor := &ui.Editor{Streams: env.Streams, History: history, Complete: complete}

	for {
		reading, done := signal.NotifyContext(ctx, syscall.SIGINT)
		if env.Streams.Err.CanRedraw() {
			reading = ctx // in raw mode Ctrl-C is a key, so any SIGINT is left over from the last command
		}

		line, err := editor.ReadLine(reading, prompt)
		done()

		words, syntaxErr := splitLine(line)

		switch command := strings.Join(words, " "); {
		case ctx.Err() != nil:
			return failure.Interrupted.New("terminated", "")
		case errors.Is(err, io.EOF), command == "exit", command == "quit":
			return nil
		case exitCodeOf(err) == ExitInterrupted:
		case err != nil:
			return err
		case syntaxErr != nil:
			env.printConclusion(syntaxErr, ExitUsage)
		case command == "help", command == "?":
			Run(ctx, new(*env), []string{}) // the short help
		case command != "":
			Run(ctx, new(*env), words) // on a copy, because a command stores its state in the Env
		}
	}
}

// maxLineLength is the longest line, in bytes, that every terminal delivers. In canonical mode the rest is
// silently dropped.
const maxLineLength = 4094

var (
	// quoting matches escapes and single-quoted text (group 1), double-quoted text (group 2), and
	// comments.
	quoting = regexp.MustCompile(`(?s)(\\.|'[^']*')|("(?:\\.|[^"\\])*")|(?:^|\s)#[^\n]*`)

	// expansion matches variable and command substitution, which POSIX shells also perform inside double
	// quotes.
	expansion = regexp.MustCompile("\\$[A-Za-z_({]|`")
)

// unsupportedSyntax lists the patterns that are rejected outside quotes. $0 in a message is replaced with
// the match.
var unsupportedSyntax = []struct{ pattern, why, hint string }{
	{`\|`, "pipes are not supported", "filter with --jq 'PROGRAM', or run the line outside ebb shell"},
	{`[;&<>]`, "$0 is not supported", "enter one command per line, or put this character in quotes"},
	{`(^|\s)~`, "~ is not expanded", "use the full path"},
	{
		`[“”„‟‘’‚‛«»‐‑‒–—―−]`,
		"$0 is not an ASCII quote or dash",
		`type ", ' or - instead; chat programs often replace these characters`,
	},
	{
		`[^\pL\pM\pN\pP\pS \t\n]`,
		"the line contains an invisible character",
		"retype the spaces; chat programs often replace them",
	},
}

// splitLine splits a line into words as a POSIX shell does, and drops comments. It rejects a line that is
// incomplete or that a real shell would interpret differently, because the misread part could be a flag
// such as --keep-data.
func splitLine(line string) ([]string, error) {
	notRun := func(why, hint string) ([]string, error) {
		return nil, failure.InvalidInput.New("not run: "+why, "%s", hint)
	}

	words, err := shellquote.Split(quoting.ReplaceAllString(line, "$1$2"))

	switch {
	case len(line) > maxLineLength:
		return notRun("the line is too long", "select fewer nodes at a time")
	case err != nil:
		return notRun(err.Error(), "press the Up arrow key to edit the line")
	case expansion.MatchString(quoting.ReplaceAllString(line, "$2 ")):
		return notRun("variables are not expanded",
			"type the value instead, and put jq programs in single quotes")
	}

	unquoted := quoting.ReplaceAllString(line, "_")

	for _, syntax := range unsupportedSyntax {
		if found := regexp.MustCompile(syntax.pattern).FindString(unquoted); found != "" {
			return notRun(strings.Replace(syntax.why, "$0", found, 1), syntax.hint)
		}
	}

	if len(words) > 0 && words[0] == "ebb" { // allow commands pasted from hints
		words = words[1:]
	}

	return words, nil
}

// completeLine returns cobra's completions for the last word of a line.
func completeLine(env *Env, line string) (offers []string) {
	at := strings.LastIndex(line, " ") + 1

	words, err := splitLine(line[:at])
	if err != nil { // for example, inside quotes
		return nil
	}

	var out strings.Builder

	lineEnv := new(*env)
	lineEnv.resetForCommand() // each line can name another cluster

	root := newRoot(lineEnv)
	registerCompletions(lineEnv, root)
	root.SetOut(&out)
	root.SetErr(io.Discard)
	root.SetArgs(slices.Concat([]string{cobra.ShellCompRequestCmd}, words, []string{line[at:]}))
	_ = root.Execute() // an error means no completions

	// Skip the last line, which starts with a colon and has cobra's directive for the shell.
	for offer := range strings.Lines(out.String()) {
		if strings.HasPrefix(offer, line[at:]) && offer[0] != ':' {
			offers = append(offers, strings.TrimSpace(offer))
		}
	}

	return offers
}
