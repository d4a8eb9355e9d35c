package cmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"unicode"

	"github.com/kballard/go-shellquote"
	"github.com/spf13/cobra"

	"ebb/internal/ui"
)

// shell runs command lines, each on a command tree of its own.
type shell struct {
	env *Env
	clusterChoice
}

func newShellCommand(env *Env) *cobra.Command {
	s := &shell{env: env}
	c := &cobra.Command{
		Use:   "shell [CLUSTER]",
		Short: "Start an interactive shell",
		Long: `Run commands without typing ebb before each. A command that names no cluster (no
CLUSTER, -t or -u) gets the one that is named here.

Tab completes commands, flags, nodes and stores. Ctrl-R searches the history. The history
is kept in $XDG_STATE_HOME/ebb/history, except for lines that begin with a blank or
contain a password. Ctrl-C drops the line, or interrupts the command that runs. To leave,
type exit or quit, or press Ctrl-D.

Words are quoted as in a POSIX shell, and # begins a comment. There are no variables,
wildcards, pipes or several commands on a line: such a line is refused, and so is one with
an open quote. Pasted text runs when you press Enter; its line breaks are shown as ␊.` +
			exitStatus(ExitDone, ExitFailed, ExitUsage, ExitUnreachable, ExitInterrupted),
		Example: `  ebb shell prod
  ebb shell -u http://10.0.1.4:2379`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error { return s.start(c, args) },
	}

	s.registerCluster(c)

	return c
}

// start runs the shell itself.
func (s *shell) start(c *cobra.Command, args []string) error {
	switch {
	case s.env.inShell:
		return &usageError{errors.New("this is already a shell"), "leave it with exit"}
	case !s.env.Streams.CanPrompt():
		return &usageError{
			errors.New("cannot show a prompt: stdin and stderr must be terminals"),
			"in a script, write ebb before each command",
		}
	}

	if len(args) > 0 {
		s.name = args[0]
	}

	env := *s.env
	env.inShell = true
	env.wide, _ = c.Flags().GetBool("wide")
	env.cluster = s.orUsual(s.env)
	s.env = &env

	name, err := s.clusterName()
	if err != nil {
		return err
	}

	return s.interact(c.Context(), name+"> ")
}

// clusterName is what the prompt says. An error in the topology is found here, before the first line.
func (s *shell) clusterName() (string, error) {
	if !s.env.cluster.named() {
		return "ebb", nil
	}

	t, err := s.open(s.env, nil)
	if err != nil {
		return "", err
	}

	t.pd.Close()

	if t.topology == nil {
		return strings.Join(s.pd, ","), nil
	}

	return filepath.Base(t.name()), nil
}

// interact runs what an operator types. Each command has the interrupts of its
// own: the first one cancels that command, and the second one ends the program,
// as without a shell. Between commands an interrupt drops the line.
func (s *shell) interact(ctx context.Context, prompt string) error {
	// The first interrupt cancelled ctx for good, but a shell survives it.
	ctx, stop := signal.NotifyContext(context.WithoutCancel(ctx), syscall.SIGTERM)
	defer stop()

	ctx, end := endsWithTerminal(ctx)
	defer end()

	history, err := ui.OpenHistory(filepath.Join(s.env.stateDir(), "history"))
	if err != nil {
		s.env.say(kindWarning, "lines are remembered only until you leave: %v", err)
	}

	for {
		words, err := s.read(ctx, prompt, history)
		switch {
		case ctx.Err() != nil:
			return &codedError{errors.New("terminated"), ExitInterrupted}
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, ui.ErrInterrupted), errors.Is(err, context.Canceled):
			continue
		case err != nil:
			return err // the terminal cannot be read
		case len(words) == 0:
			continue
		}

		switch strings.Join(words, " ") {
		case "exit", "quit":
			return nil
		case "help", "?":
			words = []string{} // the short help
		}

		env := *s.env // each command notes there what its own flags say
		run(ctx, &env, words)
	}
}

// read asks for the next command.
func (s *shell) read(ctx context.Context, prompt string, history *ui.History) ([]string, error) {
	// Where the keyboard is read key by key, Ctrl-C is a key. A signal is then one that the
	// command before has left.
	interruptible, stop := signal.NotifyContext(ctx, syscall.SIGINT)
	defer stop()

	if !s.env.Streams.Err.CanRedraw() {
		ctx = interruptible
	}

	editor := &ui.Editor{Streams: s.env.Streams, History: history, Complete: s.complete(ctx)}
	line, err := editor.ReadLine(ctx, prompt)
	if err != nil {
		return nil, err
	}

	words, wrong := splitLine(line)
	if wrong != nil { // nothing of the line runs
		s.env.printError(wrong, ExitUsage, false)
		words = nil
	}

	return withoutEbb(words), nil
}

// longestLine is what every terminal passes on. What stands behind it is lost without a word.
const longestLine = 4094

// splitLine returns the words of a line as other shells do, without a comment. A line that
// would mean something else there, or that cannot be read to its end, is an error: it could
// lack the very flag that keeps data.
func splitLine(line string) ([]string, error) {
	if len(line) > longestLine {
		return nil, notRun("the line is too long", "name fewer nodes at a time")
	}

	for i, char := range line {
		_, quoted := shellquote.Split(line[:i])
		wordBegins := i == 0 || strings.IndexByte(" \t\n", line[i-1]) >= 0
		if quoted == nil && wordBegins && char == '#' {
			line = line[:i]
			break
		}

		literal := errors.Is(quoted, shellquote.UnterminatedSingleQuoteError) ||
			errors.Is(quoted, shellquote.UnterminatedEscapeError)
		if literal {
			continue
		}

		if err := foreign(char, line[i:], wordBegins, quoted != nil); err != nil {
			return nil, err
		}
	}

	words, err := shellquote.Split(line)
	if err != nil {
		return nil, notRun(err.Error(), "complete the line: the arrow key up brings it back")
	}

	return words, nil
}

// expansion is what other shells replace, also within double quotes.
var expansion = regexp.MustCompile("^(\\$[A-Za-z_({]|`)")

// typographic are the quotes and dashes that chat programs and editors put in place of
// those of a command line.
const typographic = "“”„‟‘’‚‛«»‐‑‒–—―−"

// foreign returns an error if the character at the start of rest means something that
// this shell does not do. quoted is set within double quotes.
func foreign(char rune, rest string, wordBegins, quoted bool) error {
	switch {
	case expansion.MatchString(rest):
		return notRun("variables are not expanded here",
			"write the value itself; a jq program needs single quotes")
	case quoted:
		return nil
	case char == '|':
		return notRun("there are no pipes here",
			"filter with --jq 'PROGRAM', or run the line outside ebb shell")
	case strings.ContainsRune(";&<>", char):
		return notRun(string(char)+" is not supported here",
			"write one command a line; text with this character needs quotes")
	case wordBegins && char == '~':
		return notRun("~ is not expanded here", "write the whole path")
	case strings.ContainsRune(typographic, char):
		return notRun(string(char)+" is neither a quote nor a dash of a command line",
			`type ", ' or - in its place; chat programs change them`)
	case !unicode.IsPrint(char) && !strings.ContainsRune("\t\n", char):
		return notRun(fmt.Sprintf("the line has an invisible character (%U)", char),
			"type the blanks again; chat programs change them")
	}

	return nil
}

func notRun(why, hint string) error {
	return &usageError{errors.New("not run: " + why), hint}
}

// withoutEbb drops the name of the program: hints have it, and people copy them.
func withoutEbb(words []string) []string {
	if len(words) > 0 && words[0] == "ebb" {
		return words[1:]
	}

	return words
}

// complete completes a word with what the completion of other shells is made
// of. A word in quotes is left alone.
func (s *shell) complete(ctx context.Context) ui.Completer {
	return func(line string, pos int) (newLine string, newPos int, candidates []string) {
		start := strings.LastIndexAny(line[:pos], " \t") + 1

		const mark = "_" // stands for the word
		words, err := shellquote.Split(line[:start] + mark)
		if err != nil || words[len(words)-1] != mark { // within quotes
			return line, pos, nil
		}

		offers := s.offers(ctx, words[:len(words)-1], line[start:pos])
		if len(offers) == 0 {
			return line, pos, nil
		}

		insert := commonBeginning(offers)
		if len(offers) == 1 && !strings.HasPrefix(line[pos:], " ") {
			insert += " "
		}

		return line[:start] + insert + line[pos:], start + len(insert), alignColumns(offers)
	}
}

// commonBeginning is what the words of all offers begin with.
func commonBeginning(offers [][]string) string {
	common := offers[0][0]
	for _, offer := range offers {
		for !strings.HasPrefix(offer[0], common) {
			common = common[:len(common)-1]
		}
	}

	return common
}

// offers asks cobra for the words that can stand next, each with its description.
func (s *shell) offers(ctx context.Context, words []string, last string) [][]string {
	env := *s.env
	var out bytes.Buffer
	root := newRoot(&env)
	root.SetOut(&out)
	root.SetErr(io.Discard)
	root.SetArgs(slices.Concat([]string{cobra.ShellCompRequestCmd}, withoutEbb(words), []string{last}))
	_ = root.ExecuteContext(ctx) // with an error there is no output

	// The last line tells a shell what the others are.
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	lines, directive := lines[:len(lines)-1], lines[len(lines)-1]
	if directive == fmt.Sprintf(":%d", cobra.ShellCompDirectiveFilterFileExt) {
		return nil // endings of file names
	}

	if len(words) == 0 {
		lines = slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, "shell\t") })
		lines = append(lines, "exit\tLeave the shell", "quit\tLeave the shell")
	}

	var offers [][]string
	for _, line := range lines {
		if strings.HasPrefix(line, last) {
			offers = append(offers, strings.SplitN(line, "\t", 2))
		}
	}

	return offers
}
